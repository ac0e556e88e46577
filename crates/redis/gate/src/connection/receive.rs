//! Reads replies, and pairs them with their requests.

use super::held::{Cover, Hold, ProbedOffset};
use super::replies::Course;
use super::{Connection, Life, Member, Mode};
use crate::blocking;
use crate::commands::{Kind, Setting, Verb};
use crate::defect::Defect;
use crate::handles::Handle;
use crate::link::{Failure, LinkId};
use crate::reply::{self, Outcome, ProbeAnswer, Refusal};
use crate::request::{Origin, Part, Request};
use crate::rights::Right;
use crate::scripts::ScriptUse;
use crate::shared::Job;
use primacy_core::Moment;
use std::sync::Arc;

const BROKEN_REDIRECT: &[u8] = b">2\r\n$21\r\ntracking-redir-broken\r\n";

impl Connection {
    /// Whether the driver should read from this link.
    pub(crate) fn wants_replies(&mut self, id: LinkId) -> bool {
        self.life == Life::Open && (self.has_reply_room() || self.replying_member(id).is_none())
    }

    /// No bytes: the link has ended, or could not be opened.
    pub(crate) fn take_replies(&mut self, id: LinkId, read: &[u8]) {
        self.turn.repeat();
        self.sharer.note_replies(read.len(), self.turn.now);
        let taken = match self.replying_member(id) {
            _ if read.is_empty() => Err(Failure::Ended),
            Some(from) => self.take_frames(read, from),
            None => self
                .link(id)
                .map_or(Ok(()), |link| link.take_answers(read, |setting| setting < Setting::Name)),
        };
        if let Err(failure) = taken {
            self.note_failure(id, failure);
        }
    }

    /// None if nothing for the client can come on this link. A session that reads from the standby gets no pushes.
    fn replying_member(&mut self, id: LinkId) -> Option<Member> {
        let is_expected = !self.sent.is_empty() || self.replies.is_inside_reply();
        let from = if is_expected { self.sent_to } else { Member::Primary };
        let own = self.links.to(from).filter(|_| self.sharer.share.is_none());
        own.is_some_and(|link| link.id == id && link.is_ready()).then_some(from)
    }

    /// Lets replies pass without what would have to be read behind them, once they fill their room.
    pub(super) fn limit_replies(&mut self) {
        if self.replies.collected().len() >= self.reply_bytes_max() && self.life == Life::Open {
            self.count_frames();
            let was_held = self.replies.held.len();
            self.pair(if self.sent.is_empty() { Member::Primary } else { self.sent_to });
            let is_kept = self.replies.held.get(was_held).is_some_and(|held| held.bytes > 0);
            self.replies.frame.course = if is_kept { Course::Streamed } else { Course::Skipped };
            self.turn.repeat();
        }
        if !self.has_reply_room() {
            self.cover_probed(None);
        }
    }

    fn take_frames(&mut self, mut read: &[u8], from: Member) -> Result<(), Failure> {
        while !read.is_empty() && self.life == Life::Open {
            if self.mode != Mode::Paired && self.sent.is_empty() && !self.replies.is_inside_reply() {
                self.check_raw(read)?;
                self.take_raw(read);
                break;
            }
            let end = self.replies.frame.scanner.scan(read, |_| ()).map_err(|_| Failure::Ended)?;
            let taken;
            (taken, read) = read.split_at(end.unwrap_or(read.len()));
            self.replies.append(taken);
            if end.is_some() && !self.take_unsubscription()? {
                self.count_frames();
                self.replies.frame.frames_left -= 1;
                if self.replies.frame.frames_left == 0
                    && std::mem::take(&mut self.replies.frame.course) == Course::Collected
                {
                    self.pair(from);
                }
            }
        }
        Ok(())
    }

    fn count_frames(&mut self) {
        if self.replies.frame.frames_left == 0 {
            let confirms = |request: &&Request| {
                matches!(request.class.verb, Some(Verb::Subscribe(_) | Verb::Unsubscribe(_)))
                    && matches!(self.replies.collected().first(), Some(b'*' | b'>'))
                    && !self.is_push()
            };
            let request = self.sent.front().filter(confirms);
            self.replies.frame.frames_left =
                request.map_or(1, |request| self.session.seen.confirmations(request));
        }
    }

    fn is_push(&self) -> bool {
        let seen = &self.session.seen;
        reply::is_push(self.replies.collected(), !seen.is_resp3 && seen.is_subscribed())
    }

    /// Gives the collected bytes to their request.
    pub(super) fn pair(&mut self, from: Member) {
        let request = if self.is_push() { None } else { self.sent.pop_front() };
        let Some(request) = request else { return self.take_push() };
        match request.origin {
            Origin::Client | Origin::Conflict => return self.take_reply(request, from),
            Origin::Probe => {
                let proven_by = self.links.open().map(|open| open.proven_by);
                self.take_probe(ProbeAnswer::of(self.replies.collected()), proven_by);
            }
            Origin::FenceCheck => self.take_fence_check(),
            Origin::LastEntry => self.take_last_entry(),
            Origin::LastMessage => self.note_last_message(),
            Origin::Message => self.take_count(request, Right::Publish),
            Origin::EmptyWrite => self.take_count(request, Right::EmptyWrite),
            Origin::Identify => {
                let present =
                    reply::integer(self.replies.collected()).map(|id| self.translator(from).present_id(id));
                self.identity.shown_id.inspect(|shown| self.shared.aliases.lock().set(*shown, present));
            }
            Origin::Restore | Origin::Silent => {
                if let Some(refusal) = self.refusal() {
                    self.replies.replace_collected(&[]);
                    self.replies.hold(Some(request), Outcome::Failed, Hold::Refused(refusal), self.turn.now);
                } else if request.origin == Origin::Restore && self.replies.collected().starts_with(b"-") {
                    self.cut(Life::Closing);
                }
            }
        }
        self.replies.replace_collected(&[]);
    }

    fn take_push(&mut self) {
        let push = self.replies.collected();
        if push.starts_with(BROKEN_REDIRECT)
            && let Some(shown) = self.translator(Member::Primary).reply(Handle::IdReply, &[], push)
        {
            self.replies.replace_collected(&shown);
        }
        self.subscriber.note_message(self.turn.now);
        let hold = Hold::Until(self.cover_by_barrier());
        self.replies.hold(None, Outcome::Done, hold, self.turn.now);
    }

    fn take_reply(&mut self, request: Request, from: Member) {
        let mut outcome = reply::outcome(self.replies.collected(), self.session.seen.is_in_transaction());
        let mut hold = self.judge_reply(&request, outcome, from);
        if request.origin == Origin::Conflict && outcome == Outcome::Done {
            self.replies.replace_collected(if self.session.seen.is_resp3 { b"_\r\n" } else { b"*-1\r\n" });
            outcome = Outcome::Nil;
        }
        if self.has_met_fence(&request, outcome) || self.translate_reply(&request, outcome, from).is_none() {
            hold = Hold::Unknown;
        }
        if outcome != Outcome::Failed {
            self.note_script(&request);
        } else if request.class.is_login() && self.replies.collected().starts_with(b"-WRONGPASS") {
            self.note_refused_login();
        } else if request.class.verb == Some(Verb::Hello) && self.replies.collected().starts_with(b"-ERR") {
            // Redis 7.0 keeps the login of a `HELLO` whose later option it refuses, so the user is unknown.
            self.sharer.pause_until(Moment(u64::MAX));
        }
        // The last reply of a turn's requests is the slowest.
        if self
            .sent
            .front()
            .is_none_or(|next| !next.is_of_client() || next.sent_last_at > request.sent_last_at)
        {
            self.note_duration(&request, from);
        }
        self.session.seen.apply(&request, outcome);
        let settings = &self.session.seen.settings;
        if let Some(link) = self.links.to(from).filter(|link| !Arc::ptr_eq(&link.settings, settings)) {
            link.settings = settings.clone();
            self.note_settings();
        }
        if request.class.is_plain && outcome != Outcome::Failed {
            self.note_admitted(from);
        }
        self.replies.hold(Some(request), outcome, hold, self.turn.now);
    }

    /// The only place at which the words of a reply decide what has run.
    fn judge_reply(&self, request: &Request, outcome: Outcome, from: Member) -> Hold {
        let (reply, class) = (self.replies.collected(), request.class);
        if from == Member::Standby {
            // The primary may have the script, the module or the user that the standby lacks.
            let lacks = outcome == Outcome::Failed
                && class.kind != Kind::Session
                && !reply.starts_with(b"-WRONGTYPE");
            return if lacks { Hold::Refused(Refusal::Demoted) } else { Hold::None };
        }
        // In a transaction no script runs before `EXEC`, whose reply has those of scripts only as its elements.
        let is_in_transaction = self.session.seen.is_in_transaction();
        let is_of_server = !class.is_opaque || is_in_transaction || Defect::ReadsScriptErrors.is_on();
        if outcome == Outcome::Failed && is_of_server {
            match self.refusal() {
                Some(refusal) if self.hides(refusal, request) => return Hold::Refused(refusal),
                Some(_) => return Hold::None,
                None if is_in_transaction || reply::is_early_error(reply) => return Hold::None,
                None => {}
            }
        }
        if outcome == Outcome::Queued || !class.kind.shows_data() {
            Hold::None
        } else if request.is_probed {
            Hold::Probed
        } else if class.kind.runs_at_replica() {
            Hold::Until(self.prove_by_barrier())
        } else {
            Hold::Until(self.cover_by_barrier())
        }
    }

    /// Whether the client should not see this refusal of the primary. One that has become a replica, as after a restart,
    /// never takes a write again before a switch.
    pub(super) fn hides(&self, refusal: Refusal, request: &Request) -> bool {
        let may_be_replaced = refusal == Refusal::Demoted
            || self.primary.as_ref().is_some_and(|primary| primary.may_be_replaced(self.turn.now));
        refusal == Refusal::Redirect
            || (may_be_replaced && self.mode == Mode::Paired && request.part == Part::Whole)
    }

    /// None if a cursor, an id or an address would pass as the server has it.
    fn translate_reply(&mut self, request: &Request, outcome: Outcome, from: Member) -> Option<()> {
        if outcome == Outcome::Failed {
            self.translate_redirect()?;
        }
        let (reply, queued) = (self.replies.collected(), self.session.seen.queued_handles());
        let shown = match (request.class.handle, request.class.verb, outcome) {
            (Some(handle), _, Outcome::Done) if self.would_show_servers(handle) => {
                Some(self.translator(from).reply(handle, &request.bytes, reply)?)
            }
            (Some(handle), ..) => self.translator(from).reply(handle, &request.bytes, reply),
            (None, Some(Verb::Exec), Outcome::Done) if !queued.is_empty() => {
                Some(self.translator(from).transaction(queued, reply)?)
            }
            (None, ..) => None,
        };
        if let Some(shown) = shown {
            if request.class.verb == Some(Verb::ClientId) && self.identity.shown_id.is_none() {
                self.identity.shown_id =
                    reply::integer(&shown).inspect(|id| self.shared.aliases.lock().set(*id, Some(*id)));
            }
            self.replies.replace_collected(&shown);
        }
        Some(())
    }

    fn note_script(&self, request: &Request) {
        let Some(used) = ScriptUse::of(request) else { return };
        let is_urgent =
            matches!(used, ScriptUse::Load { is_for_later: true, .. }) || self.view.closed_since.is_some();
        let Some(body) = self.shared.scripts.lock().note(&used).filter(|_| is_urgent) else { return };
        let successor =
            self.view.primary.as_ref().filter(|_| !self.is_current()).map(|next| next.server.clone());
        for member in self.shared.standbys.lock().iter().cloned().chain(successor) {
            self.shared.start(Job::LoadScript(member, body.clone()));
        }
    }

    /// After the last such answer, writes the ids into the `XREAD` that follows, for the case that it is sent again.
    fn take_last_entry(&mut self) {
        let is_refused = self.refusal().is_some();
        let Some(open) = self.links.open_mut() else { return };
        open.last_entries.push(blocking::last_entry(self.replies.collected()));
        let Some(read) = self.sent.front_mut().filter(|next| next.is_of_client()) else { return };
        if let Some(bytes) = blocking::with_last_entries(&read.bytes, &std::mem::take(&mut open.last_entries))
        {
            self.client.request_bytes = self.client.request_bytes + bytes.len() - read.bytes.len();
            read.bytes = bytes.into();
        } else if !is_refused {
            read.part = Part::Final;
        }
    }

    pub(super) fn take_probe(&mut self, answer: ProbeAnswer, proven_by: Option<u64>) {
        let offset = if let ProbeAnswer::Offset(bytes) = answer { Some(bytes) } else { None };
        let offset = offset.zip(proven_by).map(|(bytes, proven_by)| ProbedOffset { bytes, proven_by });
        if answer == ProbeAnswer::Forbidden {
            self.identity.rights.withdraw(Right::Role);
        }
        if answer == ProbeAnswer::Replica && !Defect::TrustsScriptAtReplica.is_on() {
            for held in self.replies.held.iter_mut().filter(|held| held.hold == Hold::Probed) {
                if held.is_repeatable() {
                    held.hold = Hold::Refused(Refusal::Redirect);
                    self.replies.refusals += 1;
                } else if held.needs_proof() {
                    held.hold = Hold::Unknown;
                }
            }
        }
        if self.needs_offsets() {
            return self.cover_probed(offset);
        }
        for held in self.replies.held.iter_mut().filter(|held| held.hold == Hold::Probed) {
            held.hold = Hold::Until(Cover::default());
        }
    }

    /// Gives the offset to the replies that wait for a probe. Without one, a barrier covers them.
    pub(super) fn cover_probed(&mut self, offset: Option<ProbedOffset>) {
        let mut cover = offset.map(|offset| Cover { offset: Some(offset), generation: None });
        for at in (0..self.replies.held.len()).rev() {
            match self.replies.held[at].hold {
                Hold::Probed => {
                    self.replies.held[at].hold =
                        Hold::Until(*cover.get_or_insert_with(|| self.prove_by_barrier()));
                }
                Hold::Until(Cover { offset: Some(_), .. }) => break,
                Hold::Until(Cover { generation: Some(generation), .. }) => {
                    self.replies.held[at].hold = Hold::Until(Cover { offset, generation: Some(generation) });
                }
                Hold::None | Hold::Refused(_) | Hold::Until(_) | Hold::Unknown => {}
            }
        }
    }

    fn cover_by_barrier(&self) -> Cover {
        if self.needs_offsets() { self.prove_by_barrier() } else { Cover::default() }
    }

    /// Without a probe, only a barrier can show that a script has not run at a replica.
    fn prove_by_barrier(&self) -> Cover {
        Cover { offset: None, generation: self.primary.as_ref().map(|primary| primary.durability.enlist()) }
    }

    /// Holds bytes that the gate cannot pair.
    fn take_raw(&mut self, read: &[u8]) {
        if self.mode == Mode::MonitorRequested {
            self.mode = if read.starts_with(b"+") { Mode::Monitor } else { Mode::Raw };
        }
        let hold = match self.mode {
            // A monitor may touch no key, and would see each barrier that its own lines cause.
            Mode::Monitor => Hold::None,
            Mode::Paired | Mode::Raw | Mode::MonitorRequested => Hold::Until(self.prove_by_barrier()),
        };
        self.replies.append(read);
        self.replies.hold(None, Outcome::Done, hold, self.turn.now);
    }
}
