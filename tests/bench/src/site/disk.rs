//! What `appendfsync always` costs the writers of distant sites, on this machine's disk and on one with slow syncs.

use std::path::Path;

use anyhow::Result;
use futures::future::try_join;
use primacy_testbed::{FaultPlan, Shim, Workdir};
use primacy_wan::Wan;

use super::{FEW, Gate, MANY, holder};
use crate::fault::{PrimacyDeployment, options_over, over_a_wan};
use crate::figure::{Figure, Goal};
use crate::plan::Plan;
use crate::redis_benchmark::{BenchmarkLoad, set};

/// A sync of a cloud's network disk takes from 1 to 3 ms.
const SLOW_SYNC_MS: u64 = 3;

/// Measures latency and throughput beside `appendfsync everysec`.
pub(crate) fn figures(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    over_a_wan(async |wan| measure(binary, plan, &wan).await)
}

async fn measure(binary: &Path, plan: &Plan, wan: &Wan) -> Result<Vec<Figure>> {
    let dir = Workdir::create()?;
    let disk = Shim::create(dir.path())?.plan("servers")?;
    let (mut always, mut everysec) =
        Box::pin(try_join(start(binary, wan, "always", &disk), start(binary, wan, "everysec", &disk)))
            .await?;
    let gates = [Gate::of(&mut always, wan).await?, Gate::of(&mut everysec, wan).await?];
    let few = BenchmarkLoad { clients: FEW, pipeline: 1, requests: FEW * plan.benchmark.far };
    let many = BenchmarkLoad { clients: MANY, pipeline: 1, requests: MANY * plan.benchmark.far };
    let mut figures = Vec::new();
    for (slower_ms, names) in
        [(0, ["disk.p50", "disk.throughput"]), (SLOW_SYNC_MS, ["disk.slow_p50", "disk.slow_throughput"])]
    {
        disk.set_sync_slower_ms(slower_ms)?;
        let (mut p50_ms, mut rates): ([Vec<f64>; 2], [Vec<f64>; 2]) = Default::default();
        for _ in 0..plan.benchmark.rounds {
            for (n, Gate { host, address }) in gates.iter().enumerate() {
                p50_ms[n].push(set(Some(host), address, few).await?.p50_us / 1_000.0);
                rates[n].push(set(Some(host), address, many).await?.per_second);
            }
        }
        let title = |what| format!("appendfsync always, each sync {slower_ms} ms slower: {what}");
        let ([ours, peer], latency) = (p50_ms, title(format!("p50 of {FEW} clients")));
        figures.push(
            Figure::of(names[0], latency, "ms", ours, Goal::RatioAtMost(1.2))?.beside("everysec", peer),
        );
        let ([ours, peer], rate) = (rates, title(format!("SET/s of {MANY} clients")));
        figures
            .push(Figure::of(names[1], rate, "1/s", ours, Goal::RatioAtLeast(0.8))?.beside("everysec", peer));
    }
    Ok(figures)
}

async fn start(binary: &Path, wan: &Wan, appendfsync: &str, disk: &FaultPlan) -> Result<PrimacyDeployment> {
    let mut options = options_over(binary, wan, &[]);
    options.member_lines = vec!["appendonly yes".to_owned(), format!("appendfsync {appendfsync}")];
    options.member_env = options.cluster.sites.iter().map(|site| (site.clone(), disk.env())).collect();
    let ours = PrimacyDeployment::start_with(options).await?;
    holder(&ours).await?;
    Ok(ours)
}
