//! `primacy.v1.Archive`, which only nodes call.

use super::Api;
use primacy_consensus::archive::{ChainLink, Volume};
use primacy_node::archive::VOLUME_BYTES_MAX;
use primacy_wire::v1::archive_server::{Archive, ArchiveServer};
use primacy_wire::{WireError, v1};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The service.
pub(super) struct ArchiveService(Arc<Api>);

pub(super) fn service(api: &Arc<Api>) -> ArchiveServer<ArchiveService> {
    ArchiveServer::new(ArchiveService(api.clone())).max_decoding_message_size(VOLUME_BYTES_MAX)
}

#[tonic::async_trait]
impl Archive for ArchiveService {
    async fn store_volume(
        &self,
        request: Request<v1::VolumeFile>,
    ) -> Result<Response<v1::StoreVolumeResponse>, Status> {
        let content = request.into_inner().content;
        let stored =
            self.0.archivist.on_disk(|files| Volume::decode(content).map(|v| files.store(&v)).transpose());
        stored
            .await
            .map_err(Status::unavailable)?
            .ok_or_else(|| WireError::new("content", "it is no volume"))?;
        Ok(Response::new(v1::StoreVolumeResponse {}))
    }

    async fn fetch_volume(
        &self,
        request: Request<v1::FetchVolumeRequest>,
    ) -> Result<Response<v1::VolumeFile>, Status> {
        let request = request.into_inner();
        let series = request.series().try_into().map_err(|_| WireError::missing("series"))?;
        let link = ChainLink { number: request.number, hash: request.hash };
        let volume = self.0.archivist.on_disk(move |files| files.load(series, &link)).await;
        let volume = volume.and_then(|volume| volume.ok_or_else(|| "this node lacks that volume".to_owned()));
        Ok(Response::new(v1::VolumeFile { content: volume.map_err(Status::not_found)?.file }))
    }

    async fn count_missing(
        &self,
        request: Request<v1::ArchiveState>,
    ) -> Result<Response<v1::CountMissingResponse>, Status> {
        let volumes = self.0.archivist.count_missing(&request.into_inner().try_into()?);
        Ok(Response::new(v1::CountMissingResponse { volumes }))
    }
}
