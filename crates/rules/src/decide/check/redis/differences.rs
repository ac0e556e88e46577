//! What applications would find changed on the next primary. Only a user who would be locked out refuses a switchover.

use crate::decide::check::{Checklist, Request};
use crate::decide::plan::Context;
use primacy_core::state::findings::Rule;
use primacy_core::view::View;
use primacy_core::view::compare::{self, Harm};
use primacy_core::{Group, MemberName};
use std::time::Duration;

/// The leader reads the members before it checks a request. An older comparison means that this has failed.
const CURRENT_WITHIN: Duration = Duration::from_secs(3);

/// Adds no check while the primary has not been read.
pub(super) fn add_switchover_checks(
    list: &mut Checklist,
    c: &Context<'_>,
    to: &MemberName,
    request: &Request,
) {
    let (group, view) = (c.group, c.view);
    let Some(all) = compare::current_comparison(group, view) else { return };
    let (name, from) = (&group.spec.name, &all.primary);
    let lockouts = compare::at_least(Harm::LocksOut, group, view, to);
    let passes = lockouts.is_empty() || request.allow_differences;
    let detail = if !passes {
        format!(
            "{}; `primacy status {name}` has the remedy; to lock that user out: primacy switchover {name} --to {to} --allow-differences",
            compare::describe(lockouts, to, from)
        )
    } else if !lockouts.is_empty() {
        format!("it is accepted that {to} locks a user out")
    } else if let Some(member) = all.unlisted.iter().find(|member| [from, to].contains(member)) {
        format!("unknown: Primacy cannot read all users and rights of {member}")
    } else {
        match compare::of(group, view, to).and_then(|compared| compared.at).map(|at| c.now.since(at)) {
            Some(age) if age <= CURRENT_WITHIN => format!("every user of {from} is admitted by {to}"),
            Some(age) => format!("unknown: {to} was last compared with {from} {} s ago", age.as_secs()),
            None => format!("unknown: {to} was not compared with {from} yet"),
        }
    };
    list.check(Rule::Differences, passes, detail);
    if passes {
        warn(list, group, view, to);
    }
}

/// Names the differences of `to`, and refuses nothing.
pub(super) fn warn(list: &mut Checklist, group: &Group, view: &View, to: &MemberName) {
    if let Some(warning) = compare::warning(group, view, to) {
        list.check(Rule::Warning, true, warning);
    }
}
