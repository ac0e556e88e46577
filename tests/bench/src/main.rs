//! The performance figures of Primacy, each compared with a peer in the same run.
//!
//! The problem: on a slow or busy machine every absolute number mostly describes the machine. The idea:
//! Primacy and its peer run on the same machine at the same time and take turns under the same load. The
//! benchmark compares the ratio of their medians. All processes are real, and they end with the benchmark.

mod backup;
mod closed_loop;
mod cluster;
mod cut;
mod failover;
mod false_alarm;
mod fault;
mod figure;
mod fleet;
mod freeze;
mod gate;
mod kafka;
mod light;
mod locate;
mod lost_site;
mod machine;
mod outage;
mod phases;
mod plan;
mod progress;
mod raft;
mod redis_benchmark;
mod sentinel;
mod show;
mod site;
mod switchover;
mod tls;
mod usage;
mod wan_failover;
mod watch;
mod web;
mod witness;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};

use figure::Figure;
use machine::Machine;
use plan::Plan;

/// Measures the performance of Primacy, each figure beside that of a peer.
#[derive(Debug, Parser)]
#[command(name = "primacy-bench")]
struct Args {
    /// The output format. JSON prints one object a line.
    #[arg(short, long, value_enum, default_value_t = Format::Table)]
    output: Format,
    /// Measures only these subjects, separated by commas. The default is all.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Subject>,
    /// A short run that only checks whether everything works. Its figures mean little.
    #[arg(long)]
    quick: bool,
    /// The number of groups of the subject `many`. The default is 1,000.
    #[arg(long)]
    groups: Option<usize>,
    /// Mirrors a topic between two clusters: source, target, topic. The benchmark starts
    /// itself with this option.
    #[arg(long, hide = true, num_args = 3)]
    mirror: Option<Vec<String>>,
    /// Runs the light servers of a file. The benchmark starts itself with this option.
    #[arg(long, hide = true)]
    light: Option<PathBuf>,
    /// The program to measure. The default is the one in the directory of this program.
    #[arg(long, env = "PRIMACY_BINARY")]
    binary: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    Table,
    Json,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Subject {
    /// Commits, reads and a killed leader, compared with etcd.
    Raft,
    /// A killed primary, compared with Redis Sentinel.
    Failover,
    /// A killed primary at distant sites, compared with Redis Sentinel.
    #[value(alias = "wan_failover")]
    WanFailover,
    /// A killed primary, for a client of a gate that is far from the old and the new primary.
    FarFailover,
    /// A frozen primary, compared with Redis Sentinel.
    Freeze,
    /// A primary whose site is cut off.
    Cut,
    /// A site that is cut off, with `entrance = "gate"`, compared with Redis Sentinel.
    LostSite,
    /// A site that is cut off with the primary and the leader.
    LostLeader,
    /// Either of two data centres is cut off, beside an arbiter.
    LostDataCentre,
    /// A frozen host on one network, with `entrance = "gate"`.
    FrozenHost,
    /// Failovers and errors of such a group in ten minutes beside two busy loops.
    BusyLoops,
    /// A stall of the primary's host, and the return of its site after a cut, compared with Redis Sentinel.
    FalseAlarm,
    /// A killed primary of a Redis Cluster, compared with stock clusters.
    ClusterKill,
    /// A site of a Redis Cluster that is cut off, compared with stock clusters and a plain group.
    ClusterCut,
    /// The loss of the site with most primaries of a Redis Cluster.
    ClusterSite,
    /// The evacuation of 16 shards.
    ClusterEvacuation,
    /// A switchover under load, compared with the same by plain Redis commands.
    Switchover,
    /// Errors, closed connections and the pause in a switchover, compared with Valkey Sentinel.
    SwitchoverConnections,
    /// Each client library of Sentinel, lookups and subscribers, compared with Redis Sentinel.
    Sentinel,
    /// A gate, compared with a direct connection.
    Gate,
    /// The throughput of a default gate, compared with HAProxy and twemproxy.
    GateHaproxy,
    /// Gates that share connections, compared with gates that do not: beside large replies, far away, and at a standby.
    GateSharing,
    /// A gate with TLS to the servers and to the clients, compared with one without.
    GateTls,
    /// Reads and writes through a gate that is far from the primary, compared with a direct connection.
    FarGate,
    /// A witness, compared with a group without a witness.
    Witness,
    /// The lag, the CPU time and the memory of a backup, compared with a group without one.
    Backup,
    /// The gaps of a backup in switchovers and failovers.
    BackupGaps,
    /// A large base, and its restore, compared with a server that loads an append-only file.
    BackupRestore,
    /// The pause for clients in a restore in place.
    BackupInPlace,
    /// The bytes that undoing a command of a minute ago reads, with an hour and with a week in the store.
    BackupSearch,
    /// The gaps of a backup whose store refuses or ignores some requests.
    BackupFlaky,
    /// What the backup adds to a build.
    BackupBuild,
    /// Replies that wait for another site.
    Site,
    /// The same with servers that sync each write, compared with servers that sync once a second.
    SiteDisk,
    /// The Kafka mirror, compared with MirrorMaker 2.
    Kafka,
    /// The Kafka mirror between distant sites.
    KafkaFar,
    /// The fillers of an old topic between distant sites, compared with a writer beside the broker.
    KafkaFillers,
    /// The idle mirror and the switchover of Kafka clusters with thousands of partitions.
    KafkaPartitions,
    /// Producers that wait for another site, compared with those that do not.
    KafkaSite,
    /// Losses of a whole site with `durability = "site"`, compared with MirrorMaker 2.
    KafkaSiteLoss,
    /// Switchovers between clusters of three brokers with `durability = "site"`, compared with `"local"`.
    KafkaSiteSwitchover,
    /// Two Kafka groups in opposite directions, compared with each alone.
    KafkaOpposite,
    /// Records that consumer groups read twice after a failover, compared with MirrorMaker 2.
    KafkaReaders,
    /// Switchovers and failovers of a Kafka group, as each client library sees them.
    KafkaRedirect,
    /// The Kafka gate, compared with a direct connection.
    KafkaGate,
    /// The silence of a Kafka cluster that loses one broker, compared with `down_after`.
    KafkaSilence,
    /// Commits, reads, failovers and switchovers with TLS, compared with plain connections.
    Tls,
    /// Memory and CPU time of nodes that watch 100 groups, compared with Redis Sentinel.
    Watch100,
    /// Memory and CPU time with 1,000 groups, and all their primaries killed at once.
    Many,
    /// The web page in Chromium, and the cost of open pages.
    Web,
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(Args::parse()).await {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            progress!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Returns false if a figure could not be measured. A missed goal is a result, not a failure.
async fn run(args: Args) -> Result<bool> {
    if let Some([source, target, topic]) = args.mirror.as_deref() {
        return kafka::run_child(source, target, topic).await.map(|()| true);
    }
    if let Some(file) = &args.light {
        return light::run(file).await.map(|()| true);
    }
    let binary = binary(&args)?;
    let plan = Plan { many: args.groups, ..if args.quick { Plan::quick() } else { Plan::full() } };
    let machine = Machine::look()?;
    match args.output {
        Format::Table => show::write(&format!("{}\n", machine.text()))?,
        Format::Json => show::json(&serde_json::json!({ "machine": machine, "quick": args.quick }))?,
    }
    let subjects = Subject::value_variants().iter().filter(|s| args.only.is_empty() || args.only.contains(s));
    let (mut all, mut complete) = (Vec::new(), true);
    for subject in subjects {
        let began = Instant::now();
        let measured = measure(*subject, &binary, &plan).await;
        progress!("{subject:?} took {} s", began.elapsed().as_secs());
        match measured {
            Ok(figures) if args.output == Format::Json => {
                for figure in figures {
                    show::json(&figure)?;
                }
            }
            Ok(figures) => all.extend(figures),
            Err(error) => {
                progress!("{subject:?} could not be measured: {error:#}");
                complete = false;
            }
        }
    }
    if args.output == Format::Table {
        show::write(&show::table(&all))?;
    }
    Ok(complete)
}

async fn measure(subject: Subject, binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    match subject {
        Subject::Raft => raft::figures(binary, plan).await,
        Subject::Failover => failover::figures(binary, plan).await,
        Subject::WanFailover => wan_failover::figures(binary, plan),
        Subject::FarFailover => wan_failover::far_figures(binary, plan),
        Subject::Freeze => freeze::figures(binary, plan).await,
        Subject::Cut => cut::figures(binary, plan),
        Subject::LostSite => lost_site::figures(binary, plan),
        Subject::LostDataCentre => lost_site::arbiter_figures(binary, plan),
        Subject::LostLeader => lost_site::leader_figures(binary, plan),
        Subject::FrozenHost => Box::pin(lost_site::frozen_figures(binary, plan)).await,
        Subject::BusyLoops => lost_site::busy_figures(binary, plan),
        Subject::FalseAlarm => false_alarm::figures(binary, plan),
        Subject::ClusterKill => Box::pin(cluster::kill_figures(binary, plan)).await,
        Subject::ClusterCut => cluster::cut_figures(binary, plan),
        Subject::ClusterSite => cluster::site_figures(binary, plan),
        Subject::ClusterEvacuation => Box::pin(cluster::evacuation_figures(binary, plan)).await,
        Subject::Switchover => switchover::figures(binary, plan).await,
        Subject::SwitchoverConnections => Box::pin(switchover::connections::figures(binary, plan)).await,
        Subject::Sentinel => Box::pin(sentinel::figures(binary, plan)).await,
        Subject::Gate => gate::figures(binary, plan).await,
        Subject::GateHaproxy => gate::haproxy::figures(binary, plan).await,
        Subject::GateSharing => gate::sharing::figures(binary, plan),
        Subject::GateTls => Box::pin(gate::tls::figures(binary, plan)).await,
        Subject::FarGate => site::far::figures(binary, plan),
        Subject::Witness => Box::pin(witness::figures(binary, plan)).await,
        Subject::Backup => Box::pin(backup::cost(binary, plan)).await,
        Subject::BackupGaps => Box::pin(backup::gaps(binary, plan)).await,
        Subject::BackupRestore => Box::pin(backup::restore::large(binary, plan)).await,
        Subject::BackupInPlace => Box::pin(backup::restore::pause(binary, plan)).await,
        Subject::BackupSearch => Box::pin(backup::bad_day::search(binary, plan)).await,
        Subject::BackupFlaky => Box::pin(backup::bad_day::flaky(binary, plan)).await,
        Subject::BackupBuild => backup::build::figures(),
        Subject::Site => site::figures(binary, plan),
        Subject::SiteDisk => site::disk::figures(binary, plan),
        Subject::Kafka => kafka::figures(plan).await,
        Subject::KafkaFar => kafka::far_figures(plan),
        Subject::KafkaFillers => kafka::fillers::figures(plan),
        Subject::KafkaPartitions => kafka::partitions::figures(binary, plan).await,
        Subject::KafkaSite => kafka::site::figures(binary, plan),
        Subject::KafkaSiteLoss => kafka::site_loss::figures(binary, plan),
        Subject::KafkaSiteSwitchover => kafka::site_switchover::figures(binary, plan).await,
        Subject::KafkaOpposite => kafka::opposite_figures(binary, plan),
        Subject::KafkaReaders => kafka::readers_figures(plan).await,
        Subject::KafkaSilence => kafka::silence_figures(binary).await,
        Subject::KafkaRedirect => kafka::redirect_figures(binary, plan).await,
        Subject::KafkaGate => kafka::gate_figures(binary, plan).await,
        Subject::Tls => Box::pin(tls::figures(binary, plan)).await,
        Subject::Watch100 => watch::beside_sentinel(binary, plan).await,
        Subject::Many => watch::many(binary, plan).await,
        Subject::Web => Box::pin(web::figures(binary, plan)).await,
    }
}

fn binary(args: &Args) -> Result<PathBuf> {
    let beside = || Ok::<_, anyhow::Error>(std::env::current_exe()?.with_file_name("primacy"));
    let binary = args.binary.clone().map_or_else(beside, Ok)?;
    ensure!(binary.is_file(), "{} does not exist: build it, or name another with --binary", binary.display());
    binary.canonicalize().with_context(|| format!("cannot resolve {}", binary.display()))
}
