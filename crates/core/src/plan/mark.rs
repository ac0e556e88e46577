//! Marks the data of a primary with the promotion under which it is written.
//!
//! The problem: a server that loads an append-only file has lost its replication id. Then nothing shows under
//! which primary its data was written. The idea: the leader leaves a mark in the data once the primary
//! accepts writes, and again if the mark is missing or old. The members that have the mark hold data that was
//! written under this epoch.

use super::{Context, Step};
use crate::ActionKind;
use crate::view::DataMark;
use std::time::Duration;

const RULE: &str = "mark";
/// A node reads the mark once a second after an action, and the last answer may have gone to another node.
const SHOWS_WITHIN: Duration = Duration::from_secs(3);

pub(super) fn step(c: &Context<'_>) -> Option<Step> {
    let primary = c.group.primary.as_ref()?;
    let member = c.group.spec.member(&primary.member)?;
    let (_, status) = c.view.answer(&c.group.spec.name, &member.name, c.now)?;
    let accepts = status.is_primary() && status.accepts_writes() && status.condition.obstacle.is_none();
    let mark = DataMark::of(primary);
    if !accepts || !status.condition.markable || status.condition.mark.as_ref() == Some(&mark) {
        return None;
    }
    let step = c.perform(RULE, primary.epoch, member, ActionKind::Mark { replid: mark.replid })?;
    let key = step.action()?.key();
    let never = c.view.failures.get(&key).is_some_and(|failure| failure.permanent);
    let just_done = c.view.done.get(&key).is_some_and(|done| c.now.since(*done) < SHOWS_WITHIN);
    (!never && !just_done).then_some(step)
}
