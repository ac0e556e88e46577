//! Where a gate leads, and the task that begins and ends its sessions.
//!
//! The problem: a gate must close on time although no message tells it to, and a renewed lease must not
//! disturb connections. The idea: each period under one epoch and one target is an [`UpstreamSession`]. This
//! task alone begins, extends and ends sessions. The relays check the session itself before each write, not
//! this task, so they pass nothing on even when a timer fires late.

use crate::session::UpstreamSession;
use crate::stats::Counters;
use parking_lot::Mutex;
use primacy_base::{Address, Epoch, Moment};
use primacy_runtime::{now, sleep_until, watch};
use std::sync::Arc;
use std::time::Duration;

/// Where a gate leads, under which epoch, until when.
#[derive(Clone, PartialEq, Eq)]
pub struct Upstream {
    /// The epoch under which the target is the primary. Another epoch ends every connection.
    pub epoch: Epoch,
    /// The primary. Another target ends every connection.
    pub target: Address,
    /// The end of the lease by [`primacy_runtime::now`]. From that moment on nothing passes.
    pub until: Moment,
}

/// The current session, if any.
pub(crate) struct UpstreamController {
    name: String,
    counters: Arc<Counters>,
    /// Locked from reading the upstream until the session matches it.
    present: Mutex<Present>,
}

#[derive(Default)]
struct Present {
    session: Option<Arc<UpstreamSession>>,
    is_closed: bool,
}

impl UpstreamController {
    pub(crate) fn new(name: String, counters: Arc<Counters>) -> Self {
        Self { name, counters, present: Mutex::default() }
    }

    /// The session that a new connection joins.
    pub(crate) fn session(&self) -> Option<Arc<UpstreamSession>> {
        self.present.lock().session.clone().filter(|session| session.is_open())
    }

    /// Follows `upstream` until its sender is gone.
    pub(crate) async fn keep(self: Arc<Self>, mut upstream: watch::Receiver<Option<Upstream>>) {
        loop {
            let until = self.follow(&mut upstream);
            tokio::select! {
                biased;
                () = reached(until) => {}
                changed = upstream.changed() => if changed.is_err() {
                    return self.close();
                },
            }
        }
    }

    /// Makes the session match the current `upstream`. Returns the latest time at which to call this again.
    pub(crate) fn follow(&self, upstream: &mut watch::Receiver<Option<Upstream>>) -> Option<Moment> {
        let mut present = self.present.lock();
        let wanted = upstream.borrow_and_update().clone();
        let wanted = wanted.filter(|upstream| now() < upstream.until && !present.is_closed);
        let is_over =
            |session: &mut Arc<UpstreamSession>| !wanted.as_ref().is_some_and(|it| session.continues(it));
        if let Some(former) = present.session.take_if(is_over) {
            let cut = former.end();
            tracing::info!(gate = self.name, epoch = former.epoch().0, cut, "the gate closed");
        }
        let upstream = wanted?;
        let open = || {
            tracing::info!(gate = self.name, epoch = upstream.epoch.0, target = %upstream.target, "the gate opened");
            UpstreamSession::new(&upstream, self.counters.clone())
        };
        present.session.get_or_insert_with(open).renew(upstream.until);
        Some(upstream.until)
    }

    /// Whether the gate has no connection. Once the upstream is `None`, this stays true.
    pub(crate) fn is_closed(&self) -> bool {
        let present = self.present.lock();
        present.session.is_none() && self.counters.open() == 0
    }

    /// See [`crate::Gate::drain`].
    pub(crate) fn drain(&self, quiet: Duration) {
        let session = self.present.lock().session.clone();
        session.inspect(|session| session.drain(quiet));
    }

    /// Ends the session for good.
    pub(crate) fn close(&self) {
        let last = std::mem::replace(&mut *self.present.lock(), Present { session: None, is_closed: true });
        if let Some(session) = last.session {
            session.end();
        }
    }
}

async fn reached(until: Option<Moment>) {
    match until {
        Some(until) => sleep_until(until).await,
        None => std::future::pending().await,
    }
}
