//! Chooses the member for each waiting request, and sends it.

use super::links::LastSent;
use super::{Connection, Life, Member, Mode, resend};
use crate::blocking;
use crate::commands::{Class, Kind, Verb};
use crate::defect::Defect;
use crate::durability::Wait;
use crate::handles::Handle;
use crate::request::{Origin, Part, Request};
use crate::rights::Right;
use crate::session::Watch;
use crate::shared::ReadReason;
use bytes::Bytes;
use primacy_relay::add;
use std::sync::atomic::Ordering;
use std::task::{Poll, ready};
use std::time::Duration;

pub(crate) const ROLE: &[u8] = b"*1\r\n$4\r\nROLE\r\n";
const HELLO: &[u8] = b"*1\r\n$5\r\nHELLO\r\n";
const DISCARD: &[u8] = b"*1\r\n$7\r\nDISCARD\r\n";
/// At a busy gate beside the primary, one barrier for all connections is cheaper than a probe for fewer requests than these.
const PROBED_PIPELINE_LEAST: usize = 4;
/// Bytes that the gate does not follow may hold a write in so many.
const WRITE_BYTES_LEAST: usize = "INCR a\n".len();
/// How often a request looks whether the gate has found the client or the shards that it asks for.
pub(super) const MOVED_PAUSE: Duration = Duration::from_millis(2);

/// How the gate learns where the requests of one turn have run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Probe {
    /// No probe follows the requests: a barrier tells where they have run. `HELLO` follows a check of the fence.
    None,
    /// `ROLE` follows them.
    Offset,
    /// No reply waits for an offset. `HELLO`, which every user may run, follows those that a replica would answer too.
    Role,
}

impl Connection {
    pub(super) fn send(&mut self) {
        if self.sent.is_empty() {
            self.session.outlook = self.session.seen.outlook();
        }
        if self.replies.refusals == 0 && self.life == Life::Open {
            self.restore();
            if !self.client.waiting.is_empty() {
                self.send_waiting();
            }
        }
        if let Some(primary) =
            self.primary.as_ref().filter(|_| self.sent_to == Member::Primary && !self.sent.is_empty())
        {
            let again_at = primary.durability.expect_reply(self.turn.now);
            if self.is_blocked() {
                self.turn.has_come(again_at);
            }
        }
        if !self.client.has_left() {
            self.show_activity();
        } else if self.client.waiting.is_empty()
            && self.sent_to == Member::Primary
            && self.sharer.share.is_none()
            && let Some(link) = self.links.to(Member::Primary)
        {
            // A server drops a blocked or delayed command when its client is gone.
            link.finish();
        }
    }

    /// Sends what restores the session. Subscriptions go ahead before the primary takes requests.
    fn restore(&mut self) {
        while let Some(next) = self.links.open().and_then(|open| open.restoration.front()) {
            // An id goes with the blocked command that another client may want to end.
            let is_early = (next.origin == Origin::Identify && self.session.outlook.is_subscribed)
                || matches!(next.class.verb, Some(Verb::Subscribe(_) | Verb::Tracking));
            if !(is_early || self.has_primary()) || self.is_at_standby() || !self.is_link_free() {
                return;
            }
            if matches!(next.class.verb, Some(Verb::Multi | Verb::Prefix)) && !self.count_writes() {
                return;
            }
            if let Some(next) = self.links.open_mut().and_then(|open| open.restoration.pop_front()) {
                self.send_own(next);
            }
        }
    }

    fn is_link_free(&self) -> bool {
        // If `MULTI` failed, the commands behind it would run one by one.
        let awaits_multi = self
            .sent
            .back()
            .is_some_and(|last| last.origin == Origin::Restore && last.class.verb == Some(Verb::Multi));
        !awaits_multi && self.is_current() && self.links.open().is_some_and(|open| open.link.is_ready())
    }

    /// Whether the last request of the client may be blocked. Whatever followed it would run after a fence.
    pub(super) fn is_blocked(&self) -> bool {
        self.sent.iter().rev().find(|request| request.is_of_client()).is_some_and(|last| last.class.blocks)
    }

    fn send_waiting(&mut self) {
        let may_share = self.may_share();
        if self.sharer.share.is_some() {
            return;
        }
        let (has_primary, probe, mut before_write) = (self.has_primary(), self.choose_probe(), None);
        let is_restored = self.is_link_free()
            && !self.subscriber.is_moving()
            && self
                .links
                .open()
                .is_some_and(|open| open.restoration.is_empty() && self.turn.has_come(open.resumes_at));
        let (mut reads, reached_bytes) = ([0; ReadReason::ALL.len()], self.reached_bytes());
        while let Some(class) =
            self.client.waiting.front().map(|next| next.class).filter(|_| self.life == Life::Open)
        {
            if self.mode == Mode::Paired && !self.session.outlook.can_follow(class) {
                self.stop_following();
                continue;
            }
            let is_greeting = class.kind == Kind::Ping
                || matches!(class.verb, Some(Verb::Auth | Verb::Hello | Verb::Set(_) | Verb::SetInfo));
            let mut reason = None;
            if class.kind == Kind::Read || (is_greeting && !has_primary) {
                let Poll::Ready(chosen) = self.poll_standby(&mut before_write) else { break };
                reason = Some(chosen.err().unwrap_or(ReadReason::Fresh));
            }
            let is_for_standby = reason == Some(ReadReason::Fresh);
            // A gate that stops completes a long request.
            let is_open = has_primary
                || (self.view.stopping.is_some()
                    && self.mode == Mode::Paired
                    && self.links.is_inside_request());
            if !(is_for_standby || (is_restored && is_open && self.may_send_to_primary(class))) {
                break;
            }
            let Some(request) = self.client.waiting.pop_front() else { break };
            self.client.waits_since = None;
            before_write = before_write.and_then(|count: usize| count.checked_sub(1));
            if let Some(reason) = reason.filter(|_| class.kind == Kind::Read) {
                reads[reason as usize] += 1;
            }
            if is_for_standby {
                if class.kind == Kind::Read {
                    self.prepare_standby();
                }
                self.enqueue(Member::Standby, None, request);
            } else {
                self.send_to_primary(request, probe, reached_bytes);
            }
        }
        for (total, count) in self.shared.reads.iter().zip(reads).filter(|(_, count)| *count > 0) {
            add(total, count);
        }
        if may_share {
            self.share_sent();
        }
        self.send_probe(probe);
    }

    fn may_send_to_primary(&mut self, class: Class) -> bool {
        // The end of a client that has left follows its requests, and ends the blocked one.
        if self.is_at_standby() || (self.is_blocked() && self.mode == Mode::Paired && !self.client.has_left())
        {
            return false;
        }
        if matches!(class.handle, Some(Handle::IdArguments | Handle::IdList))
            && self
                .client
                .waiting
                .front()
                .is_some_and(|next| self.translator(Member::Primary).names_moving_client(&next.bytes))
        {
            return self.turn.has_come(self.turn.now.after(MOVED_PAUSE));
        }
        // A server that has restarted gives out the ids of its predecessor again.
        if class.verb == Some(Verb::ClientId)
            && self.primary.as_ref().is_some_and(|primary| primary.durability.holds_replies())
            && !self.is_link_proven()
        {
            return false;
        }
        if class.kind == Kind::Script
            && self.primary.as_ref().is_some_and(|primary| primary.delays_scripts.load(Ordering::SeqCst))
        {
            return false;
        }
        // The replies will show whether the checks of the fence can be sent around the script.
        if class.kind == Kind::Script && self.session.outlook.may_refuse_commands() && !self.sent.is_empty() {
            return false;
        }
        if class.kind.runs_at_replica()
            && self.view.closed_since.is_none()
            && self.view.without_primary_since().is_some()
            && let Some(primary) = &self.primary
        {
            // The server may be a replica, which would leave the outcome unknown.
            let answer = Wait::Answered(primary.durability.enlist());
            primary.durability.wake_at(answer, self.identity.id, &self.turn.waker);
            return false;
        }
        self.suits_shard(class)
            && (!class.kind.has_effect() || self.is_behind_departed())
            && self.prepare_wait(class)
    }

    /// Whether the link is known to lead to the promoted process. Otherwise there is a turn when it is.
    pub(super) fn is_link_proven(&self) -> bool {
        let (Some(primary), Some(open)) = (&self.primary, self.links.open()) else { return false };
        let is_proven = primary.durability.has_passed(Wait::Answered(open.proven_by));
        if !is_proven {
            primary.durability.wake_at(Wait::Answered(open.proven_by), self.identity.id, &self.turn.waker);
        }
        is_proven
    }

    /// Whether the standby answers the next request. `before_write` caches how many requests wait before the last one
    /// that only the primary can answer.
    fn poll_standby(&mut self, before_write: &mut Option<usize>) -> Poll<Result<(), ReadReason>> {
        let reads = self.shared.options.local_reads.ok_or(ReadReason::Strong)?;
        let standby = self.view.standby.clone().ok_or(ReadReason::NoStandby)?;
        if self.session.outlook.needs_primary() {
            return Poll::Ready(Err(ReadReason::Session));
        }
        if self.client.waiting.front().is_some_and(|next| next.needs_primary) || !self.may_read_standby() {
            return Poll::Ready(Err(ReadReason::StandbyFailed));
        }
        standby.check(self.turn.now)?;
        if !self.is_current() {
            return Poll::Pending;
        }
        let (is_at_primary, waiting) =
            (self.sent_to == Member::Primary && !self.is_answered(), &mut self.client.waiting);
        if is_at_primary {
            // The read waits for the write before it. A write behind it must not wait for both.
            *before_write =
                before_write.or_else(|| waiting.iter().rposition(|request| request.class.kind != Kind::Read));
            // The end of a client must not wait either, because it ends the client's blocked command.
            return if before_write.is_some() || self.client.has_left() {
                Poll::Ready(Err(ReadReason::Pipeline))
            } else {
                Poll::Pending
            };
        }
        if waiting.front().is_some_and(|next| next.mark.is_none()) {
            let of_gate = self.primary.as_ref().filter(|_| reads.follows_all_connections);
            let mark = of_gate.map_or(0, |primary| primary.mark.load(Ordering::SeqCst));
            for request in waiting.iter_mut() {
                request.mark.get_or_insert(mark);
            }
        }
        let mark = waiting.front().and_then(|next| next.mark).unwrap_or_default().max(self.replies.mark);
        let question = ready!(self.connect_standby(&standby))?;
        standby.poll_applied(mark, question, self.turn.now, self.identity.id, &self.turn.waker)
    }

    fn choose_probe(&self) -> Probe {
        let Some(primary) = self.primary.as_ref().filter(|_| self.needs_offsets()) else {
            return Probe::Role;
        };
        let is_cheaper = primary.is_far
            || self.client.waiting.len() >= PROBED_PIPELINE_LEAST
            || !self.shared.load.is_busy(self.turn.now);
        if is_cheaper && self.may_ask_offset() { Probe::Offset } else { Probe::None }
    }

    /// Whether the answer to `ROLE` could release replies.
    pub(super) fn may_ask_offset(&self) -> bool {
        self.primary.as_ref().is_some_and(|primary| primary.durability.releases_offsets())
            && self.may_add(Right::Role)
    }

    /// Whether replies that show data wait for their offset.
    pub(super) fn needs_offsets(&self) -> bool {
        self.shared.options.local_reads.is_some()
            || self.primary.as_ref().is_some_and(|primary| primary.durability.holds_replies())
    }

    fn send_to_primary(&mut self, mut request: Request, probe: Probe, reached_bytes: Option<u64>) {
        let instead = self.adapt(&mut request);
        resend::note_offset(&mut request, reached_bytes);
        let (class, mut after) = (request.class, self.session.outlook);
        after.note(class);
        let ends_probes = !after.allows_probe() || after.skips_own_changes || request.part == Part::Piece;
        if ends_probes || class.blocks || class.is_login() || class.verb == Some(Verb::Quit) {
            self.send_probe(probe);
        }
        if class.blocks {
            self.prepare_blocking(&mut request);
        }
        request.may_hide_refusal = request.part != Part::Piece && self.needs_fence_checks(&request);
        if request.may_hide_refusal && self.session.outlook.allows_probe() && !self.links.is_inside_request()
        {
            self.check_fence();
        }
        // The probe makes the reply wait for the check before it.
        let is_checked = request.may_hide_refusal && !ends_probes;
        request.is_probed = is_checked
            || !ends_probes
                && match probe {
                    Probe::None => false,
                    Probe::Offset => class.kind.shows_data() && !after.is_logging_in,
                    Probe::Role => class.is_opaque || class.kind.runs_at_replica(),
                };
        request.is_leased = class.kind.runs_at_replica()
            && self.primary.as_ref().is_some_and(|primary| primary.durability.releases_offsets());
        if let Some(open) = self.links.open_mut() {
            open.last_sent = if request.part == Part::Piece {
                LastSent::Piece
            } else if request.is_probed || open.last_sent == LastSent::Unprobed {
                LastSent::Unprobed
            } else {
                LastSent::Request
            };
        }
        self.session.outlook = after;
        self.enqueue(Member::Primary, instead, request);
        if is_checked {
            self.check_fence();
        }
    }

    /// Fits a request to its transaction and to the time that it has waited. Returns what is sent instead of it.
    fn adapt(&self, request: &mut Request) -> Option<Vec<u8>> {
        let Some(kind) = self.session.outlook.transaction else {
            let sent_at = request.sent_at.filter(|_| request.class.blocks)?;
            return blocking::shortened(&request.bytes, self.turn.now.since(sent_at));
        };
        request.class.blocks = false;
        request.class.verb.filter(|verb| *verb == Verb::Exec)?;
        let is_lost = self.session.outlook.watch == Watch::Lost;
        (request.class.kind, request.origin) =
            if is_lost { (Kind::Session, Origin::Conflict) } else { (kind, Origin::Client) };
        is_lost.then(|| DISCARD.to_vec())
    }

    /// Sends what a blocking command needs to mean the same on another link.
    fn prepare_blocking(&mut self, request: &mut Request) {
        let allows_own = self.session.outlook.allows_probe();
        let questions = if Defect::RepeatsDollar.is_on() {
            Vec::new()
        } else {
            blocking::ask_last_entries(&request.bytes)
        };
        for question in questions {
            if allows_own && request.part == Part::Whole && self.may_add(Right::LastEntry) {
                self.send_own(Request::own(question, Origin::LastEntry));
            } else {
                request.part = Part::Final;
            }
        }
    }

    /// Sends the probe that sent requests wait for, if any do.
    fn send_probe(&mut self, probe: Probe) {
        if let Some(open) = self.links.open_mut().filter(|open| open.last_sent == LastSent::Unprobed) {
            open.last_sent = LastSent::Request;
            let question = if probe == Probe::Offset { ROLE } else { HELLO };
            self.send_own(Request::own(Bytes::from_static(question), Origin::Probe));
        }
    }

    pub(super) fn send_own(&mut self, request: Request) {
        self.enqueue(Member::Primary, None, request);
    }

    pub(super) fn enqueue(&mut self, to: Member, instead: Option<Vec<u8>>, mut request: Request) {
        let instead = instead.or_else(|| {
            request.class.handle.and_then(|handle| self.translator(to).request(handle, &request.bytes))
        });
        if let Some(link) = self.links.to(to) {
            link.send(instead.as_deref().unwrap_or(&request.bytes), self.turn.now);
        }
        self.sent_to = to;
        if request.class.is_counted {
            self.turn.writes += if request.class.kind == Kind::Raw {
                request.bytes.len().div_ceil(WRITE_BYTES_LEAST)
            } else {
                1
            };
        }
        if request.part == Part::Piece {
            self.client.request_bytes -= request.weight_bytes();
            self.turn.repeat();
        } else {
            request.sent_at.get_or_insert(self.turn.now);
            request.sent_last_at = self.turn.now;
            self.sent.push_back(request);
        }
    }
}
