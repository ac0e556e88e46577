//! What the gates must have done before the new primary accepts writes.
//!
//! An old primary that has acknowledged its fence still answers reads. A gate that has a lease and has not heard of
//! the transition would pass such an answer on, although the new primary has acknowledged a later write.
//!
//! In a switchover a gate also moves its subscribers to the new primary, and reports itself open until then. They
//! would miss what is published before.

use super::{answer_of, old_primary, phase_since};
use crate::detect::{self, Health};
use crate::plan::{Context, Wait};
use crate::view::of_group;
use crate::{ActionKey, NodeId, Proof, Transition, lease};
use std::time::Duration;

/// How long a switchover waits for gates that move their subscribers.
const MOVE_WITHIN: Duration = Duration::from_millis(500);

/// What the new primary waits for; none if no gate is in the way.
pub(super) fn wait(c: &Context<'_>, t: &Transition) -> Option<Wait> {
    for_stale_reads(c, t).or_else(|| for_subscribers(c, t))
}

pub(super) fn have_subscribers_at_old_primary(c: &Context<'_>, t: &Transition) -> bool {
    for_subscribers(c, t).is_some()
}

fn for_stale_reads(c: &Context<'_>, t: &Transition) -> Option<Wait> {
    let was_alive = matches!(t.proof, Some(Proof::Acknowledged { .. }));
    let from =
        old_primary(c, t).filter(|from| from.name != t.to && was_alive && c.group.spec.holds_replies())?;
    let follow =
        ActionKey { group: t.group.clone(), epoch: t.epoch, member: from.name.clone(), word: "follow" };
    // The barrier of a gate fails at a replica.
    let answers_no_barrier = c.view.done.contains_key(&follow)
        || answer_of(c, t, from).is_some_and(|status| !status.is_primary())
        || detect::verdict(c.group, &from.name, c.view, c.now).health == Health::Dead;
    // Later leases are on the new primary.
    let since = phase_since(c);
    let over_at = lease::gates_over_at(c.group, t, c.view).min(c.view.times.lease_over(since));
    if answers_no_barrier || c.now >= over_at {
        return None;
    }
    let leased = lease::leased_nodes(c.group, c.view, c.now).into_iter();
    let nodes = in_words(leased.filter(|node| !lease::gates_shut(c.group, t, c.view, *node)))?;
    let reason = format!("the gates of {nodes} may still read from {}", from.name);
    Some(Wait { reason, since, until: Some(over_at) })
}

fn for_subscribers(c: &Context<'_>, t: &Transition) -> Option<Wait> {
    let since = phase_since(c);
    let until = Some(since.after(MOVE_WITHIN)).filter(|until| t.planned && c.now < *until)?;
    let reports = of_group(&c.view.gates, &t.group);
    let open = reports.filter(|((_, node), report)| report.open && c.view.is_heard(*node, c.now));
    let nodes = in_words(open.map(|((_, node), _)| *node))?;
    let reason = format!("the gates of {nodes} must move their subscribers to {}", t.to);
    Some(Wait { reason, since, until: Some(until) })
}

fn in_words(nodes: impl Iterator<Item = NodeId>) -> Option<String> {
    nodes.map(|node| format!("node {}", node.0)).reduce(|all, next| format!("{all} and {next}"))
}
