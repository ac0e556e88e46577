//! Seeds without a deliberate defect pass, and a seed always gives the same run.
#![allow(clippy::print_stdout)]

use primacy_cluster_sim::ClusterSimulator;
use primacy_sim::driver::{Options, Simulator};
use primacy_sim::many::{Span, many};
use std::time::Duration;

/// The number of seeds depends on the speed of the machine, but the result of each seed does not.
#[test]
fn seeds_violate_no_invariant() {
    let span =
        Span { from: 0, seeds: 300, jobs: 2, violations_max: 3, within: Some(Duration::from_secs(30)) };
    let summary = many(&span, &ClusterSimulator::default(), &Options::default());
    println!("{summary}");
    assert!(
        summary.violations.is_empty(),
        "cargo xtask consensus-sim --seed N --trace: {:?}",
        summary.violations
    );
    assert!(summary.runs > 0);
    assert!(summary.counts.get("acknowledged").is_some_and(|count| *count > 0), "{summary}");
}

#[test]
fn a_seed_always_gives_the_same_run() {
    for seed in [1, 2, 3] {
        let told = Options { told: true, ..Options::default() };
        let run = || ClusterSimulator::default().run(seed, &told);
        let (one, other) = (run(), run());
        assert_eq!(one.transcript, other.transcript, "seed {seed}");
        assert_eq!(
            (one.hash, one.events, one.simulated_us),
            (other.hash, other.events, other.simulated_us),
            "seed {seed}"
        );
    }
}
