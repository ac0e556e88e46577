//! Which gate the nodes name to clients of Sentinel as the primary.
//!
//! The problem: clients ask any node, and close their connections when the answer changes. The idea: all nodes order the
//! gates alike, and the order does not depend on the present primary. Every gate is safe, so the nodes need no agreement
//! (ADR 0100).

use primacy_core::{Address, MemberSpec, NodeId, SiteName};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

/// A gate gets its clients back when it has served so long, or half as long as every other one.
const STEADY_AFTER: Duration = Duration::from_secs(30);
/// The gates of a group begin to serve within this time of each other.
const BEGIN_WITHIN: Duration = Duration::from_secs(2);

/// A gate of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GateOffer {
    /// The node that runs the gate.
    pub node: NodeId,
    /// The site of that node.
    pub site: SiteName,
    /// Where clients reach it.
    pub address: Address,
    /// Whether it shows the servers a certificate that its clients need not have.
    pub lends_certificate: bool,
    /// For how long it has led to a primary: zero if it does not. None if its node stops or does not answer.
    pub serves_for: Option<Duration>,
}

/// A steady gate at the site of the most preferred member. If all are gone it is still a gate, because a client that
/// was given a server would stay there.
pub fn choose<'a>(
    gates: &[&'a GateOffer],
    members: &[MemberSpec],
    evacuated: &BTreeSet<String>,
) -> Option<&'a GateOffer> {
    let longest = gates.iter().filter_map(|gate| gate.serves_for).max().unwrap_or_default();
    let steady_after = STEADY_AFTER.min((longest / 2).saturating_sub(BEGIN_WITHIN));
    gates.iter().copied().min_by_key(|gate| {
        let priority = members.iter().filter(|m| m.site == gate.site).map(|m| m.priority).max();
        (
            gate.serves_for < Some(steady_after),
            evacuated.contains(gate.site.as_str()),
            Reverse(priority),
            gate.node,
        )
    })
}
