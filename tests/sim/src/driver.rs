//! The program around a simulator: its command line, the report, and the search for the faults that matter.
//!
//! This module must not know what is simulated. It knows only [`Simulator`].

#![allow(clippy::print_stdout)] // printing the report is the purpose of this module

use crate::Violation;
use crate::many::{Span, many};
use clap::error::ErrorKind;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::process::ExitCode;

/// How often each situation occurred, by its name.
pub type Counts = BTreeMap<String, u64>;

/// A simulator with its settings.
pub trait Simulator: Sync {
    /// Every wanted situation must occur within this number of runs.
    const RUNS_ENOUGH: u64;

    /// The task of `cargo xtask` that runs it.
    fn task(&self) -> &'static str;

    /// The situations that must occur. A simulator that never reaches a situation proves nothing about it.
    fn wanted(&self) -> Vec<String>;

    /// Runs a seed to its end, or to the first violation.
    fn run(&self, seed: u64, options: &Options) -> Outcome;
}

/// The options of a run.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Options {
    /// Writes a transcript.
    #[arg(long = "trace")]
    pub told: bool,
    /// Leaves out the faults with these numbers.
    #[arg(long, value_delimiter = ',')]
    pub without: Vec<usize>,
}

/// The result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The violated invariant, if there is one.
    pub violation: Option<Violation>,
    /// A hash of all events. It is the same for the same seed, on every machine and in every build.
    pub hash: u64,
    /// The number of events.
    pub events: u64,
    /// The simulated time in microseconds.
    pub simulated_us: u64,
    /// The number and a description of each fault.
    pub faults: Vec<(usize, String)>,
    /// How often each situation occurred.
    pub counts: Counts,
    /// The transcript, if the options asked for one.
    pub transcript: String,
}

/// The command line that all simulators have.
#[derive(clap::Args)]
pub struct Request {
    /// Runs only this seed.
    #[arg(long)]
    seed: Option<u64>,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    span: Span,
    /// Fails if a situation never occurred, even after few runs.
    #[arg(long)]
    coverage: bool,
    /// Makes this deliberate defect around the code that ships, which an invariant must find.
    #[arg(long)]
    defect: Option<String>,
}

impl Request {
    /// The deliberate defect that is asked for. Ends the program if it is none of `all`.
    pub fn defect<D: Copy + Debug>(&self, all: &[D]) -> Option<D> {
        let name = self.defect.as_deref()?;
        let found = all.iter().copied().find(|defect| format!("{defect:?}").eq_ignore_ascii_case(name));
        let message = || format!("no such defect; there are: {all:?}\n");
        found.or_else(|| clap::Error::raw(ErrorKind::InvalidValue, message()).exit())
    }

    /// Runs the seeds and prints the report.
    pub fn perform<S: Simulator>(&self, simulator: &S) -> ExitCode {
        if let Some(seed) = self.seed {
            return report(simulator, seed, &self.options);
        }
        let summary = many(&self.span, simulator, &self.options);
        println!("{summary}");
        for (seed, violation) in &summary.violations {
            println!("seed {seed}: {violation}");
        }
        if let Some((seed, _)) = summary.violations.first() {
            return self.explain(simulator, *seed);
        }
        let missing = summary.missing(simulator);
        if missing.is_empty() {
            return ExitCode::SUCCESS;
        }
        println!("never exercised: {}", missing.join(", "));
        if self.coverage || summary.runs >= S::RUNS_ENOUGH { ExitCode::FAILURE } else { ExitCode::SUCCESS }
    }

    /// Repeats a failing run with as few faults as possible and prints its transcript.
    fn explain(&self, simulator: &impl Simulator, seed: u64) -> ExitCode {
        let without = shrink(simulator, seed, self.options.without.clone());
        let numbers: Vec<String> = without.iter().map(ToString::to_string).collect();
        let code = report(simulator, seed, &Options { told: true, without });
        let option = |name: &str, value: &str| {
            if value.is_empty() { String::new() } else { format!(" --{name} {value}") }
        };
        let without = option("without", &numbers.join(","));
        let defect = option("defect", self.defect.as_deref().unwrap_or_default());
        println!("again: cargo xtask {} --seed {seed} --trace{without}{defect}", simulator.task());
        code
    }
}

fn report(simulator: &impl Simulator, seed: u64, options: &Options) -> ExitCode {
    let outcome = simulator.run(seed, options);
    if options.told {
        print!("{}", outcome.transcript);
    }
    for (number, fault) in &outcome.faults {
        println!("fault {number:>2}  {fault}");
    }
    let (simulated, events, hash) = (outcome.simulated_us as f64 / 1e6, outcome.events, outcome.hash);
    println!("seed {seed}: {simulated:.3} simulated seconds, {events} events, hash {hash:016x}");
    let Some(violation) = outcome.violation else {
        println!("no violation");
        return ExitCode::SUCCESS;
    };
    println!("{violation}");
    ExitCode::FAILURE
}

/// Leaves out as many faults as possible while the same invariant is violated. Returns their numbers.
fn shrink(simulator: &impl Simulator, seed: u64, without: Vec<usize>) -> Vec<usize> {
    let mut options = Options { told: false, without };
    let first = simulator.run(seed, &options);
    let invariant = |outcome: Outcome| outcome.violation.map(|violation| violation.invariant);
    let numbers: Vec<usize> = first.faults.iter().map(|(number, _)| *number).collect();
    let wanted = invariant(first);
    // Later faults first, because earlier ones tend to prepare the violation.
    for number in numbers.into_iter().rev() {
        options.without.push(number);
        if invariant(simulator.run(seed, &options)) != wanted {
            options.without.pop();
        }
    }
    options.without
}
