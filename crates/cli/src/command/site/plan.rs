//! The steps from the present cluster to a goal, and what forbids them. This module has no IO.

use super::cluster::{ClusterSnapshot, GroupSnapshot};
use super::goal::{Goal, NextDirectory};
use crate::exit::Failure;
use primacy_config::Peer;
use primacy_core::state::apply::{Unlisted, check_groups};
use primacy_core::{GroupName, MemberName, MemberSpec, NodeId, SiteName, State};
use primacy_wire::v1;
use std::cmp::Reverse;
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SiteStep {
    WriteDirectory(SiteName),
    AddNode(Peer),
    PromoteNode(u64),
    AddMember(GroupName, MemberSpec),
    AwaitCopy(GroupName, MemberSpec),
    /// Moves the primary of a group. Without a member, the leader chooses the best standby.
    MovePrimary(GroupName, Option<MemberName>),
    /// All in one request, so that one approval suffices.
    RemoveMembers(Vec<(GroupName, MemberName)>),
    MoveLeader(u64),
    RemoveNode(u64),
    RetireNode(NodeId),
}

/// All steps that are left, in their order. What comes is added before what goes is removed.
pub(super) fn steps(goal: &Goal, cluster: &ClusterSnapshot) -> Vec<SiteStep> {
    let mut steps = Vec::new();
    let mut former: Vec<&v1::NodeStatus> =
        cluster.nodes.iter().filter(|node| is_former(goal, node)).collect();
    if let Some(new) = &goal.node {
        // A failback may bring a primary back while the host waits to be installed anew.
        let still_runs = former.iter().any(|node| node.reachable && node.address == new.address);
        let goes = if still_runs { Goal::is_on_host } else { is_reinstalled };
        steps.extend(cluster.groups.iter().filter_map(|group| move_primary(goal, group, goes)));
        steps.extend(reinstalled_node(goal, cluster).and_then(|node| move_leader(goal, cluster, node)));
        steps.extend(goal.directory.as_ref().map(|_| SiteStep::WriteDirectory(goal.name.clone())));
        let joined = cluster.node(new.id);
        steps.extend(joined.is_none().then(|| SiteStep::AddNode(new.clone())));
        // A voter that is gone leaves before the new one votes: three of four voters could lose no other.
        let gone = former.extract_if(.., |node| !node.reachable || node.address == new.address);
        steps.extend(gone.map(|node| SiteStep::RemoveNode(node.id)));
        if joined.is_none_or(|node| !node.voter) {
            steps.push(SiteStep::PromoteNode(joined.map_or(new.id.0, |node| node.id)));
        }
        steps.extend(join_members(goal, cluster));
    }
    steps.extend(cluster.groups.iter().filter_map(|group| move_primary(goal, group, Goal::removes)));
    let members = cluster.groups.iter().filter(|group| !goal.skips(group)).flat_map(|group| {
        let removed = group.spec.members.iter().filter(|member| goal.removes(member));
        removed.map(|member| (group.spec.name.clone(), member.name.clone()))
    });
    steps
        .extend(Some(members.collect::<Vec<_>>()).filter(|all| !all.is_empty()).map(SiteStep::RemoveMembers));
    for node in former {
        steps.extend(move_leader(goal, cluster, node));
        steps.push(SiteStep::RemoveNode(node.id));
    }
    let unretired = goal.former.iter().filter(|node| !cluster.settings.retired_nodes.contains(&node.id));
    steps.extend(unretired.map(|node| SiteStep::RetireNode(node.id)));
    steps
}

/// Refuses a goal that would cost the majority or a group's data. It is asked before each step.
pub(super) fn check(goal: &Goal, cluster: &ClusterSnapshot) -> Result<(), Failure> {
    cluster.groups.iter().try_for_each(|group| check_copies(goal, cluster, group))?;
    check_majority(goal, cluster)?;
    for spec in cluster
        .groups
        .iter()
        .map(|group| &group.spec)
        .filter(|spec| spec.members.iter().any(|m| goal.removes(m)))
    {
        check_groups(&State::default(), &[goal.final_spec(spec)], Unlisted::Kept).map_err(|rejected| {
            let message =
                format!("{} needs {}: {}", spec.name, goal.site, primacy_config::problem_of(rejected).reason);
            Failure::refused("last_standby", message)
                .remedy("give that group a member at another site first, or replace this one")
        })?;
    }
    Ok(())
}

/// A copy must stay. A working copy goes only if a standby stays too, or the new host brings one before.
fn check_copies(goal: &Goal, cluster: &ClusterSnapshot, group: &GroupSnapshot) -> Result<(), Failure> {
    let (name, site) = (&group.spec.name, &goal.name);
    let (going, staying): (Vec<_>, Vec<_>) =
        group.spec.members.iter().partition(|member| goal.removes(member) || is_reinstalled(goal, member));
    let copies = |members: &[&MemberSpec]| members.iter().filter(|member| group.has_copy(member)).count();
    // No new member becomes a candidate while a node is silent.
    let mut others = cluster.nodes.iter().filter(|node| !is_former(goal, node) && !is_new(goal, node));
    let is_copied_first = goal.members.get(name).is_some_and(|new| !is_reinstalled(goal, new))
        && others.all(|node| node.reachable);
    // After `refound` a server may follow again while its site has no node. Only this command gives it one.
    let gets_node_back = goal.node.is_some() && cluster.peers().all(|node| node.site != goal.site);
    let (rule, message) = match (copies(&going), copies(&staying)) {
        _ if going.is_empty() || !group.spec.has_data() || goal.skips(group) => return Ok(()),
        (1.., _) if is_copied_first => return Ok(()),
        (_, 0) => ("last_copy", format!("no member outside {site} is known to have the data of {name}")),
        (1.., 1) if staying.len() > 1 && !gets_node_back => {
            ("last_standby", format!("without {site}, {name} would have no standby that follows its primary"))
        }
        _ => return Ok(()),
    };
    Err(Failure::refused(rule, message).remedy(format!("mend that group first: primacy status {name}")))
}

fn check_majority(goal: &Goal, cluster: &ClusterSnapshot) -> Result<(), Failure> {
    let voters = || cluster.nodes.iter().filter(|node| node.voter);
    let others = || voters().filter(|node| !is_former(goal, node));
    // A host that is installed anew still counts as a voter while it is away.
    let counted = match &goal.node {
        None => others().count(),
        Some(_) if reinstalled_node(goal, cluster).is_some() => voters().count(),
        Some(_) => return Ok(()),
    };
    let answering = others().filter(|node| node.reachable).count();
    if answering > counted / 2 {
        return Ok(());
    }
    let message =
        format!("without {} only {answering} of {counted} voters answer, which is no majority", goal.name);
    Err(Failure::refused("quorum_would_be_lost", message).remedy("start, replace or add other sites first"))
}

fn is_former(goal: &Goal, node: &v1::NodeStatus) -> bool {
    goal.former.iter().any(|former| former.id == NodeId(node.id).original())
}

fn is_new(goal: &Goal, node: &v1::NodeStatus) -> bool {
    goal.node.as_ref().is_some_and(|new| new.id == NodeId(node.id).original())
}

/// Whether the operator is about to be told to install the host of this member anew.
fn is_reinstalled(goal: &Goal, member: &MemberSpec) -> bool {
    let is_old_host = goal.former.iter().any(|node| super::host_of(&node.address) == member.address.host);
    matches!(goal.directory, Some(NextDirectory::New(_))) && is_old_host && goal.is_on_host(member)
}

fn reinstalled_node<'a>(goal: &Goal, cluster: &'a ClusterSnapshot) -> Option<&'a v1::NodeStatus> {
    let new = goal.node.as_ref().filter(|_| matches!(goal.directory, Some(NextDirectory::New(_))))?;
    cluster.nodes.iter().find(|node| node.address == new.address)
}

fn join_members(goal: &Goal, cluster: &ClusterSnapshot) -> Vec<SiteStep> {
    let mut new: Vec<_> = cluster
        .groups
        .iter()
        .filter_map(|group| Some((group, goal.members.get(&group.spec.name)?)))
        .collect();
    new.retain(|(group, _)| !goal.skips(group));
    // The operator starts the other servers, perhaps much later.
    new.sort_by_key(|(group, _)| !group.spec.is_redis());
    // No new member becomes a candidate while a node is silent.
    let all_answer = cluster.nodes.iter().all(|node| node.reachable);
    let is_ready = |group: &GroupSnapshot, member: &MemberSpec| {
        let could_lead =
            group.is_eligible(member) || group.primary().is_some_and(|primary| primary.name == member.name);
        group.has_copy(member)
            && !group.is_out_of_reach(&member.site)
            && (could_lead || member.priority == 0 || !all_answer)
    };
    let missing = new.iter().filter(|(group, member)| group.spec.member(&member.name).is_none());
    let unready = new.iter().filter(|(group, member)| group.spec.has_data() && !is_ready(group, member));
    let added = missing.map(|&(group, member)| SiteStep::AddMember(group.spec.name.clone(), member.clone()));
    added
        .chain(unready.map(|&(group, member)| SiteStep::AwaitCopy(group.spec.name.clone(), member.clone())))
        .collect()
}

/// The primary stays at its site if it can.
fn move_primary(
    goal: &Goal,
    group: &GroupSnapshot,
    goes: fn(&Goal, &MemberSpec) -> bool,
) -> Option<SiteStep> {
    group.primary().filter(|primary| goes(goal, primary))?;
    let spec = goal.final_spec(&group.spec);
    let is_fit = |member: &MemberSpec| {
        group.seen(member).is_none() || group.is_eligible(member) && group.has_copy(member)
    };
    let others = spec.members.iter().filter(|member| !goes(goal, member));
    let to =
        others.min_by_key(|member| Reverse((is_fit(member), member.site == goal.site, member.priority)))?;
    // The leader knows more of the standbys, but not which of them go.
    let several_go = group.spec.members.iter().filter(|member| goes(goal, member)).count() > 1;
    Some(SiteStep::MovePrimary(
        spec.name.clone(),
        (several_go || to.site == goal.site).then(|| to.name.clone()),
    ))
}

fn move_leader(goal: &Goal, cluster: &ClusterSnapshot, from: &v1::NodeStatus) -> Option<SiteStep> {
    let has_primary = |site: &str| {
        cluster.groups.iter().filter_map(GroupSnapshot::primary).any(|primary| primary.site.as_str() == site)
    };
    let others = cluster.nodes.iter().filter(|node| node.voter && node.reachable && !is_former(goal, node));
    let to = others.min_by_key(|node| has_primary(&node.site))?;
    (cluster.leader == from.id).then_some(SiteStep::MoveLeader(to.id))
}

impl fmt::Display for SiteStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SiteStep::WriteDirectory(site) => write!(f, "write the directory {site}"),
            SiteStep::AddNode(node) => write!(f, "add n{} at {}, when it runs", node.id, node.address),
            SiteStep::PromoteNode(id) => write!(f, "let n{id} vote"),
            SiteStep::AddMember(group, member) => {
                write!(f, "add {} at {} to {group}", member.name, member.address)
            }
            SiteStep::AwaitCopy(group, member) => {
                write!(f, "wait until {} has the data of {group}", member.name)
            }
            SiteStep::MovePrimary(group, None) => write!(f, "switch {group} over to its best standby"),
            SiteStep::MovePrimary(group, Some(to)) => write!(f, "switch {group} over to {to}"),
            SiteStep::RemoveMembers(members) => {
                let each: Vec<String> =
                    members.iter().map(|(group, member)| format!("{member} from {group}")).collect();
                write!(f, "remove {}", each.join(", "))
            }
            SiteStep::MoveLeader(id) => write!(f, "let n{id} lead"),
            SiteStep::RemoveNode(id) => write!(f, "remove n{id}"),
            SiteStep::RetireNode(id) => {
                write!(f, "retire n{id}: it stops, and every node refuses its certificates")
            }
        }
    }
}
