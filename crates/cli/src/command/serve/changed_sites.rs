//! Keeps the groups_file of a node from undoing a change of sites.
//!
//! A node cannot write its file, so that still lists the members from before `primacy site`. But `[[cluster.peer]]` is
//! as old as the file. Where a site has other nodes by now, the cluster says which members it has, and only an edit of
//! the file adds or removes one.

use primacy_config::Peer;
use primacy_core::{GroupSpec, MemberSpec, NodeId, SiteName};
use primacy_wire::v1;
use std::collections::BTreeSet;

/// The sites that have the nodes that node.toml lists.
pub(super) fn unchanged<'a>(peers: &'a [Peer], nodes: &[v1::NodeStatus]) -> BTreeSet<&'a SiteName> {
    let is_unchanged = |site: &&SiteName| {
        let listed: BTreeSet<_> =
            peers.iter().filter(|peer| peer.site == **site).map(|peer| peer.id.original()).collect();
        listed
            == nodes
                .iter()
                .filter(|node| node.site == site.as_str())
                .map(|node| NodeId(node.id).original())
                .collect()
    };
    peers.iter().map(|peer| &peer.site).filter(is_unchanged).collect()
}

/// The group of the `file` with the members that have joined, and without those that have left. `before` is the group
/// before the last edit of the file.
pub(super) fn merged(
    file: &GroupSpec,
    before: &GroupSpec,
    committed: &GroupSpec,
    unchanged: &BTreeSet<&SiteName>,
) -> GroupSpec {
    let has = |spec: &GroupSpec, m: &MemberSpec| spec.member(&m.name).is_some();
    let follows_cluster = |m: &MemberSpec| !unchanged.contains(&m.site) && has(file, m) == has(before, m);
    let mut next = file.clone();
    next.members.retain(|m| has(committed, m) || !follows_cluster(m));
    for (n, m) in committed.members.iter().enumerate().filter(|(_, m)| !has(file, m) && follows_cluster(m)) {
        next.members.insert(n.min(next.members.len()), m.clone());
    }
    let announced = |m: &MemberSpec| {
        let source = if has(file, m) { file } else { committed };
        Some((m.name.clone(), source.redis()?.announced.get(&m.name)?.clone()))
    };
    let announced = next.members.iter().filter_map(announced).collect();
    if let Some(redis) = next.redis_mut() {
        redis.announced = announced;
    }
    next
}
