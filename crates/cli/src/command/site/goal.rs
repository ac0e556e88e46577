//! What a site shall have: by the command line, or by the directory if an earlier command has begun the change.

use super::cluster::{ClusterSnapshot, GroupSnapshot};
use super::directory::{ADMIN, FORMER, HostDirectory, HostStage, InitDirectory};
use super::{ReplaceArgs, SiteCommand, host_of, new_host};
use crate::command::init::hosts::File;
use crate::command::invalid_file;
use crate::exit::Failure;
use primacy_config::{GroupsFile, Peer};
use primacy_core::{GroupName, GroupSpec, MemberSpec, SiteName};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

pub(super) struct Goal {
    pub(super) site: SiteName,
    /// The only node of the site. None if the site is removed.
    pub(super) node: Option<Peer>,
    /// The members on the host of that node, while it joins.
    pub(super) members: BTreeMap<GroupName, MemberSpec>,
    /// All other nodes that the site has had.
    pub(super) former: Vec<Peer>,
    /// What becomes the directory of the site, until it has.
    pub(super) directory: Option<NextDirectory>,
}

pub(super) enum NextDirectory {
    New(Vec<File>),
    /// A replacement is taken back.
    Former(PathBuf),
}

impl Goal {
    pub(super) fn of(
        command: &SiteCommand,
        site: &SiteName,
        directory: &InitDirectory,
        cluster: &ClusterSnapshot,
    ) -> Result<Goal, Failure> {
        if !cluster.peers().any(|node| directory.all().any(|host| host.peer() == node)) {
            return Err(Failure::usage(format!("{} has no node of this cluster", directory.path.display()))
                .remedy("correct --dir or --endpoints"));
        }
        let known = directory.all().map(HostDirectory::peer).chain(cluster.peers());
        let known: BTreeMap<_, _> = known.map(|node| (node.id, node)).collect();
        let former = known.into_values().filter(|node| node.site == *site).collect();
        let removal =
            Goal { site: site.clone(), node: None, members: BTreeMap::new(), former, directory: None };
        match command {
            SiteCommand::Add(args) => removal.added(&args.site.1.host, directory, cluster),
            SiteCommand::Replace(_) | SiteCommand::Remove(_)
                if removal.former.is_empty() && !cluster.has_site(site) =>
            {
                let sites: Vec<&str> = directory.present.iter().map(|host| host.node.site.as_str()).collect();
                Err(Failure::usage(format!("there is no site {site}"))
                    .remedy(format!("name one of {}", sites.join(", "))))
            }
            SiteCommand::Replace(args) => removal.replaced(args, directory, cluster),
            SiteCommand::Remove(args) if args.allow_two_sites => Ok(removal),
            SiteCommand::Remove(_) => check_third_site(site, cluster).map(|()| removal),
        }
    }

    pub(super) fn is_on_host(&self, member: &MemberSpec) -> bool {
        self.node.as_ref().is_some_and(|node| host_of(&node.address) == member.address.host)
    }

    /// A replacement leaves the members alone that have hosts of their own.
    pub(super) fn removes(&self, member: &MemberSpec) -> bool {
        let is_on_former_host = self.former.iter().any(|node| host_of(&node.address) == member.address.host);
        member.site == self.site && (self.node.is_none() || is_on_former_host && !self.is_on_host(member))
    }

    /// A group without a primary has nothing to copy to a new host. It keeps its members, and must not hold up the others.
    pub(super) fn skips(&self, group: &GroupSnapshot) -> bool {
        self.node.is_some() && group.spec.has_data() && group.primary().is_none()
    }

    /// A warning for each skipped group that would get a member.
    pub(super) fn skipped(&self, cluster: &ClusterSnapshot) -> impl Iterator<Item = String> {
        let names = cluster.groups.iter().filter(|group| self.skips(group)).map(|group| &group.spec.name);
        names.filter(|name| self.members.contains_key(*name)).map(|name| {
            format!(
                "warning: {name} has no primary, and keeps its members. Keep the former disks of {}: they may have its last \
                 copy. Run this command again when {name} serves",
                self.site
            )
        })
    }

    /// The group with its new member. That stands behind the one that it replaces, because the order chooses the home
    /// among equal priorities.
    pub(super) fn with_new_member(&self, spec: &GroupSpec) -> GroupSpec {
        let mut next = spec.clone();
        if let Some(new) = self.members.get(&spec.name).filter(|new| spec.member(&new.name).is_none()) {
            let place = spec.members.iter().position(|member| self.removes(member));
            next.members.insert(place.map_or(spec.members.len(), |n| n + 1), new.clone());
        }
        next
    }

    /// The group after the last step.
    pub(super) fn final_spec(&self, spec: &GroupSpec) -> GroupSpec {
        let mut next = self.with_new_member(spec);
        next.members.retain(|member| !self.removes(member));
        if let Some(redis) = next.redis_mut() {
            redis.announced.retain(|name, _| spec.member(name).is_some_and(|member| !self.removes(member)));
        }
        next
    }

    fn added(
        self,
        host: &str,
        directory: &InitDirectory,
        cluster: &ClusterSnapshot,
    ) -> Result<Goal, Failure> {
        let site = &self.site;
        let is_repeated = |own: &&HostDirectory| match own.stage {
            HostStage::Original => false,
            HostStage::Joining => true,
            HostStage::Joined => cluster.node(own.node.id).is_some(),
        };
        if let Some(own) = directory.of(site).filter(|own| own.host() == host).filter(is_repeated) {
            return self.keeping(own);
        }
        if cluster.peers().any(|node| node.site == *site) {
            return Err(Failure::usage(format!("{site} is a site of this cluster already"))
                .remedy(format!("to give it a new host: primacy site replace {site}={host}")));
        }
        self.with_new_host(host, directory, cluster)
    }

    fn replaced(
        self,
        args: &ReplaceArgs,
        directory: &InitDirectory,
        cluster: &ClusterSnapshot,
    ) -> Result<Goal, Failure> {
        let (site, own) = (&self.site, directory.of(&self.site));
        let joining = own.filter(|own| own.stage == HostStage::Joining);
        let last = self.former.iter().max_by_key(|node| (cluster.node(node.id).is_some(), node.id));
        let host = args.site.1.as_ref().map(|at| at.host.clone()).or(joining.map(HostDirectory::host));
        let host = host.or(last.map(|node| host_of(&node.address)));
        let host = host.ok_or_else(|| {
            Failure::usage(format!("the host of {site} is not known")).remedy("write SITE=HOST")
        })?;
        let runs = |of: &&HostDirectory| {
            !args.again
                && of.node.site == *site
                && of.host() == host
                && cluster.node(of.node.id).is_some_and(|node| node.reachable)
        };
        let joined = own.filter(|own| own.stage == HostStage::Joined).filter(runs);
        if let Some(own) = joining.filter(|own| own.host() == host).or(joined) {
            return self.keeping(own);
        }
        let has_members = cluster.members().any(|member| member.address.host == host);
        if let Some(former) = directory.former.iter().find(runs).filter(|_| joining.is_some() && has_members)
        {
            return Goal { directory: Some(NextDirectory::Former(former.path.clone())), ..self }
                .keeping(former);
        }
        self.with_new_host(&host, directory, cluster)
    }

    fn keeping(mut self, host: &HostDirectory) -> Result<Goal, Failure> {
        self.former.retain(|node| node.id != host.node.id);
        self.node = Some(host.peer());
        if host.stage == HostStage::Joining {
            let file = host.path.join("groups.toml");
            for spec in GroupsFile::load(&file).map_err(|problems| invalid_file(&file, &problems))? {
                let member = spec.members.into_iter().find(|member| self.is_on_host(member));
                self.members.extend(member.map(|member| (spec.name, member)));
            }
        }
        Ok(self)
    }

    fn with_new_host(
        self,
        host: &str,
        directory: &InitDirectory,
        cluster: &ClusterSnapshot,
    ) -> Result<Goal, Failure> {
        let (site, path) = (&self.site, directory.path.join(self.site.as_str()));
        if [ADMIN, FORMER, "replaced"].contains(&site.as_str())
            || path.exists() && directory.of(site).is_none()
        {
            return Err(Failure::usage(format!("{} is for other files", path.display()))
                .remedy("give the site another name"));
        }
        let nodes = cluster.peers().chain(directory.present.iter().map(HostDirectory::peer));
        let of_members = cluster.members().map(|member| (member.site.clone(), member.address.host.clone()));
        let mut hosts = nodes.map(|node| (node.site, host_of(&node.address))).chain(of_members);
        if let Some((other, _)) =
            hosts.find(|(other, taken)| other != site && taken.eq_ignore_ascii_case(host))
        {
            return Err(Failure::usage(format!("{host} is the host of {other}"))
                .remedy("give each site its own host"));
        }
        new_host::complete(self, host, directory, cluster)
    }
}

/// The removal of a site that does not answer makes nothing worse.
fn check_third_site(site: &SiteName, cluster: &ClusterSnapshot) -> Result<(), Failure> {
    let voters = || cluster.nodes.iter().filter(|node| node.voter);
    let sites: BTreeSet<&String> = voters().map(|node| &node.site).collect();
    if sites.len() == 3 && voters().any(|node| node.site == site.as_str() && node.reachable) {
        let message =
            format!("without {site} two sites are left, and the loss of either would end the majority");
        return Err(Failure::refused("two_sites", message).remedy(format!(
            "add another site first, or accept that: primacy site remove {site} --allow-two-sites"
        )));
    }
    Ok(())
}
