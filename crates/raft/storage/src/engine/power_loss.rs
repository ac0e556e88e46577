//! Cuts the power at random steps, repeatedly on the same log. The log must open each time and hold every
//! acknowledged batch. `PRIMACY_TEST_POWER_CUTS` sets the number of cuts.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout)]

use super::Engine;
use crate::disk::Disk as _;
use crate::open::{OpenDirectory, Paths, open_locked};
use crate::power_cut::{PowerCutDisk, new_dir, record, recorded, recording};
use crate::record::State;
use crate::snapshot::SnapshotStore;
use crate::{Entry, Payload, Proposal, SnapshotMeta, StoredMembership, Vote, log_id};
use primacy_core::{Command, GroupName, NodeId, WallTime};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::path::Path;

const CUTS: u64 = 150;

fn entry(index: u64, rng: &mut SmallRng) -> Entry {
    let proposal = match rng.random_range(0..8) {
        0 => Proposal::from(Command::Pause {
            group: GroupName::new("features").unwrap(),
            by: "test".to_owned(),
            reason: Some("x".repeat(rng.random_range(0..30_000))),
            at: WallTime(1),
        }),
        _ => Proposal::RegisterNode { node: NodeId(index), store_id: rng.random() },
    };
    Entry { log_id: log_id(1, index), payload: Payload::Normal(proposal) }
}

/// Fills a batch with appends, a truncation, a purge, a vote, or several of them.
fn change(engine: &mut Engine, snapshots: &SnapshotStore, rng: &mut SmallRng) {
    let last = engine.state.last.map_or(0, |last| last.index);
    let held = engine.links.len() as u64;
    if held > 50 && rng.random_range(0..10) == 0 {
        engine.truncate_after(Some(log_id(1, last - rng.random_range(1..5))));
    }
    if held > 200 && rng.random_range(0..4) == 0 {
        let upto = log_id(1, last - 100);
        let meta = SnapshotMeta { last_log_id: Some(upto), last_membership: StoredMembership::default() };
        snapshots.save_blocking(&meta, &vec![7; 3_000].into()).unwrap();
        // On average more than is appended, so that a long run does not slow down with a growing log.
        engine.purge(upto, rng.random_range(1..300));
    }
    if rng.random_range(0..8) == 0 {
        engine.set_vote(Vote::new(rng.random_range(1..1_000), 7));
    }
    let next = engine.end();
    for index in next..next + rng.random_range(0..40) {
        engine.append(&entry(index, rng));
    }
}

/// What the process knew about the log when the power was cut.
#[derive(Default)]
struct ExpectedLog {
    /// The state after each batch that was started.
    states: Vec<State>,
    /// The last acknowledged batch.
    acknowledged: u64,
}

/// Opens the log in `dir` and checks it.
fn reopen(dir: &Path, known: &ExpectedLog, cut: u64) -> OpenDirectory {
    let ready = open_locked(&Paths::new(dir), "prod", NodeId(7)).unwrap_or_else(|e| panic!("cut {cut}: {e}"));
    let found = &ready.loaded.state;
    assert!(found.batch >= known.acknowledged, "cut {cut}: {} < {}", found.batch, known.acknowledged);
    let expected = known.states.iter().find(|state| state.batch == found.batch);
    assert!(
        expected.is_none_or(|expected| expected == found),
        "cut {cut}: {found:?} instead of {expected:?}"
    );
    ready
}

/// Writes some batches to the log in `dir` and cuts the power at a random step. `after` gets what the disk
/// holds then.
fn live(dir: &Path, after: &Path, known: &ExpectedLog, cut: u64, rng: &mut SmallRng) -> ExpectedLog {
    let mut disk = PowerCutDisk::of(dir);
    record();
    let OpenDirectory { mut engine, loaded, snapshots, .. } = reopen(dir, known, cut);
    // Each state, with the number of steps after which it was acknowledged.
    let mut states = vec![(recorded(), loaded.state)];
    for _ in 0..rng.random_range(0..8) {
        change(&mut engine, &snapshots, rng);
        engine.commit().unwrap();
        states.push((recorded(), engine.state.clone()));
        engine.settle().unwrap();
    }
    let steps = recording();
    let end = rng.random_range(0..=steps.len());
    for step in &steps[..end] {
        disk.take(step);
    }
    disk.cut(after, rng);
    let acknowledged = states.iter().rfind(|(at, _)| *at <= end).map_or(known.acknowledged, |(_, s)| s.batch);
    ExpectedLog { acknowledged, states: states.into_iter().map(|(_, state)| state).collect() }
}

#[test]
fn a_power_cut_loses_no_acknowledged_batch() {
    let number = |name, default: fn() -> u64| {
        std::env::var(name).map_or_else(|_| default(), |number| number.parse().unwrap())
    };
    let (seed, cuts) =
        (number("PRIMACY_TEST_SEED", rand::random), number("PRIMACY_TEST_POWER_CUTS", || CUTS));
    println!("PRIMACY_TEST_SEED={seed}");
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut dir = new_dir();
    let mut known = ExpectedLog::default();
    for cut in 0..cuts {
        let after = new_dir();
        known = live(dir.path(), after.path(), &known, cut, &mut rng);
        dir = after;
    }
    println!("{} batches after {cuts} cuts", reopen(dir.path(), &known, cuts).loaded.state.batch);
}
