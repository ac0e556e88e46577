//! Keeps a promotion that was rolled back from winning the slots of a shard later.
//!
//! The problem: the candidate may have taken over just before it was cut off. No other server knows its config epoch. If
//! slots move before it returns, its claim does not demote the primary, but makes that delete its keys. The idea: the
//! primary gets a higher epoch at once.

use crate::decide::plan::{Context, Step};
use crate::decide::shards;
use primacy_core::ActionKind;

pub(super) fn step(c: &Context<'_>) -> Option<Step> {
    let above = shards::open_takeover(c.group, c.view, c.now)?.epoch;
    // In a move, the target's epoch must be the higher one.
    if !c.view.serves(c.group, c.now) || shards::slots_move(c.group, c.view) {
        return None;
    }
    c.perform(
        "raise_epoch",
        c.group.primary.as_ref()?.epoch,
        c.group.primary_member()?,
        ActionKind::RaiseEpoch { above },
    )
}
