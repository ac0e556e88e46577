//! The cost of a gate, compared with a direct connection to the same server, which has the same
//! replicas and the same witness. A second comparison is HAProxy in front of that server, which checks
//! no lease and holds no reply.
//!
//! Many clients with a pipeline measure the throughput. One client without a pipeline measures the added
//! latency, because the latency of many clients in a closed loop only reflects their throughput.

pub(crate) mod haproxy;
pub(crate) mod sharing;
pub(crate) mod tls;
mod turns;
mod twemproxy;

use std::path::Path;

use anyhow::Result;

use crate::fault::{FailoverSystem, PrimacyDeployment, options_with_members, site_of};
use crate::figure::{Figure, Goal, median};
use crate::plan::{BenchmarkPlan, Plan};
use crate::progress;
use crate::redis_benchmark::{BenchmarkLoad, set};
use primacy_testbed::{DeploymentOptions, Haproxy};

/// The goals for one kind of replies.
struct GateGoals {
    durability: &'static str,
    throughput: &'static str,
    throughput_min: f64,
    /// None for replies that are held, which [`haproxy`] compares.
    beside_haproxy: Option<&'static str>,
    added: &'static str,
    added_us_max: f64,
}

const PROMISES: [GateGoals; 2] = [
    GateGoals {
        durability: "async",
        throughput: "gate.async_throughput",
        throughput_min: 0.9,
        beside_haproxy: Some("gate.async_beside_haproxy"),
        added: "gate.async_added_p50",
        added_us_max: 60.0,
    },
    GateGoals {
        durability: "local",
        throughput: "gate.local_throughput",
        throughput_min: 0.75,
        beside_haproxy: None,
        added: "gate.local_added_p50",
        added_us_max: 300.0,
    },
];

/// Measures both kinds of replies.
pub(crate) async fn figures(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for promise in PROMISES {
        figures.extend(measure(binary, &promise, plan.benchmark).await?);
    }
    Ok(figures)
}

/// Only one standby, because on a small machine every further one takes CPU time from the measurement on both
/// sides.
fn small(binary: &Path, settings: &[&str]) -> DeploymentOptions {
    options_with_members(binary, 2, settings)
}

/// The measurements over one path to the server.
struct RouteSamples {
    address: String,
    per_second: Vec<f64>,
    p50_us: Vec<f64>,
    p50_of_50_us: Vec<f64>,
}

impl RouteSamples {
    fn new(address: &str) -> Self {
        RouteSamples { address: address.to_owned(), per_second: vec![], p50_us: vec![], p50_of_50_us: vec![] }
    }

    async fn measure(&mut self, plan: BenchmarkPlan) -> Result<()> {
        let address = &self.address;
        let many = BenchmarkLoad { clients: 50, pipeline: 16, requests: plan.pipelined };
        self.per_second.push(set(None, address, many).await?.per_second);
        let one = BenchmarkLoad { clients: 1, pipeline: 1, requests: plan.single };
        self.p50_us.push(set(None, address, one).await?.p50_us);
        let plain = BenchmarkLoad { clients: 50, pipeline: 1, requests: plan.single * 4 };
        self.p50_of_50_us.push(set(None, address, plain).await?.p50_us);
        Ok(())
    }
}

async fn measure(binary: &Path, promise: &GateGoals, plan: BenchmarkPlan) -> Result<Vec<Figure>> {
    let GateGoals { durability, .. } = promise;
    progress!("gate: starting a deployment with durability {durability}");
    let setting = format!("durability = {durability:?}");
    let mut ours = PrimacyDeployment::start_with(small(binary, &[&setting])).await?;
    let primary = ours.ready().await?;
    let direct = ours.deployment.group.member(&primary)?.address().to_owned();
    let haproxy = Haproxy::start(&direct).await?;
    let mut ways = [ours.gate_at(site_of(&primary))?, &direct, haproxy.address()].map(RouteSamples::new);
    for round in 0..plan.rounds {
        // Each path comes first in turn.
        for turn in 0..ways.len() {
            ways[(round + turn) % 3].measure(plan).await?;
        }
        let last = |values: &[f64]| values.last().copied().unwrap_or_default();
        let [by_gate, by_itself, by_haproxy] = ways
            .each_ref()
            .map(|way| format!("{:.0}/s and {:.0} us", last(&way.per_second), last(&way.p50_us)));
        progress!("gate, {durability}: {by_gate}, directly {by_itself}, HAProxy {by_haproxy}");
    }
    let [by_gate, by_itself, by_haproxy] = ways;
    let added =
        |gate: &[f64], direct: &[f64]| gate.iter().zip(direct).map(|(g, d)| g - d).collect::<Vec<_>>();
    let mut figures = Vec::new();
    if let Some(name) = promise.beside_haproxy {
        let title = format!("gate, {durability}, and HAProxy: SET/s, 50 clients, pipeline 16");
        let figure = Figure::of(name, title, "1/s", by_gate.per_second.clone(), Goal::RatioAtLeast(1.0))?;
        figures.push(figure.beside("HAProxy", by_haproxy.per_second));
    }
    let title = format!("gate, {durability}: SET/s, 50 clients, pipeline 16");
    let goal = Goal::RatioAtLeast(promise.throughput_min);
    let throughput = Figure::of(promise.throughput, title, "1/s", by_gate.per_second, goal)?;
    figures.push(throughput.compared_with("a direct connection", by_itself.per_second)?);

    let title = format!("gate, {durability}: added latency (p50), one client");
    let note = format!(
        "median of a direct connection {:.0} us; added with 50 clients and no pipeline {:.0} us",
        median(&by_itself.p50_us),
        median(&added(&by_gate.p50_of_50_us, &by_itself.p50_of_50_us))
    );
    let goal = Goal::MedianAtMost(promise.added_us_max);
    let latency = Figure::of(promise.added, title, "us", added(&by_gate.p50_us, &by_itself.p50_us), goal)?;
    figures.push(
        latency.compared_with("HAProxy", added(&by_haproxy.p50_us, &by_itself.p50_us))?.with_note(note),
    );
    Ok(figures)
}
