//! What clients see of a shared link. It takes their requests at once, or not at all.

use super::{Batch, Share};
use crate::buffer::Buffer;
use crate::commands::Kind;
use crate::departures::Ticket;
use crate::durability::Wait;
use crate::primary::Primary;
use crate::route::Sharing;
use crate::settings::Settings;
use crate::shared::{Job, Shared};
use crate::standby::Standby;
use crate::threads::Thread;
use crate::view::View;
use parking_lot::Mutex;
use primacy_core::{Address, Moment};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;

/// Each counts for the server's `maxclients`.
const OPEN_MAX: usize = 64;

pub(crate) struct SharedLink {
    pub(crate) target: Target,
    pub(crate) thread: Thread,
    pub(crate) kind: Kind,
    pub(super) settings: Arc<Settings>,
    pub(super) state: Mutex<State>,
}

pub(crate) enum Target {
    Primary(Arc<Primary>),
    Standby(Arc<Standby>),
}

pub(super) enum State {
    Closed {
        retry_at: Moment,
    },
    /// The server has refused the login, and each attempt shows in `ACL LOG`. Only a client that the server has admitted
    /// after this moment tries again.
    Refused {
        until: Moment,
    },
    Opening,
    Open(Box<Intake>),
}

/// What clients leave for the multiplexer.
pub(super) struct Intake {
    pub(super) multiplexer: Waker,
    pub(super) source: SocketAddr,
    pub(super) takes_until: Moment,
    pub(super) room_bytes: usize,
    pub(super) requests: Buffer,
    pub(super) next: Option<PendingBatch>,
    /// One for each batch with a write of a client that has left.
    pub(super) tickets: Vec<(Arc<Batch>, Ticket)>,
}

#[derive(Default)]
pub(super) struct PendingBatch {
    pub(super) batch: Arc<Batch>,
    pub(super) clients: Vec<Waker>,
    pub(super) requests: usize,
    pub(super) request_bytes: usize,
    pub(super) is_probed: bool,
    pub(super) begun_at: Moment,
}

/// The requests of a client for the next batch.
pub(crate) struct Offer<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) requests: usize,
    pub(crate) is_probed: bool,
    /// When the server first served the client with the settings of the link.
    pub(crate) admitted_at: Moment,
    pub(crate) waker: &'a Waker,
}

impl SharedLink {
    pub(super) fn new(target: Target, thread: Thread, kind: Kind, settings: Settings) -> SharedLink {
        let state = Mutex::new(State::Closed { retry_at: Moment::default() });
        SharedLink { target, thread, kind, settings: Arc::new(settings), state }
    }

    /// None: the client uses its own link. A link that is closed opens for later requests.
    pub(crate) fn take(self: &Arc<Self>, offer: &Offer<'_>, shared: &Shared, now: Moment) -> Option<Share> {
        let mut state = self.state.lock();
        let may_open = match &mut *state {
            State::Open(intake) => return intake.take(offer, self, now),
            State::Closed { retry_at } => now >= *retry_at,
            State::Refused { until } => offer.admitted_at >= *until,
            State::Opening => false,
        };
        let is_of_use = Arc::strong_count(self) > 1 || shared.options.sharing == Sharing::Always;
        if may_open && is_of_use && shared.links.open.load(Ordering::Relaxed) < OPEN_MAX {
            shared.links.open.fetch_add(1, Ordering::Relaxed);
            *state = State::Opening;
            shared.start(Job::Multiplex(self.clone()));
        }
        None
    }

    /// Keeps all later writes of the gate behind this batch. Its requests cannot be taken back when a client leaves.
    pub(crate) fn keep_ahead(&self, batch: &Arc<Batch>, shared: &Shared) {
        if let State::Open(intake) = &mut *self.state.lock()
            && batch.get().is_none()
            && !intake.tickets.iter().any(|(known, _)| Arc::ptr_eq(known, batch))
        {
            intake.tickets.push((batch.clone(), shared.departures.take_ticket()));
            intake.multiplexer.wake_by_ref();
        }
    }

    pub(crate) fn wake(&self) {
        if let State::Open(intake) = &*self.state.lock() {
            intake.multiplexer.wake_by_ref();
        }
    }
}

impl Intake {
    fn take(&mut self, offer: &Offer<'_>, link: &Arc<SharedLink>, now: Moment) -> Option<Share> {
        self.room_bytes =
            self.room_bytes.checked_sub(offer.bytes.len()).filter(|_| now < self.takes_until)?;
        self.requests.append(offer.bytes);
        let next = self.next.get_or_insert_with(|| {
            self.multiplexer.wake_by_ref();
            PendingBatch { begun_at: now, ..PendingBatch::default() }
        });
        let places = next.requests..next.requests + offer.requests;
        next.clients.push(offer.waker.clone());
        next.requests = places.end;
        next.request_bytes += offer.bytes.len();
        next.is_probed |= offer.is_probed;
        Some(Share { link: link.clone(), batch: next.batch.clone(), places, source: self.source })
    }
}

impl Target {
    pub(crate) fn address(&self) -> &Address {
        match self {
            Target::Primary(primary) => primary.server.address(),
            Target::Standby(standby) => standby.server.address(),
        }
    }

    /// Whether the member still has this role.
    pub(crate) fn is_in(&self, view: &View) -> bool {
        match self {
            Target::Primary(primary) => view.primary.as_ref().is_some_and(|it| Arc::ptr_eq(it, primary)),
            Target::Standby(standby) => view.standby.as_ref().is_some_and(|it| Arc::ptr_eq(it, standby)),
        }
    }

    /// The number of a question of the control user. Its answer shows that the process which the gate knows still runs.
    pub(super) fn ask(&self) -> u64 {
        match self {
            Target::Primary(primary) => primary.durability.enlist(),
            Target::Standby(standby) => standby.next_question(),
        }
    }

    pub(super) fn has_answered(&self, question: u64) -> bool {
        match self {
            Target::Primary(primary) => primary.durability.has_passed(Wait::Answered(question)),
            Target::Standby(standby) => standby.has_answered(question),
        }
    }
}

impl PartialEq for Target {
    fn eq(&self, other: &Target) -> bool {
        match (self, other) {
            (Target::Primary(one), Target::Primary(other)) => Arc::ptr_eq(one, other),
            (Target::Standby(one), Target::Standby(other)) => Arc::ptr_eq(one, other),
            (Target::Primary(_), Target::Standby(_)) | (Target::Standby(_), Target::Primary(_)) => false,
        }
    }
}
