//! A standby that has missed more than the backlog keeps gets the stream from the backup (ADR 0123).
//!
//! The primary refuses a standby that was away for long. So it does not fork for a full copy before the leader admits
//! that standby again, and the leader first lets a node bring it within reach of the backlog.

use super::{fence_quorum, rewind};
use crate::decide::lost_sites::keeps_its_data;
use crate::decide::plan::{Context, Step};
use primacy_core::view::StoreAccess;
use primacy_core::{Action, ActionKind, ActionVerb, Command, Group, MemberSpec, NodeId, Primary, WallTime};
use std::collections::BTreeMap;
use std::time::Duration;

const RULE: &str = "catch_up";
/// After this many failures in a row the standby is admitted, and takes a full copy.
const FAILURES_MAX: u32 = 3;
/// A failure concerns the present absence of a standby for this long.
const FAILURE_COUNTS_FOR: Duration = Duration::from_secs(10);

/// Whether the admission of a standby waits for the stream of the backup.
pub(super) fn is_due(c: &Context<'_>, primary: &Primary, standby: &MemberSpec) -> bool {
    c.view.is_catching_up(c.group, &standby.name) || serving_node(c, primary, standby).is_some()
}

/// A node serves one stream of a group at a time, so standbys take turns.
pub(super) fn step(c: &Context<'_>) -> Option<Step> {
    let primary = c.group.primary.as_ref()?;
    let mut members = c.group.spec.members.iter();
    let (standby, by) = members.find_map(|member| Some((member, serving_node(c, primary, member)?)))?;
    if c.view.feeds_a_member(c.group) || c.group.running_rewinds().next().is_some() {
        return None;
    }
    let kind = ActionKind::CatchUp { by, replid: primary.lineage.start.replid.clone() };
    c.perform(RULE, primary.epoch, standby, kind)
}

/// Admits the standby that has read all that the backup has for it.
pub(super) fn admit(group: &Group, action: &Action, at: WallTime) -> Option<Command> {
    let mut fence = group.primary.as_ref().filter(|primary| primary.epoch == action.epoch)?.fence.clone();
    let (group, epoch, established) = (action.group.clone(), action.epoch, BTreeMap::new());
    fence.replicas.insert(action.member.clone()).then_some(Command::ChangeFence {
        group,
        epoch,
        fence,
        established,
        at,
    })
}

/// The node that is to serve the stream, if possible one at the standby's site. None if the standby needs no such stream.
fn serving_node(c: &Context<'_>, primary: &Primary, standby: &MemberSpec) -> Option<NodeId> {
    let Group { spec, paused, .. } = c.group;
    let applies = spec.backup().is_some() && spec.shard().is_none() && paused.is_none();
    let is_refused = standby.name != primary.member && !fence_quorum::admitted(c.group, &standby.name);
    if !applies || !is_refused || keeps_its_data(c.group, standby, c.view) || rewind::is_awaited(c, standby) {
        return None;
    }
    let key = c.key(primary.epoch, &standby.name, ActionVerb::CatchUp);
    let failure = c.view.failures.get(&key).filter(|failure| c.now.since(failure.at) < FAILURE_COUNTS_FOR);
    if failure.is_some_and(|failure| failure.count >= FAILURES_MAX) || !saves_a_copy(c, primary, standby)? {
        return None;
    }
    let reports = c.view.backups.get(&spec.name)?.reports.iter();
    let able = reports.filter(|(node, (_, report))| {
        matches!(report.access, StoreAccess::Open(_)) && c.view.is_heard(**node, c.now)
    });
    able.map(|(node, _)| *node).min_by_key(|node| c.view.nodes.get(node) != Some(&standby.site))
}

/// Whether the standby has not diverged, may soon be beyond the backlog, and lacks less than the whole data.
fn saves_a_copy(c: &Context<'_>, primary: &Primary, standby: &MemberSpec) -> Option<bool> {
    let name = &c.group.spec.name;
    let (_, source) = c.view.answer(name, &primary.member, c.now)?;
    let (_, own) = c.view.answer(name, &standby.name, c.now)?;
    let resources = c.view.resources(name, &primary.member, source)?;
    let is_ancestor = own.replid == primary.lineage.start.replid
        || c.group.forks_from(&own.replid).min().is_some_and(|fork_bytes| own.offset_bytes <= fork_bytes);
    let is_waiting = !own.is_primary() && own.is_fenced() && !own.loading && !own.condition.syncing;
    let missed_bytes = source.offset_bytes.checked_sub(own.offset_bytes)?;
    let worthwhile = resources.tuning.backlog_bytes / 2..resources.data_bytes();
    Some(is_ancestor && is_waiting && worthwhile.contains(&missed_bytes))
}
