//! Converts the replicated state into messages of the API.

use primacy_core::record::{OutageCause, PresentOutage};
use primacy_core::view::View;
use primacy_core::{BlockReason, Group, GroupName, GroupState, Moment, Revision};
use primacy_core::{detect, hindered, plan};
use primacy_wire::v1;

/// The consistency of an answer, and its age.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Freshness {
    pub(crate) consistency: v1::Consistency,
    pub(crate) age_ms: u64,
}

/// A group's primary.
pub(crate) fn primary(group: &Group, revision: Revision, fresh: Freshness) -> v1::Primary {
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
        reason: reason(group),
        consistency: fresh.consistency.into(),
        age_ms: fresh.age_ms,
    }
}

/// A group in one line. With `seen`, includes the number of standbys that are ready.
pub(crate) fn summary(
    group: &Group,
    revision: Revision,
    fresh: Freshness,
    seen: Option<(&View, Moment)>,
) -> v1::GroupSummary {
    let ready = seen.map(|(view, at)| {
        let candidates = detect::candidates(group, view, at);
        let accepts =
            |c: &&detect::Candidate<'_>| hindered::would_refuse(group, &c.member.name, view).is_none();
        candidates.iter().filter(accepts).count() as u32
    });
    let standbys =
        group.spec.members.iter().filter(|m| group.primary.as_ref().is_none_or(|p| p.member != m.name));
    let block = seen.and_then(|(view, at)| {
        let committed =
            detect::present_block(group, view, at).filter(|_| group.state() == GroupState::Blocked);
        committed.or_else(|| hindrance(group, view, at))
    });
    let delay = seen.and_then(|(view, at)| plan::failover_delay(group, view, at));
    let otherwise = if delay.is_some() { GroupState::Switching } else { group.state() };
    v1::GroupSummary {
        group: group.spec.name.to_string(),
        kind: v1::GroupKind::from(&group.spec.kind).into(),
        primary: group.primary.as_ref().map(|_| primary(group, revision, fresh)),
        state: state(if block.is_some() { GroupState::Blocked } else { otherwise }).into(),
        reason: block.as_ref().map(ToString::to_string).or(delay).or_else(|| reason(group)),
        remedy: block.as_ref().map(|why| why.remedy(&group.spec.name)).or_else(|| remedy(group)),
        standbys_ready: ready,
        standbys_total: standbys.count() as u32,
        last_transition: group.history.back().map(Into::into),
    }
}

/// Why the primary does not serve although the committed state says so, as this node sees it. An operator
/// must act.
pub(crate) fn hindrance(group: &Group, view: &View, at: Moment) -> Option<BlockReason> {
    let primary = group.primary.as_ref().filter(|_| group.state() == GroupState::Serving)?;
    let hindrance = hindered::hindrance(group, view, at)?;
    Some(BlockReason::PrimaryHindered { member: primary.member.clone(), hindrance })
}

/// Why a group does not serve as it should, in words.
pub(crate) fn reason(group: &Group) -> Option<String> {
    match group.state() {
        GroupState::Serving => None,
        GroupState::Unassigned => Some("no member is primary yet".to_owned()),
        GroupState::Switching => {
            group.transition.as_ref().map(|t| format!("{} is taking over: {}", t.to, t.phase))
        }
        GroupState::Blocked => group.blocked.as_ref().map(|b| b.reason.to_string()),
        GroupState::Paused => paused(group),
    }
}

/// The operator who paused a group, and the reason.
pub(crate) fn paused(group: &Group) -> Option<String> {
    group.paused.as_ref().map(|p| match &p.reason {
        Some(why) => format!("paused by {}: {why}", p.by),
        None => format!("paused by {}", p.by),
    })
}

/// What an operator can do to have the group serve again.
pub(crate) fn remedy(group: &Group) -> Option<String> {
    let name: &GroupName = &group.spec.name;
    match group.state() {
        GroupState::Serving | GroupState::Unassigned | GroupState::Switching => None,
        GroupState::Blocked => group.blocked.as_ref().map(|b| b.reason.remedy(name)),
        GroupState::Paused => Some(format!("primacy resume {name}")),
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

/// A group that serves by the committed state needs an operator while the record has an outage of it that the leader cannot end.
pub(crate) fn with_outage(summary: v1::GroupSummary, outage: Option<&PresentOutage>) -> v1::GroupSummary {
    match outage.map(|outage| &outage.cause) {
        Some(OutageCause { reason, remedy: remedy @ Some(_), .. })
            if summary.state() == v1::GroupState::Serving =>
        {
            let (reason, remedy) = (Some(reason.clone()), remedy.clone());
            v1::GroupSummary { state: v1::GroupState::Blocked.into(), reason, remedy, ..summary }
        }
        Some(_) | None => summary,
    }
}
