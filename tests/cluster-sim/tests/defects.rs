//! Deliberate defects around the consensus that ships violate an invariant within a few seeds. Every change
//! of the shipped code changes the runs of all seeds, so the test searches a range of seeds instead of known
//! ones. `seeds.rs` checks that the code without a defect passes.

use primacy_cluster_sim::{ClusterSimulator, Defect};
use primacy_sim::driver::Options;
use primacy_sim::many::{Span, many};

/// The number of seeds that may be needed to find each defect.
const SEEDS: u64 = 150;

/// The defects that `SEEDS` seeds do not find, because no seed draws the necessary situation yet.
/// These defects prove nothing.
const NOT_FOUND_YET: [Defect; 1] = [Defect::PromiseBroken];

#[test]
fn long_every_defect_violates_an_invariant() {
    let mut missed = Vec::new();
    for defect in Defect::ALL.into_iter().filter(|defect| !NOT_FOUND_YET.contains(defect)) {
        let simulator = ClusterSimulator { defect: Some(defect), ..ClusterSimulator::default() };
        let span = Span { from: 0, seeds: SEEDS, jobs: 2, violations_max: 1, within: None };
        if many(&span, &simulator, &Options::default()).violations.is_empty() {
            missed.push(defect);
        }
    }
    assert!(missed.is_empty(), "{missed:?}");
}
