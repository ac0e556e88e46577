//! The coordinator nodes: their status, and changes of the membership.

use crate::{Api, refuse};
use primacy_consensus::{ChangeError, NodeChange, Peer};
use primacy_core::state::findings::Finding;
use primacy_core::{MemberSpec, NodeId, SiteName};
use primacy_rules::decide::check::{WouldStop, removal_needs, would_stop};
use primacy_rules::decide::placement::missed_primary;
use primacy_rules::report::assess::{self, Source, Surroundings};
use primacy_runtime::{now, sleep};
use primacy_wire::v1::admin_client::AdminClient;
use primacy_wire::{Refusal, WireError, v1};
use std::time::Duration;
use tonic::metadata::MetadataMap;
use tonic::{Response, Status};

/// How long to wait until a new leader has reports from all nodes.
const SETTLED_WITHIN: Duration = Duration::from_secs(2);
const SUCCESSOR_PAUSE: Duration = Duration::from_millis(100);

impl Api {
    /// The nodes as this node knows them. Fields that only the leader knows are unset on other nodes.
    pub(crate) fn cluster_status(&self) -> v1::ClusterStatusResponse {
        let (around, findings) =
            self.with_facts(|facts, around| (around.clone(), assess::cluster_findings(facts, around)));
        self.cluster_status_of(around, findings)
    }

    pub(super) fn cluster_status_of(
        &self,
        around: Surroundings,
        findings: Vec<Finding>,
    ) -> v1::ClusterStatusResponse {
        let mut versions = self.cluster_view.versions();
        versions.insert(self.config.node.id, env!("CARGO_PKG_VERSION").to_owned());
        let (mut facts, members) = (self.neighbours.facts(), self.consensus.membership().nodes);
        let nodes = around.nodes.into_iter().map(|(id, node)| v1::NodeStatus {
            id: id.0,
            site: node.site.to_string(),
            address: node.address,
            voter: node.is_voter,
            reachable: node.answers,
            last_heard_ms: node.silence.map(|age| age.as_millis() as u64),
            matched_index: members.get(&id).and_then(|member| member.matched_index),
            version: versions.remove(&id).filter(|version| !version.is_empty()),
            // A caller may not know of every group.
            facts: facts.remove(&id).map(|facts| v1::NodeFacts { hooks: Vec::new(), ..facts }),
        });
        v1::ClusterStatusResponse {
            cluster: self.config.cluster.name.clone(),
            revision: self.consensus.read(|state| state.revision.0),
            leader: self.leader().filter(|_| around.has_leader),
            own_view_of: (around.source == Source::OwnView).then_some(self.config.node.id.0),
            cluster_version: self.consensus.read(|state| state.version.to_string()),
            nodes: nodes.collect(),
            ..super::assessed::cluster_status(findings)
        }
    }

    fn leader(&self) -> Option<v1::LeaderStatus> {
        let leadership = self.consensus.leadership();
        let view = leadership.borrow();
        view.leader.as_ref().map(|l| v1::LeaderStatus {
            id: l.id.0,
            site: l.site.to_string(),
            address: l.address.clone(),
            term: view.term.0,
        })
    }

    pub(super) async fn add_node(
        &self,
        id: NodeId,
        site: SiteName,
        address: String,
        within: Duration,
    ) -> Result<v1::ClusterStatusResponse, Status> {
        let node = peer(id, site, &address)?;
        self.guard.check_not_retired(id)?;
        self.consensus.add_learner(node, within).await.map_err(refuse::change)?;
        Ok(self.cluster_status())
    }

    pub(super) async fn promote_node(
        &self,
        id: NodeId,
        within: Duration,
    ) -> Result<v1::ClusterStatusResponse, Status> {
        self.consensus.promote(id, within).await.map_err(refuse::change)?;
        Ok(self.cluster_status())
    }

    pub(super) async fn remove_node(
        &self,
        id: NodeId,
        within: Duration,
    ) -> Result<v1::ClusterStatusResponse, Status> {
        self.check_removal(id).await?;
        let may_leave = self.consensus.check_change(NodeChange::Remove(id), within).await.is_ok();
        let _relieved = if may_leave { Some(self.services.relieve(id).await) } else { None };
        self.consensus.remove(id, within).await.map_err(refuse::change)?;
        Ok(self.cluster_status())
    }

    /// Refuses the removal of a node that the archive, the majority or the writes of a group depend on.
    async fn check_removal(&self, id: NodeId) -> Result<(), Status> {
        self.archivist.check_removal(id).await?;
        let with_gates: Vec<_> =
            self.consensus.read(|state| state.admin.journal.progress.gate_nodes.keys().cloned().collect());
        self.services.look_now(&with_gates).await;
        let stop = self.with_facts(|facts, _| {
            let without_leader = removal_needs(facts.view, id, facts.now).map(|remedy| WouldStop {
                reason: "the other nodes do not reach each other, so they could elect no leader".to_owned(),
                remedy: format!("first {remedy}"),
            });
            let mut groups = facts.state.groups.values();
            without_leader
                .or_else(|| groups.find_map(|group| would_stop(facts, group, &group.spec, Some(id))))
        });
        stop.map_or(Ok(()), |WouldStop { reason, remedy }| {
            Err(Refusal::rule("would_stop_writes", format!("n{id} is needed: {reason}; {remedy}")).into())
        })
    }

    fn check_successor(&self, to: Option<NodeId>) -> Result<(), Status> {
        let refusal = self.with_facts(|facts, _| {
            let to = to.filter(|to| *to != facts.view.me)?;
            let MemberSpec { name, address, .. } = missed_primary(facts.state, facts.view, to, facts.now)?;
            Some(format!(
                "n{to} does not reach the primary {name}; first let it reach {address}, or name another node"
            ))
        });
        refusal.map_or(Ok(()), |why| Err(Refusal::rule("would_stop_writes", why).into()))
    }

    pub(super) async fn transfer(
        &self,
        to: Option<NodeId>,
        within: Duration,
    ) -> Result<v1::ClusterStatusResponse, Status> {
        let heard = |status: &v1::ClusterStatusResponse| {
            status.nodes.iter().filter(|n| n.reachable && n.version.is_some()).count()
        };
        self.check_successor(to)?;
        let (deadline, fit_until) = (now().after(within), now().after(within / 2));
        // A successor may have stalled for a moment. Each attempt checks all conditions anew.
        let (before, leader) = loop {
            let before = heard(&self.cluster_status());
            match self.consensus.transfer(to, deadline.since(now())).await {
                Err(error) if may_pass(&error) && now() < fit_until => sleep(SUCCESSOR_PAUSE).await,
                outcome => break (before, outcome.map_err(refuse::change)?),
            }
        };
        // Only the new leader knows which nodes answer it, a moment after its election.
        let patience = now().after(SETTLED_WITHIN).min(deadline);
        loop {
            let status = self.status_at(&leader.address).await;
            let leads = status.leader.as_ref().is_some_and(|l| l.id == leader.id.0);
            if leads && heard(&status) >= before || now() >= patience {
                return Ok(status);
            }
            sleep(SETTLED_WITHIN / 100).await;
        }
    }

    /// Makes the checks of a change, and says what it would do, if anything.
    pub(super) async fn foresee_nodes(
        &self,
        change: NodeChange,
        within: Duration,
    ) -> Result<Option<String>, Status> {
        match &change {
            NodeChange::Add(node) => self.guard.check_not_retired(node.id)?,
            NodeChange::Remove(id) => self.check_removal(*id).await?,
            NodeChange::Transfer(to) => self.check_successor(*to)?,
            NodeChange::Promote(_) => {}
        }
        let fit_until = now().after(within / 2);
        let id = loop {
            match self.consensus.check_change(change.clone(), within).await {
                Err(error) if may_pass(&error) && now() < fit_until => sleep(SUCCESSOR_PAUSE).await,
                outcome => break outcome.map_err(refuse::change)?,
            }
        };
        let known = self.consensus.membership().nodes.remove(&id);
        Ok(match change {
            NodeChange::Add(Peer { site, address, .. }) => {
                known.is_none().then(|| format!("would add n{id} at {address} ({site}) as a learner"))
            }
            NodeChange::Promote(_) => known
                .filter(|node| !node.voter || node.is_promoting)
                .map(|_| format!("would make n{id} a voter")),
            NodeChange::Remove(_) => Some(format!("would remove n{id} for good")),
            NodeChange::Transfer(_) => Some(format!("would make n{id} the leader")),
        })
    }

    /// The nodes as the node at `address` knows them, or as this node does if that one does not answer.
    async fn status_at(&self, address: &str) -> v1::ClusterStatusResponse {
        let Some(channel) = self.router.peers.channel(address) else { return self.cluster_status() };
        let call = |channel, request| async move { AdminClient::new(channel).cluster_status(request).await };
        let status =
            self.router.ask_leader(channel, &MetadataMap::new(), v1::ClusterStatusRequest {}, call).await;
        status.map_or_else(|_| self.cluster_status(), Response::into_inner)
    }

    pub(super) async fn snapshot(&self, within: Duration) -> Result<v1::SnapshotResponse, Status> {
        let log_index = self.consensus.snapshot(within).await.map_err(refuse::change)?;
        // The snapshot consists of the state and a few bytes for each node.
        let size_bytes = self.consensus.read(|state| primacy_wire::encode_state(state).len() as u64);
        Ok(v1::SnapshotResponse { log_index, size_bytes })
    }
}

pub(super) fn peer(id: NodeId, site: SiteName, address: &str) -> Result<Peer, WireError> {
    if id.0 == 0 {
        return Err(WireError::new("id", "it is zero; ids begin with 1"));
    }
    let parsed: Result<primacy_core::Address, _> = address.parse();
    let dialled = parsed.map_err(|e| WireError::new("address", e.to_string()))?;
    if dialled.tls || address.contains("://") {
        return Err(WireError::new("address", format!("{address:?} has a scheme; write HOST:PORT")));
    }
    Ok(Peer { id, site, address: dialled.authority() })
}

fn may_pass(error: &ChangeError) -> bool {
    matches!(error, ChangeError::Refused { code: "node_unreachable" | "node_lags" | "no_successor", .. })
}
