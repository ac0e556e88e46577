//! Has the node on this host leave its data directory to a command, under any service manager.
//!
//! The command locks a file there. The node then drains, replaces its process image, and starts when the lock is free.
//! The kernel frees it however the command ends.

use crate::exit::Failure;
use std::fs::{File, TryLockError};
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

const FILE: &str = "refound.lock";
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// While it lives, the node does not run.
pub(super) struct Suspension {
    _lock: File,
}

impl Suspension {
    /// Waits for another command that has suspended the node.
    pub(super) fn request(data_dir: &Path) -> Result<Suspension, Failure> {
        let path = data_dir.join(FILE);
        let locked = File::create(&path).and_then(|file| file.lock().map(|()| Suspension { _lock: file }));
        locked.map_err(|error| Failure::failed(format!("{} cannot be locked: {error}", path.display())))
    }
}

/// Returns when a command asks for the data directory.
pub(in crate::command) async fn begun(data_dir: &Path) {
    while !is_requested(data_dir).await {
        sleep(LOOK_EVERY).await;
    }
}

/// Returns when no command does.
pub(in crate::command) async fn ended(data_dir: &Path) {
    while is_requested(data_dir).await {
        sleep(LOOK_EVERY / 10).await;
    }
}

async fn is_requested(data_dir: &Path) -> bool {
    let Ok(file) = tokio::fs::File::open(data_dir.join(FILE)).await else { return false };
    matches!(file.into_std().await.try_lock_shared(), Err(TryLockError::WouldBlock))
}
