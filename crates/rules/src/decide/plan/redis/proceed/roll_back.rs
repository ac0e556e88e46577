//! Ends a transition that was given up. The old primary accepts writes again, if it still can.

use super::{PROMOTE_WITHIN, answer_of, is_itself, old_primary, phase_since};
use crate::decide::detect::{self, Health};
use crate::decide::plan::acknowledgements::at_roll_back;
use crate::decide::plan::redis::fail_over;
use crate::decide::plan::redis::write_access::may_reopen;
use crate::decide::plan::{Context, Step, StepKind};
use primacy_core::{ActionKind, Command, Group, Transition, TransitionOutcome};
use std::cell::RefCell;

const RULE: &str = "roll_back";

pub(super) fn steps(c: &Context<'_>, t: &Transition) -> Vec<Step> {
    let Some(from) = old_primary(c, t) else { return confirm(c, t) };
    if answer_of(c, t, from).is_some_and(|s| !is_itself(c, s)) {
        return without_primary(c, t);
    }
    match detect::verdict(c.group, &from.name, c.view, c.now).health {
        Health::Dead | Health::Restarted | Health::Demoted => return without_primary(c, t),
        Health::Silent | Health::Busy if is_late(c) => return without_primary(c, t),
        Health::Up | Health::Suspected | Health::Silent | Health::Busy | Health::Unseen => {}
    }
    if !may_reopen(c) {
        // The old primary stays the primary, and accepts writes once the other members are fenced.
        return confirm(c, t);
    }
    let min_replicas = c.group.primary.as_ref().map_or(0, |p| p.fence.min_replicas);
    c.perform(RULE, t.epoch, from, ActionKind::Lift { min_replicas }).into_iter().collect()
}

/// The old primary cannot accept writes, but a group without a transition and a block counts as serving. So the block
/// of the next plan is committed first, and a short wait of that plan passes within the rollback.
fn without_primary(c: &Context<'_>, t: &Transition) -> Vec<Step> {
    if c.group.blocked.is_some() || c.group.paused.is_some() {
        return confirm(c, t);
    }
    let mut group = Group { transition: None, ..c.group.clone() };
    group.history.push_back(Transition { outcome: Some(TransitionOutcome::RolledBack), ..t.clone() });
    let next = Context { group: &group, waits: RefCell::default(), ..*c };
    let steps = fail_over::steps_with_restarts(&next);
    match (steps.first().map(|step| &step.kind), next.waits.into_inner()) {
        (Some(StepKind::Propose(Command::Block { .. })), _) => steps,
        // Only the next plan fences a member that accepts writes.
        (None, Some(wait)) if !is_late(c) && !has_writer(c, t) => {
            c.wait(wait.reason, wait.since, wait.until);
            vec![]
        }
        (Some(_) | None, _) => confirm(c, t),
    }
}

fn has_writer(c: &Context<'_>, t: &Transition) -> bool {
    let mut answers = c.group.spec.members.iter().filter_map(|member| answer_of(c, t, member));
    answers.any(|status| !status.is_fenced())
}

fn is_late(c: &Context<'_>) -> bool {
    c.now.since(phase_since(c)) >= PROMOTE_WITHIN
}

fn confirm(c: &Context<'_>, t: &Transition) -> Vec<Step> {
    let (group, acknowledgements) = (t.group.clone(), at_roll_back(c.group, t));
    Context::propose(RULE, Command::ConfirmRollBack { group, epoch: t.epoch, acknowledgements, at: c.wall })
}
