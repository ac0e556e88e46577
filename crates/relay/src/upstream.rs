//! Where a gate leads, and the task that begins and ends its sessions.
//!
//! The problem: a gate must close on time although no message tells it to, and a renewed lease must not
//! disturb connections. The idea: each period under one epoch and one target is an [`UpstreamSession`]. This
//! task alone begins, extends and ends sessions. The relays check the session itself before each write, not
//! this task, so they pass nothing on even when a timer fires late.

use crate::scanner::NewScanner;
use crate::session::{NextPrimary, Stage, UpstreamSession};
use crate::stats::Counters;
use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use primacy_base::{Address, Epoch, Moment};
use primacy_runtime::{now, sleep_until, watch};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// Where a gate leads, under which epoch, until when.
#[derive(Clone)]
pub struct Upstream {
    /// The epoch under which the target is the primary. Another epoch ends every connection.
    pub epoch: Epoch,
    /// The primary. Another target ends every connection. `tls` is ignored: the gate passes bytes as they
    /// are.
    pub target: Address,
    /// The end of the lease by [`primacy_runtime::now`]. From that moment on nothing passes. `None`: no lease
    /// is needed. With `hold` it may lie after the lease, because the tracker decides about replies.
    pub until: Option<Moment>,
    /// What replies wait for; `None`: the gate does not hold them. A change between `None` and `Some` ends
    /// every connection. Another tracker decides at once about the replies that are already held.
    pub hold: Option<Arc<dyn DurabilityTracker>>,
    /// What passes. Everything, if `hold` is `None`.
    pub passing: RelayMode,
    /// Finds the replies that must not pass; `None`: there are no such replies.
    pub scanner: Option<NewScanner>,
}

/// What passes through a gate that holds replies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RelayMode {
    /// Requests and replies.
    #[default]
    All,
    /// Replies alone, once they are durable: the target is being replaced. The gate reads no request and
    /// accepts no new connection. [`RelayMode::All`] resumes every connection. The upstream of the next target
    /// ends each of them after its last reply.
    Replies,
    /// Only replies that are held already, once they are durable: the target is lost. A connection without
    /// held replies ends at once.
    HeldReplies,
}

/// The target's answer about its replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamEnd {
    /// The stream ends at this offset.
    At(u64),
    /// Unknown. The target has run one command for so long that it refuses all others, and it has run no
    /// other meanwhile.
    Busy,
}

/// As the value of [`DurabilityTracker::covered`]: everything that the target has sent, and may still send,
/// is durable.
pub const EVERYTHING: u64 = u64::MAX;

/// How often a gate with requests under way calls [`DurabilityTracker::expect_replies`].
pub const EXPECT_EVERY: Duration = Duration::from_secs(1);

/// Tells up to which offset of the primary's replication stream the writes are safe. Held replies wait for
/// that.
///
/// A held reply may pass in two cases: [`Self::covered`] has reached the offset of its barrier and
/// [`Self::is_leased`] is true after that was read, or a [`Self::confirm`] has succeeded that began after its
/// barrier was answered.
///
/// The offsets are those of the primary's stream, so all trackers of one epoch agree on their meaning.
pub trait DurabilityTracker: Send + Sync {
    /// Asks the primary for the end of its stream, after this call. The gate makes one such call at a time.
    /// The call limits its own duration, and its failure cuts every connection.
    fn barrier(&self) -> BoxFuture<'static, io::Result<StreamEnd>>;

    /// The offset up to which the stream is durable. When its sender is gone, every connection is cut.
    fn covered(&self) -> watch::Receiver<u64>;

    /// Whether this node has a lease on the tracker's epoch now. It is cheap enough for each reply.
    fn is_leased(&self) -> bool;

    /// Ready when every other member has answered a question that was sent after this call: it follows the
    /// primary in this lineage, and has applied the stream up to `offset`. The call waits for a member that is
    /// only behind, fails soon when one cannot confirm, and limits its own duration.
    fn confirm(&self, offset: u64) -> BoxFuture<'static, io::Result<()>>;

    /// Whether these bytes of the target need not be held, because they say nothing of its data.
    fn needs_none(&self, said: &[u8]) -> bool;

    /// Says that replies wait until the stream is durable up to `offset`. The node that copies the stream may
    /// otherwise delay its reads.
    fn want(&self, offset: u64);

    /// Says that replies will wait one round trip from now, as a barrier does too. Otherwise [`Self::covered`] may
    /// stand still until [`Self::want`] is called.
    fn expect_replies(&self) {}

    /// How long replies wait while the durable offset does not advance. After that the gate cuts every
    /// connection, so that clients learn that their writes cannot be acknowledged.
    fn patience(&self) -> Duration;
}

impl Upstream {
    fn is_over(&self) -> bool {
        self.until.is_some_and(|until| until <= now())
    }
}

/// The current session, if any.
pub(crate) struct UpstreamController {
    name: String,
    counters: Arc<Counters>,
    present: Mutex<Sessions>,
    /// Locked from reading the upstream until the sessions match it.
    turning: Mutex<()>,
    failed: Arc<Notify>,
}

#[derive(Default)]
struct Sessions {
    session: Option<Arc<UpstreamSession>>,
    /// Former sessions that still pass on their last replies, and until when they may.
    retired: Vec<(Arc<UpstreamSession>, Moment)>,
    closed: bool,
}

impl UpstreamController {
    pub(crate) fn new(name: String, counters: Arc<Counters>) -> Self {
        Self { name, counters, present: Mutex::default(), turning: Mutex::default(), failed: Arc::default() }
    }

    /// The session that a new connection joins.
    pub(crate) fn session(&self) -> Option<Arc<UpstreamSession>> {
        let serves = |session: &Arc<UpstreamSession>| session.is_open() && session.stage() == Stage::Serving;
        self.present().session.clone().filter(serves)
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
                () = self.failed.notified() => {}
            }
        }
    }

    /// Makes the sessions match the current `upstream`. Returns the latest time at which to call this again.
    pub(crate) fn follow(&self, upstream: &mut watch::Receiver<Option<Upstream>>) -> Option<Moment> {
        let _turning = self.turning.lock();
        let wanted = upstream.borrow_and_update().clone().filter(|upstream| !upstream.is_over());
        let until = wanted.as_ref().and_then(|upstream| upstream.until);
        self.turn_to(wanted);
        [until, self.end_retired()].into_iter().flatten().min()
    }

    /// Whether the gate relays no request, and no reply except durable ones. Once the upstream is `None`,
    /// this stays true.
    pub(crate) fn is_closed(&self) -> bool {
        let _not_turning = self.turning.lock();
        match &self.present().session {
            Some(session) => session.stage() != Stage::Serving,
            None => self.counters.open() == 0,
        }
    }

    /// See [`crate::Gate::drain`].
    pub(crate) fn drain(&self, quiet: Duration) {
        let session = self.present().session.clone();
        session.inspect(|session| session.drain(quiet));
    }

    /// Ends every session for good.
    pub(crate) fn close(&self) {
        let (last, retired) = {
            let mut present = self.present();
            present.closed = true;
            (present.session.take(), std::mem::take(&mut present.retired))
        };
        for session in last.into_iter().chain(retired.into_iter().map(|(session, _)| session)) {
            session.end();
        }
    }

    fn turn_to(&self, upstream: Option<Upstream>) {
        let former = self.present().session.clone();
        match (upstream, former) {
            (Some(upstream), Some(session)) if session.continues(&upstream) => session.renew(&upstream),
            (upstream, former) => {
                if let Some(session) = former {
                    // Before the next session begins: a client that connects in between is refused.
                    self.present().session = None;
                    self.retire(session, upstream.as_ref());
                }
                if let Some(upstream) = upstream.filter(|upstream| upstream.passing == RelayMode::All) {
                    self.open(upstream);
                }
            }
        }
    }

    /// Ends `session`. If there is a `next` upstream, the last replies of the session may still pass for a
    /// short time.
    fn retire(&self, session: Arc<UpstreamSession>, next: Option<&Upstream>) {
        let epoch = session.epoch().0;
        let replaced = next.is_some_and(|upstream| upstream.epoch != session.epoch());
        let primary = if replaced { NextPrimary::Another } else { NextPrimary::Same };
        if replaced {
            for (former, _) in &self.present().retired {
                former.retire(primary);
            }
        }
        if let Some(until) = next.and_then(|_| session.retire(primary)) {
            tracing::info!(gate = self.name, epoch, "the gate passes on the last replies");
            self.present().retired.push((session, until));
        } else {
            let cut = session.end();
            tracing::info!(gate = self.name, epoch, cut, "the gate closed");
        }
    }

    /// Ends the former sessions whose time is over. Returns when the next one's time ends.
    fn end_retired(&self) -> Option<Moment> {
        let at = now();
        let over: Vec<_> = {
            let mut present = self.present();
            present.retired.extract_if(.., |(session, until)| *until <= at || session.is_empty()).collect()
        };
        for (session, _) in over {
            session.end();
        }
        self.present().retired.iter().map(|(_, until)| *until).min()
    }

    fn open(&self, upstream: Upstream) {
        let mut present = self.present();
        if present.closed {
            return;
        }
        tracing::info!(gate = self.name, epoch = upstream.epoch.0, target = %upstream.target, "the gate opened");
        present.session = Some(UpstreamSession::new(upstream, self.counters.clone(), self.failed.clone()));
    }

    fn present(&self) -> MutexGuard<'_, Sessions> {
        self.present.lock()
    }
}

async fn reached(until: Option<Moment>) {
    match until {
        Some(until) => sleep_until(until).await,
        None => std::future::pending().await,
    }
}
