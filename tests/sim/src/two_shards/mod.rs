//! A Redis Cluster whose primaries fail while slots move from one shard to another (ADR 0120).
//!
//! The problem: the main world has one group, and a move has two ends. The idea: a second, coarse world. Its log commits
//! at once and it has no gates, but each server has its own table of slots, and its own keys.

mod act;
mod bus;
mod invariant;
mod lead;
mod mover;
mod server;
mod setup;
mod slots;

use self::bus::Packet;
use self::invariant::Truth;
use self::lead::Nodes;
use self::mover::Mover;
use self::server::{Life, Server, Witness};
use self::setup::{Fault, Harm, Setup, Trigger};
use crate::coverage::Coverage;
use crate::driver::{Options, Outcome};
use crate::setup::SITES;
use crate::trace::Trace;
use crate::{Defect, Dice, Violation};
use primacy_core::{Moment, State, WallTime};
use std::collections::VecDeque;

pub(crate) const WANTED: &str = "giver_replaced_by_rule receiver_replaced_with_consent keys_lost_with_consent \
    opens_move takes_received_slot reopens_move finishes_move shows_unserved converged";

const TICK_MS: u64 = 10;
/// By this time all shards serve, with their whole fence.
const MOVES_AT_MS: u64 = 4_000;
/// A run ends this long after its last fault, or sooner if all is well.
const CONVERGES_WITHIN_MS: u64 = 30_000;

struct World {
    setup: Setup,
    defect: Option<Defect>,
    dice: Dice,
    now_ms: u64,
    /// The member of shard `n` at site `s` has the number `n * SITES + s`.
    servers: Vec<Server>,
    witnesses: Vec<Option<Witness>>,
    packets: VecDeque<Packet>,
    mover: Mover,
    state: State,
    nodes: Nodes,
    /// The faults that have not begun, and those that have not ended with the time of their end.
    faults: Vec<Fault>,
    lasting: Vec<(u64, Harm)>,
    /// When the first fault began, and when the last one began or ended.
    first_fault_ms: Option<u64>,
    last_fault_ms: u64,
    truth: Truth,
    coverage: Coverage,
    trace: Trace,
    violation: Option<Violation>,
}

pub(crate) fn run(seed: u64, defect: Option<Defect>, options: &Options) -> Outcome {
    let (setup, faults) = setup::draw(seed);
    let kept = || faults.iter().enumerate().filter(|(number, _)| !options.without.contains(number));
    let mut world = World {
        defect,
        dice: Dice::new(seed, 41),
        now_ms: 0,
        servers: (0..setup.shards * SITES).map(|m| Server::new(m, &setup)).collect(),
        witnesses: vec![None; setup.shards],
        packets: VecDeque::new(),
        mover: Mover::new(&setup),
        state: State::default(),
        nodes: Nodes::default(),
        faults: kept().map(|(_, fault)| *fault).collect(),
        lasting: Vec::new(),
        first_fault_ms: None,
        last_fault_ms: MOVES_AT_MS,
        truth: Truth::default(),
        coverage: Coverage::default(),
        trace: Trace::new(options.told),
        violation: None,
        setup,
    };
    world.say(&format!("{:?}", world.setup));
    world.found();
    while world.violation.is_none() && !world.has_ended() {
        world.tick();
    }
    Outcome {
        hash: world.trace.sum(),
        events: world.trace.events(),
        simulated_us: world.now_ms * 1_000,
        faults: kept().map(|(number, fault)| (number, format!("{fault:?}"))).collect(),
        counts: world.coverage.counts(),
        transcript: world.trace.transcript(),
        violation: world.violation,
    }
}

impl World {
    fn tick(&mut self) {
        self.now_ms += TICK_MS;
        let now = self.now_ms;
        for (_, harm) in self.lasting.extract_if(.., |(until, _)| *until <= now).collect::<Vec<_>>() {
            self.end(harm);
        }
        if let Some(first) = self.first_fault_ms {
            self.strike(Trigger::AfterMs((now - first) / TICK_MS * TICK_MS));
        }
        self.move_slots();
        self.gossip();
        self.replicate();
        self.lead();
        self.check();
    }

    /// Begins the faults that wait for this moment.
    fn strike(&mut self, trigger: Trigger) {
        for fault in self.faults.extract_if(.., |fault| fault.trigger == trigger).collect::<Vec<_>>() {
            self.say(&format!("FAULT {:?}", fault.harm));
            if matches!(fault.harm, Harm::Kill(_) | Harm::LoseSite(..)) {
                self.first_fault_ms.get_or_insert(self.now_ms);
            }
            self.last_fault_ms = self.now_ms;
            self.lasting.push((self.now_ms + fault.lasts_ms, fault.harm));
            self.begin(fault.harm);
        }
    }

    fn begin(&mut self, harm: Harm) {
        match harm {
            Harm::Kill(m) => self.stop(m, Life::Killed),
            Harm::LoseSite(site, life) => {
                for m in (site..self.servers.len()).step_by(SITES) {
                    self.stop(m, life);
                }
                self.stop_node(site);
            }
            Harm::ChangeLeader => self.depose(),
            Harm::RestartNodes => self.restart_nodes(),
            Harm::MissGossip(_) | Harm::FailRepairs => {}
        }
    }

    fn end(&mut self, harm: Harm) {
        self.say(&format!("END OF {harm:?}"));
        self.last_fault_ms = self.now_ms;
        match harm {
            Harm::Kill(m) if self.is_site_up(m % SITES) => self.start(m),
            Harm::LoseSite(site, _) => {
                for m in (site..self.servers.len()).step_by(SITES) {
                    self.start(m);
                }
            }
            Harm::Kill(_)
            | Harm::ChangeLeader
            | Harm::RestartNodes
            | Harm::MissGossip(_)
            | Harm::FailRepairs => {}
        }
    }

    fn suffers(&self, harm: Harm) -> bool {
        self.lasting.iter().any(|(_, lasting)| *lasting == harm)
    }

    fn is_site_up(&self, site: usize) -> bool {
        !self.lasting.iter().any(|(_, harm)| matches!(harm, Harm::LoseSite(lost, _) if *lost == site))
    }

    fn has(&self, defect: Defect) -> bool {
        self.defect == Some(defect)
    }

    fn now(&self) -> Moment {
        Moment(10_000_000 + self.now_ms * 1_000)
    }

    fn wall(&self) -> WallTime {
        WallTime(1_700_000_000_000_000 + self.now().0)
    }

    fn say(&mut self, text: &str) {
        self.trace.hash_line(self.now_ms * 1_000, text);
    }

    fn count(&mut self, situation: &'static str) {
        self.coverage.count("slots", situation);
    }
}
