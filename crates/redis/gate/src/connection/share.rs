//! Moves the plain requests of a turn to a shared link, and takes their replies.
//!
//! They have passed every check for the client's own link, which stays open. Nothing else of the client is under way
//! before them, and nothing follows until they have their replies.

use super::held::{Cover, Hold, ProbedOffset};
use super::links::{LastSent, Writes};
use super::release::judge;
use super::shard::shared_settings;
use super::{Connection, Member};
use crate::clients::ClientLink;
use crate::commands::Kind;
use crate::defect::Defect;
use crate::link::Admission;
use crate::reply::{Outcome, ProbeAnswer};
use crate::request::Request;
use crate::route::Sharing;
use crate::shared::QUOTA_BYTES;
use crate::sharing::{BatchEnd, BatchReplies, Offer, Share, Target};
use primacy_core::Moment;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// A longer pipeline fills its own system calls. No server refuses the length of such a request.
const REQUESTS_MAX: usize = 128;
const REQUEST_BYTES_MAX: usize = 128 << 10;
/// How long a client does not share after long replies, and shares no writes after what may have been `WAIT`.
pub(super) const PAUSE: Duration = Duration::from_secs(10);
/// For how many round trips a client does not share after it has sent before it had its replies, at most `PAUSE`.
/// Behind a share, sending early costs the client a round trip.
const PAUSE_ROUND_TRIPS: u32 = 200;
/// A shared link takes requests only after its barrier is answered.
const PROVEN: u64 = 0;

#[derive(Default)]
pub(super) struct Sharer {
    /// The client's part of a batch on a shared link, which covers all requests in `sent`.
    pub(super) share: Option<Share>,
    resumes_at: Moment,
    pub(super) writes_resume_at: Moment,
    /// Since the client last had nothing under way.
    reply_bytes: usize,
    /// The source addresses of the last links for reads and for writes.
    sources: [Option<SocketAddr>; 2],
}

impl Sharer {
    pub(super) fn pause_until(&mut self, at: Moment) {
        self.resumes_at = self.resumes_at.max(at);
    }

    pub(super) fn note_replies(&mut self, bytes: usize, now: Moment) {
        self.reply_bytes += bytes;
        if self.reply_bytes > QUOTA_BYTES {
            self.pause_until(now.after(PAUSE));
        }
    }
}

impl Connection {
    /// Whether the waiting requests may share a link, if they are plain.
    pub(super) fn may_share(&mut self) -> bool {
        let now = self.turn.now;
        self.shared.load.note(self.identity.id, now);
        if self.sent.iter().any(Request::is_of_client) {
            let round_trip = self.links.to(self.sent_to).map_or(Duration::ZERO, |link| link.round_trip);
            self.sharer.pause_until(now.after(PAUSE.min(PAUSE_ROUND_TRIPS * round_trip)));
            return false;
        }
        self.sharer.reply_bytes = 0;
        let is_wanted = match self.shared.options.sharing {
            Sharing::Never => false,
            Sharing::WhenBusy => self.shared.load.is_busy(now),
            Sharing::Always => true,
        };
        is_wanted
            && now >= self.sharer.resumes_at
            && self.is_answered()
            && self.replies.len() < QUOTA_BYTES
            && !self.client.has_left()
            && !self.session.outlook.needs_primary()
    }

    /// Notes that a plain command has succeeded. Equal settings alone prove nothing: a link without a login stays admitted
    /// when the server begins to demand one.
    pub(super) fn note_admitted(&mut self, by: Member) {
        let Some(link) = self.links.to(by) else { return };
        if link.admission.as_ref().is_none_or(|known| !Arc::ptr_eq(&known.settings, &link.settings)) {
            link.admission = Some(Box::new(Admission {
                settings: link.settings.clone(),
                at: self.turn.now,
                links: [None, None],
            }));
        }
    }

    /// Takes the requests of this turn out of the client's own link, if a shared one takes them.
    pub(super) fn share_sent(&mut self) {
        let Some(kind) = self.sent.front().map(|first| first.class.kind) else { return };
        let is_plain = self.client.waiting.is_empty()
            && self.sent.len() <= REQUESTS_MAX
            && self.sent.iter().all(|request| request.class.is_plain && request.class.kind == kind);
        let makes_up_for_wait = || {
            let are_known = self.identity.rights.are_known();
            self.may_add(self.right_to_replicate())
                && are_known
                && self.turn.now >= self.sharer.writes_resume_at
        };
        if !is_plain || (kind.has_effect() && !makes_up_for_wait()) {
            return;
        }
        let is_probed = self.sent_to == Member::Primary && self.needs_offsets() && self.may_ask_offset();
        let Some(share) = self.offer(kind, is_probed) else { return };
        self.sent.iter_mut().for_each(|request| request.is_probed = is_probed);
        if let Some(open) = self.links.open_mut() {
            open.last_sent = LastSent::Request;
            if kind.has_effect() && !Defect::WaitMissesSharedWrites.is_on() {
                open.writes = Writes::Shared;
            }
        }
        if self.sharer.sources[usize::from(kind.has_effect())].replace(share.source) != Some(share.source) {
            let link = ClientLink { member: share.link.target.address().clone(), source: share.source };
            self.shared.clients.lock().note_shared_link(self.identity.id, link);
        }
        self.sharer.share = Some(share);
        self.turn.has_new_requests &= self.sent_to == Member::Standby;
    }

    fn offer(&mut self, kind: Kind, is_probed: bool) -> Option<Share> {
        let (own, seen) = (self.links.to(self.sent_to)?, &self.session.seen);
        let admission =
            own.admission.as_mut().filter(|known| Arc::ptr_eq(&known.settings, &seen.settings))?;
        let bytes: usize = self.sent.iter().map(|request| request.bytes.len()).sum();
        if bytes > REQUEST_BYTES_MAX || bytes != own.unsent.len() {
            return None;
        }
        let link = &mut admission.links[usize::from(kind.has_effect())];
        if link.as_ref().is_none_or(|link| !link.target.is_in(&self.view)) {
            let target = match self.sent_to {
                Member::Primary => Target::Primary(self.primary.clone()?),
                Member::Standby => Target::Standby(self.view.standby.clone()?),
            };
            let thread = self.shared.threads.thread_for_connection(self.identity.id);
            *link = Some(self.shared.links.find(
                target,
                thread,
                kind,
                shared_settings(&self.shared, self.sent_to, &seen.settings),
            ));
        }
        let (requests, admitted_at, waker) = (self.sent.len(), admission.at, &self.turn.waker);
        let offer = Offer { bytes: &own.unsent, requests, is_probed, admitted_at, waker };
        let share = link.as_ref()?.take(&offer, &self.shared, self.turn.now)?;
        own.unsent.drop_first(bytes);
        Some(share)
    }

    /// Takes the replies of a batch that has ended.
    pub(super) fn take_share(&mut self) {
        let Some(share) = self.sharer.share.take_if(|share| share.batch.get().is_some()) else { return };
        let Some((replies, end)) = share.batch.get() else { return };
        debug_assert_eq!(share.places.len(), self.sent.len(), "a request was sent behind a share");
        match *end {
            BatchEnd::Answered(probe) => {
                let all = replies.get(share.places.clone()).unwrap_or_default();
                self.sharer.note_replies(all.len(), self.turn.now);
                if let Some(mark) = self.judge_share(probe).filter(|_| !replies.has_errors) {
                    return self.pass_share(all, mark);
                }
                self.pair_share(&share, replies);
                if let Some(answer) = probe {
                    self.take_probe(answer, Some(PROVEN));
                }
            }
            BatchEnd::Lost
                if self.sent.iter().any(Request::has_effect) && !Defect::RepeatsSharedWrites.is_on() =>
            {
                self.pair_share(&share, replies);
                self.cover_probed(None);
                if !self.sent.is_empty() {
                    self.lose_primary();
                }
            }
            BatchEnd::Lost | BatchEnd::Unsent => self.take_back(|_| true),
        }
    }

    /// An offset that covers the replies, if they may pass at once.
    fn judge_share(&self, probe: Option<ProbeAnswer>) -> Option<u64> {
        if self.sent_to == Member::Standby || !self.needs_offsets() || Defect::HoldsNoSharedReply.is_on() {
            return Some(0);
        }
        let ProbeAnswer::Offset(bytes) = probe? else { return None };
        let cover = Cover { offset: Some(ProbedOffset { bytes, proven_by: PROVEN }), generation: None };
        judge(cover, &self.primary.as_ref()?.durability).ok()
    }

    /// Lets the replies pass as one. Plain commands of one kind all do the same to a session.
    fn pass_share(&mut self, replies: &[u8], mark: u64) {
        let Some(last) = self.sent.pop_back() else { return };
        if !self.has_request_room() {
            self.turn.repeat();
        }
        self.client.request_bytes -= self.sent.iter().map(Request::weight_bytes).sum::<usize>();
        self.sent.clear();
        self.note_duration(&last, self.sent_to);
        self.session.seen.apply(&last, Outcome::Done);
        self.replies.append(replies);
        self.replies.hold(Some(last), Outcome::Done, Hold::None, self.turn.now);
        self.pass_first(mark);
    }

    fn pair_share(&mut self, share: &Share, replies: &BatchReplies) {
        for reply in share.places.clone().map_while(|place| replies.get(place..place + 1)) {
            self.replies.append(reply);
            self.pair(self.sent_to);
        }
        self.turn.repeat();
    }

    /// Called when the client has left, or loses its connection.
    pub(super) fn keep_share_ahead(&self) {
        if let Some(share) = self.sharer.share.as_ref().filter(|share| share.link.kind.has_effect())
            && !Defect::OvertakesSharedWrites.is_on()
        {
            share.link.keep_ahead(&share.batch, &self.shared);
        }
    }

    /// The client no longer waits for the replies.
    pub(super) fn give_up_share(&mut self) {
        self.keep_share_ahead();
        self.sharer.share.take().map(|share| share.link).inspect(|link| link.wake());
    }
}
