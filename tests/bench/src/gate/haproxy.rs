//! The throughput of a gate with default settings, and of one that relays bytes, compared with HAProxy in front
//! of the same server. HAProxy reads no command, checks no lease and holds no reply.

use std::path::Path;

use anyhow::Result;
use primacy_testbed::Haproxy;

use super::small;
use crate::fault::{FailoverSystem, PrimacyDeployment, site_of};
use crate::figure::{Figure, Goal};
use crate::plan::Plan;
use crate::progress;
use crate::redis_benchmark::{BenchmarkLoad, run};

const CLIENTS: u32 = 50;
const GOAL: Goal = Goal::RatioAtLeast(0.9);

/// The command, the pipeline, and the names of the figures of both gates. SET comes first, so that GET finds
/// the keys.
const LOADS: [(&str, u32, [&str; 2]); 4] = [
    ("SET", 16, ["gate.set_pipelined", "gate.bytes_set_pipelined"]),
    ("SET", 1, ["gate.set", "gate.bytes_set"]),
    ("GET", 16, ["gate.get_pipelined", "gate.bytes_get_pipelined"]),
    ("GET", 1, ["gate.get", "gate.bytes_get"]),
];

/// Measures each load over all three paths.
pub(crate) async fn figures(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    progress!("gate-haproxy: starting a deployment with two gates at each node");
    let mut options = small(binary, &[]);
    options.cluster.gates.push(options.group.clone());
    options.cluster.gate_lines = vec![String::new(), "relay = \"bytes\"".to_owned()];
    let mut ours = PrimacyDeployment::start_with(options).await?;
    let primary = ours.ready().await?;
    let haproxy = Haproxy::start(ours.deployment.group.member(&primary)?.address()).await?;
    let paths: Vec<&str> = ours.node_at(site_of(&primary))?.gates().chain([haproxy.address()]).collect();
    let mut figures = Vec::new();
    for (command, pipeline, names) in LOADS {
        let count = if pipeline == 1 { plan.benchmark.single * 3 } else { plan.benchmark.pipelined };
        let requests = BenchmarkLoad { clients: CLIENTS, pipeline, requests: count };
        let mut rates = [vec![], vec![], vec![]];
        for round in 0..plan.rate_rounds {
            // Each path comes first in turn.
            for path in (0..paths.len()).map(|turn| (round + turn) % paths.len()) {
                rates[path].push(run(None, paths[path], command, requests).await?.per_second);
            }
        }
        let [commands, bytes, peer] = rates;
        let load = format!("{command}/s, {CLIENTS} clients, pipeline {pipeline}");
        progress!("{load}: gate {commands:.0?}, relaying bytes {bytes:.0?}, HAProxy {peer:.0?}");
        for (name, gate, ours) in [(names[0], "default gate", commands), (names[1], "byte relay", bytes)] {
            let figure = Figure::of(name, format!("{gate}: {load}"), "1/s", ours, GOAL)?;
            figures.push(figure.beside("HAProxy", peer.clone()));
        }
    }
    Ok(figures)
}
