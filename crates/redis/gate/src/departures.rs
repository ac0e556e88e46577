//! Keeps later writes behind those of clients that have left.
//!
//! A client may send, close its side, and go on over a new connection. If its first requests still wait in the gate, the
//! later ones could overtake them. So such a client takes a ticket, which it keeps until the server has answered.
//!
//! Later writes wait for 3 s at most, and only at this gate. The requests are dropped instead if the client has
//! waited for 100 ms, or for 30 ms in a switchover, or if there is no primary. A shared link cannot drop them, so there
//! later writes also wait for as long as the server pauses writes.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

/// What a write waits for, of each client with an earlier ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// For a client that has left too. A round trip for each of them would limit their rate.
    Sent,
    Answered,
}

#[derive(Default)]
pub(crate) struct Departures {
    has_tickets: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    next: Ticket,
    /// One queue for each [`Progress`].
    queues: [Queue; 2],
}

#[derive(Default)]
struct Queue {
    tickets: BTreeSet<Ticket>,
    /// The connections that wait, by ticket and connection id.
    waiting: BTreeMap<(Ticket, u64), Waker>,
}

impl Departures {
    pub(crate) fn take_ticket(&self) -> Ticket {
        let mut state = self.state.lock();
        let ticket = state.next;
        state.next.0 += 1;
        state.queues.iter_mut().for_each(|queue| _ = queue.tickets.insert(ticket));
        self.has_tickets.store(true, Ordering::SeqCst);
        ticket
    }

    /// The place behind all present tickets; none if there are none.
    pub(crate) fn end(&self) -> Option<Ticket> {
        self.has_tickets.load(Ordering::SeqCst).then(|| self.state.lock().next)
    }

    /// Whether all tickets before `place` have come so far. Otherwise the connection is woken when they have.
    pub(crate) fn have_reached(&self, progress: Progress, place: Ticket, id: u64, waker: &Waker) -> bool {
        let queue = &mut self.state.lock().queues[progress as usize];
        let is_first = queue.tickets.first().is_none_or(|first| *first >= place);
        if !is_first {
            queue.waiting.insert((place, id), waker.clone());
        }
        is_first
    }

    pub(crate) fn note(&self, ticket: Ticket, progress: Progress) {
        let mut state = self.state.lock();
        for queue in &mut state.queues[..=progress as usize] {
            queue.tickets.remove(&ticket);
            let first = queue.tickets.first().copied().unwrap_or(Ticket(u64::MAX));
            queue.waiting.extract_if(..=(first, u64::MAX), |_, _| true).for_each(|(_, waker)| waker.wake());
        }
        self.has_tickets
            .store(!state.queues[Progress::Answered as usize].tickets.is_empty(), Ordering::SeqCst);
    }
}
