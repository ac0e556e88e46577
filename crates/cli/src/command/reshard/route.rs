//! Chooses where `MIGRATE` connects.
//!
//! The problem: a server deletes a key as soon as its target has answered, when no other server has that key yet. The
//! idea: a gate holds the answer until the write is as durable as the group says, so the target is a gate.

use super::Resharding;
use super::survey::{Shard, Survey};
use crate::exit::Failure;
use primacy_core::{Address, Durability};
use primacy_wire::v1;
use primacy_wire::v1::gate_status::Obstacle;
use std::net::SocketAddr;

/// The way of keys to a shard.
pub(super) struct Route {
    pub(super) target: Address,
    /// The way, and what it means for the keys.
    pub(super) words: String,
}

impl Resharding<'_> {
    /// Prefers the gate at the sender's site. Goes directly only if no gate could ever be used.
    pub(super) fn route(&self, survey: &Survey, from: &Shard, to: &Shard) -> Result<Route, Failure> {
        let direct = |why: &str| Route {
            target: to.member.address.clone(),
            words: format!("directly ({why}): a failover of {} can lose the last keys", to.spec.name),
        };
        if self.args.direct {
            return Ok(direct("--direct"));
        }
        // `MIGRATE` speaks TLS if the cluster bus does. Only this host's file tells whether gates do.
        let own_gate =
            self.node.iter().flat_map(|node| &node.gates).find_map(|gate| gate.for_group(&to.spec));
        if own_gate.is_some_and(|gate| !gate.admits(from.member.address.tls)) {
            return Ok(direct("servers and gates differ in TLS"));
        }
        let reached = to.status.gates.iter().filter_map(|gate| {
            let node = survey.nodes.iter().find(|node| node.id == gate.node_id)?;
            let is_closed = !gate.open || gate.obstacle() != Obstacle::Unspecified;
            let distance = [from, to].map(|shard| shard.member.site.as_str() != node.site);
            Some((is_closed, distance, gate_address(gate, node, &from.member.address)?))
        });
        let target = match reached.min_by_key(|(is_closed, distance, _)| (*is_closed, *distance)) {
            None => return Ok(direct("no gate listens where the sender can connect")),
            Some((false, _, target)) => target,
            Some((true, ..)) => {
                let failure = Failure::refused("shards", format!("the gates to {} are closed", to.spec.name));
                let remedy =
                    format!("{}; or add --direct, with which a failover can lose keys", self.when_serving());
                return Err(failure.remedy(remedy));
            }
        };
        let is_degraded = to.status.fence.as_ref().is_some_and(|fence| fence.degraded);
        let meaning = match to.spec.durability() {
            Durability::Site if !is_degraded => "no key is lost with the receiver's site",
            Durability::Site | Durability::Local => "the last keys can be lost with the receiver's site",
            Durability::Async => "a failover of the receiver can lose the last keys",
        };
        Ok(Route { words: format!("through the gate at {}: {meaning}", target.authority()), target })
    }
}

/// Where the server at `sender` reaches a gate. None if the gate listens on the loopback of another host.
fn gate_address(gate: &v1::GateStatus, node: &v1::NodeStatus, sender: &Address) -> Option<Address> {
    let (listen, node): (SocketAddr, Address) = (gate.listen.parse().ok()?, node.address.parse().ok()?);
    let is_beside = node.host == sender.host || sender.ip().is_some_and(|ip| ip.is_loopback());
    let host = match listen.ip() {
        ip if ip.is_unspecified() => node.host,
        ip if ip.is_loopback() && !is_beside => return None,
        ip => ip.to_string(),
    };
    Some(Address { host, port: listen.port(), tls: sender.tls })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_gate_on_loopback_serves_only_the_servers_of_its_host() {
        let node = v1::NodeStatus { address: "east:7101".to_owned(), ..Default::default() };
        for (listen, sender, reached) in [
            ("0.0.0.0:6401", "west:7000", Some("east:6401")),
            ("10.0.0.9:6401", "west:7000", Some("10.0.0.9:6401")),
            ("127.0.0.1:6401", "east:7000", Some("127.0.0.1:6401")),
            ("127.0.0.1:6401", "west:7000", None),
        ] {
            let gate = v1::GateStatus { listen: listen.to_owned(), ..Default::default() };
            let address = gate_address(&gate, &node, &sender.parse().unwrap());
            assert_eq!(address.map(|address| address.authority()).as_deref(), reached);
        }
    }
}
