//! `cargo xtask sim`: runs seeds and reports violated invariants.

#![allow(clippy::print_stdout)] // printing the report is the purpose of this program

use clap::Parser;
use primacy_sim::driver::Request;
use primacy_sim::exhaustive::{self, Bounds, search};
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
    /// Visits every state of a small world instead
    #[arg(long)]
    exhaustive: bool,
    /// Small world: the number of members
    #[arg(long, default_value_t = 3)]
    members: usize,
    /// Small world: the number of faults
    #[arg(long, default_value_t = 2)]
    faults: u8,
    /// Small world: the number of writes
    #[arg(long, default_value_t = 1)]
    writes: u8,
    /// Small world: the number of half seconds
    #[arg(long, default_value_t = 18)]
    steps: u8,
    /// Small world: stops after this number of states
    #[arg(long, default_value_t = u64::MAX)]
    states: u64,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.exhaustive {
        return exhaustive(&arguments);
    }
    let defect = arguments.request.defect(Defect::ALL);
    arguments.request.perform(&RulesSimulator { defect, family: arguments.family })
}

fn exhaustive(arguments: &Arguments) -> ExitCode {
    let report = search(&Bounds {
        members: arguments.members.clamp(2, 3),
        faults: arguments.faults,
        writes: arguments.writes,
        steps: arguments.steps,
        states_max: arguments.states,
        defect: arguments.request.defect(&exhaustive::Defect::ALL),
    });
    println!("{report}");
    if report.found.is_some() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}
