//! A gate. It is open only while the group serves clients, and only under a lease if the group needs one. It
//! holds replies until another node has the stream that covers them. The standbys may stand in for both.
//! In a switchover it ends its clients' connections, and reads the last replies of a Redis primary.

mod kafka;
mod standbys;

use super::witness::{Intent, intent};
use crate::coverage::Mark;
use crate::defect::Defect;
use crate::message::{Answer, Chunk, Control, Message, Payload};
use crate::net::{ConnId, End, Kind};
use crate::setup::{member_number, node_id, node_number};
use crate::world::World;
use crate::world::truth::Promise;
use primacy_core::view::{AppliedRevision, Bypass, BypassKind, EntranceReport, GateReport, GateRequests};
use primacy_core::{Epoch, Group, MemberSpec, Moment, Phase, RepliesOn};
use standbys::Round;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// If the primary does not report its offset within this time, the gate closes its clients' connections. The
/// gate that ships waits longer; here clients reconnect sooner, which makes a run more varied.
const OFFSET_WITHIN: Duration = Duration::from_secs(2);
const FOLLOW_EVERY: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Upstream {
    epoch: Epoch,
    m: usize,
    held: bool,
}

/// A held reply: the client's connection, the number of the write, and whether the write succeeded.
#[derive(Clone, Copy)]
struct HeldReply {
    client: ConnId,
    id: u32,
    ok: bool,
}

/// Replies whose barrier is answered.
struct Answered {
    /// The number of the question. Later ones have higher numbers.
    id: u32,
    at: Moment,
    offset: u64,
    held: Vec<HeldReply>,
}

#[derive(Default)]
pub(crate) struct Gate {
    upstream: Option<Upstream>,
    until: Option<Moment>,
    on: Option<(Epoch, RepliesOn, Moment)>,
    covered: u64,
    follow_at: Moment,
    /// For each client's connection, the gate's connection to the primary.
    up: BTreeMap<ConnId, (ConnId, Vec<Payload>, bool)>,
    /// The writes that a Redis primary has not answered, each with the connection to it.
    unanswered: BTreeSet<(ConnId, u32)>,
    present: Vec<HeldReply>,
    asked: Option<(u32, Moment, Vec<HeldReply>)>,
    answered: VecDeque<Answered>,
    /// The members when `round` began.
    members: Vec<MemberSpec>,
    round: Option<Round>,
    /// The offset that all standbys have confirmed, and the last barrier before the questions.
    confirmed: u64,
    confirmed_barrier: u32,
    /// The answers to producers that wait for the synchronous standby, each with the offset of its record.
    unconfirmed: Vec<(usize, HeldReply)>,
}

impl Gate {
    fn awaits_reply_on(&self, up: ConnId) -> bool {
        self.unanswered.iter().any(|(conn, _)| *conn == up)
    }

    /// When time alone may next open or close a gate that holds replies.
    pub(super) fn look_at(&self, at: Moment) -> Option<Moment> {
        self.on.map(|_| at.after(FOLLOW_EVERY))
    }
}

impl super::Node {
    pub(crate) fn gate_awaits_reply(&self) -> bool {
        self.alive && self.gate.as_ref().is_some_and(|gate| !gate.unanswered.is_empty())
    }

    pub(crate) fn gate_is_shut(&self) -> bool {
        self.gate.as_ref().is_none_or(|gate| gate.upstream.is_none())
    }
}

impl World {
    pub(crate) fn reconcile_gate(&mut self, n: usize) {
        let at = self.clock(n);
        let Some(group) = self.nodes[n].group() else { return };
        let applied = Some(AppliedRevision { revision: group.revision, since: at });
        let entrance = self.entrance(group);
        if self.nodes[n].gate.is_none() {
            let epoch = group.epoch_last();
            self.note_gates(
                n,
                GateReport {
                    at,
                    epoch,
                    open: false,
                    applied,
                    shut_since: None,
                    last_shut: None,
                    requests: GateRequests::Untracked,
                    entrance,
                    settings_changed_at: None,
                },
            );
            return;
        }
        let last = group.epoch_last();
        let upstream = self.upstream(n, at);
        let upstream_before = self.nodes[n].gate.as_ref().and_then(|g| g.upstream);
        if upstream_before != upstream.map(|(d, _)| d) {
            self.cut_gate(n);
            if let Some(gate) = self.nodes[n].gate.as_mut() {
                gate.upstream = upstream.map(|(d, _)| d);
            }
            self.coverage.mark(if upstream.is_some() { Mark::GateOpened } else { Mark::GateClosed });
        }
        if let Some(gate) = self.nodes[n].gate.as_mut() {
            gate.until = upstream.and_then(|(_, until)| until);
        }
        let open = upstream.is_some() && !self.has(Defect::GateLiesShut);
        let awaits_reply = self.nodes[n].gate_awaits_reply() && !self.has(Defect::GateStopsEarly);
        let requests = match (self.is_redis(), open || awaits_reply) {
            (false, _) => GateRequests::Untracked,
            (true, true) => GateRequests::UnderWay,
            (true, false) => GateRequests::Stopped,
        };
        let shut_since = upstream.is_none().then_some(at);
        self.note_gates(
            n,
            GateReport {
                at,
                epoch: last,
                open,
                applied,
                shut_since,
                last_shut: None,
                requests,
                entrance,
                settings_changed_at: None,
            },
        );
    }

    /// A direct client writes from the start of a run, so every node has found it.
    fn entrance(&self, group: &Group) -> EntranceReport {
        let checked = group.primary.as_ref().filter(|_| group.spec.has_only_gate_clients()).map(|p| p.epoch);
        let direct = self.setup.clients.iter().filter(|client| checked.is_some() && client.gate.is_none());
        let bypasses =
            direct.map(|client| Bypass { kind: BypassKind::Writer, address: client.site.to_string() });
        EntranceReport { checked, bypasses: bypasses.collect() }
    }

    fn note_gates(&mut self, n: usize, report: GateReport) {
        let report = report.following(self.nodes[n].own_gates.as_ref());
        let before = self.nodes[n].own_gates.replace(report.clone());
        if before
            .is_none_or(|b| (b.epoch, b.open, b.requests) != (report.epoch, report.open, report.requests))
        {
            self.has_news(n);
        }
        self.take_in_gates(n, n, report);
    }

    fn upstream(&mut self, n: usize, at: Moment) -> Option<(Upstream, Option<Moment>)> {
        let early = self.has(Defect::GateOpensEarly);
        let group = self.nodes[n].group()?;
        let primary = group.primary.as_ref()?;
        let (epoch, on) = (primary.epoch, group.replies_on());
        let m = member_number(&primary.member);
        let opening =
            !group.spec.is_kafka() && group.transition.as_ref().is_some_and(|t| t.phase == Phase::Redirect);
        let to = group.transition.as_ref().filter(|t| early && t.phase <= Phase::Promote);
        if let Some(t) = to {
            return Some((Upstream { epoch: t.epoch, m: member_number(&t.to), held: false }, None));
        }
        let ignores = self.has(Defect::GateIgnoresIntent) || self.has(Defect::GateLiesShut);
        if (opening || intent(group) != Intent::None) && !ignores {
            return None;
        }
        let held = group.spec.holds_replies();
        if !group.spec.gates_need_lease() {
            return Some((Upstream { epoch, m, held }, None));
        }
        let until = self.nodes[n].leases.until(epoch, at);
        let until =
            if self.has(Defect::GateWithoutLease) { Some(at.after(Duration::from_mins(1))) } else { until };
        let until = if held {
            let relies = self.relies(n, on, epoch, at);
            until.filter(|_| relies).max(self.confirmed_until(n, at))
        } else {
            until
        };
        Some((Upstream { epoch, m, held }, Some(until?)))
    }

    /// Records what replies rely on. Returns false if replies have relied on no other node for too long.
    fn relies(&mut self, n: usize, on: RepliesOn, epoch: Epoch, at: Moment) -> bool {
        let node = &mut self.nodes[n];
        let (Some(group), Some(gate)) = (node.state.groups.values().next(), node.gate.as_mut()) else {
            return false;
        };
        if gate.members != group.spec.members || gate.on.is_none_or(|(before, ..)| before != epoch) {
            gate.members.clone_from(&group.spec.members);
            (gate.round, gate.confirmed) = (None, 0);
        }
        match gate.on {
            Some((e, before, since)) if (e, before) == (epoch, on) => {
                return on != RepliesOn::NoNode || at.since(since) < RepliesOn::NO_NODE_MAX;
            }
            _ => {
                gate.on = Some((epoch, on, at));
                gate.covered = 0;
                gate.follow_at = at;
            }
        }
        true
    }

    /// Whether the gate may pass traffic now. The gate checks its lease by the clock before each write.
    fn passes(&self, n: usize) -> Option<Upstream> {
        let at = self.clock(n);
        let gate = self.nodes[n].gate.as_ref()?;
        let in_time = gate.until.is_none_or(|until| at < until);
        gate.upstream.filter(|_| in_time)
    }

    fn gate_is_leased(&self, n: usize) -> bool {
        let node = &self.nodes[n];
        let epoch = node.gate.as_ref().and_then(|gate| gate.upstream).map(|upstream| upstream.epoch);
        self.has(Defect::GateWithoutLease)
            || epoch.is_some_and(|epoch| node.leases.replies(epoch, self.clock(n)).is_some())
    }

    fn cut_gate(&mut self, n: usize) {
        let stops = self.nodes[n].group().is_some_and(|group| intent(group) == Intent::Planned);
        let Some(gate) = self.nodes[n].gate.as_mut() else { return };
        if !stops {
            gate.unanswered.clear();
        }
        let all: Vec<_> = gate.up.iter().map(|(c, (u, ..))| (*c, *u, gate.awaits_reply_on(*u))).collect();
        gate.up.clear();
        gate.present.clear();
        gate.unconfirmed.clear();
        gate.asked = None;
        gate.answered.clear();
        gate.round = None;
        for (client, up, awaits_reply) in all {
            self.close(client, End::Node(n), Payload::Fin);
            if !awaits_reply {
                self.close(up, End::Node(n), Payload::Fin);
            }
        }
    }

    /// Data from a client, or from the primary for a client.
    pub(crate) fn gate_says(&mut self, n: usize, conn: ConnId, to: usize, payload: Payload) {
        if to == 1 {
            self.client_of_gate(n, conn, payload);
        } else {
            self.primary_of_gate(n, conn, &payload);
        }
    }

    fn client_of_gate(&mut self, n: usize, conn: ConnId, payload: Payload) {
        match payload {
            Payload::Write { .. } => {
                let Some(upstream) = self.passes(n) else {
                    self.close(conn, End::Node(n), Payload::Fin);
                    return;
                };
                if !self.nodes[n].gate.as_ref().is_some_and(|g| g.up.contains_key(&conn)) {
                    let up = self.dial(End::Node(n), End::Server(upstream.m), Kind::Client);
                    if let Some(gate) = self.nodes[n].gate.as_mut() {
                        gate.up.insert(conn, (up, vec![], false));
                    }
                }
                let Some(gate) = self.nodes[n].gate.as_mut() else { return };
                let Some((up, waiting, ready)) = gate.up.get_mut(&conn) else { return };
                if *ready {
                    let up = *up;
                    self.gate_passes(n, upstream, up, payload);
                } else {
                    waiting.push(payload);
                }
            }
            Payload::Fin | Payload::Rst => self.drop_client(n, conn),
            _ => {}
        }
    }

    fn drop_client(&mut self, n: usize, conn: ConnId) {
        if let Some(gate) = self.nodes[n].gate.as_mut()
            && let Some((up, ..)) = gate.up.remove(&conn)
        {
            gate.unanswered.retain(|(conn, _)| *conn != up);
            self.close(up, End::Node(n), Payload::Fin);
        }
        self.close(conn, End::Node(n), Payload::Fin);
    }

    fn primary_of_gate(&mut self, n: usize, conn: ConnId, payload: &Payload) {
        let Some(gate) = self.nodes[n].gate.as_mut() else { return };
        let was_awaited = gate.awaits_reply_on(conn);
        match *payload {
            Payload::Reply { id, .. } => _ = gate.unanswered.remove(&(conn, id)),
            Payload::Fin | Payload::Rst => gate.unanswered.retain(|(up, _)| *up != conn),
            _ => {}
        }
        let Some(client) = gate.up.iter().find(|(_, (up, ..))| *up == conn).map(|(c, _)| *c) else {
            if !gate.awaits_reply_on(conn) {
                self.close(conn, End::Node(n), Payload::Fin);
            }
            if was_awaited {
                self.reconcile_gate(n);
            }
            return;
        };
        match *payload {
            Payload::Accepted => {
                let waiting = gate.up.get_mut(&client).map(|(_, waiting, ready)| {
                    *ready = true;
                    std::mem::take(waiting)
                });
                for payload in waiting.unwrap_or_default() {
                    if let Some(upstream) = self.passes(n) {
                        self.gate_passes(n, upstream, conn, payload);
                    }
                }
            }
            Payload::Reply { id, ok } => self.hold_or_pass(n, HeldReply { client, id, ok }),
            Payload::Fin | Payload::Rst | Payload::Refused => self.drop_client(n, client),
            _ => {}
        }
    }

    fn gate_passes(&mut self, n: usize, upstream: Upstream, up: ConnId, payload: Payload) {
        crate::invariant::intent::passes(self, n, upstream.epoch);
        if !self.is_redis() {
            crate::invariant::one_writer::passed(self, upstream.m, upstream.epoch.0);
        } else if let (Some(gate), Payload::Write { id, .. }) = (self.nodes[n].gate.as_mut(), &payload) {
            gate.unanswered.insert((up, *id));
        }
        self.send(up, End::Node(n), payload);
    }

    fn hold_or_pass(&mut self, n: usize, reply: HeldReply) {
        let Some(upstream) = self.passes(n) else {
            self.drop_client(n, reply.client);
            return;
        };
        if self.nodes[n].group().is_some_and(|group| group.spec.has_sync_standby()) {
            return self.hold_for_standby(n, upstream.m, reply);
        }
        if !upstream.held {
            self.release(n, vec![reply], Promise::Nothing);
            return;
        }
        if self.has(Defect::ReplyBeforeBarrier) {
            let promise = self.promise(n);
            self.release(n, vec![reply], promise);
            return;
        }
        if let Some(gate) = self.nodes[n].gate.as_mut() {
            gate.present.push(reply);
        }
        self.ask_barrier(n);
    }

    fn ask_barrier(&mut self, n: usize) {
        let at = self.clock(n);
        let Some(gate) = self.nodes[n].gate.as_mut() else { return };
        let Some(upstream) = gate.upstream.filter(|_| gate.asked.is_none() && !gate.present.is_empty())
        else {
            return;
        };
        let held = std::mem::take(&mut gate.present);
        if self.has(Defect::BarrierIsWitnessCount) {
            let offset = self.nodes[n].gate.as_ref().map_or(0, |g| g.covered);
            let id = self.fresh_ask();
            if let Some(gate) = self.nodes[n].gate.as_mut() {
                gate.answered.push_back(Answered { id, at, offset, held });
            }
            self.gate_covered(n);
            return;
        }
        match self.ask_member(n, upstream.m, None, Control::Reach) {
            Some((id, _)) => {
                if let Some(gate) = self.nodes[n].gate.as_mut() {
                    gate.asked = Some((id, at, held));
                }
            }
            None => self.barrier_failed(n),
        }
    }

    fn barrier_failed(&mut self, n: usize) {
        self.coverage.mark(Mark::BarrierFailed);
        self.cut_gate(n);
    }

    /// The primary has reported its offset. Returns false if the answer belongs to another request.
    pub(crate) fn gate_offset_answered(&mut self, n: usize, id: u32, answer: &Answer) -> bool {
        let at = self.clock(n);
        let old_ones_count = self.has(Defect::OldConfirmationCounts) && !self.gate_is_leased(n);
        let node = &mut self.nodes[n];
        let Some(gate) = node.gate.as_mut() else { return false };
        let Some((_, _, held)) = gate.asked.take_if(|(asked, ..)| *asked == id) else { return false };
        let Answer::Reach { run_id, primary, applied: offset, .. } = answer else { return true };
        let promoted = node.state.groups.values().next().and_then(|group| group.primary.as_ref());
        let is_itself = *primary && promoted.is_some_and(|promoted| promoted.lineage.run_id == *run_id);
        if !is_itself || gate.answered.back().is_some_and(|last| *offset < last.offset) {
            self.barrier_failed(n);
            return true;
        }
        if old_ones_count && gate.confirmed > 0 && held.iter().all(|reply| !reply.ok) {
            self.release(n, held, Promise::Nothing);
            return true;
        }
        gate.answered.push_back(Answered { id, at, offset: *offset, held });
        self.gate_covered(n);
        self.ask_standbys(n);
        self.ask_barrier(n);
        true
    }

    /// Releases the covered replies in order.
    pub(crate) fn gate_covered(&mut self, n: usize) {
        let (own, is_leased) = (self.own_cover(n), self.gate_is_leased(n));
        let Some(gate) = self.nodes[n].gate.as_mut() else { return };
        gate.covered = gate.covered.max(own);
        while let Some(gate) = self.nodes[n].gate.as_mut()
            && let Some(first) = gate.answered.front()
        {
            let is_copied = is_leased && first.offset <= gate.covered;
            let is_confirmed =
                first.id <= gate.confirmed_barrier || (is_leased && first.offset <= gate.confirmed);
            let Some(first) = gate.answered.pop_front_if(|_| is_copied || is_confirmed) else { return };
            let promise = if is_copied { self.promise(n) } else { Promise::Standbys };
            if !is_leased {
                self.coverage.mark(Mark::ReleasedWithoutLease);
            }
            self.release(n, first.held, promise);
        }
    }

    fn promise(&self, n: usize) -> Promise {
        match self.nodes[n].gate.as_ref().and_then(|g| g.on) {
            Some((_, RepliesOn::RemoteCopy(_), _)) => Promise::Site,
            Some((_, RepliesOn::Witness, _)) => Promise::Local,
            Some((_, RepliesOn::NoNode, _)) | None => Promise::Nothing,
        }
    }

    fn release(&mut self, n: usize, held: Vec<HeldReply>, promise: Promise) {
        for HeldReply { client, id, ok } in held {
            let Some(upstream) = self.passes(n) else {
                self.drop_client(n, client);
                continue;
            };
            if upstream.held {
                crate::invariant::fresh::released(self, n, id, upstream.m, upstream.epoch);
            }
            if ok {
                self.released(n, id, promise);
            }
            self.send(client, End::Node(n), Payload::Reply { id, ok });
        }
    }

    /// How far this node itself has the stream that its gate waits for.
    fn own_cover(&self, n: usize) -> u64 {
        let Some((epoch, on, _)) = self.nodes[n].gate.as_ref().and_then(|g| g.on) else { return 0 };
        match on {
            RepliesOn::Witness => {
                let witness_session = self.nodes[n].witness_session.as_ref().filter(|p| p.epoch == epoch);
                witness_session.and_then(|p| p.tail.as_ref()).map_or(0, |t| t.end.offset)
            }
            RepliesOn::RemoteCopy(node) if node == node_id(n) => {
                let remote_copy =
                    self.nodes[n].remote_copy.as_ref().filter(|h| h.epoch == epoch && h.following);
                remote_copy.map_or(0, |h| h.acknowledged)
            }
            RepliesOn::RemoteCopy(_) | RepliesOn::NoNode => 0,
        }
    }

    /// Another node has reported how far it has the stream or acknowledges it.
    pub(crate) fn gate_hears(&mut self, n: usize, from: usize, chunk: &Chunk) {
        let Chunk { of, to, acknowledged, .. } = *chunk;
        let who = self.relied_on(n);
        let Some(gate) = self.nodes[n].gate.as_mut() else { return };
        let Some((epoch, on, _)) = gate.on else { return };
        let fits = match on {
            RepliesOn::Witness => !acknowledged,
            RepliesOn::RemoteCopy(_) => acknowledged,
            RepliesOn::NoNode => false,
        };
        if epoch == of && fits && who == Some(from) {
            gate.covered = gate.covered.max(to.offset);
            self.gate_covered(n);
        }
    }

    /// The node whose reports release the replies of this gate.
    fn relied_on(&self, n: usize) -> Option<usize> {
        let (epoch, on, _) = self.nodes[n].gate.as_ref()?.on?;
        let primary = self.nodes[n].group()?.primary.as_ref().filter(|p| p.epoch == epoch)?;
        match on {
            RepliesOn::Witness => primary.witness.map(node_number),
            RepliesOn::RemoteCopy(node) => Some(node_number(node)),
            RepliesOn::NoNode => None,
        }
    }

    pub(crate) fn gate_tick(&mut self, n: usize) {
        self.release_confirmed(n);
        let at = self.clock(n);
        let due = self.nodes[n].gate.as_ref().is_some_and(|gate| at >= gate.follow_at);
        let who = if due { self.relied_on(n).filter(|who| *who != n) } else { None };
        let Some(gate) = self.nodes[n].gate.as_mut() else { return };
        if gate.upstream.is_some() && gate.until.is_some_and(|until| at >= until) {
            self.reconcile_gate(n);
            return;
        }
        if gate.asked.as_ref().is_some_and(|(_, since, _)| at >= since.after(OFFSET_WITHIN)) {
            self.barrier_failed(n);
            return;
        }
        if let (Some((of, on, _)), Some(who)) = (gate.on, who) {
            gate.follow_at = at.after(FOLLOW_EVERY);
            let acknowledged = matches!(on, RepliesOn::RemoteCopy(_));
            self.send_to_node(n, who, Message::Follow { of, from: None, acknowledged });
        }
        self.gate_covered(n);
        self.ask_barrier(n);
        self.ask_standbys(n);
    }
}
