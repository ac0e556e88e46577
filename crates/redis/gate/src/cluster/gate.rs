//! What the gates of all shards have in common: the directory, and the ports.

use super::{Directory, PeerGates, Role, Shard};
use crate::gate::{RedisGate, admit};
use crate::route::{GateTls, RedisGateOptions};
use crate::shared::Shared;
use parking_lot::Mutex;
use primacy_redis::Server;
use primacy_relay::Port;
use primacy_runtime::{Listener, Task, now, spawn};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};

/// Where clients find the shards.
#[derive(Clone, Debug)]
pub struct ClusterGateOptions {
    /// The name of the cluster. The ids that clients see follow from it.
    pub name: String,
    /// The shard with the number 1 has the first port.
    pub ports: RangeInclusive<u16>,
    /// None: the IP address at which a client has reached the gate.
    pub announce: Option<String>,
}

/// The gate to a Redis Cluster. A port without a shard leads to any shard that serves, which redirects the client.
pub struct ClusterGate {
    directory: Arc<Directory>,
    gates: Arc<Mutex<BTreeMap<u16, Weak<Shared>>>>,
    ports: Mutex<Ports>,
    _survey: Task<()>,
}

struct Ports {
    /// The ports that are not open yet, by the number of their shard. Clients wait in their queues.
    unopened: BTreeMap<u16, Listener>,
    open: Vec<Port>,
}

impl ClusterGate {
    /// The first listener is the one that applications are given. Those of the shards follow, from the number 1 on.
    pub fn spawn(listeners: Vec<Listener>, options: ClusterGateOptions) -> ClusterGate {
        let directory = Arc::new(Directory::new(options));
        ClusterGate {
            directory: directory.clone(),
            gates: Arc::default(),
            ports: Mutex::new(Ports { unopened: (0..).zip(listeners).collect(), open: Vec::new() }),
            _survey: spawn(async move { directory.survey().await }),
        }
    }

    /// The members of each shard that has a port, by its number.
    pub fn set_shards(&self, members: BTreeMap<u16, Vec<Server>>) {
        self.directory.set_shards(members);
    }

    /// The numbers of those shards.
    pub fn shards(&self) -> Vec<u16> {
        self.directory.numbers()
    }

    /// Says which gates the clients are shown besides this one.
    pub fn set_peers(&self, peers: PeerGates) {
        self.directory.set_peers(peers);
    }

    /// Whether the ports suffice for a replica of each shard, and for the clients of each node.
    pub fn has_room(&self) -> bool {
        self.directory.with_layout(|layout| layout.lacks_port().is_none())
    }

    /// Like [`RedisGate::spawn`], for one of those shards.
    pub fn spawn_shard(&self, number: u16, options: RedisGateOptions, tls: GateTls) -> RedisGate {
        let gate =
            RedisGate::without_port(options, tls, Some(Shard { number, directory: self.directory.clone() }));
        self.gates.lock().insert(number, Arc::downgrade(&gate.shared));
        self.accept(number);
        gate
    }

    /// Ends the wait of the clients at the port of this number, and at those without a shard.
    pub fn accept(&self, number: u16) {
        let (Ports { unopened, open }, shards) = (&mut *self.ports.lock(), self.shards());
        // The gate of a shard is about to come.
        if !shards.is_empty() && !shards.contains(&number) {
            return;
        }
        for (of, listener) in unopened.extract_if(.., |of, _| *of == number || !shards.contains(of)) {
            let (gates, directory) = (self.gates.clone(), self.directory.clone());
            let port = of.checked_sub(1).and_then(|index| directory.options.ports.clone().nth(index.into()));
            open.push(Port::open(listener, self.directory.options.name.clone(), move |client| {
                let role = directory.with_layout(|layout| layout.role(port?));
                let choices = match role {
                    Some(Role::Primary(number) | Role::Replica(number)) => number..=number,
                    Some(Role::Peer(_)) | None => 0..=u16::MAX,
                };
                let all: Vec<_> =
                    gates.lock().range(choices).filter_map(|(_, gate)| gate.upgrade()).collect();
                if let Some(gate) = all.iter().min_by_key(|gate| drawbacks(gate, role)) {
                    admit(gate, client);
                }
            }));
        }
    }

    /// Closes all ports.
    pub fn drain(&self) {
        let mut ports = self.ports.lock();
        ports.unopened.clear();
        ports.open.drain(..).for_each(|port| port.drain());
    }
}

/// The gravest comes first. The clients of another gate take their port for a replica of the first shard, however far that is.
fn drawbacks(gate: &Shared, role: Option<Role>) -> [bool; 4] {
    let view = gate.view();
    let serving = view
        .primary
        .as_ref()
        .filter(|primary| primary.takes_requests(now()) && primary.durability.failing_since().is_none());
    let is_full = gate.counters.snapshot().open >= gate.options.connections_max;
    [
        !gate.may_serve(&view, now()),
        is_full,
        serving.is_none(),
        role.is_none() && serving.is_some_and(|primary| primary.is_far),
    ]
}
