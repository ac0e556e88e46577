//! Founds the cluster, and tells a new node from one that lost its data directory.
//!
//! The problem: operators start the nodes of a new cluster in any order, and the nodes must found one
//! cluster, once. A node whose data directory was emptied looks just as new, but has forgotten its votes. The
//! idea: a node with an empty data directory takes no part until it knows which of the two it is. Either a
//! majority of the founding nodes, this node included, answers that there is no cluster yet. Then each of
//! them writes the same first entry. Or a node that holds the cluster's state sends a request that names this
//! node's data directory. If the request names another directory, this one was emptied.

use crate::context::{Core, Identity};
use crate::{HaltReason, Peer};
use futures::future::join_all;
use openraft::errors::{InitializeError, RaftError};
use primacy_core::view::AddressProof;
use primacy_core::{CollectOrdered, NodeId};
use primacy_runtime::Backoff;
use primacy_storage::NodeInfo;
use primacy_wire::v1;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a peer may take to answer who it is.
const IDENTIFY_WITHIN: Duration = Duration::from_secs(1);

/// How long a peer may take if it first calls another node.
const FIND_WITHIN: Duration = Duration::from_secs(3);

/// The shortest and the longest pause between two rounds of questions.
const ROUND_MIN: Duration = Duration::from_millis(50);
const ROUND_MAX: Duration = Duration::from_millis(500);

/// After so many rounds this node logs what it waits for.
const ROUNDS_QUIET: u32 = 20;

pub(crate) fn node_to(peer: &Peer) -> v1::RaftNode {
    v1::RaftNode { id: peer.id.0, site: peer.site.to_string(), address: peer.address.clone() }
}

/// The result of one round of questions.
#[derive(Debug, PartialEq, Eq)]
enum FoundingStatus {
    /// Enough of the founding nodes answered, and there is no cluster yet.
    NoCluster,
    /// There is a cluster. Its leader will contact this node.
    ClusterExists,
    /// Too few of the founding nodes answered.
    Unclear { answered: usize },
    /// The cluster has registered another data directory for this node.
    Emptied,
    /// Another process runs as this node, so this one is a copy without its data directory.
    Copy,
    /// A peer has another list of founding nodes.
    Differs { peer: NodeId },
}

impl Identity {
    pub(crate) async fn identify(&self, peer: &Peer) -> Result<v1::IdentifyResponse, tonic::Status> {
        self.ask_identity(peer, None).await
    }

    /// Has `peer` call `node`, and returns the process that answers there.
    pub(crate) async fn find_through(
        &self,
        peer: &Peer,
        node: NodeId,
    ) -> Result<Option<v1::RaftProcess>, tonic::Status> {
        Ok(self.ask_identity(peer, Some(node.0)).await?.found)
    }

    async fn ask_identity(
        &self,
        peer: &Peer,
        call_back_node: Option<u64>,
    ) -> Result<v1::IdentifyResponse, tonic::Status> {
        let request =
            v1::IdentifyRequest { header: Some(self.header(peer.id)), process: self.process, call_back_node };
        let within = if call_back_node.is_some() { FIND_WITHIN } else { IDENTIFY_WITHIN };
        let answer = primacy_runtime::timeout(within, self.link(peer).identify(request)).await;
        let answer =
            answer.unwrap_or_else(|elapsed| Err(tonic::Status::deadline_exceeded(elapsed.to_string())))?;
        if answer.store_id == 0 {
            return Err(primacy_wire::WireError::new("store_id", "is 0").into());
        }
        Ok(answer)
    }

    /// Asks every other founding node whether a cluster exists.
    async fn ask_founders(&self) -> FoundingStatus {
        let others = self
            .config
            .founding
            .iter()
            .filter(|peer| peer.id != self.node() && !self.node().succeeds(peer.id));
        let answers = join_all(others.map(|peer| async { (peer.id, self.identify(peer).await) })).await;
        for (peer, answer) in &answers {
            if let Err(status) = answer {
                tracing::debug!(%peer, code = ?status.code(), "does not say who it is: {}", status.message());
            }
        }
        let answers: Vec<_> =
            answers.into_iter().filter_map(|(id, answer)| Some((id, answer.ok()?))).collect();
        let status = self.judge_answers(&answers);
        // A copy that started while its original was down has taken the id of a successor.
        let may_be_copy = matches!(status, FoundingStatus::Emptied) || self.node() != self.node().original();
        if may_be_copy && self.finds_other_process(self.founders(&answers)).await {
            return FoundingStatus::Copy;
        }
        status
    }

    /// The founding nodes that have answered, and this node's own entry.
    fn founders(&self, answers: &[(NodeId, v1::IdentifyResponse)]) -> Vec<Peer> {
        let is_asked = |peer: &&Peer| peer.id == self.node() || answers.iter().any(|(id, _)| *id == peer.id);
        self.config.founding.iter().filter(is_asked).cloned().collect()
    }

    fn judge_answers(&self, answers: &[(NodeId, v1::IdentifyResponse)]) -> FoundingStatus {
        let elsewhere = |answer: &v1::IdentifyResponse| {
            answer.registered_store_id.is_some_and(|known| known != self.store_id)
        };
        if answers.iter().any(|(_, answer)| elsewhere(answer)) {
            return FoundingStatus::Emptied;
        }
        if answers.iter().any(|(_, answer)| answer.founded) {
            return FoundingStatus::ClusterExists;
        }
        let mut mine: Vec<_> = self.config.founding.iter().map(node_to).collect();
        mine.sort_by_key(|node| node.id);
        for (peer, answer) in answers {
            let mut theirs = answer.founding.clone();
            theirs.sort_by_key(|node| node.id);
            if theirs != mine {
                return FoundingStatus::Differs { peer: *peer };
            }
        }
        let answered = answers.len() + 1;
        let needed = if self.config.needs_all_founders { mine.len() } else { mine.len() / 2 + 1 };
        if self.config.founds() && answered >= needed {
            FoundingStatus::NoCluster
        } else {
            FoundingStatus::Unclear { answered }
        }
    }

    /// Asks the founding nodes once before an empty node starts, so that a node with an emptied data
    /// directory fails at its start.
    pub(crate) async fn refuse_emptied(&self) -> Result<(), HaltReason> {
        match self.ask_founders().await {
            FoundingStatus::Emptied => Err(HaltReason::KnownElsewhere { node: self.node() }),
            FoundingStatus::NoCluster
            | FoundingStatus::Copy
            | FoundingStatus::ClusterExists
            | FoundingStatus::Unclear { .. }
            | FoundingStatus::Differs { .. } => Ok(()),
        }
    }
}

/// Asks the founding nodes until this node knows whether to found the cluster or to wait for its leader.
pub(crate) async fn settle(core: Arc<Core>) {
    let mut backoff = Backoff::new(ROUND_MIN, ROUND_MAX);
    let mut round = 0_u32;
    while !core.is_open() && core.halt_reason().is_none() {
        let finding = core.identity.ask_founders().await;
        core.waits_for(lacking(&core, &finding));
        let is_copy = *core.address_proof.borrow() == AddressProof::Refuted;
        match finding {
            FoundingStatus::Copy => core.note_copy(),
            // The original may be restarting.
            FoundingStatus::Emptied if is_copy => {}
            FoundingStatus::Emptied => return core.halt(HaltReason::KnownElsewhere { node: core.node() }),
            FoundingStatus::NoCluster => return found(&core).await,
            FoundingStatus::ClusterExists
            | FoundingStatus::Unclear { .. }
            | FoundingStatus::Differs { .. } => {}
        }
        round = round.saturating_add(1);
        if round.is_multiple_of(ROUNDS_QUIET) {
            log_waiting(&core);
        }
        let jitter = Duration::from_millis(primacy_runtime::random_u64() % 20);
        primacy_runtime::sleep(backoff.next_pause() + jitter).await;
    }
}

/// What is missing to found the cluster: the reason that this node gives while it is not ready.
fn lacking(core: &Core, finding: &FoundingStatus) -> Option<String> {
    let (node, listed) = (core.node(), core.config().founding.len());
    match finding {
        FoundingStatus::Unclear { answered } if core.config().founds() => Some(format!(
            "{answered} of the {listed} nodes that found the cluster answer; {} waited for",
            if core.config().needs_all_founders { "all are" } else { "a majority is" }
        )),
        FoundingStatus::Differs { peer } => Some(format!(
            "the [[cluster.peer]] lists of nodes {node} and {peer} differ; make them the same and start both again"
        )),
        FoundingStatus::NoCluster
        | FoundingStatus::ClusterExists
        | FoundingStatus::Unclear { .. }
        | FoundingStatus::Copy
        | FoundingStatus::Emptied => None,
    }
}

fn log_waiting(core: &Core) {
    let node = core.node();
    if let Some(lacking) = core.waiting() {
        tracing::warn!(%node, "{lacking}");
    } else {
        tracing::info!(%node, "waits until the leader of the cluster contacts this node or an operator adds it");
    }
}

/// Writes the first entry. Every founding node writes the same one.
async fn found(core: &Core) {
    let peers = core.config().founding.iter();
    let members: BTreeMap<u64, NodeInfo> = peers
        .map(|peer| (peer.id.0, NodeInfo { site: peer.site.to_string(), address: peer.address.clone() }))
        .collect_ordered();
    match core.raft.initialize(members).await {
        Ok(()) => tracing::info!(node = %core.node(), "founds the cluster"),
        // A leader has contacted this node in the meantime.
        Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
        Err(error) => return core.halt(HaltReason::Fatal { reason: error.to_string() }),
    }
    core.open();
}
