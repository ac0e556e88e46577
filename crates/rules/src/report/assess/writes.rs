//! Whether clients can write now, and the state that follows from it.

use crate::decide::detect::{self, Health};
use crate::decide::writes::{self, OutageCause, Writes, block_remedies};
use crate::decide::{hindrances, plan, shards};
use crate::report::record::PresentOutage;
use primacy_core::state::findings::{Finding, FindingKind, Remedy, capitalised};
use primacy_core::view::Facts;
use primacy_core::{BlockReason, Cause, Group, GroupState};

/// What a client that writes now would find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteAccess {
    /// The client's write is acknowledged.
    Pass,
    /// The primary accepts writes, but none passes a gate.
    DirectOnly,
    /// No client can write.
    Fail,
    /// The reports do not tell yet, or a planned change is under way.
    Unknown,
}

impl WriteAccess {
    /// One word for programs.
    pub fn word(self) -> &'static str {
        match self {
            WriteAccess::Pass => "pass",
            WriteAccess::DirectOnly => "direct_only",
            WriteAccess::Fail => "fail",
            WriteAccess::Unknown => "unknown",
        }
    }

    /// The words before the cause in a finding about writes that do not pass.
    pub(super) fn lead_in(self) -> &'static str {
        match self {
            WriteAccess::DirectOnly => "Writes through gates have stopped: ",
            WriteAccess::Fail => "Writes have stopped: ",
            WriteAccess::Pass | WriteAccess::Unknown => "",
        }
    }
}

/// How a group serves its clients now.
pub(super) struct Service {
    pub(super) writes: WriteAccess,
    pub(super) state: GroupState,
    pub(super) reason: Option<String>,
    pub(super) remedies: Vec<Remedy>,
    pub(super) findings: Vec<Finding>,
}

impl Service {
    /// By the committed state, and by what hinders a primary that runs.
    pub(super) fn new(facts: &Facts<'_>, group: &Group, writes: WriteAccess) -> Service {
        let Facts { view, now, .. } = *facts;
        let block = match group.state() {
            GroupState::Blocked => detect::present_block(group, view, now),
            GroupState::Serving => group.primary.as_ref().zip(hindrances::hindrance(group, view, now)).map(
                |(primary, hindrance)| BlockReason::PrimaryHindered {
                    member: primary.member.clone(),
                    hindrance,
                },
            ),
            GroupState::Unassigned | GroupState::Switching | GroupState::Paused => None,
        };
        let state = if block.is_some() { GroupState::Blocked } else { group.state() };
        let reason = block.as_ref().map(ToString::to_string).or_else(|| committed_reason(group));
        let (kind, remedies) = match state {
            GroupState::Serving | GroupState::Switching => (None, vec![]),
            GroupState::Unassigned => (Some(FindingKind::NoPrimary), vec![]),
            GroupState::Paused => (Some(FindingKind::Paused), vec![Remedy::resume(&group.spec.name)]),
            GroupState::Blocked => (
                Some(FindingKind::Blocked),
                block.map_or_default(|block| block_remedies(facts, group, &block)),
            ),
        };
        let finding = kind.zip(reason.as_deref()).map(|(kind, why)| {
            let detail = match state {
                GroupState::Paused => format!("No failover starts by itself: the group is {why}"),
                GroupState::Blocked => format!("The group needs an operator: {why}"),
                GroupState::Serving | GroupState::Switching | GroupState::Unassigned => capitalised(why),
            };
            Finding::new(kind, detail).remedies(remedies.clone())
        });
        Service { writes, state, reason, remedies, findings: finding.into_iter().collect() }
    }

    /// `state` takes the place of `Serving`.
    pub(super) fn outage(facts: &Facts<'_>, group: &Group, cause: OutageCause, state: GroupState) -> Service {
        let writes = if cause.gates_only { WriteAccess::DirectOnly } else { WriteAccess::Fail };
        let mut service = Service::new(facts, group, writes);
        let is_same_cause = service.reason.as_ref() == Some(&cause.reason);
        if service.state == GroupState::Serving {
            (service.state, service.reason) = (state, Some(cause.reason.clone()));
        }
        if !cause.remedies.is_empty() {
            service.remedies.clone_from(&cause.remedies);
        }
        service.findings.retain(|finding| finding.kind != FindingKind::NoPrimary && !is_same_cause);
        let detail = match (&group.primary, group.blocked.as_ref().map(|block| &block.reason)) {
            // These reasons say only why no failover starts, so the detail adds what is wrong with the primary.
            (Some(primary), Some(BlockReason::NoCandidate { .. } | BlockReason::LossOverBudget { .. })) => {
                let health = detect::verdict(group, &primary.member, facts.view, facts.now).health;
                let moving =
                    if shards::is_loss_unknown(group, facts.view) { ", its slots were moving" } else { "" };
                format!("the primary {} is {}{moving}, and {}", primary.member, health.word(), cause.reason)
            }
            _ => cause.reason,
        };
        let alone =
            group.primary.as_ref().filter(|_| group.blocked.is_some() && group.needs_proof_of_no_loss());
        let alone = alone.map_or_default(|primary| format!("; {}", primary.alone_words()));
        let detail = format!("{}{detail}{alone}", writes.lead_in());
        service.findings.push(Finding::new(FindingKind::NoWrites, detail).remedies(cause.remedies));
        service
    }
}

/// Why a group does not serve by the committed state alone.
pub fn committed_reason(group: &Group) -> Option<String> {
    match group.state() {
        GroupState::Serving => None,
        GroupState::Unassigned => Some("no member is primary yet".to_owned()),
        GroupState::Switching => {
            group.transition.as_ref().map(|t| format!("{} is taking over: {}", t.to, t.phase))
        }
        GroupState::Blocked => group.blocked.as_ref().map(|block| block.reason.to_string()),
        GroupState::Paused => group.paused.as_ref().map(ToString::to_string),
    }
}

/// By the leader's view. Some causes also appear for a moment while all is well. They count once they are `recorded`.
pub(super) fn service(facts: &Facts<'_>, group: &Group, recorded: Option<&PresentOutage>) -> Service {
    let Facts { view, now, .. } = *facts;
    let under_way = group.transition.as_ref().filter(|t| t.phase.refuses_writes());
    let under_way = under_way.or_else(|| group.transition_awaiting_standby());
    let is_planned = under_way.is_some_and(|t| writes::is_planned(t) || t.cause == Cause::Initial);
    let is_evident = || {
        under_way.is_some()
            || group.primary.is_none()
            || hindrances::refuses_writes(group, view, now).is_some()
            || (group.spec.has_sync_standby() && !group.spec.may_degrade() && group.sync_standby().is_none())
    };
    let mut cause = match (recorded, writes::writes(facts, group)) {
        (Some(recorded), _) => recorded.cause.clone(),
        (None, Writes::Fail { cause, is_certain, .. }) if is_certain || (!is_planned && is_evident()) => {
            cause
        }
        (None, Writes::Pass) if group.primary.is_some() => {
            return Service::new(facts, group, WriteAccess::Pass);
        }
        (None, Writes::Pass | Writes::Unknown | Writes::Fail { .. }) => {
            let mut service = Service::new(facts, group, WriteAccess::Unknown);
            if let Some(t) = under_way.filter(|_| service.state == GroupState::Serving) {
                service.state = GroupState::Switching;
                service.reason = Some(format!("{} has taken over, and producers wait for a standby", t.to));
            }
            return service;
        }
    };
    if let Some(delay) = plan::failover_delay(group, view, now) {
        cause.reason = delay;
    }
    let health =
        group.primary.as_ref().map(|primary| detect::verdict(group, &primary.member, view, now).health);
    let leader_acts = match under_way {
        Some(_) => cause.remedies.is_empty() || recorded.is_none(),
        None => cause.remedies.is_empty() && !matches!(health, Some(Health::Up | Health::Busy)),
    };
    Service::outage(
        facts,
        group,
        cause,
        if leader_acts { GroupState::Switching } else { GroupState::Blocked },
    )
}
