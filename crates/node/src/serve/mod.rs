//! The services of a node: gRPC on `listen`, HTTP on `http`, and the protocol of Sentinel on `sentinel`.
//!
//! Each service only translates between the API and the committed state, the view or a proposal. None of them
//! decides anything. Every request is limited in size and in time, and the number of concurrent requests is
//! limited, too.

mod access;
mod admin;
mod admission;
mod answer;
mod caller;
mod directory;
mod forward;
mod grpc;
mod guests;
mod health;
mod http;
mod limits;
mod refusals;
mod refuse;
mod sentinel;
mod site;
mod trail;
mod watch;

pub(crate) use access::{access_for, cluster_access, tail_access};
pub(crate) use admin::{Recovery, keep_journal};
pub(crate) use grpc::{For, routes, serve as serve_grpc};
pub(crate) use health::run as follow_health;
pub(crate) use http::serve as serve_http;
pub(crate) use sentinel::serve as serve_sentinel;
pub(crate) use trail::{Refused, keep as keep_trail};

use crate::config::NodeConfig;
use crate::hooks::HookResults;
use crate::lead::{ClusterView, voters};
use crate::neighbours::Neighbours;
use crate::peers::Peers;
use crate::services::SiteServices;
use primacy_consensus::Consensus;
use primacy_core::view::View;
use primacy_core::{Moment, NodeId};
use primacy_runtime::watch::Receiver;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The most watch streams of a node.
pub(crate) const WATCHERS_MAX: usize = 1_024;

/// What the services share.
pub(crate) struct Shared {
    pub(crate) me: NodeId,
    pub(crate) config: Arc<NodeConfig>,
    pub(crate) consensus: Consensus,
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) services: Arc<SiteServices>,
    pub(crate) watchers: Arc<Semaphore>,
    /// Becomes true when the node stops, which ends the streams.
    pub(crate) stopping: Receiver<bool>,
    pub(crate) neighbours: Arc<Neighbours>,
    pub(crate) hooks: HookResults,
    pub(crate) refused: Refused,
    pub(crate) recovery: Recovery,
}

impl Shared {
    /// Reads the leader's view. On other nodes, reads a view of what this node sees itself.
    pub(crate) fn with_view<R>(&self, at: Moment, f: impl Fn(&View) -> R) -> R {
        match self.cluster_view.read(&f) {
            Some(answer) => answer,
            None => f(&self.cluster_view.own_view(voters(&self.consensus), at, &self.consensus)),
        }
    }
}
