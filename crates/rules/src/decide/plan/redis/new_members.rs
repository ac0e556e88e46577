//! Makes a new member a candidate, once no gate can acknowledge a write that it lacks.

use crate::decide::detect::{self, Health};
use crate::decide::plan::{Context, Step};
use crate::decide::standby_confirmation;
use primacy_core::view::group_entries;
use primacy_core::{ActionKey, ActionVerb, Command};
use std::collections::BTreeMap;

/// The steps that make new members candidates, for a group that needs no other step.
pub(super) fn steps(c: &Context<'_>) -> Vec<Step> {
    let Some(primary) = c.group.primary.as_ref().filter(|p| !p.new_members.is_empty()) else { return vec![] };
    let name = &c.group.spec.name;
    // The command repeats the fence quorum, so it must not cross the outcome of an action that changes it.
    let changes_fence = |key: &ActionKey| key.group == *name && key.verb == ActionVerb::SetFence;
    if c.view.running.iter().any(changes_fence)
        || detect::verdict(c.group, &primary.member, c.view, c.now).health != Health::Up
    {
        return vec![];
    }
    let mut established: BTreeMap<_, _> = primary.new_members.clone();
    established
        .retain(|member, added| standby_confirmation::is_established(c.group, member, *added, c.view, c.now));
    if established.is_empty() {
        let since =
            group_entries(&c.view.gates, name).filter_map(|(_, report)| Some(report.applied?.since)).max();
        for member in primary.new_members.keys() {
            let why = standby_confirmation::why_new(c.group, member, c.view, c.now).unwrap_or_default();
            c.wait(format!("{member} {why}"), since.unwrap_or(c.view.leading_since), None);
        }
        return vec![];
    }
    let (group, epoch, fence) = (name.clone(), primary.epoch, primary.fence.clone());
    Context::propose("establish", Command::ChangeFence { group, epoch, fence, established, at: c.wall })
}
