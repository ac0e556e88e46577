//! Chaos with real processes. A seed decides how nodes, Redis servers and the network between three sites
//! fail. Checkers verify what the clients saw.
//!
//! The problem: a simulation finds only faults that its models contain. The idea: real processes, on real but
//! small networks and disks. A nemesis causes faults on a schedule that follows from the seed. The checkers
//! know nothing about how Primacy decides. A run has several acts, and each act is a fresh deployment. An act
//! has rounds: some faults, then rest, then all checks.

/// Prints a line to stderr, apart from the results.
macro_rules! say {
    ($($text:tt)*) => {{
        use std::io::Write;
        // A closed stderr is no reason to stop.
        let _ = writeln!(std::io::stderr(), $($text)*);
    }};
}

mod act;
mod calls;
mod check;
mod clients;
mod dialer;
mod disk;
mod fault;
mod history;
mod kafka;
mod nemesis;
mod operator;
mod outage;
mod production;
mod record;
mod report;
mod schedule;
mod shards;
mod stalls;
mod world;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;

use act::{Act, ActOptions};
use schedule::{Entrance, Topology};

/// The longest act. The limit is needed because the checks read all records after each round.
const ACT_MAX: Duration = Duration::from_mins(8);

/// Causes faults for a while, and reports which promises were broken.
#[derive(Debug, Parser)]
#[command(name = "primacy-chaos")]
struct Args {
    /// No round begins after this many minutes.
    #[arg(long, default_value_t = 2)]
    minutes: u64,
    /// The seed of the schedule. Random when not given, and printed.
    #[arg(long)]
    seed: Option<u64>,
    /// The directory of the report. chaos-report/SEED when not given.
    #[arg(long)]
    report: Option<PathBuf>,
    /// The program under test. The `primacy` beside this program when not given.
    #[arg(long, env = "PRIMACY_BINARY")]
    binary: Option<PathBuf>,
    /// The program of release 0.6.0. With it, half of the acts of a Redis group or of plain --kafka have nodes of both versions.
    #[arg(long, env = "PRIMACY_OLD_BINARY")]
    old_binary: Option<PathBuf>,
    /// Breaks a Kafka group with three clusters and `durability = "site"` instead of a Redis group.
    #[arg(long, conflicts_with = "dry_run")]
    kafka: bool,
    /// With --kafka: two clusters of three brokers with logins and ACLs, rolling restarts, new topics, and exactly-once
    /// applications.
    #[arg(long, requires = "kafka")]
    production: bool,
    /// Breaks a Redis Cluster of three shards instead of one group, and also tampers with its gossip.
    #[arg(long, conflicts_with_all = ["kafka", "entrance"])]
    cluster: bool,
    /// `entrance` of the Redis group.
    #[arg(long, value_enum, default_value_t = Entrance::Direct, conflicts_with = "kafka")]
    entrance: Entrance,
    /// Only prints the faults of the first rounds.
    #[arg(long)]
    dry_run: bool,
}

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            say!("chaos: no verdict: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Returns false if a promise was broken.
fn run(args: &Args) -> Result<bool> {
    let seed = args.seed.unwrap_or_else(|| rand::random_range(1..1_000_000));
    say!("chaos: {} minutes, seed {seed}", args.minutes);
    let topology = if args.cluster { Topology::Cluster } else { Topology::Group };
    if args.dry_run {
        return dry_run(seed, args.entrance, topology).map(|()| true);
    }
    // Before this process starts another thread.
    disk::isolate_mounts()?;
    let binary = binary(args)?;
    let resolve =
        |path: &Path| path.canonicalize().with_context(|| format!("cannot resolve {}", path.display()));
    let old_binary = args.old_binary.as_deref().map(resolve).transpose()?;
    let report = args.report.clone().unwrap_or_else(|| Path::new("chaos-report").join(seed.to_string()));
    std::fs::create_dir_all(&report).with_context(|| format!("cannot create {}", report.display()))?;
    let report = report.canonicalize()?;
    let began = Instant::now();
    let until = began + Duration::from_mins(args.minutes);
    if args.kafka {
        let run = if args.production { production::run } else { kafka::run };
        return run(ActOptions {
            binary: &binary,
            old_binary: old_binary.as_deref(),
            entrance: args.entrance,
            topology,
            seed,
            number: 0,
            until,
            report: &report,
        });
    }
    let mut acts: Vec<Act> = Vec::new();
    while acts.iter().all(|act| act.violations.is_empty()) && Instant::now() < until {
        let act_until = until.min(Instant::now() + ACT_MAX);
        let order = ActOptions {
            binary: &binary,
            old_binary: old_binary.as_deref(),
            entrance: args.entrance,
            topology,
            seed,
            number: acts.len() as u64,
            until: act_until,
            report: &report,
        };
        let act = act::run(order)?;
        report::html::write(&report, seed, &act)?;
        acts.push(act);
    }
    let text = report::text::render(seed, began.elapsed(), &acts);
    std::fs::write(report.join("report.txt"), &text)?;
    say!("{text}chaos: report in {}", report.display());
    Ok(acts.iter().all(|act| act.violations.is_empty()))
}

fn binary(args: &Args) -> Result<PathBuf> {
    let beside = || Ok::<_, anyhow::Error>(std::env::current_exe()?.with_file_name("primacy"));
    let binary = args.binary.clone().map_or_else(beside, Ok)?;
    ensure!(binary.is_file(), "{} does not exist: build it, or name another with --binary", binary.display());
    binary.canonicalize().with_context(|| format!("cannot resolve {}", binary.display()))
}

fn dry_run(seed: u64, entrance: Entrance, topology: Topology) -> Result<()> {
    let setting = schedule::setting(seed, 0).with(entrance, topology);
    let mut out = std::io::stdout().lock();
    writeln!(out, "act 0: {}", serde_json::to_string(&setting)?)?;
    for round in 0..7 {
        writeln!(out, "round {round}")?;
        for step in setting.round(seed, 0, round).steps() {
            writeln!(out, "  {:6} ms, for {:5} ms: {}", step.at_ms, step.for_ms, step.fault)?;
        }
    }
    Ok(())
}
