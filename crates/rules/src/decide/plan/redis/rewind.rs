//! A member that has diverged is rewound before the primary admits it (ADR 0124).
//!
//! The primary refuses such a member, and so does not fork for a full copy. The leader commits the start, has a node
//! repair the member, and commits the end. Then it admits the member, whatever the end was.
//!
//! A rewind begins right after a cut, while connections are still being closed and opened. So the leader waits and tries
//! again for a few seconds, as long as the member is unchanged.

use super::{fence_quorum, maintain, orphaned};
use crate::decide::detect::{self, Health};
use crate::decide::lost_sites::keeps_its_data;
use crate::decide::plan::{Context, Step, StepKind};
use primacy_core::view::{MemberStatus, NODE_SILENCE_MAX};
use primacy_core::{
    ActionKind, ActionVerb, Command, Group, MemberName, MemberSpec, NodeId, Position, Primary, Proof, Rewind,
    RewindEnd, RewindOrder, Transition,
};
use std::time::Duration;

const RULE: &str = "rewind";
/// Witness, reports and connections are in place within this time after a promotion, an election or the return of a member.
const SETTLED_WITHIN: Duration = Duration::from_secs(5);
/// The rewind is given up when its action has failed this often.
const FAILURES_MAX: u32 = 2;
/// The action may fail this often while [`is_settling`] holds. The pauses between these attempts add up to 0.6 s.
const FAILURES_WHILE_SETTLING_MAX: u32 = 6;

/// A member whose data has writes that the primary lacks.
struct Diverged<'a> {
    member: &'a MemberSpec,
    status: &'a MemberStatus,
    /// The transition that replaced the primary of its stream.
    replacement: &'a Transition,
    fork: Position,
}

/// Whether a new primary refuses this member at first: it is the process of the old primary, and may have written on.
pub(super) fn may_diverge(c: &Context<'_>, t: &Transition, member: &MemberSpec) -> bool {
    let status = c.view.freshest(&t.group, &member.name).map(|(_, status)| status);
    let is_old_primary = status.zip(t.replaced.as_ref()).is_some_and(|(now, old)| now.run_id == old.run_id);
    let is_drained = matches!(t.proof, Some(Proof::Acknowledged { .. })) && t.lost.is_nothing();
    applies(c) && !is_drained && is_old_primary
}

/// Whether the admission of a member waits: it is to be rewound, or its stream may still grow.
pub(super) fn is_due(c: &Context<'_>, member: &MemberSpec) -> bool {
    let is_unfenced = || {
        c.view.answer(&c.group.spec.name, &member.name, c.now).is_some_and(|(_, status)| !status.is_fenced())
    };
    applies(c)
        && (c.group.running_rewind_of(&member.name).is_some() || is_awaited(c, member) || is_unfenced())
}

/// Whether a member has diverged, and its rewind has not begun.
pub(super) fn is_awaited(c: &Context<'_>, member: &MemberSpec) -> bool {
    diverged(c, member).is_some_and(|it| it.is_untried())
}

/// A node serves one stream of a group at a time, so members take turns.
pub(super) fn step(c: &Context<'_>) -> Option<Step> {
    let primary = c.group.primary.as_ref()?;
    if let Some((t, rewind)) = c.group.running_rewinds().next() {
        return proceed(c, primary, t, rewind);
    }
    let members = c.group.spec.members.iter();
    members
        .filter_map(|member| diverged(c, member))
        .filter(Diverged::is_untried)
        .find_map(|it| start(c, primary, &it))
}

/// The command that records how the rewind of an action ended.
pub(super) fn conclude(
    group: &Group,
    member: &MemberName,
    order: &RewindOrder,
    end: &RewindEnd,
) -> Option<Command> {
    let t = group.newest_first().find(|t| t.epoch == order.of)?;
    let rewind = t.rewinds.iter().find(|rewind| rewind.member == *member)?;
    Some(record(t, Rewind { end: Some(end.clone()), ..rewind.clone() }))
}

impl Diverged<'_> {
    fn is_untried(&self) -> bool {
        self.replacement.rewinds.iter().all(|rewind| rewind.member != self.member.name)
    }
}

fn applies(c: &Context<'_>) -> bool {
    c.group.spec.rewinds() && c.group.paused.is_none()
}

fn diverged<'a>(c: &Context<'a>, member: &'a MemberSpec) -> Option<Diverged<'a>> {
    let primary = c.group.primary.as_ref().filter(|primary| applies(c) && primary.member != member.name)?;
    let (_, status) = c.view.answer(&c.group.spec.name, &member.name, c.now)?;
    if status.replid == primary.lineage.start.replid
        || status.loading
        || keeps_its_data(c.group, member, c.view)
    {
        return None;
    }
    let replacement = c.group.end_of_stream(&status.replid)?;
    let fork = c.group.fork_with(&status.replid).filter(|fork| fork.offset_bytes < status.offset_bytes)?;
    Some(Diverged { member, status, replacement, fork })
}

fn start(c: &Context<'_>, primary: &Primary, it: &Diverged<'_>) -> Option<Step> {
    let source = c.group.primary_member()?;
    if detect::verdict(c.group, &source.name, c.view, c.now).health != Health::Up {
        return None;
    }
    // The rewind changes the offset from which the loss is measured.
    if let Some(measured) = orphaned::record(c, primary, it.member, it.status) {
        return Some(propose(measured));
    }
    let begin = |node, end| {
        let rewind = Rewind { member: it.member.name.clone(), node, end, started_at: c.wall };
        Some(propose(record(it.replacement, rewind)))
    };
    if let Some(why) = obstacle(c, it) {
        return begin(None, Some(RewindEnd::GivenUp(why.to_owned())));
    }
    if c.view.feeds_a_member(c.group) || !maintain::follows(it.status, source) {
        return None;
    }
    match feeding_node(c, it.member, source).filter(|_| c.view.is_witness_attached(c.group, c.now)) {
        Some(node) => begin(Some(node), None),
        None if is_settling(c, primary, &it.member.name) => None,
        None => begin(None, Some(RewindEnd::GivenUp("no node had the primary's stream for it".to_owned()))),
    }
}

/// Whether the primary or the leader is new, or the leader has just told the member to follow. That closes its connections.
fn is_settling(c: &Context<'_>, primary: &Primary, member: &MemberName) -> bool {
    let (view, follow) = (c.view, c.key(primary.epoch, member, ActionVerb::Follow));
    let changes = [
        Some(view.leading_since),
        view.primary_since.get(&follow.group).copied(),
        view.done.get(&follow).copied(),
        view.failures.get(&follow).map(|failure| failure.at),
    ];
    view.running.contains(&follow) || changes.into_iter().flatten().any(|at| c.now.since(at) < SETTLED_WITHIN)
}

fn obstacle(c: &Context<'_>, it: &Diverged<'_>) -> Option<&'static str> {
    let (name, primary) = (&c.group.spec.name, &c.group.primary.as_ref()?.member);
    let is_cheaper = c.view.answer(name, primary, c.now).is_some_and(|(_, source)| {
        let missed_bytes = source.offset_bytes.saturating_sub(it.fork.offset_bytes);
        c.view.resources(name, primary, source).is_some_and(|resources| resources.data_bytes() < missed_bytes)
    });
    if fence_quorum::admitted(c.group, &it.member.name) || it.status.condition.syncing {
        Some("the primary had admitted it already")
    } else {
        is_cheaper.then_some("the stream that it has missed is larger than the data")
    }
}

/// A node that reaches both servers, if possible one at the member's site.
fn feeding_node(c: &Context<'_>, member: &MemberSpec, primary: &MemberSpec) -> Option<NodeId> {
    let name = &c.group.spec.name;
    let reaching = c.view.current(name, &member.name, c.now).filter(|(node, _, seen)| {
        seen.status().is_some()
            && !c.view.misses(*node, name, &primary.name, c.now)
            && !c.view.arbiters.contains(node)
            && !c.view.leaving.contains(node)
    });
    reaching.min_by_key(|(_, site, _)| **site != member.site).map(|(node, ..)| node)
}

/// Performs the rewind that is committed, or ends it. An action that has touched the member is never repeated.
fn proceed(c: &Context<'_>, primary: &Primary, t: &Transition, rewind: &Rewind) -> Option<Step> {
    let (member, by) = (c.group.spec.member(&rewind.member), rewind.node?);
    let answer = c.view.answer(&c.group.spec.name, &rewind.member, c.now);
    let is_admitted = rewind.member == primary.member || fence_quorum::admitted(c.group, &rewind.member);
    // Only a finished rewind gives the primary's id to a member that the primary refuses.
    let is_rewound =
        !is_admitted && answer.is_some_and(|(_, status)| status.replid == primary.lineage.start.replid);
    let end = |why: &str| {
        let end = if is_rewound { RewindEnd::DoneWithoutReport } else { RewindEnd::GivenUp(why.to_owned()) };
        Some(propose(record(t, Rewind { end: Some(end), ..rewind.clone() })))
    };
    if c.now.since(c.view.heard_at(by)) > NODE_SILENCE_MAX {
        return end(&format!("n{by} fell silent while it fed the member"));
    }
    if is_admitted {
        return end("a change of the primary began meanwhile");
    }
    // A repeated order to follow would take the member away from its node.
    let is_told_to_follow =
        c.view.running.contains(&c.key(primary.epoch, &rewind.member, ActionVerb::Follow));
    if c.view.is_catching_up(c.group, &rewind.member) || is_told_to_follow || c.has_just_woken() {
        return None;
    }
    let Some(witness) = primary.witness else { return end("the primary has lost its witness") };
    let is_settling = is_settling(c, primary, &rewind.member);
    let Some((answered_at, _)) = answer else {
        return if is_settling { None } else { end("the member stopped answering") };
    };
    let it = member.and_then(|member| diverged(c, member));
    let failures_max = if is_settling { FAILURES_WHILE_SETTLING_MAX } else { FAILURES_MAX };
    match (c.view.failures.get(&c.key(primary.epoch, &rewind.member, ActionVerb::Rewind)), it) {
        (Some(failure), _) if answered_at <= failure.at => None,
        (Some(failure), it) if it.is_none() || failure.count >= failures_max => end(&failure.message),
        (_, Some(it)) => perform(c, primary, t, &it, by, witness),
        (_, None) if applies(c) => {
            end("it was interrupted by a change of the leader, or by a restart of the member")
        }
        (_, None) if c.group.paused.is_some() => end("the group was paused meanwhile"),
        (_, None) => end("the settings of the group changed meanwhile"),
    }
}

fn perform(
    c: &Context<'_>,
    primary: &Primary,
    t: &Transition,
    it: &Diverged<'_>,
    by: NodeId,
    witness: NodeId,
) -> Option<Step> {
    let order = RewindOrder {
        by,
        of: t.epoch,
        diverged: it.status.replid.clone(),
        fork: it.fork.clone(),
        primary: primary.member.clone(),
        primary_address: c.group.primary_member()?.address.clone(),
        replid: primary.lineage.start.replid.clone(),
        witness,
        members: c.group.spec.members.iter().map(|member| member.name.clone()).collect(),
    };
    c.perform(RULE, primary.epoch, it.member, ActionKind::Rewind(Box::new(order)))
}

fn record(t: &Transition, rewind: Rewind) -> Command {
    Command::RecordRewind { group: t.group.clone(), epoch: t.epoch, rewind }
}

fn propose(command: Command) -> Step {
    Step { rule: RULE, kind: StepKind::Propose(command) }
}
