//! Elects a new leader as soon as the old leader's process is gone, instead of waiting until its lease ends.
//!
//! The problem: after each message of the leader, a voter refuses other candidates for `election_max`. That
//! wait is most of the time that the loss of a leader costs. The idea: the wait protects a process that may
//! still act as leader. A killed process does not act, and its kernel says so. Each voter holds an idle
//! connection to the leader. When that connection ends by EOF and the host refuses a new one, the process is
//! gone. A reset proves nothing, because firewalls send resets. A voter stands for election only when a
//! majority of the voters has found the same, each by itself, so that one voter's broken network does not
//! depose a healthy leader. (The same exception as for a leadership transfer: Ongaro's dissertation, 4.2.3
//! and 6.4.1.)
//!
//! A killed process closes its sockets one by one, and on a busy host it loses the CPU in between. So it may
//! still accept a connection after it has closed the idle one. The voter holds that connection as its next idle
//! one, and checks again when it ends.
//!
//! Of these voters, one with the most recent log stands for election: by the term of its last entry, then by its
//! length. The others would refuse an older log, and a refused candidate has voted for itself, so the next candidate
//! in the same term lacks that vote.

use crate::context::{Core, peer};
use crate::{LeaderHint, LeadershipView, Peer};
use futures::FutureExt;
use futures::future::{Either, join_all, select};
use openraft::async_runtime::watch::WatchReceiver;
use primacy_core::{Moment, NodeId, Term};
use primacy_runtime::watch;
use std::sync::Arc;
use std::time::Duration;

/// Each voter waits this much longer than the voter with the next lower id. Two candidates at once would
/// split the votes.
pub(crate) const TURN: Duration = Duration::from_millis(40);

/// The pause before this node asks the other voters again.
const ROUND_PAUSE: Duration = Duration::from_millis(10);

/// How long an election may take before this node stands again.
const ELECTION_WITHIN: Duration = Duration::from_millis(200);

/// After so long this node gives up, and the election timeout decides.
const TRIED_FOR: Duration = Duration::from_secs(2);

/// The shortest time between two attempts to open an idle connection to the leader.
const RECONNECT_PAUSE: Duration = Duration::from_millis(200);

/// How long a process may take to close all its sockets.
const EXITS_WITHIN: Duration = Duration::from_secs(1);

/// What a voter remembers between its idle connections.
#[derive(Default)]
struct SuccessionState {
    /// The term of the leader that last closed an idle connection by EOF, and when.
    closed: Option<(Term, Moment)>,
    /// When this node last stood for election.
    stood_at: Option<Moment>,
}

/// Holds an idle connection to the leader, and stands for election when the leader is gone.
pub(crate) async fn run(core: Arc<Core>, mut leadership: watch::Receiver<LeadershipView>) {
    let mut memory = SuccessionState::default();
    loop {
        let leader = leadership.borrow_and_update().leader.clone();
        let other = leader.filter(|leader| leader.id != core.node());
        let step = async {
            match (other, core.lost_leader()) {
                (Some(leader), _) => return core.watch_leader_process(&leader, &mut memory).await,
                (None, Some(lost)) if !core.leads_itself() => {
                    // This node or another one has started an election. Wait until that election can have
                    // ended.
                    memory.stood_at.get_or_insert_with(primacy_runtime::now);
                    // On a busy host the check of the leader's port may take too long once.
                    let until = primacy_runtime::now().after(TRIED_FOR);
                    while primacy_runtime::now() < until {
                        core.stand_for_election(&lost, &mut memory.stood_at).await;
                        primacy_runtime::sleep(RECONNECT_PAUSE).await;
                    }
                }
                (None, _) => {}
            }
            std::future::pending::<()>().await;
        };
        if let Either::Right((Err(_), _)) = select(Box::pin(step), leadership.changed().boxed()).await {
            return;
        }
    }
}

impl Core {
    /// The term of the leader whose process is known to be gone; none while the process may live. A vote that
    /// this node has cast since does not change the answer, because other voters may still ask for it.
    ///
    /// A candidate waits for this answer, so it takes one heartbeat at most. A refused connection takes one
    /// round trip, and a heartbeat is longer than that.
    pub(crate) async fn leader_gone(&self) -> Option<u64> {
        let lost = self.lost_leader()?;
        let peer = peer_of(&lost);
        let refused = self.identity.refuses_connections(&peer);
        let gone = primacy_runtime::timeout(self.config().timings.heartbeat, refused).await;
        gone.unwrap_or(false).then_some(lost.term.0)
    }

    /// Whether this node's promise not to vote for others was made to a leader that is gone.
    pub(crate) async fn promised_leader_is_gone(&self) -> bool {
        let Some(promised) = self.other_leader().map(|leader| leader.term.0) else { return false };
        self.lost_leader().is_some_and(|lost| lost.term.0 == promised)
            && self.leader_gone().await == Some(promised)
    }

    /// The term and the index of the last entry of this node's log.
    pub(crate) fn last_log(&self) -> (u64, u64) {
        let last = self.raft.data_metrics().borrow_watched().last_log;
        last.map_or((0, 0), |id| (id.leader_id.term, id.index))
    }

    fn lost_leader(&self) -> Option<LeaderHint> {
        self.disconnected_leader.lock().clone()
    }

    fn set_disconnected_leader(&self, to: Option<LeaderHint>) {
        *self.disconnected_leader.lock() = to;
    }

    fn leads_itself(&self) -> bool {
        self.leader_hint().is_some_and(|leader| leader.id == self.node())
    }

    /// Opens an idle connection to the leader and waits until it ends.
    async fn watch_leader_process(&self, leader: &LeaderHint, memory: &mut SuccessionState) {
        let again = primacy_runtime::now().after(RECONNECT_PAUSE);
        if let Some(idle_connection) = self.identity.idle_connection(&peer_of(leader)).await {
            self.set_disconnected_leader(None);
            memory.stood_at = None;
            if idle_connection.await {
                memory.closed = Some((leader.term, primacy_runtime::now()));
            }
        }
        let may_exit = |(term, at): (Term, Moment)| {
            term == leader.term && primacy_runtime::now().since(at) <= EXITS_WITHIN
        };
        if memory.closed.is_some_and(may_exit) {
            self.set_disconnected_leader(Some(leader.clone()));
            self.stand_for_election(leader, &mut memory.stood_at).await;
        }
        primacy_runtime::sleep_until(again).await;
    }

    /// Stands for election in its turn, when a majority of the voters finds the leader gone. Returns when
    /// that fails. When a new leader is elected, `run` sees the change and cancels this future.
    async fn stand_for_election(&self, leader: &LeaderHint, stood_at: &mut Option<Moment>) {
        let Some((turn, voters)) = self.turn(leader.id) else { return };
        let until = primacy_runtime::now().after(TRIED_FOR);
        primacy_runtime::sleep(TURN * turn).await;
        while self.halt_reason().is_none() && primacy_runtime::now() < until {
            if let Some(at) = *stood_at {
                primacy_runtime::sleep_until(at.after(ELECTION_WITHIN + TURN * turn)).await;
            }
            if self.leader_gone().await != Some(leader.term.0) {
                return;
            }
            if !self.is_next(leader, &voters).await {
                primacy_runtime::sleep(ROUND_PAUSE).await;
            } else if stood_at.is_none() && self.has_voted_after(leader.term).await {
                // Another election would depose the candidate that this node has just voted for.
                *stood_at = Some(primacy_runtime::now());
            } else {
                tracing::warn!(node = %self.node(), leader = %leader.id, term = %leader.term, "the leader's process is gone: this node stands for election");
                *stood_at = Some(primacy_runtime::now());
                if self.raft.trigger().elect(false).await.is_err() {
                    return;
                }
            }
        }
    }

    /// Whether this node has voted in a later term. The metrics show a vote only once it is on the disk.
    async fn has_voted_after(&self, term: Term) -> bool {
        let voted_in = self.raft.with_raft_state(|state| state.vote_ref().leader_id.term).await;
        voted_in.is_ok_and(|voted_in| voted_in > term.0)
    }

    /// Whether a majority of the voters finds the leader gone, and none of them has a more recent log than
    /// this node.
    async fn is_next(&self, leader: &LeaderHint, voters: &Voters) -> bool {
        let asked = join_all(voters.others.iter().map(|peer| self.identity.identify(peer))).await;
        let agree: Vec<_> =
            asked.iter().flatten().filter(|answer| answer.leader_gone_term == leader.term.0).collect();
        let (term, index) = self.last_log();
        agree.len() + 1 > voters.total / 2
            && agree
                .iter()
                .all(|answer| (answer.last_log_term.unwrap_or(term), answer.last_log_index) <= (term, index))
    }

    /// The position of this node among the remaining voters, by id; none when it has no vote.
    pub(crate) fn turn(&self, gone: NodeId) -> Option<(u32, Voters)> {
        self.metrics(|metrics| {
            let membership = metrics.membership_config.membership();
            let mut left: Vec<u64> = membership.voter_ids().collect();
            left.sort_unstable();
            let total = left.len();
            left.retain(|id| *id != gone.0);
            let place = left.iter().position(|id| *id == self.node().0)?;
            let others = left.iter().filter(|id| **id != self.node().0);
            let others = others.filter_map(|id| peer(*id, membership.get_node(id)?)).collect();
            Some((u32::try_from(place).ok()?, Voters { total, others }))
        })
    }
}

fn peer_of(leader: &LeaderHint) -> Peer {
    Peer { id: leader.id, site: leader.site.clone(), address: leader.address.clone() }
}

pub(crate) struct Voters {
    /// The number of all voters, with the lost leader.
    total: usize,
    /// The remaining voters, without this node.
    others: Vec<Peer>,
}
