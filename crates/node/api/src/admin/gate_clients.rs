//! Gathers the clients of a group's gates from all nodes. A node that gives none is listed with the reason.

use crate::{Api, refuse};
use futures::future::join_all;
use primacy_core::{GroupName, NodeId};
use primacy_node::site::ClientFilter;
use primacy_runtime::timeout;
use primacy_wire::v1::site_client::SiteClient;
use primacy_wire::{Refusal, v1};
use std::time::Duration;

/// The client library gives up an attempt after two seconds.
const ANSWER_WITHIN: Duration = Duration::from_millis(1_500);

impl Api {
    /// `within` is the caller's deadline. A silent node takes at most half of it.
    pub(super) async fn gate_clients(
        &self,
        group: &GroupName,
        request: &v1::ClientsRequest,
        within: Duration,
    ) -> Result<v1::ClientsResponse, Refusal> {
        let filter = ClientFilter::of(request)?;
        self.belongs()?;
        if !self.consensus.read(|state| state.groups.contains_key(group)) {
            return Err(refuse::unknown_group(group));
        }
        let within = ANSWER_WITHIN.min(within / 2);
        let of_node = |id: NodeId, address: String| async move {
            if id == self.config.node.id {
                return self.services.clients(group, filter);
            }
            let answer = self.ask_for_clients(&address, request.clone(), within).await;
            answer.unwrap_or_else(|why| v1::NodeClients {
                node_id: id.0,
                clients: vec![],
                unknown: vec![why],
            })
        };
        let nodes = self.consensus.membership().nodes.into_iter();
        Ok(v1::ClientsResponse { nodes: join_all(nodes.map(|(id, node)| of_node(id, node.address))).await })
    }

    async fn ask_for_clients(
        &self,
        address: &str,
        request: v1::ClientsRequest,
        within: Duration,
    ) -> Result<v1::NodeClients, String> {
        let channel =
            self.services.peers.channel(address).ok_or_else(|| format!("{address} is no address"))?;
        match timeout(within, SiteClient::new(channel).list_clients(request)).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(format!("the node does not answer: {}", status.message())),
            Err(_) => Err(format!("the node does not answer within {} ms", within.as_millis())),
        }
    }
}
