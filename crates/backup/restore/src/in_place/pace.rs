//! Waits for the backup to store what the primary has.
//!
//! A restore writes faster than most stores take it. A recorder that falls out of the standby's backlog leaves a gap, and
//! the restore could not be undone across it.

use super::Undo;
use crate::connection::{Connection, Info};
use crate::error::{Check, Result};
use crate::later::{LOOK_EVERY, STORED_WITHIN};
use crate::{Progress, Recipe};
use primacy_backup_store::Catalogue;
use primacy_runtime::{now, sleep};
use std::time::Duration;

/// The copy leads the store by two steps at most. A step is a quarter of the backlog, or what the recorder itself holds.
const STEP_BYTES_MIN: u64 = 4 << 20;
/// A restore that needs no undo goes on without a backup that stands still for so long.
const OPTIONAL_WITHIN: Duration = Duration::from_secs(5);

pub(crate) struct Pace<'a> {
    recipe: &'a Recipe,
    progress: &'a Progress,
    undo: Undo,
    catalogue: Option<Catalogue>,
    /// What the primary had at the last step, and the bytes that were written since. None once the copy goes on alone.
    step: Option<(Info, u64)>,
}

impl<'a> Pace<'a> {
    pub(super) fn new(recipe: &'a Recipe, progress: &'a Progress, undo: Undo, primary: Info) -> Pace<'a> {
        Pace { recipe, progress, undo, catalogue: None, step: Some((primary, 0)) }
    }

    /// After each step, waits until the step before it is stored.
    pub(super) async fn note_written(&mut self, primary: &mut Connection, bytes: usize) -> Result<()> {
        let Some((before, written_bytes)) = &mut self.step else { return Ok(()) };
        *written_bytes += bytes as u64;
        if *written_bytes < (before.number("repl_backlog_size") / 4).max(STEP_BYTES_MIN) {
            return Ok(());
        }
        let before = std::mem::replace(before, primary.info().await?);
        *written_bytes = 0;
        match primary.keep_during(self.until_stored_beyond(&before)).await {
            Err(_) if self.undo == Undo::Optional => self.step = None,
            stored => stored?,
        }
        Ok(())
    }

    /// Returns when the backup can restore more than the primary had at that `INFO`.
    pub(super) async fn until_stored_beyond(&mut self, primary: &Info) -> Result<()> {
        let within = if self.undo == Undo::Optional { OPTIONAL_WITHIN } else { STORED_WITHIN };
        let catalogue = match &mut self.catalogue {
            Some(catalogue) => catalogue,
            none => none.insert(self.recipe.catalogue().await?),
        };
        let (mut stored, mut moved_at) = (None, now());
        while now().since(moved_at) < within {
            self.recipe.own_backup().refresh(catalogue).await?;
            // A new installation may have no base yet.
            let latest = catalogue.latest().ok();
            if let Some(latest) = &latest
                && primary.text("master_replid") == Some(&latest.position.replid)
                && latest.position.offset_bytes > primary.number("master_repl_offset")
            {
                self.progress.note_stored(latest.time);
                return Ok(());
            }
            let latest = latest.map(|point| point.position);
            if std::mem::replace(&mut stored, latest.clone()) != latest {
                moved_at = now();
            }
            sleep(LOOK_EVERY).await;
        }
        Err(Check::Undo.refusal(
            "the backup lacks the present data, so the restore could not be undone; mend the backup, or add --allow-data-loss",
        ))
    }
}
