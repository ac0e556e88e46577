//! The checks of the ports in node.toml.

use super::gate::GateConfig;
use super::node::NodeSection;
use super::section::Findings;
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// A node without certificates obeys every caller, and sends its passwords to any server that a caller names.
pub(super) fn check_without_tls(findings: &Findings, node: &NodeSection) {
    let exposed = ports_of(node).find(|(_, at)| !at.ip().to_canonical().is_loopback());
    if let Some((key, at)) = exposed.filter(|_| !node.is_open) {
        findings.add(
            "tls",
            format!("it is missing, and {key} is {at}, so every program that reaches this host could command the cluster"),
            "run `primacy cert create-ca` and `primacy cert create-node -c node.toml`, and add [tls] as they say; \
             or accept that by open = true under [node]",
        );
    }
}

/// Two listeners cannot share a port, even if one of them listens on all addresses.
pub(super) fn check_collisions(
    findings: &Findings,
    node: Option<&NodeSection>,
    gates: &[Option<GateConfig>],
) {
    let of_node = node.into_iter().flat_map(ports_of);
    let of_gates =
        gates.iter().enumerate().filter_map(|(n, gate)| Some((n, gate.as_ref()?))).flat_map(|(n, gate)| {
            let further = gate.further_addresses().map(move |at| (format!("gate[{n}].ports"), at));
            std::iter::once((format!("gate[{n}].listen"), gate.listen)).chain(further)
        });
    let mut reported = BTreeSet::new();
    let mut taken: Vec<(String, SocketAddr)> = Vec::new();
    for (key, at) in of_node.chain(of_gates) {
        match taken.iter().find(|(_, other)| collide(*other, at)) {
            // One problem for a range of ports is enough.
            Some(_) if reported.contains(&key) => {}
            Some((other, _)) => {
                reported.insert(key.clone());
                findings.add(
                    key,
                    format!("it is the address of {other} as well"),
                    "give each a port of its own",
                );
            }
            None => taken.push((key, at)),
        }
    }
}

fn collide(a: SocketAddr, b: SocketAddr) -> bool {
    a.port() == b.port() && (a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified())
}

/// The listeners of `[node]`, with their keys.
fn ports_of(node: &NodeSection) -> impl Iterator<Item = (String, SocketAddr)> {
    let ports = [
        ("listen", Some(node.listen)),
        ("witness", node.witness),
        ("http", node.http),
        ("directory", node.directory),
        ("sentinel", node.sentinel),
    ];
    ports.into_iter().filter_map(|(key, at)| Some((format!("node.{key}"), at?)))
}
