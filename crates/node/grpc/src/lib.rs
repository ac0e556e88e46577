//! The HTTP/2 server below the gRPC services of a node.
//!
//! The problem: every message of Raft passes through h2, which is generic and so is compiled in the crate that starts
//! the server. The idea: this small crate starts it, with fixed types. It is optimised for speed, and seldom built again.
//!
//! This crate must not know any service, or what a caller may do.

mod connection;

pub use connection::{ClientConnection, Origin, Silence};

use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use std::convert::Infallible;
use std::time::Duration;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::transport::{Error, Server};
use tower::util::BoxCloneService;

/// Requests at once on one connection.
const STREAMS_MAX: u32 = 1_024;
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(10);
const KEEP_ALIVE_WITHIN: Duration = Duration::from_secs(5);

/// Serves until `stop` is done and the current requests have ended. Each request has its `Arc<Origin>` as an extension.
pub fn serve(
    services: BoxCloneService<Request<Body>, Response<Body>, Infallible>,
    incoming: BoxStream<'static, ClientConnection>,
    stop: BoxFuture<'static, ()>,
) -> BoxFuture<'static, Result<(), Error>> {
    let server = Server::builder()
        .max_concurrent_streams(STREAMS_MAX)
        .http2_keepalive_interval(Some(KEEP_ALIVE_EVERY))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_WITHIN));
    Box::pin(server.serve_with_incoming_shutdown(services, incoming.map(Ok::<_, Infallible>), stop))
}
