//! The gates of this node to Redis Clusters.
//!
//! Such a gate has an [`Entrance`] for each of its ports, under the name that the shard of that number has or would have. So
//! a shard that is added or removed is like any group that is.

use super::Gates;
use super::entrance::{Entrance, Listeners, take_listener};
use crate::StartError;
use crate::site::SiteServices;
use parking_lot::Mutex;
use primacy_config::{GateConfig, Problem};
use primacy_core::{CollectOrdered, Group, GroupName, MemberSpec, Moment, Slots, State};
use primacy_redis::{Links, Server};
use primacy_redis_gate::{ClusterGate, ClusterGateOptions};
use std::sync::Arc;
use std::time::Duration;

/// Slots move one after the other, and a probe may fall between two.
const SETTLED_AFTER: Duration = Duration::from_secs(30);

/// What the entrance of a shard has besides.
pub(super) struct ShardPort {
    pub(super) cluster: Arc<ClusterGate>,
    pub(super) number: u16,
    /// The slots of its primary, and when they count as settled.
    slots: Mutex<(Option<Slots>, Moment)>,
}

/// The entrances of one `[[gate]]`.
pub(super) fn open(config: &GateConfig, listeners: &Listeners) -> Result<Vec<Entrance>, StartError> {
    let Some(of) = &config.cluster else { return Ok(vec![Entrance::open(config, listeners, None)?]) };
    let addresses = std::iter::once(of.listen).chain(config.further_addresses());
    let cluster = Arc::new(ClusterGate::spawn(
        addresses.map(|at| take_listener(listeners, at)).collect::<Result<_, _>>()?,
        ClusterGateOptions {
            name: of.name.to_string(),
            ports: of.ports.clone(),
            announce: of.announce.clone(),
        },
    ));
    let open = |number| {
        let shard = ShardPort { cluster: cluster.clone(), number, slots: Mutex::default() };
        Some(Entrance::open(&config.for_shard(number)?, listeners, Some(shard)))
    };
    (1..).map_while(open).collect()
}

impl Entrance {
    /// The gauges of a removed shard must return to 0.
    pub(super) fn has_metrics(&self) -> bool {
        !self.is_spare() || self.stats().accepted_total > 0
    }

    /// Whether the entrance is a port for a shard that may be added. A gate without any shard shows its first.
    pub(super) fn is_spare(&self) -> bool {
        self.shard.as_ref().is_some_and(|ShardPort { cluster, number, .. }| {
            let shards = cluster.shards();
            if shards.is_empty() { *number > 1 } else { !shards.contains(number) }
        })
    }
}

impl Gates {
    /// Tells the gates of the clusters among these groups their shards. Call it before they get a route.
    pub(in crate::site) fn set_shards<'a>(
        &self,
        links: &Links,
        state: &State,
        changed: impl Iterator<Item = &'a GroupName>,
    ) {
        let mut told = Vec::new();
        for entrance in changed.flat_map(|name| self.of(name)) {
            let (Some(shard), Some(of)) = (&entrance.shard, &entrance.config.cluster) else { continue };
            let members = |group: &Group| {
                let number =
                    Some(group.spec.shard()?.number).filter(|it| usize::from(*it) <= of.ports.len())?;
                let server =
                    |member: &MemberSpec| Server::new(links, &group.spec.name, &member.name, &member.address);
                Some((number, group.spec.members.iter().map(server).collect()))
            };
            if !told.contains(&Arc::as_ptr(&shard.cluster)) {
                told.push(Arc::as_ptr(&shard.cluster));
                shard.cluster.set_shards(state.shards_of(&of.name).filter_map(members).collect_ordered());
            }
        }
    }

    /// Takes in what this node's probes say of the slots of a shard. The caller must not hold the state.
    pub(super) fn note_slots(&self, services: &SiteServices, name: &GroupName, at: Moment) {
        for shard in self.of(name).iter().filter_map(|entrance| entrance.shard.as_ref()) {
            let status =
                services.cluster_view.with_own_answers(&services.consensus, name, |group, answers| {
                    answers(&group.primary.as_ref()?.member)?.1.condition.shard.clone()
                });
            let Some(status) = status.flatten() else { return };
            let (slots, settled_at) = &mut *shard.slots.lock();
            if slots.replace(status.slots.clone()).is_some_and(|before| before != status.slots)
                || !status.moves.is_empty()
            {
                *settled_at = at.after(SETTLED_AFTER);
            }
        }
    }

    /// A standby does not know that a key has moved on, and would answer that there is none.
    pub(super) fn are_slots_moving(&self, name: &GroupName, at: Moment) -> bool {
        self.of(name)
            .iter()
            .filter_map(|entrance| entrance.shard.as_ref())
            .any(|shard| at < shard.slots.lock().1)
    }
}

/// Why a gate of this node does not serve a shard of the cluster that it names.
pub(super) fn problem(services: &SiteServices) -> Option<String> {
    let node = services.latest();
    services.consensus.read(|state| {
        let mut shards = state.groups.values().map(|group| &group.spec).filter(|spec| spec.shard().is_some());
        let Problem { key, reason, remedy } = shards.find_map(|spec| {
            node.gates.iter().filter(|gate| gate.names(spec)).find_map(|gate| gate.unusable_for(spec))
        })?;
        Some(format!("{key}: {reason}; {remedy}, and reload this node"))
    })
}
