//! Opens connections to other nodes, with TLS as far as `[tls]` says.
//!
//! The other side must have the certificate of the node that is meant. A host name would not tell two nodes apart.

use futures::future::BoxFuture;
use primacy_config::{TlsMode, TlsSection};
use primacy_consensus::{Consensus, Dial, Plain};
use primacy_core::NodeId;
use primacy_runtime::{Stream, now, timeout_at};
use std::io;
use std::time::Duration;

/// The connections of this node.
pub(crate) struct Dialer {
    pub(crate) tls: Option<TlsSection>,
    /// A founding node succeeds no other, whatever its id is.
    pub(crate) founding: Vec<NodeId>,
    /// Knows which node has an address. Raft itself names the node, and so starts without this.
    pub(crate) consensus: Option<Consensus>,
}

impl Dialer {
    fn node_at(&self, address: &str) -> Option<NodeId> {
        let nodes = self.consensus.as_ref()?.membership().nodes;
        // A node that replaces another one at its address has the higher id.
        nodes.into_iter().rev().find(|(_, node)| node.address == address).map(|(id, _)| id)
    }
}

impl Dial for Dialer {
    fn dial(
        &self,
        node: Option<NodeId>,
        address: &str,
        within: Duration,
    ) -> BoxFuture<'static, io::Result<Box<dyn Stream>>> {
        let Some(tls) = self.tls.clone().filter(|tls| tls.mode != TlsMode::Allow) else {
            return Plain.dial(node, address, within);
        };
        let (node, address) = (node.or_else(|| self.node_at(address)), address.to_owned());
        let node = node.map(|node| if self.founding.contains(&node) { node } else { node.original() });
        Box::pin(async move {
            let node =
                node.ok_or_else(|| io::Error::other(format!("no node of the cluster is at {address}")))?;
            // The handshake takes one more round trip.
            let deadline = now().after(2 * within);
            let handshake =
                tls.present.connect_node(Plain.dial(None, &address, within).await?, node, &tls.names);
            let error = match timeout_at(deadline, handshake).await.map_err(|_| io::ErrorKind::TimedOut)? {
                Ok(stream) => return Ok(Box::new(stream) as Box<dyn Stream>),
                Err(error) => error,
            };
            crate::certificates::note_failed_handshake("peer", &address, &error);
            if tls.mode == TlsMode::Require { Err(error) } else { Plain.dial(None, &address, within).await }
        })
    }
}
