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
/// The seeds whose faults are no staged incident.
const SEEDS_THAT_ONCE_FAILED: [u64; 30] = [
    80136, 80281, 100_094, 100_633, 100_644, 100_736, 100_814, 101_052, 101_557, 101_836, 101_907, 101_971,
    102_027, 200_113, 200_436, 202_515, 202_897, 300_408, 300_495, 300_585, 301_258, 301_468, 301_767,
    302_106, 302_934, 303_129, 303_294, 303_778, 400_486, 500_016,
];

#[test]
fn a_few_seeds_violate_no_invariant() {
    check(WHOLE, 0..FEW_SEEDS, "gate_reads");
}

#[test]
fn long_more_seeds_violate_no_invariant() {
    check(WHOLE, FEW_SEEDS..24, "gate_reads");
}

#[test]
fn long_seeds_that_once_failed_violate_no_invariant() {
    for seed in SEEDS_THAT_ONCE_FAILED {
        check(WHOLE, seed..seed + 1, "writes_acknowledged");
    }
}

/// All incidents together take five minutes of CPU time. In parts, they fit into the time limit beside other tests.
mod long_staged_incidents_violate_no_invariant {
    #[test]
    fn first_quarter() {
        super::check_incidents(0);
    }

    #[test]
    fn second_quarter() {
        super::check_incidents(1);
    }

    #[test]
    fn third_quarter() {
        super::check_incidents(2);
    }

    #[test]
    fn fourth_quarter() {
        super::check_incidents(3);
    }
}

fn check_incidents(quarter: usize) {
    for incident in Incident::value_variants().iter().skip(quarter).step_by(4) {
        let progress = match incident {
            Incident::KeyRestored => "keys_restored",
            Incident::ObjectsDamaged => "damages_mended",
            Incident::PrimaryCutOff | Incident::LocalPrimaryCutOff => "rewinds",
            Incident::RewindLosesServer
            | Incident::RewindLosesNode
            | Incident::RewindLosesLeader
            | Incident::RewindLosesPrimary
            | Incident::RewindLosesPower => "faults_in_a_rewind",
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
