//! The replicated log: elections, replication, the quorum lease of a leader, and their failures.
//!
//! This is Raft (Ongaro and Ousterhout, 2014) as far as the other modules can observe it. Leaders are deposed
//! without knowing it, receive messages late and lose uncommitted entries. A node may never learn the outcome
//! of its proposal. Voters do not elect another leader for `election_max` after a message from the current
//! one, unless they know that its process has ended.

use crate::coverage::Mark;
use crate::message::{Entry, Message};
use crate::net::End;
use crate::setup::node_number;
use crate::world::{Event, World};
use primacy_core::{Command, Moment};
use primacy_rules::decide::placement::better_leader;
use std::rc::Rc;
use std::time::Duration;

/// No simulated cluster has more nodes.
const NODES_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Follower,
    Candidate,
    Leader,
}

pub(crate) struct Raft {
    pub(crate) term: u64,
    voted_for: Option<usize>,
    pub(crate) log: Vec<Entry>,
    /// The number of entries on its disk.
    durable: usize,
    pub(crate) role: Role,
    pub(crate) leader: Option<usize>,
    pub(crate) commit: usize,
    heard_at: Option<Moment>,
    stand_at: Moment,
    votes: Vec<bool>,
    next: Vec<usize>,
    matched: Vec<usize>,
    /// For each follower: when the leader sent the message that the follower answered
    /// last, by the leader's clock.
    answered: Vec<Moment>,
    beat_at: Moment,
    unacked: Vec<(usize, usize, u64, u64)>,
    /// The term of a leader whose process is known to have ended.
    gone: u64,
}

impl Raft {
    pub(crate) fn new(nodes: usize) -> Raft {
        Raft {
            term: 0,
            voted_for: None,
            log: vec![],
            durable: 0,
            role: Role::Follower,
            leader: None,
            commit: 0,
            heard_at: None,
            stand_at: Moment(0),
            votes: vec![false; nodes],
            next: vec![1; nodes],
            matched: vec![0; nodes],
            answered: vec![Moment(0); nodes],
            beat_at: Moment(0),
            unacked: vec![],
            gone: 0,
        }
    }

    pub(crate) fn leads(&self) -> bool {
        self.role == Role::Leader
    }

    fn last(&self) -> (usize, u64) {
        (self.log.len(), self.log.last().map_or(0, |e| e.term))
    }

    fn term_at(&self, index: usize) -> u64 {
        index.checked_sub(1).and_then(|i| self.log.get(i)).map_or(0, |e| e.term)
    }

    /// Entries that were not on disk are lost.
    pub(crate) fn crash(&mut self) {
        self.log.truncate(self.durable.max(self.commit));
        self.durable = self.log.len();
        self.role = Role::Follower;
        self.leader = None;
        self.unacked.clear();
        self.gone = 0;
    }

    pub(crate) fn restart(&mut self, at: Moment) {
        self.stand_at = Moment(0);
        // Before the crash the node may have promised a leader not to vote for another one.
        self.heard_at = Some(at);
    }

    fn step_down(&mut self, term: u64) {
        if term > self.term {
            self.term = term;
            self.voted_for = None;
        }
        self.role = Role::Follower;
    }
}

impl World {
    fn patience(&mut self) -> Duration {
        let t = self.setup.timings;
        Duration::from_micros(t.election_max + self.dice.below(t.election_max - t.election_min))
    }

    pub(crate) fn raft_tick(&mut self, n: usize) {
        let at = self.clock(n);
        let raft = &self.nodes[n].raft;
        if raft.leads() {
            if at >= raft.beat_at {
                self.nodes[n].raft.beat_at = at.after(Duration::from_micros(self.setup.timings.heartbeat));
                self.replicate(n);
            }
            return;
        }
        if raft.stand_at == Moment(0) || (at >= raft.stand_at && self.loses_pre_vote(n)) {
            self.nodes[n].raft.stand_at = at.after(self.patience());
        } else if at >= raft.stand_at {
            self.stand(n, false);
        }
    }

    fn stand(&mut self, n: usize, gone: bool) {
        let at = self.clock(n);
        let patience = self.patience();
        let peers = self.nodes.len();
        let raft = &mut self.nodes[n].raft;
        raft.term += 1;
        raft.role = Role::Candidate;
        raft.voted_for = Some(n);
        raft.leader = None;
        raft.votes = vec![false; peers];
        raft.votes[n] = true;
        raft.stand_at = at.after(patience);
        let (last_index, last_term) = raft.last();
        let term = raft.term;
        for peer in (0..peers).filter(|p| *p != n) {
            self.send_to_node(n, peer, Message::RequestVote { term, last_index, last_term, gone });
        }
        self.leave_leader_state(n);
    }

    pub(crate) fn raft_hears(&mut self, n: usize, from: usize, message: Message) {
        match message {
            Message::RequestVote { term, last_index, last_term, gone } => {
                self.vote_asked(n, from, term, last_index, last_term, gone);
            }
            Message::Vote { term, granted } => self.vote_given(n, from, term, granted),
            Message::Append { .. } => self.append_arrives(n, from, message),
            Message::Appended { term, ok, matched, sent_at } => {
                self.appended(n, from, term, ok, matched, sent_at);
            }
            _ => {}
        }
    }

    fn vote_asked(
        &mut self,
        n: usize,
        from: usize,
        term: u64,
        last_index: usize,
        last_term: u64,
        gone: bool,
    ) {
        let at = self.clock(n);
        let patience = Duration::from_micros(self.setup.timings.election_max);
        let raft = &self.nodes[n].raft;
        let excused = gone && raft.gone + 1 >= term && raft.gone > 0;
        let leading = raft.leads() && self.has_authority(n);
        let raft = &self.nodes[n].raft;
        let heard = raft.heard_at.is_some_and(|heard| at < heard.after(patience)) || leading;
        if heard && !excused || term < raft.term {
            self.send_to_node(n, from, Message::Vote { term: self.nodes[n].raft.term, granted: false });
            return;
        }
        if term > self.nodes[n].raft.term {
            self.depose(n, term);
        }
        let wait = self.patience();
        let raft = &mut self.nodes[n].raft;
        let (index, log_term) = raft.last();
        let up_to_date = (last_term, last_index) >= (log_term, index);
        let granted = up_to_date && raft.voted_for.is_none_or(|v| v == from) && raft.role == Role::Follower;
        if granted {
            raft.voted_for = Some(from);
            raft.stand_at = at.after(wait);
        }
        let term = raft.term;
        self.send_to_node(n, from, Message::Vote { term, granted });
    }

    fn depose(&mut self, n: usize, term: u64) {
        if self.nodes[n].raft.leads() {
            self.coverage.mark(Mark::LeaderDeposed);
        }
        self.nodes[n].raft.step_down(term);
        self.leave_leader_state(n);
    }

    fn vote_given(&mut self, n: usize, from: usize, term: u64, granted: bool) {
        let raft = &mut self.nodes[n].raft;
        if term > raft.term {
            self.depose(n, term);
            return;
        }
        if raft.role != Role::Candidate || term != raft.term || !granted {
            return;
        }
        raft.votes[from] = true;
        if raft.votes.iter().filter(|v| **v).count() * 2 > raft.votes.len() {
            self.win(n);
        }
    }

    fn win(&mut self, n: usize) {
        let at = self.clock(n);
        let raft = &mut self.nodes[n].raft;
        raft.role = Role::Leader;
        raft.leader = Some(n);
        let end = raft.log.len();
        raft.next = vec![end + 1; raft.votes.len()];
        raft.matched = vec![0; raft.votes.len()];
        raft.answered = vec![Moment(0); raft.votes.len()];
        raft.beat_at = at;
        self.coverage.mark(Mark::LeaderElected);
        let (site, term) = (self.setup.nodes[n], self.nodes[n].raft.term);
        self.say(Some(site), || format!("n{} leads in term {term}", n + 1));
        self.push_entry(n, None);
        self.take_leader_state(n);
    }

    /// Appends a command to the leader's log. Returns its index.
    pub(crate) fn push_entry(&mut self, n: usize, command: Option<Rc<Command>>) -> usize {
        let raft = &mut self.nodes[n].raft;
        raft.log.push(Entry { term: raft.term, command });
        let (index, term) = (raft.log.len(), raft.term);
        self.keep_on_disk(n, index, term);
        self.replicate(n);
        index
    }

    fn keep_on_disk(&mut self, n: usize, index: usize, term: u64) {
        let boot = self.nodes[n].boot;
        let took = self.dice.range(100, self.setup.disk[n]);
        self.schedule(self.now + took, Event::Durable { node: n, boot, index, term });
    }

    pub(crate) fn durable(&mut self, n: usize, index: usize, term: u64) {
        let raft = &mut self.nodes[n].raft;
        if raft.term_at(index) != term {
            return;
        }
        raft.durable = raft.durable.max(index);
        if raft.leads() {
            raft.matched[n] = raft.durable;
            self.advance_commit(n);
            return;
        }
        let (done, left): (Vec<_>, Vec<_>) =
            std::mem::take(&mut raft.unacked).into_iter().partition(|(i, ..)| *i <= index);
        raft.unacked = left;
        for (matched, leader, term, sent_at) in done {
            if term == self.nodes[n].raft.term {
                self.send_to_node(n, leader, Message::Appended { term, ok: true, matched, sent_at });
            }
        }
    }

    fn replicate(&mut self, n: usize) {
        let sent_at = self.clock(n).0;
        for peer in 0..self.nodes.len() {
            if peer == n {
                continue;
            }
            let raft = &self.nodes[n].raft;
            let prev_index = raft.next[peer] - 1;
            let entries: Vec<Entry> =
                raft.log[prev_index.min(raft.log.len())..].iter().take(32).cloned().collect();
            let message = Message::Append {
                term: raft.term,
                prev_index,
                prev_term: raft.term_at(prev_index),
                entries,
                commit: raft.commit,
                sent_at,
            };
            self.send_to_node(n, peer, message);
        }
    }

    fn append_arrives(&mut self, n: usize, from: usize, message: Message) {
        let Message::Append { term, prev_index, prev_term, entries, commit, sent_at } = message else {
            return;
        };
        if term < self.nodes[n].raft.term {
            let term = self.nodes[n].raft.term;
            self.send_to_node(n, from, Message::Appended { term, ok: false, matched: 0, sent_at: 0 });
            return;
        }
        if term > self.nodes[n].raft.term || self.nodes[n].raft.role != Role::Follower {
            self.depose(n, term);
        }
        let (at, patience) = (self.clock(n), self.patience());
        let raft = &mut self.nodes[n].raft;
        raft.leader = Some(from);
        raft.heard_at = Some(at);
        raft.stand_at = at.after(patience);
        if prev_index > raft.log.len() || raft.term_at(prev_index) != prev_term {
            let matched = raft.log.len().min(prev_index.saturating_sub(1)).max(raft.commit);
            self.send_to_node(n, from, Message::Appended { term, ok: false, matched, sent_at });
            return;
        }
        let matched = prev_index + entries.len();
        let mut news = false;
        for (i, entry) in entries.into_iter().enumerate() {
            let index = prev_index + i + 1;
            if raft.term_at(index) == entry.term {
                continue;
            }
            raft.log.truncate(index - 1);
            raft.durable = raft.durable.min(index - 1);
            raft.log.push(entry);
            news = true;
        }
        let to_keep = (news || raft.durable < matched).then(|| raft.term_at(matched));
        let commit = commit.min(matched);
        if commit > raft.commit {
            raft.commit = commit;
        }
        if let Some(entry_term) = to_keep {
            raft.unacked.push((matched, from, term, sent_at));
            self.keep_on_disk(n, matched, entry_term);
        } else {
            self.send_to_node(n, from, Message::Appended { term, ok: true, matched, sent_at });
        }
        self.apply_soon(n);
    }

    fn appended(&mut self, n: usize, from: usize, term: u64, ok: bool, matched: usize, sent_at: u64) {
        let raft = &mut self.nodes[n].raft;
        if term > raft.term {
            self.depose(n, term);
            return;
        }
        if !raft.leads() || term != raft.term {
            return;
        }
        raft.answered[from] = raft.answered[from].max(Moment(sent_at));
        self.touched.authority = true;
        if ok {
            raft.matched[from] = raft.matched[from].max(matched);
            raft.next[from] = raft.next[from].max(matched + 1);
            let behind = raft.next[from] <= raft.log.len() && matched + 1 < raft.log.len();
            self.advance_commit(n);
            if behind {
                self.nodes[n].raft.beat_at = Moment(0);
            }
        } else {
            raft.next[from] = (matched + 1).max(1);
        }
    }

    fn advance_commit(&mut self, n: usize) {
        let raft = &mut self.nodes[n].raft;
        let mut matched = raft.matched.clone();
        matched.sort_unstable();
        let majority = matched[(matched.len() - 1) / 2];
        if majority > raft.commit && raft.term_at(majority) == raft.term {
            raft.commit = majority;
            self.touched.authority = true;
            self.replicate(n);
            self.apply_soon(n);
        }
    }

    /// Whether a quorum has confirmed this leader so recently that there can be no other, and this node has
    /// applied all earlier entries.
    pub(crate) fn has_authority(&self, n: usize) -> bool {
        let raft = &self.nodes[n].raft;
        if !raft.leads() || self.nodes[n].applied_term != raft.term {
            return self.has(crate::defect::Defect::NoQuorumLease) && self.nodes[n].leader_state.is_some();
        }
        if self.has(crate::defect::Defect::NoQuorumLease) {
            return true;
        }
        let at = self.clock(n);
        // This runs after every event, so it sorts a copy on the stack and not on the heap.
        let mut answered = [Moment(0); NODES_MAX];
        let count = raft.answered.len().min(NODES_MAX);
        answered[..count].copy_from_slice(&raft.answered[..count]);
        answered[n] = at;
        answered[..count].sort_unstable();
        let quorum = answered[(count - 1) / 2];
        let lease = Duration::from_micros(self.setup.timings.election_max * 99 / 100);
        quorum > Moment(0) && at < quorum.after(lease)
    }

    /// The kernel of the leader's host has reported that the leader's process has ended.
    pub(crate) fn announce_leader_gone(&mut self, n: usize, term: u64) {
        for peer in 0..self.nodes.len() {
            let (a, b) = (self.locate(End::Node(n)), self.locate(End::Node(peer)));
            if peer != n && !self.net.is_cut(a, b) && !self.net.is_cut(b, a) {
                let at = self.now + self.net.travel(a.site, b.site) * 3 + 40_000 * peer as u64;
                self.schedule(at, Event::LeaderGone { node: peer, term });
            }
        }
    }

    /// A leader at the wrong site steps down in favour of a better one.
    pub(crate) fn place_leader(&mut self) {
        let Some(n) = self.acting_leader() else { return };
        let (at, term, patience) = (self.clock(n), self.nodes[n].raft.term, self.patience());
        let node = &self.nodes[n];
        let Some(to) = node.leader_state.as_ref().and_then(|s| better_leader(&node.state, &s.view, at))
        else {
            return;
        };
        self.coverage.mark(Mark::LeaderMoved);
        self.nodes[n].raft.step_down(term);
        self.nodes[n].raft.stand_at = at.after(patience);
        self.leave_leader_state(n);
        let to = node_number(to);
        crate::invariant::unstable::has_work(self, self.setup.nodes[to], "the next leader");
        let (a, b) = (self.locate(End::Node(n)), self.locate(End::Node(to)));
        if !self.net.is_cut(a, b) {
            let at = self.now + self.net.travel(a.site, b.site);
            self.schedule(at, Event::LeaderGone { node: to, term });
        }
    }

    pub(crate) fn leader_gone(&mut self, n: usize, term: u64) {
        let raft = &mut self.nodes[n].raft;
        if raft.term == term && !raft.leads() {
            raft.gone = term;
            if raft.role == Role::Follower {
                self.coverage.mark(Mark::LeaderNotWaitedFor);
                self.stand(n, true);
            }
        }
    }
}
