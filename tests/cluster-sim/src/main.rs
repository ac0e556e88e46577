//! `cargo xtask consensus-sim`: runs seeds and reports violated invariants.

use clap::Parser;
use primacy_cluster_sim::{ClusterSimulator, Defect, Incident};
use primacy_sim::driver::Request;
use std::fmt;
use std::process::ExitCode;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(
    name = "cargo xtask consensus-sim",
    about = "Simulates clusters of the consensus that ships, or of whole nodes",
    mut_arg("seeds", |seeds| seeds.default_value("500"))
)]
struct Arguments {
    #[command(flatten)]
    request: Request,
    /// Runs whole nodes with Redis servers, instead of consensus alone
    #[arg(long)]
    whole: bool,
    /// Runs a staged incident of whole nodes, instead of random faults
    #[arg(long, requires = "whole")]
    incident: Option<Incident>,
}

fn main() -> ExitCode {
    let Arguments { request, whole, incident } = Arguments::parse();
    // With `RUST_LOG`, the logs of the nodes go to standard error, each line with its node and the time of the run.
    let timer: fn(&mut Writer<'_>) -> fmt::Result =
        |line| line.write_str(&primacy_cluster_sim::time_and_place());
    if let Ok(filter) = EnvFilter::try_from_default_env() {
        tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_timer(timer)
            .with_ansi(false)
            .with_writer(std::io::stderr)
            .init();
    }
    let defect = request.defect(&[&Defect::ALL[..], &Defect::OF_WHOLE_NODES[..]].concat());
    request.perform(&ClusterSimulator { defect, whole, incident })
}
