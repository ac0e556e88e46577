//! The hosts of `primacy init`: which site each is at, and which have data.

use crate::exit::Failure;
use primacy_core::{Address, SiteName};
use std::collections::BTreeSet;

/// The hosts, in the order of their node ids.
#[derive(Debug, Default)]
pub(super) struct Layout(pub(super) Vec<Host>);

#[derive(Debug)]
pub(super) struct Host {
    /// The name of its directory: the site, or such as `east-2` for the second host of a site.
    pub(super) name: SiteName,
    pub(super) site: SiteName,
    /// The address of its node.
    pub(super) at: Address,
    /// The name of its member in each group.
    pub(super) member: String,
    pub(super) is_arbiter: bool,
}

impl Layout {
    /// Refuses a layout that would not survive the loss of each site.
    pub(super) fn new(
        sites: &[(SiteName, Address)],
        arbiter: Option<&(SiteName, Option<Address>)>,
    ) -> Result<Layout, Failure> {
        let added = arbiter.and_then(|(site, at)| Some((site.clone(), at.clone()?)));
        let added = added.filter(|added| !sites.contains(added));
        let mut hosts = Vec::<Host>::new();
        for (site, at) in sites.iter().cloned().chain(added) {
            let before = hosts.iter().filter(|host| host.site == site).count();
            let name = if before == 0 { Ok(site.clone()) } else { format!("{site}-{}", before + 1).parse() };
            let name = name.ok().zip(('a'..='z').nth(before));
            let (name, letter) = name.ok_or_else(|| {
                Failure::usage(format!("{site} has too many hosts, or too long a name"))
                    .remedy("name it less often, or shorter")
            })?;
            let is_arbiter = arbiter.is_some_and(|(arbiter, _)| *arbiter == site);
            hosts.push(Host { name, member: format!("{site}-{letter}"), site, at, is_arbiter });
        }
        let layout = Layout(hosts);
        arbiter.map_or(Ok(()), |(site, _)| layout.check_arbiter(site))?;
        layout.check_majority()?;
        layout.check_directories().map(|()| layout)
    }

    /// The hosts with servers and gates.
    pub(super) fn with_data(&self) -> impl Iterator<Item = &Host> {
        self.0.iter().filter(|host| !host.is_arbiter)
    }

    /// The first host of each site with data.
    pub(super) fn data_sites(&self) -> impl Iterator<Item = &Host> {
        self.with_data().filter(|host| host.name == host.site)
    }

    pub(super) fn has_second_hosts(&self) -> bool {
        self.0.iter().any(|host| host.name != host.site)
    }

    fn count(&self, site: &SiteName) -> usize {
        self.0.iter().filter(|host| host.site == *site).count()
    }

    fn check_arbiter(&self, site: &SiteName) -> Result<(), Failure> {
        match self.count(site) {
            0 => Err(Failure::usage(format!("--sites has no site {site}"))
                .remedy(format!("name one of them, or give the arbiter its host: --arbiter {site}=HOST"))),
            1 => Ok(()),
            _ => Err(Failure::usage(format!("the arbiter {site} has several hosts"))
                .remedy("give the arbiter a site of its own, with one host")),
        }
    }

    fn check_majority(&self) -> Result<(), Failure> {
        let (sites, addresses): (BTreeSet<_>, BTreeSet<_>) =
            self.0.iter().map(|host| (&host.site, &host.at)).unzip();
        let failure = Failure::usage("a majority must survive the loss of a site");
        if sites.len() < 3 || addresses.len() < self.0.len() {
            return Err(failure.remedy(
                "name three different sites or more, each with its own host; beside two data centres, a small machine \
                 suffices: --arbiter SITE=HOST",
            ));
        }
        sites.into_iter().find(|site| 2 * self.count(site) >= self.0.len()).map_or(Ok(()), |site| {
            Err(failure
                .remedy(format!("give {site} fewer than half of the hosts, as with two in each data centre")))
        })
    }

    fn check_directories(&self) -> Result<(), Failure> {
        let mut names = BTreeSet::from(["admin"]);
        self.0.iter().find(|host| !names.insert(host.name.as_str())).map_or(Ok(()), |host| {
            let owner = if host.name.as_str() == "admin" { "the authority" } else { "another host" };
            Err(Failure::usage(format!("the directory {} is for {owner}", host.name))
                .remedy("give that site another name"))
        })
    }
}
