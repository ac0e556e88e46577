//! When a prober tries the next connection.

use primacy_core::Moment;
use primacy_runtime::Backoff;
use std::time::Duration;

pub(super) struct Redial {
    due_at: Option<Moment>,
    failures: u32,
}

impl Redial {
    /// An attempt at `at`, after which the pauses begin with the shortest.
    pub(super) fn at(at: Moment) -> Self {
        Self { due_at: Some(at), failures: 0 }
    }

    pub(super) fn due_at(&self) -> Option<Moment> {
        self.due_at
    }

    pub(super) fn cancel(&mut self) {
        self.due_at = None;
    }

    /// Lets a planned attempt begin by `latest`.
    pub(super) fn bring_forward(&mut self, latest: Moment) {
        self.due_at = self.due_at.map(|at| at.min(latest));
    }

    /// Plans the next attempt after a pause that doubles with each failure. The bounds may differ from call to call.
    pub(super) fn back_off(&mut self, at: Moment, shortest: Duration, longest: Duration) {
        self.failures = self.failures.saturating_add(1);
        self.due_at = Some(at.after(Backoff::new(shortest, longest).pause_after(self.failures)));
    }
}
