//! Ends a node that the cluster was founded anew without.
//!
//! Former nodes that are a majority among themselves would elect a leader, which would act on the members. So a former
//! node stops for good as soon as it hears of a later founding, and the new leader does not wait until it asks.

use crate::context::Core;
use crate::{ChangeError, HaltReason, Peer};
use futures::future::join_all;
use primacy_core::NodeId;
use primacy_storage::Ban;
use primacy_wire::v1;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// For this long the leader calls the addresses of former nodes. Later they may belong to other programs.
const NOTIFY_FOR: Duration = Duration::from_hours(30 * 24);
const NOTIFY_WITHIN: Duration = Duration::from_secs(1);

impl Core {
    pub(crate) fn refounding_index(&self) -> u64 {
        self.replica().refounding_index()
    }

    /// Refuses a request from another founding, before Raft sees its term.
    pub(crate) fn check_founding(&self, header: &v1::RaftHeader) -> Result<(), Status> {
        if header.refounding_index < self.refounding_index() {
            let why = HaltReason::ShutOut { node: NodeId(header.from_node) };
            return Err(Status::failed_precondition(why.to_string()));
        }
        self.stop_if_before(header.refounding_index);
        Ok(())
    }

    /// Refuses to add a node that has the log of another founding.
    pub(crate) fn check_founding_of(
        &self,
        node: NodeId,
        answer: &v1::IdentifyResponse,
    ) -> Result<(), ChangeError> {
        let own = self.refounding_index();
        if own > 0 && answer.last_log_index > 0 && answer.refounding_index != Some(own) {
            let message = HaltReason::ShutOut { node }.to_string();
            return Err(ChangeError::Refused { code: "shut_out", message });
        }
        Ok(())
    }

    /// Stops if `peer` is of a later founding. One of the two must know the other's data directory: another cluster may
    /// have the same name.
    pub(crate) fn heed(&self, peer: &Peer, answer: &v1::IdentifyResponse) {
        let knows_this_node = answer.registered_store_id == Some(self.identity.store_id);
        if knows_this_node || self.replica().store_of(peer.id) == Some(answer.store_id) {
            self.stop_if_before(answer.refounding_index.unwrap_or(0));
        }
    }

    /// A node without a state is of no founding yet. It gets one with its first snapshot.
    fn stop_if_before(&self, index: u64) {
        let is_former =
            self.replica().read(|state| state.leadership.is_some() && state.refounding_index() < index);
        if is_former {
            self.ban(Ban::ShutOut);
        }
    }
}

/// Tells each former node that runs, while this node leads. A restarted node waits longer than one round before it votes.
pub(crate) async fn notify(core: Arc<Core>) {
    let Some(refounding) = core.replica().read(|state| state.refounding.clone()) else { return };
    let core = &core;
    let each = refounding.former_nodes.into_iter().map(|node| async move {
        let peer = Peer { id: node.id, site: node.site, address: node.address };
        while primacy_runtime::wall().since(refounding.at) < NOTIFY_FOR {
            let is_reused = core.membership().nodes.values().any(|member| member.address == peer.address);
            if core.lease().is_ok() && !is_reused {
                notify_one(core, &peer, refounding.survivor).await;
            }
            primacy_runtime::sleep(core.config().timings.election_min).await;
        }
    });
    join_all(each).await;
}

async fn notify_one(core: &Core, peer: &Peer, survivor: Option<NodeId>) {
    let Ok(answer) = core.identity.identify(peer).await else { return };
    let is_former = answer.refounding_index.unwrap_or(0) < core.refounding_index();
    if !is_former || core.replica().store_of(peer.id) != Some(answer.store_id) {
        return;
    }
    // If the survivor also runs in the former cluster, this one was founded from a copy of it.
    if let Some(survivor) = survivor {
        let Ok(found) = core.identity.find_through(peer, survivor).await else { return };
        if found.is_some_and(|found| found.refounding_index < core.refounding_index()) {
            return core.ban(Ban::Rehearsal);
        }
    }
    tracing::warn!(node = %peer.id, address = peer.address, "a former node runs, and is told to stop; disable its service");
    // A node without a state knows no founding, but it stops when a request names another data directory.
    let to_store_id = answer.store_id.checked_add(1).unwrap_or(1);
    let header = v1::RaftHeader { to_store_id, ..core.identity.header(peer.id) };
    let request = v1::VoteRequest { header: Some(header), ..v1::VoteRequest::default() };
    // The node refuses the request, and a lost one is repeated in the next round.
    let _ = primacy_runtime::timeout(NOTIFY_WITHIN, core.identity.link(peer).pre_vote(request)).await;
}
