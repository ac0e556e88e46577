//! What applications would find changed on the next primary. Only a user who would be locked out refuses a switchover.

use crate::check::{Checklist, Request, Rule};
use crate::compare::{self, Harm};
use crate::view::View;
use crate::{Group, MemberName};

/// Adds no check while `to` has not been compared.
pub(super) fn of_switchover(
    list: &mut Checklist,
    group: &Group,
    view: &View,
    to: &MemberName,
    request: &Request,
) {
    let (Some(all), Some(_)) = (compare::of_group(group, view), compare::of(group, view, to)) else { return };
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
        format!("unknown: Primacy cannot list the users of {member}")
    } else {
        format!("{to} admits every user of {from}")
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
