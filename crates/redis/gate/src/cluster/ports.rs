//! What each port of a gate stands for, and which servers its clients are shown.
//!
//! A client asks any server that it knows for the others. So it must know other gates to outlive its own, and they must send
//! it back while its own lives. The port is all that tells where a client comes from. So each gate keeps one port for the
//! clients of each other node. All gates derive their ports from the shards and the nodes, and need no state for that.

use std::net::SocketAddr;
use std::ops::RangeInclusive;

/// Where clients reach the gate of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GateAddress {
    /// The host of the gate.
    pub host: String,
    /// The ports of the gate. The shard with the number 1 has the first.
    pub ports: RangeInclusive<u16>,
}

/// The gates that take each other's clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerGates {
    /// One entry for each node, in an order that all nodes share. None if its gate is lost, or takes no part.
    pub gates: Vec<Option<GateAddress>>,
    /// The index of this node.
    pub own: usize,
}

/// What a client takes a port for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// The primary of the shard with this number.
    Primary(u16),
    /// A replica of that shard. It leads to the same gate as the primary.
    Replica(u16),
    /// A further server, for the clients of the node with this index.
    Peer(usize),
}

/// A server as clients see it.
#[derive(Debug)]
pub(super) struct ShownServer {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) role: Role,
    /// Whether the client is connected to this server.
    pub(super) is_myself: bool,
}

/// All that the ports follow from.
#[derive(Clone, Copy)]
pub(super) struct Layout<'a> {
    pub(super) ports: &'a RangeInclusive<u16>,
    pub(super) announce: Option<&'a str>,
    pub(super) shards: &'a [u16],
    pub(super) peers: &'a PeerGates,
}

impl Layout<'_> {
    /// None for a port that is spare, or not among the gate's `ports`.
    pub(super) fn role(self, port: u16) -> Option<Role> {
        self.roles().find(|role| self.port(self.ports, *role) == Some(port))
    }

    /// The first replica or node that has no port.
    pub(super) fn lacks_port(self) -> Option<Role> {
        self.roles().find(|role| self.port(self.ports, *role).is_none())
    }

    /// The gate that a client at `via` is to use, with the index of its node.
    pub(super) fn home(self, via: SocketAddr) -> (usize, GateAddress) {
        if let Some(Role::Peer(node)) = self.role(via.port())
            && let Some(gate) = self.peers.gates[node].as_ref().filter(|_| node != self.peers.own)
        {
            return (node, gate.clone());
        }
        let host = self.announce.map_or_else(|| via.ip().to_canonical().to_string(), str::to_owned);
        (self.peers.own, GateAddress { host, ports: self.ports.clone() })
    }

    /// The servers for a client at `via`, whose connection leads to the shard `number`. Each primary precedes its replica.
    pub(super) fn servers(self, via: SocketAddr, number: u16) -> Vec<ShownServer> {
        let (node, home) = self.home(via);
        let shown = |gate: &GateAddress, role, is_myself| {
            Some(ShownServer {
                host: gate.host.clone(),
                port: self.port(&gate.ports, role)?,
                role,
                is_myself,
            })
        };
        let is_replica = self.role(via.port()) == Some(Role::Replica(number));
        let myself = if is_replica { Role::Replica(number) } else { Role::Primary(number) };
        let of_shards =
            self.shards.iter().flat_map(|number| [Role::Primary(*number), Role::Replica(*number)]);
        let is_at_home = node == self.peers.own;
        let mut servers: Vec<_> =
            of_shards.filter_map(|role| shown(&home, role, is_at_home && role == myself)).collect();
        let gates = &self.peers.gates;
        let own =
            gates.get(self.peers.own).and_then(Option::as_ref).filter(|own| self.is_reached_as(own, via));
        // Several nodes may announce one load balancer.
        let mut listed = vec![gates.get(node).and_then(Option::as_ref)];
        for gate in gates.iter().flatten().filter(|_| own.is_some() || !is_at_home) {
            if !listed.contains(&Some(gate)) {
                listed.push(Some(gate));
                let is_myself = !is_at_home && gates[self.peers.own].as_ref() == Some(gate);
                servers.extend(shown(gate, Role::Peer(node), is_myself));
            }
        }
        servers
    }

    /// The port of a role among those of any gate. Shards go first, and then the nodes, from the last port down.
    pub(super) fn port(self, ports: &RangeInclusive<u16>, role: Role) -> Option<u16> {
        let (count, nodes) = (ports.len(), self.peers.gates.len());
        let is_spare = |place: &usize| self.shards.iter().all(|number| usize::from(*number) != *place);
        let place = match role {
            Role::Primary(number) => Some(usize::from(number)),
            Role::Replica(number) => {
                Some(count / 2 + usize::from(number)).filter(|place| place + nodes <= count).filter(is_spare)
            }
            Role::Peer(node) => count.checked_sub(node).filter(is_spare),
        };
        ports.clone().nth(place?.checked_sub(1)?)
    }

    fn roles(self) -> impl Iterator<Item = Role> {
        let of_shards =
            self.shards.iter().flat_map(|number| [Role::Primary(*number), Role::Replica(*number)]);
        of_shards.chain((0..self.peers.gates.len()).map(Role::Peer))
    }

    /// A client that comes by another network than the nodes may not reach the other gates.
    fn is_reached_as(self, own: &GateAddress, via: SocketAddr) -> bool {
        let ip = via.ip().to_canonical();
        self.announce.is_some()
            || ip.is_loopback()
            || own.host.parse().ok().is_none_or(|told: std::net::IpAddr| told == ip)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// What the first node shows at `via`, before the first of two shards. An empty host is a lost gate.
    fn shown(via: &str, hosts: [&str; 3], ports: RangeInclusive<u16>) -> String {
        let gate = |host: &str| {
            (!host.is_empty()).then(|| GateAddress { host: host.to_owned(), ports: ports.clone() })
        };
        let peers = PeerGates { gates: hosts.map(gate).to_vec(), own: 0 };
        let layout = Layout { ports: &ports, announce: None, shards: &[1, 2], peers: &peers };
        let word = |server: ShownServer| {
            format!(
                "{}:{}{}",
                server.host.trim_start_matches("10.0.0."),
                server.port,
                if server.is_myself { "*" } else { "" }
            )
        };
        layout.servers(via.parse().unwrap(), 1).into_iter().map(word).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_client_is_shown_its_own_gate_while_that_lives() {
        let [a, b, c] = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
        for (what, via, hosts, servers) in [
            ("the address for applications", "10.0.0.1:99", [a, b, c], "1:1* 1:9 1:2 1:10 2:16 3:16"),
            ("a replica", "10.0.0.1:9", [a, b, c], "1:1 1:9* 1:2 1:10 2:16 3:16"),
            ("a client of the second gate", "10.0.0.1:15", [a, b, c], "2:1 2:9 2:2 2:10 1:15* 3:15"),
            ("a client of a lost gate", "10.0.0.1:15", [a, "", c], "1:1* 1:9 1:2 1:10 3:16"),
            ("one load balancer", "10.0.0.1:1", [a, c, c], "1:1* 1:9 1:2 1:10 3:16"),
            ("another network", "10.0.0.7:1", [a, b, c], "7:1* 7:9 7:2 7:10"),
            ("a gate that takes no part", "10.0.0.1:1", ["", "", ""], "1:1* 1:9 1:2 1:10"),
        ] {
            assert_eq!(shown(via, hosts, 1..=16), servers, "{what}");
        }
    }

    #[test]
    fn shards_and_then_nodes_get_the_ports_of_a_small_range() {
        let hosts = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
        let found = [2, 3, 8, 10].map(|count| shown("10.0.0.1:1", hosts, 1..=count));
        assert_eq!(
            found,
            ["1:1* 1:2", "1:1* 1:2 2:3 3:3", "1:1* 1:5 1:2 2:8 3:8", "1:1* 1:6 1:2 1:7 2:10 3:10"]
        );
    }
}
