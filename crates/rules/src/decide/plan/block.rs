//! Blocks a group that needs an operator, and ends the block.

use super::Context;
use crate::decide::detect;
use primacy_core::{BlockReason, Command, Hindrance};

/// Why each member cannot be promoted, without numbers that change from plan to plan.
pub(super) fn why_no_candidate(c: &Context<'_>) -> String {
    let others = c.group.spec.members.iter().filter_map(|m| {
        let why = detect::why_not(c.group, &m.name, c.view, c.now)?;
        let is_primary = c.group.primary.as_ref().is_some_and(|p| p.member == m.name);
        (!is_primary).then(|| format!("{} {why}", m.name))
    });
    others.collect::<Vec<_>>().join("; ")
}

pub(super) fn block(c: &Context<'_>, reason: BlockReason) -> Option<Command> {
    let known = c.group.blocked.as_ref().map(|b| &b.reason);
    if known.is_some_and(|known| is_the_same(known, &reason)) {
        return None;
    }
    let (group, epoch) = (c.group.spec.name.clone(), c.group.epoch_last());
    let since = c.group.blocked.as_ref().map(|block| block.since);
    Some(Command::Block { group, epoch, reason, since, at: c.wall })
}

/// An estimate and a time change while the group waits. The first one stays until the reason changes otherwise.
fn is_the_same(known: &BlockReason, reason: &BlockReason) -> bool {
    match (known, reason) {
        (BlockReason::LossOverBudget { budget: known, .. }, BlockReason::LossOverBudget { budget, .. }) => {
            known == budget
        }
        (_, BlockReason::PrimaryHindered { hindrance: Hindrance::Busy { .. }, .. }) => {
            known.code() == reason.code()
        }
        _ => known == reason,
    }
}

pub(super) fn unblock(c: &Context<'_>) -> Option<Command> {
    c.group.blocked.as_ref().map(|_| Command::Unblock { group: c.group.spec.name.clone(), at: c.wall })
}
