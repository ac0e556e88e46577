//! One run of a seed, from the first event to the result.

use crate::defect::Defect;
use crate::driver::{Options, Outcome, Simulator};
use crate::fault::Fault;
use crate::incident::Family;
use crate::invariant;
use crate::trace::Trace;
use crate::world::{Event, World};

/// Simulates the rules that ship.
#[derive(Clone, Copy, Debug, Default)]
pub struct RulesSimulator {
    /// A deliberate defect in the adapters.
    pub defect: Option<Defect>,
    /// Which runs the seeds stand for.
    pub family: Family,
}

impl Simulator for RulesSimulator {
    const RUNS_ENOUGH: u64 = 5_000;

    fn task(&self) -> &'static str {
        match self.family {
            Family::Random => "sim",
            Family::Restart => "sim --family restart",
            Family::HostOff => "sim --family host-off",
            Family::Unfenced => "sim --family unfenced",
            Family::Gates => "sim --family gates",
            Family::Shard => "sim --family shard",
            Family::Flapping => "sim --family flapping",
        }
    }

    fn wanted(&self) -> Vec<String> {
        self.family.wanted()
    }

    fn run(&self, seed: u64, options: &Options) -> Outcome {
        if self.family.has_two_shards(seed) {
            return crate::two_shards::run(seed, self.defect, options);
        }
        let mut setup = self.family.setup(seed);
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
            invariant::proven_loss::check(&mut world);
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
