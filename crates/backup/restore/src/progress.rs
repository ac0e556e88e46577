//! How far a restore has come.

use parking_lot::Mutex;
use primacy_base::WallTime;
use std::sync::Arc;

/// A restore writes it, and a display reads a clone.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    step: Arc<Mutex<Step>>,
    stored_until: Arc<Mutex<Option<WallTime>>>,
}

/// The present phase, and its share that is done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// What the restore does.
    pub phase: Phase,
    /// How much of the phase is done, in a unit of that phase.
    pub done: u64,
    /// 0 if it is not known.
    pub total: u64,
}

/// What a restore does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// The restore looks for the moment in the backup.
    #[default]
    Searching,
    /// The restore reads the backup, and changes nothing.
    Checking,
    /// The restore reads the backup into a server or into files.
    Loading,
    /// The restore copies keys from the scratch server.
    Copying,
    /// The restore waits for the standbys and the backup.
    Confirming,
}

impl Phase {
    /// The word beside a progress bar.
    pub fn word(self) -> &'static str {
        match self {
            Phase::Searching => "searching",
            Phase::Checking => "checking",
            Phase::Loading => "loading",
            Phase::Copying => "copying",
            Phase::Confirming => "confirming",
        }
    }
}

impl Progress {
    /// The present step.
    pub fn step(&self) -> Step {
        *self.step.lock()
    }

    /// A time up to which the backup was stored before the restore's last write.
    pub(crate) fn stored_until(&self) -> Option<WallTime> {
        *self.stored_until.lock()
    }

    pub(crate) fn note_stored(&self, until: WallTime) {
        *self.stored_until.lock() = Some(until);
    }

    pub(crate) fn begin(&self, phase: Phase, total: u64) {
        *self.step.lock() = Step { phase, done: 0, total };
    }

    pub(crate) fn advance(&self, by: usize) {
        self.step.lock().done += by as u64;
    }
}
