//! Every order of events in small worlds: the rules violate no invariant, and the search finds deliberate
//! mistakes. `cargo xtask sim --exhaustive` searches larger worlds.

use primacy_sim::exhaustive::{Bounds, Mistake, search};

const SMALL: Bounds =
    Bounds { members: 2, faults: 1, writes: 1, steps: 4, states_max: 1_000_000, mistake: None };

#[test]
fn small_worlds_violate_no_invariant() {
    let report = search(&SMALL);
    assert!(report.found.is_none() && report.complete, "{report}");
    assert!(report.states > 10_000, "it hardly moves: {report}");
}

#[test]
fn the_search_finds_deliberate_mistakes() {
    for (mistake, faults, steps) in
        [(Mistake::LostFence, 1, 6), (Mistake::NoDrain, 2, 6), (Mistake::NoWaiting, 1, 10)]
    {
        let report = search(&Bounds { faults, steps, mistake: Some(mistake), ..SMALL });
        assert!(report.found.is_some(), "{mistake:?} is not found: {report}");
    }
}
