//! What TLS costs a gate: towards the servers, as `primacy init` writes it, and towards the clients too.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use primacy_testbed::deployment::printed_config;
use primacy_testbed::{Certificates, Cluster, RedisOptions, RedisServer, Workdir, ports, wait_for};

use super::haproxy::many;
use crate::fault::SETTLE_DEADLINE;
use crate::figure::{Figure, Goal};
use crate::fleet::cluster_options;
use crate::plan::Plan;
use crate::progress;
use crate::redis_benchmark::{BenchmarkLoad, Request, run};

const GROUP: &str = "features";

/// Three nodes, and a server at two of their sites.
struct Installation {
    /// The gate beside the primary.
    gate: String,
    _cluster: Cluster,
    _servers: Vec<RedisServer>,
    _dir: Workdir,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Servers {
    Plain,
    WithTls,
}

/// Measures each load over all three paths, in turns.
pub(crate) async fn figures(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    let (plain, tls) = (start(binary, Servers::Plain).await?, start(binary, Servers::WithTls).await?);
    let paths = [plain.gate.clone(), tls.gate.clone(), format!("rediss://{}", tls.gate)];
    let many = many(plan.benchmark);
    let pipelined = BenchmarkLoad { pipeline: 16, requests: plan.benchmark.pipelined, ..many };
    let mut figures = Vec::new();
    for (names, title, request, load) in [
        (["gate.set_tls_servers", "gate.set_tls"], "SET, 50 clients", Request::SET, many),
        (["gate.get_tls_servers", "gate.get_tls"], "GET, 50 clients", Request::GET, many),
        (["gate.pipelined_tls_servers", "gate.pipelined_tls"], "SET, pipeline 16", Request::SET, pipelined),
    ] {
        progress!("gate-tls: {title}");
        let mut rates: [Vec<f64>; 3] = Default::default();
        for round in 0..plan.benchmark.rounds {
            for path in (0..paths.len()).map(|turn| (round + turn) % paths.len()) {
                rates[path].push(run(None, &paths[path], request, load).await?.per_second);
            }
        }
        let [without, with @ ..] = rates;
        for ((name, with), whom) in names.into_iter().zip(with).zip(["servers", "servers and clients"]) {
            let title = format!("gate with TLS to {whom}: {title}");
            let figure = Figure::of(name, title, "1/s", with, Goal::RatioAtLeast(0.7))?;
            figures.push(figure.beside("no TLS", without.clone()));
        }
    }
    Ok(figures)
}

async fn start(binary: &Path, kind: Servers) -> Result<Installation> {
    let dir = Workdir::create()?;
    let certificates = Certificates::create(binary, dir.subdir("certs")?)?;
    certificates.run(["create-server", "127.0.0.1"])?;
    let [ca, cert, key] = certificates.files("server-127.0.0.1").map(|file| file.display().to_string());
    let mut options = cluster_options(binary);
    (options.gates, options.redis) = (vec![GROUP.to_owned()], None);
    if kind == Servers::WithTls {
        let shown = format!("cert_file = {cert:?}\nkey_file = {key:?}\n");
        let to_members = format!("member_cert_file = {cert:?}\nmember_key_file = {key:?}\n");
        options.node_toml =
            format!("{shown}{to_members}plain_clients = true\n[redis.default]\nca_file = {ca:?}\n{shown}");
    }
    let cluster = Cluster::start(options).await?;

    let scheme = if kind == Servers::WithTls { "rediss" } else { "redis" };
    let members = [("east", ports::free()?), ("north", ports::free()?)];
    let mut groups = format!("[[redis]]\nname = {GROUP:?}\n");
    for (site, port) in members {
        let address = format!("{scheme}://127.0.0.1:{port}");
        writeln!(groups, "[[redis.member]]\nname = {site:?}\nsite = {site:?}\naddress = {address:?}")?;
    }
    let file = dir.path().join("groups.toml");
    std::fs::write(&file, groups)?;
    let mut servers = Vec::new();
    for (site, port) in members {
        let mut options = RedisOptions::new(site, dir.subdir(site)?);
        options.config = printed_config(&cluster, &file, GROUP, site).await?;
        match kind {
            Servers::Plain => options.port = Some(port),
            Servers::WithTls => options.config.push(format!(
                "tls-port {port}\ntls-ca-cert-file {ca}\ntls-cert-file {cert}\ntls-key-file {key}"
            )),
        }
        servers.push(RedisServer::start(options).await?);
    }
    cluster.cli().run([Path::new("apply"), Path::new("-f"), &file]).await?.success()?;
    wait_for("the group to serve with its standby", SETTLE_DEADLINE, async || {
        let said = cluster.cli().run(["groups", "-o", "json"]).await?.success()?.stdout;
        ensure!(said.contains("\"standbys_ready\":1") && said.contains("\"serving\""), "{said}");
        Ok(())
    })
    .await?;
    let gate = cluster.node(1)?.gate(GROUP).context("the gate is missing")?.to_owned();
    Ok(Installation { gate, _cluster: cluster, _servers: servers, _dir: dir })
}
