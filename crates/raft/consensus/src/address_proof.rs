//! Tells a node from a copy of it (ADR 0114).
//!
//! The problem: a copy of a host or a volume has the id, the certificate and the data directory of the original. The
//! idea: only one process can answer at the node's address. So a process takes no part until another node has called it
//! there. It asks the others for that call, and they tell it which process they found.

use crate::Peer;
use crate::context::{Core, Identity, peer};
use futures::future::join_all;
use parking_lot::Mutex;
use primacy_core::view::AddressProof;
use primacy_core::{Moment, NodeId};
use primacy_runtime::Backoff;
use primacy_wire::v1;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The shortest and the longest pause between two rounds of requests.
const ROUND_MIN: Duration = Duration::from_millis(50);
const ROUND_MAX: Duration = Duration::from_secs(1);

/// How often a process that waits logs why.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// A process that waits asks more often than this.
const CALLER_KEPT: Duration = Duration::from_secs(10);

/// The processes that have lately asked this node for a call, and were not at their address.
#[derive(Default)]
pub(crate) struct Callers(Mutex<BTreeMap<NodeId, (Moment, AddressProof)>>);

impl Callers {
    /// What the last call has shown about a process that claims to be `node`.
    pub(crate) fn proof_of(&self, node: NodeId, now: Moment) -> Option<AddressProof> {
        self.0.lock().get(&node).filter(|(at, _)| now.since(*at) < CALLER_KEPT).map(|(_, proof)| *proof)
    }
}

/// Asks the nodes for a call until one arrives.
pub(crate) async fn ask_for_call(core: Arc<Core>) {
    let asking = async {
        let (mut backoff, mut logged_at) = (Backoff::new(ROUND_MIN, ROUND_MAX), primacy_runtime::now());
        loop {
            if core.identity.finds_other_process(core.members()).await {
                core.note_copy();
            }
            if primacy_runtime::now().since(logged_at) >= LOG_EVERY {
                logged_at = primacy_runtime::now();
                core.waiting().inspect(|why| tracing::warn!(node = %core.node(), "{why}"));
            }
            backoff.wait().await;
        }
    };
    tokio::select! {
        biased;
        () = core.reached() => {}
        () = asking => {}
    }
}

impl Identity {
    /// Has `peers` call this node's address. Returns whether another process has answered one of them.
    pub(crate) async fn finds_other_process(&self, peers: Vec<Peer>) -> bool {
        let found = join_all(peers.iter().map(|peer| self.find_through(peer, self.node()))).await;
        found.into_iter().flatten().flatten().any(|found| found.process != self.process)
    }
}

impl Core {
    /// Returns once another node has reached this process at its address.
    pub(crate) async fn reached(&self) {
        // This node owns the sender, so the channel stays open.
        let _ = self.address_proof.subscribe().wait_for(|proof| *proof == AddressProof::Given).await;
    }

    /// Takes a request as the proof, if it comes from another node of this cluster and means this data directory.
    pub(crate) fn note_call(&self, header: &v1::RaftHeader) {
        let from = NodeId(header.from_node);
        let is_peer = from != self.node()
            && self.replica().store_of(from).is_none_or(|known| known == header.from_store_id);
        if is_peer && [0, self.identity.store_id].contains(&header.to_store_id) {
            self.note_reached();
        }
    }

    pub(crate) fn note_reached(&self) {
        self.address_proof
            .send_if_modified(|proof| std::mem::replace(proof, AddressProof::Given) != AddressProof::Given);
    }

    pub(crate) fn note_copy(&self) {
        let is_news = self.address_proof.send_if_modified(|proof| {
            let is_news = *proof == AddressProof::Missing;
            if is_news {
                *proof = AddressProof::Refuted;
            }
            is_news
        });
        if is_news {
            self.waiting().inspect(|why| tracing::warn!(node = %self.node(), "{why}"));
        }
    }

    /// Calls the address of the node that `request` names, and returns the process that answers there.
    pub(crate) async fn call_back(
        &self,
        from: NodeId,
        request: &v1::IdentifyRequest,
    ) -> Option<v1::RaftProcess> {
        let wanted = NodeId(request.call_back_node?);
        let members = self.members();
        // A node without its data directory does not know that it has a successor, or a predecessor.
        let member = members.iter().find(|member| member.id == wanted);
        let member =
            member.or_else(|| members.iter().rfind(|member| member.id.original() == wanted.original()))?;
        let found = self.identity.identify(member).await.ok().map(|answer| v1::RaftProcess {
            process: answer.process,
            refounding_index: answer.refounding_index.unwrap_or(0),
        });
        if wanted == from {
            let proof = match &found {
                None => AddressProof::Missing,
                Some(found) if found.process == request.process => AddressProof::Given,
                Some(_) => AddressProof::Refuted,
            };
            self.callers.0.lock().insert(member.id, (primacy_runtime::now(), proof));
        }
        found
    }

    /// All nodes of the membership, this one included.
    fn members(&self) -> Vec<Peer> {
        self.metrics(|m| {
            m.membership_config.membership().nodes().filter_map(|(id, info)| peer(*id, info)).collect()
        })
    }

    /// The address at which the other nodes call this one.
    pub(crate) fn own_address(&self) -> String {
        let own = self.members().into_iter().find(|member| member.id == self.node());
        own.map_or_else(|| self.config().address.clone(), |own| own.address)
    }
}
