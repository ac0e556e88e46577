//! Turns the state of one survivor into the first state of a cluster that is founded anew (ADR 0072).
//!
//! The problem: the old cluster may have committed more than the survivor holds. So each primary in its state may have
//! been replaced, under an epoch that it does not know. The idea: keep what operators have defined and what has
//! happened, forget every primary, and go on at a log index that the old cluster cannot have reached.

use super::{State, transition};
use crate::{
    Act, ActOutcome, AdminCommand, Command, Group, GroupKind, GroupName, Loss, LostSites, MemberName,
    MemberSpec, NodeId, Revision, SiteName, StartTransition, StepState, WallTime,
};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The log index rises by this much at least, also if the clock is wrong.
const GAP_ENTRIES_MIN: u64 = 1_000_000_000_000;
const REASON: &str = "the cluster was founded anew";

/// When the cluster was last founded anew, and without which nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refounding {
    /// The log index at which it began. It is above every epoch and revision from before.
    pub index: Revision,
    /// When the cluster was founded anew.
    pub at: WallTime,
    /// The nodes that are shut out, as far as the survivor knew them.
    pub former_nodes: Vec<FormerNode>,
    /// The node from which it was founded. A founding from before version 0.6.0 does not name it.
    pub survivor: Option<NodeId>,
}

/// A node of the cluster from before it was founded anew.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerNode {
    /// The id of the node.
    pub id: NodeId,
    /// The site of the node.
    pub site: SiteName,
    /// The address of the node, `host:port`.
    pub address: String,
}

/// What an operator decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefoundRequest {
    /// The primary of each Kafka group and each endpoint group.
    pub primaries: BTreeMap<GroupName, MemberName>,
    /// Set if the survivor may serve alone: the members that are given up with their sites.
    pub lost: Option<BTreeSet<(GroupName, MemberName)>>,
    /// The operator.
    pub by: String,
    /// The reason that the operator gave.
    pub reason: Option<String>,
    /// When the operator made the request.
    pub at: WallTime,
}

impl RefoundRequest {
    /// Whether this member is given up.
    pub fn gives_up(&self, group: &Group, member: &MemberName) -> bool {
        self.lost.as_ref().is_some_and(|lost| lost.contains(&(group.spec.name.clone(), member.clone())))
    }

    /// The primary of a Kafka or endpoint group: the named one, or the one that is left to serve alone. Of several
    /// Kafka clusters, only the operator knows which has the last records.
    pub fn primary_of<'a>(&'a self, group: &'a Group) -> Option<&'a MemberName> {
        let was_primary = |m: &MemberSpec| group.primary.as_ref().is_some_and(|p| p.member == m.name);
        let left = || group.spec.members.iter().filter(|m| m.priority > 0 && !self.gives_up(group, &m.name));
        let chosen = match group.spec.kind {
            GroupKind::Redis(_) => None,
            GroupKind::Endpoint => left().min_by_key(|m| Reverse((was_primary(m), m.priority))),
            GroupKind::Kafka(_) => left().next().filter(|_| left().count() == 1),
        };
        self.primaries.get(&group.spec.name).or(chosen.filter(|_| self.lost.is_some()).map(|m| &m.name))
    }
}

/// Why the named primaries do not fit the groups.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NamingError {
    /// The group does not exist.
    #[error("this node knows no group {0}; leave it out, and apply groups.toml afterwards")]
    UnknownGroup(GroupName),
    /// The servers of a Redis group show their primary.
    #[error("{0} is a Redis group, whose primary is adopted as it is found; leave it out")]
    Redis(GroupName),
    /// The member does not exist, or has priority 0.
    #[error("group {0} has no member {1} with a priority above 0; name one that --dry-run lists")]
    NoCandidate(GroupName, MemberName),
    /// Nothing shows the primary of these groups.
    #[error(
        "the primary of {} may have changed without this node; find out where clients wrote last, and name it: \
         --primary GROUP=MEMBER",
        .0.iter().map(GroupName::as_str).collect::<Vec<_>>().join(", ")
    )]
    Unnamed(Vec<GroupName>),
}

impl State {
    /// The log index at which the cluster was last founded anew; 0 if it never was.
    pub fn refounding_index(&self) -> u64 {
        self.refounding.as_ref().map_or(0, |refounding| refounding.index.0)
    }

    /// Founds the cluster anew from this state, which has the log up to `last_index`. Returns the last log index that
    /// the new state uses.
    ///
    /// The index rises by the milliseconds since 1970. So of two survivors, the one that is used later has the higher epochs.
    ///
    /// # Errors
    /// [`NamingError`]. The state is then unchanged.
    pub fn refound(
        &mut self,
        last_index: u64,
        former_nodes: Vec<FormerNode>,
        request: &RefoundRequest,
    ) -> Result<u64, NamingError> {
        self.check_naming(request)?;
        let named = |group: &Group| Some((group.spec.name.clone(), request.primary_of(group)?.clone()));
        let request = &RefoundRequest {
            primaries: self.groups.values().filter_map(named).collect(),
            ..request.clone()
        };
        let at = request.at;
        let first = Revision(last_index + GAP_ENTRIES_MIN.max(at.0 / 1_000));
        // No second person can be asked without a majority.
        let emergency = (request.lost.is_some() && self.settings_need_approval())
            .then(|| request.reason.clone().unwrap_or_else(|| "a majority of the sites is lost".to_owned()));
        let act = Act { emergency, ..act(last_index, &former_nodes, request) };
        // A watcher has missed changes that no event tells of, so it must list the groups again.
        (self.revision, self.compacted) = (first, first);
        self.events.clear();
        for group in self.groups.values_mut() {
            forget_primary(group, first, at);
            group.lost_sites = lost_sites(group, request);
        }
        self.refounding = Some(Refounding { index: first, at, former_nodes, survivor: None });
        self.end_pending_work(at);
        let mut index = first.0;
        for command in [AdminCommand::Begin { at }, AdminCommand::Audit { act, ends: None, effect: None }] {
            let applied = self.apply(index, &command.into());
            debug_assert!(applied.is_ok(), "{applied:?}");
        }
        // Each transition has an index of its own, because its epoch is its key in the journal.
        for (group, member) in &request.primaries {
            index += 1;
            self.start_named(index, group, member, request);
        }
        Ok(index)
    }

    fn check_naming(&self, request: &RefoundRequest) -> Result<(), NamingError> {
        let primaries = &request.primaries;
        for (name, member) in primaries {
            let group = self.groups.get(name).ok_or_else(|| NamingError::UnknownGroup(name.clone()))?;
            if group.spec.is_redis() {
                return Err(NamingError::Redis(name.clone()));
            }
            if group.spec.member(member).is_none_or(|member| member.priority == 0) {
                return Err(NamingError::NoCandidate(name.clone(), member.clone()));
            }
        }
        let specs = self.groups.values().map(|group| &group.spec);
        let unnamed = specs.filter(|spec| !spec.is_redis() && !primaries.contains_key(&spec.name));
        let unnamed: Vec<GroupName> = unnamed.map(|spec| spec.name.clone()).collect();
        // To serve alone, one group that waits for its operator must not keep the others waiting.
        if unnamed.is_empty() || request.lost.is_some() { Ok(()) } else { Err(NamingError::Unnamed(unnamed)) }
    }

    /// The old cluster may have decided each request and taken each step. The next leader records the run as failed.
    fn end_pending_work(&mut self, at: WallTime) {
        self.admin.approvals.clear();
        let progress = Arc::make_mut(&mut self.admin.journal.progress);
        progress.restores.values_mut().for_each(crate::Restore::cancel);
        let steps = progress.run.iter_mut().flat_map(|run| &mut run.steps);
        for step in steps.filter(|step| matches!(step.state, StepState::Waiting | StepState::Moving)) {
            (step.state, step.since, step.note) = (StepState::Skipped, at, REASON.to_owned());
        }
    }

    fn start_named(&mut self, index: u64, name: &GroupName, member: &MemberName, request: &RefoundRequest) {
        let start = StartTransition {
            lost: self.groups.get(name).map_or(Loss::Unknown, Group::first_loss),
            requested_by: Some(request.by.clone()),
            reason: Some(REASON.to_owned()),
            ..StartTransition::first(name.clone(), member.clone(), None, request.at)
        };
        // A pause stops the rules, and not the operator who names a primary.
        let paused = self.groups.get_mut(name).and_then(|group| group.paused.take());
        let applied = self.apply(index, &Command::StartTransition(Box::new(start)));
        debug_assert!(applied.is_ok(), "{applied:?}");
        self.groups.entry(name.clone()).and_modify(|group| group.paused = paused);
    }
}

fn forget_primary(group: &mut Group, revision: Revision, at: WallTime) {
    transition::abandon(group, &format!("{REASON}, and how this transition ended is unknown"), at);
    (group.primary, group.blocked, group.revision) = (None, None, revision);
}

fn lost_sites(group: &Group, request: &RefoundRequest) -> LostSites {
    let mut lost = LostSites::default();
    if request.lost.is_some() {
        let members = group.spec.members.iter().map(|m| m.name.clone());
        lost.declare(&group.spec, members.filter(|member| request.gives_up(group, member)));
    }
    lost
}

fn act(last_index: u64, former_nodes: &[FormerNode], request: &RefoundRequest) -> Act {
    let nodes = former_nodes.iter().map(|node| format!("n{} is shut out", node.id));
    let primaries = request.primaries.iter().map(|(group, member)| format!("{member} is primary of {group}"));
    let parts = [format!("from a log that ends at index {last_index}")].into_iter();
    Act {
        at: request.at,
        by: request.by.clone(),
        proven: false,
        via: None,
        action: "cluster refound".to_owned(),
        groups: vec![],
        detail: parts
            .chain(nodes)
            .chain(primaries)
            .chain(
                request
                    .lost
                    .as_ref()
                    .map(|lost| format!("it may serve alone, and {} members are given up", lost.len())),
            )
            .chain(request.reason.clone())
            .collect::<Vec<_>>()
            .join("; "),
        outcome: ActOutcome::Done,
        approved_by: None,
        emergency: None,
    }
}
