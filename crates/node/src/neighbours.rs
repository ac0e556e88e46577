//! Asks every other node about itself, once a second.
//!
//! The questions keep the connections between all nodes open. So neither an election nor a failover waits for a
//! handshake.

use crate::serve::Shared;
use crate::trend::Trend;
use futures::future::join_all;
use parking_lot::Mutex;
use primacy_consensus::Peer;
use primacy_core::{Moment, NodeId, SiteName};
use primacy_runtime::{addresses_of, blocking, interval, now, timeout};
use primacy_wire::v1;
use primacy_wire::v1::site_client::SiteClient;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(1);
/// The hosts of the nodes are looked up in one round of so many.
const ROUNDS_PER_LOOKUP: u64 = 10;

/// What this node knows about the nodes.
#[derive(Default)]
pub(crate) struct Neighbours(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// The last answer of each other node, and its time.
    facts: BTreeMap<NodeId, (v1::NodeFacts, Moment)>,
    round_trips: BTreeMap<SiteName, Trend>,
    hosts: BTreeSet<IpAddr>,
    tls_problem: Option<String>,
}

impl Neighbours {
    /// Whether a node runs at this address.
    pub(crate) fn is_host(&self, address: IpAddr) -> bool {
        self.0.lock().hosts.contains(&address)
    }

    /// The other nodes that listen for clients of Sentinel.
    pub(crate) fn sentinels(&self) -> Vec<primacy_sentinel::Node> {
        let one = |(id, (facts, at)): (&NodeId, &(v1::NodeFacts, Moment))| {
            Some(primacy_sentinel::Node {
                id: *id,
                address: facts.sentinel.as_ref()?.parse().ok()?,
                silence: now().since(*at),
            })
        };
        self.0.lock().facts.iter().filter_map(one).collect()
    }

    /// Notes why this node does not use its files. Returns whether that is news.
    pub(crate) fn note_tls_problem(&self, problem: Option<String>) -> bool {
        let mut known = self.0.lock();
        let before = std::mem::replace(&mut known.tls_problem, problem);
        before != known.tls_problem
    }
}

impl Shared {
    /// What this node says about itself.
    pub(crate) fn own_facts(&self) -> v1::NodeFacts {
        let tls = self.config.tls.as_ref();
        let delay = |(to, trend): (&SiteName, &Trend)| v1::SiteDelay {
            from: self.config.node.site.to_string(),
            to: to.to_string(),
            round_trip_us: trend.us(),
            trend: trend.word().to_owned(),
        };
        let delays = self.neighbours.0.lock().round_trips.iter().map(delay).collect();
        v1::NodeFacts {
            delays,
            tls: tls.map_or("off", |tls| tls.mode.word()).to_owned(),
            certificate_ends_us: tls.map(|tls| tls.present.ends_at().0),
            tls_problem: self.neighbours.0.lock().tls_problem.clone(),
            sentinel: self.config.sentinel.as_ref().map(|sentinel| sentinel.announce.to_string()),
            knows_sentinel_name: true,
            knows_producer_tags: true,
            hooks: self.hooks.get(),
        }
    }

    /// The runs of all nodes' hooks, by group.
    pub(crate) fn hook_runs(&self) -> BTreeMap<String, Vec<v1::HookStatus>> {
        let mut runs = BTreeMap::<_, Vec<_>>::new();
        for run in self.facts().into_values().flat_map(|facts| facts.hooks) {
            runs.entry(run.group.clone()).or_default().push(run);
        }
        runs
    }

    /// What each node has last said about itself, this one included.
    pub(crate) fn facts(&self) -> BTreeMap<NodeId, v1::NodeFacts> {
        let mut facts: BTreeMap<_, _> =
            self.neighbours.0.lock().facts.iter().map(|(id, (facts, _))| (*id, facts.clone())).collect();
        facts.insert(self.me, self.own_facts());
        facts
    }
}

/// Asks until it is dropped.
pub(crate) async fn run(shared: Arc<Shared>) {
    let (mut ticks, mut looked_up) = (interval(EVERY), 0);
    for round in 0_u64.. {
        ticks.tick().await;
        let nodes = shared.consensus.membership().nodes;
        shared.neighbours.0.lock().facts.retain(|id, _| nodes.contains_key(id));
        shared
            .neighbours
            .0
            .lock()
            .round_trips
            .retain(|site, _| nodes.values().any(|node| node.site == *site));
        let others = nodes.into_iter().filter(|(id, _)| *id != shared.me);
        let others: Vec<Peer> =
            others.map(|(id, node)| Peer { id, site: node.site, address: node.address }).collect();
        if round.is_multiple_of(ROUNDS_PER_LOOKUP) || others.len() != looked_up {
            looked_up = others.len();
            // A name service that hangs must not delay the questions.
            primacy_runtime::spawn(look_up(shared.clone(), others.clone())).detach();
        }
        join_all(others.iter().map(|peer| ask(&shared, peer))).await;
        let are_known = shared.neighbours.0.lock().facts.values().all(|(facts, _)| facts.knows_producer_tags);
        shared.cluster_view.kafka.set_tags_producers(are_known);
    }
}

async fn ask(shared: &Shared, peer: &Peer) {
    let Some(channel) = shared.peers.channel(&peer.address) else { return };
    let mut client = SiteClient::new(channel);
    let asked = now();
    let ping = async { (client.ping(v1::Nothing {}).await, now()) };
    let both = async { tokio::join!(ping, shared.consensus.open_link(peer)).0 };
    if let Ok((Ok(facts), at)) = timeout(EVERY, both).await {
        let mut known = shared.neighbours.0.lock();
        // An answer after a silence has also paid for a connection.
        if known
            .facts
            .insert(peer.id, (facts.into_inner(), at))
            .is_some_and(|(_, before)| at.since(before) < 2 * EVERY)
        {
            let trend = known.round_trips.entry(peer.site.clone()).or_default();
            trend.add(at.since(asked).as_micros() as u64);
            metrics::gauge!("primacy_site_delay_seconds", "site" => peer.site.to_string())
                .set(trend.us() as f64 / 1e6);
        }
    }
}

async fn look_up(shared: Arc<Shared>, peers: Vec<Peer>) {
    let addresses = peers.into_iter().filter_map(|peer| peer.address.parse::<primacy_core::Address>().ok());
    if let Ok(hosts) = blocking(|| addresses.flat_map(|at| addresses_of(&at.host, at.port)).collect()).await {
        shared.neighbours.0.lock().hosts = hosts;
    }
}
