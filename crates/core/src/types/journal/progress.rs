//! The contents of the journal.

use crate::{GroupName, MemberName, Policy, Run, Transition, WallTime};
use std::collections::BTreeMap;

/// One entry of the record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// A change of primary.
    Transition {
        /// The change.
        transition: Box<Transition>,
        /// The objectives of its time.
        objectives: Policy,
        /// The delay of the link before it.
        at_risk_ms: Option<u64>,
    },
    /// A stretch of time.
    Period(Period),
    /// A drill, an evacuation or a return.
    Run(Run),
}

/// What held during a period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeriodKind {
    /// The group existed, and had had a primary.
    Managed,
    /// The primary was down, or refused writes.
    Outage,
    /// More was at risk than the objective allows.
    AboveRpo,
    /// A drill was overdue.
    DrillOverdue,
    /// No leader is known to have watched.
    Unwatched,
}

impl PeriodKind {
    /// The word in alerts and JSON.
    pub fn word(self) -> &'static str {
        match self {
            PeriodKind::Managed => "managed",
            PeriodKind::Outage => "outage",
            PeriodKind::AboveRpo => "above_rpo",
            PeriodKind::DrillOverdue => "drill_overdue",
            PeriodKind::Unwatched => "unwatched",
        }
    }
}

/// A stretch of time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Period {
    /// What held.
    pub kind: PeriodKind,
    /// None for all groups.
    pub group: Option<GroupName>,
    /// Its begin.
    pub from: WallTime,
    /// None while it lasts.
    pub to: Option<WallTime>,
    /// What was found at its begin.
    pub detail: String,
}

/// What the next leader needs in order to go on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Up to this time every period is recorded.
    pub watched_until: WallTime,
    /// The last number that a period, a run or an alert got.
    pub last_number: u64,
    /// The periods that last.
    pub open: Vec<Period>,
    /// The run under way.
    pub run: Option<Run>,
    /// What a return brings back.
    pub evacuated: Vec<EvacuatedGroup>,
    /// The groups that had a drill, or expect one.
    pub drills: BTreeMap<GroupName, DrillTimes>,
    /// The alerts that a webhook has yet to take, the oldest first.
    pub alerts: Vec<Alert>,
    /// The number of the last alert that each webhook has taken.
    pub delivered: BTreeMap<String, u64>,
}

impl Progress {
    /// The number of the last alert that a webhook has taken.
    pub fn delivered_to(&self, webhook: &str) -> u64 {
        self.delivered.get(webhook).copied().unwrap_or(0)
    }
}

/// A group that an evacuation has moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvacuatedGroup {
    /// The group.
    pub group: GroupName,
    /// The site that it has left, as the request named it.
    pub site: String,
    /// Its primary there.
    pub member: Option<MemberName>,
}

/// The drills of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DrillTimes {
    /// When the last one passed.
    pub passed_at: Option<WallTime>,
    /// When the next one was announced.
    pub announced_at: Option<WallTime>,
    /// When the last one started.
    pub tried_at: Option<WallTime>,
}

/// A message for webhooks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alert {
    /// Rises with each alert.
    pub number: u64,
    /// When it began.
    pub at: WallTime,
    /// Such as `failover`.
    pub name: String,
    /// None for the cluster.
    pub group: Option<GroupName>,
    /// `critical`, `warning` or `info`.
    pub severity: String,
    /// What happened.
    pub summary: String,
    /// `firing` and later `resolved` for a period; `event` for anything else.
    pub status: String,
}
