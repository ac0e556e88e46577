//! When a prober tries the next connection.

use primacy_core::Moment;
use std::time::Duration;

pub(super) struct Redial {
    due_at: Option<Moment>,
    pause: Duration,
}

impl Redial {
    /// An attempt at `at`, after which the pauses begin with the shortest.
    pub(super) fn at(at: Moment) -> Self {
        Self { due_at: Some(at), pause: Duration::ZERO }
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

    /// Plans the next attempt after twice the last pause.
    pub(super) fn back_off(&mut self, at: Moment, shortest: Duration, longest: Duration) {
        self.pause = (self.pause * 2).clamp(shortest, longest);
        self.due_at = Some(at.after(self.pause));
    }
}
