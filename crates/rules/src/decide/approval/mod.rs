//! What needs a second person, and who can be that person.
//!
//! A group with `approvals = 2` is protected. Whatever could lose its data or remove that protection needs an
//! approval, or the reason of an emergency.

mod effect;

pub use effect::Effect;

use crate::decide::check::Refusal;
use primacy_core::state::findings::Rule;
use primacy_core::{Approval, CollectOrdered, GroupName, GroupSpec, Identity, RunRequest, Settings, State};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a request waits for its approval.
pub const WAITS_FOR: Duration = Duration::from_mins(15);

/// The protected groups that a configuration removes or makes less safe, each with what must be approved.
pub fn needed_for_groups(state: &State, groups: &[GroupSpec], prune: bool) -> Vec<(GroupName, String)> {
    let protected = state.groups.values().map(|group| &group.spec).filter(|spec| spec.policy.needs_approval);
    let next: BTreeMap<_, _> = groups.iter().map(|spec| (&spec.name, spec)).collect_ordered();
    let why = |spec: &GroupSpec| match next.get(&spec.name) {
        None => prune.then(|| "the removal".to_owned()),
        Some(next) => Some(spec.weakened_by(next))
            .filter(|keys| !keys.is_empty())
            .map(|keys| format!("the change of {}", keys.join(", "))),
    };
    protected.filter_map(|spec| Some((spec.name.clone(), why(spec)?))).collect()
}

/// The reason of the emergency if a node's key changes such settings. It never waits, so that an operator can always
/// get in.
pub fn emergency_of_node(by: Option<&Identity>) -> Option<String> {
    let Identity::Node(node) = by? else { return None };
    Some(format!("the key of node {node} has changed the settings"))
}

/// The person who requests an approval. The user of a node's key is unknown, and could be the second person too.
///
/// # Errors
/// `by` is a node, or a token that was created with a node's key.
pub fn first_person(settings: &Settings, by: &Identity) -> Result<String, Refusal> {
    let person = settings.person(by);
    let Ok(Identity::Node(node)) = person.parse() else { return Ok(person) };
    let key = format!("the key of node {node}");
    let who = if matches!(by, Identity::Node(_)) { key } else { format!("{by}, which {key} has created,") };
    Err(Refusal {
        code: Rule::ApprovalRequired,
        message: format!(
            "it needs two persons, and {who} is none; request it with your client certificate, or add --emergency REASON"
        ),
    })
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
            code: Rule::ApprovalRequired,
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
/// `by` is the author of the request or no client certificate, or the author is no person.
pub fn second_person(
    settings: &Settings,
    approval: &Approval,
    by: Option<&Identity>,
) -> Result<Identity, Refusal> {
    let author = first_person(settings, &approval.requested_by)?;
    let second = by.filter(|identity| matches!(identity, Identity::Client(name) if *name != author));
    second.cloned().ok_or_else(|| Refusal {
        code: Rule::SecondPerson,
        message: format!("a user other than {author} must approve it, with a client certificate"),
    })
}

/// Whether the group has `approvals = 2`. A failover that accepts a loss, or declares a host off, then needs an approval.
pub fn is_protected(state: &State, group: &GroupName) -> bool {
    state.groups.get(group).is_some_and(|group| group.spec.policy.needs_approval)
}
