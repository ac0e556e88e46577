//! Whether this node is certainly the leader, and how fresh its state is.
//!
//! A leader that a quorum answered at `t` is the only leader until `t + election_max`. Each voter of that
//! quorum refuses other candidates for its own `election_max` after a message of the leader. That setting may
//! differ between nodes, so each voter sends its value with each answer. The exception is a leadership
//! transfer: the voters do not make the new candidate wait, so a leader gives up its lease before it
//! transfers leadership.
//!
//! Source: Ongaro's dissertation, 6.4.1. The lease counts from the moment when the leader sent the request
//! that the voters answered.

use crate::confirmed::Confirmations;
use crate::context::{Core, Metrics, leader_in};
use crate::{LeaderHint, ReadError};
use openraft::ServerState;
use primacy_core::{Moment, NodeId, Term};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// When a quorum last confirmed this node as leader; none when no quorum ever did. Never later than `metrics`.
fn quorum_at(metrics: &Metrics, confirmed: &Confirmations, now: Moment) -> Option<Moment> {
    let membership = metrics.membership_config.membership();
    let mut voters = membership.voter_ids();
    let alone = voters.next() == Some(metrics.id) && voters.next().is_none();
    if alone {
        return Some(now);
    }
    let term = metrics.vote.leader_id.term;
    let at = confirmed.quorum_at(NodeId(metrics.id), term, membership.get_joint_config(), now)?;
    Some(at.min(metrics.last_quorum_acked?.into_inner().moment()))
}

/// What a leader knows about the committed entries of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommitBound {
    /// When a quorum last confirmed the leader.
    pub(crate) at: Moment,
    /// Every entry that was committed at `at`, on any node, has an index below this one.
    pub(crate) next: u64,
}

/// What this node knows as leader of `term`. Both fields come from one snapshot of the metrics, so an entry
/// that `next` leaves out was committed after `at`. A leader knows what earlier leaders committed only after
/// it has committed an entry of its own term.
pub(crate) fn commit_bound(
    metrics: &Metrics,
    confirmed: &Confirmations,
    term: u64,
    now: Moment,
) -> Option<CommitBound> {
    let committed = metrics.cluster_committed?;
    let knows = metrics.vote.leader_id.term == term && committed.leader_id.term == term;
    if !knows {
        return None;
    }
    Some(CommitBound { at: quorum_at(metrics, confirmed, now)?, next: committed.index + 1 })
}

impl Core {
    /// The term that this node leads, even when no quorum has confirmed it for a long time.
    pub(crate) fn leads(&self, metrics: &Metrics) -> Option<Term> {
        let vote = &metrics.vote;
        let mine = vote.committed && vote.leader_id.voted_for == self.node().0;
        let leads = metrics.state == ServerState::Leader && mine && metrics.running_state.is_ok();
        leads.then_some(Term(vote.leader_id.term))
    }

    /// The term that this node leads, when it is certainly the only leader now.
    pub(crate) fn lease(&self) -> Result<Term, ReadError> {
        let now = primacy_runtime::now();
        let found = self.metrics(|metrics| {
            let Some(term) = self.leads(metrics) else {
                let hint = leader_in(&metrics.vote, metrics.membership_config.membership());
                return Err(hint.filter(|hint| hint.id != self.node()));
            };
            let voter = metrics.membership_config.membership().voter_ids().any(|id| id == self.node().0);
            let quorum_at = if voter { quorum_at(metrics, &self.identity.confirmed, now) } else { None };
            Ok((term, quorum_at))
        });
        let (term, quorum_at) =
            found.map_err(|leader: Option<LeaderHint>| ReadError::NotLeader { leader })?;
        let unavailable = |reason: &str| Err(ReadError::Unavailable { reason: reason.to_owned() });
        if !self.is_open() {
            return unavailable("this node has stopped taking part");
        }
        if self.handing_over.load(Ordering::Acquire) == term.0 {
            return unavailable("this node is handing its leadership over");
        }
        match quorum_at {
            Some(at) if now < at.after(self.identity.lease()) => {}
            Some(at) => {
                let ms = now.since(at).as_millis();
                return unavailable(&format!(
                    "another node may lead: the last answer of a quorum to this node is {ms} ms old"
                ));
            }
            None => return unavailable("no quorum has confirmed yet that this node leads"),
        }
        if self.replica().progress_now().term != term {
            return unavailable("this node was just elected and has not yet applied all earlier entries");
        }
        Ok(term)
    }

    /// Whether the last answer of a quorum is so old that another node may lead. False for a new leader that
    /// no quorum has answered yet.
    pub(crate) fn quorum_is_old(&self) -> bool {
        let now = primacy_runtime::now();
        let at = self.metrics(|metrics| quorum_at(metrics, &self.identity.confirmed, now));
        at.is_some_and(|at| now >= at.after(self.identity.lease()))
    }

    /// How long ago this node last held every committed entry.
    pub(crate) fn staleness(&self) -> Option<Duration> {
        let now = primacy_runtime::now();
        let as_leader = self
            .metrics(|metrics| commit_bound(metrics, &self.identity.confirmed, self.leads(metrics)?.0, now));
        if let Some(CommitBound { at, next }) = as_leader {
            self.replica().heard(at, next);
        }
        Some(now.since(self.replica().fresh_at()?))
    }
}
