//! Adds, promotes and removes nodes. Only the leader does that, one change at a time.
//!
//! Each change runs in its own task, so that it goes on when its caller gives up. It changes one voter, and so
//! needs no joint configuration.

use crate::config::CAUGHT_UP_ENTRIES;
use crate::context::Core;
use crate::{ChangeError, HaltReason, Peer, ProposeError};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader, RaftError};
use openraft::{ChangeMembers, ServerState};
use primacy_core::{Execution, Moment, NodeId};
use primacy_storage::{NodeInfo, TypeConfig};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tonic::{Code, Status};

/// How long a new node that refuses connections may take to start.
const BOOT_WITHIN: Duration = Duration::from_secs(2);
/// How long a node that accepts connections may take to answer. On a busy machine it is slow just after its
/// start.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

type Change = ChangeMembers<u64, NodeInfo>;

/// A change of the nodes, or of their leader.
#[derive(Clone, Debug)]
pub enum NodeChange {
    /// A new learner.
    Add(Peer),
    /// A vote for a learner.
    Promote(NodeId),
    /// The removal of a node.
    Remove(NodeId),
    /// This leader, or the best one.
    Transfer(Option<NodeId>),
}

/// Makes the checks of a change, and returns its node.
pub(crate) async fn check(
    core: Arc<Core>,
    change: NodeChange,
    within: Duration,
) -> Result<NodeId, ChangeError> {
    match change {
        NodeChange::Add(node) => {
            let id = node.id;
            add_learner(core, node, within, Execution::DryRun).await.map(|()| id)
        }
        NodeChange::Promote(id) => promote(core, id, within, Execution::DryRun).await.map(|()| id),
        NodeChange::Remove(id) => removal(&core, id).map(|_| id),
        NodeChange::Transfer(to) => core.check_transfer(to).await.map(|(_, to)| to),
    }
}

fn refused(code: &'static str, message: String) -> ChangeError {
    ChangeError::Refused { code, message }
}

/// Adds `node` as a learner and waits until it has caught up with the log.
pub(crate) async fn add_learner(
    core: Arc<Core>,
    node: Peer,
    within: Duration,
    execution: Execution,
) -> Result<(), ChangeError> {
    let deadline = primacy_runtime::now().after(within);
    core.lease()?;
    if let Some(known) = core.membership().nodes.get(&node.id) {
        if known.address == node.address && known.site == node.site {
            return core.caught_up(node.id, deadline).await;
        }
        let message = format!(
            "node {} is in the cluster already, at {} in site {}; another node needs another id",
            node.id, known.address, known.site
        );
        return Err(refused("node_exists", message));
    }
    core.check_predecessors(node.id).await?;
    core.check_and_register(&node, deadline, execution).await?;
    if execution.is_dry() {
        return Ok(());
    }
    let info = NodeInfo { site: node.site.to_string(), address: node.address.clone() };
    change(core.clone(), Change::AddNodes(BTreeMap::from([(node.id.0, info)])), deadline).await?;
    core.caught_up(node.id, deadline).await
}

/// Gives a learner a vote after it has caught up with the log. Also completes a promotion that a former leader began.
pub(crate) async fn promote(
    core: Arc<Core>,
    node: NodeId,
    within: Duration,
    execution: Execution,
) -> Result<(), ChangeError> {
    let deadline = primacy_runtime::now().after(within);
    core.lease()?;
    let membership = core.membership();
    match membership.nodes.get(&node) {
        None => return Err(unknown(node)),
        Some(member) if member.voter && !member.is_promoting => return Ok(()),
        Some(_) => {}
    }
    core.caught_up(node, deadline).await?;
    if execution.is_dry() {
        return Ok(());
    }
    change(core.clone(), Change::AddVoterIds(BTreeSet::from([node.0])), deadline).await?;
    // openraft may answer before its metrics show the commit.
    let mut metrics = core.raft.metrics();
    let is_promoting = || core.membership().nodes.get(&node).is_some_and(|member| member.is_promoting);
    while is_promoting()
        && matches!(primacy_runtime::timeout_at(deadline, metrics.changed()).await, Ok(Ok(())))
    {}
    Ok(())
}

/// Removes a node from the cluster. No other node ever gets its id.
pub(crate) async fn remove(core: Arc<Core>, node: NodeId, within: Duration) -> Result<(), ChangeError> {
    let deadline = primacy_runtime::now().after(within);
    let removal = removal(&core, node)?;
    change(core.clone(), removal, deadline).await?;
    // A leader that has removed itself hands over a heartbeat later. If it were switched off before, an election would follow.
    let mut metrics = core.raft.metrics();
    let leads = || core.metrics(|metrics| metrics.state == ServerState::Leader);
    while node == core.node()
        && leads()
        && matches!(primacy_runtime::timeout_at(deadline, metrics.changed()).await, Ok(Ok(())))
    {}
    Ok(())
}

fn removal(core: &Core, node: NodeId) -> Result<Change, ChangeError> {
    core.lease()?;
    let membership = core.membership();
    let Some(member) = membership.nodes.get(&node) else {
        return Err(unknown(node));
    };
    if !member.voter {
        return Ok(Change::RemoveNodes(BTreeSet::from([node.0])));
    }
    let rest = membership.nodes.iter().filter(|(id, member)| **id != node && member.voter);
    let (mut voters, mut in_touch) = (0, 0);
    for (id, voter) in rest {
        voters += 1;
        in_touch += usize::from(core.keeps_up(*id, voter, core.config().timings.election_max));
    }
    if voters == 0 {
        return Err(refused("last_voter", format!("node {node} is the last voter; add another one first")));
    }
    if in_touch <= voters / 2 {
        let message = format!(
            "without node {node} only {in_touch} of {voters} voters answer, which is no majority; start or replace the others first"
        );
        return Err(refused("quorum_would_be_lost", message));
    }
    Ok(Change::RemoveVoters(BTreeSet::from([node.0])))
}

fn unknown(node: NodeId) -> ChangeError {
    let message = format!("node {node} is not in the cluster; `primacy cluster status` lists them");
    refused("unknown_node", message)
}

/// The refusal for a node that does not answer. If the cluster has registered a data directory for the id, a
/// node with an empty directory cannot use that id.
fn not_running(node: &Peer, given_before: bool, why: &str) -> ChangeError {
    let (id, address) = (node.id, &node.address);
    if given_before {
        let message = format!(
            "id {id} was given to a node before, which does not answer at {address}: {why}; start that one with the data \
             directory that it had, or join under a new id"
        );
        return refused("known_elsewhere", message);
    }
    let message = format!(
        "node {id} does not answer at {address}: {why}; start it first, with this id and an empty data directory"
    );
    refused("node_not_running", message)
}

async fn change(core: Arc<Core>, change: Change, deadline: Moment) -> Result<(), ChangeError> {
    let task = primacy_runtime::spawn(async move {
        let _changing = core.changing.lock().await;
        if primacy_runtime::now() >= deadline {
            let reason = "another change of the membership is under way".to_owned();
            return Err(ChangeError::Unavailable { reason });
        }
        if !core.is_member() {
            let reason = "this node was removed from the cluster; ask the next leader".to_owned();
            return Err(ChangeError::Unavailable { reason });
        }
        let changed = core.raft.change_membership(change, false).await;
        changed.map(drop).map_err(|error| core.unchanged(error))
    })
    .unbound();
    match primacy_runtime::timeout_at(deadline, task).await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(cancelled)) => Err(ChangeError::OutcomeUnknown { reason: cancelled.to_string() }),
        Err(_) => Err(ChangeError::OutcomeUnknown { reason: "no quorum has answered in time".to_owned() }),
    }
}

impl Core {
    /// False for a removed leader. It leads until the other nodes know of its removal, and must not change
    /// the membership.
    fn is_member(&self) -> bool {
        self.metrics(|metrics| metrics.membership_config.membership().get_node(&self.node().0).is_some())
    }

    fn unchanged(&self, error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> ChangeError {
        match error {
            RaftError::Fatal(fatal) => ChangeError::Unavailable { reason: fatal.to_string() },
            RaftError::APIError(ClientWriteError::ForwardToLeader(ForwardToLeader {
                reason: ForwardReason::LeaseExpired,
                ..
            })) => {
                ChangeError::Unavailable { reason: "this node leads, but no quorum answers it".to_owned() }
            }
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => {
                ChangeError::NotLeader { leader: self.other_leader() }
            }
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => {
                ChangeError::OutcomeUnknown { reason: "another node became leader meanwhile".to_owned() }
            }
            RaftError::APIError(
                error
                @ (ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_)),
            ) => refused("membership", error.to_string()),
        }
    }

    /// Refuses a successor while the node that it would replace runs with its data directory.
    async fn check_predecessors(&self, successor: NodeId) -> Result<(), ChangeError> {
        for (id, member) in self.membership().nodes.into_iter().filter(|(id, _)| successor.succeeds(*id)) {
            let peer = Peer { id, site: member.site, address: member.address };
            let answer = self.identity.identify(&peer).await;
            if answer.is_ok_and(|answer| self.replica().store_of(id) == Some(answer.store_id)) {
                let message = format!(
                    "node {successor} would replace node {id}, which runs with its data at {}; if node {successor} \
                     is on a copy of that host, stop it",
                    peer.address
                );
                return Err(refused("predecessor_runs", message));
            }
        }
        Ok(())
    }

    /// Checks the site and the data directory of a node that is to be added, and registers a new data
    /// directory.
    async fn check_and_register(
        &self,
        node: &Peer,
        deadline: Moment,
        execution: Execution,
    ) -> Result<(), ChangeError> {
        let store = self.replica().store_of(node.id);
        let asked_at = primacy_runtime::now();
        let patience = |status: &Status| match status.code() {
            Code::Unavailable if store.is_none() => asked_at.after(BOOT_WITHIN),
            Code::DeadlineExceeded => asked_at.after(ANSWER_WITHIN).min(deadline),
            _ => asked_at,
        };
        let answer = loop {
            match self.identity.identify(node).await {
                Ok(answer) => break answer,
                Err(status) if primacy_runtime::now() < patience(&status) => {
                    primacy_runtime::sleep(BOOT_WITHIN / 20).await;
                }
                Err(status) => return Err(not_running(node, store.is_some(), status.message())),
            }
        };
        self.identity.check_joining(node.id, &answer).map_err(|old| refused("old_node", old.to_string()))?;
        self.check_founding_of(node.id, &answer)?;
        if let Some(site) = answer.site.filter(|site| site != node.site.as_str()) {
            let message = format!(
                "node {} is at site {site} by its own node.toml, not at {}: add it with --site {site}, or correct \
                 node.site there and start it again",
                node.id, node.site
            );
            return Err(refused("site_differs", message));
        }
        match store {
            Some(known) if known == answer.store_id => Ok(()),
            Some(_) => {
                Err(refused("known_elsewhere", HaltReason::KnownElsewhere { node: node.id }.to_string()))
            }
            None if execution.is_dry() => Ok(()),
            None => self.register(node.id, answer.store_id).await.map_err(|error| match error {
                ProposeError::NotLeader { leader } => ChangeError::NotLeader { leader },
                ProposeError::OutcomeUnknown { reason } => ChangeError::OutcomeUnknown { reason },
                ProposeError::Rejected(_) | ProposeError::Unavailable { .. } => {
                    ChangeError::Unavailable { reason: error.to_string() }
                }
            }),
        }
    }

    /// Waits until `node` answers and lacks at most [`CAUGHT_UP_ENTRIES`] entries.
    async fn caught_up(&self, node: NodeId, deadline: Moment) -> Result<(), ChangeError> {
        let mut metrics = self.raft.metrics();
        let fresh = self.config().timings.election_max;
        let wait = async {
            loop {
                drop(metrics.borrow_and_update());
                let membership = self.membership();
                let in_touch =
                    membership.nodes.get(&node).and_then(|m| m.last_ack_age).is_some_and(|a| a < fresh);
                if in_touch && membership.lag(node).is_some_and(|lag| lag <= CAUGHT_UP_ENTRIES) {
                    return Ok(());
                }
                self.lease()?;
                if metrics.changed().await.is_err() {
                    return Err(ChangeError::Unavailable { reason: "this node has stopped".to_owned() });
                }
            }
        };
        primacy_runtime::timeout_at(deadline, wait).await.unwrap_or_else(|_| {
            let lag = self.membership().lag(node);
            let lag = lag.map_or("it has not answered".to_owned(), |lag| format!("it lacks {lag} entries"));
            Err(ChangeError::Unavailable {
                reason: format!("node {node} has not caught up in time: {lag}; it stays a learner"),
            })
        })
    }
}
