//! The gRPC service for the other nodes.

use super::Service;
use crate::transport::{Link, Replies};
use futures::{Stream, StreamExt, future};
use primacy_core::NodeId;
use primacy_wire::v1;
use primacy_wire::v1::raft_server::Raft;
use tonic::{Request, Response, Status, Streaming};

/// Answers the calls of `primacy.v1.Raft`. Wrapped by [`crate::Consensus::raft_service`].
#[derive(Clone)]
pub struct RaftService(pub(crate) Service);

/// An extension of a request: the node whose certificate the connection has shown. The request must come from it.
#[derive(Clone, Copy, Debug)]
pub struct ProvenNode(pub NodeId);

impl ProvenNode {
    /// Refuses a message that names another node as its sender. A successor has the certificate of its original id.
    /// Without a proof, any name passes.
    pub fn check(proven: Option<ProvenNode>, named: u64) -> Result<(), Status> {
        match proven {
            Some(ProvenNode(node)) if node.0 != named && node != NodeId(named).original() => {
                Err(Status::permission_denied(format!(
                    "the certificate of node {node} cannot speak as node {named}"
                )))
            }
            Some(_) | None => Ok(()),
        }
    }
}

type HeaderOf<T> = fn(&T) -> Option<&v1::RaftHeader>;

fn check<T>(proven: Option<ProvenNode>, message: &T, header: HeaderOf<T>) -> Result<(), Status> {
    header(message).map_or(Ok(()), |header| ProvenNode::check(proven, header.from_node))
}

/// The message of a request, if it comes from the node that it names.
fn checked<T>(request: Request<T>, header: HeaderOf<T>) -> Result<T, Status> {
    check(request.extensions().get().copied(), request.get_ref(), header).map(|()| request.into_inner())
}

/// The items of a request stream until the stream ends, fails, or names another sender. openraft repeats the missing
/// requests on a new stream.
fn until_broken<T: Send + 'static>(
    request: Request<Streaming<T>>,
    header: HeaderOf<T>,
) -> impl Stream<Item = T> + Send + 'static {
    let proven = request.extensions().get().copied();
    let is_sound =
        move |item: &Result<T, Status>| item.as_ref().is_ok_and(|item| check(proven, item, header).is_ok());
    request
        .into_inner()
        .take_while(move |item| future::ready(is_sound(item)))
        .filter_map(|item| future::ready(item.ok()))
}

fn snapshot_header(request: &v1::InstallSnapshotRequest) -> Option<&v1::RaftHeader> {
    match request.part.as_ref()? {
        v1::install_snapshot_request::Part::Head(head) => head.header.as_ref(),
        v1::install_snapshot_request::Part::Chunk(_) => None,
    }
}

#[tonic::async_trait]
impl Raft for RaftService {
    type AppendStream = Replies<v1::AppendResponse>;

    async fn append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        self.0.append(until_broken(request, |r| r.header.as_ref()).boxed()).await.map(Response::new)
    }

    async fn append_once(
        &self,
        request: Request<v1::AppendRequest>,
    ) -> Result<Response<v1::AppendResponse>, Status> {
        self.0.append_once(checked(request, |r| r.header.as_ref())?).await.map(Response::new)
    }

    async fn vote(&self, request: Request<v1::VoteRequest>) -> Result<Response<v1::VoteResponse>, Status> {
        self.0.vote(checked(request, |r| r.header.as_ref())?).await.map(Response::new)
    }

    async fn pre_vote(
        &self,
        request: Request<v1::VoteRequest>,
    ) -> Result<Response<v1::VoteResponse>, Status> {
        self.0.pre_vote(checked(request, |r| r.header.as_ref())?).await.map(Response::new)
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<v1::InstallSnapshotRequest>>,
    ) -> Result<Response<v1::InstallSnapshotResponse>, Status> {
        self.0.install_snapshot(until_broken(request, snapshot_header).boxed()).await.map(Response::new)
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        self.0.transfer_leader(checked(request, |r| r.header.as_ref())?).await.map(Response::new)
    }

    async fn identify(
        &self,
        request: Request<v1::IdentifyRequest>,
    ) -> Result<Response<v1::IdentifyResponse>, Status> {
        self.0.identify(checked(request, |r| r.header.as_ref())?).await.map(Response::new)
    }
}
