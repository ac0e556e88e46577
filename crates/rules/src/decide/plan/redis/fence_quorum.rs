//! Keeps the primary's witness and fence quorum in step with what the nodes see.
//!
//! The committed `min_replicas` is never above the one in force. So a lower number is committed before it is
//! set, and a higher one is set and read back before it is committed. A member is committed into the quorum
//! before the primary admits it, and leaves the quorum after the primary has refused it. Each change is one
//! step, planned from scratch each time.

use super::{catch_up, remote_copy, rewind};
use crate::decide::detect::{self, Health};
use crate::decide::lost_sites::keeps_its_data;
use crate::decide::plan::{Context, Step, StepKind};
use primacy_core::view::{FENCED_MIN_REPLICAS, MemberStatus, Reach};
use primacy_core::{
    ActionKind, ActionVerb, Command, FencePolicy, FenceQuorum, Group, MemberName, MemberSpec, Moment, NodeId,
    Primary, TransitionOutcome,
};
use std::collections::BTreeMap;
use std::time::Duration;

const RULE: &str = "guard";
/// A member that has been detached from the primary for this long leaves the quorum.
const EXCLUDE_AFTER: Duration = Duration::from_secs(10);
/// A member that was committed into the quorum and is still detached after this time is admitted again.
const ADMIT_AGAIN_AFTER: Duration = Duration::from_millis(300);
const ADMIT_EVERY: Duration = Duration::from_secs(3);
/// After this long without an answer, a member that received a full copy counts as receiving none.
const COPY_SILENT_MAX: Duration = Duration::from_secs(30);
/// A witness is replaced if its node is silent for this long, or misses the primary for as long while another
/// reaches it.
const WITNESS_AWAY: Duration = Duration::from_secs(2);
/// The successor of a silent witness is appointed this long before it may attach.
const APPOINTED_AHEAD: Duration = Duration::from_millis(500);

pub(super) fn steps(c: &Context<'_>) -> Vec<Step> {
    let Some(primary) = &c.group.primary else { return vec![] };
    let Some(member) = c.group.spec.member(&primary.member) else { return vec![] };
    let appointed = appoint_witness(c);
    if !appointed.is_empty() {
        return appointed;
    }
    let Some((_, status)) = c.view.answer(&c.group.spec.name, &member.name, c.now) else { return vec![] };
    let health = detect::verdict(c.group, &member.name, c.view, c.now).health;
    // Most sites miss the primary, and no other member can take over. A gate that reaches it can still serve.
    if health == Health::Silent
        && c.group.blocked.is_some()
        && c.group.spec.may_degrade()
        && status.accepts_writes()
    {
        return remote_copy::steps(c, primary, member);
    }
    if health != Health::Up {
        return vec![];
    }
    let shut = status.min_replicas == FENCED_MIN_REPLICAS;
    // An `open` action that runs sets the number that was committed when it started.
    let shut = shut || is_under_way(c, primary, ActionVerb::Open);
    if shut || !status.is_primary() {
        return vec![];
    }
    if c.group.spec.fence() == FencePolicy::None {
        return without_fence(c, primary, member, status);
    }
    let held = remote_copy::steps(c, primary, member);
    if held.is_empty() { quorum(c, primary, member, status) } else { held }
}

/// While the group is paused, an operator may be working on it. If another member is a primary, or
/// `min_replicas` is higher than any quorum needs, the operator has fenced the primary on purpose. Then it
/// stays fenced.
pub(super) fn steps_while_paused(c: &Context<'_>) -> Vec<Step> {
    let Some(primary) = &c.group.primary else { return vec![] };
    let with_witness = true;
    let most = FenceQuorum::wanted(c.group.spec.members.len().saturating_sub(1), with_witness);
    let fenced_by_operator =
        c.view.freshest(&c.group.spec.name, &primary.member).is_some_and(|(_, s)| s.min_replicas > most);
    let another = c.group.spec.members.iter().any(|m| {
        let last = c.view.freshest(&c.group.spec.name, &m.name);
        m.name != primary.member && last.is_some_and(|(_, s)| s.is_primary() || s.accepts_writes())
    });
    if fenced_by_operator || another { appoint_witness(c) } else { steps(c) }
}

/// Whether the primary admits the member as a replica.
pub(super) fn admitted(group: &Group, member: &MemberName) -> bool {
    let quorum =
        group.primary.as_ref().filter(|_| group.spec.fence() == FencePolicy::Witness).map(|p| &p.fence);
    quorum.is_none_or(|q| q.replicas.contains(member))
}

/// Whether that action is running on the primary.
pub(super) fn is_under_way(c: &Context<'_>, primary: &Primary, verb: ActionVerb) -> bool {
    c.view.running.contains(&c.key(primary.epoch, &primary.member, verb))
}

/// The node that should be the witness of a primary: one at its site that reports, preferably the present
/// witness. If none of them reaches the primary, the nearest other node is the witness, because gates pass on
/// no reply without one. That is not the node that keeps the remote copy, if there is another: one failure
/// would destroy both copies.
pub(super) fn witness_for(
    c: &Context<'_>,
    member: &MemberSpec,
    present: Option<NodeId>,
    copy_node: Option<NodeId>,
) -> Option<NodeId> {
    if c.group.spec.fence() == FencePolicy::None {
        return None;
    }
    let seen = c.view.seen.get(&(c.group.spec.name.clone(), member.name.clone()));
    let reach = |id: NodeId| seen.and_then(|seen| seen.get(&id)).map(|seen| &seen.reach);
    let is_cut_off = |id: NodeId| {
        c.view.is_cut_off(id, &c.group.spec.name, &member.name, WITNESS_AWAY, c.now)
            && detect::verdict(c.group, &member.name, c.view, c.now).health == Health::Up
    };
    let is_away = |id: NodeId| {
        c.view.leaving.contains(&id)
            || c.view.arbiters.contains(&id)
            || c.view.without_log.contains(&id)
            || c.now.since(c.view.heard_at(id)) > WITNESS_AWAY
            || is_cut_off(id)
    };
    let is_beside = |id: NodeId| c.view.nodes.get(&id) == Some(&member.site);
    let heard = || {
        c.view
            .heard
            .keys()
            .copied()
            .filter(|id| c.view.nodes.contains_key(id) && !is_away(*id) && !c.may_be_lost_too(*id))
    };

    let stays = present.filter(|id| is_beside(*id) && !is_away(*id));
    // A promotion closes the connections of the nodes. A spare witness stays meanwhile, or its successor would leave no copy node.
    let stands_in = || {
        present.filter(|id| {
            let is_down = matches!(reach(*id), Some(Reach::Down { .. }));
            c.view.nodes.contains_key(id) && !is_away(*id) && (!is_down || is_spare(c, member, *id))
        })
    };
    // The witness may only be the first to see the primary die. Its copy is needed then.
    let lost_at = match present.and_then(reach) {
        Some(Reach::Down { since, .. }) => *since,
        Some(Reach::Up(_)) | None => Moment(0),
    };
    let nearest = || {
        let reached = heard().filter_map(|id| {
            let (at, status) = seen?.get(&id).and_then(|seen| Some((seen.at, seen.status()?)))?;
            let asked_at = at.before(Duration::from_micros(status.rtt_us));
            (asked_at >= lost_at).then_some((
                copy_node == Some(id),
                !is_spare(c, member, id),
                status.rtt_us,
                id,
            ))
        });
        reached.min().map(|(.., id)| id)
    };
    let beside = stays.or_else(|| heard().find(|id| is_beside(*id)));
    beside.or_else(stands_in).or_else(nearest).or(present.filter(|id| c.view.nodes.contains_key(id)))
}

/// Whether a node could pass the stream on to every other node, but keep no remote copy: it misses all standbys of `primary`.
fn is_spare(c: &Context<'_>, primary: &MemberSpec, node: NodeId) -> bool {
    let standbys = c.group.spec.members.iter().filter(|m| *m != primary && answers(c, m));
    standbys.map(|m| c.view.misses(node, &c.group.spec.name, &m.name, c.now)).min() == Some(true)
        && c.view.cut_lines.iter().all(|(_, to)| *to != node)
}

/// Commits the witness when it changes.
fn appoint_witness(c: &Context<'_>) -> Vec<Step> {
    let Some(primary) = &c.group.primary else { return vec![] };
    let Some(member) = c.group.spec.member(&primary.member) else { return vec![] };
    let node = witness_for(c, member, primary.witness, primary.copy_node);
    // A new leader lets no other witness attach before the leases of earlier leaders are over. Gates would wait for that,
    // although the present witness may serve behind a cut line.
    let ahead = if c.view.is_witness_attached(c.group, c.now) { Duration::ZERO } else { APPOINTED_AHEAD };
    let is_too_early = primary.witness.is_some_and(|present| c.view.nodes.contains_key(&present))
        && c.now.after(ahead) < c.view.times.lease_over(c.view.leading_since);
    if node == primary.witness || is_too_early {
        return vec![];
    }
    let (group, epoch) = (c.group.spec.name.clone(), primary.epoch);
    propose(Command::AppointWitness { group, epoch, node, at: c.wall })
}

/// Without a fence the primary needs no replica and refuses none. What an earlier fence policy set is undone.
fn without_fence(
    c: &Context<'_>,
    primary: &Primary,
    member: &MemberSpec,
    status: &MemberStatus,
) -> Vec<Step> {
    let others = c.group.spec.members.iter().filter(|m| m.name != primary.member);
    let all_members = FenceQuorum { min_replicas: 0, replicas: others.map(|m| m.name.clone()).collect() };
    if primary.fence != all_members {
        return propose(change(c, primary, all_members));
    }
    if status.min_replicas == 0 && !misses_one(c, primary) {
        return vec![];
    }
    let admit = all_members.replicas.into_iter().collect();
    let kind = ActionKind::SetFence { min_replicas: 0, admit, refuse: vec![], to_commit: false };
    c.perform(RULE, primary.epoch, member, kind).into_iter().collect()
}

/// Whether a member of the quorum answers but is detached, and was not admitted again just now.
fn misses_one(c: &Context<'_>, primary: &Primary) -> bool {
    let missing = c.group.spec.members.iter().any(|m| {
        m.name != primary.member
            && primary.fence.replicas.contains(&m.name)
            && answers(c, m)
            && !takes_a_copy(c, m)
            && missing_for(c, m).is_some_and(|d| d >= ADMIT_AGAIN_AFTER)
    });
    let key = c.key(primary.epoch, &primary.member, ActionVerb::SetFence);
    missing && c.view.done.get(&key).is_none_or(|at| c.now.since(*at) >= ADMIT_EVERY)
}

fn quorum(c: &Context<'_>, primary: &Primary, member: &MemberSpec, status: &MemberStatus) -> Vec<Step> {
    let fence = &primary.fence;
    let others = || c.group.spec.members.iter().filter(|m| m.name != primary.member);
    // A removed member no longer counts. If it attaches again, it is a replica that is not a member.
    let gone: Vec<MemberName> =
        fence.replicas.iter().filter(|name| c.group.spec.member(name).is_none()).cloned().collect();
    let joining = others().filter(|m| !fence.replicas.contains(&m.name) && answers(c, m)).find(|m| {
        !keeps_its_data(c.group, m, c.view) && !rewind::is_due(c, m) && !catch_up::is_due(c, primary, m)
    });
    if let Some(joining) = joining {
        let mut wider = fence.clone();
        wider.replicas.insert(joining.name.clone());
        return propose(change(c, primary, wider));
    }
    let away =
        others().filter(|m| fence.replicas.contains(&m.name)).filter(|m| away_too_long(c, m, status, fence));
    let refuse: Vec<MemberName> = gone.into_iter().chain(away.map(|m| m.name.clone())).collect();
    let admit = |without: &[MemberName]| {
        fence.replicas.iter().filter(|m| !without.contains(m)).cloned().collect::<Vec<_>>()
    };
    let set = |min_replicas, refuse: Vec<MemberName>| {
        let to_commit = min_replicas > fence.min_replicas || !refuse.is_empty();
        let kind = ActionKind::SetFence { min_replicas, admit: admit(&refuse), refuse, to_commit };
        c.perform(RULE, primary.epoch, member, kind).into_iter().collect::<Vec<_>>()
    };
    let differs = status.min_replicas != fence.min_replicas || !status.notices_silence;
    if !refuse.is_empty() {
        let key = c.key(primary.epoch, &member.name, ActionVerb::SetFence);
        // A member without a user of its own cannot be refused. That must not keep `min_replicas` from being
        // corrected.
        let cannot = c.view.failures.get(&key).is_some_and(|failure| failure.permanent);
        return set(fence.min_replicas, if cannot && differs { vec![] } else { refuse });
    }
    let wanted = wanted(c, primary, status);
    if wanted < fence.min_replicas {
        return propose(change(c, primary, FenceQuorum { min_replicas: wanted, ..fence.clone() }));
    }
    if wanted > fence.min_replicas && attached(c, status) >= wanted {
        return set(wanted, vec![]);
    }
    if differs || misses_one(c, primary) {
        return set(fence.min_replicas, vec![]);
    }
    vec![]
}

/// The number that the fence quorum supports. A member that receives a full copy belongs to the quorum but is
/// not attached yet. If the primary refuses writes for lack of it, the attached replicas suffice until the
/// copy is complete.
fn wanted(c: &Context<'_>, primary: &Primary, status: &MemberStatus) -> u64 {
    let fence = &primary.fence;
    let replicas = fence.replicas.len();
    let is_useless = |m: &&MemberSpec| fence.replicas.contains(&m.name) && cannot_attach(c, m);
    let useless = c.group.spec.members.iter().filter(is_useless).count();
    let wanted = FenceQuorum::wanted((replicas - useless).max(replicas.min(1)), primary.witness.is_some());
    let patience = Duration::from_millis(c.group.spec.down_after_ms);
    let copying = c.group.spec.members.iter().any(|m| {
        fence.replicas.contains(&m.name)
            && missing_for(c, m).is_some_and(|d| d >= patience)
            && takes_a_copy(c, m)
    });
    if copying && is_short(status, fence) { wanted.min(attached(c, status)) } else { wanted }
}

/// Whether a member has run for long without attaching to the primary, for instance because the primary
/// refuses its password. The loss of another replica would then stop the writes.
fn cannot_attach(c: &Context<'_>, m: &MemberSpec) -> bool {
    let runs = c.view.freshest(&c.group.spec.name, &m.name).map_or(0, |(_, status)| status.uptime_s);
    let missing = missing_for(c, m).unwrap_or_default().min(Duration::from_secs(runs));
    let copies_fail = c.view.copies_fail_since(&c.group.spec.name, &m.name).is_some();
    missing >= EXCLUDE_AFTER && answers(c, m) && (copies_fail || !takes_a_copy(c, m))
}

/// Whether the primary refuses writes because too few replicas are attached.
fn is_short(status: &MemberStatus, fence: &FenceQuorum) -> bool {
    status.replicas_online() < fence.min_replicas
}

/// How many of the replicas that keep it open are attached: members by the primary's own list, and the
/// witness.
fn attached(c: &Context<'_>, status: &MemberStatus) -> u64 {
    let members =
        c.group.spec.members.iter().filter(|m| admitted(c.group, &m.name) && status.counts(&m.address));
    members.count() as u64 + u64::from(c.view.is_witness_attached(c.group, c.now))
}

/// Whether a member has been detached for too long. The limit is `down_after` if the primary refuses writes
/// for lack of it, and a dead member is not waited for then. A member that receives a full copy is never refused:
/// that would end the copy, and the next one would take as long.
fn away_too_long(c: &Context<'_>, m: &MemberSpec, status: &MemberStatus, fence: &FenceQuorum) -> bool {
    let Some(missing) = missing_for(c, m) else { return false };
    let short = is_short(status, fence);
    if short && detect::verdict(c.group, &m.name, c.view, c.now).health == Health::Dead {
        return true;
    }
    let patience = if short { Duration::from_millis(c.group.spec.down_after_ms) } else { EXCLUDE_AFTER };
    // A failover detaches the standbys. After its rollback they need time to follow again.
    let is_awaited = answers(c, m) && (!short || since_rollback(c).is_some_and(|time| time < patience));
    missing >= patience && !takes_a_copy(c, m) && !is_awaited
}

/// None unless the last transition was rolled back under this leader.
fn since_rollback(c: &Context<'_>) -> Option<Duration> {
    c.group.newest_first().next().filter(|t| t.outcome == Some(TransitionOutcome::RolledBack))?;
    Some(c.now.since(*c.view.phase_since.get(&c.group.spec.name)?))
}

fn missing_for(c: &Context<'_>, m: &MemberSpec) -> Option<Duration> {
    Some(c.now.since(c.view.unattached_since(c.group, &m.name)?))
}

fn answers(c: &Context<'_>, m: &MemberSpec) -> bool {
    c.view.answer(&c.group.spec.name, &m.name, c.now).is_some_and(|(_, s)| !s.loading)
}

/// Whether a member receives or loads a full copy from the primary, by its last answer. It may answer no node
/// for seconds meanwhile, for instance while it drops its old data.
fn takes_a_copy(c: &Context<'_>, m: &MemberSpec) -> bool {
    let source = c.group.primary.as_ref().and_then(|p| c.group.spec.member(&p.member));
    let seen = c.view.of(&c.group.spec.name, &m.name);
    let last = seen.filter_map(|(_, _, o)| o.last_answer()).max_by_key(|(at, _)| *at);
    let Some((_, status)) = last.filter(|(at, _)| c.now.since(*at) <= COPY_SILENT_MAX) else { return false };
    let follows = source.is_some_and(|source| status.role.follows(&source.address));
    follows && (status.condition.syncing || status.loading)
}

fn change(c: &Context<'_>, primary: &Primary, fence: FenceQuorum) -> Command {
    let (group, established) = (c.group.spec.name.clone(), BTreeMap::new());
    Command::ChangeFence { group, epoch: primary.epoch, fence, established, at: c.wall }
}

fn propose(command: Command) -> Vec<Step> {
    vec![Step { rule: RULE, kind: StepKind::Propose(command) }]
}
