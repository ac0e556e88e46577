//! When each follower last confirmed that this node is the leader.
//!
//! The problem: openraft credits an answer to the newest request that it can belong to. A leader that wakes up
//! after a freeze may send a request without entries before it reads an answer from before the freeze. Then
//! openraft dates the old answer to the new request, and the leader believes that a quorum has just confirmed
//! it. The idea: the network layer knows which request each answer belongs to, and notes here when that
//! request was sent.

use parking_lot::Mutex;
use primacy_core::{Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The newest confirmation of each follower: the term, and when the confirmed request was sent.
#[derive(Debug, Default)]
pub(crate) struct Confirmations(Mutex<BTreeMap<NodeId, (u64, Moment)>>);

impl Confirmations {
    /// Notes that a follower accepted a request of the leader of `term` that was sent at `sent`.
    pub(crate) fn note(&self, follower: NodeId, term: u64, sent: Moment) {
        let mut known = self.0.lock();
        let newest = known.entry(follower).or_default();
        *newest = (*newest).max((term, sent));
    }

    /// When a quorum last confirmed `me` as the leader of `term`; none when no quorum did. While the
    /// membership changes, each of its `voters` sets needs a quorum.
    pub(crate) fn quorum_at(
        &self,
        me: NodeId,
        term: u64,
        voters: &[BTreeSet<u64>],
        now: Moment,
    ) -> Option<Moment> {
        let known = self.0.lock();
        let confirmed = |id: &u64| match known.get(&NodeId(*id)) {
            _ if *id == me.0 => Some(now),
            Some((of, sent)) if *of == term => Some(*sent),
            Some(_) | None => None,
        };
        let quorum_of = |voters: &BTreeSet<u64>| {
            let mut newest_first: Vec<Option<Moment>> = voters.iter().map(confirmed).collect();
            newest_first.sort_unstable_by(|a, b| b.cmp(a));
            newest_first.get(voters.len() / 2).copied().flatten()
        };
        voters.iter().map(quorum_of).min().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);
    const NOW: Moment = Moment(100);

    fn noted(answers: &[(u64, u64, u64)]) -> Confirmations {
        let confirmations = Confirmations::default();
        for (id, term, at) in answers {
            confirmations.note(NodeId(*id), *term, Moment(*at));
        }
        confirmations
    }

    #[test]
    fn a_quorum_needs_the_leader_and_half_of_the_others() {
        let three = [BTreeSet::from([1, 2, 3])];
        let at = |answers: &[_]| noted(answers).quorum_at(ME, 7, &three, NOW);
        assert_eq!(at(&[]), None);
        assert_eq!(at(&[(2, 7, 40)]), Some(Moment(40)));
        assert_eq!(at(&[(2, 7, 40), (3, 7, 60)]), Some(Moment(60)));
        let five = [BTreeSet::from([1, 2, 3, 4, 5])];
        let answers = noted(&[(2, 7, 40), (3, 7, 60), (4, 7, 50)]);
        assert_eq!(answers.quorum_at(ME, 7, &five, NOW), Some(Moment(50)));
        assert_eq!(answers.quorum_at(ME, 7, &[BTreeSet::from([1])], NOW), Some(NOW));
    }

    #[test]
    fn confirmations_of_other_terms_do_not_count() {
        let three = [BTreeSet::from([1, 2, 3])];
        assert_eq!(noted(&[(2, 6, 40)]).quorum_at(ME, 7, &three, NOW), None);
        // A late answer to an earlier request changes nothing.
        assert_eq!(
            noted(&[(2, 7, 40), (2, 7, 30), (2, 6, 90)]).quorum_at(ME, 7, &three, NOW),
            Some(Moment(40))
        );
    }

    #[test]
    fn a_changing_membership_needs_a_quorum_of_both_sets() {
        let both = [BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 4, 5])];
        assert_eq!(noted(&[(2, 7, 40)]).quorum_at(ME, 7, &both, NOW), None);
        assert_eq!(noted(&[(2, 7, 40), (5, 7, 30)]).quorum_at(ME, 7, &both, NOW), Some(Moment(30)));
    }
}
