//! Gives each member the replication settings that fit its memory and its disk: see [`primacy_core::servers::tuning`].

use crate::decide::plan::{Context, Step};
use primacy_core::{ActionKind, MemberSpec};
use std::time::Duration;

const RULE: &str = "tune";
/// A node reads the settings once a second after an action, and the last answer may have gone to another node.
const SHOWS_WITHIN: Duration = Duration::from_secs(2);

pub(super) fn steps(c: &Context<'_>) -> Vec<Step> {
    c.group.spec.members.iter().filter_map(|member| step(c, member)).collect()
}

fn step(c: &Context<'_>, member: &MemberSpec) -> Option<Step> {
    let epoch = c.group.primary.as_ref()?.epoch;
    let (_, status) = c.view.answer(&c.group.spec.name, &member.name, c.now)?;
    // A server that loads its data does not show yet how much memory the data needs.
    let resources = c.view.resources(&c.group.spec.name, &member.name, status);
    let resources = resources.filter(|_| !status.loading && !status.condition.syncing)?;
    let (from, to) = (resources.tuning, resources.fitted());
    if from == to {
        return None;
    }
    c.perform_seldom(RULE, epoch, member, ActionKind::Tune { from, to }, SHOWS_WITHIN)
}
