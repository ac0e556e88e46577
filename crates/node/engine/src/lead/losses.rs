//! Counts the failovers that may have lost writes of clients.
//!
//! The problem: the loss of a Redis failover is an estimate, which is above 0 even if no client wrote. An alert on
//! that figure wakes an operator for an idle group. The idea: look at the old primary's stream. An estimate counts unless the
//! stream grew by pings alone, from well before the first byte that the new primary could lack.

use metrics::counter;
use primacy_core::view::View;
use primacy_core::{Epoch, Group, GroupName, Loss, Moment, Transition, TransitionOutcome};
use primacy_redis::Writes;
use std::collections::BTreeMap;
use std::time::Duration;

/// A stream must be idle for this long, in addition to the time that the loss covers.
const IDLE_FOR: Duration = Duration::from_secs(2);

/// The streams of the primaries that are being replaced: their offsets over time, the oldest first.
#[derive(Default)]
pub(super) struct Losses(BTreeMap<GroupName, (Epoch, Vec<(Moment, u64)>)>);

impl Losses {
    /// Keeps the stream of each old primary, because the view forgets it with the promotion.
    pub(super) fn note_started(&mut self, group: &Group, view: &View) {
        let is_old = |t: &&Transition| t.from.as_ref() == group.primary.as_ref().map(|p| &p.member);
        if let Some((t, growth)) = group.transition.as_ref().filter(is_old).zip(view.growth_of_primary(group))
        {
            self.0.insert(group.spec.name.clone(), (t.epoch, growth.offsets().to_vec()));
        }
    }

    pub(super) fn note_ended(&mut self, group: &Group, t: &Transition) {
        let stream = self.0.remove(&t.group).filter(|(epoch, _)| *epoch == t.epoch);
        let was_idle = stream.zip(t.lost_time).is_some_and(|((_, offsets), time)| {
            let covered = Duration::from_millis(time.lag_ms.saturating_add(time.window_ms));
            is_idle(&offsets, t.end.as_ref().map(|end| end.offset_bytes), covered.saturating_add(IDLE_FOR))
        });
        let may_have_lost = match t.lost_by_clients() {
            Loss::Exact(n) | Loss::Records(n) | Loss::AboutRecords(n) => n > 0,
            Loss::Measured(n) => !Writes::may_be_pings(n),
            Loss::AboutBytes(n) => n > 0 && !was_idle,
            // Primacy knows nothing of the data behind an endpoint.
            Loss::Unknown => group.spec.is_redis() || group.spec.is_kafka(),
        };
        let is_first_ever = t.from.is_none()
            && !group
                .history
                .iter()
                .any(|one| one.epoch < t.epoch && one.outcome == Some(TransitionOutcome::Settled));
        if may_have_lost && !is_first_ever && t.outcome != Some(TransitionOutcome::RolledBack) {
            count(&t.group);
        }
    }
}

/// An old primary is back with `bytes` that no other member has. Its clients may have begun to write after the nodes
/// lost sight of it. After a drain, these bytes are what Redis wrote by itself, such as expiries. Where all
/// clients use gates, none of them was acknowledged.
pub(super) fn note_orphaned(group: &Group, epoch: Epoch, bytes: u64) {
    let is_drained = group
        .transition
        .iter()
        .chain(&group.history)
        .any(|t| t.epoch == epoch && t.lost_by_clients().is_nothing());
    if !(group.spec.is_redis() && (is_drained || Writes::may_be_pings(bytes))) {
        count(&group.spec.name);
    }
}

fn count(group: &GroupName) {
    counter!("primacy_losses_total", "group" => group.to_string()).increment(1);
}

/// Whether the stream is known to have only pings, from `time` before its last offset up to `end_bytes`.
fn is_idle(offsets: &[(Moment, u64)], end_bytes: Option<u64>, time: Duration) -> bool {
    let Some(&(last_at, last_bytes)) = offsets.last() else { return false };
    let Some(first) = offsets.iter().rposition(|(at, _)| last_at.since(*at) >= time) else { return false };
    let end = (last_at.after(IDLE_FOR), end_bytes.unwrap_or(0).max(last_bytes));
    let mut writes = Writes::default();
    offsets[first..].iter().chain([&end]).for_each(|(at, bytes)| writes.note(*at, *bytes));
    !writes.go_on(offsets[first].0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_idle_only_if_it_was_watched_and_had_pings_alone() {
        let offsets =
            [(1, 0), (2, 500), (3, 514), (4, 528)].map(|(second, bytes)| (Moment(second * 1_000_000), bytes));
        let idle = |offsets, end_bytes, seconds| is_idle(offsets, end_bytes, Duration::from_secs(seconds));
        assert!(idle(&offsets[..], None, 2) && idle(&offsets, Some(542), 2));
        assert!(!idle(&offsets, Some(560), 2), "a write after the last answer");
        assert!(!idle(&offsets, None, 3), "a write that the new primary may lack");
        assert!(!idle(&offsets[2..], None, 2), "watched too briefly");
    }
}
