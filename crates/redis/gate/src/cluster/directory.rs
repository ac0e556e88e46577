//! Which shard a server belongs to. Gossip may know a member by another address than groups.toml, so each member is asked.

use super::ports::Layout;
use super::{ClusterGateOptions, PeerGates};
use futures::future::join_all;
use parking_lot::Mutex;
use primacy_core::Address;
use primacy_redis::Server;
use primacy_redis::cluster::Topology;
use primacy_runtime::sleep;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::Notify;

/// The least time between two surveys, for each member.
const PAUSE: Duration = Duration::from_millis(20);

pub(crate) struct Directory {
    pub(super) options: ClusterGateOptions,
    state: Mutex<State>,
    doubts: Notify,
}

/// A shard is named by its number.
#[derive(Default)]
struct State {
    members: BTreeMap<u16, Vec<Server>>,
    by_id: BTreeMap<String, u16>,
    by_address: BTreeMap<(u16, String), u16>,
    /// The new shards whose members have yet to answer, or to fail.
    unasked: BTreeSet<u16>,
    peers: PeerGates,
}

impl Directory {
    pub(crate) fn new(options: ClusterGateOptions) -> Directory {
        Directory { options, state: Mutex::default(), doubts: Notify::new() }
    }

    pub(crate) fn set_shards(&self, members: BTreeMap<u16, Vec<Server>>) {
        let state = &mut *self.state.lock();
        if addresses(&members).eq(addresses(&state.members)) {
            return;
        }
        state.unasked.extend(members.keys().filter(|number| !state.members.contains_key(number)));
        state.unasked.retain(|number| members.contains_key(number));
        state.by_id.retain(|_, number| members.contains_key(number));
        state.by_address.retain(|_, number| members.contains_key(number));
        state.by_address.extend(addresses(&members).map(|(number, at)| ((at.port, at.host.clone()), number)));
        state.members = members;
        self.doubt();
    }

    pub(super) fn numbers(&self) -> Vec<u16> {
        self.state.lock().members.keys().copied().collect()
    }

    pub(super) fn set_peers(&self, peers: PeerGates) {
        self.state.lock().peers = peers;
    }

    /// `read` must not use the directory.
    pub(super) fn with_layout<R>(&self, read: impl FnOnce(Layout<'_>) -> R) -> R {
        let (shards, ClusterGateOptions { ports, announce, .. }) = (self.numbers(), &self.options);
        read(Layout {
            ports,
            announce: announce.as_deref(),
            shards: &shards,
            peers: &self.state.lock().peers,
        })
    }

    /// Whether a list of the slots should wait a moment, because it may lack a shard.
    pub(crate) fn is_incomplete(&self) -> bool {
        !self.state.lock().unasked.is_empty()
    }

    pub(super) fn shard_of(&self, id: &str, host: &str, port: u16) -> Option<u16> {
        let known = self.state.lock().by_id.get(id).copied();
        known.or_else(|| self.shard_at(host, port))
    }

    /// A server may name no host, or `?`. The port must then belong to one shard alone.
    pub(super) fn shard_at(&self, host: &str, port: u16) -> Option<u16> {
        let state = self.state.lock();
        let at_port = state.by_address.range((port, String::new())..).take_while(|(at, _)| at.0 == port);
        let mut numbers =
            at_port.filter(|(at, _)| ["", "?", &at.1].contains(&host)).map(|(_, number)| *number);
        let found = numbers.next().filter(|first| numbers.all(|other| other == *first));
        if found.is_none() {
            self.doubt();
        }
        found
    }

    /// Has the members asked again.
    pub(super) fn doubt(&self) {
        self.doubts.notify_one();
    }

    /// Runs until it is dropped.
    pub(super) async fn survey(&self) {
        loop {
            self.doubts.notified().await;
            let (members, mut questions) = (self.state.lock().members.clone(), Vec::new());
            for (number, servers) in &members {
                questions.extend(servers.iter().map(|server| self.ask(*number, server)));
            }
            let count = join_all(questions).await.len();
            self.state.lock().unasked.retain(|number| !members.contains_key(number));
            sleep(PAUSE * count as u32).await;
        }
    }

    async fn ask(&self, number: u16, member: &Server) {
        // A leader closes the control connections of other nodes before it acts.
        for _ in 0..2 {
            if let Ok(topology) = member.topology().await {
                return self.state.lock().take_in(number, &topology);
            }
        }
    }
}

impl State {
    /// What a member says of itself goes before what others say of it.
    fn take_in(&mut self, number: u16, topology: &Topology) {
        if !self.members.contains_key(&number) {
            return;
        }
        self.unasked.remove(&number);
        self.by_id.insert(topology.myself.id.clone(), number);
        if let Some(primary) = &topology.myself.primary {
            self.by_id.entry(primary.clone()).or_insert(number);
        }
        // In a rescue a standby has the address of a witness for its primary.
        for node in topology.all().filter(|node| node.is_connected) {
            let Some(&of) = self.by_id.get(&node.id) else { continue };
            for host in node.hostname.iter().chain([&node.ip]) {
                let known = self.by_address.entry((node.port, host.clone())).or_insert(of);
                if node.id == topology.myself.id {
                    *known = of;
                }
            }
        }
    }
}

fn addresses(members: &BTreeMap<u16, Vec<Server>>) -> impl Iterator<Item = (u16, &Address)> {
    members.iter().flat_map(|(number, servers)| servers.iter().map(|server| (*number, server.address())))
}
