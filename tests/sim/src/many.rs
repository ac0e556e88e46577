//! Runs many seeds on several threads and adds up their results.

use crate::Violation;
use crate::driver::{Counts, Options, Outcome, Simulator};
use parking_lot::Mutex;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The seeds to run, and when to stop.
#[derive(Clone, Debug, clap::Args)]
pub struct Span {
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    pub from: u64,
    /// The number of seeds.
    #[arg(long, default_value_t = 1_000)]
    pub seeds: u64,
    /// The number of threads.
    #[arg(long, default_value_t = 2)]
    pub jobs: usize,
    /// Stops after this number of runs that violated an invariant.
    #[arg(long = "violations", default_value_t = 1)]
    pub violations_max: usize,
    /// Stops after this number of seconds.
    #[arg(long, value_parser = |text: &str| text.parse().map(Duration::from_secs))]
    pub within: Option<Duration>,
}

/// The result of many runs.
#[derive(Debug, Default)]
pub struct Summary {
    /// The number of runs.
    pub runs: u64,
    /// The simulated time of all runs in microseconds.
    pub simulated_us: u64,
    /// The number of events of all runs.
    pub events: u64,
    /// The number of faults of all runs.
    pub faults: u64,
    /// The sum of the hashes of all runs. Their order does not matter.
    pub hash: u64,
    /// Seeds that violated an invariant, lowest first.
    pub violations: Vec<(u64, Violation)>,
    /// How often each situation occurred.
    pub counts: Counts,
    /// The duration in real time.
    pub took: Duration,
}

/// Runs a span of seeds.
pub fn many(span: &Span, simulator: &impl Simulator, options: &Options) -> Summary {
    let began = Instant::now();
    let late = || span.within.is_some_and(|within| began.elapsed() >= within);
    let next = AtomicU64::new(span.from);
    let total = Mutex::new(Summary::default());
    std::thread::scope(|scope| {
        for _ in 0..span.jobs.max(1) {
            scope.spawn(|| {
                while total.lock().violations.len() < span.violations_max.max(1) && !late() {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= span.from + span.seeds {
                        break;
                    }
                    let outcome = simulator.run(seed, options);
                    total.lock().add(seed, outcome);
                }
            });
        }
    });
    let mut summary = total.into_inner();
    summary.violations.sort_by_key(|(seed, _)| *seed);
    summary.took = began.elapsed();
    summary
}

impl Summary {
    fn add(&mut self, seed: u64, outcome: Outcome) {
        self.runs += 1;
        self.simulated_us += outcome.simulated_us;
        self.events += outcome.events;
        self.faults += outcome.faults.len() as u64;
        self.hash = self.hash.wrapping_add(outcome.hash);
        self.violations.extend(outcome.violation.map(|violation| (seed, violation)));
        for (situation, count) in outcome.counts {
            *self.counts.entry(situation).or_default() += count;
        }
    }

    /// The wanted situations that never occurred.
    pub fn missing(&self, simulator: &impl Simulator) -> Vec<String> {
        let never = |situation: &String| self.counts.get(situation).is_none_or(|count| *count == 0);
        simulator.wanted().into_iter().filter(never).collect()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (situation, count) in &self.counts {
            writeln!(f, "{situation:<52}{count:>12}")?;
        }
        let (took, simulated) = (self.took.as_secs_f64().max(0.001), self.simulated_us as f64 / 1e6);
        write!(
            f,
            "{} runs, {simulated:.0} simulated seconds, {} faults, {} events in {took:.1} s ({:.0} runs and {:.0} \
             simulated seconds a second), {} violations, hash {:016x}",
            self.runs,
            self.faults,
            self.events,
            self.runs as f64 / took,
            simulated / took,
            self.violations.len(),
            self.hash
        )
    }
}
