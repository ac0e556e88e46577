//! What a seed draws for a run of whole nodes: the layout, the faults, and one trial on what they leave.

use super::fault::{Fault, Kind, Lasts, Target};
use super::files::{Entrance, Layout};
use super::incident::Incident;
use super::redis::DiskFault;
use super::routine::Routine;
use super::store::StoreFault;
use crate::fault as of_nodes;
use crate::setup::Setup;
use primacy_core::{Durability, Phase};
use primacy_sim::Dice;

/// The time in which a new group begins to serve, in microseconds.
pub(super) const START_US: u64 = 6_000_000;

/// The course of one run.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(super) layout: Layout,
    /// Each with its number.
    pub(crate) faults: Vec<(usize, Fault)>,
    pub(super) trial: Trial,
}

/// What the run tries once the faults rest.
#[derive(Clone, Copy, Debug)]
pub(super) enum Trial {
    None,
    /// The group must serve, although no operator has acted.
    Serves,
    /// The same, and writes have paused only for the leases of the old leader and of its gates, and for messages.
    ServesAfterLeases,
    /// The run causes this fault, which has a forecast.
    Forecast(Target, Kind),
    /// An operator makes this change. The fault, if there is one, hits its site a moment before.
    Routine(Target, Routine, Option<(Target, Kind)>),
}

impl Layout {
    /// Exactly what `primacy init` writes.
    pub(super) fn default_for(members: u64) -> Layout {
        let (entrance, durability) = (Entrance::Gates, Durability::Site);
        Layout {
            members,
            has_arbiter: false,
            entrance,
            durability,
            has_backup: false,
            gate_line: "",
            server_line: "",
            group_line: "",
        }
    }

    /// What `primacy init --arbiter` writes for two data centres.
    pub(super) fn with_arbiter() -> Layout {
        Layout { has_arbiter: true, ..Layout::default_for(2) }
    }

    fn draw(dice: &mut Dice, nodes: u64) -> Layout {
        let members = if nodes == 3 && dice.chance(25) { 2 } else { nodes };
        let default = Layout { has_backup: dice.chance(40), ..Layout::default_for(members) };
        match dice.below(10) {
            4.. if members < nodes && dice.chance(70) => {
                Layout { has_backup: default.has_backup, ..Layout::with_arbiter() }
            }
            0 | 1 => Layout {
                entrance: Entrance::Direct,
                durability: dice.pick(&[Durability::Async, Durability::Local, Durability::Site]),
                has_backup: false,
                server_line: dice.pick(&["", "appendonly no"]),
                group_line: dice.pick(&["", "max_loss = \"any\"", "max_loss = \"0 bytes\""]),
                ..default
            },
            2 => Layout { durability: Durability::Local, ..default },
            4 | 5 => Layout { gate_line: "share_connections = \"always\"", ..default },
            6 => Layout { server_line: "replica-ignore-disk-write-errors yes", ..default },
            _ => default,
        }
    }
}

impl Plan {
    /// The layout and the trial, for a transcript.
    pub(crate) fn describe(&self) -> String {
        format!("{:?}\n{:?}", self.layout, self.trial)
    }

    /// The plan of a seed, or that of a staged incident.
    pub(crate) fn new(setup: &Setup, incident: Option<Incident>) -> Plan {
        if let Some(incident) = incident {
            return incident.plan();
        }
        let mut dice = Dice::new(setup.seed, 500);
        let layout = Layout::draw(&mut dice, setup.nodes);
        let (from_us, until_us) = (setup.idle_us + START_US, setup.calm_us);
        let (mut faults, mut at_us) = (Vec::new(), from_us);
        let (passing, lasting) = (dice.pick(&[0, 2, 4, 8]), dice.pick(&[0, 1, 1, 2, 2]));
        let mut order: Vec<bool> = (0..passing + lasting).map(|number| number < lasting).collect();
        while !order.is_empty() {
            // Many faults come at once with the one before.
            at_us = if dice.chance(30) {
                until_us.min(at_us + dice.below(300_000))
            } else {
                dice.range(from_us, until_us)
            };
            let (kind, lasts) = if order.swap_remove(dice.index(order.len())) {
                lasting_fault(&mut dice, &faults)
            } else {
                let us = dice.pick(&[30_000, 500_000, 1_500_000, 4_000_000, 12_000_000])
                    * dice.range(50, 150)
                    / 100;
                (passing_kind(&mut dice), Lasts::Us(us.min(until_us - at_us)))
            };
            let fault = Fault::new(at_us, lasts, target(&mut dice, setup.nodes), kind);
            faults.push(if dice.chance(15) { in_a_transition(&mut dice, fault) } else { fault });
        }
        faults.sort_by_key(|fault| fault.at_us);
        let trial =
            if layout.entrance == Entrance::Gates { trial(&mut dice, setup.nodes) } else { Trial::None };
        Plan { layout, faults: faults.into_iter().enumerate().collect(), trial }
    }
}

/// A transition takes milliseconds, so a fault at a random time would seldom hit one.
fn in_a_transition(dice: &mut Dice, fault: Fault) -> Fault {
    let target = dice.pick(&[Target::Candidate, Target::Candidate, Target::Leader, fault.target]);
    let phase = dice.pick(&[Phase::Fence, Phase::Rescue, Phase::Promote, Phase::Redirect, Phase::Settle]);
    Fault { target, ..fault.during(phase) }
}

fn target(dice: &mut Dice, nodes: u64) -> Target {
    let site = Target::Site(1 + dice.below(nodes));
    dice.pick(&[
        Target::Primary,
        Target::Primary,
        Target::Leader,
        Target::AfterPrimary(1),
        Target::AfterPrimary(2),
        site,
    ])
}

/// A fault under which nothing changes. At most one of a run is beyond repair.
fn lasting_fault(dice: &mut Dice, earlier: &[Fault]) -> (Kind, Lasts) {
    let kind = steady_kind(dice);
    let may_be_final = matches!(kind, Kind::ServerKill | Kind::SiteLoss)
        && earlier.iter().all(|it| it.lasts != Lasts::Beyond);
    (kind, if may_be_final && dice.chance(50) { Lasts::Beyond } else { Lasts::UntilRepaired })
}

fn steady_kind(dice: &mut Dice) -> Kind {
    let line = Kind::Line { to: Target::AfterPrimary(1 + dice.below(4)), one_way: dice.chance(30) };
    let kinds = [
        line,
        line,
        line,
        Kind::Node(of_nodes::Kind::Isolate { with_next: false }),
        Kind::Node(of_nodes::Kind::OneWay { mute: dice.chance(50) }),
        Kind::Node(of_nodes::Kind::Kill),
        Kind::Node(of_nodes::Kind::Freeze),
        Kind::NodePort,
        Kind::ServerPort,
        Kind::NodeStop,
        Kind::ServerKill,
        Kind::ServerKill,
        Kind::ServerPowerLoss,
        Kind::ServerFreeze,
        Kind::Suspend,
        Kind::SiteLoss,
        Kind::SiteLoss,
        Kind::ServerDisk(dice.pick(&[DiskFault::Full, DiskFault::SaveFails])),
        Kind::HostDisk,
        Kind::ClockOff(dice.pick(&[-30, 2, 30])),
        Kind::Store(dice.pick(&[
            StoreFault::Slow(3_000),
            StoreFault::Refuses,
            StoreFault::Hangs,
            StoreFault::Flaky,
        ])),
    ];
    dice.pick(&kinds)
}

fn passing_kind(dice: &mut Dice) -> Kind {
    match dice.below(20) {
        0..=4 => Kind::Node(of_nodes::Kind::draw_for_whole_nodes(dice)),
        5..=7 => Kind::Routine(Routine::draw(dice)),
        8 | 9 => Kind::AllNodes,
        10 => Kind::PowerCut,
        11 => Kind::ObjectDamaged(dice.below(1 << 16)),
        _ => steady_kind(dice),
    }
}

fn trial(dice: &mut Dice, nodes: u64) -> Trial {
    let standby = Target::AfterPrimary(1 + dice.below(nodes - 1));
    let save_fails = Kind::ServerDisk(DiskFault::SaveFails);
    match dice.below(12) {
        0 => Trial::None,
        1..=3 => Trial::Forecast(
            Target::Primary,
            dice.pick(&[Kind::ServerKill, Kind::ServerFreeze, Kind::SiteLoss]),
        ),
        4 => Trial::Forecast(standby, Kind::SiteLoss),
        5 if dice.chance(50) => Trial::Routine(standby, Routine::Switchover, Some((standby, save_fails))),
        5 => Trial::Routine(Target::Primary, Routine::Evacuate, Some((standby, save_fails))),
        6 | 7 => {
            let death = dice.pick(&[Kind::ServerKill, Kind::SiteLoss, Kind::Node(of_nodes::Kind::Kill)]);
            Trial::Routine(target(dice, nodes), Routine::draw(dice), Some((standby, death)))
        }
        _ => Trial::Routine(target(dice, nodes), Routine::draw(dice), None),
    }
}
