//! The primary answers as another process. After a power cut or an orderly stop its own data may be the
//! newest.
//!
//! The problem: a server that loads its append-only file has lost its replication id and its offset. So data
//! is compared by the marks in it, and without marks by replication id and offset. The idea is to try these
//! in order:
//!
//! 1. The old primary stays, if its disk has each write that it acknowledged.
//! 2. A standby that never restarted takes over, by the steps of `fail_over`.
//! 3. The old primary stays with what its disk has, or the member with the newest data of the same lineage
//!    replaces it.
//!
//! Step 3 waits until every member that may hold newer data has loaded it. Data that no member holds is then lost
//! in any case. That loss is reported, and it blocks only a group that may lose nothing. An empty server
//! never replaces one that has data. The old primary does not stay if a standby may have acknowledged writes that its
//! disk has lost: an operator chooses then.
//!
//! The servers may have stopped in a transition. A committed promotion stands, because its primary may have been opened
//! without a commit. But the disks may then hold only what was written before it.
//!
//! Applications can delete the mark, or restore an old one. So step 3 does not take the lack of the present
//! mark as proof of old data.

use super::fail_over::{over_budget, start};
use super::fence_quorum;
use crate::decide::detect::{self, Candidate, Health, Tail, Until, Verdict};
use crate::decide::plan::block::block;
use crate::decide::plan::{Context, Origin, Step, StepKind};
use crate::decide::{lost_sites, shards};
use primacy_core::view::{CURRENT_WITHIN, DataMark, MemberStatus, Persistence};
use primacy_core::{
    BlockReason, Cause, Command, Epoch, Estimate, MaxLoss, MemberName, MemberSpec, NodeId, Phase, Primary,
};
use std::time::Duration;

const RULE: &str = "restart";
/// How long to wait for a node that may have the last writes.
const NODE_WITHIN: Duration = Duration::from_secs(10);

/// The steps, given those of `fail_over`.
pub(super) fn steps(c: &Context<'_>, failover: Vec<Step>) -> Vec<Step> {
    let Some(primary) = &c.group.primary else { return failover };
    let verdict = detect::verdict(c.group, &primary.member, c.view, c.now);
    let failover = match failover.first().map(|step| &step.kind) {
        Some(StepKind::Propose(Command::StartTransition(start))) if is_old_dump(c, &start.to, &verdict) => {
            let detail = format!("{} was restarted, and another member may hold newer data", start.to);
            propose(block(c, BlockReason::NoCandidate { detail }))
        }
        _ => failover,
    };
    let blocked_by = match failover.first().map(|step| &step.kind) {
        Some(StepKind::Propose(Command::Block { reason, .. })) => Some(reason),
        Some(_) => None,
        None => c.group.blocked.as_ref().map(|blocked| &blocked.reason),
    };
    let by_hand =
        matches!(blocked_by, Some(BlockReason::ManualFailover { .. } | BlockReason::FenceUnproven { .. }));
    let is_over_budget = matches!(blocked_by, Some(BlockReason::LossOverBudget { .. }));
    if verdict.health != Health::Restarted || by_hand {
        return failover;
    }
    let members = look(c);
    let Some(back) = members.iter().flatten().find(|m| m.is_primary) else { return failover };
    if back.holds_each_write(c, primary) && shards::why_unfit(c.group, c.view, back.status).is_none() {
        return begin(c, primary, &verdict, back, Estimate::NOTHING);
    }
    if blocked_by.is_none() {
        return failover;
    }
    if c.has_just_woken() {
        c.wait_for_reports();
        return failover;
    }
    let mut members = members.clone();
    trust_the_primary(c, primary, &mut members);
    match newest(c, primary, &members) {
        Ok(best) if best.is_primary && best.holds_each_write(c, primary) => {
            begin(c, primary, &verdict, best, Estimate::NOTHING)
        }
        // Either one may have the only copy of some writes.
        Ok(best)
            if best.is_primary
                && best.reach_bytes.is_none()
                && is_over_budget
                && detect::may_outdo_log(c.group, c.view, c.now) =>
        {
            failover
        }
        Ok(best) => {
            let lost = lost(c, primary, best, back, &verdict);
            let may_lack_more = shards::is_loss_unknown(c.group, c.view) || c.group.needs_proof_of_no_loss();
            let needs_consent = c.group.spec.max_loss().is_zero() || (!best.is_primary && may_lack_more);
            if needs_consent && !c.group.may_lose(lost) {
                return propose(block(c, over_budget(c, &best.spec.name, lost)));
            }
            begin(c, primary, &verdict, best, lost)
        }
        Err(detail) => propose(block(c, BlockReason::NoCandidate { detail })),
    }
}

fn propose(command: Option<Command>) -> Vec<Step> {
    command.map_or_default(|command| Context::propose(RULE, command))
}

/// Whether `fail_over` would choose a restarted standby whose disk lacks an unknown amount of data. In a
/// group that may lose anything, it would choose the first such standby that answers. Another budget would
/// let it take one whose disk is a little older than that of the restarted primary.
fn is_old_dump(c: &Context<'_>, to: &MemberName, verdict: &Verdict) -> bool {
    let is_let_through = match c.group.spec.max_loss() {
        MaxLoss::Any => true,
        MaxLoss::Auto | MaxLoss::Ms(_) | MaxLoss::Bytes(_) => verdict.health == Health::Restarted,
    };
    let status = c.view.freshest(&c.group.spec.name, to).map(|(_, status)| status);
    is_let_through
        && status.is_some_and(|status| status.condition.from_disk)
        && detect::tail(c.group, c.view, to, c.now) == Tail::None
}

/// A member that answers, and where its data comes from.
#[derive(Clone)]
struct MemberData<'a> {
    spec: &'a MemberSpec,
    status: &'a MemberStatus,
    /// The last epoch under which its data was written; none if no promotion of this group marked it.
    epoch: Option<Epoch>,
    /// How far the member's data reaches in the stream of that epoch, if it still knows that.
    reach_bytes: Option<u64>,
    is_primary: bool,
}

impl MemberData<'_> {
    fn has_data(&self) -> bool {
        self.status.keys > 0 || self.epoch.is_some()
    }

    fn holds_each_write(&self, c: &Context<'_>, primary: &Primary) -> bool {
        let before = c.view.last_of_primary(c.group).map(|(_, last)| last.condition.persistence);
        let always = |persistence| persistence == Persistence::EveryWrite;
        always(self.status.condition.persistence)
            && before.is_none_or(|before| always(before) || before == Persistence::Unknown)
            && self.epoch == Some(primary.epoch)
            // Clients may have deleted all its keys. So the other members are compared first.
            && self.status.keys > 0
            && self.spec.priority > 0
    }

    /// Whether the member holds keys from an append-only file.
    fn has_logged_keys(&self) -> bool {
        self.status.keys > 0 && self.status.condition.persistence >= Persistence::Log
    }

    /// Whether the member lacks only the last moments, if anything.
    fn is_recent(&self) -> bool {
        let never_restarted =
            self.reach_bytes.is_some() && !self.is_primary && !self.status.condition.from_disk;
        never_restarted || self.status.condition.persistence >= Persistence::Log
    }
}

/// The members in the order of the file; `None` for each that has not answered or not loaded its data.
fn look<'a>(c: &Context<'a>) -> Vec<Option<MemberData<'a>>> {
    let Some(primary) = &c.group.primary else { return vec![] };
    let look = |spec: &'a MemberSpec| {
        let (_, status) = c.view.answer(&c.group.spec.name, &spec.name, c.now)?;
        let by_id = epoch_of_stream(c, primary, &spec.name, status);
        // A member that has lost its replication id can show only by a mark where its data comes from.
        let told = status.condition.markable || by_id.is_some();
        let ready = told && !status.loading && !status.condition.syncing;
        let known = |mark: &&DataMark| {
            let before = mark.epoch < primary.epoch;
            let ended = c.group.history.iter().any(|ended| ended.epoch == mark.epoch);
            **mark == DataMark::of(primary) || (before && ended)
        };
        let marked = status.condition.mark.as_ref().filter(known).map(|mark| mark.epoch);
        let (marked, by_id) = if status.is_half_rewound() { (None, None) } else { (marked, by_id) };
        let has_offset = by_id.is_some() || (marked.is_some() && keeps_offset(status));
        ready.then(|| MemberData {
            spec,
            status,
            epoch: marked.max(by_id),
            reach_bytes: has_offset.then(|| status.reach_bytes()),
            is_primary: spec.name == primary.member,
        })
    };
    c.group.spec.members.iter().map(look).collect()
}

/// The epoch of the stream that a member's replication id names. The mark may be older: it is written some time after
/// a promotion.
fn epoch_of_stream(
    c: &Context<'_>,
    primary: &Primary,
    member: &MemberName,
    status: &MemberStatus,
) -> Option<Epoch> {
    let start = &primary.lineage.start;
    if status.replid == start.replid {
        return Some(primary.epoch);
    }
    let mut promotions =
        c.group.newest_first().filter(|t| matches!(t.phase, Phase::Redirect | Phase::Settle));
    let successor = promotions.find(|t| {
        let previous = primary.lineage.previous.as_ref().filter(|_| t.epoch == primary.epoch);
        [previous, t.expected.as_ref(), t.end.as_ref().map(|end| &end.replid)].contains(&Some(&status.replid))
    });
    if successor.is_some() {
        return Some(promotions.next().map_or_default(|t| t.epoch));
    }
    // A promotion that was never committed has given the same data an id that the log lacks.
    let mut given_up = c.group.newest_first().take_while(|t| t.epoch > primary.epoch);
    let was_promoted = given_up.any(|t| t.to == *member && t.proof.is_some());
    (was_promoted && keeps_offset(status) && status.keys > 0 && status.reach_bytes() >= start.offset_bytes)
        .then_some(primary.epoch)
}

/// A snapshot keeps the offset, which goes on through promotions. An append-only file does not.
fn keeps_offset(status: &MemberStatus) -> bool {
    matches!(status.condition.persistence, Persistence::Nothing | Persistence::Snapshots)
}

/// Counts the append-only file of the old primary as written under its epoch, although the file lacks that
/// mark: an application has flushed or restored the functions.
///
/// Another mark may also mean an older disk. That is assumed if a standby that was replicating has the present
/// mark, and none of them has the primary's. Such a standby lacks little, whatever the cause was.
fn trust_the_primary(c: &Context<'_>, primary: &Primary, members: &mut [Option<MemberData<'_>>]) {
    let replicating = |m: &&MemberData<'_>| !m.is_primary && fence_quorum::admitted(c.group, &m.spec.name);
    let marks: Vec<_> =
        members.iter().flatten().filter(replicating).map(|m| &m.status.condition.mark).collect();
    let Some(back) = members.iter_mut().flatten().find(|m| m.is_primary) else { return };
    let (own, present) = (&back.status.condition.mark, Some(DataMark::of(primary)));
    let is_old_disk = own.is_some() && marks.contains(&&present) && !marks.contains(&own);
    if back.has_logged_keys() && !is_old_disk && !back.status.is_half_rewound() {
        back.epoch = Some(primary.epoch);
    }
}

/// The member with the newest data, or why it is not known.
fn newest<'m, 'a>(
    c: &Context<'a>,
    primary: &Primary,
    members: &'m [Option<MemberData<'a>>],
) -> Result<&'m MemberData<'a>, String> {
    // A member that the primary had refused is behind that primary's append-only file.
    let has_own_log = members.iter().flatten().any(|m| {
        m.is_primary && m.has_logged_keys() && m.status.condition.mark == Some(DataMark::of(primary))
    });
    let is_awaited = |spec: &MemberSpec| {
        (!has_own_log || fence_quorum::admitted(c.group, &spec.name))
            && !lost_sites::is_lost(c.group, &spec.name, c.view, c.now)
    };
    let missing =
        c.group.spec.members.iter().zip(members).find(|(spec, data)| data.is_none() && is_awaited(spec));
    if let Some((spec, _)) = missing {
        return Err(format!("{} may hold newer data, and has not reported its data yet", spec.name));
    }
    if let Some(node) =
        [primary.witness, primary.copy_node].into_iter().flatten().find(|node| may_be_back(c, *node))
    {
        return Err(format!("n{node} may have the last writes, and does not report"));
    }
    let mut members: Vec<&MemberData<'_>> = members.iter().flatten().collect();
    let of_unknown = members.iter().find(|m| m.epoch.is_none() && m.status.keys > 0);
    let of_unknown = of_unknown.map(|m| format!("{} holds data that no promotion marked", m.spec.name));
    let with_keys = members.iter().find(|m| m.status.keys > 0).map(|m| m.spec.name.clone());
    let last = members.iter().map(|m| m.epoch).max().flatten();
    let replicated = |m: &MemberData<'_>| m.is_primary || fence_quorum::admitted(c.group, &m.spec.name);
    let in_doubt = members.iter().find(|m| m.epoch != last && m.has_logged_keys() && replicated(m));
    let in_doubt = in_doubt.map(|m| m.spec.name.clone());
    let all_empty = !members.iter().any(|m| m.has_data());
    members.retain(|m| m.epoch == last && (m.spec.priority > 0 || !all_empty));
    let comparable = members.iter().all(|m| m.reach_bytes.is_some());
    let best = members.into_iter().max_by_key(|m| {
        let persistence = m.status.condition.persistence;
        // The second that a file has lost may have had the first keys.
        let is_sound = replicated(m) && (m.status.keys > 0 || persistence == Persistence::EveryWrite);
        let recent = (!comparable).then(|| (m.is_recent(), is_sound, m.is_primary, persistence));
        let is_fit = shards::why_unfit(c.group, c.view, m.status).is_none();
        (recent, m.reach_bytes, is_fit, m.is_primary, !c.view.avoids_member(c.group, m.spec), m.spec.priority)
    });
    let best = best.ok_or("every member has priority 0")?;
    let name = &best.spec.name;
    if let Some(other) = in_doubt.filter(|_| !replicated(best)) {
        return Err(format!(
            "{name} has the newest mark but was not replicating, so {other} may hold newer data"
        ));
    }
    match (of_unknown, with_keys) {
        (Some(unknown), _) if last != Some(primary.epoch) => Err(unknown),
        (_, Some(other)) if best.status.keys == 0 => Err(format!("{name} is empty, and {other} has data")),
        _ if best.spec.priority == 0 => Err(format!("{name} has the newest data, and priority 0")),
        _ => shards::why_unfit(c.group, c.view, best.status)
            .map_or(Ok(best), |why| Err(format!("{name} has the newest data, and {why}"))),
    }
}

/// Whether a node that kept the stream has been silent only for a short time.
fn may_be_back(c: &Context<'_>, node: NodeId) -> bool {
    let unheard = c.now.since(c.view.heard_at(node));
    (CURRENT_WITHIN..NODE_WITHIN).contains(&unheard)
}

/// The loss if `best` takes over, as far as its offset shows.
fn lost(
    c: &Context<'_>,
    primary: &Primary,
    best: &MemberData<'_>,
    back: &MemberData<'_>,
    verdict: &Verdict,
) -> Estimate {
    if best.status.replid != primary.lineage.start.replid {
        return Estimate::UNKNOWN;
    }
    // The previous process had ended when this one started.
    // A proof must allow for an uptime that is up to a second too long.
    let uptime_s = back.status.uptime_s.saturating_sub(c.group.needs_proof_of_no_loss().into());
    let began = verdict.since.unwrap_or(c.now).before(Duration::from_secs(uptime_s));
    detect::expected_loss(c.group, c.view, &candidate(best, primary), Until::Gone(began), c.now)
}

fn candidate<'a>(data: &MemberData<'a>, primary: &Primary) -> Candidate<'a> {
    Candidate {
        member: data.spec,
        reach_bytes: data.status.reach_bytes(),
        history: data.status.replid.clone(),
        in_lineage: data.status.replid == primary.lineage.start.replid,
    }
}

/// Starts the transition. The loss is accepted, because no member holds the lost data.
fn begin(
    c: &Context<'_>,
    primary: &Primary,
    verdict: &Verdict,
    best: &MemberData<'_>,
    lost: Estimate,
) -> Vec<Step> {
    let is_empty = best.status.keys == 0 && lost != Estimate::NOTHING;
    let reason = is_empty
        .then(|| format!("{} has restarted without any key, and no member has newer data", primary.member));
    let origin = Origin { loss_accepted: true, reason, ..Origin::by_rule(Cause::Death) };
    let best = candidate(best, primary);
    let start = start(c, primary, &best, verdict, None, lost, origin);
    Context::propose(RULE, Command::StartTransition(Box::new(start)))
}
