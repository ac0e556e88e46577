//! When the standbys of a Redis group stand in for a lease, or for the copy of the stream.
//!
//! The problem: a gate without a lease does not know whether another member was promoted, and a gate without a
//! witness does not know whether a write is safe. The idea: only a member can be promoted. If every other member
//! still follows the primary and has the write, then none was promoted, and the next primary has the write (ADR 0065).
//!
//! This module must not know who asks the members. The caller sends each question after the reply has arrived.

use primacy_core::view::{AppliedRevision, IDLE_EVERY, MemberRole, MemberStatus, View};
use primacy_core::{Durability, Group, MemberName, MemberSpec, Moment, NodeId, Primary, Revision};
use std::time::Duration;

/// For how long the answers to a node's own probes let requests pass. An idle group misses two probes in that time.
pub const PROBES_COUNT_FOR: Duration = IDLE_EVERY.saturating_mul(3);
/// The times of reports and answers of different nodes may be wrong by this much.
const TRANSIT_MAX: Duration = Duration::from_millis(200);
/// The primary's list of replicas may be older than the answer of a standby that has just attached.
const DROPPED_AFTER: Duration = Duration::from_secs(2);

/// What a standby says of its replication.
#[derive(Clone, Copy, Debug)]
pub struct StandbyAnswer<'a> {
    /// The role of the standby, with its replication source.
    pub role: &'a MemberRole,
    /// The replication id of its history.
    pub replid: &'a str,
    /// How far the standby has applied that history.
    pub applied_bytes: u64,
    /// Whether the standby takes a full copy.
    pub is_syncing: bool,
}

impl<'a> From<&'a MemberStatus> for StandbyAnswer<'a> {
    fn from(status: &'a MemberStatus) -> Self {
        StandbyAnswer {
            role: &status.role,
            replid: &status.replid,
            applied_bytes: status.offset_bytes,
            is_syncing: status.condition.syncing || status.loading,
        }
    }
}

/// Why an answer confirms nothing, as the end of a sentence about the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unconfirmed {
    /// The member is a primary, or replicates from another source.
    #[error("does not follow the primary")]
    OtherSource,
    /// The member's replication link is down, or the member takes a full copy.
    #[error("has no link to the primary")]
    Unlinked,
    /// The member's offsets belong to another lineage.
    #[error("has the data of another primary")]
    OtherLineage,
}

/// The offset that one answer confirms for `primary`, which runs as `member`.
///
/// # Errors
/// [`Unconfirmed`] says why it confirms none.
pub fn offset(primary: &Primary, member: &MemberSpec, answer: StandbyAnswer<'_>) -> Result<u64, Unconfirmed> {
    if !answer.role.follows(&member.address) {
        return Err(Unconfirmed::OtherSource);
    }
    if answer.is_syncing || !matches!(answer.role, MemberRole::Replica { link_up: true, .. }) {
        return Err(Unconfirmed::Unlinked);
    }
    if answer.replid != primary.lineage.start.replid {
        return Err(Unconfirmed::OtherLineage);
    }
    Ok(answer.applied_bytes)
}

/// The members that must all confirm: every one but the primary, of any priority. None if their word is not
/// enough: `durability = "site"` needs one at another site that may be promoted.
pub fn standbys(group: &Group) -> Option<Vec<&MemberSpec>> {
    let primary = group.primary_member().filter(|_| group.spec.is_redis())?;
    let others: Vec<_> = group.spec.members.iter().filter(|m| m.name != primary.name).collect();
    let survives_site = others.iter().any(|m| m.site != primary.site && m.priority > 0);
    (survives_site || group.spec.durability() != Durability::Site).then_some(others)
}

/// Until when a node may take the primary for the present one, by the last answers to its own probes. That time
/// may be past. It decides whether requests pass, and never whether a reply does.
pub fn until<S: AsRef<MemberStatus>>(
    group: &Group,
    last_answer: impl Fn(&MemberName) -> Option<(Moment, S)>,
) -> Option<Moment> {
    let (primary, member) = (group.primary.as_ref()?, group.primary_member()?);
    let (mut oldest, status) = last_answer(&member.name)?;
    let status = status.as_ref();
    if status.run_id != primary.lineage.run_id || !status.is_primary() || status.is_fenced() {
        return None;
    }
    for standby in standbys(group)? {
        let (at, status) = last_answer(&standby.name)?;
        offset(primary, member, status.as_ref().into()).ok()?;
        oldest = oldest.min(at);
    }
    Some(oldest.after(PROBES_COUNT_FOR))
}

/// Why a new member may not be promoted yet, as the end of a sentence about it; none when it may.
pub fn why_new(group: &Group, member: &MemberName, view: &View, now: Moment) -> Option<String> {
    let added = *group.primary.as_ref()?.new_members.get(member)?;
    let Err(nodes) = known_since(group, added, view) else {
        return Some("is new, and must first catch up with the primary".to_owned());
    };
    // A node that reports learns of the member by itself.
    let remedy = nodes.iter().find(|node| !view.is_heard(**node, now)).map_or_else(
        || "yet".to_owned(),
        |silent| format!("(start node {silent}, or remove it by `primacy cluster remove {silent}`)"),
    );
    let nodes: Vec<String> = nodes.iter().map(|node| format!("node {}", node.0)).collect();
    Some(format!("is new, and the gates of {} may not know of it {remedy}", nodes.join(" and ")))
}

/// Whether every gate asks the member that was `added` in that revision, and the member has all that gates have
/// acknowledged without it.
pub(crate) fn is_established(
    group: &Group,
    member: &MemberName,
    added: Revision,
    view: &View,
    now: Moment,
) -> bool {
    let has_the_stream_of = || {
        let (_, status) = view.answer(&group.spec.name, member, now)?;
        let applied = offset(group.primary.as_ref()?, group.primary_member()?, status.into()).ok()?;
        view.growth_of_primary(group)?.last_within(applied)
    };
    known_since(group, added, view)
        .is_ok_and(|since| has_the_stream_of().is_some_and(|at| at > since.after(TRANSIT_MAX)))
}

/// Since when every node has applied `revision`, or the nodes that may not have.
fn known_since(group: &Group, revision: Revision, view: &View) -> Result<Moment, Vec<NodeId>> {
    let (mut latest, mut ignorant) = (Moment::default(), Vec::new());
    for node in view.nodes.keys().chain(view.learners.keys()) {
        match view.gates.get(&(group.spec.name.clone(), *node)).and_then(|report| report.applied) {
            Some(AppliedRevision { revision: applied, since }) if applied >= revision => {
                latest = latest.max(since);
            }
            Some(_) | None => ignorant.push(*node),
        }
    }
    if ignorant.is_empty() { Ok(latest) } else { Err(ignorant) }
}

/// Whether the primary no longer lists this standby. A standby notices a cut line later than its primary.
pub(crate) fn is_dropped(group: &Group, standby: &MemberName, view: &View, now: Moment) -> bool {
    let since = view.unattached_since(group, standby);
    group.spec.has_fence_quorum() && since.is_some_and(|since| now.since(since) > DROPPED_AFTER)
}
