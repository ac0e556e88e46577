//! Replies that wait for another site (`durability = "site"`), with distant sites: the latency beyond a round
//! trip, and the throughput.
//!
//! The clients are at the primary's site and use the gate there. The throughput cannot exceed the number of
//! clients divided by the round-trip time, nor the throughput of a gate that waits for no other site.

pub(crate) mod disk;
pub(crate) mod far;

use std::path::Path;

use anyhow::{Context, Result};
use futures::future::try_join;
use primacy_testbed::{Host, wait_for};
use primacy_wan::Wan;

use crate::fault::{
    FailoverSystem, PrimacyDeployment, RTT, SETTLE_DEADLINE, options_over, over_a_wan, site_of,
};
use crate::figure::{Figure, Goal};
use crate::plan::Plan;
use crate::progress;
use crate::redis_benchmark::{BenchmarkLoad, set};

const FEW: u32 = 32;
const MANY: u32 = 512;
/// The largest latency beyond the round trip, in milliseconds.
const ADDED_MAX: f64 = 3.0;

/// Measures latency and throughput.
pub(crate) fn figures(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    over_a_wan(async |wan| measure(binary, plan, &wan).await)
}

async fn measure(binary: &Path, plan: &Plan, wan: &Wan) -> Result<Vec<Figure>> {
    progress!("site: starting a deployment with durability site and one with durability local");
    let (mut far, mut plain) =
        Box::pin(try_join(start(binary, wan, "site"), start(binary, wan, "local"))).await?;
    holder(&far).await?;
    let (far, plain) = (Gate::of(&mut far, wan).await?, Gate::of(&mut plain, wan).await?);
    let few = BenchmarkLoad { clients: FEW, pipeline: 1, requests: FEW * plan.benchmark.far };
    let many = BenchmarkLoad { clients: MANY, pipeline: 1, requests: MANY * plan.benchmark.far * 2 };
    let possible = f64::from(MANY) / RTT.as_secs_f64();
    let (mut p50_ms, mut ours, mut peer) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..plan.benchmark.rounds {
        let p50_us = set(Some(&far.host), &far.address, few).await?.p50_us;
        let of_far = set(Some(&far.host), &far.address, many).await?.per_second;
        let of_plain = set(Some(&plain.host), &plain.address, many).await?.per_second;
        progress!("site: p50 {:.1} ms, {of_far:.0}/s, plain {of_plain:.0}/s", p50_us / 1_000.0);
        p50_ms.push(p50_us / 1_000.0);
        ours.push(of_far);
        peer.push(of_plain.min(possible));
    }
    let rtt_ms = RTT.as_secs_f64() * 1_000.0;
    let p50 = format!("gate, site, {rtt_ms} ms apart: p50 of {FEW} clients");
    let rate = format!("gate, site, {rtt_ms} ms apart: SET/s of {MANY} clients");
    Ok(vec![
        Figure::of("site.p50", p50, "ms", p50_ms, Goal::MedianAtMost(rtt_ms + ADDED_MAX))?,
        Figure::of("site.throughput", rate, "1/s", ours, Goal::RatioAtLeast(0.8))?
            .compared_with("clients/RTT or a plain gate", peer)?,
    ])
}

async fn start(binary: &Path, wan: &Wan, durability: &str) -> Result<PrimacyDeployment> {
    let setting = format!("durability = {durability:?}");
    PrimacyDeployment::start_with(options_over(binary, wan, &[&setting])).await
}

/// Waits for the remote copy, and returns the id of its node.
async fn holder(ours: &PrimacyDeployment) -> Result<u64> {
    wait_for("another site to hold the stream", SETTLE_DEADLINE, async || {
        let fence = ours.deployment.fence().await?;
        fence["holder_node"].as_u64().with_context(|| fence.to_string())
    })
    .await
}

/// The gate at the primary's site, and the host there. Clients on that host need no network between hosts.
struct Gate {
    host: Host,
    address: String,
}

impl Gate {
    async fn of(ours: &mut PrimacyDeployment, wan: &Wan) -> Result<Self> {
        let primary = ours.ready().await?;
        let site = site_of(&primary);
        Ok(Self { host: wan.host(site)?.clone(), address: ours.gate_at(site)?.to_owned() })
    }
}
