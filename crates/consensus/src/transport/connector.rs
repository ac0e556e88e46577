//! Opens the connections of gRPC channels. Uses the runtime's network, which remembers the last addresses of
//! host names.

use hyper_util::rt::TokioIo;
use primacy_runtime::{Stream, Unsent};
use std::io;
use std::time::Duration;
use tonic::transport::Uri;
use tower::{Service, service_fn};

/// A connector for a channel to `authority` (`HOST:PORT`). Each connection must open within `within`.
pub fn connector(
    authority: &str,
    within: Duration,
) -> impl Service<Uri, Response = TokioIo<Box<dyn Stream>>, Error = io::Error, Future: Send> + Send + 'static
{
    let authority = authority.to_owned();
    service_fn(move |_: Uri| {
        let authority = authority.clone();
        async move { primacy_runtime::connect(&authority, within, Unsent::Delivered).await.map(TokioIo::new) }
    })
}
