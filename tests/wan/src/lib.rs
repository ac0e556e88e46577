//! Several sites on one machine, with a network between them that can be slow and can fail.
//!
//! The problem: the effects of long distances and of partitions show only over a network that has delays and
//! can fail in one direction, and many kernels lack `tc netem`. The idea: each host is a network namespace
//! with one TUN device. A thread of this process carries the packets between the devices. It delays, drops or
//! rejects them as a test wants.
//!
//! The test itself has a host too, the *lab*. It reaches all hosts without delay, whatever is cut, because
//! the checks of a test must not suffer from its faults. [`Wan::run`] runs a test in the lab: its
//! connections, tasks, threads and command lines are there. Whatever the test starts with a [`Host`] is at
//! that host.
//!
//! This crate must not know what runs at the hosts.

mod device;
mod link;
mod loopback;
mod network;
mod packet;
mod router;

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};

pub use link::{Traffic, WanLink};
pub use network::Verdict;
pub use packet::{Header, Tcp};

use network::{Filter, Network, Place, SiteIndex};
use router::Router;

use device::create_host;
use primacy_testbed::Host;

/// The host of the test itself.
const LAB: &str = "lab";
/// How long the end of a test waits for its tasks.
const END_PATIENCE: Duration = Duration::from_secs(2);

/// How a WAN is set up.
#[derive(Clone, Debug)]
pub struct WanOptions {
    /// The sites' names. Each has a host of the same name.
    pub sites: Vec<String>,
    /// Further hosts as `site/host`, such as `east/clients`. There is no delay between hosts of one site.
    pub hosts: Vec<String>,
    /// The link between any two different sites, in both directions.
    pub link: WanLink,
    /// The seed of jitter and loss.
    pub seed: u64,
}

impl WanOptions {
    /// The sites east, north and west with this round trip time between any two.
    pub fn with_rtt(rtt: Duration) -> Self {
        Self {
            sites: ["east", "north", "west"].map(str::to_owned).to_vec(),
            hosts: Vec::new(),
            link: WanLink::with_rtt(rtt),
            seed: 1,
        }
    }
}

/// Which packets a firewall rejects, see [`Wan::reject`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reject {
    /// New connections; open ones continue.
    NewConnections,
    /// Each segment: both ends of an open connection get a reset with the next one.
    Everything,
}

/// Sites connected by a network. Cheap to clone. Dropping the last clone removes the network.
#[derive(Clone, Debug)]
pub struct Wan(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    // The router first: it must end before the networks that it connects.
    router: Router,
    /// The lab, then the sites.
    sites: Vec<String>,
    lab: Host,
    hosts: Vec<Host>,
}

impl Wan {
    /// Whether this process can create networks.
    ///
    /// # Errors
    /// When it cannot; the text says what is missing and how to get it.
    pub fn available() -> Result<(), String> {
        create_host("trial", Ipv4Addr::new(10, 77, 255, 1)).map(drop).map_err(|error| unavailable(&error))
    }

    /// Creates the networks of all hosts, and starts to carry packets between them.
    ///
    /// # Errors
    /// When this process may not create networks; the message says what is missing and how to get it.
    pub fn start(options: &WanOptions) -> Result<Self> {
        let sites: Vec<String> =
            std::iter::once(LAB.to_owned()).chain(options.sites.iter().cloned()).collect();
        let (mut places, mut hosts, mut devices) = (Vec::new(), Vec::new(), Vec::new());
        for name in sites.iter().chain(&options.hosts) {
            let site = site_index(&sites, site_of(name))?;
            ensure!(hosts.iter().all(|host: &Host| host.name() != name), "there are two hosts {name}");
            let number = 1 + places.iter().filter(|place: &&Place| place.site == site).count();
            let address = Ipv4Addr::new(10, 77, u8::try_from(site)?, u8::try_from(number)?);
            let (host, device) = create_host(name, address).map_err(|error| anyhow!(unavailable(&error)))?;
            places.push(Place { address, site });
            hosts.push(host);
            devices.push(device);
        }
        let router = Router::start(Network::new(places, sites.len(), options.seed), devices)?;
        let lab = hosts.remove(0);
        let wan = Self(Arc::new(Inner { router, sites, lab, hosts }));
        for (from, to) in wan.pairs() {
            wan.0.router.network().set_link(from, to, options.link.clone());
        }
        Ok(wan)
    }

    /// Runs a test in the lab of a new WAN, on a runtime of its own.
    ///
    /// # Errors
    /// As [`Wan::start`].
    ///
    /// # Panics
    /// When `test` panics.
    pub fn run<T: Send>(options: &WanOptions, test: impl AsyncFnOnce(Wan) -> T + Send) -> Result<T> {
        let wan = Self::start(options)?;
        let lab = wan.lab().clone();
        lab.enter(move || {
            let runtime =
                tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
            let result = runtime.block_on(test(wan));
            runtime.shutdown_timeout(END_PATIENCE);
            Ok(result)
        })?
    }

    /// The host of the test. It reaches all others without delay, and its links are never cut.
    pub fn lab(&self) -> &Host {
        &self.0.lab
    }

    /// A host: `east` is the main host of a site, `east/clients` a further one.
    pub fn host(&self, name: &str) -> Result<&Host> {
        self.0
            .hosts
            .iter()
            .find(|host| host.name() == name)
            .with_context(|| format!("there is no host {name}"))
    }

    /// All hosts but the lab.
    pub fn hosts(&self) -> &[Host] {
        &self.0.hosts
    }

    /// Sets the link between two sites, in both directions.
    pub fn set_link(&self, one: &str, other: &str, link: &WanLink) -> Result<()> {
        self.set_link_one_way(one, other, link)?;
        self.set_link_one_way(other, one, link)
    }

    /// Like [`Wan::set_link`], for one direction.
    pub fn set_link_one_way(&self, from: &str, to: &str, link: &WanLink) -> Result<()> {
        let (from, to) = (self.site(from)?, self.site(to)?);
        self.0.router.network().set_link(from, to, link.clone());
        Ok(())
    }

    /// Drops all packets between two sites, those on their way included.
    pub fn cut(&self, one: &str, other: &str) -> Result<()> {
        let (one, other) = (self.site(one)?, self.site(other)?);
        let mut network = self.0.router.network();
        network.cut(one, other);
        network.cut(other, one);
        Ok(())
    }

    /// Drops all packets of one direction.
    pub fn cut_one_way(&self, from: &str, to: &str) -> Result<()> {
        let (from, to) = (self.site(from)?, self.site(to)?);
        self.0.router.network().cut(from, to);
        Ok(())
    }

    /// Cuts a site off from all other sites, at once.
    pub fn isolate(&self, site: &str) -> Result<()> {
        let site = self.site(site)?;
        let mut network = self.0.router.network();
        for (from, to) in self.pairs().filter(|(from, to)| *from == site || *to == site) {
            network.cut(from, to);
        }
        Ok(())
    }

    /// Removes cuts and filters between two sites, in both directions.
    pub fn heal(&self, one: &str, other: &str) -> Result<()> {
        let (one, other) = (self.site(one)?, self.site(other)?);
        let mut network = self.0.router.network();
        network.heal(one, other);
        network.heal(other, one);
        Ok(())
    }

    /// Removes cuts and filters of one direction.
    pub fn heal_one_way(&self, from: &str, to: &str) -> Result<()> {
        let (from, to) = (self.site(from)?, self.site(to)?);
        self.0.router.network().heal(from, to);
        Ok(())
    }

    /// Removes all cuts and filters. Links keep their settings.
    pub fn heal_all(&self) {
        let mut network = self.0.router.network();
        for from in 1..self.0.sites.len() {
            for to in 1..self.0.sites.len() {
                network.heal(from, to);
            }
        }
    }

    /// Sets a firewall for packets from one site to another. It answers the sender with a reset. With
    /// [`Reject::Everything`] the target gets a reset too, so that both ends close the connection.
    ///
    /// It replaces an earlier firewall or filter of this direction.
    pub fn reject(&self, from: &str, to: &str, what: Reject) -> Result<()> {
        self.filter(from, to, move |header| match what {
            Reject::Everything => Verdict::RejectBoth,
            Reject::NewConnections if header.tcp.is_some_and(|tcp| tcp.opens()) => Verdict::Reject,
            Reject::NewConnections => Verdict::Pass,
        })
    }

    /// Calls `decide` for each packet from one site to another, or between the hosts of one site. `decide`
    /// must be quick, and must not use the WAN.
    ///
    /// It replaces an earlier firewall or filter of this direction.
    pub fn filter(
        &self,
        from: &str,
        to: &str,
        decide: impl Fn(&Header) -> Verdict + Send + Sync + 'static,
    ) -> Result<()> {
        let (from, to) = (self.site(from)?, self.site(to)?);
        let filter: Filter = Arc::new(decide);
        self.0.router.network().set_filter(from, to, Some(filter));
        Ok(())
    }

    /// The traffic from one site to another so far.
    pub fn traffic(&self, from: &str, to: &str) -> Result<Traffic> {
        let (from, to) = (self.site(from)?, self.site(to)?);
        Ok(self.0.router.network().traffic(from, to))
    }

    fn site(&self, name: &str) -> Result<SiteIndex> {
        ensure!(name != LAB, "the lab's network never fails");
        site_index(&self.0.sites, name)
    }

    /// All ordered pairs of different sites, without the lab.
    fn pairs(&self) -> impl Iterator<Item = (SiteIndex, SiteIndex)> + use<> {
        let sites = self.0.sites.len();
        (1..sites).flat_map(move |from| (1..sites).map(move |to| (from, to))).filter(|(from, to)| from != to)
    }
}

fn site_of(host: &str) -> &str {
    host.split_once('/').map_or(host, |(site, _)| site)
}

fn site_index(sites: &[String], name: &str) -> Result<SiteIndex> {
    sites.iter().position(|site| site == name).with_context(|| format!("there is no site {name}"))
}

fn unavailable(error: &anyhow::Error) -> String {
    format!(
        "cannot create the networks of the sites: {error:#}. This needs root, or the capabilities CAP_SYS_ADMIN and \
         CAP_NET_ADMIN, and the device /dev/net/tun (modprobe tun): run it as root, in a container with \
         --privileged, or leave out what needs a WAN"
    )
}
