//! Converts the replicated state into messages of the API.

use primacy_core::state::findings::Remedy;
use primacy_core::{Group, GroupState, Revision};
use primacy_node::observe::GateTable;
use primacy_rules::report::assess::{self, GroupAssessment};
use primacy_wire::v1;

/// The consistency of an answer, and its age.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Freshness {
    pub(crate) consistency: v1::Consistency,
    pub(crate) age_ms: u64,
}

/// A group's primary.
pub(crate) fn primary(group: &Group, gates: &GateTable, revision: Revision, fresh: Freshness) -> v1::Primary {
    let primary = group.primary.as_ref();
    let member = primary.and_then(|p| group.spec.member(&p.member));
    v1::Primary {
        group: group.spec.name.to_string(),
        kind: v1::GroupKind::from(&group.spec.kind).into(),
        member: member.map(|m| m.name.to_string()),
        site: member.map(|m| m.site.to_string()),
        address: member.map(|m| m.address.to_string()),
        epoch: primary.map_or(0, |p| p.epoch.0),
        revision: revision.0,
        state: state(group.state()).into(),
        reason: assess::committed_reason(group),
        consistency: fresh.consistency.into(),
        age_ms: fresh.age_ms,
        gates: gates.of(group.spec.name.as_str()).into_iter().filter_map(|gate| gate.address).collect(),
    }
}

/// A group in one line.
pub(crate) fn summary(
    group: &Group,
    gates: &GateTable,
    revision: Revision,
    fresh: Freshness,
    assessed: &GroupAssessment,
) -> v1::GroupSummary {
    let standbys =
        group.spec.members.iter().filter(|m| group.primary.as_ref().is_none_or(|p| p.member != m.name));
    v1::GroupSummary {
        group: group.spec.name.to_string(),
        kind: v1::GroupKind::from(&group.spec.kind).into(),
        primary: group.primary.as_ref().map(|_| primary(group, gates, revision, fresh)),
        state: state(assessed.state).into(),
        reason: assessed.reason.clone(),
        remedy: Remedy::any_of(&assessed.remedies),
        standbys_ready: Some(assessed.standbys_ready),
        standbys_total: standbys.count() as u32,
        last_transition: group.history.back().map(Into::into),
    }
}

pub(crate) fn state(state: GroupState) -> v1::GroupState {
    match state {
        GroupState::Unassigned => v1::GroupState::Unassigned,
        GroupState::Serving => v1::GroupState::Serving,
        GroupState::Switching => v1::GroupState::Switching,
        GroupState::Blocked => v1::GroupState::Blocked,
        GroupState::Paused => v1::GroupState::Paused,
    }
}
