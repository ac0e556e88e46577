//! Staged incidents: plans that once showed a fault. Unlike a seed, a plan keeps its meaning when the code changes.

use super::fault::{Fault, Kind, Lasts, Target};
use super::files::{Entrance, Layout};
use super::plan::{Plan, START_US, Trial};
use super::redis::DiskFault;
use super::routine::Routine;
use super::store::StoreFault;
use primacy_core::{Durability, Phase};

/// A staged incident at three sites. The seed draws only delays and the order of tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Incident {
    /// One site cannot reach that of the primary.
    LineToPrimary,
    /// The two sites without the primary cannot reach each other.
    LineBetweenStandbys,
    /// The site of the primary is lost while a line to it is down.
    SiteLostBehindLine,
    /// The site of the primary runs on, and no other site reaches it.
    PrimaryCutOff,
    /// The same, with `durability = "local"`.
    LocalPrimaryCutOff,
    /// The same, with clients that connect to the servers, and without the node beside the primary.
    LonePrimaryCutOff,
    /// With clients that connect to the servers, an operator switches over, and the next primary restarts.
    SwitchoverAndRestart,
    /// Both standbys stop.
    StandbysDown,
    /// The primary stalls again and again while clients come and go.
    ClientsLeaveInStalls,
    /// One site is down, and an operator removes the member of another.
    RemovalBesideLostSite,
    /// The primary dies as the last server, and all nodes restart.
    DeathForgotten,
    /// The disk of the primary is full.
    FullDisk,
    /// A standby fails to save, right before a switchover to it.
    SaveFailsBeforeSwitchover,
    /// A node dies right before an operator removes another one.
    NodeDiesBeforeRemoval,
    /// One standby and the node beside the other are down, and an operator removes that other standby.
    RemovalBesideSilentNode,
    /// Both standbys stop, and an operator gives up the copy at a second site.
    AsyncAfterStall,
    /// An operator restores a deleted key while the clients write.
    KeyRestored,
    /// The primary dies while a node at another site stands in as its witness.
    DeathBesideStandIn,
    /// An operator removes the only node that reaches both others.
    RemovalBehindLine,
    /// A firewall closes the port of the leader, and then the primary freezes.
    LeadersPortClosed,
    /// An operator replaces the node beside the primary while a standby is down.
    WitnessReplaced,
    /// The site of a standby is lost right before an operator removes the other standby.
    SiteLostBeforeRemoval,
    /// The line to the only standby that runs fails, and the backup reads that standby.
    BackupBehindLine,
    /// A firewall closes the port of the first standby to other sites, and then the site of the primary is lost.
    StandbysPortClosed,
    /// A firewall closes the port of the primary to other sites, and no standby runs.
    LastServersPortClosed,
    /// An operator evacuates the site of the primary while the other two sites cannot reach each other.
    EvacuationBehindLine,
    /// The primary dies while the two other sites cannot reach each other.
    DeathBehindLine,
    /// The leader does not reach a standby that keeps a frozen primary open.
    FreezeBesideClosedPort,
    /// An operator removes a node that is cut off, and the primary still lists the connections of its gate.
    CutOffNodeRemoved,
    /// An operator replaces the leader while a site is lost.
    LeaderReplaced,
    /// An operator replaces the only node that reaches the primary.
    LastGateReplaced,
    /// The store refuses some requests, and never answers others.
    FlakyStore,
    /// The clock of the node that records is two seconds ahead.
    RecordersClockOff,
    /// Several objects of the backup are damaged, and an operator verifies it.
    ObjectsDamaged,
    /// Beside an arbiter, the data centre of the primary is lost.
    PrimaryLostBesideArbiter,
    /// Beside an arbiter, the data centre of the standby is lost.
    StandbyLostBesideArbiter,
    /// Beside an arbiter, the node of the primary is down, and the line between the data centres fails for a while.
    NodeDownBesideArbiter,
    /// The primary accepts no new connections.
    PrimaryDropsNewConnections,
    /// The primary dies, and so does its successor before that accepts writes.
    NewPrimaryKilled,
    /// The primary dies, and the site of its successor is cut off before the promotion.
    CandidateCutOff,
    /// The same, right after the promotion.
    NewPrimaryCutOff,
    /// The primary dies behind a port that is closed to other sites, so no quorum sees its end.
    DeathBehindClosedPort,
    /// Beside an arbiter, the primary dies while the port of the standby is closed to other sites.
    LastStandbysPortClosed,
    /// The site of a standby is lost while no standby reaches the primary.
    SiteLostBesideClosedPort,
    /// A firewall closes the port of a node that has just got the leadership.
    NewLeadersPortClosed,
    /// The site of the leader is lost while its line to the other standby's site is down.
    LeaderLostBehindLine,
    /// The primary fails to save while only its own site reaches it, and no standby runs.
    SaveFailsBehindClosedPort,
    /// After a power cut only its own site reaches the primary. That site serves, and is then lost.
    LastServingSiteLost,
    /// Beside an arbiter, the only node restarts whose gate still serves.
    LastServingGateRestarts,
    /// The site of the primary is cut off and returns. Its server is killed while it is rewound.
    RewindLosesServer,
    /// The same, but the node beside it is killed.
    RewindLosesNode,
    /// The same, but the leader is killed.
    RewindLosesLeader,
    /// The same, but the new primary is killed.
    RewindLosesPrimary,
    /// The same, but all sites lose power.
    RewindLosesPower,
    /// The site of the primary is lost while it has the leader.
    LeaderLostWithPrimary,
}

impl Incident {
    /// When the faults of each incident rest, in microseconds.
    pub(crate) const CALM_US: u64 = START_US + 20_000_000;

    pub(super) fn plan(self) -> Plan {
        let fault =
            |at_ms: u64, lasts, target, kind| Fault::new(START_US + at_ms * 1_000, lasts, target, kind);
        let lasting = |target, kind| fault(0, Lasts::UntilRepaired, target, kind);
        let (first, second, mut layout) =
            (Target::AfterPrimary(1), Target::AfterPrimary(2), Layout::default_for(3));
        let line = |from, to| lasting(from, Kind::Line { to, one_way: false });
        let cut_off = [first, second].map(|to| line(Target::Primary, to));
        let node_dies = Kind::Node(crate::fault::Kind::Kill);
        let isolation = Kind::Node(crate::fault::Kind::Isolate { with_next: false });
        let transfer =
            |to| fault(0, Lasts::Us(0), to, Kind::Node(crate::fault::Kind::Transfer { named: true }));
        let in_rewind = |target, kind| {
            let cut_off = cut_off.map(|line| Fault { lasts: Lasts::Us(7_000_000), ..line });
            let second_fault = Fault { in_rewind: true, ..fault(0, Lasts::Us(2_000_000), target, kind) };
            (cut_off.into_iter().chain([second_fault]).collect(), Trial::Serves)
        };
        let (faults, trial) = match self {
            Incident::LeaderLostWithPrimary => {
                let transfer = Fault { at_us: START_US + 4_000_000, ..transfer(Target::Primary) };
                (
                    vec![transfer, fault(8_000, Lasts::UntilRepaired, Target::Primary, Kind::SiteLoss)],
                    Trial::ServesAfterLeases,
                )
            }
            Incident::RewindLosesServer => in_rewind(Target::Site(1), Kind::ServerKill),
            Incident::RewindLosesNode => in_rewind(Target::Site(1), node_dies),
            Incident::RewindLosesLeader => in_rewind(Target::Leader, node_dies),
            Incident::RewindLosesPrimary => in_rewind(Target::Primary, Kind::ServerKill),
            Incident::RewindLosesPower => in_rewind(Target::Primary, Kind::PowerCut),
            Incident::LineToPrimary => (vec![line(Target::Primary, second)], Trial::None),
            Incident::LineBetweenStandbys => (vec![line(first, second)], Trial::None),
            Incident::SiteLostBehindLine => {
                (vec![line(Target::Primary, second)], Trial::Forecast(Target::Primary, Kind::SiteLoss))
            }
            Incident::PrimaryCutOff => (cut_off.into(), Trial::None),
            Incident::LocalPrimaryCutOff => {
                layout.durability = Durability::Local;
                (cut_off.into(), Trial::None)
            }
            Incident::LonePrimaryCutOff => {
                (layout.entrance, layout.durability) = (Entrance::Direct, Durability::Async);
                let death = lasting(Target::Primary, node_dies);
                (cut_off.into_iter().chain([death]).collect(), Trial::None)
            }
            Incident::SwitchoverAndRestart => {
                (layout.entrance, layout.durability) = (Entrance::Direct, Durability::Async);
                let switchover = fault(0, Lasts::Us(0), first, Kind::Routine(Routine::Switchover));
                (
                    vec![switchover, fault(6_000, Lasts::Us(3_000_000), Target::Primary, Kind::ServerKill)],
                    Trial::None,
                )
            }
            Incident::StandbysDown => {
                ([first, second].map(|at| lasting(at, Kind::ServerKill)).into(), Trial::None)
            }
            Incident::ClientsLeaveInStalls => {
                let stall = |number: u64| {
                    fault(number * 400, Lasts::Us(200_000), Target::Primary, Kind::ServerFreeze)
                };
                ((0..48).map(stall).collect(), Trial::None)
            }
            Incident::RemovalBesideLostSite => {
                (vec![lasting(second, Kind::SiteLoss)], Trial::Routine(first, Routine::RemoveMember, None))
            }
            Incident::DeathForgotten => {
                let stop = |target| fault(0, Lasts::Us(19_000_000), target, Kind::ServerKill);
                let death = fault(14_000, Lasts::Beyond, Target::Primary, Kind::ServerKill);
                (
                    vec![
                        stop(first),
                        stop(second),
                        death,
                        fault(16_000, Lasts::Us(100_000), first, Kind::AllNodes),
                    ],
                    Trial::None,
                )
            }
            Incident::FullDisk => {
                layout.has_backup = true;
                (vec![lasting(Target::Primary, Kind::ServerDisk(DiskFault::Full))], Trial::None)
            }
            Incident::SaveFailsBeforeSwitchover => {
                layout.server_line = "replica-ignore-disk-write-errors yes";
                (
                    Vec::new(),
                    Trial::Routine(
                        first,
                        Routine::Switchover,
                        Some((first, Kind::ServerDisk(DiskFault::SaveFails))),
                    ),
                )
            }
            Incident::NodeDiesBeforeRemoval => {
                (Vec::new(), Trial::Routine(first, Routine::RemoveNode, Some((second, node_dies))))
            }
            Incident::RemovalBesideSilentNode => (
                vec![lasting(second, Kind::ServerKill), lasting(first, node_dies)],
                Trial::Routine(first, Routine::RemoveMember, None),
            ),
            Incident::AsyncAfterStall => {
                let change = fault(12_000, Lasts::Us(0), first, Kind::Routine(Routine::Async));
                let stops = [first, second].map(|at| fault(0, Lasts::Us(19_000_000), at, Kind::ServerKill));
                (stops.into_iter().chain([change]).collect(), Trial::None)
            }
            Incident::KeyRestored => {
                layout.has_backup = true;
                (Vec::new(), Trial::Routine(first, Routine::Restore, None))
            }
            Incident::DeathBesideStandIn => (
                vec![lasting(Target::Primary, node_dies)],
                Trial::Forecast(Target::Primary, Kind::ServerKill),
            ),
            Incident::RemovalBehindLine => {
                (vec![line(Target::Primary, second)], Trial::Routine(first, Routine::RemoveNode, None))
            }
            Incident::LeadersPortClosed => (
                vec![lasting(Target::Leader, Kind::NodePort)],
                Trial::Forecast(Target::Primary, Kind::ServerFreeze),
            ),
            Incident::WitnessReplaced => (
                vec![lasting(second, Kind::ServerKill)],
                Trial::Routine(Target::Primary, Routine::MoveNode, None),
            ),
            Incident::SiteLostBeforeRemoval => {
                (Vec::new(), Trial::Routine(first, Routine::RemoveMember, Some((second, Kind::SiteLoss))))
            }
            Incident::StandbysPortClosed => {
                (vec![lasting(first, Kind::ServerPort)], Trial::Forecast(Target::Primary, Kind::SiteLoss))
            }
            Incident::LastServersPortClosed => {
                layout.durability = Durability::Local;
                let stops = [first, second].map(|at| lasting(at, Kind::ServerKill));
                let port = fault(8_000, Lasts::UntilRepaired, Target::Primary, Kind::ServerPort);
                (stops.into_iter().chain([port]).collect(), Trial::None)
            }
            Incident::EvacuationBehindLine => {
                (vec![line(first, second)], Trial::Routine(Target::Primary, Routine::Evacuate, None))
            }
            Incident::DeathBehindLine => {
                (vec![line(first, second)], Trial::Forecast(Target::Primary, Kind::ServerKill))
            }
            Incident::FreezeBesideClosedPort => {
                let removal = fault(0, Lasts::Us(0), Target::Primary, Kind::Routine(Routine::RemoveNode));
                let port = fault(3_000, Lasts::UntilRepaired, Target::Leader, Kind::ServerPort);
                let restart = fault(4_000, Lasts::Us(3_000_000), first, Kind::PowerCut);
                (vec![removal, port, restart], Trial::Forecast(Target::Primary, Kind::ServerFreeze))
            }
            Incident::CutOffNodeRemoved => {
                let cut = lasting(first, isolation);
                (vec![cut, fault(3_000, Lasts::Us(0), first, Kind::Routine(Routine::MoveNode))], Trial::None)
            }
            Incident::LeaderReplaced => (
                vec![lasting(Target::Primary, Kind::SiteLoss)],
                Trial::Routine(Target::Leader, Routine::MoveNode, None),
            ),
            Incident::LastGateReplaced => {
                let restart = fault(100, Lasts::Us(200_000), first, Kind::AllNodes);
                (
                    vec![lasting(Target::Primary, Kind::ServerPort), restart],
                    Trial::Routine(Target::Primary, Routine::MoveNode, None),
                )
            }
            Incident::FlakyStore => {
                layout.has_backup = true;
                (vec![lasting(first, Kind::Store(StoreFault::Flaky))], Trial::None)
            }
            Incident::RecordersClockOff => {
                layout.has_backup = true;
                (vec![fault(5_000, Lasts::UntilRepaired, first, Kind::ClockOff(2))], Trial::None)
            }
            Incident::ObjectsDamaged => {
                layout.has_backup = true;
                (
                    [1, 9, 14]
                        .map(|number| fault(15_000, Lasts::Us(0), first, Kind::ObjectDamaged(number)))
                        .into(),
                    Trial::None,
                )
            }
            Incident::PrimaryLostBesideArbiter => {
                layout = Layout::with_arbiter();
                (Vec::new(), Trial::Forecast(Target::Primary, Kind::SiteLoss))
            }
            Incident::StandbyLostBesideArbiter => {
                layout = Layout { has_backup: true, ..Layout::with_arbiter() };
                (Vec::new(), Trial::Forecast(first, Kind::SiteLoss))
            }
            Incident::NodeDownBesideArbiter => {
                layout = Layout::with_arbiter();
                let cut =
                    fault(0, Lasts::Us(6_000_000), Target::Primary, Kind::Line { to: first, one_way: false });
                (vec![cut, fault(12_000, Lasts::UntilRepaired, Target::Primary, node_dies)], Trial::None)
            }
            Incident::PrimaryDropsNewConnections => {
                (vec![lasting(Target::Primary, Kind::ServerBacklog)], Trial::None)
            }
            Incident::NewPrimaryKilled | Incident::CandidateCutOff | Incident::NewPrimaryCutOff => {
                layout.durability = Durability::Local;
                let kind = if self == Incident::NewPrimaryKilled { Kind::ServerKill } else { isolation };
                let phase = if self == Incident::CandidateCutOff { Phase::Fence } else { Phase::Redirect };
                let second_fault = lasting(Target::Candidate, kind).during(phase);
                (vec![lasting(Target::Primary, Kind::ServerKill), second_fault], Trial::Serves)
            }
            Incident::DeathBehindClosedPort => {
                layout = Layout { durability: Durability::Local, ..Layout::default_for(2) };
                let port = fault(4_000, Lasts::UntilRepaired, Target::Primary, Kind::ServerPort);
                (
                    vec![lasting(second, Kind::SiteLoss), port],
                    Trial::Forecast(Target::Primary, Kind::ServerKill),
                )
            }
            Incident::LastStandbysPortClosed => {
                layout = Layout::with_arbiter();
                (
                    vec![lasting(Target::Primary, Kind::ServerPort)],
                    Trial::Forecast(Target::Primary, Kind::ServerKill),
                )
            }
            Incident::SiteLostBesideClosedPort => {
                let restart = fault(7_300, Lasts::Us(450_000), second, node_dies);
                (
                    vec![lasting(Target::Primary, Kind::ServerPort), restart],
                    Trial::Forecast(second, Kind::SiteLoss),
                )
            }
            Incident::NewLeadersPortClosed => {
                layout = Layout::default_for(2);
                let again = Fault { at_us: START_US + 2_000_000, ..transfer(second) };
                (
                    vec![transfer(first), again, fault(2_800, Lasts::UntilRepaired, second, Kind::NodePort)],
                    Trial::None,
                )
            }
            Incident::LeaderLostBehindLine => {
                let cut = Fault { at_us: START_US + 12_000_000, ..line(second, first) };
                (vec![lasting(second, Kind::ServerPort), cut], Trial::Forecast(second, Kind::SiteLoss))
            }
            Incident::SaveFailsBehindClosedPort => {
                layout = Layout { durability: Durability::Local, ..Layout::default_for(2) };
                let port = fault(4_000, Lasts::UntilRepaired, Target::Primary, Kind::ServerPort);
                let disk = fault(
                    12_000,
                    Lasts::UntilRepaired,
                    Target::Primary,
                    Kind::ServerDisk(DiskFault::SaveFails),
                );
                (vec![lasting(first, Kind::ServerKill), port, disk], Trial::None)
            }
            Incident::LastServingSiteLost => {
                layout.durability = Durability::Local;
                let power_cut = fault(200, Lasts::Us(3_800_000), first, Kind::PowerCut);
                (
                    vec![lasting(Target::Primary, Kind::ServerPort), power_cut],
                    Trial::Forecast(Target::Primary, Kind::SiteLoss),
                )
            }
            Incident::LastServingGateRestarts => {
                layout = Layout::with_arbiter();
                let cut = lasting(Target::Primary, Kind::Line { to: first, one_way: true });
                (vec![cut, fault(12_000, Lasts::Us(30_000), Target::Primary, Kind::NodeStop)], Trial::None)
            }
            Incident::BackupBehindLine => {
                (layout.has_backup, layout.durability) = (true, Durability::Local);
                (vec![lasting(first, Kind::SiteLoss), line(Target::Primary, second)], Trial::None)
            }
        };
        Plan { layout, faults: faults.into_iter().enumerate().collect(), trial }
    }
}
