//! Reads replies, and pairs them with their requests.

use super::{Connection, Held, Life, Member, REPLY_BYTES_MAX};
use crate::buffer::poll_read;
use crate::commands::{Kind, Verb};
use crate::reply::{self, Outcome, Refusal};
use crate::request::{Origin, Part, Request};
use crate::scripts::{self, ScriptUse};
use primacy_redis::offset_in_role;
use primacy_resp::{Protocol, Scanner, Value};
use primacy_runtime::spawn;
use std::task::{Context, Poll};

/// The reply that is being read.
#[derive(Default)]
pub(super) struct Frame {
    scanner: Scanner,
    /// Its bytes at the end of the buffer, while it is collected.
    pub(super) bytes: usize,
    /// The frames that it still needs. The reply to `SUBSCRIBE` has one for each channel.
    frames_left: usize,
    pub(super) course: Course,
    /// Whether the first request that the gate did not follow is `MONITOR`, and whether the server accepted that.
    pub(super) may_monitor: bool,
    is_monitor: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Course {
    /// It is paired when it is complete.
    #[default]
    Collected,
    /// It is too long for that, and is paired already. The rest follows its beginning.
    Streamed,
    /// The same, and no client gets it.
    Skipped,
}

impl Connection {
    pub(super) fn receive(&mut self, cx: &mut Context<'_>) {
        if self.life != Life::Open {
            return;
        }
        let is_expected = !self.sent.is_empty() || self.frame.course != Course::Collected;
        let from = if is_expected { self.sent_to } else { Member::Primary };
        // A session that reads from the standby gets no pushes. So nothing but the end can come from the other member.
        match from {
            Member::Primary => drop(self.standby_link.link.take_if(|link| link.has_failed(cx))),
            Member::Standby => {
                if self.link.is_open() && self.link.link.as_mut().is_some_and(|link| link.has_failed(cx)) {
                    self.note_end(Member::Primary);
                }
            }
        }
        if self.frame.bytes >= self.share_of(REPLY_BYTES_MAX) {
            self.pair(from, false);
        }
        if !self.has_reply_room() && !self.make_room() {
            return;
        }
        let Some(mut stream) = self.link_to(from).and_then(|link| link.stream.take()) else { return };
        let is_alive = poll_read(cx, &mut *stream, |read| !read.is_empty() && self.take_in(read, from));
        if let Some(link) = self.link_to(from) {
            link.stream = Some(stream);
        }
        self.has_progressed |= is_alive.is_ready();
        if is_alive == Poll::Ready(false) {
            self.note_end(from);
        }
    }

    /// Returns false if the bytes are no RESP.
    fn take_in(&mut self, mut read: &[u8], from: Member) -> bool {
        while !read.is_empty() && self.life == Life::Open {
            if self.is_raw && self.sent.is_empty() && self.frame.course == Course::Collected {
                self.take_raw(read);
                break;
            }
            let Ok(end) = self.frame.scanner.scan(read, |_| ()) else { return false };
            let taken;
            (taken, read) = read.split_at(end.unwrap_or(read.len()));
            self.append(taken);
            if end.is_some() {
                self.end_frame(from);
            }
        }
        true
    }

    fn append(&mut self, bytes: &[u8]) {
        let count = match (self.frame.course, self.held.back_mut()) {
            (Course::Skipped, _) => return,
            (Course::Collected, _) => &mut self.frame.bytes,
            (Course::Streamed, Some(held)) => &mut held.bytes,
            (Course::Streamed, None) => &mut self.released_bytes,
        };
        *count += bytes.len();
        self.replies.append(bytes);
    }

    fn end_frame(&mut self, from: Member) {
        self.count_frames();
        self.frame.frames_left -= 1;
        if self.frame.frames_left == 0 {
            if self.frame.course == Course::Collected {
                self.pair(from, true);
            }
            (self.frame.course, self.frame.frames_left) = (Course::Collected, 0);
        }
    }

    fn count_frames(&mut self) {
        if self.frame.frames_left == 0 {
            let confirms = |request: &&Request| {
                matches!(request.class.verb, Some(Verb::Subscribe(_) | Verb::Unsubscribe(_)))
                    && matches!(self.reply().first(), Some(b'*' | b'>'))
                    && !self.is_push()
            };
            let request = self.sent.front().filter(confirms);
            self.frame.frames_left = request.map_or(1, |request| self.seen.confirmations(request));
        }
    }

    fn reply(&self) -> &[u8] {
        &self.replies[self.replies.len() - self.frame.bytes..]
    }

    fn is_push(&self) -> bool {
        reply::is_push(self.reply(), !self.seen.is_resp3 && self.seen.is_subscribed())
    }

    pub(super) fn drop_reply(&mut self) {
        self.replies.drop_last(std::mem::take(&mut self.frame.bytes));
    }

    /// Gives the collected bytes to their request.
    fn pair(&mut self, from: Member, is_whole: bool) {
        if !is_whole {
            self.count_frames();
        }
        let request = if self.is_push() { None } else { self.sent.pop_front() };
        let was_held = self.held.len();
        match request {
            None => self.hold(None, Outcome::Done, None, true),
            Some(request) => match request.origin {
                Origin::Client | Origin::Conflict => self.take_reply(request, from, is_whole),
                Origin::Probe => self.take_probe(),
                Origin::Restore | Origin::Silent => self.take_own_reply(request),
            },
        }
        if !is_whole {
            let is_kept = self.held.get(was_held).is_some_and(|held| held.bytes > 0);
            self.frame.course = if is_kept { Course::Streamed } else { Course::Skipped };
        }
        self.has_progressed = true;
    }

    fn take_reply(&mut self, request: Request, from: Member, is_whole: bool) {
        let (reply, class) = (self.reply(), request.class);
        let mut outcome = reply::outcome(reply, self.seen.is_in_transaction());
        let mut refusal = match (from, outcome) {
            // The primary may have the script, the module or the user that the standby lacks.
            (Member::Standby, Outcome::Failed)
                if class.kind != Kind::Session && !reply.starts_with(b"-WRONGTYPE") =>
            {
                Some(Refusal::Demoted)
            }
            (Member::Primary, Outcome::Failed) => reply::refusal(reply, class.kind),
            (Member::Primary, Outcome::Done)
                if (class.verb, class.kind) == (Some(Verb::Exec), Kind::Script) && is_whole =>
            {
                reply::refusal_in_transaction(reply)
            }
            (Member::Primary | Member::Standby, _) => None,
        };
        // A script may return any error, and may have published before it was refused.
        let is_of_script = class.kind == Kind::Script && !reply.starts_with(b"-EXECABORT");
        let is_redone_at_replica = class.kind == Kind::Publish
            || refusal.take_if(|refusal| is_of_script && *refusal == Refusal::Demoted).is_some();
        refusal.take_if(|refusal| {
            is_of_script && *refusal == Refusal::Fenced && !self.may_repeat_script(&request)
        });
        let has_run = match outcome {
            Outcome::Done | Outcome::Nil => true,
            Outcome::Queued => false,
            Outcome::Failed => {
                !(refusal.is_some()
                    || self.seen.is_in_transaction()
                    || reply::is_early_error(reply, class.kind))
            }
        };
        let shows_data = from == Member::Primary && class.kind.shows_data() && has_run;
        if request.origin == Origin::Conflict && outcome == Outcome::Done {
            self.answer_nil();
            outcome = Outcome::Nil;
        }
        if matches!(outcome, Outcome::Done | Outcome::Nil | Outcome::Queued) {
            self.note_script(&request);
        }
        self.seen.apply(&request, outcome);
        let version = self.seen.version;
        if let Some(link) = self.link_to(from) {
            link.version = version;
        }
        self.link.refuses_probes &= !matches!(class.verb, Some(Verb::Auth | Verb::Hello | Verb::Reset));
        let is_hidden = refusal.is_some() && (from == Member::Standby || self.hides(refusal, &request));
        self.hold(Some(request), outcome, refusal.filter(|_| is_hidden), shows_data);
        if let Some(held) = self.held.back_mut() {
            held.is_redone_at_replica = is_redone_at_replica && is_whole;
        }
        if from == Member::Primary && matches!(refusal, Some(Refusal::Demoted | Refusal::Redirect)) {
            self.link.offset = Some(u64::MAX);
        }
    }

    /// Whether a script that answers `NOREPLICAS` is sent again: the server has not begun it, or a switch is under way.
    fn may_repeat_script(&self, request: &Request) -> bool {
        let declares_flags = || match ScriptUse::of(request) {
            Some(used) => self.shared.scripts.lock().may_declare_flags(&used),
            None => request.class.verb != Some(Verb::Exec),
        };
        self.view.closed_since.is_some()
            || !self.is_current()
            || (reply::is_bare_refusal(self.reply()) && declares_flags())
    }

    /// Whether the client should not see this refusal of the primary. One that has become a replica, as after a restart,
    /// never takes a write again before a switch.
    fn hides(&self, refusal: Option<Refusal>, request: &Request) -> bool {
        let may_be_replaced = refusal == Some(Refusal::Demoted)
            || self.primary.as_ref().is_some_and(|primary| primary.may_be_replaced(self.now));
        refusal == Some(Refusal::Redirect) || (may_be_replaced && !self.is_raw && request.part == Part::Whole)
    }

    fn answer_nil(&mut self) {
        let mut nil = Vec::new();
        Value::NilArray.encode(if self.seen.is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 }, &mut nil);
        self.drop_reply();
        self.append(&nil);
    }

    fn note_script(&self, request: &Request) {
        let Some(used) = ScriptUse::of(request) else { return };
        let is_urgent =
            matches!(used, ScriptUse::Load { is_for_later: true, .. }) || self.view.closed_since.is_some();
        let Some(body) = self.shared.scripts.lock().note(&used).filter(|_| is_urgent) else { return };
        let successor =
            self.view.primary.as_ref().filter(|_| !self.is_current()).map(|next| next.server.clone());
        for member in self.shared.standbys.lock().iter().cloned().chain(successor) {
            let body = body.clone();
            spawn(async move { scripts::load(&member, &[body]).await }).detach();
        }
    }

    fn take_own_reply(&mut self, request: Request) {
        let (refusal, has_failed) =
            (reply::refusal(self.reply(), Kind::Write), self.reply().starts_with(b"-"));
        self.drop_reply();
        if refusal.is_some() {
            self.hold(Some(request), Outcome::Failed, refusal, false);
            if let Some(held) = self.held.back_mut() {
                held.is_dropped = true;
            }
        } else if has_failed && request.origin == Origin::Restore {
            self.cut(Life::Closing);
        }
    }

    fn take_probe(&mut self) {
        let reply = self.reply();
        let offset = offset_in_role(reply);
        let is_replica = offset.is_none() && reply::shows_replica(reply);
        self.link.refuses_probes |= reply.starts_with(b"-NOPERM") || reply.starts_with(b"-ERR");
        self.drop_reply();
        if offset.is_none()
            && !is_replica
            && self.sent.front().is_some_and(|next| next.origin == Origin::Probe)
        {
            return;
        }
        self.link.offset = if is_replica { Some(u64::MAX) } else { offset.max(self.link.offset) };
        let first = self.held.iter().rposition(|held| held.offset.is_some()).map_or(0, |last| last + 1);
        let mut was_replica = false;
        for held in self.held.range_mut(first..) {
            held.offset = offset;
            held.offset_before = if was_replica { Some(u64::MAX) } else { held.offset_before };
            let Some(request) = held.request.as_mut().filter(|request| request.is_probed) else { continue };
            request.is_probed = false;
            if is_replica && held.is_redone_at_replica && request.part == Part::Whole && !self.is_raw {
                (held.refusal, self.is_refused) = (Some(Refusal::Demoted), true);
                was_replica |= request.class.kind == Kind::Script;
            }
        }
        if offset.is_none() {
            self.ask_barrier();
        }
    }

    /// Appends the collected bytes to the held replies.
    fn hold(
        &mut self,
        request: Option<Request>,
        outcome: Outcome,
        refusal: Option<Refusal>,
        shows_data: bool,
    ) {
        let is_probed = request.as_ref().is_some_and(|request| request.is_probed);
        let needs_barrier = shows_data && !is_probed && self.needs_offsets();
        self.is_refused |= refusal.is_some();
        self.held.push_back(Held {
            read_at: self.now,
            request,
            bytes: std::mem::take(&mut self.frame.bytes),
            outcome,
            refusal,
            is_dropped: refusal == Some(Refusal::Redirect),
            is_redone_at_replica: false,
            shows_data,
            offset: None,
            offset_before: self.link.offset,
            generation: self
                .primary
                .as_ref()
                .filter(|_| needs_barrier)
                .map(|primary| primary.durability.enlist()),
        });
    }

    /// Has a barrier cover the held replies whose probe may not come.
    pub(super) fn ask_barrier(&mut self) {
        let Some(primary) = &self.primary else { return };
        let mut generation = None;
        for held in self.held.iter_mut().rev().take_while(|held| held.offset.is_none()) {
            if let Some(request) = &mut held.request {
                request.is_probed = false;
            }
            if held.shows_data && held.generation.is_none() {
                held.generation = Some(*generation.get_or_insert_with(|| primary.durability.enlist()));
            }
        }
    }

    /// Holds bytes that the gate cannot pair.
    fn take_raw(&mut self, read: &[u8]) {
        // A monitor may touch no key, and would see each barrier that its own lines cause.
        self.frame.is_monitor |= std::mem::take(&mut self.frame.may_monitor) && read.starts_with(b"+OK");
        let (mut at, mut end, is_switching) = (0, None, self.view.closed_since.is_some());
        let ends = |line: &[u8]| {
            reply::refusal(line, Kind::Write).is_some_and(|no| is_switching || no == Refusal::Redirect)
        };
        while let Ok(Some(length)) =
            self.frame.scanner.scan(&read[at..], |line| end = end.or(ends(line).then_some(at)))
        {
            at += length;
        }
        self.append(&read[..end.unwrap_or(read.len())]);
        self.hold(None, Outcome::Done, None, !self.frame.is_monitor);
        if end.is_some() {
            self.cut(Life::Closing);
        }
    }

    /// Called when the replies have no room. Returns whether they have some again.
    fn make_room(&mut self) -> bool {
        let Some(first) = self.held.iter().position(|held| held.refusal.is_some()) else {
            self.ask_barrier();
            return false;
        };
        // The replies behind a refusal pass only in the rare case that one of their requests had an effect.
        let start = self.released_bytes + self.held.range(..first).map(|held| held.bytes).sum::<usize>();
        let rest = self.replies[start..].to_vec();
        self.replies.drop_last(rest.len());
        let mut at = 0;
        for held in self.held.range_mut(first..) {
            let bytes = &rest[at..at + held.bytes];
            at += held.bytes;
            if held.request.is_some() {
                (held.bytes, held.is_dropped) = (0, true);
            } else {
                self.replies.append(bytes);
            }
        }
        self.replies.append(&rest[at..]);
        if self.frame.course == Course::Streamed && self.held.back().is_some_and(|held| held.is_dropped) {
            self.frame.course = Course::Skipped;
        }
        self.has_reply_room()
    }
}
