//! Channels to the other nodes: one for each address, opened at its first use. In production they are
//! tonic's, over the runtime's network. A simulation brings its own, because tonic's connections run only on
//! tokio.

use parking_lot::Mutex;
use primacy_consensus::{Dial, connector};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::transport::Endpoint;
use tower::ServiceExt;
use tower::util::BoxCloneService;

const CONNECT_WITHIN: Duration = Duration::from_secs(1);
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(2);
const KEEP_ALIVE_WITHIN: Duration = Duration::from_secs(2);
/// The flow-control window. Without it, a stream that is copied between sites would wait a round trip for
/// each 64 KiB.
const WINDOW_BYTES: u32 = 8 * 1024 * 1024;
/// More addresses than a cluster ever has. At this number all channels are dropped, and those in use are
/// opened again.
const CHANNELS_MAX: usize = 64;

/// Carries gRPC requests to one node, and its answers back.
pub type Channel = BoxCloneService<http::Request<Body>, http::Response<Body>, Status>;

type Open = dyn Fn(&str) -> Option<Channel> + Send + Sync;

/// A connection carries a limited number of requests at once. Those for leases must not wait behind those of producers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Traffic {
    Coordination,
    Confirmations,
}

/// The channels of this node.
pub struct Peers {
    open: Box<Open>,
    channels: Mutex<BTreeMap<(String, Traffic), Channel>>,
}

impl Peers {
    /// `open` returns a channel to an address (`HOST:PORT`) at once, without a connection; `None` if the
    /// address is invalid.
    pub fn new(open: impl Fn(&str) -> Option<Channel> + Send + Sync + 'static) -> Peers {
        Peers { open: Box::new(open), channels: Mutex::default() }
    }

    /// Channels over real connections.
    pub(crate) fn over(dial: Arc<dyn Dial>) -> Peers {
        Peers::new(move |address| over_tcp(dial.clone(), address))
    }

    /// The channel to `address` (`HOST:PORT`); `None` if the address is invalid.
    pub fn channel(&self, address: &str) -> Option<Channel> {
        self.channel_for(address, Traffic::Coordination)
    }

    pub(crate) fn channel_for(&self, address: &str, traffic: Traffic) -> Option<Channel> {
        let key = (address.to_owned(), traffic);
        let mut channels = self.channels.lock();
        if let Some(channel) = channels.get(&key) {
            return Some(channel.clone());
        }
        if channels.len() >= CHANNELS_MAX {
            channels.clear();
        }
        let channel = (self.open)(address)?;
        channels.insert(key, channel.clone());
        Some(channel)
    }
}

fn over_tcp(dial: Arc<dyn Dial>, address: &str) -> Option<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).ok()?;
    let endpoint = endpoint
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .http2_keep_alive_interval(KEEP_ALIVE_EVERY)
        .keep_alive_timeout(KEEP_ALIVE_WITHIN)
        .keep_alive_while_idle(true);
    let channel = endpoint.connect_with_connector_lazy(connector(dial, None, address, CONNECT_WITHIN));
    let status = |error: tonic::transport::Error| Status::from_error(error.into());
    Some(BoxCloneService::new(ServiceExt::<http::Request<Body>>::map_err(channel, status)))
}
