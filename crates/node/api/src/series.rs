//! `primacy.v1.Series`.

use super::Api;
use super::caller::Caller;
use primacy_core::{AccessRole, CollectOrdered, GroupName, Scope};
use primacy_runtime::wall;
use primacy_wire::v1::series_server::Series;
use primacy_wire::{Refusal, WireError, v1};
use std::collections::BTreeSet;
use std::sync::Arc;
use tonic::{Request, Response, Status};

const GROUPS_MAX: usize = 1_000;
const POINTS_DEFAULT: u64 = 120;
/// The points of one answer. They stay below the 4 MiB that gRPC clients accept by default.
const POINTS_MAX: u64 = 40_000;

/// The service.
pub(crate) struct SeriesService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl Series for SeriesService {
    async fn read_series(
        &self,
        request: Request<v1::ReadSeriesRequest>,
    ) -> Result<Response<v1::ReadSeriesResponse>, Status> {
        let (metadata, _, request) = request.into_parts();
        Ok(Response::new(self.0.read_series(&Caller::of(&metadata), request).await?))
    }

    async fn copy_series(
        &self,
        request: Request<v1::CopySeriesRequest>,
    ) -> Result<Response<v1::CopySeriesResponse>, Status> {
        let request = request.into_inner();
        let page = self.0.recovery.series.with_store(move |store| store.offer(&request)).await;
        Ok(Response::new(page.ok_or_else(unavailable)?))
    }
}

impl Api {
    async fn read_series(
        &self,
        caller: &Caller,
        request: v1::ReadSeriesRequest,
    ) -> Result<v1::ReadSeriesResponse, Refusal> {
        let groups: BTreeSet<String> = request.groups.into_iter().collect_ordered();
        if groups.len() > GROUPS_MAX {
            return Err(WireError::new("groups", format!("a request names at most {GROUPS_MAX}")).into());
        }
        for group in &groups {
            let group = GroupName::new(group).map_err(|error| WireError::new("groups", error.to_string()))?;
            self.guard.permit(caller, AccessRole::Viewer, Scope::Group(&group), "report")?;
        }
        let wanted = if request.points_max == 0 { POINTS_DEFAULT } else { request.points_max.into() };
        let points_max = wanted.min(POINTS_MAX / groups.len().max(1) as u64);
        let seconds = request.since_us / 1_000_000..request.until_us.unwrap_or(wall().0).div_ceil(1_000_000);
        let read = self.recovery.series.with_store(move |store| store.read(&groups, seconds, points_max));
        Ok(v1::ReadSeriesResponse { groups: read.await.ok_or_else(unavailable)? })
    }
}

fn unavailable() -> Refusal {
    Refusal::Unavailable { message: "this node cannot read its time series; ask another node".to_owned() }
}
