//! What a server has seen of a gate: the sources of its connections, and the number of its writes.
//!
//! All that a primary sees beyond the traffic of all gates comes from [direct clients](primacy_core::view::direct_clients).

use parking_lot::Mutex;
use primacy_core::view::direct_clients::KNOWN_FOR_MAX;
use primacy_core::{Address, Moment};
use primacy_runtime::now;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The connections and writes of one gate.
#[derive(Default)]
pub struct Traffic {
    sources: Mutex<Sources>,
    writes: AtomicU64,
}

#[derive(Default)]
struct Sources {
    /// The ports of a host bound its size.
    uses: BTreeMap<SocketAddr, SourceUse>,
    /// The host of the last connection to each member.
    hosts: BTreeMap<Address, IpAddr>,
    pruned_at: Moment,
}

/// Connections to different members may have the same source.
#[derive(Default)]
struct SourceUse {
    open: usize,
    closed_at: Moment,
}

/// Counts a connection as open until it is dropped.
pub(crate) struct OpenSource(Arc<Traffic>, SocketAddr);

impl Traffic {
    /// Whether the gate has had a connection from `source` at some moment after `since`.
    pub fn has_used(&self, source: SocketAddr, since: Moment) -> bool {
        self.sources
            .lock()
            .uses
            .get(&plain(source))
            .is_some_and(|used| used.open > 0 || used.closed_at >= since)
    }

    /// The host from which it has last connected to a member.
    pub fn host_towards(&self, member: &Address) -> Option<IpAddr> {
        self.sources.lock().hosts.get(member).copied()
    }

    /// How many [counted](primacy_redis::CommandInfo::is_counted) commands it has sent to primaries, at most.
    pub fn writes_total(&self) -> u64 {
        self.writes.load(Ordering::Relaxed)
    }

    pub(crate) fn note_writes(&self, count: u64) {
        self.writes.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn open(self: &Arc<Self>, member: &Address, source: SocketAddr) -> OpenSource {
        let (mut sources, source, at) = (self.sources.lock(), plain(source), now());
        if at.since(sources.pruned_at) >= KNOWN_FOR_MAX {
            sources.uses.retain(|_, used| used.open > 0 || at.since(used.closed_at) < KNOWN_FOR_MAX);
            sources.pruned_at = at;
        }
        sources.uses.entry(source).or_default().open += 1;
        sources.hosts.insert(member.clone(), source.ip());
        OpenSource(self.clone(), source)
    }
}

impl Drop for OpenSource {
    fn drop(&mut self) {
        if let Some(used) = self.0.sources.lock().uses.get_mut(&self.1) {
            (used.open, used.closed_at) = (used.open - 1, now());
        }
    }
}

/// A server shows no zone, and may show an IPv4 address as IPv6.
fn plain(source: SocketAddr) -> SocketAddr {
    SocketAddr::new(source.ip().to_canonical(), source.port())
}
