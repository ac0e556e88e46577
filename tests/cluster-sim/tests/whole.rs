//! Whole nodes with Redis servers: seeds without a deliberate defect pass, so do the staged incidents, and a seed
//! always gives the same run.

use crate::seeds::check;
use clap::ValueEnum;
use primacy_cluster_sim::{ClusterSimulator, Incident};
use primacy_sim::driver::{Options, Simulator};
use std::ops::Range;

pub(crate) const WHOLE: ClusterSimulator = ClusterSimulator { defect: None, whole: true, incident: None };

const FEW_SEEDS: u64 = 2;
pub(crate) const SEEDS_OF_AN_INCIDENT: Range<u64> = 0..2;

#[test]
fn a_few_seeds_violate_no_invariant() {
    check(WHOLE, 0..FEW_SEEDS, "gate_reads");
}

#[test]
fn long_more_seeds_violate_no_invariant() {
    check(WHOLE, FEW_SEEDS..24, "gate_reads");
}

#[test]
fn long_staged_incidents_violate_no_invariant() {
    for incident in Incident::value_variants() {
        let progress = match incident {
            Incident::KeyRestored => "keys_restored",
            Incident::ObjectsDamaged => "damages_mended",
            _ => "writes_acknowledged",
        };
        check(ClusterSimulator { incident: Some(*incident), ..WHOLE }, SEEDS_OF_AN_INCIDENT, progress);
    }
}

#[test]
fn long_a_seed_always_gives_the_same_run() {
    let told = Options { told: true, ..Options::default() };
    let (one, other) = (WHOLE.run(1, &told), WHOLE.run(1, &told));
    assert_eq!(one.transcript, other.transcript);
    assert_eq!((one.hash, one.events, one.simulated_us), (other.hash, other.events, other.simulated_us));
}
