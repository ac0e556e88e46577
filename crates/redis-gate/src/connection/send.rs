//! Chooses the member for each waiting request, and sends it.

use super::{Connection, Life, Member};
use crate::commands::{Kind, Verb};
use crate::link::Link;
use crate::request::{Origin, Part, Request};
use crate::session::Watch;
use crate::shared::ReadReason;
use crate::timeouts;
use bytes::Bytes;
use primacy_gate::add;
use primacy_resp::command;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use tokio::io::AsyncWrite;

const ROLE: &[u8] = b"*1\r\n$4\r\nROLE\r\n";
const HELLO: &[u8] = b"*1\r\n$5\r\nHELLO\r\n";
const DISCARD: &[u8] = b"*1\r\n$7\r\nDISCARD\r\n";
/// Beside the primary, one barrier for all connections is cheaper than a probe for fewer requests than these.
const PROBED_PIPELINE_LEAST: usize = 4;

impl Connection {
    pub(super) fn send(&mut self, cx: &mut Context<'_>) {
        if self.sent.is_empty() {
            self.outlook = self.seen.outlook();
        }
        if self.life == Life::Open {
            self.connect_next(cx);
            let is_connected = self.connect_primary(cx);
            if !self.is_refused {
                let takes_requests =
                    self.primary.as_ref().is_some_and(|primary| primary.takes_requests(self.now));
                let is_restored = is_connected && self.restore(takes_requests);
                self.send_waiting(cx, takes_requests, is_restored && takes_requests);
            }
            self.note_subscriber();
        }
        let had_room = self.has_request_room();
        for link in self.link.link.iter_mut().chain(&mut self.standby_link.link) {
            if let written @ 1.. = link.flush(cx) {
                add(&self.shared.counters.sent_bytes, written);
                self.has_progressed |= !had_room;
            }
        }
        self.pass_on_the_end(cx);
    }

    /// Sends what restores the session. Returns whether the client's requests may follow.
    fn restore(&mut self, takes_requests: bool) -> bool {
        loop {
            // If `MULTI` failed, the commands behind it would run one by one.
            if self
                .sent
                .back()
                .is_some_and(|last| last.origin == Origin::Restore && last.class.verb == Some(Verb::Multi))
            {
                return false;
            }
            let Some(link) = &mut self.link.link else { return false };
            let Some(next) = link.restoration.front() else { return true };
            let is_early = matches!(next.class.verb, Some(Verb::Subscribe(_) | Verb::Tracking));
            let is_free = self.sent.is_empty() || self.sent_to == Member::Primary;
            let Some(next) = link.restoration.pop_front_if(|_| is_free && (takes_requests || is_early))
            else {
                return false;
            };
            self.send_own(next);
        }
    }

    fn send_waiting(&mut self, cx: &mut Context<'_>, has_primary: bool, may_send: bool) {
        let (wants_probes, mut before_write) = (self.wants_probes(), None);
        while let Some(class) =
            self.waiting.front().map(|next| next.class).filter(|_| self.life == Life::Open)
        {
            if !self.is_raw && !self.outlook.can_follow(class) {
                self.stop_following();
                continue;
            }
            let is_setting =
                matches!(class.verb, Some(Verb::Auth | Verb::Hello | Verb::Set(_) | Verb::SetInfo));
            let is_for_any = matches!(class.kind, Kind::Read | Kind::Ping) || (is_setting && !has_primary);
            let mut reason = None;
            if is_for_any {
                let Poll::Ready(chosen) = self.poll_standby(cx, &mut before_write) else { break };
                reason = Some(chosen.err().unwrap_or(ReadReason::Fresh));
            }
            let to = if reason == Some(ReadReason::Fresh) { Member::Standby } else { Member::Primary };
            if (to == Member::Primary && !may_send) || (to != self.sent_to && !self.sent.is_empty()) {
                break;
            }
            let Some(request) = self.waiting.pop_front() else { break };
            before_write = before_write.and_then(|count: usize| count.checked_sub(1));
            if let Some(reason) = reason.filter(|_| class.kind == Kind::Read) {
                add(&self.shared.reads[reason as usize], 1);
            }
            match to {
                Member::Primary => self.send_to_primary(request, wants_probes),
                Member::Standby => self.enqueue(Member::Standby, None, request),
            }
        }
        if self.link.owes_probe && !self.link.is_inside_request {
            self.probe();
        }
    }

    /// Whether the standby answers the next request. `before_write` caches how many requests wait before the last one
    /// that only the primary can answer.
    fn poll_standby(
        &mut self,
        cx: &mut Context<'_>,
        before_write: &mut Option<usize>,
    ) -> Poll<Result<(), ReadReason>> {
        let reads = self.shared.options.local_reads.ok_or(ReadReason::Strong)?;
        let standby = self.view.standby.clone().ok_or(ReadReason::NoStandby)?;
        if self.outlook.needs_primary() {
            return Poll::Ready(Err(ReadReason::Session));
        }
        if self.waiting.front().is_some_and(|next| next.needs_primary) {
            return Poll::Ready(Err(ReadReason::StandbyFailed));
        }
        standby.check(self.now)?;
        if !self.is_current() {
            return Poll::Pending;
        }
        if self.sent_to == Member::Primary && !(self.sent.is_empty() && self.held.is_empty()) {
            // The read waits for the write before it. A write behind it must not wait for both.
            let is_write = |request: &Request| !matches!(request.class.kind, Kind::Read | Kind::Ping);
            *before_write = before_write.or_else(|| self.waiting.iter().rposition(is_write));
            return if before_write.is_some() {
                Poll::Ready(Err(ReadReason::Pipeline))
            } else {
                Poll::Pending
            };
        }
        if self.waiting.front().is_some_and(|next| next.mark.is_none()) {
            let of_gate = self.primary.as_ref().filter(|_| reads.follows_all_connections);
            let mark = of_gate.map_or(0, |primary| primary.mark.load(Ordering::SeqCst));
            for request in &mut self.waiting {
                request.mark.get_or_insert(mark);
            }
        }
        let mark = self.waiting.front().and_then(|next| next.mark).unwrap_or_default().max(self.mark);
        let question = ready!(self.connect_standby(cx, &standby))?;
        standby.poll_applied((mark, question), self.now, (self.id, cx.waker()))
    }

    /// Whether the offsets of the waiting requests should come with their replies.
    fn wants_probes(&self) -> bool {
        !self.waiting.is_empty()
            && self.primary.as_ref().is_some_and(|primary| {
                (primary.is_far || self.waiting.len() >= PROBED_PIPELINE_LEAST)
                    && self.needs_offsets()
                    && primary.durability.releases_offsets()
            })
    }

    /// Whether replies that show data wait for their offset.
    pub(super) fn needs_offsets(&self) -> bool {
        self.shared.options.local_reads.is_some()
            || self.primary.as_ref().is_some_and(|primary| primary.durability.holds_replies())
    }

    fn send_to_primary(&mut self, mut request: Request, wants_probes: bool) {
        let (before, mut instead) = (self.outlook, None);
        if let Some(kind) = before.transaction {
            request.class.blocks = false;
            if request.class.verb == Some(Verb::Exec) {
                let is_lost = before.watch == Watch::Lost;
                request.class.kind = if is_lost { Kind::Session } else { kind };
                request.origin = if is_lost { Origin::Conflict } else { Origin::Client };
                instead = is_lost.then(|| DISCARD.to_vec());
            }
        } else if let Some(sent_at) = request.sent_at.filter(|_| request.class.blocks) {
            instead = timeouts::shortened(&request.bytes, self.now.since(sent_at));
        }
        let (class, mut after) = (request.class, before);
        after.note(class);
        let may_be_delayed = matches!(class.kind, Kind::Script | Kind::Publish);
        if before.allows_probe() && !self.link.is_inside_request {
            self.link.owes_role |= may_be_delayed;
            // If the write before a delayed command is refused, this offset shows whether that command had an effect.
            let is_behind_write =
                !self.sent.is_empty() && self.link.unprobed.is_some_and(|kind| kind != class.kind);
            let ends_probes = class.blocks || !after.allows_probe() || request.part == Part::Piece;
            let may_be_last = matches!(class.verb, Some(Verb::Quit | Verb::Auth | Verb::Hello | Verb::Reset));
            if (may_be_delayed && (is_behind_write || !self.link.is_probed))
                || (self.link.owes_probe && (ends_probes || may_be_last))
            {
                self.probe();
            }
            if class.verb == Some(Verb::Wait) && std::mem::take(&mut self.link.lacks_writes) {
                // `WAIT` counts from the last command; from Redis 7.2 on, from the last one that was replicated.
                for words in [&["PING"][..], &["SPUBLISH", "primacy:wait", ""]] {
                    self.send_own(Request::own(command(words), Origin::Silent));
                }
            }
        }
        self.link.is_inside_request = request.part == Part::Piece;
        self.link.unprobed = Some(class.kind).filter(|kind| !kind.is_repeatable()).or(self.link.unprobed);
        self.has_written |= !class.kind.is_repeatable();
        request.is_probed = ((wants_probes && !self.link.refuses_probes) || may_be_delayed)
            && class.kind.shows_data()
            && request.part != Part::Piece
            && after.allows_probe();
        self.link.owes_probe |= request.is_probed;
        self.link.owes_role |= request.is_probed && may_be_delayed;
        self.outlook = after;
        self.enqueue(Member::Primary, instead.as_deref(), request);
    }

    fn probe(&mut self) {
        (self.link.owes_probe, self.link.is_probed, self.link.unprobed) = (false, true, None);
        // Every user may run `HELLO`, which tells the role and no offset.
        if std::mem::take(&mut self.link.owes_role)
            && (self.link.refuses_probes || self.link.offset.is_none())
        {
            self.send_own(Request::own(Bytes::from_static(HELLO), Origin::Probe));
        }
        if !self.link.refuses_probes {
            self.send_own(Request::own(Bytes::from_static(ROLE), Origin::Probe));
        }
    }

    pub(super) fn send_own(&mut self, request: Request) {
        self.enqueue(Member::Primary, None, request);
    }

    fn enqueue(&mut self, to: Member, instead: Option<&[u8]>, mut request: Request) {
        if let Some(link) = self.link_to(to) {
            link.unsent.append(instead.unwrap_or(&request.bytes));
        }
        self.sent_to = to;
        if request.part == Part::Piece {
            self.request_bytes -= request.weight_bytes();
            self.has_progressed = true;
        } else {
            request.sent_at.get_or_insert(self.now);
            request.sent_last_at = self.now;
            self.sent.push_back(request);
        }
    }

    pub(super) fn link_to(&mut self, member: Member) -> Option<&mut Link> {
        match member {
            Member::Primary => self.link.link.as_mut(),
            Member::Standby => self.standby_link.link.as_mut(),
        }
    }

    /// Relays bytes from the next waiting request on.
    pub(super) fn stop_following(&mut self) {
        if self.outlook.watch == Watch::Lost {
            // The server would run the transaction although a key may have changed.
            return self.cut(Life::Closing);
        }
        let known = self.waiting.len();
        self.reader.give_up(&mut self.waiting);
        self.request_bytes += self.waiting.range(known..).map(Request::weight_bytes).sum::<usize>();
        self.frame.may_monitor =
            self.waiting.front().is_some_and(|next| next.class.verb == Some(Verb::Monitor));
        self.waiting.iter_mut().for_each(Request::make_raw);
        (self.is_raw, self.has_progressed) = (true, true);
    }

    /// A server ends a blocked command when its client is gone, so that it takes no element.
    fn pass_on_the_end(&mut self, cx: &mut Context<'_>) {
        if self.has_client_ended
            && self.waiting.is_empty()
            && (self.is_raw || self.sent.iter().any(|request| request.class.blocks))
            && let Some(Link { stream: Some(stream), unsent, .. }) = &mut self.link.link
            && unsent.is_empty()
        {
            // An error shows in the next read.
            let _ = Pin::new(stream).poll_shutdown(cx);
        }
    }

    /// Counts among the subscribers of a primary from its first subscription there, until the next primary has them all.
    fn note_subscriber(&mut self) {
        let Some(primary) = self.primary.as_ref().filter(|_| self.outlook.is_subscribed) else {
            self.subscriber = None;
            return;
        };
        if self.subscriber.as_ref().is_some_and(|known| Arc::ptr_eq(known, &primary.subscribers)) {
            return;
        }
        let restores = |request: &Request| {
            request.origin == Origin::Restore && matches!(request.class.verb, Some(Verb::Subscribe(_)))
        };
        let unsent = self.link.link.iter().flat_map(|link| &link.restoration);
        if self.link.is_open() && !unsent.chain(&self.sent).any(restores) {
            self.subscriber = Some(primary.subscribers.clone());
        }
    }
}
