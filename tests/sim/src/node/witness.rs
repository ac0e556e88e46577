//! A witness. It is attached to the primary as a replica while its lease is valid, and keeps the
//! stream that the primary sends.

use super::tail;
use crate::coverage::Mark;
use crate::defect::Defect;
use crate::history::Place;
use crate::invariant::sealed;
use crate::message::{Answer, Control, Payload, Sealed, Who};
use crate::net::{ConnId, End, Kind};
use crate::setup::{member_number, node_id};
use crate::world::World;
use primacy_core::view::{LinkEnd, MemberRole, MemberStatus, WitnessReport};
use primacy_core::{Epoch, FencePolicy, Group, Moment};
use std::time::Duration;

const ACK_EVERY: Duration = Duration::from_millis(100);
const SILENCE: Duration = Duration::from_secs(3);
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);
const CONNECT_WITHIN: Duration = Duration::from_secs(2);

/// A part of a stream: the bytes after `start`, up to a place.
#[derive(Clone, Debug)]
pub(crate) struct Tail {
    pub(crate) replid: String,
    pub(crate) start: u64,
    pub(crate) end: Place,
    pub(crate) sealed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Off,
    Dialing,
    Looking,
    Asking,
    Streaming,
}

pub(crate) struct WitnessSession {
    pub(crate) epoch: Epoch,
    pub(crate) m: usize,
    run_id: String,
    lineage_start: (String, u64),
    pub(crate) sealed_for: Option<Epoch>,
    pub(crate) until: Moment,
    pub(crate) tail: Option<Tail>,
    pub(crate) conn: Option<ConnId>,
    stage: Stage,
    stage_at: Moment,
    asked: u32,
    pub(crate) attached: bool,
    ended: Option<LinkEnd>,
    closed_at: Option<Moment>,
    /// Whether the node knows that this witness will not attach again.
    over: bool,
    copies: u64,
    heard_at: Moment,
    ack_at: Moment,
    dial_at: Moment,
    pause: Duration,
}

impl WitnessSession {
    pub(crate) fn is_closed(&self) -> bool {
        self.closed_at.is_some()
    }

    /// Returns true once, after the witness has closed for good.
    fn ends_now(&mut self) -> bool {
        let news = !self.over && self.is_closed();
        self.over |= news;
        news
    }

    fn report(&self, at: Moment) -> WitnessReport {
        WitnessReport {
            at,
            epoch: self.epoch,
            attached: self.attached,
            ended: self.ended,
            closed_at: self.closed_at,
            replid: self.tail.as_ref().map(|t| t.replid.clone()),
            start_bytes: self.tail.as_ref().map_or(0, |t| t.start),
            end_bytes: self.tail.as_ref().map_or(0, |t| t.end.offset),
            heard_at: self.heard_at,
            copies: self.copies,
        }
    }
}

/// The transition that replaces the current primary, if there is one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    None,
    Planned,
    Unplanned,
}

pub(crate) fn intent(group: &Group) -> Intent {
    let epoch = group.primary.as_ref().map(|p| p.epoch);
    match group.transition.as_ref().filter(|t| Some(t.epoch) != epoch && t.phase.refuses_writes()) {
        Some(t) if t.planned => Intent::Planned,
        Some(_) => Intent::Unplanned,
        None => Intent::None,
    }
}

impl World {
    pub(crate) fn reconcile_witness_session(&mut self, n: usize) {
        let at = self.clock(n);
        let Some(group) = self.nodes[n].group() else { return };
        let (intent, last) = (intent(group), group.epoch_last());
        let primary = group.primary.as_ref();
        let mine = group.spec.fence() == FencePolicy::Witness
            && primary.is_some_and(|p| p.witness == Some(node_id(n)));
        let epoch = primary.map(|p| p.epoch);
        if self.nodes[n]
            .witness_session
            .as_ref()
            .is_some_and(|witness_session| Some(witness_session.epoch) != epoch)
        {
            self.close_witness_session(n);
            self.nodes[n].witness_session = None;
            self.nodes[n].own_witness = None;
        }
        if self.nodes[n].witness_session.as_mut().is_some_and(WitnessSession::ends_now) {
            self.nodes[n].leases.let_go(at);
        }
        let lease = epoch.and_then(|e| self.nodes[n].leases.witness(e, at));
        let keeps_on = self.has(Defect::WitnessOutlivesLease);
        let Some(witness_session) = self.nodes[n].witness_session.as_mut() else {
            if mine && lease.is_some() && intent == Intent::None {
                self.open_witness_session(n, lease);
            }
            return;
        };
        if witness_session.sealed_for.is_some_and(|e| e > last) {
            return;
        }
        if intent == Intent::Unplanned {
            self.seal_witness_session(n, last);
        } else if !mine || (lease.is_none() && !keeps_on) {
            self.close_witness_session(n);
        } else if witness_session.over && intent == Intent::None {
            self.open_witness_session(n, lease);
        } else if let Some(until) = lease {
            witness_session.until = witness_session.until.max(until);
        }
    }

    fn open_witness_session(&mut self, n: usize, lease: Option<Moment>) {
        let at = self.clock(n);
        let Some((primary, until)) = self.nodes[n].group().and_then(|g| g.primary.clone()).zip(lease) else {
            return;
        };
        // For the same primary the witness keeps its earlier tail until more data arrives.
        let kept = self.nodes[n].witness_session.take().and_then(|witness_session| witness_session.tail);
        self.nodes[n].witness_session = Some(WitnessSession {
            epoch: primary.epoch,
            m: member_number(&primary.member),
            run_id: primary.lineage.run_id.clone(),
            lineage_start: (primary.lineage.start.replid.clone(), primary.lineage.start.offset_bytes),
            sealed_for: None,
            until,
            tail: kept.map(|tail| Tail { sealed: false, ..tail }),
            conn: None,
            stage: Stage::Off,
            stage_at: at,
            asked: 0,
            attached: false,
            ended: None,
            closed_at: None,
            over: false,
            copies: 0,
            heard_at: at,
            ack_at: at,
            dial_at: at,
            pause: Duration::ZERO,
        });
        self.witness_tick(n);
    }

    pub(crate) fn witness_tick(&mut self, n: usize) {
        let at = self.clock(n);
        let keeps_on = self.has(Defect::WitnessOutlivesLease);
        let Some(witness_session) = self.nodes[n].witness_session.as_mut() else { return };
        if witness_session.is_closed() {
            return;
        }
        if at >= witness_session.until && !keeps_on {
            self.close_witness_session(n);
            return;
        }
        let (stage, conn, m) = (witness_session.stage, witness_session.conn, witness_session.m);
        match stage {
            Stage::Off if at >= witness_session.dial_at => {
                let conn = self.dial(End::Node(n), End::Server(m), Kind::Replication);
                self.witness_stage(n, Stage::Dialing, Some(conn));
            }
            Stage::Dialing | Stage::Looking | Stage::Asking
                if at >= witness_session.stage_at.after(CONNECT_WITHIN) =>
            {
                self.witness_off(n, None);
            }
            Stage::Streaming if at >= witness_session.heard_at.after(SILENCE) => {
                self.witness_off(n, Some(LinkEnd::Unanswered));
            }
            Stage::Streaming if at >= witness_session.ack_at => {
                witness_session.ack_at = at.after(ACK_EVERY);
                if let Some(conn) = conn {
                    self.send(conn, End::Node(n), Payload::Ack { offset: 0 });
                }
                self.note_witness(n);
            }
            _ => {}
        }
    }

    fn witness_stage(&mut self, n: usize, stage: Stage, conn: Option<ConnId>) {
        let at = self.clock(n);
        if let Some(witness_session) = self.nodes[n].witness_session.as_mut() {
            (witness_session.stage, witness_session.conn, witness_session.stage_at) = (stage, conn, at);
        }
    }

    /// The connection has ended. The witness connects again later.
    fn witness_off(&mut self, n: usize, end: Option<LinkEnd>) {
        let at = self.clock(n);
        let Some(witness_session) = self.nodes[n].witness_session.as_mut() else { return };
        let conn = witness_session.conn.take();
        (witness_session.stage, witness_session.attached) = (Stage::Off, false);
        if end.is_some() {
            witness_session.ended = end;
        }
        witness_session.dial_at = at.after(witness_session.pause);
        witness_session.pause = (witness_session.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        if let Some(conn) = conn {
            self.close(conn, End::Node(n), Payload::Fin);
        }
        self.note_witness(n);
    }

    /// Data on a replication connection of this node, which is either a witness or serves a tail.
    pub(crate) fn witness_says(&mut self, n: usize, conn: ConnId, payload: Payload) {
        let at = self.clock(n);
        let Some(witness_session) = self.nodes[n].witness_session.as_mut().filter(|p| p.conn == Some(conn))
        else {
            self.tail_asked(n, conn, payload);
            return;
        };
        // Data that arrived before the lease expired belongs to the tail; later data does not.
        let over = witness_session.is_closed();
        match payload {
            Payload::Accepted => {
                let id = self.fresh_ask();
                self.witness_stage(n, Stage::Looking, Some(conn));
                if let Some(witness_session) = self.nodes[n].witness_session.as_mut() {
                    witness_session.asked = id;
                }
                let control = Box::new(Control::Probe);
                self.send(conn, End::Node(n), Payload::Ask { id, epoch: None, control });
            }
            Payload::Answer { answer, .. } => {
                if let Answer::Status(status) = *answer {
                    self.witness_looked(n, conn, &status);
                }
            }
            Payload::Continue { replid, from } if !over => self.witness_streams(n, &replid, from, None),
            Payload::Copy { replid, at: place } if !over => {
                witness_session.copies += 1;
                self.coverage.mark(Mark::WitnessCopy);
                self.witness_streams(n, &replid, place.offset, Some(place));
            }
            Payload::Stream { from, to } => {
                let of = witness_session.epoch;
                if let Some(tail) =
                    witness_session.tail.as_mut().filter(|t| !t.sealed && t.end.offset == from)
                {
                    tail.end = to;
                    witness_session.heard_at = at;
                    sealed::grew(self, n, of, to.offset);
                    self.tail_grew(n);
                }
            }
            Payload::Fin => self.witness_off(n, Some(LinkEnd::Eof)),
            Payload::Rst => self.witness_off(n, Some(LinkEnd::Reset)),
            Payload::Refused | Payload::Declined => self.witness_off(n, None),
            _ => {}
        }
    }

    fn witness_looked(&mut self, n: usize, conn: ConnId, status: &MemberStatus) {
        let at = self.clock(n);
        let keeps_on = self.has(Defect::WitnessOutlivesLease);
        let Some(witness_session) = self.nodes[n].witness_session.as_mut() else { return };
        // A node that was frozen after its request checks its lease before it sends anything.
        if at >= witness_session.until && !keeps_on {
            self.close_witness_session(n);
            return;
        }
        if status.run_id != witness_session.run_id || !status.is_primary() {
            self.witness_off(n, None);
            return;
        }
        let (replid, from) = wanted(witness_session, status);
        self.witness_stage(n, Stage::Asking, Some(conn));
        self.send(conn, End::Node(n), Payload::Psync { who: Who::Witness(n), replid, from });
    }

    fn witness_streams(&mut self, n: usize, replid: &str, from: u64, copy: Option<Place>) {
        let at = self.clock(n);
        let place = copy.unwrap_or_else(|| self.place_at(n, from));
        let Some(witness_session) = self.nodes[n].witness_session.as_mut() else { return };
        let goes_on = witness_session.tail.as_ref().is_some_and(|t| t.end.offset == from && copy.is_none());
        match witness_session.tail.as_mut() {
            Some(tail) if goes_on => replid.clone_into(&mut tail.replid),
            _ => {
                witness_session.tail =
                    Some(Tail { replid: replid.to_owned(), start: from, end: place, sealed: false });
            }
        }
        (witness_session.attached, witness_session.ended, witness_session.heard_at, witness_session.ack_at) =
            (true, None, at, at);
        witness_session.pause = Duration::ZERO;
        let conn = witness_session.conn;
        self.witness_stage(n, Stage::Streaming, conn);
        self.coverage.mark(Mark::WitnessAttached);
        let server = self.nodes[n]
            .witness_session
            .as_ref()
            .map(|witness_session| self.servers[witness_session.m].site);
        if server != Some(self.site_of(End::Node(n))) {
            self.coverage.mark(Mark::WitnessStoodIn);
        }
        self.touched.witness = true;
        self.note_witness(n);
        self.witness_tick(n);
    }

    /// The true place of an offset in the primary's current stream.
    fn place_at(&self, n: usize, offset: u64) -> Place {
        let place = self.nodes[n].witness_session.as_ref().map(|p| self.servers[p.m].place);
        place.map_or(Place { branch: 0, offset }, |p| Place { offset, ..p })
    }

    fn note_witness(&mut self, n: usize) {
        let at = self.clock(n);
        let Some(mut report) = self.nodes[n].witness_session.as_ref().map(|p| p.report(at)) else { return };
        if self.has(Defect::RescueCutShort) && !report.attached {
            report.ended = Some(LinkEnd::Eof);
        }
        let character = |r: &WitnessReport| (r.epoch, r.attached, r.ended, r.closed_at, r.copies);
        let before = self.nodes[n].own_witness.replace(report.clone());
        if before.is_none_or(|b| character(&b) != character(&report)) {
            self.has_news(n);
        }
        if let Some(leader_state) = self.nodes[n].leader_state.as_mut() {
            leader_state.hear(n, at);
            self.take_in_witness(n, n, report);
        }
    }

    pub(crate) fn close_witness_session(&mut self, n: usize) {
        let at = self.clock(n);
        let Some(witness_session) = self.nodes[n].witness_session.as_mut().filter(|p| !p.is_closed()) else {
            return;
        };
        if at >= witness_session.until {
            self.coverage.mark(Mark::WitnessLetGo);
        }
        (witness_session.closed_at, witness_session.attached) = (Some(at), false);
        witness_session.stage = Stage::Off;
        self.nodes[n].reconcile_at = Moment(0);
        let Some(witness_session) = self.nodes[n].witness_session.as_mut() else { return };
        // The tail stays. Without its connection the witness adds no later data to it.
        let conn = witness_session.conn.take();
        if let Some(conn) = conn {
            self.close(conn, End::Node(n), Payload::Fin);
        }
        self.note_witness(n);
    }

    pub(crate) fn seal_witness_session(&mut self, n: usize, epoch: Epoch) {
        let unsealed = self.has(Defect::UnsealedTail);
        if !unsealed {
            self.close_witness_session(n);
        }
        self.nodes[n].reconcile_at = Moment(0);
        let Some(witness_session) = self.nodes[n].witness_session.as_mut() else { return };
        witness_session.sealed_for = witness_session.sealed_for.max(Some(epoch));
        if let Some(tail) = witness_session.tail.as_mut().filter(|_| !unsealed) {
            tail.sealed = true;
        }
    }

    /// Seals the tail that this node keeps of the stream of `of`, for the transition of `epoch`.
    pub(crate) fn seal(&mut self, n: usize, epoch: Epoch, of: Epoch) -> Result<Sealed, String> {
        let copy = self.seal_holding(n, epoch, of);
        let Some(witness_session) = self.nodes[n].witness_session.as_ref().filter(|p| p.epoch == of) else {
            return copy;
        };
        let complete = witness_session.ended == Some(LinkEnd::Eof) || self.has(Defect::RescueCutShort);
        self.seal_witness_session(n, epoch);
        let tail = self.nodes[n].witness_session.as_ref().and_then(|p| p.tail.clone());
        let own = tail.map(|tail| Sealed { replid: tail.replid, start: tail.start, end: tail.end, complete });
        copy.into_iter().chain(own).max_by_key(|sealed| sealed.end.offset).ok_or("it has nothing".to_owned())
    }

    /// The tail that this node keeps of an epoch's stream. An open witness returns its own tail. Otherwise
    /// the node returns the longer of its former witness's tail and its remote copy.
    pub(crate) fn kept_tail(&self, n: usize, of: Epoch) -> Option<Tail> {
        let witness_session = self.nodes[n].witness_session.as_ref().filter(|p| p.epoch == of);
        let own = witness_session.and_then(|p| p.tail.clone());
        if witness_session.is_some_and(|p| !p.is_closed()) {
            return own;
        }
        own.into_iter().chain(tail::held(self, n, of)).max_by_key(|tail| tail.end.offset)
    }
}

/// The replication id and the offset from which to continue. That is the end of the tail if the primary still
/// has what follows, and otherwise the offset of the slowest standby. A modelled server keeps its whole
/// stream since its promotion, so a tail may begin there.
fn wanted(witness_session: &WitnessSession, status: &MemberStatus) -> (String, u64) {
    if let Some(tail) = witness_session
        .tail
        .as_ref()
        .filter(|t| t.replid == status.replid && t.end.offset <= status.offset_bytes)
    {
        return (tail.replid.clone(), tail.end.offset);
    }
    let behind = match &status.role {
        MemberRole::Primary { replicas } => replicas.iter().map(|r| r.offset_bytes).filter(|o| *o > 0).min(),
        MemberRole::Replica { .. } | MemberRole::Endpoint | MemberRole::Cluster(_) => None,
    };
    let (replid, start) = &witness_session.lineage_start;
    let promoted = (*replid == status.replid).then_some(*start);
    let first = behind.into_iter().chain(promoted).fold(status.offset_bytes, u64::min);
    (status.replid.clone(), first)
}
