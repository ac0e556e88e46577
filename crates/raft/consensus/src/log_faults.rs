//! Which followers answer the leader, and yet do not keep its log.
//!
//! A follower whose host was set back to an image lacks entries that it has acknowledged. It may have forgotten a vote
//! too, so it must rejoin under a new id. Only the leader that had the acknowledgement can notice that.

use parking_lot::Mutex;
use primacy_core::view::LogFault;
use primacy_core::{Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// A follower that lacks entries and stores none for so long does not count as a voter.
const STALLED_AFTER: Duration = Duration::from_secs(3);

/// What this node has seen of its followers as leader.
#[derive(Debug, Default)]
pub(crate) struct LogFaults {
    /// The term in which each follower was found to be set back.
    set_back: Mutex<BTreeMap<NodeId, u64>>,
    /// The followers that lack entries: how far they are, and since when.
    lagging: Mutex<BTreeMap<NodeId, (Matched, Moment)>>,
}

/// The last index that a follower has acknowledged to the leader of a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Matched {
    pub(crate) term: u64,
    pub(crate) index: Option<u64>,
}

impl LogFaults {
    /// Takes in that `follower` lacks the entry at `index`. `before` is what it had acknowledged when the request left.
    pub(crate) fn note_conflict(&self, follower: NodeId, index: u64, before: Matched) {
        if Some(index) <= before.index && self.set_back.lock().insert(follower, before.term).is_none() {
            tracing::warn!(node = %follower, index, "a node lacks a log entry that it has acknowledged, and must rejoin");
        }
    }

    pub(crate) fn is_set_back(&self, follower: NodeId, term: u64) -> bool {
        self.set_back.lock().get(&follower) == Some(&term)
    }

    /// For how long a follower has lacked entries and stored none, as of the last [`LogFaults::look`].
    pub(crate) fn stalled_for(&self, follower: NodeId, now: Moment) -> Duration {
        self.lagging.lock().get(&follower).map_or(Duration::ZERO, |(_, since)| now.since(*since))
    }

    /// Looks at a follower of a leader whose log ends at `last_index`. Returns its fault, and how long it has stalled.
    pub(crate) fn look(
        &self,
        follower: NodeId,
        matched: Matched,
        last_index: Option<u64>,
        now: Moment,
    ) -> Option<(LogFault, Duration)> {
        if self.is_set_back(follower, matched.term) {
            return Some((LogFault::SetBack, Duration::ZERO));
        }
        let mut lagging = self.lagging.lock();
        let known = lagging.remove(&follower).filter(|(known, _)| *known == matched);
        if matched.index >= last_index {
            return None;
        }
        let since = known.map_or(now, |(_, since)| since);
        lagging.insert(follower, (matched, since));
        Some((LogFault::Stalled, now.since(since))).filter(|(_, time)| *time >= STALLED_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLLOWER: NodeId = NodeId(2);

    #[test]
    fn only_a_conflict_at_an_acknowledged_entry_shows_a_lost_log() {
        let faults = LogFaults::default();
        faults.note_conflict(FOLLOWER, 0, Matched { term: 7, index: None });
        faults.note_conflict(FOLLOWER, 11, Matched { term: 7, index: Some(10) });
        assert!(!faults.is_set_back(FOLLOWER, 7));
        faults.note_conflict(FOLLOWER, 10, Matched { term: 7, index: Some(10) });
        assert!(faults.is_set_back(FOLLOWER, 7) && !faults.is_set_back(FOLLOWER, 8));
    }

    #[test]
    fn a_follower_stalls_while_it_lacks_entries_and_stores_none() {
        let faults = LogFaults::default();
        let look = |index, last_index, seconds: u64| {
            let matched = Matched { term: 7, index: Some(index) };
            faults.look(FOLLOWER, matched, Some(last_index), Moment(seconds * 1_000_000))
        };
        assert_eq!([look(5, 5, 0), look(5, 6, 10), look(6, 9, 13), look(6, 9, 15)], [None; 4]);
        assert_eq!(look(6, 9, 17), Some((LogFault::Stalled, Duration::from_secs(4))));
        assert_eq!(look(7, 9, 18), None);
        assert_eq!(faults.stalled_for(FOLLOWER, Moment(19_000_000)), Duration::from_secs(1));
    }
}
