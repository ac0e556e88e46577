//! Asks every other node about itself, once a second.
//!
//! The questions keep the connections between all nodes open. So neither an election nor a failover waits for a
//! handshake.

use super::gate_table::GateTable;
use super::node_records::NodeRecords;
use crate::peers::Peers;
use futures::future::join_all;
use parking_lot::Mutex;
use primacy_config::NodeConfig;
use primacy_consensus::{Consensus, Peer};
use primacy_core::view::NODE_SILENCE_MAX;
use primacy_core::{CollectOrdered, Moment, NodeId, SiteName};
use primacy_rules::report::record::{ClusterTimes, SiteDelay, Trend};
use primacy_runtime::{addresses_of, blocking, interval, now, timeout};
use primacy_wire::refusal::RETIRED_NODE;
use primacy_wire::v1::site_client::SiteClient;
use primacy_wire::{Refusal, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(1);
/// The hosts of the nodes are looked up in one round of so many.
const ROUNDS_PER_LOOKUP: u64 = 10;

/// What this node knows about the nodes.
pub struct Neighbours {
    config: Arc<NodeConfig>,
    /// The addresses of the nodes.
    pub hosts: Arc<NodeHosts>,
    /// What each node has last said about its gates.
    pub gates: GateTable,
    /// What each node has last said about past faults.
    pub records: NodeRecords,
    known: Mutex<NodeReports>,
    /// Notified when another node says that this one has left the cluster for good.
    pub(crate) retired: tokio::sync::Notify,
}

#[derive(Default)]
struct NodeReports {
    /// The last answer of each other node, and its time.
    facts: BTreeMap<NodeId, (v1::NodeFacts, Moment)>,
    /// Since when each of them has answered without a gap.
    answers_since: BTreeMap<NodeId, Moment>,
    unreached: Vec<u64>,
    round_trips: BTreeMap<SiteName, Trend>,
    watched_until: Option<Moment>,
    tls_problem: Option<String>,
    revoked_certificates: Option<v1::RevokedCertificates>,
    file_problems: BTreeMap<&'static str, String>,
    server_error: Option<String>,
    /// The last runs of this node's hooks.
    hooks: Vec<v1::HookStatus>,
}

/// The addresses of the other nodes' hosts.
#[derive(Default)]
pub struct NodeHosts(Mutex<BTreeSet<IpAddr>>);

impl NodeHosts {
    /// Whether a node has this address.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.lock().contains(&address)
    }
}

impl Neighbours {
    pub(crate) fn new(config: Arc<NodeConfig>) -> Neighbours {
        Neighbours {
            config,
            hosts: Arc::default(),
            gates: GateTable::default(),
            records: NodeRecords::default(),
            known: Mutex::default(),
            retired: tokio::sync::Notify::new(),
        }
    }

    /// Notes the last runs of this node's hooks, for the other nodes.
    pub(crate) fn note_hooks(&self, hooks: Vec<v1::HookStatus>) {
        self.known.lock().hooks = hooks;
    }

    /// The timings, and the round trips that the nodes have measured.
    pub fn times(&self) -> ClusterTimes {
        let delay = |delay: v1::SiteDelay| {
            let round_trip = Duration::from_micros(delay.round_trip_us);
            Some(SiteDelay { from: delay.from.parse().ok()?, to: delay.to.parse().ok()?, round_trip })
        };
        let delays = self.facts().into_values().flat_map(|facts| facts.delays).filter_map(delay).collect();
        ClusterTimes { timings: self.config.cluster.timings, site: self.config.node.site.clone(), delays }
    }

    /// The longest round trip that this node has measured.
    pub(crate) fn round_trip_max(&self) -> Option<Duration> {
        self.known.lock().round_trips.values().map(|trend| Duration::from_micros(trend.us())).max()
    }

    /// The other nodes that listen for clients of Sentinel.
    pub fn sentinels(&self) -> Vec<primacy_sentinel::Node> {
        let one = |(id, (facts, at)): (&NodeId, &(v1::NodeFacts, Moment))| {
            Some(primacy_sentinel::Node {
                id: *id,
                address: facts.sentinel.as_ref()?.parse().ok()?,
                silence: now().since(*at),
            })
        };
        self.known.lock().facts.iter().filter_map(one).collect()
    }

    /// Notes why this node does not use its files. Returns whether that is news.
    pub(crate) fn note_tls_problem(&self, problem: Option<String>) -> bool {
        let mut known = self.known.lock();
        let before = std::mem::replace(&mut known.tls_problem, problem);
        before != known.tls_problem
    }

    /// Notes the hashes of the revoked certificates that this node knows of.
    pub(crate) fn note_revoked_certificates(&self, hashes: Vec<u32>) {
        self.known.lock().revoked_certificates = Some(v1::RevokedCertificates { hashes });
    }

    /// Notes why a file is not in force, or that it is.
    pub fn note_file_problem(&self, file: &'static str, problem: Option<String>) {
        let problems = &mut self.known.lock().file_problems;
        problems.remove(file);
        problems.extend(problem.map(|problem| (file, problem)));
    }

    /// Notes why the last start of the server on this host has failed, or that it has not.
    pub(crate) fn note_server_error(&self, error: Option<String>) {
        self.known.lock().server_error = error;
    }

    /// What this node says about itself.
    pub fn own_facts(&self) -> v1::NodeFacts {
        let tls = self.config.tls.as_ref();
        let delay = |(to, trend): (&SiteName, &Trend)| v1::SiteDelay {
            from: self.config.node.site.to_string(),
            to: to.to_string(),
            round_trip_us: trend.us(),
            trend: trend.word().to_owned(),
        };
        let known = self.known.lock();
        let delays = known.round_trips.iter().map(delay).collect();
        v1::NodeFacts {
            delays,
            tls: tls.map_or("off", |tls| tls.mode.word()).to_owned(),
            certificate_ends_us: tls.map(|tls| tls.present.ends_at().0),
            revoked_certificates: known.revoked_certificates.clone(),
            tls_problem: known.tls_problem.clone(),
            sentinel: self.config.sentinel.as_ref().map(|sentinel| sentinel.announce.to_string()),
            config_file: self.config.file.as_ref().map(|file| file.display().to_string()),
            knows_sentinel_name: true,
            knows_producer_tags: true,
            knows_unreached_nodes: true,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            hooks: known.hooks.clone(),
            gates: Vec::new(),
            records: None,
            retired_nodes: Vec::new(),
            unreached_nodes: known.unreached.clone(),
            server_error: known.server_error.clone(),
            file_problems: known.file_problems.values().cloned().collect(),
        }
    }

    /// When each other node last answered.
    pub fn answered_at(&self) -> BTreeMap<NodeId, Moment> {
        self.known.lock().facts.iter().map(|(id, (_, at))| (*id, *at)).collect_ordered()
    }

    /// The pairs of running nodes of which the first does not reach the second.
    pub(crate) fn cut_lines(&self) -> BTreeSet<(NodeId, NodeId)> {
        let known = self.known.lock();
        // The others need a moment to find a node that has just come back.
        let is_steady = |node: &NodeId, at: Moment| {
            *node == self.config.node.id
                || known.answers_since.get(node).is_some_and(|since| at.since(*since) > NODE_SILENCE_MAX)
        };
        let lines = known.facts.iter().flat_map(|(from, (facts, at))| {
            facts
                .unreached_nodes
                .iter()
                .map(|to| (*from, NodeId(*to)))
                .filter(|(from, to)| is_steady(from, *at) && is_steady(to, *at))
        });
        // The others take a while to miss a node that has ended.
        let runs_elsewhere = |missed: &NodeId| {
            let answered_at = known.facts.get(missed).map_or_default(|(_, at)| *at);
            known.facts.iter().any(|(other, (facts, at))| {
                is_steady(other, *at)
                    && at.since(answered_at) > 2 * NODE_SILENCE_MAX
                    && !facts.unreached_nodes.contains(&missed.0)
            })
        };
        let own = known.unreached.iter().copied().map(NodeId).filter(runs_elsewhere);
        lines.chain(own.map(|missed| (self.config.node.id, missed))).collect_ordered()
    }

    /// Until when another node knows that no unwatched time is missing from the journal.
    pub(crate) fn watched_until(&self) -> Option<Moment> {
        self.known.lock().watched_until
    }

    /// The runs of all nodes' hooks, by group.
    pub fn hook_runs(&self) -> BTreeMap<String, Vec<v1::HookStatus>> {
        let mut runs = BTreeMap::<_, Vec<_>>::new();
        for run in self.facts().into_values().flat_map(|facts| facts.hooks) {
            runs.entry(run.group.clone()).or_default().push(run);
        }
        runs
    }

    /// What each node has last said about itself, this one included.
    pub fn facts(&self) -> BTreeMap<NodeId, v1::NodeFacts> {
        let mut facts: BTreeMap<_, _> =
            self.known.lock().facts.iter().map(|(id, (facts, _))| (*id, facts.clone())).collect_ordered();
        facts.insert(self.config.node.id, self.own_facts());
        facts
    }

    /// Asks until it is dropped.
    pub(crate) async fn run(self: Arc<Self>, consensus: Consensus, peers: Arc<Peers>) {
        let (mut ticks, mut looked_up) = (interval(EVERY), 0);
        let (me, this) = (self.config.node.id, self.clone());
        let _listing = primacy_runtime::spawn(async move {
            this.records.list_files(me, this.config.node.data_dir.clone()).await;
        });
        for round in 0..u64::MAX {
            ticks.tick().await;
            let nodes = consensus.membership().nodes;
            self.known.lock().facts.retain(|id, _| nodes.contains_key(id));
            self.known.lock().round_trips.retain(|site, _| nodes.values().any(|node| node.site == *site));
            self.records.retain(|id| *id == me || nodes.contains_key(id));
            let others = nodes.into_iter().filter(|(id, _)| *id != self.config.node.id);
            let others: Vec<Peer> =
                others.map(|(id, node)| Peer { id, site: node.site, address: node.address }).collect();
            if round.is_multiple_of(ROUNDS_PER_LOOKUP) || others.len() != looked_up {
                looked_up = others.len();
                // A name service that hangs must not delay the questions.
                primacy_runtime::spawn(look_up(self.hosts.clone(), others.clone())).detach();
            }
            join_all(others.iter().map(|peer| self.ask(&consensus, &peers, peer))).await;
            self.note_unreached(&others);
        }
    }

    fn note_unreached(&self, others: &[Peer]) {
        let NodeReports { facts, answers_since, unreached, .. } = &mut *self.known.lock();
        let answers = |id: &NodeId| facts.get(id).is_some_and(|(_, at)| now().since(*at) <= NODE_SILENCE_MAX);
        answers_since.retain(|id, _| answers(id));
        *unreached = others.iter().filter(|peer| !answers(&peer.id)).map(|peer| peer.id.0).collect();
    }

    async fn ask(&self, consensus: &Consensus, peers: &Peers, peer: &Peer) {
        let Some(channel) = peers.channel(&peer.address) else { return };
        let mut client = SiteClient::new(channel);
        let asked = now();
        let ping = async { (client.ping(v1::Nothing {}).await, now()) };
        let both = async { tokio::join!(ping, consensus.open_link(peer)).0 };
        let Ok((mut answer, at)) = timeout(EVERY, both).await else { return };
        let is_retired = match &mut answer {
            Ok(facts) => {
                std::mem::take(&mut facts.get_mut().retired_nodes).contains(&self.config.node.id.original().0)
            }
            Err(status) => {
                matches!(Refusal::from_status(status), Some(Refusal::Rule { code, .. }) if code == RETIRED_NODE)
            }
        };
        // A node that hears its leader stays: the address of a lost node may belong to another cluster by now.
        if is_retired && consensus.staleness().is_none_or(|age| age > self.config.cluster.timings.lease_ttl) {
            self.retired.notify_one();
        }
        let Ok(mut facts) = answer.map(tonic::Response::into_inner) else { return };
        consensus.meet(peer.id, &facts);
        self.gates.note(peer.id, std::mem::take(&mut facts.gates));
        let watched_ago_us = facts.records.as_ref().and_then(|records| records.watched_ago_us);
        self.records.note(peer.id, facts.records.take().unwrap_or_default());
        let mut known = self.known.lock();
        known.watched_until =
            known.watched_until.max(watched_ago_us.and_then(|us| asked.0.checked_sub(us)).map(Moment));
        let before = known.facts.insert(peer.id, (facts, at));
        known.answers_since.entry(peer.id).or_insert(at);
        // An answer after a silence has also paid for a connection.
        if before.is_some_and(|(_, before)| at.since(before) < 2 * EVERY) {
            let trend = known.round_trips.entry(peer.site.clone()).or_default();
            trend.add(at.since(asked).as_micros() as u64);
            metrics::gauge!("primacy_site_delay_seconds", "site" => peer.site.to_string())
                .set(trend.us() as f64 / 1e6);
        }
    }
}

async fn look_up(hosts: Arc<NodeHosts>, peers: Vec<Peer>) {
    let addresses = peers.into_iter().filter_map(|peer| peer.address.parse::<primacy_core::Address>().ok());
    if let Ok(found) = blocking(|| addresses.flat_map(|at| addresses_of(&at.host, at.port)).collect()).await {
        *hosts.0.lock() = found;
    }
}
