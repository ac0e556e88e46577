//! The gates of this node: where each leads, and what its replies wait for.
//!
//! A gate is open only while the group serves: it is closed from the start of a transition until the new
//! primary accepts writes. A gate needs a lease if it is the only fence, as for endpoints and Kafka. A gate
//! that holds replies needs a lease, or the confirmations of all standbys. A Redis gate that passes replies at
//! once needs neither: the fence quorum protects it, and a failure of the coordinator nodes must not stop clients.

mod bypasses;
mod clients;
mod cluster;
mod cluster_peers;
mod copy;
mod entrance;
mod intake;
mod kafka;
mod kafka_peers;
mod kafka_scope;
mod redis;
mod sample;
mod stalls;
mod standbys;
mod tls;
mod tracker;
mod trial;

use super::drain::wait;
use super::{Intent, SiteServices, intent};
use crate::StartError;
use crate::start_error::listen;
pub use clients::ClientFilter;
pub(crate) use entrance::Entrance;
use entrance::{Listeners, Relay};
use metrics::gauge;
use parking_lot::Mutex;
use primacy_config::NodeConfig;
use primacy_core::{CollectOrdered, Group, GroupKind, GroupName, Moment, Phase};
use primacy_redis_gate::Stage;
use primacy_relay::Upstream;
pub(crate) use sample::sample_gates;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use tracker::Trackers;

/// How often a process without the proof of its address closes the connections that wait at its gates.
const REFUSE_EVERY: std::time::Duration = std::time::Duration::from_millis(100);

/// The gates of a node.
#[derive(Default)]
pub(crate) struct Gates {
    entrances: Mutex<BTreeMap<GroupName, Vec<Arc<Entrance>>>>,
    trackers: Trackers,
    bypasses: bypasses::Bypasses,
    kafka_holds: kafka::Holds,
}

impl SiteServices {
    /// Ends the wait of the clients whose gates have no group, once this node has caught up after its start.
    pub(crate) async fn close_gates_without_group(self: Arc<Self>) {
        wait(redis::WAIT_MAX, || self.consensus.staleness().is_some()).await;
        let mut groups: Vec<_> = self.gates.entrances.lock().keys().cloned().collect();
        self.consensus.read(|state| groups.retain(|name| !state.groups.contains_key(name)));
        self.note_gates_changed(groups);
        self.refuse_clients_until_reached().await;
    }

    /// A process that may be a copy opens no gate. Its clients must not wait in the queues of the ports for ever.
    async fn refuse_clients_until_reached(&self) {
        while primacy_runtime::timeout(REFUSE_EVERY, self.consensus.reached()).await.is_err() {
            for listener in self.gates.all().iter().flat_map(|gate| gate.listeners().into_values()) {
                while listener.take_queued().is_some() {}
            }
        }
    }
}

impl Gates {
    /// Opens the gates of `node` that are not open yet. Returns their groups, and the gates that it does not have.
    ///
    /// # Errors
    /// An address cannot be bound. Nothing has changed then.
    pub(crate) async fn replace(
        &self,
        node: &NodeConfig,
        execution: primacy_core::Execution,
    ) -> Result<(Vec<GroupName>, Vec<Arc<Entrance>>), StartError> {
        let (kept, removed): (Vec<_>, Vec<_>) = self
            .all()
            .into_iter()
            .partition(|open| node.gates.iter().any(|gate| gate.is_same_gate(&open.config)));
        let new =
            || node.gates.iter().filter(|gate| !kept.iter().any(|open| gate.is_same_gate(&open.config)));
        let mut listeners: Listeners = removed.iter().flat_map(|gate| gate.listeners()).collect_ordered();
        let addresses: Vec<_> =
            new().flat_map(|gate| gate.further_addresses().chain([gate.listen])).collect();
        for address in addresses {
            if let Entry::Vacant(place) = listeners.entry(address) {
                place.insert(Arc::new(listen("gate.listen", address).await?));
            }
        }
        if execution.is_dry() {
            return Ok((new().map(|gate| gate.group.clone()).collect(), removed));
        }
        let opened = new().map(|gate| cluster::open(gate, &listeners)).collect::<Result<Vec<_>, _>>()?;
        let groups = opened.iter().flatten().map(|gate| gate.group().clone()).collect();
        for gate in opened.into_iter().flatten() {
            self.entrances.lock().entry(gate.group().clone()).or_default().push(Arc::new(gate));
        }
        Ok((groups, removed))
    }

    pub(super) fn all(&self) -> Vec<Arc<Entrance>> {
        self.entrances.lock().values().flatten().cloned().collect()
    }

    fn of(&self, group: &GroupName) -> Vec<Arc<Entrance>> {
        self.entrances.lock().get(group).cloned().unwrap_or_default()
    }

    pub(super) fn remove(&self, gates: &[Arc<Entrance>]) {
        let mut entrances = self.entrances.lock();
        entrances.retain(|_, of_group| {
            of_group.retain(|open| !gates.iter().any(|gate| Arc::ptr_eq(gate, open)));
            !of_group.is_empty()
        });
        for gate in gates.iter().filter(|gate| gate.has_metrics()) {
            gate.record();
            let labels = gate.labels();
            gauge!("primacy_gate_connections", &labels).set(0.0);
            gauge!("primacy_gate_shared_connections", &labels).set(0.0);
            gauge!("primacy_gate_held_bytes", &labels).set(0.0);
            gauge!("primacy_gate_lost", &labels).set(0.0);
        }
    }

    /// Whether this node has a gate of that group.
    pub(crate) fn has(&self, group: &GroupName) -> bool {
        self.entrances.lock().contains_key(group)
    }

    /// Records the metrics of the gates.
    pub(crate) fn record(&self) {
        self.all().iter().filter(|entrance| entrance.has_metrics()).for_each(|entrance| entrance.record());
    }

    /// Closes the gates of a removed group.
    pub(super) fn close(&self, group: &GroupName) {
        for entrance in self.of(group) {
            entrance.close();
        }
        self.kafka_holds.lock().remove(group);
        self.forget_tracker(group);
    }

    /// Whether anything may still pass through the group's gates on this node.
    pub(super) fn are_open(&self, group: &GroupName) -> bool {
        !self.of(group).iter().all(|entrance| entrance.is_closed())
    }

    /// When a Kafka gate of that group last passed a request that changes settings.
    pub(super) fn settings_changed_at(&self, group: &GroupName) -> Option<Moment> {
        self.of(group).iter().filter_map(|entrance| entrance.settings_changed_at()).max()
    }

    /// When the first clients of a gate of that group stop waiting for its upstream.
    pub(super) fn waits_until(&self, group: &GroupName, at: Moment) -> Option<Moment> {
        self.of(group).iter().filter_map(|entrance| entrance.waits_until(at)).min()
    }

    /// Makes the gates of a group match its state. Returns whether they lead to a primary.
    pub(super) fn follow(
        &self,
        services: &Arc<SiteServices>,
        name: &GroupName,
        group: &Group,
        at: Moment,
    ) -> bool {
        let entrances = self.of(name);
        if entrances.is_empty() {
            self.forget_tracker(name);
            return false;
        }
        if !group.spec.holds_replies() {
            self.forget_held(name);
        } else if intent(group) == Intent::Unplanned {
            self.stop_following(name);
        }
        let (upstream, node) = (endpoint(services, group, at), services.latest());
        let mut leads = false;
        for entrance in entrances {
            if entrance.is_ended() || entrance.is_unusable(group, &node) {
                entrance.close();
                continue;
            }
            entrance.fit(group, services, upstream.as_ref(), at);
            match &*entrance.relay() {
                Relay::Unknown => {}
                Relay::Redis(gate) => {
                    let route = self.route(services, group, at);
                    gate.lead(route.as_ref());
                    leads |= route.is_some_and(|route| matches!(route.stage, Stage::Open(_)));
                }
                Relay::Kafka(gate) if entrance.is_draining() && intent(group) != Intent::Unplanned => {
                    gate.pause();
                }
                Relay::Kafka(gate) => {
                    leads |= kafka::follow(gate, &entrance.latest(&node), services, group, at);
                }
                Relay::Tcp(gate) => {
                    gate.lead(upstream.as_ref());
                    leads |= upstream.is_some();
                }
            }
        }
        leads
    }
}

/// Where the gates of a group of endpoints lead now.
fn endpoint(services: &SiteServices, group: &Group, at: Moment) -> Option<Upstream> {
    let is_opening = group.transition.as_ref().is_some_and(|t| t.phase == Phase::Redirect);
    let serves = group.spec.kind == GroupKind::Endpoint && intent(group) == Intent::None && !is_opening;
    let epoch = group.primary.as_ref().filter(|_| serves)?.epoch;
    let until = services.leases.until(&group.spec.name, epoch, at)?;
    Some(Upstream { epoch, target: group.primary_member()?.address.clone(), until })
}
