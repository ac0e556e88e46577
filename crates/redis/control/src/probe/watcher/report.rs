//! The sightings that a prober sends to its owner.

use super::{Down, Watcher};
use crate::Sighting;
use primacy_core::Moment;
use primacy_core::view::{IDLE_EVERY, Reach};
use tokio::sync::mpsc;

impl Watcher {
    /// Sends a sighting of a member that is down.
    pub(super) fn report(&mut self, at: Moment) {
        self.reported_at = at;
        self.send(self.sighting(at));
    }

    pub(super) fn sighting(&self, at: Moment) -> Sighting {
        let (reach, last_up) = match (&self.last_up, self.up) {
            (Some((_, status)), true) => (Reach::Up(status.clone()), None),
            (last_up, _) => {
                let Down { ended, connect, exited_pid, access, busy_since, detail } = self.down.clone();
                let since = self.down_since;
                let reach = Reach::Down { since, ended, connect, exited_pid, access, busy_since, detail };
                (reach, last_up.clone())
            }
        };
        // While the member is silent, the peak covers the seconds before its last answer.
        let answered = self.last_up.as_ref().map_or(at, |(at, _)| *at);
        let pause = if self.still.is_some() { IDLE_EVERY.saturating_sub(self.every) } else { self.pause };
        Sighting {
            group: self.group.clone(),
            member: self.member.clone(),
            at,
            reach,
            last_up,
            rate_peak_bytes: self.rate.peak(answered),
            pause,
            is_repeat: false,
        }
    }

    /// Replaces a sighting that still waits for room in the channel.
    pub(super) fn send(&mut self, sighting: Sighting) {
        self.owed = None;
        if let Err(mpsc::error::TrySendError::Full(sighting) | mpsc::error::TrySendError::Closed(sighting)) =
            self.sink.try_send(sighting)
        {
            self.owed = Some(sighting);
        }
    }
}
