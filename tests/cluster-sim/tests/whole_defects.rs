//! Each deliberate defect around whole nodes violates the invariant that is meant for it. `whole.rs` checks that the same
//! incidents pass without a defect.

use crate::whole::{SEEDS_OF_AN_INCIDENT, WHOLE};
use primacy_cluster_sim::{ClusterSimulator, Defect, Incident};
use primacy_sim::driver::{Options, Simulator};

const FOUND_BY: [(Defect, Incident, &str); 12] = [
    (Defect::LongLease, Incident::LocalPrimaryCutOff, "linearizable"),
    (Defect::FenceMadeUp, Incident::SwitchoverAndRestart, "one_writer"),
    (Defect::SilenceCounts, Incident::LonePrimaryCutOff, "one_writer"),
    (Defect::BootsOpen, Incident::SwitchoverAndRestart, "one_writer"),
    (Defect::GapInStream, Incident::LineToPrimary, "converges"),
    (Defect::StaleOffset, Incident::PrimaryCutOff, "linearizable"),
    (Defect::StatusIsCalm, Incident::StandbysDown, "status_is_true"),
    (Defect::ForecastIsRosy, Incident::SiteLostBehindLine, "forecast_holds"),
    (Defect::OutageForgotten, Incident::StandbysDown, "history_is_true"),
    (Defect::RemedyIsVague, Incident::DeathForgotten, "remedy_works"),
    (Defect::ChecksSkipped, Incident::RemovalBesideLostSite, "routine_is_harmless"),
    (Defect::StoreSpoils, Incident::FullDisk, "restorable_is_true"),
];

#[test]
fn long_every_defect_violates_its_invariant() {
    assert_eq!(FOUND_BY.map(|(defect, ..)| defect), Defect::OF_WHOLE_NODES);
    for (defect, incident, invariant) in FOUND_BY {
        let simulator = ClusterSimulator { defect: Some(defect), incident: Some(incident), ..WHOLE };
        let violation = SEEDS_OF_AN_INCIDENT
            .into_iter()
            .find_map(|seed| simulator.run(seed, &Options::default()).violation);
        assert_eq!(
            violation.as_ref().map(|found| found.invariant),
            Some(invariant),
            "{defect:?}: {violation:?}"
        );
    }
}
