//! A seeded simulation of the gate's shipped code, between models of its clients, its servers and the leader.
//!
//! The problem: the faults of a gate need a switch at one certain byte, which real servers seldom meet. The
//! idea: each operation has a number, and a model server answers with a receipt that says where and how it ran. So
//! `invariants.rs` can compare what clients were told with what has happened.
//!
//! `PRIMACY_TEST_GATE_SEEDS=100000` runs more seeds. `PRIMACY_TEST_SEED=7` runs one, and prints its trace.
//!
//! Not modelled: TLS, threads, the cache of scripts, client-side caching, expiry, `MONITOR`, `UNSUBSCRIBE`,
//! `REDIRECT`, the cluster bus, a third member, and a gate that drains or restarts.

#![allow(clippy::unwrap_used, clippy::panic, clippy::print_stdout)]

mod client;
mod commands;
mod driver;
mod executor;
mod group;
mod history;
mod invariants;
mod leader;
mod member;
mod network;
mod node;
mod upstream;
mod workload;

use crate::defect::{self, Defect};
use executor::{below, ms, sleep, spawn, timeout};
use group::{Group, Setup};
use invariants::{Invariant, Violation, ensure};
use node::Node;
use std::rc::Rc;

const SEEDS: u64 = 50;
/// Each defect shows within so many seeds.
const DEFECT_SEEDS_MAX: u64 = 2_000;

/// Returns a fingerprint of the run.
fn simulate(seed: u64, setup: Setup, defect: Option<Defect>) -> Result<u64, Violation> {
    defect::PRESENT.set(defect);
    let outcome = executor::run(seed, async move {
        let group = Group::start(setup);
        let nodes: Rc<[_]> = (0..2 + below(2)).map(|site| Node::start(&group, site)).collect();
        sleep(ms(50)).await;
        for id in 0..below(3) + if setup == Setup::Unshared { 3 } else { 6 } {
            spawn(workload::run(id, group.clone(), nodes.clone()));
        }
        leader::run(&group, &nodes).await;
        let idle = async {
            while !nodes.iter().all(|node| node.is_idle()) {
                sleep(ms(200)).await;
            }
        };
        ensure!(NothingHangs, timeout(ms(20_000), idle).await.is_some(), "a connection outlives its client");
        sleep(ms(200)).await;
        nodes.iter().for_each(|node| node.check_counters());
        invariants::check(&group);
    });
    defect::PRESENT.set(None);
    outcome
}

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap())
}

#[test]
fn the_invariants_hold() {
    check_chosen_seeds(Setup::Unshared);
}

#[test]
fn shared_links_keep_the_invariants() {
    check_chosen_seeds(Setup::Shared);
}

#[test]
fn a_shard_keeps_the_invariants() {
    check_chosen_seeds(Setup::Shard);
}

fn check_chosen_seeds(setup: Setup) {
    let single = variable("PRIMACY_TEST_SEED");
    executor::IS_TRACING.set(single.is_some());
    let seeds = single.map_or(0..variable("PRIMACY_TEST_GATE_SEEDS").unwrap_or(SEEDS), |seed| seed..seed + 1);
    check(seeds, setup);
}

#[test]
fn long_thousands_of_seeds_hold_the_invariants() {
    check(SEEDS..3_000, Setup::Unshared);
    check(SEEDS..1_500, Setup::Shared);
    check(SEEDS..300, Setup::Shard);
}

#[test]
fn rare_seeds_hold_the_invariants() {
    check(
        [18_413, 23_383, 57_972, 68_990, 70_318, 80_593, 84_017, 93_439, 95_948].into_iter(),
        Setup::Unshared,
    );
    check([1_568].into_iter(), Setup::Shared);
    check([725, 866, 890].into_iter(), Setup::Shard);
}

fn check(seeds: impl Iterator<Item = u64>, setup: Setup) {
    let failures = seeds.filter_map(|seed| Some((seed, simulate(seed, setup, None).err()?)));
    let failures = failures.inspect(|(seed, Violation { invariant, details })| {
        println!("PRIMACY_TEST_SEED={seed} breaks {invariant:?} with {setup:?}: {details}");
    });
    assert_eq!(failures.take(40).count(), 0);
}

#[test]
fn each_defect_is_found() {
    find(
        Setup::Unshared,
        &[
            (Defect::RunsAbandonedWrites, Invariant::NoLateWrite),
            (Defect::TrustsScriptAtReplica, Invariant::AcknowledgedTookEffect),
            (Defect::TrustsScriptAtFence, Invariant::AcknowledgedTookEffect),
            (Defect::RepeatsPublish, Invariant::AtMostOnce),
            (Defect::ReadsScriptErrors, Invariant::AtMostOnce),
            (Defect::MovesAnySubscriber, Invariant::NoGapOrRepeat),
            (Defect::KeepsCursor, Invariant::ScansAreComplete),
            (Defect::TrustsReadOnlyFlag, Invariant::AcknowledgedTookEffect),
            (Defect::RepeatsDollar, Invariant::StreamsKeepTheirPlace),
            (Defect::StopsEarly, Invariant::SwitchoverIsUnseen),
        ],
    );
}

#[test]
fn each_defect_of_shared_links_is_found() {
    find(
        Setup::Shared,
        &[
            (Defect::SharesAcrossSessions, Invariant::SessionIsKept),
            (Defect::SharesReadsWithWrites, Invariant::PauseSparesReads),
            (Defect::HoldsNoSharedReply, Invariant::AcknowledgedTookEffect),
            (Defect::RepeatsSharedWrites, Invariant::AtMostOnce),
            (Defect::ResendsLastWrite, Invariant::AtMostOnce),
            (Defect::WaitMissesSharedWrites, Invariant::WaitCountsWrites),
            (Defect::ScriptMissesSharedWrites, Invariant::WaitCountsWrites),
            (Defect::OvertakesSharedWrites, Invariant::NoLateWrite),
            (Defect::ResetsPausedLink, Invariant::PauseSparesLinks),
        ],
    );
}

#[test]
fn long_each_defect_of_a_shard_is_found() {
    find(
        Setup::Shard,
        &[
            (Defect::ShowsServers, Invariant::ServersStayHidden),
            (Defect::DropsSubscriptions, Invariant::SwitchoverIsUnseen),
            (Defect::ReadsAfterRestart, Invariant::ReadsAreFresh),
        ],
    );
}

fn find(setup: Setup, defects: &[(Defect, Invariant)]) {
    for &(defect, invariant) in defects {
        let shows = |seed: &u64| {
            simulate(*seed, setup, Some(defect)).is_err_and(|found| found.invariant == invariant)
        };
        let seed = (0..DEFECT_SEEDS_MAX).filter(shows).find(|seed| simulate(*seed, setup, None).is_ok());
        println!("{defect:?} breaks {invariant:?} with the seed {seed:?}");
        assert!(seed.is_some(), "no seed finds {defect:?}");
    }
}

#[test]
fn long_a_seed_always_gives_the_same_run() {
    for (seed, setup) in (0..5).flat_map(|seed| [(seed, Setup::Unshared), (seed, Setup::Shared)]) {
        assert_eq!(simulate(seed, setup, None), simulate(seed, setup, None));
    }
}
