//! The interface between a node and the network.
//!
//! [`Link`] carries requests from one node to another. The methods that a client calls are the methods that
//! the peer's service answers. A simulation therefore uses the peer's service ([`crate::Consensus::service`])
//! where production uses a gRPC channel, and adds its own delays and cuts.

mod connector;
mod grpc;

pub use connector::{Dial, Plain, connector};
pub use grpc::Grpc;

use crate::Peer;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use primacy_wire::v1;
use std::sync::Arc;
use tonic::Status;

/// The answer to one request.
pub type Reply<T> = BoxFuture<'static, Result<T, Status>>;

/// A stream of requests.
pub type Requests<T> = BoxStream<'static, T>;

/// A stream of answers; an error ends it.
pub type Replies<T> = BoxStream<'static, Result<T, Status>>;

/// Completes when the connection ends. True when the other side closed it by EOF, as the kernel of a dead
/// process does.
pub type IdleConnection = BoxFuture<'static, bool>;

/// Sends requests to one node. Each call may fail or never answer; the caller sets the time limit.
pub trait Link: Send + Sync + 'static {
    /// Sends a stream of requests. The answers come in the same order.
    fn append(&self, requests: Requests<v1::AppendRequest>) -> Reply<Replies<v1::AppendResponse>>;
    /// Sends a single request.
    fn append_once(&self, request: v1::AppendRequest) -> Reply<v1::AppendResponse>;
    /// Asks for a vote.
    fn vote(&self, request: v1::VoteRequest) -> Reply<v1::VoteResponse>;
    /// Asks whether a vote would be granted.
    fn pre_vote(&self, request: v1::VoteRequest) -> Reply<v1::VoteResponse>;
    /// The head, then the bytes.
    fn install_snapshot(
        &self,
        parts: Requests<v1::InstallSnapshotRequest>,
    ) -> Reply<v1::InstallSnapshotResponse>;
    /// Asks the node to take over leadership.
    fn transfer_leader(&self, request: v1::TransferLeaderRequest) -> Reply<v1::TransferLeaderResponse>;
    /// Asks the node for its identity.
    fn identify(&self, request: v1::IdentifyRequest) -> Reply<v1::IdentifyResponse>;
}

/// Opens links.
pub trait Transport: Send + Sync + 'static {
    /// A link to `peer`. Does not connect yet; the peer may be down.
    fn link(&self, peer: &Peer) -> Arc<dyn Link>;

    /// Opens an idle connection to `peer`, which carries no data. None when that fails, or when this
    /// transport has no such connections.
    fn idle_connection(&self, peer: &Peer) -> BoxFuture<'static, Option<IdleConnection>> {
        let _ = peer;
        Box::pin(std::future::ready(None))
    }

    /// Whether the host of `peer` refuses a new connection. That tells a dead process from a slow one. A
    /// transport that cannot tell answers false.
    fn refuses_connections(&self, peer: &Peer) -> BoxFuture<'static, bool> {
        let _ = peer;
        Box::pin(std::future::ready(false))
    }
}
