//! Each deliberate defect in the adapters violates an invariant with a known seed. The same seed
//! passes without the defect.

use primacy_sim::driver::{Options, Simulator};
use primacy_sim::{Defect, Family, RulesSimulator};

const FOUND_BY: &[(Defect, u64)] = &[
    (Defect::LostFence, 53),
    (Defect::LeaseAfterIntent, 1),
    (Defect::IntentEndsNothing, 4133),
    (Defect::GrantForgotten, 56),
    (Defect::GrantWithoutQuorum, 80),
    (Defect::NewLeaderSkipsLeases, 56),
    (Defect::NoMargin, 109),
    (Defect::NoPassiveBound, 136),
    (Defect::LeaseFromReceipt, 10),
    (Defect::TwoWitnesses, 25),
    (Defect::MinOffByOne, 1),
    (Defect::TermAsEpoch, 1),
    (Defect::ResumedLeaderActs, 80),
    (Defect::NoQuorumLease, 42),
    (Defect::OpensBeforeCommit, 0),
    (Defect::PausedMoves, 144),
    (Defect::StaleOffset, 69),
    (Defect::OffsetsAcrossLineages, 20),
    (Defect::NoDrain, 354),
    (Defect::RescueCutShort, 288),
    (Defect::RescueNotRead, 69),
    (Defect::LossHidden, 20),
    (Defect::WindowHidden, 77),
    (Defect::BudgetIgnored, 18),
    (Defect::ResetIsDeath, 96),
    (Defect::GateIgnoresIntent, 1),
    (Defect::GateWithoutLease, 82),
    (Defect::GateOpensEarly, 187),
    (Defect::WitnessOutlivesLease, 12),
    (Defect::GateStopsEarly, 139),
    (Defect::GateLiesShut, 1),
    (Defect::CopyNodeAcksAhead, 86),
    (Defect::ReplyBeforeBarrier, 86),
    (Defect::BarrierIsWitnessCount, 30),
    (Defect::NotRefusedAtPromotion, 942),
    (Defect::UnsealedTail, 1619),
    (Defect::RaisedByLess, 1),
    (Defect::NotRefusedWhenDropped, 3),
    (Defect::TwoMirrors, 10),
    (Defect::OlderOwnerWrites, 10),
    (Defect::DrainSkipped, 28),
    (Defect::StandbyNotAwaited, 84),
    (Defect::AnyStandbyConfirms, 2396),
    (Defect::ReleasedBeforeCommit, 2130),
    (Defect::TroubleSpreads, 84),
    (Defect::DrainBeforeFence, 28),
    (Defect::StepBeforeCommit, 14),
    (Defect::OneStandbyConfirms, 6),
    (Defect::ConfirmationOvertaken, 64),
    (Defect::OldConfirmationCounts, 86),
    (Defect::StandbysNotAsked, 30),
    (Defect::SurplusHidden, 179),
];

#[test]
fn long_every_defect_violates_an_invariant() {
    let mut missed = Vec::new();
    for (defect, seed) in FOUND_BY {
        let found = |defect| {
            RulesSimulator { defect, family: Family::Random }
                .run(*seed, &Options::default())
                .violation
                .is_some()
        };
        if !found(Some(*defect)) || found(None) {
            missed.push((defect, seed));
        }
    }
    assert!(missed.is_empty(), "{missed:?}");
}

/// `seeds.rs` shows that the same seeds pass without a defect.
#[test]
fn long_staged_incidents_find_their_defects() {
    for (family, defect, invariant) in [
        (Family::Restart, Defect::RestartIgnoredBeforeOpen, "serves_again"),
        (Family::Restart, Defect::SnapshotOffsetHidden, "newest_survives"),
        (Family::Flapping, Defect::FailingSiteKept, "leaves_failing_site"),
        (Family::Flapping, Defect::FailuresNotRecorded, "leaves_failing_site"),
        (Family::HostOff, Defect::HostOffAtOnce, "lease_exclusivity"),
        (Family::Unfenced, Defect::EstimateAsBound, "proven_loss_holds"),
        (Family::Gates, Defect::SealNotAwaited, "sealed_before_proven"),
        (Family::Gates, Defect::ShortLeasesNotAwaited, "lease_exclusivity"),
        (Family::Gates, Defect::LongLeaseForgotten, "lease_exclusivity"),
        (Family::Gates, Defect::DegradedGatesFence, "acknowledged_survives"),
        (Family::Shard, Defect::LoginGoodAnywhere, "gossip_moves_no_data"),
        (Family::Shard, Defect::UsersOnAtBoot, "gossip_moves_no_data"),
        (Family::Shard, Defect::ClaimNotChecked, "claims_own_slots"),
        (Family::Shard, Defect::MovesHidden, "moving_slots_stay"),
    ] {
        // Other invariants may find the defect in earlier seeds.
        let simulator = RulesSimulator { defect: Some(defect), family };
        let mut found =
            (0..family.seeds()).filter_map(|seed| simulator.run(seed, &Options::default()).violation);
        assert!(found.any(|violation| violation.invariant == invariant), "{invariant} misses {defect:?}");
    }
}

/// The seeds of the family `shard` from 400 on have two shards.
#[test]
fn long_moving_slots_find_their_defects() {
    for (defect, invariant) in [
        (Defect::GiverKeysNotCounted, "one_slot_owner"),
        (Defect::ImportClaimsSlot, "one_slot_owner"),
        (Defect::HandoverDropped, "moved_keys_are_found"),
        (Defect::BudgetIgnored, "receiver_needs_consent"),
        (Defect::ClaimsNotAssessed, "unserved_is_shown"),
        (Defect::RepairSkipped, "slots_converge"),
        (Defect::RepairSkipped, "slot_keys_survive"),
    ] {
        let simulator = RulesSimulator { defect: Some(defect), family: Family::Shard };
        let mut found = (400..Family::Shard.seeds())
            .filter_map(|seed| simulator.run(seed, &Options::default()).violation);
        assert!(found.any(|violation| violation.invariant == invariant), "{defect:?}");
    }
}

#[test]
fn a_seed_always_gives_the_same_hash() {
    let again = || RulesSimulator::default().run(7, &Options::default()).hash;
    assert_eq!(again(), again());
}
