//! Links over gRPC. Each peer has one HTTP/2 connection, opened at its first use and again after a failure.

use super::{Dial, IdleConnection, Link, Replies, Reply, Requests, Transport, connector};
use crate::Peer;
use crate::service::MESSAGE_BYTES_MAX;
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use primacy_runtime::Unsent;
use primacy_wire::v1;
use primacy_wire::v1::raft_client::RaftClient;
use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

/// How long a connection may take to open.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);

/// How often a connection is probed. A connection that a network cut has silenced is replaced after this time
/// and [`KEEPALIVE_WITHIN`]. TCP alone would retransmit for minutes.
const KEEPALIVE_EVERY: Duration = Duration::from_secs(2);

/// How long the answer to a probe may take.
const KEEPALIVE_WITHIN: Duration = Duration::from_secs(3);

/// gRPC between nodes, over these connections. Idle connections carry no data, and so are always plain.
#[derive(Clone)]
pub struct Grpc(pub Arc<dyn Dial>);

impl Transport for Grpc {
    fn link(&self, peer: &Peer) -> Arc<dyn Link> {
        match Endpoint::from_shared(format!("http://{}", peer.address)) {
            Ok(endpoint) => {
                let channel = endpoint
                    .http2_keep_alive_interval(KEEPALIVE_EVERY)
                    .keep_alive_timeout(KEEPALIVE_WITHIN)
                    .keep_alive_while_idle(true)
                    .connect_with_connector_lazy(connector(
                        self.0.clone(),
                        Some(peer.id),
                        &peer.address,
                        CONNECT_WITHIN,
                    ));
                Arc::new(GrpcLink { channel })
            }
            Err(e) => Arc::new(InvalidLink { reason: format!("{:?} is no address: {e}", peer.address) }),
        }
    }

    fn idle_connection(&self, peer: &Peer) -> BoxFuture<'static, Option<IdleConnection>> {
        let address = peer.address.clone();
        async move {
            let connected = primacy_runtime::connect(&address, CONNECT_WITHIN, Unsent::Delivered).await;
            connected.ok().map(|stream| ended_in_order(stream).boxed())
        }
        .boxed()
    }

    fn refuses_connections(&self, peer: &Peer) -> BoxFuture<'static, bool> {
        let address = peer.address.clone();
        let connected = async move {
            primacy_runtime::connect(&address, CONNECT_WITHIN, Unsent::Delivered).await.map(drop)
        };
        connected.map(|c| c.is_err_and(|e| e.kind() == ErrorKind::ConnectionRefused)).boxed()
    }
}

/// Reads until the connection ends, and ignores what the server sends. True when it ended by EOF.
async fn ended_in_order(mut stream: Box<dyn primacy_runtime::Stream>) -> bool {
    let mut unasked = [0; 64];
    loop {
        match stream.read(&mut unasked).await {
            Ok(0) => return true,
            Ok(_) => {}
            Err(_) => return false,
        }
    }
}

struct GrpcLink {
    channel: Channel,
}

impl GrpcLink {
    fn client(&self) -> RaftClient<Channel> {
        RaftClient::new(self.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }
}

/// Calls one method and returns the message of its response.
macro_rules! call {
    ($self:ident, $method:ident, $request:ident) => {{
        let mut client = $self.client();
        let request = Request::new($request);
        async move { client.$method(request).await.map(tonic::Response::into_inner) }.boxed()
    }};
}

impl Link for GrpcLink {
    fn append(&self, requests: Requests<v1::AppendRequest>) -> Reply<Replies<v1::AppendResponse>> {
        let mut client = self.client();
        let request = Request::new(RequestStream(requests));
        async move { Ok(client.append(request).await?.into_inner().boxed()) }.boxed()
    }

    fn append_once(&self, request: v1::AppendRequest) -> Reply<v1::AppendResponse> {
        call!(self, append_once, request)
    }

    fn vote(&self, request: v1::VoteRequest) -> Reply<v1::VoteResponse> {
        call!(self, vote, request)
    }

    fn pre_vote(&self, request: v1::VoteRequest) -> Reply<v1::VoteResponse> {
        call!(self, pre_vote, request)
    }

    fn install_snapshot(
        &self,
        parts: Requests<v1::InstallSnapshotRequest>,
    ) -> Reply<v1::InstallSnapshotResponse> {
        let parts = RequestStream(parts);
        call!(self, install_snapshot, parts)
    }

    fn transfer_leader(&self, request: v1::TransferLeaderRequest) -> Reply<v1::TransferLeaderResponse> {
        call!(self, transfer_leader, request)
    }

    fn identify(&self, request: v1::IdentifyRequest) -> Reply<v1::IdentifyResponse> {
        call!(self, identify, request)
    }
}

/// Gives the boxed stream a named type: the compiler cannot prove that a future which holds the boxed stream
/// is `Send`.
struct RequestStream<T>(Requests<T>);

impl<T> Stream for RequestStream<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.poll_next_unpin(cx)
    }
}

/// The link to a peer whose address is invalid.
struct InvalidLink {
    reason: String,
}

impl InvalidLink {
    fn refuse<T: Send + 'static>(&self) -> Reply<T> {
        let status = Status::unavailable(self.reason.clone());
        async move { Err(status) }.boxed()
    }
}

impl Link for InvalidLink {
    fn append(&self, _: Requests<v1::AppendRequest>) -> Reply<Replies<v1::AppendResponse>> {
        self.refuse()
    }

    fn append_once(&self, _: v1::AppendRequest) -> Reply<v1::AppendResponse> {
        self.refuse()
    }

    fn vote(&self, _: v1::VoteRequest) -> Reply<v1::VoteResponse> {
        self.refuse()
    }

    fn pre_vote(&self, _: v1::VoteRequest) -> Reply<v1::VoteResponse> {
        self.refuse()
    }

    fn install_snapshot(
        &self,
        _: Requests<v1::InstallSnapshotRequest>,
    ) -> Reply<v1::InstallSnapshotResponse> {
        self.refuse()
    }

    fn transfer_leader(&self, _: v1::TransferLeaderRequest) -> Reply<v1::TransferLeaderResponse> {
        self.refuse()
    }

    fn identify(&self, _: v1::IdentifyRequest) -> Reply<v1::IdentifyResponse> {
        self.refuse()
    }
}
