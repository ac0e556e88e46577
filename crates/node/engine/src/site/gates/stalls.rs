//! Keeps the requests that have queued up while this node stalled from a primary that was replaced meanwhile.
//!
//! Under short leases a stall of a second moves the primary, and the rest of the lease still lets requests pass. No reply
//! would pass. But their clients would be closed, and the old primary would need a full copy.

use primacy_core::Moment;
use primacy_rules::decide::short_leases::TTL;

/// When this node has looked at a group with short leases. It does so several times within [`TTL`].
#[derive(Default)]
pub(super) struct StallWatch {
    looked_at: Option<Moment>,
    /// The moment by which a node that has woken up knows of a failover.
    holds_until: Moment,
}

impl StallWatch {
    /// Until when requests may pass without another look; none if they wait.
    pub(super) fn look(&mut self, leased_until: Option<Moment>, at: Moment) -> Option<Moment> {
        if self.looked_at.replace(at).is_some_and(|last| at.since(last) >= TTL) {
            self.holds_until = at.after(TTL);
        }
        (leased_until > Some(at) || at >= self.holds_until).then(|| at.after(TTL))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_wait_only_after_a_stall_and_only_for_a_lease_or_a_moment() {
        let mut watch = StallWatch::default();
        let looks =
            [(0, 0), (700, 0), (2_000, 800), (2_100, 2_800), (5_000, 2_800), (5_400, 2_800), (5_800, 2_800)];
        let pass = looks.map(|(at_ms, leased_ms)| {
            watch.look(Some(Moment(leased_ms * 1_000)), Moment(at_ms * 1_000)).is_some()
        });
        assert_eq!(pass, [true, true, false, true, false, false, true]);
    }
}
