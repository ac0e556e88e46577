//! The primary is healthy: it stays open for writes, and the other members follow it and stay fenced.
//!
//! A member that accepts writes and is not the primary is fenced before anything else. It came back under an
//! old epoch, or an operator changed it.

mod leave;

use super::write_access::{may_reopen, others};
use super::{catch_up, fence_quorum, follow_ip, mark, raise_epoch, rewind, tune};
use crate::decide::detect::{self, Health};
use crate::decide::lost_sites::keeps_its_data;
use crate::decide::plan::{Context, Step, StepKind};
use crate::decide::shards;
use primacy_core::view::{FENCED_MIN_REPLICAS, MemberStatus};
use primacy_core::{Acknowledgements, ActionKind, ActionVerb, Command, MemberSpec, Primary};

pub(super) fn steps(c: &Context<'_>) -> Vec<Step> {
    if let Some(opened) = opened_late(c) {
        return Context::propose("reopen", opened);
    }
    if let Some(start) = leave::start(c) {
        return Context::propose("leave", Command::StartTransition(Box::new(start)));
    }
    let mut steps = followers(c, "follow");
    let reopened = reopen(c);
    if reopened.is_none() {
        steps.extend(fence_quorum::steps(c));
    }
    steps.extend(reopened);
    steps.extend(raise_epoch::step(c));
    steps.extend(repair_slots(c));
    steps.extend(rewind::step(c).or_else(|| catch_up::step(c)));
    if steps.is_empty() {
        steps.extend(mark::step(c));
        steps.extend(tune::steps(c));
        steps.extend(follow_ip::step(c));
    }
    steps
}

/// Fences each member that answers and does not follow yet, and points it at the primary. Those that accept
/// writes come first.
pub(super) fn followers(c: &Context<'_>, rule: &'static str) -> Vec<Step> {
    let Some(primary) = &c.group.primary else { return vec![] };
    let Some(at) = c.group.spec.member(&primary.member) else { return vec![] };
    if shards::is_dissolved(c.group, c.view) {
        return vec![];
    }
    let mut wrong: Vec<(&MemberSpec, &MemberStatus)> = others(c)
        .filter(|(_, status)| !follows(status, at) || shards::is_forgotten(c.group, c.view, status))
        .collect();
    // The primary refuses replicas outside its fence quorum, so a member must be admitted before it can
    // follow. But a member that accepts writes is fenced at once, and one that claims slots stops answering reads.
    // One that is to be rewound follows while it is refused, so that its stream ends.
    wrong.retain(|(m, status)| {
        fence_quorum::admitted(c.group, &m.name)
            || rewind::is_awaited(c, m)
            || !status.is_fenced()
            || (status.is_primary_by_gossip() && !keeps_its_data(c.group, m, c.view))
    });
    // A member that was promoted in a transition that was given up may hold data that only the primary has
    // besides. While the primary is not up, it stays a candidate and does not follow.
    let is_up = || detect::verdict(c.group, &at.name, c.view, c.now).health == Health::Up;
    wrong.retain(|(_, status)| detect::promoted_out_of(status, primary).is_none() || is_up());
    // To follow, such a member may have to drop its data first.
    wrong.retain(|(_, status)| !(status.is_primary_by_gossip() && status.is_fenced()) || is_up());
    wrong.retain(|(_, status)| !(status.is_fenced() && shards::was_emptied(c.group, c.view)));
    wrong.sort_by_key(|(_, status)| (!status.accepts_writes(), status.is_fenced()));
    let step = |(m, status): (&MemberSpec, &MemberStatus)| {
        let (evict, keeps_data) = (status.is_primary(), keeps_its_data(c.group, m, c.view));
        let kind = ActionKind::Follow { primary: at.address.clone(), evict, keeps_data };
        c.perform(rule, primary.epoch, m, kind)
    };
    let orphaned = wrong.iter().find_map(|(m, status)| super::orphaned::record(c, primary, m, status));
    let steps = wrong.into_iter().filter_map(step);
    // The same observation shows what the member holds, so the fence need not wait for the record to be committed.
    let mut steps: Vec<Step> = steps.collect();
    steps.extend(orphaned.map(|command| Step { rule, kind: StepKind::Propose(command) }));
    steps
}

fn repair_slots(c: &Context<'_>) -> Option<Step> {
    let kind = ActionKind::RepairSlots(shards::repair(c.group, c.view)?);
    c.perform("repair_slots", c.group.primary.as_ref()?.epoch, c.group.primary_member()?, kind)
}

pub(super) fn follows(status: &MemberStatus, primary: &MemberSpec) -> bool {
    shards::has_login_at_source(status)
        && status.role.follows(&primary.address)
        && status.is_fenced()
        && status.min_replicas == FENCED_MIN_REPLICAS
}

/// Records that the group's first primary accepts writes, if that is not committed: its transition was given
/// up before, or the leader that opened it lost its leadership. The commit also records that every other
/// member has been fenced.
pub(super) fn opened_late(c: &Context<'_>) -> Option<Command> {
    let primary = c.group.primary.as_ref().filter(|_| c.group.was_never_open())?;
    let (at, status) = c.view.freshest(&c.group.spec.name, &primary.member)?;
    let ended = c.view.phase_since.get(&c.group.spec.name).copied().unwrap_or(c.view.leading_since);
    let open =
        at > ended && status.run_id == primary.lineage.run_id && status.is_primary() && !status.is_fenced();
    let (group, epoch) = (c.group.spec.name.clone(), primary.epoch);
    open.then_some(Command::ConfirmOpen {
        group,
        epoch,
        acknowledgements: Acknowledgements::AtOpen,
        at: c.wall,
    })
}

/// Opens a healthy primary that is still fenced, because a leader died before it opened it or an operator
/// fenced it.
fn reopen(c: &Context<'_>) -> Option<Step> {
    let primary: &Primary = c.group.primary.as_ref()?;
    let member = c.group.spec.member(&primary.member)?;
    if detect::verdict(c.group, &member.name, c.view, c.now).health != Health::Up {
        return None;
    }
    let (_, status) = c.view.freshest(&c.group.spec.name, &member.name)?;
    // A running action may have opened it since that observation, with a higher number than the committed
    // one.
    if status.min_replicas != FENCED_MIN_REPLICAS
        || fence_quorum::is_under_way(c, primary, ActionVerb::SetFence)
    {
        return None;
    }
    if !may_reopen(c) {
        return None;
    }
    let min_replicas = primary.fence.min_replicas;
    c.perform("reopen", primary.epoch, member, ActionKind::Open { min_replicas })
}
