//! What the nodes know about endpoints: whether they answer, and whether a gate still leads to them.
//!
//! The problem: an endpoint cannot be told to refuse clients, and its silence does not show that it serves
//! none. The idea: clients reach it only through gates, each under a lease, so the gates are its fence. It is
//! fenced when every node that may hold a lease reports its gates closed, or when every lease has expired.

use super::{Candidate, Health, verdict};
use crate::decide::lease;
use primacy_core::view::View;
use primacy_core::{Evidence, Finding, Group, MemberName, MemberSpec, Moment, NodeId, Proof, Transition};
use std::time::Duration;

/// A health check may be slow, so an answer counts for this long while the verdict is `Up`.
const ANSWER_GOOD_FOR: Duration = Duration::from_secs(1);

/// A member that may be promoted: one that answers.
///
/// # Errors
/// Why the member cannot be promoted, in words.
pub fn candidate<'a>(
    group: &Group,
    member: &'a MemberSpec,
    view: &View,
    now: Moment,
) -> Result<Candidate<'a>, String> {
    let answer = view.freshest(&group.spec.name, &member.name);
    let answers = answer.is_some_and(|(at, _)| now.since(at) <= ANSWER_GOOD_FOR);
    match verdict(group, &member.name, view, now).health {
        Health::Up if answers => {
            Ok(Candidate { member, reach_bytes: 0, history: String::new(), in_lineage: true })
        }
        Health::Unseen => Err("has not been seen yet".to_owned()),
        Health::Up
        | Health::Dead
        | Health::Suspected
        | Health::Silent
        | Health::Busy
        | Health::Restarted
        | Health::Demoted => Err("does not answer".to_owned()),
    }
}

/// Whether no gate is open in a group without a primary. Until now another group may have had the same name.
pub fn nothing_leads(group: &Group, view: &View, now: Moment) -> bool {
    let report = |node| view.gates.get(&(group.spec.name.clone(), node));
    let shut = |node| report(node).is_some_and(|r| r.epoch == group.epoch_last() && !r.open);
    lease::leased_nodes(group, view, now).into_iter().all(shut)
}

/// The proof that no gate leads to the old primary, once there is one.
///
/// # Errors
/// The nodes that may still hold a lease and have not reported their gates closed.
pub fn gates_shut(group: &Group, t: &Transition, view: &View, now: Moment) -> Result<Proof, Vec<NodeId>> {
    let shut = |node: &NodeId| lease::gates_shut(group, t, view, *node);
    let open: Vec<NodeId> =
        lease::leased_nodes(group, view, now).into_iter().filter(|node| !shut(node)).collect();
    if !open.is_empty() {
        return Err(open);
    }
    let begun = view.phase_since.get(&group.spec.name).copied().unwrap_or(view.leading_since);
    let acknowledged = lease::leased_nodes(group, view, begun).iter().all(shut);
    let proof = || Proof::Acknowledged { code: Proof::GATES_CLOSED.to_owned() };
    Ok(if acknowledged { proof() } else { waited_out(group, t, view, now) })
}

/// The proof if a node that held a lease when the fence phase began did not report: its lease has expired.
fn waited_out(group: &Group, t: &Transition, view: &View, now: Moment) -> Proof {
    let ms = now.since(lease::gates_over_at(group, t, view)).as_millis() as u64;
    let over = |member: &MemberName| Evidence {
        observer: None,
        member: member.clone(),
        finding: Finding::LeaseOver { ms },
    };
    Proof::Expired { evidence: t.from.iter().map(over).collect(), min_replicas: 0, undetached: 0 }
}
