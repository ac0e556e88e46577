//! Connections to a member that carry the plain commands of many clients (ADR 0106).
//!
//! The problem: with one link for each client, a server spends most of its time in system calls. The idea: a client puts
//! what it has sent in one go into the next [`Batch`] of a [`SharedLink`]. The link's [`Multiplexer`] sends the batch with one
//! write and one probe, and collects its replies. Each client takes its [`Share`] of them, and judges them like any others.
//!
//! A client uses its own link for a pipeline that mixes reads and writes, or has more than 128 commands or 128 KiB.
//! It also does while it sends before it has its replies, and for 10 s after replies above 64 KiB.
//! Its writes share only if the gate may send `SPUBLISH primacy:wait` before a `WAIT`, which would otherwise miss
//! them. A script, or a transaction whose end has not arrived, counts as a `WAIT`. No write shares for 10 s after one.
//!
//! What an operator sees:
//!
//! - Each set of clients has a link for reads and one for writes on each thread, and a gate has 64 at most. A link
//!   ends after half a second without a request. `blocked_clients` counts it once.
//! - `CLIENT KILL` ends a client once the gate sees its own link close. A command that is under way may still run.
//! - A shared link that is lost closes only the clients with a write under way. The gate gives a link up if it holds up
//!   other writes for 6 s, although the server runs writes on another connection.
//! - A client whose password is withdrawn stays logged in, and `ACL LOG` may show a refused login of its shared link.
//! - Some reads run twice. The gate drops the replies of a batch above 1 MiB and 64 KiB for each client, and each
//!   client reads again on its own link.
//!
//! This module must not know when a reply may pass. It never waits for a client.

mod batch;
mod link;
mod load;
mod multiplexer;
pub(crate) mod plain;

use crate::commands::Kind;
use crate::defect::Defect;
use crate::settings::Settings;
use crate::threads::Thread;
pub(crate) use batch::{Batch, BatchEnd, BatchReplies, Share};
pub(crate) use link::{Offer, SharedLink, Target};
pub(crate) use load::Load;
pub(crate) use multiplexer::Multiplexer;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};

/// What a gate counts of its shared connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SharedCount {
    /// The requests of clients that they have carried.
    Requests,
    /// The batches of those requests.
    Batches,
    /// The connections that could not be opened, that a server ended, or that the gate ended with requests under way.
    Lost,
}

/// The shared links of a gate. Each lasts as long as a client or a multiplexer has it.
#[derive(Default)]
pub(crate) struct SharedLinks {
    all: Mutex<Vec<Weak<SharedLink>>>,
    /// The number of links with a multiplexer.
    pub(crate) open: AtomicUsize,
    /// One total for each [`SharedCount`].
    pub(crate) totals: [AtomicU64; 3],
}

impl SharedLinks {
    /// Reads and writes have separate links, so that no read waits behind a write that the server has paused.
    pub(crate) fn find(
        &self,
        target: Target,
        thread: Thread,
        kind: Kind,
        settings: Settings,
    ) -> Arc<SharedLink> {
        let mut all = self.all.lock();
        let fits = |link: &Arc<SharedLink>| {
            (link.target == target && link.thread == thread)
                && (link.kind == kind || Defect::SharesReadsWithWrites.is_on())
                && (*link.settings == settings || Defect::SharesAcrossSessions.is_on())
        };
        if let Some(known) = all.iter().filter_map(Weak::upgrade).find(fits) {
            return known;
        }
        let link = Arc::new(SharedLink::new(target, thread, kind, settings));
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&link));
        link
    }

    pub(crate) fn wake_all(&self) {
        self.all.lock().iter().filter_map(Weak::upgrade).for_each(|link| link.wake());
    }
}
