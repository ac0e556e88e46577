//! The latency of a client at a site far from the primary, through the gate at its own site. The peer is a
//! direct connection from there to the primary, which takes one round trip and waits for no copy.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join;
use primacy_testbed::{Node, http};
use primacy_wan::Wan;

use super::{holder, start};
use crate::fault::{FailoverSystem, PrimacyDeployment, RTT, options_over, over_a_wan, site_of};
use crate::figure::{Figure, Goal};
use crate::plan::Plan;
use crate::progress;

const PEER: &str = "a direct connection";
const PATIENCE: Duration = Duration::from_secs(5);
/// The first commands open the connections behind the gate, and do not count.
const WARM_UP: u32 = 3;

/// Measures reads and writes.
pub(crate) fn figures(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    over_a_wan(async |wan| measure(binary, plan.benchmark.far, &wan).await)
}

async fn measure(binary: &Path, count: u32, wan: &Wan) -> Result<Vec<Figure>> {
    progress!("far-gate: starting a deployment with durability local and one with durability site");
    let mut options = options_over(binary, wan, &[]);
    options.cluster.gates.push(options.group.clone());
    options.cluster.gate_lines = vec![String::new(), "reads = \"session\"".to_owned()];
    let (mut local, mut site) =
        Box::pin(try_join(PrimacyDeployment::start_with(options), start(binary, wan, "site"))).await?;

    let primary = local.ready().await?;
    let far = far_nodes(&local, &primary).next().context("there is no far node")?;
    let direct = pairs(wan, far, local.deployment.group.member(&primary)?.address(), count).await?;
    let mut figures = session_reads(wan, far, count * 5, direct.get_ms).await?;

    let primary = site.ready().await?;
    let holder = holder(&site).await?;
    let third = far_nodes(&site, &primary).find(|node| node.id() != holder);
    let writes = [
        ("far.set_local", "local", far, 55.0),
        ("far.set_site", "site, gate beside the remote copy", site.deployment.cluster.node(holder)?, 55.0),
        ("far.set_site_third", "site, gate at a third site", third.context("there is no third site")?, 80.0),
    ];
    for (name, setting, node, goal_ms) in writes {
        let gate = node.gates().next().context("there is no gate")?;
        let set_ms = at_site(wan, node, gate, move |client| repeat(count, |n| client.set(n))).await?;
        let title = format!("SET, {} ms from the primary, {setting}", RTT.as_millis());
        let figure = Figure::of(name, title, "ms", set_ms, Goal::MedianAtMost(goal_ms))?;
        figures.push(figure.beside(PEER, direct.set_ms.clone()));
    }
    Ok(figures)
}

fn far_nodes<'a>(ours: &'a PrimacyDeployment, primary: &str) -> impl Iterator<Item = &'a Node> + use<'a> {
    let site = site_of(primary).to_owned();
    ours.deployment.cluster.nodes().iter().filter(move |node| node.site() != site)
}

async fn session_reads(wan: &Wan, node: &Node, count: u32, direct_ms: Vec<f64>) -> Result<Vec<Figure>> {
    let gate = node.gates().nth(1).context("there is no gate with session reads")?;
    let get_ms = pairs(wan, node, gate, count).await?.get_ms;
    // The gate has had no other client.
    let metrics = http::get(node.http(), "/metrics", PATIENCE).await?.body;
    let local = http::reads_by_standby(&metrics, gate) as f64;
    let share = 100.0 * local / f64::from(WARM_UP + count);
    let title = format!("GET right after SET, {} ms from the primary, session", RTT.as_millis());
    let of_share = format!("{title}: answered by the standby");
    Ok(vec![
        Figure::of("far.get", title, "ms", get_ms, Goal::MedianAtMost(0.5))?.beside(PEER, direct_ms),
        Figure::of("far.get_local", of_share, "%", vec![share], Goal::MedianAtLeast(99.0))?,
    ])
}

/// The latencies of a SET and of the GET that follows it.
struct Pairs {
    set_ms: Vec<f64>,
    get_ms: Vec<f64>,
}

async fn pairs(wan: &Wan, beside: &Node, address: &str, count: u32) -> Result<Pairs> {
    let work = move |client: &mut Client| repeat(count, |n| Ok((client.set(n)?, client.get(n)?)));
    let (set_ms, get_ms) = at_site(wan, beside, address, work).await?.into_iter().unzip();
    Ok(Pairs { set_ms, get_ms })
}

fn repeat<T>(count: u32, once: impl FnMut(u32) -> Result<T>) -> Result<Vec<T>> {
    let mut all: Vec<T> = (0..WARM_UP + count).map(once).collect::<Result<_>>()?;
    Ok(all.split_off(WARM_UP as usize))
}

/// Runs `work` with a connection from the host of a node to `address`.
async fn at_site<T: Send + 'static>(
    wan: &Wan,
    beside: &Node,
    address: &str,
    work: impl FnOnce(&mut Client) -> Result<T> + Send + 'static,
) -> Result<T> {
    let (host, server) =
        (wan.host(beside.site())?.clone(), redis::Client::open(format!("redis://{address}"))?);
    let run = move || {
        let connection = server.get_connection_with_timeout(PATIENCE)?;
        connection.set_read_timeout(Some(PATIENCE))?;
        work(&mut Client(connection))
    };
    tokio::task::spawn_blocking(move || host.enter(run)).await??
}

/// Each command returns its latency in milliseconds.
struct Client(redis::Connection);

impl Client {
    fn set(&mut self, value: u32) -> Result<f64> {
        let began = Instant::now();
        redis::cmd("SET").arg("far").arg(value).exec(&mut self.0)?;
        Ok(began.elapsed().as_secs_f64() * 1_000.0)
    }

    fn get(&mut self, expected: u32) -> Result<f64> {
        let began = Instant::now();
        let value: Option<u32> = redis::cmd("GET").arg("far").query(&mut self.0)?;
        let took = began.elapsed();
        ensure!(value == Some(expected), "GET returned {value:?} after SET of {expected}");
        Ok(took.as_secs_f64() * 1_000.0)
    }
}
