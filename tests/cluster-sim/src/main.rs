//! `cargo xtask consensus-sim`: runs seeds and reports violated invariants.

use clap::Parser;
use primacy_cluster_sim::{ClusterSimulator, Defect};
use primacy_sim::driver::Request;
use std::process::ExitCode;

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
}

fn main() -> ExitCode {
    let Arguments { request, whole } = Arguments::parse();
    let defect = request.defect(&[&Defect::ALL[..], &Defect::OF_WHOLE_NODES[..]].concat());
    request.perform(&ClusterSimulator { defect, whole })
}
