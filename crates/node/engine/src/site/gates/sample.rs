//! Reads the counters of this node's gates once a second, for the status and the time series.

use super::cluster;
use super::cluster_peers::{self, ClusterPeers};
use super::entrance::{Entrance, Relay};
use super::intake::Intake;
use crate::observe::Neighbours;
use crate::site::SiteServices;
use primacy_config::NodeConfig;
use primacy_runtime::interval;
use primacy_wire::v1;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Runs until it is dropped.
pub(crate) async fn sample_gates(services: Arc<SiteServices>, neighbours: Arc<Neighbours>) {
    let (mut ticks, mut last) = (interval(Duration::from_secs(1)), BTreeMap::new());
    let (mut noted, mut peers) = ([None, None], ClusterPeers::default());
    loop {
        ticks.tick().await;
        let gates = services.gates.all().into_iter().filter(|gate| !gate.is_spare()).map(|gate| {
            let stats = gate.stats();
            let (before, intake) = last.entry(gate.config.listen).or_insert((stats, Intake::default()));
            let before = std::mem::replace(before, stats);
            let primary = services.consensus.read(|state| {
                let group = state.groups.get(gate.group()).filter(|group| !group.spec.is_kafka())?;
                Some(group.primary_member()?.address.authority())
            });
            // A gate that is opened anew counts from 0.
            let held_us = stats.held_us_total.saturating_sub(before.held_us_total);
            v1::GateStatus {
                group: gate.group().to_string(),
                node_id: services.me.0,
                listen: gate.config.listen.to_string(),
                address: address(&services.latest(), &gate),
                open: !gate.is_closed(),
                lost: gate.is_lost(),
                offer: cluster_peers::offer(&services, &gate),
                refused_commits: match &*gate.relay() {
                    Relay::Kafka(gate) => gate.refused_commits().1,
                    Relay::Unknown | Relay::Tcp(_) | Relay::Redis(_) => Vec::new(),
                },
                obstacle: intake.obstacle(&gate, primary, before, stats).into(),
                connections: stats.open as u64,
                latency_us: held_us.checked_div(stats.holds_total.saturating_sub(before.holds_total)),
            }
        });
        neighbours.gates.note(services.me, gates.collect());
        peers.follow(&services, &neighbours);
        let ignored = services.gates.all().iter().find_map(|gate| ignored_commands(gate));
        let problems = [("standby_commands", ignored), ("gate", cluster::problem(&services))];
        for ((key, problem), noted) in problems.into_iter().zip(&mut noted) {
            if problem != *noted {
                if let Some(problem) = &problem {
                    tracing::warn!("{problem}");
                }
                neighbours.note_file_problem(key, problem.clone());
                *noted = problem;
            }
        }
    }
}

/// None for a gate on loopback, if the node is reached from other hosts.
fn address(node: &NodeConfig, entrance: &Entrance) -> Option<v1::GateAddress> {
    let gate = entrance.latest(node);
    let address = gate.reached_at(&node.node.advertise.parse().ok()?)?.authority();
    let site = node.node.site.to_string();
    Some(v1::GateAddress { address, site, admits_tls: gate.admits(true), admits_plain: gate.admits(false) })
}

/// Only a server knows its commands, so neither `primacy check` nor a reload can refuse these names.
fn ignored_commands(entrance: &Entrance) -> Option<String> {
    let names = match &*entrance.relay() {
        Relay::Redis(gate) => gate.ignored_commands(),
        Relay::Unknown | Relay::Tcp(_) | Relay::Kafka(_) => return None,
    };
    (!names.is_empty()).then(|| {
        format!(
            "no standby answers {} for the gate at {}: a command must exist, be read-only, and have no cursor; \
             correct standby_commands in node.toml and reload",
            names.join(", "),
            entrance.config.listen
        )
    })
}
