//! Cuts the power, and kills the process, at each step of the conversion of an old log.
#![allow(clippy::unwrap_used, clippy::panic, clippy::print_stdout)]

use super::FORMER_VERSION;
use crate::files;
use crate::open::{Paths, check_identity, open_locked};
use crate::power_cut::{PowerCutDisk, new_dir, record, recording};
use crate::record::State;
use primacy_core::NodeId;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use std::path::Path;
use std::process::Command;

/// Opens the log in `dir`. Returns its state without the number of the last batch, and the number of entries.
fn open(dir: &Path, step: usize) -> (State, usize) {
    let opened = open_locked(&Paths::new(dir), "prod", NodeId(7));
    let loaded = opened.unwrap_or_else(|e| panic!("step {step}: {e}")).loaded;
    (State { batch: 0, ..loaded.state }, loaded.links.len())
}

#[test]
fn a_conversion_starts_again_after_a_power_cut() {
    let seed =
        std::env::var("PRIMACY_TEST_SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("PRIMACY_TEST_SEED={seed}");
    let mut rng = SmallRng::seed_from_u64(seed);
    let dir = new_dir();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/format-1.tar.gz");
    let unpacked = Command::new("tar").arg("xzf").arg(archive).arg("-C").arg(dir.path()).status();
    assert!(unpacked.unwrap().success());
    let old_log = std::fs::read(dir.path().join("log/sled/db")).unwrap();

    let mut disk = PowerCutDisk::of(dir.path());
    record();
    let whole = open(dir.path(), 0);
    let steps = recording();
    assert_eq!((whole.0.last.unwrap().index, whole.1), (444, 345));
    for (number, step) in (0..).zip(&steps) {
        let after = new_dir();
        disk.cut(after.path(), &mut rng);
        let places = Paths::new(after.path());
        let identity = files::read(&places.identity).unwrap().unwrap();
        if check_identity(&places.identity, &identity, "prod", NodeId(7)).unwrap().schema == FORMER_VERSION {
            assert!(std::fs::read(places.sled.join("db")).unwrap() == old_log, "step {number}");
        }
        assert_eq!(open(after.path(), number), whole, "before step {number}, {step:?}");
        assert!(!places.sled.exists(), "step {number}: the old log is left");
        disk.take(step);
    }
}
