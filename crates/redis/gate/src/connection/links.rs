//! The links of one client: to the primary, to the standby, and to the next primary. It has one to each member at most.

use super::{Connection, Life, Member};
use crate::clients::ClientLink;
use crate::commands::Kind;
use crate::link::{CONNECT_WITHIN, Failure, Fit, Link, LinkId};
use crate::request::{Origin, Request};
use crate::shared::ReadReason;
use crate::standby::Standby;
use primacy_core::{Address, Moment};
use primacy_relay::add;
use primacy_resp::command;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

/// The pause after the primary could not be reached, and after another member failed.
const PRIMARY_PAUSE: Duration = Duration::from_millis(50);
const STANDBY_PAUSE: Duration = Duration::from_secs(1);
/// How long a read waits for a connection to the standby.
const STANDBY_WITHIN: Duration = Duration::from_millis(500);
const RUNS_WITHIN: Duration = Duration::from_millis(20);
/// How often a member hears of a client whose requests take other links. The shortest `timeout` is a second.
const SHOW_ACTIVITY_EVERY: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Links {
    pub(super) primary: Upstream,
    pub(super) standby: SideLink,
    /// To the candidate of a switch.
    next: SideLink,
    last_id: LinkId,
}

#[derive(Default)]
pub(super) enum Upstream {
    #[default]
    Absent,
    Unreachable {
        retry_at: Moment,
    },
    Connecting(Link),
    Open(PrimaryLink),
    /// The server has ended the link. If it answers the barrier of this generation, it meant to.
    Ended {
        generation: u64,
    },
}

pub(super) struct PrimaryLink {
    pub(super) link: Link,
    /// The answer to the barrier of this generation shows that it leads to the promoted process.
    pub(super) proven_by: u64,
    /// What is sent before the next request of the client.
    pub(super) restoration: VecDeque<Request>,
    pub(super) last_sent: LastSent,
    /// Whether the primary has refused a check of the fence, and answered no request of the client since.
    pub(super) is_fenced: bool,
    /// What `$` stands for in the next request, for each of its streams.
    pub(super) last_entries: Vec<Option<Vec<u8>>>,
    pub(super) writes: Writes,
    /// No request is sent before this, after a refusal.
    pub(super) resumes_at: Moment,
    /// Since when the gate reads the last replies of a primary that was replaced.
    pub(super) left_at: Option<Moment>,
}

/// Where the writes of a client went. `WAIT` counts only those of its own link.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Writes {
    Counted,
    OnFormerLink,
    Shared,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LastSent {
    Request,
    /// A request whose probe is not sent yet.
    Unprobed,
    /// Only the rest of that request may follow.
    Piece,
}

#[derive(Default)]
pub(super) enum SideLink {
    #[default]
    Absent,
    Failed {
        at: Moment,
    },
    /// With a measurement of the member, and the question whose answer shows that the link leads to the measured process.
    Open(Link, Option<(Arc<Standby>, u64)>),
}

impl SideLink {
    fn link(&mut self) -> Option<&mut Link> {
        if let SideLink::Open(link, _) = self { Some(link) } else { None }
    }

    fn leads_to(&self, address: &Address) -> bool {
        matches!(self, SideLink::Open(link, _) if link.address == *address)
    }

    fn is_pausing(&self, now: Moment) -> bool {
        matches!(self, SideLink::Failed { at } if now.since(*at) < STANDBY_PAUSE)
    }
}

impl Upstream {
    fn link(&mut self) -> Option<&mut Link> {
        match self {
            Upstream::Connecting(link) | Upstream::Open(PrimaryLink { link, .. }) => Some(link),
            Upstream::Absent | Upstream::Unreachable { .. } | Upstream::Ended { .. } => None,
        }
    }
}

impl Links {
    pub(super) fn open(&self) -> Option<&PrimaryLink> {
        if let Upstream::Open(open) = &self.primary { Some(open) } else { None }
    }

    pub(super) fn open_mut(&mut self) -> Option<&mut PrimaryLink> {
        if let Upstream::Open(open) = &mut self.primary { Some(open) } else { None }
    }

    pub(super) fn to(&mut self, member: Member) -> Option<&mut Link> {
        match member {
            Member::Primary => self.open_mut().map(|open| &mut open.link),
            Member::Standby => self.standby.link(),
        }
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.open().map_or(0, |open| open.link.unsent.len())
    }

    /// The time in which the primary answers a command that does not block.
    pub(super) fn answers_within(&self) -> Duration {
        RUNS_WITHIN + self.open().map_or(Duration::ZERO, |open| 2 * open.link.round_trip)
    }

    pub(super) fn is_inside_request(&self) -> bool {
        self.open().is_some_and(|open| open.last_sent == LastSent::Piece)
    }

    /// The link to a member whose role has changed, or a new one.
    fn take_or_connect(&mut self, address: &Address, now: Moment) -> Link {
        let known = [&mut self.standby, &mut self.next].into_iter().find(|side| side.leads_to(address));
        if let Some(SideLink::Open(link, _)) = known.map(std::mem::take) {
            return link;
        }
        self.last_id.0 += 1;
        Link::new(self.last_id, address, now)
    }
}

impl Connection {
    /// The driver keeps a socket for each, and for no other. It discards what a closed one has not sent.
    pub(crate) fn links(&mut self) -> impl Iterator<Item = &mut Link> {
        let Links { primary, standby, next, .. } = &mut self.links;
        [primary.link(), standby.link(), next.link()].into_iter().flatten()
    }

    pub(crate) fn link(&mut self, id: LinkId) -> Option<&mut Link> {
        self.links().find(|link| link.id == id)
    }

    /// `source` is the address of the gate's end.
    pub(crate) fn note_connected(&mut self, id: LinkId, source: SocketAddr) {
        let now = self.turn.now;
        let Some(link) = self.link(id) else { return };
        link.note_connected(now);
        let link = ClientLink { member: link.address.clone(), source };
        self.shared.clients.lock().note_link(self.identity.id, link);
    }

    /// Notes that a socket has taken so many of the unsent bytes.
    pub(crate) fn note_sent(&mut self, id: LinkId, count: usize) {
        if !self.has_request_room() {
            self.turn.repeat();
        }
        let now = self.turn.now;
        if let Some(link) = self.link(id) {
            link.sent_at = now;
            link.unsent.drop_first(count);
        }
        add(&self.shared.counters.sent_bytes, count);
    }

    pub(super) fn note_failure(&mut self, id: LinkId, failure: Failure) {
        let (now, is_it) = (self.turn.now, |link: Option<&mut Link>| link.is_some_and(|link| link.id == id));
        self.turn.repeat();
        if is_it(self.links.next.link()) {
            self.links.next = SideLink::Failed { at: now };
        } else if is_it(self.links.standby.link()) {
            self.lose_standby();
        } else if let Failure::Refused(why) = failure {
            tracing::warn!(
                gate = self.shared.options.name,
                why,
                "the primary refuses the login or the database of a client, whose connection is closed; give all \
                 members the same users and maxclients"
            );
            self.cut(Life::Closing);
        } else if is_it(self.links.to(Member::Primary)) {
            self.lose_primary();
        } else if is_it(self.links.primary.link()) {
            add(&self.shared.counters.unreachable, 1);
            self.primary.as_ref().inspect(|primary| _ = primary.durability.enlist());
            self.links.primary = Upstream::Unreachable { retry_at: now.after(PRIMARY_PAUSE) };
        }
    }

    /// Whether the gate is open, and this client is not known to lack a way to the primary.
    pub(super) fn has_primary(&self) -> bool {
        !matches!(self.links.primary, Upstream::Unreachable { .. } | Upstream::Ended { .. })
            && self.primary.as_ref().is_some_and(|primary| primary.takes_requests(self.turn.now))
    }

    pub(super) fn connect(&mut self) {
        if self.is_current() {
            self.connect_primary();
            self.connect_next();
        }
    }

    fn connect_primary(&mut self) {
        let Some(primary) = &self.primary else { return };
        let (now, seen) = (self.turn.now, &self.session.seen);
        let is_due = match self.links.primary {
            Upstream::Absent => true,
            Upstream::Unreachable { retry_at } => self.turn.has_come(retry_at),
            Upstream::Connecting(_) | Upstream::Open(_) | Upstream::Ended { .. } => false,
        };
        if is_due && self.view.may_connect && (self.view.closed_since.is_none() || self.is_active()) {
            self.links.primary =
                Upstream::Connecting(self.links.take_or_connect(primary.server.address(), now));
        }
        let Some(link) = self.links.primary.link() else { return };
        match (link.id, link.fit(&seen.settings, now)) {
            (id, Fit::PendingSince(since)) if self.turn.has_come(since.after(CONNECT_WITHIN)) => {
                self.note_failure(id, Failure::Ended);
            }
            (_, Fit::Never) => {
                self.links.primary = Upstream::Absent;
                self.turn.repeat();
            }
            (_, Fit::Ready) if self.links.open().is_none() => {
                let Upstream::Connecting(link) = std::mem::take(&mut self.links.primary) else { return };
                let identify = self
                    .identity
                    .shown_id
                    .map(|_| Request::own(command(&["CLIENT", "ID"]), Origin::Identify));
                self.links.primary = Upstream::Open(PrimaryLink {
                    link,
                    proven_by: primary.durability.enlist(),
                    restoration: identify.into_iter().chain(seen.restoration()).collect(),
                    last_sent: LastSent::Request,
                    is_fenced: false,
                    last_entries: Vec::new(),
                    writes: if seen.greatest.is_some_and(Kind::has_effect) {
                        Writes::OnFormerLink
                    } else {
                        Writes::Counted
                    },
                    resumes_at: now,
                    left_at: None,
                });
                self.renew_rights();
            }
            (_, Fit::Ready | Fit::PendingSince(_)) => {}
        }
    }

    /// Connects to the candidate of a switch while the leader promotes it. Afterwards closes the links without a use.
    fn connect_next(&mut self) {
        let now = self.turn.now;
        let Some(next) = &self.view.next else {
            if self.links.open().is_some() {
                self.links.next = SideLink::Absent;
                if self.view.standby.is_none() && !self.is_at_standby() {
                    self.links.standby = SideLink::Absent;
                }
            }
            return;
        };
        let is_linked = self.links.next.leads_to(next) || self.links.standby.leads_to(next);
        if !is_linked && !self.links.next.is_pausing(now) && self.is_active() {
            self.links.next = SideLink::Open(self.links.take_or_connect(next, now), None);
        }
        if self.links.next.link().is_some_and(|link| link.fit(&self.session.seen.settings, now) == Fit::Never)
        {
            self.links.next = SideLink::Absent;
        }
    }

    /// Whether the client waits for something.
    fn is_active(&self) -> bool {
        self.client.request_bytes > 0
            || self.session.outlook.is_subscribed
            || self.session.outlook.is_tracking
    }

    /// Opens the link to the standby. Returns the question that the standby must have answered before a read.
    pub(super) fn connect_standby(&mut self, standby: &Arc<Standby>) -> Poll<Result<u64, ReadReason>> {
        let (now, address) = (self.turn.now, standby.server.address());
        if !self.links.standby.is_pausing(now) && !self.links.standby.leads_to(address) {
            if self.is_at_standby() {
                return Poll::Pending;
            }
            self.links.standby = SideLink::Open(self.links.take_or_connect(address, now), None);
        }
        let SideLink::Open(link, proof) = &mut self.links.standby else {
            return Poll::Ready(Err(ReadReason::StandbyFailed));
        };
        self.links.standby = match link.fit(&self.session.seen.settings, now) {
            Fit::Ready => {
                proof.take_if(|(of, _)| !Arc::ptr_eq(of, standby));
                return Poll::Ready(Ok(proof
                    .get_or_insert_with(|| (standby.clone(), standby.next_question()))
                    .1));
            }
            Fit::PendingSince(since) if !self.turn.has_come(since.after(STANDBY_WITHIN)) => {
                return Poll::Pending;
            }
            Fit::PendingSince(_) => SideLink::Failed { at: now },
            Fit::Never => SideLink::Absent,
        };
        self.turn.repeat();
        Poll::Pending
    }

    /// Lets a member's `timeout` count the requests on shared links, and the primary's also the reads at the standby. An
    /// empty line needs no right, and gets no reply. A server would not end a client whose command it has paused.
    pub(super) fn show_activity(&mut self) {
        let Some(active_at) = self.links.to(self.sent_to).map(|link| link.written_at) else { return };
        for member in [Member::Primary, self.sent_to] {
            if let Some(link) = self.links.to(member)
                && (active_at > link.sent_at || self.sharer.share.is_some())
                && link.unsent.is_empty()
                && self.turn.has_come(link.sent_at.after(SHOW_ACTIVITY_EVERY))
            {
                link.unsent.append(b"\r\n");
                self.turn.repeat();
            }
        }
    }
}
