//! Answers the requests of the other nodes.
//!
//! Each request is checked first: the name of the cluster, the id of the receiver, the version of the sender,
//! and the data directories of both nodes. A node whose data directory was emptied has forgotten its votes. It must not vote, and
//! other nodes must ignore its requests.

mod append;
mod grpc;
mod snapshot;

pub use grpc::{ProvenNode, RaftService};

use crate::HaltReason;
use crate::codec;
use crate::context::Core;
use crate::transport::{Link, Replies, Reply, Requests};
use futures::FutureExt;
use openraft::errors::Fatal;
use openraft::raft::{VoteRequest, VoteResponse};
use primacy_core::NodeId;
use primacy_storage::{Ban, TypeConfig};
use primacy_wire::{WireError, v1};
use std::fmt::Display;
use std::future::Future;
use std::sync::Arc;
use tonic::Status;

/// The largest message between nodes. A batch of entries is far smaller.
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Implements [`Link`] with this node's answers.
#[derive(Clone)]
pub(crate) struct Service {
    core: Arc<Core>,
}

fn stopped(error: impl Display) -> Status {
    Status::unavailable(format!("this node has stopped taking part: {error}"))
}

impl Service {
    pub(crate) fn new(core: Arc<Core>) -> Self {
        Self { core }
    }

    /// Checks that the request comes from this cluster and is meant for this node. Returns the sender.
    fn check_header(&self, header: Option<&v1::RaftHeader>) -> Result<NodeId, Status> {
        let header = header.ok_or_else(|| WireError::missing("header"))?;
        let config = self.core.config();
        if header.from_node == 0 || header.from_store_id == 0 {
            return Err(WireError::new("header", "from_node or from_store_id is 0").into());
        }
        if header.cluster != config.cluster {
            return Err(Status::failed_precondition(format!(
                "this node belongs to cluster {:?}, not {:?}",
                config.cluster, header.cluster
            )));
        }
        if header.to_node != config.node.0 {
            return Err(Status::failed_precondition(format!(
                "this is node {}, and node {} was meant: correct the address of node {}",
                config.node, header.to_node, header.to_node
            )));
        }
        Ok(NodeId(header.from_node))
    }

    /// Checks the data directories of the sender and of this node. Starts taking part when the sender names
    /// this node's data directory.
    fn admit(&self, header: Option<&v1::RaftHeader>) -> Result<(), Status> {
        if header.is_some_and(|header| self.is_for_successor(header)) {
            self.core.halt(HaltReason::KnownElsewhere { node: self.core.node() });
        }
        let from = self.check_header(header)?;
        let header = header.cloned().unwrap_or_default();
        self.core.check_founding(&header)?;
        self.core.identity.old_peers.check(from)?;
        if let Some(why) = self.core.halt_reason() {
            return Err(stopped(why));
        }
        if self.core.replica().store_of(from).is_some_and(|known| known != header.from_store_id) {
            return Err(Status::failed_precondition(HaltReason::KnownElsewhere { node: from }.to_string()));
        }
        if header.to_store_id == self.core.identity.store_id {
            self.core.open();
        } else if header.to_store_id != 0 {
            let why = HaltReason::KnownElsewhere { node: self.core.node() };
            self.core.halt(why.clone());
            return Err(Status::failed_precondition(why.to_string()));
        }
        self.core.note_call(&header);
        if !self.core.is_open() {
            return Err(Status::unavailable(format!(
                "node {} waits until the cluster has registered its data directory",
                self.core.node()
            )));
        }
        Ok(())
    }

    /// Whether the cluster has registered a successor of this node at this address.
    fn is_for_successor(&self, header: &v1::RaftHeader) -> bool {
        header.cluster == self.core.config().cluster
            && NodeId(header.to_node).succeeds(self.core.node())
            && header.to_store_id != 0
            && header.refounding_index >= self.core.refounding_index()
    }

    /// Checks a request with entries, or a heartbeat.
    fn admit_append(&self, request: &v1::AppendRequest) -> Result<(), Status> {
        self.admit(request.header.as_ref())?;
        if request.is_set_back {
            self.core.ban(Ban::SetBack);
            return Err(stopped(HaltReason::SetBack { node: self.core.node() }));
        }
        Ok(())
    }

    fn answer_vote<F>(
        &self,
        request: v1::VoteRequest,
        ask: impl FnOnce(Arc<Core>, VoteRequest<TypeConfig>) -> F + Send + 'static,
    ) -> Reply<v1::VoteResponse>
    where
        F: Future<Output = Result<VoteResponse<TypeConfig>, Status>> + Send,
    {
        let admitted = self.admit(request.header.as_ref());
        let core = self.core.clone();
        async move {
            admitted?;
            let answer = ask(core, codec::vote_request_from(&request)?).await?;
            Ok(codec::vote_response_to(&answer))
        }
        .boxed()
    }
}

impl Link for Service {
    fn append(&self, requests: Requests<v1::AppendRequest>) -> Reply<Replies<v1::AppendResponse>> {
        append::stream(self.clone(), requests).boxed()
    }

    fn append_once(&self, request: v1::AppendRequest) -> Reply<v1::AppendResponse> {
        append::once(self.clone(), request).boxed()
    }

    fn vote(&self, request: v1::VoteRequest) -> Reply<v1::VoteResponse> {
        let is_transfer = request.leadership_transfer;
        self.answer_vote(request, move |core, mut request| async move {
            let held = core.metrics(|metrics| metrics.vote);
            // A successor stands in the term after its leader's, and a term has one leader. So a transfer that arrives
            // late cannot depose a later leader. A promise to a leader whose process is gone binds no longer either.
            let is_released = is_transfer || core.promised_leader_is_gone().await;
            request.leadership_transfer_from = is_released.then_some(held);
            // After a first vote this node follows no leader, and its promise from before a restart stays void.
            if !is_released
                && let Err(refusal) = core.check_may_vote()
                && core.leader_gone().await.is_none()
            {
                return Err(refusal);
            }
            let (candidate, promise) = (request.vote.leader_id.voted_for, core.config().timings.election_max);
            let admit = || core.leader_calls.admit_candidate(candidate, promise, primacy_runtime::now());
            let _open = (!is_released).then(admit).transpose()?;
            core.raft.vote(request).await.map_err(stopped)
        })
    }

    fn pre_vote(&self, request: v1::VoteRequest) -> Reply<v1::VoteResponse> {
        self.answer_vote(request, |core, request| async move {
            core.check_may_vote()?;
            core.raft.pre_vote(request).await.map_err(stopped)
        })
    }

    fn install_snapshot(
        &self,
        parts: Requests<v1::InstallSnapshotRequest>,
    ) -> Reply<v1::InstallSnapshotResponse> {
        snapshot::receive(self.clone(), parts).boxed()
    }

    fn transfer_leader(&self, request: v1::TransferLeaderRequest) -> Reply<v1::TransferLeaderResponse> {
        let admitted = self.admit(request.header.as_ref());
        let core = self.core.clone();
        async move {
            admitted?;
            let request = codec::transfer_from(&request)?;
            let answer = core.raft.handle_transfer_leader(request).await;
            Ok(codec::transfer_response_to(&answer.map_err(|e: Fatal<TypeConfig>| stopped(e))?))
        }
        .boxed()
    }

    /// A node answers this before it takes part, because an empty node needs these answers to found the
    /// cluster. It also answers for the node that it succeeds: otherwise two empty nodes would found a second cluster.
    fn identify(&self, mut request: v1::IdentifyRequest) -> Reply<v1::IdentifyResponse> {
        let me = self.core.node();
        let for_predecessor = request.header.as_mut().filter(|header| me.succeeds(NodeId(header.to_node)));
        let is_successor = for_predecessor.map(|header| header.to_node = me.0).is_some();
        let acquainted = self.check_header(request.header.as_ref());
        let core = self.core.clone();
        async move {
            let from = acquainted?;
            request.header.iter().for_each(|header| core.note_call(header));
            let found = core.call_back(from, &request).await;
            let leader_gone_term = core.leader_gone().await.unwrap_or(0);
            let (last_log_term, last_log_index) = core.last_log();
            Ok(v1::IdentifyResponse {
                store_id: core.identity.store_id,
                process: core.identity.process,
                found,
                founded: is_successor || core.knows_leader(),
                registered_store_id: core.replica().store_of(from),
                founding: core.config().founding.iter().map(crate::founding::node_to).collect(),
                leader_gone_term,
                last_log_index,
                last_log_term: Some(last_log_term),
                site: Some(core.config().site.to_string()),
                refounding_index: Some(core.refounding_index()),
                version: env!("CARGO_PKG_VERSION").to_owned(),
            })
        }
        .boxed()
    }
}
