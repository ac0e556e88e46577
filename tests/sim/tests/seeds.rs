//! Seeds that once found a defect pass now. Thousands of other seeds pass and cover every situation.

use primacy_sim::RulesSimulator;
use primacy_sim::driver::{Options, Simulator};
use primacy_sim::many::{Span, many};

#[test]
fn seeds_that_once_failed_pass() {
    let lines = include_str!("found.txt").lines().filter(|line| !line.starts_with('#'));
    let seeds: Vec<u64> =
        lines.map(|line| line.split_whitespace().next().unwrap().parse().unwrap()).collect();
    let run = |seed| RulesSimulator::default().run(seed, &Options::default());
    let violation = |seed: &u64| run(*seed).violation.map(|found| (*seed, found));
    let found: Vec<_> = seeds.iter().filter_map(violation).collect();
    assert!(found.is_empty(), "{found:?}");
}

#[test]
fn long_thousands_of_seeds_pass_and_cover_every_situation() {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let span = Span { from: 0, seeds: 5_000, jobs, violations_max: 1, within: None };
    let summary = many(&span, &RulesSimulator::default(), &Options::default());
    assert!(summary.violations.is_empty(), "cargo xtask sim --trace --seed: {:?}", summary.violations);
    let missing = summary.missing(&RulesSimulator::default());
    assert!(missing.is_empty(), "never met: {missing:?}");
}
