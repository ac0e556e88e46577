//! Each deliberate defect around whole nodes violates the invariant that is meant for it, in a run that passes without it.

use crate::whole::{SEEDS_OF_AN_INCIDENT, WHOLE};
use primacy_cluster_sim::{ClusterSimulator, Defect, Incident};
use primacy_sim::driver::{Options, Simulator};

/// Each defect with an incident, its seed, and the invariant.
const FOUND_BY: [(Defect, Incident, u64, &str); 12] = [
    (Defect::LongLease, Incident::LocalPrimaryCutOff, 0, "linearizable"),
    (Defect::FenceMadeUp, Incident::SwitchoverAndRestart, 5, "one_writer"),
    (Defect::SilenceCounts, Incident::LonePrimaryCutOff, 0, "one_writer"),
    (Defect::BootsOpen, Incident::SwitchoverAndRestart, 0, "one_writer"),
    (Defect::GapInStream, Incident::LineToPrimary, 0, "converges"),
    (Defect::StaleOffset, Incident::PrimaryCutOff, 0, "linearizable"),
    (Defect::StatusIsCalm, Incident::StandbysDown, 0, "status_is_true"),
    (Defect::ForecastIsRosy, Incident::SiteLostBehindLine, 0, "forecast_holds"),
    (Defect::OutageForgotten, Incident::StandbysDown, 0, "history_is_true"),
    (Defect::RemedyIsVague, Incident::DeathForgotten, 0, "remedy_works"),
    (Defect::ChecksSkipped, Incident::RemovalBesideLostSite, 0, "routine_is_harmless"),
    (Defect::StoreSpoils, Incident::FullDisk, 0, "restorable_is_true"),
];

#[test]
fn long_every_defect_violates_its_invariant() {
    assert_eq!(FOUND_BY.map(|(defect, ..)| defect), Defect::OF_WHOLE_NODES);
    for (defect, incident, seed, invariant) in FOUND_BY {
        let run = |defect| {
            ClusterSimulator { defect, incident: Some(incident), ..WHOLE }
                .run(seed, &Options::default())
                .violation
        };
        if !SEEDS_OF_AN_INCIDENT.contains(&seed) {
            let violation = run(None);
            assert!(violation.is_none(), "{incident:?} without a defect: {violation:?}");
        }
        let violation = run(Some(defect));
        assert_eq!(
            violation.as_ref().map(|found| found.invariant),
            Some(invariant),
            "{defect:?}: {violation:?}"
        );
    }
}
