//! Collects the gates of all nodes, and [chooses](primacy_rules::upkeep::sentinel_gate) those that clients of Sentinel are given.

use super::SiteServices;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use primacy_config::{GateConfig, SentinelPrimary, SentinelSection};
use primacy_core::state::evacuated;
use primacy_core::{Address, CollectOrdered, GroupName, NodeId, SiteName};
use primacy_rules::decide::standby_confirmation;
use primacy_rules::upkeep::sentinel_gate::{self, GateOffer};
use primacy_runtime::{Task, interval, now, sleep, spawn, timeout, watch};
use primacy_sentinel::{NamedGate, NamedGates};
use primacy_wire::v1;
use primacy_wire::v1::site_client::SiteClient;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const EVERY: Duration = Duration::from_millis(250);
/// A node is gone when two questions in a row fail or take so long.
const ANSWER_WITHIN: Duration = Duration::from_millis(1_500);
/// A gate does not serve when its node has not heard the primary for longer than a failover takes.
const PRIMARY_HEARD_WITHIN: Duration = Duration::from_secs(10);

/// The gates of each node, this one included.
pub(super) type GateOffers = Mutex<BTreeMap<NodeId, BTreeMap<GateKey, GateOffer>>>;
/// A group, and whether the clients of its gate speak TLS.
type GateKey = (GroupName, bool);

/// The gates that this node names, for as long as this lives.
pub struct GateNaming {
    /// The gates for clients without TLS.
    pub plain: watch::Receiver<NamedGates>,
    /// The gates for clients with TLS.
    pub tls: watch::Receiver<NamedGates>,
    _task: Task<()>,
}

impl SiteServices {
    /// Returns when every node was asked once.
    pub fn name_gates(self: Arc<Self>) -> BoxFuture<'static, GateNaming> {
        Box::pin(async move {
            self.note_own_gates(Duration::ZERO);
            join_all(self.nodes_to_ask().into_iter().map(|(id, site)| self.clone().ask_for_offers(id, site)))
                .await;
            let [(to_plain, plain), (to_tls, tls)] = self.choose_gates().map(watch::channel);
            GateNaming { plain, tls, _task: spawn(self.follow_offers([to_plain, to_tls])) }
        })
    }

    /// The answer to another node.
    pub fn sentinel_gates(&self) -> v1::SentinelGates {
        let offers = self.gate_offers.lock();
        let gates = offers.get(&self.me).into_iter().flatten().map(|((group, _), gate)| v1::SentinelGate {
            group: group.to_string(),
            address: gate.address.to_string(),
            lends_certificate: gate.lends_certificate,
            serves_for_ms: gate.serves_for.map(|time| time.as_millis() as u64),
        });
        v1::SentinelGates { gates: gates.collect() }
    }

    /// Whether all standbys of a group have just confirmed its primary to this node.
    pub fn is_primary_confirmed(&self, group: &GroupName) -> bool {
        let until = self.cluster_view.with_own_answers(&self.consensus, group, |group, answers| {
            let is_switching = group.transition.as_ref().is_some_and(|t| t.phase.refuses_writes());
            standby_confirmation::until(group, answers).filter(|_| !is_switching)
        });
        until.flatten().is_some_and(|until| now() < until) && self.may_rely_on_standbys()
    }

    /// Gives the nodes the time to name other gates than those of this node, which is leaving.
    pub(super) async fn withdraw_gates(&self) {
        if self.naming_section().is_some() {
            self.note_own_gates(Duration::ZERO);
            sleep(2 * EVERY + self.config.cluster.timings.rtt).await;
        }
    }

    async fn follow_offers(self: Arc<Self>, named: [watch::Sender<NamedGates>; 2]) {
        let (mut ticks, mut asking) = (interval(EVERY), BTreeMap::<NodeId, Task<()>>::new());
        let (mut last, mut reloads) = (now(), self.latest.clone());
        loop {
            ticks.tick().await;
            let names_gates = self.naming_section().is_some();
            self.note_own_gates(now().since(std::mem::replace(&mut last, now())));
            let nodes = self.nodes_to_ask();
            self.gate_offers.lock().retain(|id, _| *id == self.me || nodes.contains_key(id));
            asking.retain(|_, question| !question.is_finished());
            for (id, site) in nodes {
                asking.entry(id).or_insert_with(|| spawn(self.clone().ask_for_offers(id, site)));
            }
            for (named, chosen) in named.iter().zip(self.choose_gates()) {
                named.send_if_modified(|named| std::mem::replace(named, chosen.clone()) != chosen);
            }
            // Without a gate to name, only a reload gives this loop work.
            if !names_gates && named.iter().all(|named| named.borrow().is_empty()) {
                let Ok(()) = reloads.changed().await else { return };
                last = now();
            }
        }
    }

    /// `[sentinel]`, if this node names gates. A reload changes that.
    fn naming_section(&self) -> Option<&SentinelSection> {
        let names_gates = self.latest().sentinel.as_ref()?.primary == SentinelPrimary::Gate;
        self.config.sentinel.as_ref().filter(|_| names_gates)
    }

    fn nodes_to_ask(&self) -> BTreeMap<NodeId, SiteName> {
        let nodes = self.naming_section().into_iter().flat_map(|_| self.consensus.membership().nodes);
        nodes.filter(|(id, _)| *id != self.me).map(|(id, node)| (id, node.site)).collect_ordered()
    }

    /// For clients without TLS, and with it. They get a gate of the other kind if the group has none of theirs.
    fn choose_gates(&self) -> [NamedGates; 2] {
        let (offers, mut groups) = (self.gate_offers.lock().clone(), BTreeMap::<_, Vec<_>>::new());
        for ((group, _), gate) in offers.values().flatten() {
            groups.entry(group).or_default().push(gate);
        }
        self.consensus.read(|state| {
            let evacuated = evacuated::sites(state);
            [false, true].map(|tls| {
                let chosen = groups.iter().filter_map(|(&name, gates)| {
                    let members = state.groups.get(name).map_or(&[][..], |group| &group.spec.members);
                    let alike: Vec<_> =
                        gates.iter().copied().filter(|gate| gate.address.tls == tls).collect();
                    let gate = sentinel_gate::choose(
                        if alike.is_empty() { gates } else { &alike },
                        members,
                        &evacuated,
                    )?;
                    let reaches_tls_servers = gate.address.tls && !gate.lends_certificate;
                    Some((name.clone(), NamedGate { address: gate.address.clone(), reaches_tls_servers }))
                });
                Arc::new(chosen.collect_ordered())
            })
        })
    }

    /// Offers the first gate of each kind that clients can reach. `passed` is the time since the last call.
    fn note_own_gates(&self, passed: Duration) {
        let (config, mut own) = (self.latest(), BTreeMap::new());
        let before = self.gate_offers.lock().get(&self.me).cloned().unwrap_or_default();
        for gate in config.gates.iter().rev().filter(|gate| gate.kafka.is_none() && gate.cluster.is_none()) {
            let Some(sentinel) = self.naming_section() else { break };
            let Some(address) = gate.reached_at(&sentinel.announce) else { continue };
            let was_frozen = passed > 2 * ANSWER_WITHIN;
            let serves = !was_frozen && self.gate_serves(gate, sentinel);
            for tls in [false, true].into_iter().filter(|tls| gate.admits(*tls)) {
                let key = (gate.group.clone(), tls);
                let so_far = before.get(&key).and_then(|offer| offer.serves_for).unwrap_or_default();
                let serves_for = if serves { so_far + passed } else { Duration::ZERO };
                let offer = GateOffer {
                    node: self.me,
                    site: self.config.node.site.clone(),
                    address: Address { tls, ..address.clone() },
                    lends_certificate: gate.lends_certificate(),
                    serves_for: (!self.cluster_view.is_leaving()).then_some(serves_for),
                };
                own.insert(key, offer);
            }
        }
        self.gate_offers.lock().insert(self.me, own);
    }

    fn gate_serves(&self, gate: &GateConfig, sentinel: &SentinelSection) -> bool {
        let heard_at = self.cluster_view.with_own_answers(&self.consensus, &gate.group, |group, answers| {
            let primary = group.primary.as_ref().filter(|_| gate.unusable_for(&group.spec).is_none())?;
            answers(&primary.member).map(|(at, _)| at)
        });
        let is_in_touch = self.consensus.staleness().is_some_and(|age| age <= sentinel.stale_max);
        heard_at.flatten().is_some_and(|at| now().since(at) <= PRIMARY_HEARD_WITHIN)
            && (is_in_touch || self.is_primary_confirmed(&gate.group))
    }

    async fn ask_for_offers(self: Arc<Self>, node: NodeId, site: SiteName) {
        let offer = |gate: v1::SentinelGate| -> Option<(GateKey, GateOffer)> {
            let (address, serves_for) =
                (gate.address.parse::<Address>().ok()?, gate.serves_for_ms.map(Duration::from_millis));
            Some((
                (gate.group.parse().ok()?, address.tls),
                GateOffer {
                    node,
                    site: site.clone(),
                    address,
                    lends_certificate: gate.lends_certificate,
                    serves_for,
                },
            ))
        };
        for _ in 0..2 {
            let Some(mut client) = self.channel_to(node).map(SiteClient::new) else { break };
            if let Ok(Ok(told)) = timeout(ANSWER_WITHIN, client.list_sentinel_gates(v1::Nothing {})).await {
                let offers = told.into_inner().gates.into_iter().filter_map(offer).collect_ordered();
                self.gate_offers.lock().insert(node, offers);
                return;
            }
        }
        for gate in self.gate_offers.lock().entry(node).or_default().values_mut() {
            gate.serves_for = None;
        }
    }
}
