//! The invariants, one module each.

pub(crate) mod acknowledged;
pub(crate) mod agreement;
pub(crate) mod authority;
pub(crate) mod converge;
pub(crate) mod fresh;
pub(crate) mod gate_fence;
pub(crate) mod intent;
pub(crate) mod lease;
pub(crate) mod mirrored;
pub(crate) mod newest;
pub(crate) mod one_writer;
pub(crate) mod outage;
pub(crate) mod paused;
pub(crate) mod promotion;
pub(crate) mod proven_loss;
pub(crate) mod quorum;
pub(crate) mod residue;
pub(crate) mod runs;
pub(crate) mod sealed;
pub(crate) mod shard;
pub(crate) mod stopped;
pub(crate) mod unstable;
pub(crate) mod watch;
pub(crate) mod witness;

use crate::world::World;
use std::fmt;

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// What was found.
    pub text: String,
    /// The time of the run in microseconds.
    pub at: u64,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "VIOLATED {} at {:.6} s: {}", self.invariant, self.at as f64 / 1e6, self.text)
    }
}

impl World {
    /// Records the first violation, which ends the run.
    pub(crate) fn violate(&mut self, invariant: &'static str, text: String) {
        let named = self.defect.is_some_and(|made| made.is_named_by(invariant));
        if self.violation.is_none() && !named {
            let at = self.now;
            let told = text.clone();
            self.say(None, || format!("VIOLATED {invariant}: {told}"));
            self.violation = Some(Violation { invariant, text, at });
        }
    }
}

/// What an event may have changed. The invariants on it are checked after the event.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Touched {
    /// Which processes run and the state of the network. Set by faults, and by events
    /// that come once a second.
    pub(crate) environment: bool,
    /// Which node has a quorum lease, and what it has applied.
    pub(crate) authority: bool,
    /// Which node is attached as a witness, and under which lease.
    pub(crate) witness: bool,
}

/// Runs after every event, and checks only what the event may have changed.
pub(crate) fn after_step(world: &mut World) {
    let touched = std::mem::take(&mut world.touched);
    if touched.environment {
        outage::note(world);
    }
    if touched.authority {
        authority::check(world);
    }
    if touched.witness {
        witness::check(world);
    }
}
