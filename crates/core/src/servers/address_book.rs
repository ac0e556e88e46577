//! The IP address at which a standby finds a source that has a name.
//!
//! The problem: Redis looks its source up at each attempt to connect, and answers nothing meanwhile. So a failover would
//! need the name service. And one name may lead to other addresses at each site. The idea: the nodes tell each other where
//! they reach each name. A standby is given the address of the node at its own site, and its answers are translated back.
//! All other rules see only the addresses of groups.toml (ADR 0100).

use crate::view::MemberRole;
use crate::{Address, GroupName, GroupSpec, MemberName, MemberSpec, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// What standbys are given for a source that has a name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplicateBy {
    /// Standbys are given the IP address of the source.
    #[default]
    Ip,
    /// The name.
    Name,
}

/// Where one node reaches the members and nodes that have names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeAddresses {
    /// The node's site.
    pub site: String,
    /// The host of its own address.
    pub host: String,
    /// One node that needs names decides for all.
    pub replicate_by: ReplicateBy,
    /// The IP addresses, by `HOST:PORT`.
    pub ips: BTreeMap<String, IpAddr>,
}

/// What one node knows of the addresses of all.
#[derive(Clone, Debug, Default)]
pub struct AddressBook {
    /// The addresses at which this node reaches the members and nodes.
    pub own: NodeAddresses,
    /// What each other node has last told.
    pub others: BTreeMap<NodeId, NodeAddresses>,
    groups: BTreeMap<GroupName, Vec<MemberSpec>>,
}

impl AddressBook {
    /// Takes the present members of a group; none if it was removed.
    pub fn set_group(&mut self, name: &GroupName, spec: Option<&GroupSpec>) {
        match spec.filter(|spec| spec.is_redis()) {
            Some(spec) => self.groups.insert(name.clone(), spec.members.clone()),
            None => self.groups.remove(name),
        };
    }

    /// The addresses of the members of all Redis groups.
    pub fn members(&self) -> impl Iterator<Item = &Address> {
        self.groups.values().flatten().map(|member| &member.address)
    }

    /// Notes that this node has reached `address` at `ip`.
    pub fn note_reached(&mut self, address: &Address, ip: IpAddr) {
        // A link-local address means nothing without the name of an interface.
        if matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()) {
            return;
        }
        let (authority, port) = (address.authority(), format!(":{}", address.port));
        let before = self.own.ips.insert(authority.clone(), ip);
        if before == Some(ip) {
            return;
        }
        // A node that is down would keep its old addresses for ever. The others tell theirs again.
        for other in self.others.values_mut().filter(|_| before.is_some()) {
            other.ips.remove(&authority);
        }
        for node in self.others.values_mut().filter(|_| !ip.is_loopback()).chain([&mut self.own]) {
            node.ips.retain(|other, known| *other == authority || *known != ip || !other.ends_with(&port));
        }
    }

    /// Takes what another node tells. Returns each `HOST:PORT` that has moved for that node, from where this one still has
    /// it. Both see the same network then.
    pub fn note_other(&mut self, node: NodeId, told: NodeAddresses) -> Vec<(String, IpAddr)> {
        let before = self.others.remove(&node).unwrap_or_default().ips;
        let shared =
            before.into_iter().filter(|(at, old)| !old.is_loopback() && self.own.ips.get(at) == Some(old));
        let moved = shared.filter_map(|(at, old)| {
            let new = told.ips.get(&at).copied().filter(|new| *new != old && !new.is_loopback())?;
            Some((at, new))
        });
        let moved = moved.collect();
        self.others.insert(node, told);
        moved
    }

    /// What to give a standby for `source`; none for the address as it is.
    pub fn ip_for(&self, group: &GroupName, standby: &MemberName, source: &Address) -> Option<IpAddr> {
        if source.ip().is_some() || self.nodes().any(|node| node.replicate_by == ReplicateBy::Name) {
            return None;
        }
        let standby = self.member(group, standby)?;
        let at_site = self.ips(standby, source).filter(|(node, _)| node.site == standby.site.as_str());
        let nearest = at_site.min_by_key(|&(node, ip)| (node.host != standby.address.host, &node.host, ip));
        nearest.map(|(_, ip)| ip).or_else(|| {
            let all: BTreeSet<IpAddr> = self.ips(standby, source).map(|(_, ip)| ip).collect();
            all.first().copied().filter(|_| all.len() == 1)
        })
    }

    /// The member whose IP address a standby reports as its source. Without a link only the address counts that it would
    /// be given now. So a standby that tries an old address does not follow, and is given the new one.
    pub fn source_of(&self, group: &GroupName, standby: &MemberName, role: &MemberRole) -> Option<&Address> {
        let MemberRole::Replica { host, port, link_up, .. } = role else { return None };
        let (ip, members) = (host.parse::<IpAddr>().ok()?, self.groups.get(group)?);
        let sources =
            || members.iter().filter(|m| m.name != *standby && m.address.port == *port).map(|m| &m.address);
        let given =
            sources().find(|source| source.ip().or_else(|| self.ip_for(group, standby, source)) == Some(ip));
        given.or_else(|| {
            let standby = self.member(group, standby).filter(|_| *link_up)?;
            sources().find(|source| self.ips(standby, source).any(|(_, known)| known == ip))
        })
    }

    fn member(&self, group: &GroupName, name: &MemberName) -> Option<&MemberSpec> {
        self.groups.get(group)?.iter().find(|member| member.name == *name)
    }

    fn nodes(&self) -> impl Iterator<Item = &NodeAddresses> {
        self.others.values().chain([&self.own])
    }

    /// Where the nodes reach `source`. A loopback address counts only on the standby's own host.
    fn ips<'a>(
        &'a self,
        standby: &'a MemberSpec,
        source: &Address,
    ) -> impl Iterator<Item = (&'a NodeAddresses, IpAddr)> {
        let (source, own) = (source.authority(), standby.address.authority());
        self.nodes().filter_map(move |node| {
            let (ip, of_standby) =
                (*node.ips.get(&source)?, standby.address.ip().or_else(|| node.ips.get(&own).copied()));
            (!ip.is_loopback() || of_standby.is_some_and(|ip| ip.is_loopback())).then_some((node, ip))
        })
    }
}
