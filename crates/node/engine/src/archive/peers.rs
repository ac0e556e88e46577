//! What a node asks the archives of the other nodes.

use super::{Archivist, VOLUME_BYTES_MAX};
use crate::peers::Channel;
use futures::future::BoxFuture;
use futures::future::join_all;
use primacy_consensus::Member;
use primacy_consensus::archive::{ChainLink, Volume};
use primacy_core::{ArchiveSeries, ArchiveState, CollectOrdered, NodeId};
use primacy_runtime::{blocking, timeout};
use primacy_wire::v1::archive_client::ArchiveClient;
use primacy_wire::{Refusal, v1};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;

const SENT_WITHIN: Duration = Duration::from_secs(20);
const COUNTED_WITHIN: Duration = Duration::from_secs(1);

impl Archivist {
    /// Refuses to remove a node that answers, while a voter that stays still fetches the archive. Otherwise an operator
    /// who replaces all nodes quickly would lose it.
    pub fn check_removal(&self, leaving: NodeId) -> BoxFuture<'_, Result<(), Refusal>> {
        Box::pin(async move {
            let archive = self.consensus.read(|state| state.admin.archive.clone()).unwrap_or_default();
            if ArchiveSeries::ALL.iter().all(|series| archive.head(*series).volumes().is_empty()) {
                return Ok(());
            }
            let (missing, nodes) = (self.missing_by_node(&archive).await, self.consensus.membership().nodes);
            let Some(own) = missing.get(&leaving) else { return Ok(()) };
            let votes = |id: &NodeId| nodes.get(id).is_some_and(|node| node.voter);
            missing.iter().find(|(id, count)| votes(id) && *count > own).map_or(Ok(()), |(id, count)| {
                let message = format!(
                    "n{id} still lacks {count} volumes of the archive; try again when it has fetched them, or remove it first"
                );
                Err(Refusal::rule("archive_incomplete", message))
            })
        })
    }

    /// How many volumes each node lacks. A node is left out if it does not answer, or knows no archive.
    pub(super) async fn missing_by_node(&self, archive: &ArchiveState) -> BTreeMap<NodeId, u64> {
        let ask = async |(id, node): (NodeId, Member)| {
            if id == self.me {
                return Some((id, self.count_missing(archive)));
            }
            let mut client = self.client(&node.address)?;
            let answer = timeout(COUNTED_WITHIN, client.count_missing(v1::ArchiveState::from(archive))).await;
            Some((id, answer.ok()?.ok()?.into_inner().volumes))
        };
        let asked: Vec<_> = self.consensus.membership().nodes.into_iter().map(ask).collect();
        join_all(asked).await.into_iter().flatten().collect_ordered()
    }

    /// Lets a node store a volume durably.
    pub(super) async fn store_at(
        &self,
        id: NodeId,
        address: &str,
        volume: Arc<Volume>,
    ) -> Result<(), String> {
        if id == self.me {
            return self.on_disk(move |files| files.store(&volume)).await;
        }
        let mut client = self.client(address).ok_or("its address is invalid")?;
        let stored =
            timeout(SENT_WITHIN, client.store_volume(v1::VolumeFile { content: volume.file.clone() }));
        stored.await.map_err(|_| "it did not answer")?.map(drop).map_err(|status| status.message().to_owned())
    }

    /// The addresses of the other nodes.
    pub(super) fn others(&self) -> Vec<String> {
        let nodes = self.consensus.membership().nodes.into_iter();
        nodes.filter(|(id, _)| *id != self.me).map(|(_, node)| node.address).collect()
    }

    /// The volume at `link` from the first of `sources` that gives it. Removes the sources that do not answer.
    pub(super) async fn fetch(
        &self,
        series: ArchiveSeries,
        link: &ChainLink,
        sources: &mut Vec<String>,
    ) -> Option<Volume> {
        let request = v1::FetchVolumeRequest {
            series: v1::ArchiveSeries::from(series).into(),
            number: link.number,
            hash: link.hash.clone(),
        };
        let is_asked = |volume: &Volume| {
            (volume.series, volume.number) == (series, link.number)
                && link.hash.as_ref().is_none_or(|hash| *hash == volume.hash)
        };
        for address in sources.clone() {
            let Some(mut client) = self.client(&address) else { continue };
            match timeout(SENT_WITHIN, client.fetch_volume(request.clone())).await {
                Ok(Ok(file)) => {
                    let volume = blocking(|| Volume::decode(file.into_inner().content)).await;
                    if let Some(volume) = volume.ok().flatten().filter(is_asked) {
                        return Some(volume);
                    }
                    tracing::warn!(
                        address,
                        number = link.number,
                        "a node sent a volume that is not in the chain"
                    );
                }
                Ok(Err(status)) if status.code() == Code::NotFound => {}
                Ok(Err(_)) | Err(_) => sources.retain(|source| *source != address),
            }
        }
        None
    }

    fn client(&self, address: &str) -> Option<ArchiveClient<Channel>> {
        Some(ArchiveClient::new(self.peers.channel(address)?).max_decoding_message_size(VOLUME_BYTES_MAX))
    }
}
