//! One run of a seed, from the first event to the result.

use crate::coverage;
use crate::defect::Defect;
use crate::driver::{Options, Outcome, Simulator};
use crate::fault::Fault;
use crate::invariant;
use crate::setup::Setup;
use crate::trace::Trace;
use crate::world::{Event, World};

/// Simulates the rules that ship.
#[derive(Clone, Copy, Debug, Default)]
pub struct RulesSimulator {
    /// A deliberate defect in the adapters.
    pub defect: Option<Defect>,
}

impl Simulator for RulesSimulator {
    const RUNS_ENOUGH: u64 = 5_000;

    fn task(&self) -> &'static str {
        "sim"
    }

    fn wanted(&self) -> Vec<String> {
        coverage::wanted()
    }

    fn run(&self, seed: u64, options: &Options) -> Outcome {
        let mut setup = Setup::draw(seed);
        let drawn = setup.faults.into_iter().enumerate();
        let kept: Vec<(usize, Fault)> =
            drawn.filter(|(number, _)| !options.without.contains(number)).collect();
        let described =
            |f: &Fault| format!("{:>9.3} s  {:?} for {} ms", f.at as f64 / 1e6, f.act, f.lasts / 1_000);
        let faults = kept.iter().map(|(number, fault)| (*number, described(fault))).collect();
        setup.faults = kept.into_iter().map(|(_, fault)| fault).collect();
        let mut world = World::new(setup, self.defect, Trace::new(options.told));
        let now = world.now;
        world.schedule(now + 500_000, Event::Operator);
        while world.step() {}
        if world.violation.is_none() {
            invariant::acknowledged::settle(&mut world);
        }
        if world.violation.is_none() {
            invariant::converge::at_the_end(&mut world);
        }
        Outcome {
            hash: world.trace.sum(),
            events: world.trace.events(),
            simulated_us: world.now,
            faults,
            counts: world.coverage.counts(),
            transcript: world.trace.transcript(),
            violation: world.violation,
        }
    }
}
