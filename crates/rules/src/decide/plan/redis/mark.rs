//! Marks the data of a primary with the promotion under which it is written.
//!
//! The problem: a server that loads an append-only file has lost its replication id. Then nothing shows under
//! which primary its data was written. The idea: the leader leaves a mark in the data once the primary
//! accepts writes, and again if the mark is missing, old, or in the way of an application. The members that
//! have the mark hold data that was written under this epoch.

use crate::decide::plan::{Context, Step};
use primacy_core::ActionKind;
use primacy_core::view::DataMark;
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
    let is_marked = status.condition.mark.as_ref() == Some(&mark) && !status.condition.mark_collides;
    if !accepts || !status.condition.markable || is_marked {
        return None;
    }
    c.perform_seldom(RULE, primary.epoch, member, ActionKind::Mark { replid: mark.replid }, SHOWS_WITHIN)
}
