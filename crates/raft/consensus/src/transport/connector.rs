//! Opens the connections of gRPC channels.

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use primacy_core::NodeId;
use primacy_runtime::{Stream, Unsent};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::Uri;
use tower::{Service, service_fn};

/// Opens connections to nodes.
pub trait Dial: Send + Sync + 'static {
    /// A connection to `address` (`HOST:PORT`), open within `within`. `node` is the node that must answer, if the
    /// caller knows it.
    fn dial(
        &self,
        node: Option<NodeId>,
        address: &str,
        within: Duration,
    ) -> BoxFuture<'static, io::Result<Box<dyn Stream>>>;
}

/// Connections without TLS, over the runtime's network, which remembers the last addresses of host names.
#[derive(Clone, Copy, Debug)]
pub struct Plain;

impl Dial for Plain {
    fn dial(
        &self,
        _: Option<NodeId>,
        address: &str,
        within: Duration,
    ) -> BoxFuture<'static, io::Result<Box<dyn Stream>>> {
        let address = address.to_owned();
        Box::pin(async move { primacy_runtime::connect(&address, within, Unsent::Delivered).await })
    }
}

/// A connector for a channel to one node. See [`Dial::dial`].
pub fn connector(
    dial: Arc<dyn Dial>,
    node: Option<NodeId>,
    address: &str,
    within: Duration,
) -> impl Service<Uri, Response = TokioIo<Box<dyn Stream>>, Error = io::Error, Future: Send> + Send + 'static
{
    let address = address.to_owned();
    service_fn(move |_: Uri| {
        let opening = dial.dial(node, &address, within);
        async move { opening.await.map(TokioIo::new) }
    })
}
