//! How much of the tail a candidate can read from the witness, or from a copy at another site; and what a
//! failover loses with it.

use super::{Candidate, Health, Verdict, busy, candidates, fence, loss, verdict};
use primacy_core::view::CURRENT_WITHIN;
use primacy_core::view::{LinkEnd, View};
use primacy_core::{BlockReason, Estimate, Group, MemberName, Moment, NodeId};
use std::cmp::Reverse;
use std::time::Duration;

/// A node that has not reported for longer than this counts as gone.
const STALLS_FOR: Duration = Duration::from_secs(2);

/// How much of the tail a candidate can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tail {
    /// Nothing: there is no tail, its node does not report, or it does not join the data of the candidate.
    None,
    /// The candidate already has all of it, and the stream has ended.
    Held,
    /// The candidate can read it from that node.
    At(NodeId),
}

impl Tail {
    /// The node to read it from.
    pub fn node(self) -> Option<NodeId> {
        match self {
            Tail::At(node) => Some(node),
            Tail::None | Tail::Held => None,
        }
    }
}

/// How much of the present primary's stream `to` can read: from the witness; or from the node that keeps a
/// copy at another site, if the witness is gone or has less.
pub fn tail(group: &Group, view: &View, to: &MemberName, now: Moment) -> Tail {
    if view.freshest(&group.spec.name, to).is_some_and(|(_, status)| status.is_primary_by_gossip()) {
        return Tail::None;
    }
    let witness = view.witness(group);
    let by_witness = witness_tail(group, view, to, now);
    let known_to = match (by_witness, witness) {
        (Tail::None, _) | (_, None) => 0,
        (Tail::Held | Tail::At(_), Some((_, report))) => report.end_bytes,
    };
    let further =
        copy(group, view, to, now).filter(|(_, end_bytes)| by_witness == Tail::None || *end_bytes > known_to);
    let tail = further.map_or(by_witness, |(node, _)| Tail::At(node));
    // A failover that counted on it would wait for the line, even when the primary is back with its data.
    let is_cut_off = |node| group.needs_proof_of_no_loss() && is_out_of_reach(group, view, node, to, now);
    if tail.node().is_some_and(is_cut_off) { Tail::None } else { tail }
}

/// Whether each way from the tail at `tail_node` to the member `to` is known to be cut.
pub(super) fn is_out_of_reach(
    group: &Group,
    view: &View,
    tail_node: NodeId,
    to: &MemberName,
    now: Moment,
) -> bool {
    let may_pass_on = |node: &NodeId| {
        !view.arbiters.contains(node)
            && !view.cut_lines.contains(&(*node, tail_node))
            && !view.misses(*node, &group.spec.name, to, now)
    };
    !view.nodes.keys().any(may_pass_on)
}

pub(super) fn witness_tail(group: &Group, view: &View, to: &MemberName, now: Moment) -> Tail {
    let Some(primary) = &group.primary else { return Tail::None };
    let Some((node, report)) = view.witness(group) else { return Tail::None };
    let Some((at, status)) = view.freshest(&group.spec.name, to) else { return Tail::None };
    let lineage = &primary.lineage.start.replid;
    let joins = status.replid == *lineage && status.reach_bytes() >= report.start_bytes;
    if report.replid.as_ref() != Some(lineage) || !joins {
        return Tail::None;
    }
    let ended = report.ended == Some(LinkEnd::Eof) && at >= report.heard_at;
    match (ended && status.reach_bytes() >= report.end_bytes, view.is_heard(node, now)) {
        (true, _) => Tail::Held,
        (false, true) => Tail::At(node),
        (false, false) => Tail::None,
    }
}

/// The longest copy of the stream, besides that of the witness, that joins the data of `to`: its node and its
/// end. The primary may have sent more.
pub fn copy(group: &Group, view: &View, to: &MemberName, now: Moment) -> Option<(NodeId, u64)> {
    let primary = group.primary.as_ref()?;
    let (_, status) = view.freshest(&group.spec.name, to)?;
    if status.replid != primary.lineage.start.replid {
        return None;
    }
    let reach_bytes = status.reach_bytes();
    let joining =
        view.copies(group).filter(|(node, copy)| view.is_heard(*node, now) && copy.contains(&reach_bytes));
    joining.map(|(node, copy)| (node, copy.end)).max_by_key(|(node, end)| (*end, Reverse(*node)))
}

/// Whether the leader could ask `node` to fetch the tail from `tail_node`, and to let `to` read it.
pub(crate) fn can_serve_tail(
    group: &Group,
    view: &View,
    [node, tail_node]: [NodeId; 2],
    to: &MemberName,
    now: Moment,
) -> bool {
    now.since(view.heard_at(node)) <= CURRENT_WITHIN
        && !view.arbiters.contains(&node)
        && !view.misses(node, &group.spec.name, to, now)
        && [(view.me, node), (node, tail_node)].iter().all(|line| !view.cut_lines.contains(line))
}

/// The offset up to which a node copied the stream; 0 if it has no copy.
pub fn copied_to(group: &Group, view: &View, node: NodeId) -> u64 {
    let of_node = view.copies(group).filter(|(id, _)| *id == node);
    of_node.map(|(_, copy)| copy.end).max().unwrap_or(0)
}

/// Whether gates may have passed on replies that rely on the remote copy while its node does not report now.
pub fn copy_node_is_missing(group: &Group, view: &View, now: Moment) -> bool {
    let Some(node) = group.primary.as_ref().and_then(|p| p.copy_node.filter(|_| !p.degraded)) else {
        return false;
    };
    view.copy_node(group).is_none() || !view.is_heard(node, now)
}

/// Whether the group has a witness and its node does not report now.
pub fn witness_is_silent(group: &Group, view: &View, now: Moment) -> bool {
    let witness = group.primary.as_ref().and_then(|primary| primary.witness);
    witness.is_some_and(|node| !view.is_heard(node, now))
}

/// Whether the witness stopped reporting at most two seconds ago.
pub fn witness_stalls(group: &Group, view: &View, now: Moment) -> bool {
    let witness = group.primary.as_ref().and_then(|primary| primary.witness);
    let heard_at = witness.and_then(|node| view.heard.get(&node));
    heard_at.is_some_and(|at| now.since(*at) <= STALLS_FOR) && witness_is_silent(group, view, now)
}

/// Whether the witness has all that the primary's process ever sent, because its connection ended with the
/// process. A fence also ends the connection by EOF, while the process lives on. Then the primary's last
/// answer counts no replica besides the members, or its offset is higher than that of the witness.
pub fn witness_saw_the_end(group: &Group, view: &View) -> bool {
    let report = view.witness(group).map(|(_, report)| report);
    let Some(report) = report.filter(|r| r.ended == Some(LinkEnd::Eof)) else { return false };
    let Some((_, last)) = view.last_of_primary(group) else { return false };
    fence::counts_witness(group, last) && last.offset_bytes <= report.end_bytes
}

/// Whether the witness received the stream until the primary was gone, while the primary served no client.
/// A server that is told to exit saves its data, sends the rest of its stream and exits. The acknowledgements
/// that it has not read meanwhile make its kernel reset the connection, so the witness sees no EOF.
fn witness_outlasted_the_writes(group: &Group, view: &View, gone_at: Moment) -> bool {
    let report = view.witness(group).map(|(_, report)| report);
    let Some(report) = report.filter(|r| r.ended == Some(LinkEnd::Reset)) else { return false };
    let Some((answered, last)) = view.last_of_primary(group) else { return false };
    busy::never_answered_again(group, view, answered)
        && gone_at.since(report.heard_at) <= CURRENT_WITHIN
        && report.heard_at.since(answered) > CURRENT_WITHIN
        && fence::counts_witness(group, last)
        && last.offset_bytes <= report.end_bytes
}

/// Until when the primary may have accepted writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// The primary's process is gone, or another one answers. It was last known to accept writes at this time.
    Gone(Moment),
    /// The primary is only silent, and accepts writes until it notices that its replicas are gone.
    Notices,
    /// The primary has refused writes since this time at the latest, and may have served clients until then.
    Shut(Moment),
}

impl Until {
    /// What the verdict on the primary says about that.
    pub(crate) fn of(verdict: &Verdict, now: Moment) -> Until {
        if verdict.health == Health::Silent {
            Until::Notices
        } else {
            Until::Gone(verdict.since.unwrap_or(now))
        }
    }
}

/// Why a group is blocked, with the present estimate of the loss. The committed one is that of the block's first moment,
/// and a silent primary may have accepted writes since.
pub fn present_block(group: &Group, view: &View, now: Moment) -> Option<BlockReason> {
    let mut reason = group.blocked.as_ref()?.reason.clone();
    if let BlockReason::LossOverBudget { loss, .. } = &mut reason
        && group.transition.is_none()
        && group
            .primary
            .as_ref()
            .is_some_and(|p| verdict(group, &p.member, view, now).health == Health::Silent)
        && let Some(best) = candidates(group, view, now).first()
    {
        *loss = expected_loss(group, view, best, Until::Notices, now).lost;
    }
    Some(reason)
}

/// What a failover to `candidate` loses after the candidate has read the tail.
pub fn expected_loss(
    group: &Group,
    view: &View,
    candidate: &Candidate<'_>,
    until: Until,
    now: Moment,
) -> Estimate {
    let (ended, gone) = match until {
        Until::Gone(at) => (at, true),
        Until::Notices => (fence::shut_by(group, view, now), false),
        Until::Shut(at) => (at, false),
    };
    let tail = tail(group, view, &candidate.member.name, now);
    let witness = view.witness(group);
    if let Tail::At(node) = tail
        && witness.is_none_or(|(witness, _)| witness != node)
    {
        // The end of the copy is not the end of the stream, and the time of its last byte is unknown.
        let reach_bytes = candidate.reach_bytes.max(copied_to(group, view, node));
        return loss::estimate(group, view, reach_bytes, ended);
    }
    let report = witness.map(|(_, report)| report);
    let reach = match (tail, report) {
        (Tail::At(_), Some(report)) => candidate.reach_bytes.max(report.end_bytes),
        _ => candidate.reach_bytes,
    };
    let whole = witness_saw_the_end(group, view) || witness_outlasted_the_writes(group, view, ended);
    // A firewall may cut a silent primary off from its witness while clients still reach it.
    match tail {
        Tail::Held | Tail::At(_) if gone && whole => loss::residue(group, view),
        Tail::Held | Tail::At(_) | Tail::None => loss::estimate(group, view, reach, ended),
    }
}
