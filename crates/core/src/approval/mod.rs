//! What needs a second person, and who can be that person.
//!
//! A group with `approvals = 2` is protected. Whatever could lose its data or remove that protection needs an
//! approval, or the reason of an emergency.

mod weakening;

use crate::check::{Refusal, Request};
use crate::{Approval, GroupName, GroupSpec, Identity, RunRequest, Settings, State};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a request waits for its approval.
pub const WAITS_FOR: Duration = Duration::from_mins(15);

/// Whether a transition needs an approval: it accepts the loss of a protected group's data.
pub fn is_needed_for_transition(state: &State, request: &Request) -> bool {
    request.allow_data_loss && is_protected(state, &request.group)
}

/// The protected groups that a configuration removes or makes less safe, each with what must be approved.
pub fn needed_for_groups(state: &State, groups: &[GroupSpec], prune: bool) -> Vec<(GroupName, String)> {
    let protected = state.groups.values().map(|group| &group.spec).filter(|spec| spec.policy.needs_approval);
    let next: BTreeMap<_, _> = groups.iter().map(|spec| (&spec.name, spec)).collect();
    let why = |spec: &GroupSpec| match next.get(&spec.name) {
        None => prune.then(|| "the removal".to_owned()),
        Some(next) => Some(spec.weakened_by(next))
            .filter(|keys| !keys.is_empty())
            .map(|keys| format!("the change of {}", keys.join(", "))),
    };
    protected.filter_map(|spec| Some((spec.name.clone(), why(spec)?))).collect()
}

/// Whether a change of the settings needs an approval. An admin could otherwise create the second person, or remove
/// the audit trail. Root on a node needs none, so that an operator can always get in.
pub fn is_needed_for_settings(state: &State, by: Option<&Identity>) -> bool {
    state.groups.values().any(|group| group.spec.policy.needs_approval)
        && !matches!(by, Some(Identity::Node(_)))
}

/// Whether a run of these groups is an emergency. An ungraceful evacuation cannot wait for a second person.
///
/// # Errors
/// It may lose the data of a protected group, and has no reason of an emergency.
pub fn is_emergency_run(
    state: &State,
    request: &RunRequest,
    groups: &[GroupName],
    has_reason: bool,
) -> Result<bool, Refusal> {
    match groups.iter().find(|group| request.ungraceful && is_protected(state, group)) {
        Some(group) if !has_reason => Err(Refusal {
            code: "approval_required",
            message: format!(
                "{group} has approvals = 2; have its failover approved first, or add --emergency REASON"
            ),
        }),
        protected => Ok(protected.is_some()),
    }
}

/// The identity that approves a request. Only a client certificate can: an admin can create a token, and a node's key
/// is no person.
///
/// # Errors
/// `by` is the author of the request, or no client certificate.
pub fn second_person(
    settings: &Settings,
    approval: &Approval,
    by: Option<&Identity>,
) -> Result<Identity, Refusal> {
    let author = settings.person(&approval.requested_by);
    let second = by.filter(|identity| matches!(identity, Identity::Client(name) if *name != author));
    second.cloned().ok_or_else(|| Refusal {
        code: "second_person",
        message: format!("a user other than {author} must approve it, with a client certificate"),
    })
}

fn is_protected(state: &State, group: &GroupName) -> bool {
    state.groups.get(group).is_some_and(|group| group.spec.policy.needs_approval)
}
