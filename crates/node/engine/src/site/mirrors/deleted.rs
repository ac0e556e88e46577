//! Removes the files of deleted topics when their time is over, also if the mirror that saved them runs elsewhere now.

use crate::exports;
use parking_lot::Mutex;
use primacy_core::{GroupName, Moment};
use primacy_kafka_mirror::export;
use primacy_runtime::spawn;
use std::path::Path;
use std::time::Duration;
use tracing::warn;

const EVERY: Duration = Duration::from_secs(10);

/// When the files were last looked at.
#[derive(Default)]
pub(super) struct Sweeper(Mutex<Option<Moment>>);

impl Sweeper {
    /// Begins to remove what is too old, if that is due. Each group comes with its delay in milliseconds.
    pub(super) fn sweep<'a>(
        &self,
        data_dir: &Path,
        delays: impl Iterator<Item = (&'a GroupName, u64)>,
        at: Moment,
    ) {
        let mut last = self.0.lock();
        if last.is_some_and(|last| at.since(last) < EVERY) {
            return;
        }
        *last = Some(at);
        for (group, delay_ms) in delays {
            let dir = exports::deleted_dir(data_dir, group);
            spawn(async move {
                if let Err(error) = export::remove_deleted(&dir, Duration::from_millis(delay_ms)).await {
                    warn!(dir = %dir.display(), %error, "cannot remove the files of deleted topics; remove them yourself");
                }
            })
            .detach();
        }
    }
}
