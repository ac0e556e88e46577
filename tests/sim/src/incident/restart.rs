//! All servers stop at one step of a transition, and start again.
//!
//! A step is a commit, or a request of the leader that a server has run. The seed enumerates the transitions, their
//! steps and what the disks keep. It draws how the servers stop, whether the nodes stop too, and both orders.

use super::{BEGINS_AT_US, Incident, Kind, next_of, quiet_world};
use crate::dice::Dice;
use crate::fault::{Act, Fault, OperatorRequest};
use crate::setup::Setup;
use crate::world::{Event, World};
use primacy_core::view::Persistence;

/// What starts a transition.
#[derive(Clone, Copy, Debug)]
enum Trigger {
    NewGroup,
    Adoption,
    /// A fault that lasts until the servers stop, or for so many milliseconds.
    Fault(Act, u64),
    /// All servers stop a first time.
    Restart,
}

const LONG_MS: u64 = 20_000;
const KILL: Trigger = Trigger::Fault(Act::KillPrimary { child: false, amid: false }, LONG_MS);
const SWITCHOVER: Trigger = Trigger::Fault(Act::Operator(OperatorRequest::Switchover(None)), 0);
const FAILOVER: Act = Act::Operator(OperatorRequest::Failover { to: None, allow_data_loss: true });

/// The name of each transition, and the phases in which the servers must have stopped.
const TRANSITIONS: [(&str, Kind, Trigger, &str); 14] = [
    ("stop in first promotion:", Kind::Redis, Trigger::NewGroup, "promote redirect settle"),
    ("stop in adoption:", Kind::Redis, Trigger::Adoption, "promote redirect settle"),
    ("stop after death:", Kind::Redis, KILL, "promote redirect settle"),
    (
        "stop after death with a tail:",
        Kind::Redis,
        Trigger::Fault(Act::KillBehind { after: 300_000 }, LONG_MS),
        "rescue promote redirect settle",
    ),
    (
        "stop after silence:",
        Kind::Redis,
        Trigger::Fault(Act::CutPrimarySite, LONG_MS),
        "fence promote redirect settle",
    ),
    ("stop after short silence:", Kind::Redis, Trigger::Fault(Act::FreezePrimary, 2_800), "fence roll_back"),
    (
        "stop after demotion:",
        Kind::Redis,
        Trigger::Fault(Act::DemoteByHand, 0),
        "fence promote redirect settle",
    ),
    ("stop in switchover:", Kind::Redis, SWITCHOVER, "fence promote redirect settle"),
    (
        "stop in requested failover:",
        Kind::Redis,
        Trigger::Fault(FAILOVER, 0),
        "fence promote redirect settle",
    ),
    ("stop after restart:", Kind::Redis, Trigger::Restart, "fence promote redirect settle"),
    ("stop in endpoint switchover:", Kind::Endpoint, SWITCHOVER, "fence promote redirect settle"),
    ("stop in endpoint failover:", Kind::Endpoint, KILL, "fence promote redirect settle"),
    ("stop in Kafka switchover:", Kind::Kafka, SWITCHOVER, "fence rescue promote redirect settle"),
    ("stop in Kafka failover:", Kind::Kafka, KILL, "fence rescue promote redirect settle"),
];
const DISKS: [Persistence; 4] =
    [Persistence::EveryWrite, Persistence::Log, Persistence::Snapshots, Persistence::Nothing];
/// A transition has opened its primary and marked the data within so many steps.
const STEPS: u64 = 16;
pub(super) const VARIANTS: u64 = (TRANSITIONS.len() * DISKS.len()) as u64 * STEPS;

/// Each process is back after this time.
const DOWN_MAX_US: u64 = 6_000_000;
/// The time from then until the group must be at rest.
const RECOVERY_US: u64 = 25_000_000;

/// How a server stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The server saves a snapshot first, if it takes any.
    Orderly,
    Killed,
    PowerCut,
}

#[derive(Clone, Debug)]
pub(crate) struct Restart {
    name: &'static str,
    pub(crate) persistence: Persistence,
    pub(crate) stop: Stop,
    /// Steps count from the first transition after this time.
    counts_from: u64,
    /// None once the servers have stopped.
    steps_left: Option<u64>,
}

pub(super) fn wanted() -> Vec<String> {
    let phases = TRANSITIONS
        .iter()
        .flat_map(|(name, .., phases)| phases.split(' ').map(move |phase| format!("{name} {phase}")));
    phases.collect()
}

pub(super) fn setup(seed: u64) -> Setup {
    let (digits, dice) = (&mut { seed }, &mut Dice::new(seed, 21));
    let ((name, kind, trigger, _), persistence) = (next_of(digits, &TRANSITIONS), next_of(digits, &DISKS));
    let mut setup = quiet_world(seed, kind, |_| true);
    let stop = dice.pick(&[Stop::Orderly, Stop::Killed, Stop::PowerCut]);
    match trigger {
        Trigger::NewGroup => {}
        Trigger::Adoption => setup.running = 1,
        Trigger::Fault(act, ms) => setup.faults = vec![Fault::new(BEGINS_AT_US, ms * 1_000, act)],
        Trigger::Restart => setup.faults = stop_all(&setup, stop, BEGINS_AT_US, dice),
    }
    let counts_from = if setup.faults.is_empty() { 0 } else { BEGINS_AT_US };
    setup.calm_at = BEGINS_AT_US + LONG_MS * 1_000 + 2 * DOWN_MAX_US;
    setup.end_at = setup.calm_at + RECOVERY_US;
    let steps_left = Some(*digits % STEPS);
    setup.incident = Some(Incident::Restart(Restart { name, persistence, stop, counts_from, steps_left }));
    setup
}

/// Stops all servers from `at` on, and in most runs all nodes. None starts before all have stopped.
fn stop_all(setup: &Setup, stop: Stop, at: u64, dice: &mut Dice) -> Vec<Fault> {
    let spread_us = dice.pick(&[0, 0, 5_000, 300_000, 3_000_000]);
    let down_max_us = dice.pick(&[spread_us + 500_000, DOWN_MAX_US]);
    let nodes = if dice.chance(70) { setup.nodes.len() } else { 0 };
    let servers = (0..setup.members.len()).map(|m| Act::StopServer { m, stop });
    let acts = servers.chain((0..nodes).map(|n| Act::CrashNode { n }));
    acts.map(|act| Fault::new(at + dice.range(0, spread_us), dice.range(spread_us + 1, down_max_us), act))
        .collect()
}

impl World {
    pub(crate) fn restart(&self) -> Option<&Restart> {
        match &self.setup.incident {
            Some(Incident::Restart(restart)) => Some(restart),
            Some(Incident::Flapping(_) | Incident::LostSite { .. }) | None => None,
        }
    }

    /// Counts a step, and stops everything after the chosen one.
    pub(crate) fn count_step(&mut self) {
        let (Some(Incident::Restart(restart)), Some(group)) = (&mut self.setup.incident, self.truth.group())
        else {
            return;
        };
        let transitions = group.history.len() + group.transition.iter().len();
        let has_begun = self.now >= restart.counts_from && transitions > usize::from(restart.counts_from > 0);
        let Some(left) = restart.steps_left.filter(|_| has_begun) else { return };
        restart.steps_left = left.checked_sub(1);
        if left > 0 {
            return;
        }
        self.coverage.count(restart.name, group.transition.as_ref().map_or("ended", |t| t.phase.word()));
        let stop = restart.stop;
        for fault in 0..self.setup.faults.len() {
            let at = self.now + self.dice.range(400_000, DOWN_MAX_US);
            self.schedule(at, Event::End { fault });
        }
        for fault in stop_all(&self.setup, stop, self.now, &mut self.dice) {
            self.add_fault(fault);
        }
        self.schedule(self.now + DOWN_MAX_US + 1, Event::Calm);
        self.setup.end_at = self.now + DOWN_MAX_US + RECOVERY_US;
    }
}
