//! Spreads the new connections that a node tries beside silent ones, and after refused ones.
//!
//! The problem: a new connection costs many times what a probe does. When a host is short of CPU, all its servers
//! answer late, and would never catch up. When many servers have died, the attempts take the CPU from their failovers.
//! The idea: few members get a new connection at once. Further ones wait their turn.

use parking_lot::Mutex;
use primacy_core::Moment;
use std::time::Duration;

/// The number of connections that need not wait.
const BURST: u32 = 50;
/// The time between further ones.
const APART: Duration = Duration::from_millis(20);
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The turns of one node. Members that refuse connections do not delay the silent ones.
#[derive(Debug, Default)]
pub(crate) struct Redials {
    pub(crate) silent: Turns,
    pub(crate) refused: Turns,
}

#[derive(Debug, Default)]
pub(crate) struct Turns {
    /// When the turns that were taken would end if there were no burst.
    taken_until: Mutex<Moment>,
}

impl Turns {
    /// Takes a turn, and returns how long it is away.
    pub(crate) fn take(&self, now: Moment) -> Duration {
        let mut taken_until = self.taken_until.lock();
        let ahead = (taken_until.since(now) + APART).min(APART * BURST + WAIT_MAX);
        *taken_until = now.after(ahead);
        ahead.saturating_sub(APART * BURST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_members_wait_and_not_for_long() {
        let turns = Turns::default();
        for second in [10, 14] {
            let waits: Vec<_> =
                (0..1_000).map(|_| turns.take(Moment(second * 1_000_000)).as_millis()).collect();
            assert_eq!([0, 49, 50, 99, 999].map(|n| waits[n]), [0, 0, 20, 1_000, 3_000]);
        }
    }
}
