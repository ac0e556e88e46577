//! The throughput of a gate with default settings, compared with HAProxy and twemproxy in front of the same server.
//! Neither checks a lease or holds a reply.

use std::path::Path;

use anyhow::{Context, Result};
use primacy_testbed::Haproxy;

use super::small;
use super::turns::{PathSamples, Turns, all_figures};
use super::twemproxy::Twemproxy;
use crate::fault::{FailoverSystem, PrimacyDeployment, site_of};
use crate::figure::{Figure, Goal};
use crate::plan::{BenchmarkPlan, Plan};
use crate::progress;
use crate::redis_benchmark::{BenchmarkLoad, Request};

const EMBEDDING_BYTES: u32 = 4 << 10;

/// One load, and its figures.
struct Row {
    title: &'static str,
    request: Request,
    load: BenchmarkLoad,
    /// The goal for the rate, as a multiple of HAProxy's.
    haproxy_min: f64,
    /// The figures beside HAProxy, and beside twemproxy.
    names: [&'static str; 2],
}

/// Measures each load over all paths.
pub(crate) async fn figures(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    progress!("gate-haproxy: starting a deployment");
    let mut ours = PrimacyDeployment::start_with(small(binary, &[])).await?;
    let primary = ours.ready().await?;
    let (server, node) = (ours.deployment.group.member(&primary)?, ours.node_at(site_of(&primary))?);
    let (haproxy, twemproxy) =
        (Haproxy::start(server.address()).await?, Twemproxy::start(server.address()).await?);
    let gate = node.gates().next().context("a gate is missing")?;
    let turns = Turns { from: None, node, server, rounds: plan.benchmark.rounds, beside: None };
    let mut loads = Vec::new();
    for row in rows(plan.benchmark) {
        let measured = rates(turns, [gate, haproxy.address(), &twemproxy.address], &row).await;
        loads.push(measured.context(row.title));
    }
    loads.push(work_of_the_primary(turns, gate, many(plan.benchmark)).await);
    all_figures(loads)
}

pub(super) fn many(plan: BenchmarkPlan) -> BenchmarkLoad {
    BenchmarkLoad { clients: 50, pipeline: 1, requests: plan.single * 2 }
}

/// SET comes first, so that GET finds the keys.
fn rows(plan: BenchmarkPlan) -> [Row; 8] {
    let many = many(plan);
    let pipelined = BenchmarkLoad { pipeline: 16, requests: plan.pipelined, ..many };
    let one = BenchmarkLoad { clients: 1, requests: plan.single / 5, ..many };
    let large = BenchmarkLoad { requests: plan.single, ..many };
    [
        Row {
            title: "SET, 50 clients, pipeline 16",
            request: Request::SET,
            load: pipelined,
            haproxy_min: 1.2,
            names: ["gate.set_pipelined", "gate.set_pipelined_twemproxy"],
        },
        Row {
            title: "GET, 50 clients, pipeline 16",
            request: Request::GET,
            load: pipelined,
            haproxy_min: 1.2,
            names: ["gate.get_pipelined", "gate.get_pipelined_twemproxy"],
        },
        Row {
            title: "SET, 50 clients",
            request: Request::SET,
            load: many,
            haproxy_min: 1.2,
            names: ["gate.set", "gate.set_twemproxy"],
        },
        Row {
            title: "GET, 50 clients",
            request: Request::GET,
            load: many,
            haproxy_min: 1.5,
            names: ["gate.get", "gate.get_twemproxy"],
        },
        Row {
            title: "SET, one client",
            request: Request::SET,
            load: one,
            haproxy_min: 1.0,
            names: ["gate.set_alone", "gate.set_alone_twemproxy"],
        },
        Row {
            title: "GET, one client",
            request: Request::GET,
            load: one,
            haproxy_min: 1.0,
            names: ["gate.get_alone", "gate.get_alone_twemproxy"],
        },
        Row {
            title: "SET of 4 KiB, 50 clients",
            request: Request::Set { value_bytes: EMBEDDING_BYTES },
            load: large,
            haproxy_min: 1.0,
            names: ["gate.set_4k", "gate.set_4k_twemproxy"],
        },
        Row {
            title: "GET of 4 KiB, 50 clients",
            request: Request::Get { value_bytes: EMBEDDING_BYTES },
            load: large,
            haproxy_min: 1.0,
            names: ["gate.get_4k", "gate.get_4k_twemproxy"],
        },
    ]
}

async fn rates(turns: Turns<'_>, paths: [&str; 3], row: &Row) -> Result<Vec<Figure>> {
    let Row { title, request, load, haproxy_min, names } = *row;
    progress!("gate-haproxy: {title}");
    let [gate, haproxy, twemproxy] = turns.measure(paths, request, load).await?;
    let figure = |name, of: &str, ours: &PathSamples, goal| {
        Figure::of(name, format!("{of}: {title}"), "1/s", ours.per_second.clone(), Goal::RatioAtLeast(goal))
    };
    let noted = figure(names[0], "default gate", &gate, haproxy_min)?.with_note(gate.note());
    Ok(vec![
        noted.beside("HAProxy", haproxy.per_second),
        figure(names[1], "default gate", &gate, haproxy_min.min(1.0))?
            .beside("twemproxy", twemproxy.per_second),
    ])
}

async fn work_of_the_primary(turns: Turns<'_>, gate: &str, load: BenchmarkLoad) -> Result<Vec<Figure>> {
    let [gate, direct] = turns.measure([gate, turns.server.address()], Request::SET, load).await?;
    let title = "default gate: CPU time of the primary for a SET, 50 clients";
    let figure = Figure::of("gate.set_primary_cpu", title, "us", gate.server_cpu_us, Goal::RatioAtMost(0.7))?;
    Ok(vec![figure.beside("direct clients", direct.server_cpu_us)])
}
