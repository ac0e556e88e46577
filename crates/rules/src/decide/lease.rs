//! Which nodes may hold a lease on a group's primary.
//!
//! A lease is the leader's promise not to promote another member before a given time. A node that asks at its
//! local time `t` may rely on the answer until `t + ttl` (Burrows, "The Chubby lock service", section 2.8).
//! The leader grants leases only under its own quorum lease, which the caller checks. It remembers the time
//! of each grant, and waits until the lease has expired before it promotes another member.

use crate::decide::{short_leases, sync_standby};
use primacy_core::view::{View, WitnessGrant, WitnessReport, group_entries};
use primacy_core::{
    ActionVerb, CollectOrdered, Epoch, FencePolicy, Group, GroupSpec, MemberName, Moment, NodeId, Phase,
    RepliesOn, Revision, State, Transition,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// Why a lease is not granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoLease {
    /// The group has no primary under that epoch.
    #[error("the epoch is not that of the primary")]
    StaleEpoch,
    /// A transition has begun, and may rely on this lease not being granted.
    #[error("a transition has begun")]
    Intent,
    /// Another node is the witness, or its lease may not have expired.
    #[error("another node is the witness")]
    NotWitness,
    /// Another node runs the mirror into the member, or its lease may not have expired; or the member has no
    /// mirror.
    #[error("another node runs the mirror")]
    NotMirror,
}

/// The longest lease that this leader may grant now. It is never longer than the committed one, because the
/// next leader waits for that.
pub fn ttl(state: &State, view: &View) -> Duration {
    let committed = state.leadership.map(|l| l.lease_ttl_us).filter(|us| *us > 0);
    committed.map_or(view.times.lease_ttl, |us| view.times.lease_ttl.min(Duration::from_micros(us)))
}

/// How long a mirror may copy while the gates are closed.
///
/// A failover has only the rest of the mirror's last lease. That may be a second old at the intent, and the gates may
/// take another to close.
pub fn drain_within(spec: &GroupSpec, t: &Transition, lease_ttl: Duration) -> Duration {
    let second = Duration::from_secs(1);
    match spec.kafka().filter(|_| t.planned) {
        Some(kafka) => Duration::from_millis(kafka.drain_timeout_ms),
        None => lease_ttl.saturating_sub(2 * second).clamp(second, 2 * second),
    }
}

/// The switchover that the mirror into its candidate outlasts, unless its drain succeeds.
pub fn kafka_switchover(group: &Group) -> Option<&Transition> {
    let is_undecided = |t: &Transition| matches!(t.phase, Phase::Fence | Phase::Rescue | Phase::RollBack);
    group.transition.as_ref().filter(|t| group.spec.is_kafka() && t.planned && is_undecided(t))
}

/// Renews the lease of the mirror that drains for a switchover, and no other lease. Returns the mirror's standby.
///
/// The promotion waits for the report of that mirror, and never for the end of its lease. The node must have `named` the
/// epoch of the switchover. A node that does not know of it might start a mirror into the next active cluster.
pub fn renew_for_drain(
    group: &Group,
    node: NodeId,
    named: Epoch,
    view: &mut View,
    now: Moment,
) -> Option<MemberName> {
    let t = kafka_switchover(group).filter(|t| t.epoch == named)?;
    let (holder, at) = view.mirror_granted.get_mut(&(t.group.clone(), t.to.clone()))?;
    (*holder == node).then(|| {
        *at = now;
        t.to.clone()
    })
}

/// Whether the leader may grant a lease on the primary of `epoch`.
///
/// # Errors
/// [`NoLease`] says why not.
pub fn may_grant(group: &Group, epoch: Epoch) -> Result<(), NoLease> {
    if group.primary.as_ref().is_none_or(|p| p.epoch != epoch) {
        return Err(NoLease::StaleEpoch);
    }
    match &group.transition {
        Some(t) if t.epoch != epoch => Err(NoLease::Intent),
        Some(_) | None => Ok(()),
    }
}

/// What a request for a lease names: the revision that appointed the synchronous standby, or announced short leases.
/// Zero without either.
pub fn terms(group: &Group) -> Revision {
    group.short_leases().map_or_else(|| group.sync_since(), |leases| leases.since)
}

/// Whether a node that has `named` these terms may get a lease.
pub fn knows_terms(group: &Group, named: Revision) -> bool {
    [Revision::default(), named].contains(&terms(group))
}

/// Whether a node's gates wait for no less than the group needs. A node that asks through another one gets no log. So it may
/// not know that replies must wait for another site, or that its `copy_node` was replaced.
pub fn knows_replies_on(group: &Group, on_witness: bool, copy_node: Option<NodeId>) -> bool {
    match group.replies_on() {
        RepliesOn::Witness => true,
        RepliesOn::RemoteCopy(present) => !on_witness && copy_node.is_none_or(|known| known == present),
        RepliesOn::NoNode => !on_witness && copy_node.is_none(),
    }
}

/// Whether a transition is running that makes the primary of `epoch`, unless it is rolled back. Then a lease
/// on that primary may be granted soon.
pub fn may_come(group: &Group, epoch: Epoch) -> bool {
    group.blocked.is_none()
        && group.transition.as_ref().is_some_and(|t| match t.phase {
            Phase::Fence | Phase::Rescue | Phase::Promote => t.epoch == epoch,
            Phase::Redirect | Phase::Settle | Phase::RollBack => false,
        })
}

/// Whether `node` may also be the witness now. There is one at a time, so the last lease of every other node
/// must be over.
///
/// # Errors
/// [`NoLease`] says why not.
pub fn may_witness(group: &Group, node: NodeId, view: &View, now: Moment) -> Result<(), NoLease> {
    let appointed = group.primary.as_ref().and_then(|p| p.witness) == Some(node);
    if !appointed || group.spec.fence() == FencePolicy::None {
        return Err(NoLease::NotWitness);
    }
    let settled = now >= view.times.lease_over(view.leading_since);
    let epoch = group.primary.as_ref().map(|p| p.epoch);
    // No earlier leader knew a primary that this one has promoted.
    let is_promoted_here = group_entries(&view.done, &group.spec.name).any(|(key, _)| {
        Some(key.epoch) == epoch && matches!(key.verb, ActionVerb::Promote | ActionVerb::Rescue)
    });
    let fresh = is_promoted_here || group.transition.as_ref().is_some_and(|t| t.phase == Phase::Redirect);
    let holds = view.witness(group).is_some_and(|(_, r)| r.attached && r.at >= view.leading_since);
    if !(settled || fresh || holds) {
        // An earlier leader may have granted the lease to another node.
        return Err(NoLease::NotWitness);
    }
    // The present primary does not count the witness of an earlier one. If that witness is closed, its node
    // may still hold a lease for the present primary.
    let closed = |other: NodeId, grant: &WitnessGrant| {
        let report = view.witnesses.get(&(group.spec.name.clone(), other));
        // Closing the witness ends each lease that was requested before, even if the answer is still on its
        // way. A report from before the request may arrive after the grant.
        let ends = |r: &WitnessReport| r.closed_at.is_some_and(|at| at > grant.closed_before);
        let let_go = report.is_some_and(|r| Some(r.epoch) == epoch && r.at >= grant.at && ends(r));
        let_go || now >= view.times.lease_over(grant.at)
    };
    let granted = group_entries(&view.witness_granted, &group.spec.name);
    let mut others = granted.filter(|((_, other), grant)| *other != node && Some(grant.epoch) == epoch);
    if others.all(|((_, other), grant)| closed(*other, grant)) { Ok(()) } else { Err(NoLease::NotWitness) }
}

/// Whether `node` may also run the mirror into `member` now, or watch it if another program runs it. One node
/// at a time may, whatever the epoch of the previous mirror. It is a node at the member's site while one
/// reports there that reaches both clusters. Where gates wait for a standby, it is a node at the active cluster's
/// site: requests to write can overlap on their way, and requests to read cannot.
///
/// # Errors
/// [`NoLease`] says why not.
pub fn may_mirror(
    group: &Group,
    member: &MemberName,
    node: NodeId,
    view: &View,
    now: Moment,
) -> Result<(), NoLease> {
    let (Some(spec), Some(primary)) = (group.spec.member(member), &group.primary) else {
        return Err(NoLease::NotMirror);
    };
    let over = |at: Moment| now >= view.times.lease_over(at);
    let unheard = |id: NodeId| over(view.heard_at(id));
    let is_awaited = group.spec.has_sync_standby();
    let site = &group.primary_member().filter(|_| is_awaited).unwrap_or(spec).site;
    let beside = |id: NodeId| view.nodes.get(&id) == Some(site);
    let patience = view.times.lease_ttl + view.times.lease_margin;
    let cut_off = |id: NodeId| {
        let clusters = [member, &primary.member];
        clusters.iter().any(|m| view.is_cut_off(id, &group.spec.name, m, patience, now))
    };
    // Prefer a node that reaches both clusters, then one that reports, then one at that site. A node that asks through
    // another one does not report, so this leader could not tell whether its mirror keeps up.
    let rank = |id: NodeId| (cut_off(id), unheard(id), !beside(id));
    let key = (group.spec.name.clone(), member.clone());
    // A node whose lease was valid after this leader began holds the only lease.
    let reports = view.mirrors.get(&key);
    let holds = reports
        .and_then(|r| r.get(&node))
        .is_some_and(|r| r.running && r.epoch == primary.epoch && r.at >= view.leading_since);
    // A node that runs the mirror is not stopped for a node that has never reported to this leader.
    let may_be_there =
        |id: &NodeId| !unheard(*id) && !view.arbiters.contains(id) && (!holds || view.heard.contains_key(id));
    let heard = || view.nodes.keys().copied().filter(may_be_there);
    let better = || {
        let own = rank(node);
        heard().any(|id| rank(id) < own)
    };
    if !group.spec.is_kafka() || *member == primary.member || better() {
        return Err(NoLease::NotMirror);
    }
    match view.mirror_granted.get(&key) {
        Some((last, at)) if *last != node && !over(*at) => Err(NoLease::NotMirror),
        Some((last, _)) if *last == node => Ok(()),
        // A new mirror could copy nothing, and the failover would have to wait for its lease.
        Some(_) | None if is_awaited && !holds && !sync_standby::active_serves(group, view, now) => {
            Err(NoLease::NotMirror)
        }
        Some(_) | None
            if over(view.leading_since) || holds || was_active_in_this_term(group, member, view) =>
        {
            Ok(())
        }
        Some(_) | None => Err(NoLease::NotMirror),
    }
}

/// Whether a member was the active cluster while this leader led. Then no mirror into it runs under the lease of an
/// earlier leader: the last one has stopped before the member was promoted. The evidence is that this leader has leased a
/// mirror into its successor.
fn was_active_in_this_term(group: &Group, member: &MemberName, view: &View) -> bool {
    group.promotion().is_some_and(|t| {
        t.from.as_ref() == Some(member) && view.mirror_granted.contains_key(&(t.group.clone(), t.to.clone()))
    })
}

/// When all leases on the group's primary are over, whichever leader granted them.
pub fn over_at(group: &Group, view: &View) -> Moment {
    last_over_at(group, view, |_| true)
}

/// When the leases of all gates are over. A node that closed its gates for the transition relies on no lease.
pub fn gates_over_at(group: &Group, t: &Transition, view: &View) -> Moment {
    last_over_at(group, view, |node| !gates_shut(group, t, view, node))
}

/// When the leases for the replies of gates are over, if short leases are in force.
pub(crate) fn short_over_at(group: &Group, t: &Transition, view: &View) -> Moment {
    let granted =
        group_entries(&view.granted, &t.group).filter(|((_, node), _)| !gates_shut(group, t, view, *node));
    granted.map(|(_, at)| *at).fold(view.leading_since, Moment::max).after(short_leases::over_after())
}

/// When the leases are over that were granted before short ones were announced.
pub(crate) fn long_over_at(group: &Group, view: &View) -> Moment {
    last_of(view, view.long_granted.get(&group.spec.name).copied().into_iter())
}

/// When the leases of witnesses are over, of any epoch. A node that holds a lease only for its gates is not attached
/// to the primary.
pub fn witness_over_at(group: &Group, view: &View) -> Moment {
    let granted = group_entries(&view.witness_granted, &group.spec.name);
    last_of(view, granted.map(|(_, grant)| grant.at))
}

fn last_over_at(group: &Group, view: &View, relies: impl Fn(NodeId) -> bool) -> Moment {
    let granted = group_entries(&view.granted, &group.spec.name).filter(|((_, node), _)| relies(*node));
    last_of(view, granted.map(|(_, at)| *at))
}

/// When the last of these leases is over, and every lease that an earlier leader may have granted.
fn last_of(view: &View, granted: impl Iterator<Item = Moment>) -> Moment {
    view.times.lease_over(granted.max().unwrap_or_default().max(view.leading_since))
}

/// Whether a node that knows of the transition reports its gates closed. No lease is granted after the
/// transition has begun, so a restarted node cannot open them again.
pub fn gates_shut(group: &Group, t: &Transition, view: &View, node: NodeId) -> bool {
    let report = view.gates.get(&(group.spec.name.clone(), node));
    report.is_some_and(|r| r.epoch >= t.epoch && !r.open)
}

/// The nodes that may rely on a lease on the group's primary at `now`: those to which this leader granted
/// one. While a lease of an earlier leader may hold, that is every node.
pub fn leased_nodes(group: &Group, view: &View, now: Moment) -> BTreeSet<NodeId> {
    let relies = |at: Moment| now < view.times.lease_over(at);
    let granted = group_entries(&view.granted, &group.spec.name).filter(|(_, at)| relies(**at));
    let mut leased_nodes: BTreeSet<NodeId> = granted.map(|((_, node), _)| *node).collect_ordered();
    if relies(view.leading_since) {
        leased_nodes.extend(view.nodes.keys().chain(view.learners.keys()));
    }
    leased_nodes
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use primacy_core::view::{ClusterStatus, MemberStatus, MirrorMode, MirrorReport, Observation, Reach};
    use primacy_core::{
        FailoverMode, FenceQuorum, GapPolicy, GroupKind, LagBudget, Lineage, MemberSpec, MirrorEngine,
        MirrorSpec, Position, Primary, Probe, Revision, SiteName, WallTime,
    };
    use std::collections::VecDeque;
    use std::sync::Arc;

    fn group(epoch: u64) -> Group {
        let member = |name: &str, port: u16| {
            let address: primacy_core::Address = format!("10.0.0.1:{port}").parse().unwrap();
            MemberSpec {
                name: MemberName::new(name).unwrap(),
                site: SiteName::new(name).unwrap(),
                address: address.clone(),
                priority: 100,
                probe: Probe::Cluster { bootstrap: vec![address] },
            }
        };
        let mirror = MirrorSpec {
            engine: MirrorEngine::Builtin,
            topics: vec![".*".to_owned()],
            exclude_topics: vec![],
            groups: vec![],
            rate_max_bytes: None,
            gaps: GapPolicy::Refuse,
            delete_after_ms: MirrorSpec::DELETE_AFTER_MS,
            max_lag: LagBudget::Any,
            entrance: primacy_core::Entrance::Gate,
            rejoin: primacy_core::Rejoin::Whole,
        };
        let nothing = Position { replid: String::new(), offset_bytes: 0 };
        Group {
            spec: GroupSpec {
                name: primacy_core::GroupName::new("events").unwrap(),
                kind: GroupKind::Kafka(primacy_core::KafkaSpec::local(mirror)),
                failover: FailoverMode::Manual,
                down_after_ms: 1_000,
                members: vec![member("east", 1), member("west", 2)],
                policy: primacy_core::Policy::default(),
            },
            primary: Some(Primary {
                member: MemberName::new("east").unwrap(),
                epoch: Epoch(epoch),
                lineage: Lineage { run_id: "A".to_owned(), start: nothing, previous: None },
                since: WallTime(0),
                fence: FenceQuorum::default(),
                witness: None,
                copy_node: None,
                sync_standby: None,
                degraded: false,
                short_leases: None,
                new_members: std::collections::BTreeMap::new(),
                was_async: false,
                alone_since: None,
            }),
            transition: None,
            paused: None,
            blocked: None,
            lost_sites: primacy_core::LostSites::default(),
            history: VecDeque::new(),
            revision: Revision(1),
        }
    }

    fn view() -> View {
        let site = |name: &str| SiteName::new(name).unwrap();
        let nodes = [(1, "east"), (2, "west"), (3, "west")];
        View {
            nodes: nodes.map(|(id, name)| (NodeId(id), site(name))).into(),
            heard: [(NodeId(2), LATER), (NodeId(3), LATER)].into(),
            leading_since: Moment(0),
            ..View::default()
        }
    }

    const LATER: Moment = Moment(60_000_000);

    fn running(at: u64, epoch: u64) -> MirrorReport {
        let nothing = MirrorReport::nothing(Moment(at), Epoch(epoch));
        MirrorReport { running: true, mode: MirrorMode::Live, ..nothing }
    }

    #[test]
    fn one_node_at_the_standbys_site_runs_the_mirror() {
        let (group, mut view) = (group(7), view());
        let west = MemberName::new("west").unwrap();
        let may = |view: &View, node, now| may_mirror(&group, &west, NodeId(node), view, now);
        assert_eq!(may(&view, 1, LATER), Err(NoLease::NotMirror), "it is at another site");
        assert_eq!(may(&view, 2, LATER), Ok(()));
        assert_eq!(
            may_mirror(&group, &MemberName::new("east").unwrap(), NodeId(1), &view, LATER),
            Err(NoLease::NotMirror)
        );
        let key = (group.spec.name.clone(), west.clone());
        view.mirror_granted.insert(key, (NodeId(2), LATER));
        assert_eq!(may(&view, 3, LATER), Err(NoLease::NotMirror), "n2 holds the lease");
        assert_eq!(may(&view, 2, LATER), Ok(()), "n2 keeps it");
        let over = LATER.after(view.times.lease_ttl + view.times.lease_margin);
        assert_eq!(may(&view, 3, over), Ok(()), "the lease of n2 is over");
        assert_eq!(may(&view, 1, over), Ok(()), "any node, when none at its site has reported for as long");
        view.heard.insert(NodeId(3), over);
        assert_eq!(may(&view, 1, over), Err(NoLease::NotMirror), "one is back");
        let status = MemberStatus::cluster("A".to_owned(), String::new(), ClusterStatus::default(), 0);
        let sees = |reach| Observation::new(over, reach);
        let since = LATER;
        let down = Reach::Down {
            since,
            ended: None,
            connect: None,
            exited_pid: None,
            access: None,
            busy_since: None,
            detail: String::new(),
        };
        let seen = [(NodeId(1), sees(Reach::Up(Arc::new(status)))), (NodeId(3), sees(down))];
        view.seen.insert((group.spec.name.clone(), west.clone()), seen.into());
        let over = Moment(over.0 + 1);
        assert_eq!(may(&view, 3, over), Ok(()), "no other node that reports reaches the cluster");
        view.heard.insert(NodeId(1), over);
        assert_eq!(may(&view, 3, over), Err(NoLease::NotMirror), "n1 does");
        assert_eq!(may(&view, 1, over), Ok(()));
    }

    #[test]
    fn a_node_that_no_longer_reports_leaves_its_mirror_to_one_that_does() {
        let (group, mut view) = (group(7), view());
        let west = MemberName::new("west").unwrap();
        let unheard = view.times.lease_over(LATER);
        let expired = view.times.lease_over(unheard);
        view.heard = [(NodeId(1), expired), (NodeId(3), LATER)].into();
        view.mirror_granted.insert((group.spec.name.clone(), west.clone()), (NodeId(3), unheard));
        let may = |now| [3, 1].map(|node| may_mirror(&group, &west, NodeId(node), &view, now).is_ok());
        assert_eq!([LATER, unheard, expired].map(may), [[true, false], [false, false], [false, true]]);
    }

    #[test]
    fn a_new_leader_keeps_the_node_that_runs_the_mirror() {
        let (group, mut view) = (group(7), view());
        let west = MemberName::new("west").unwrap();
        (view.leading_since, view.mirror_granted) = (LATER, std::collections::BTreeMap::new());
        let may = |view: &View, node, now| may_mirror(&group, &west, NodeId(node), view, now);
        assert_eq!(
            may(&view, 2, LATER),
            Err(NoLease::NotMirror),
            "a leader before may have granted it to n3"
        );
        let key = (group.spec.name.clone(), west.clone());
        let tell = |view: &mut View, report| {
            view.mirrors.entry(key.clone()).or_default().insert(NodeId(2), report);
        };
        tell(&mut view, running(LATER.0 - 1, 7));
        assert_eq!(may(&view, 2, LATER), Err(NoLease::NotMirror), "the report is older than this leader");
        tell(&mut view, running(LATER.0 + 1, 6));
        assert_eq!(may(&view, 2, LATER), Err(NoLease::NotMirror), "the report is of another epoch");
        tell(&mut view, running(LATER.0 + 1, 7));
        assert_eq!(may(&view, 2, LATER), Ok(()));
        assert_eq!(may(&view, 3, LATER), Err(NoLease::NotMirror));
        view.mirror_granted.insert(key.clone(), (NodeId(2), LATER));
        view.mirrors.clear();
        assert_eq!(may(&view, 2, LATER), Ok(()), "this leader granted it to n2 itself");

        // The mirror runs at n1, and no node at the standby's site has reported yet.
        (view.mirror_granted, view.heard) = Default::default();
        view.mirrors.insert(key, [(NodeId(1), running(LATER.0 + 1, 7))].into());
        assert_eq!(may(&view, 1, LATER), Ok(()));
        view.heard.insert(NodeId(3), LATER);
        assert_eq!(may(&view, 1, LATER), Err(NoLease::NotMirror), "n3 is at the standby's site");
    }

    #[test]
    fn a_lease_for_gates_does_not_keep_the_primary_open() {
        let (group, mut view) = (group(7), view());
        let lease = view.times.lease_ttl + view.times.lease_margin;
        let name = group.spec.name.clone();
        view.leading_since = Moment(1);
        assert_eq!(
            witness_over_at(&group, &view),
            Moment(1).after(lease),
            "an earlier leader may have granted one"
        );
        view.grant_witness(&name, NodeId(1), granted(Moment(5)));
        view.granted.extend([((name.clone(), NodeId(1)), LATER), ((name, NodeId(3)), LATER)]);
        assert_eq!(witness_over_at(&group, &view), Moment(5).after(lease));
        assert_eq!(over_at(&group, &view), LATER.after(lease), "gates rely on the later lease");
    }

    fn granted(at: Moment) -> WitnessGrant {
        WitnessGrant { epoch: Epoch(7), at, closed_before: Moment(0) }
    }

    #[test]
    fn closing_the_witness_of_an_earlier_primary_ends_no_present_lease() {
        let (mut group, mut view) = (group(7), view());
        group.primary.as_mut().unwrap().witness = Some(NodeId(3));
        let name = group.spec.name.clone();
        let key = (name.clone(), NodeId(2));
        view.grant_witness(&name, NodeId(2), granted(LATER));
        let closed = |epoch, at| WitnessReport {
            at: Moment(LATER.0 + 1),
            epoch: Epoch(epoch),
            attached: false,
            ended: None,
            closed_at: Some(Moment(at)),
            replid: None,
            start_bytes: 0,
            end_bytes: 0,
            heard_at: LATER,
            copies: 0,
        };
        let now = Moment(LATER.0 + 2);
        view.witnesses.insert(key.clone(), closed(6, 50));
        assert_eq!(
            may_witness(&group, NodeId(3), &view, now),
            Err(NoLease::NotWitness),
            "n2 may be attached"
        );
        view.witnesses.insert(key, closed(7, 50));
        assert_eq!(may_witness(&group, NodeId(3), &view, now), Ok(()));
        // n2 asked again after it had closed the witness, and the answer is on its way.
        view.grant_witness(&name, NodeId(2), WitnessGrant { closed_before: Moment(50), ..granted(LATER) });
        assert_eq!(may_witness(&group, NodeId(3), &view, now), Err(NoLease::NotWitness));
        view.grant_witness(&name, NodeId(2), granted(LATER));
        assert_eq!(may_witness(&group, NodeId(3), &view, now), Err(NoLease::NotWitness), "an older request");
    }
}
