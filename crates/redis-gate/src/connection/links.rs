//! Opens the connections of one client to the primary, to the standby, and to the next primary.

use super::{Connection, Life};
use crate::commands::Kind;
use crate::link::{Link, OpenError};
use crate::shared::ReadReason;
use crate::standby::Standby;
use primacy_core::Moment;
use primacy_gate::add;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// The pause after the primary could not be reached, and after the standby failed.
const PRIMARY_PAUSE: Duration = Duration::from_millis(50);
const STANDBY_PAUSE: Duration = Duration::from_secs(1);
/// How long a read waits for a connection to the standby.
const STANDBY_WITHIN: Duration = Duration::from_millis(500);

/// The connection to the primary, and what the gate knows of it. The knowledge outlasts the connection.
#[derive(Default)]
pub(super) struct PrimaryLink {
    pub(super) link: Option<Link>,
    /// The answer to the barrier of this generation shows that the connection leads to the promoted process. Set once the
    /// connection is open.
    pub(super) proven_by: Option<u64>,
    /// Set when the server has ended the connection. If it answers the barrier of this generation, it meant to.
    pub(super) ended_before: Option<u64>,
    /// The last offset that the server told here; the maximum once it has shown that it is a replica.
    pub(super) offset: Option<u64>,
    pub(super) round_trip: Duration,
    /// Whether the client's user may not run `ROLE`.
    pub(super) refuses_probes: bool,
    /// Whether a sent request waits for a probe that is not sent yet.
    pub(super) owes_probe: bool,
    /// Whether the next probe must show a replica, also to a user that may not run `ROLE`.
    pub(super) owes_role: bool,
    /// Whether a probe was sent, and the kind of the last request since then that may have an effect.
    pub(super) is_probed: bool,
    pub(super) unprobed: Option<Kind>,
    /// Whether a piece of a long request was sent last.
    pub(super) is_inside_request: bool,
    /// Whether `WAIT` would not count the writes of the client, because they went over another connection.
    pub(super) lacks_writes: bool,
    /// Since when the gate reads the last replies of a primary that was replaced.
    pub(super) left_at: Option<Moment>,
}

impl PrimaryLink {
    pub(super) fn unsent_bytes(&self) -> usize {
        self.link.as_ref().map_or(0, |link| link.unsent.len())
    }

    pub(super) fn is_open(&self) -> bool {
        self.link.is_some() && self.proven_by.is_some()
    }

    pub(super) fn is_demoted(&self) -> bool {
        self.offset == Some(u64::MAX)
    }
}

#[derive(Default)]
pub(super) struct StandbyLink {
    pub(super) link: Option<Link>,
    /// The measurement that the connection belongs to, and the question that proves it.
    of: Option<Arc<Standby>>,
    question: Option<u64>,
    opened_at: Moment,
    retry_at: Moment,
}

impl StandbyLink {
    pub(super) fn fail(&mut self, at: Moment) {
        *self = StandbyLink { retry_at: at.after(STANDBY_PAUSE), ..StandbyLink::default() };
    }
}

impl Connection {
    /// Whether `self.primary` is the primary of the group, as far as the gate knows.
    pub(super) fn is_current(&self) -> bool {
        self.primary.as_ref().map(Arc::as_ptr) == self.view.primary.as_ref().map(Arc::as_ptr)
    }

    /// Opens the connection to the primary. Returns whether requests can be sent on it.
    pub(super) fn connect_primary(&mut self, cx: &mut Context<'_>) -> bool {
        if !self.is_current() || self.link.ended_before.is_some() || !self.has_come(self.retry_at) {
            return false;
        }
        // The standby has taken a command of the session while there was no primary.
        if self.link.link.as_ref().is_some_and(|link| link.version != self.seen.version) {
            self.link = PrimaryLink::default();
        }
        if self.link.is_open() {
            return true;
        }
        let is_wanted = self.view.closed_since.is_none() || self.is_active();
        let Some(primary) = self.primary.as_ref().filter(|_| self.view.may_connect && is_wanted) else {
            return false;
        };
        let link = self.link.link.get_or_insert_with(|| {
            let address = primary.server.address();
            let ahead = self
                .next_link
                .take()
                .filter(|next| (&next.address, next.version) == (address, self.seen.version));
            ahead.unwrap_or_else(|| Link::open(address, &self.seen, &self.shared))
        });
        match link.poll_open(cx) {
            Poll::Pending => return false,
            Poll::Ready(Ok(())) => {
                link.restoration = self.seen.restoration();
                (self.link.round_trip, self.link.lacks_writes) = (link.round_trip, self.has_written);
                self.link.proven_by = Some(primary.durability.enlist());
            }
            Poll::Ready(Err(OpenError::Unreachable(error))) => {
                tracing::debug!(gate = self.shared.options.name, %error, "the gate cannot reach the primary");
                add(&self.shared.counters.unreachable, 1);
                primary.durability.enlist();
                (self.link.link, self.retry_at) = (None, self.now.after(PRIMARY_PAUSE));
            }
            Poll::Ready(Err(OpenError::Refused(why))) => {
                tracing::warn!(
                    gate = self.shared.options.name,
                    why,
                    "the primary refuses the login or the database of a client, whose connection is closed; give all members the same users"
                );
                self.cut(Life::Closing);
            }
        }
        self.has_progressed = true;
        self.link.is_open()
    }

    /// Connects to the candidate of a switch while the leader promotes it.
    pub(super) fn connect_next(&mut self, cx: &mut Context<'_>) {
        match &self.view.next {
            Some(next) if !self.has_tried_next && self.is_active() => {
                (self.next_link, self.has_tried_next) =
                    (Some(Link::open(next, &self.seen, &self.shared)), true);
            }
            Some(_) => {}
            None => {
                self.has_tried_next = false;
                if self.link.link.is_some() && self.is_current() {
                    self.next_link = None;
                }
            }
        }
        self.next_link.take_if(|next| next.has_failed(cx));
    }

    /// Whether the client waits for something.
    fn is_active(&self) -> bool {
        self.request_bytes > 0 || self.outlook.is_subscribed || self.outlook.is_tracking
    }

    /// Opens the connection to the standby. Returns the question that the standby must have answered before a read.
    pub(super) fn connect_standby(
        &mut self,
        cx: &mut Context<'_>,
        standby: &Arc<Standby>,
    ) -> Poll<Result<u64, ReadReason>> {
        let known = &mut self.standby_link;
        if self.now < known.retry_at {
            return Poll::Ready(Err(ReadReason::StandbyFailed));
        }
        let is_same = known.of.as_ref().is_some_and(|of| Arc::ptr_eq(of, standby));
        if !is_same || known.link.as_ref().is_none_or(|link| link.version != self.seen.version) {
            if !self.sent.is_empty() {
                return Poll::Pending;
            }
            let link = Some(Link::open(standby.server.address(), &self.seen, &self.shared));
            *known = StandbyLink {
                link,
                of: Some(standby.clone()),
                opened_at: self.now,
                ..StandbyLink::default()
            };
        }
        let late_at = known.opened_at.after(STANDBY_WITHIN);
        match known.link.as_mut().map(|link| link.poll_open(cx)) {
            Some(Poll::Ready(Ok(()))) => {
                return Poll::Ready(Ok(*known.question.get_or_insert_with(|| standby.next_question())));
            }
            Some(Poll::Pending) if !self.has_come(late_at) => return Poll::Pending,
            Some(_) | None => self.standby_link.fail(self.now),
        }
        Poll::Ready(Err(ReadReason::StandbyFailed))
    }
}
