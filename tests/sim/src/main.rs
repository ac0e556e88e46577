//! `cargo xtask sim`: runs seeds and reports violated invariants.

#![allow(clippy::print_stdout)] // printing the report is the purpose of this program

use clap::Parser;
use primacy_sim::driver::Request;
use primacy_sim::{Defect, Family, RulesSimulator};
use std::process::ExitCode;

/// A run allocates mostly small, short-lived objects.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(name = "cargo xtask sim", about = "Simulates the rules that ship")]
struct Arguments {
    #[command(flatten)]
    request: Request,
    /// Which runs the seeds stand for
    #[arg(long, value_enum, default_value_t)]
    family: Family,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let defect = arguments.request.defect(Defect::ALL);
    arguments.request.perform(&RulesSimulator { defect, family: arguments.family })
}
