//! `primacy.v1.Directory`: names the primary, with the consistency that the client asked for.

use super::answer::{self, Freshness};
use super::caller::Caller;
use super::router::{Route, UNARY_WITHIN};
use super::{Api, refuse, watch};
use primacy_core::{AccessRole, GroupName, Scope};
use primacy_rules::report::assess;
use primacy_wire::v1::directory_server::Directory;
use primacy_wire::{Refusal, v1};
use std::sync::Arc;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

/// The service.
pub(crate) struct DirectoryService(pub(crate) Arc<Api>);

/// Where a read is answered.
enum Read {
    Here(Freshness),
    Leader(primacy_node::Channel),
}

impl Api {
    async fn read_at(&self, metadata: &MetadataMap, consistency: v1::Consistency) -> Result<Read, Status> {
        match consistency {
            v1::Consistency::Local => Ok(Read::Here(self.local()?)),
            v1::Consistency::Linearizable => match self.router.route(metadata)? {
                Route::Leader(channel) => Ok(Read::Leader(channel)),
                Route::Here => {
                    let within = refuse::deadline(metadata, UNARY_WITHIN);
                    self.consensus.linearizable(within).await.map_err(refuse::read)?;
                    Ok(Read::Here(Freshness { consistency, age_ms: 0 }))
                }
            },
            v1::Consistency::Lease => match self.router.route(metadata)? {
                Route::Leader(channel) => Ok(Read::Leader(channel)),
                Route::Here => {
                    self.consensus.lease().await.map_err(refuse::read)?;
                    Ok(Read::Here(Freshness { consistency, age_ms: 0 }))
                }
            },
        }
    }

    /// The age of the local copy, if that is within the bound.
    pub(crate) fn local(&self) -> Result<Freshness, Refusal> {
        let bound_ms = self.config.cluster.stale_max.as_millis() as u64;
        let age_ms = self.consensus.staleness().map(|age| age.as_millis() as u64);
        match age_ms {
            Some(age_ms) if age_ms <= bound_ms => {
                Ok(Freshness { consistency: v1::Consistency::Local, age_ms })
            }
            Some(age_ms) => Err(Refusal::Stale { age_ms, bound_ms }),
            None => {
                let message = "this node has not been in touch with a leader since it started".to_owned();
                Err(Refusal::Unavailable { message })
            }
        }
    }

    pub(crate) fn primary_of(&self, group: &GroupName, fresh: Freshness) -> Result<v1::Primary, Refusal> {
        self.consensus
            .read(|state| {
                state
                    .groups
                    .get(group)
                    .map(|g| answer::primary(g, &self.neighbours.gates, state.revision, fresh))
            })
            .ok_or_else(|| refuse::unknown_group(group))
    }

    /// All groups, with their standbys as this node sees them.
    pub(crate) fn summaries(&self, fresh: Freshness) -> v1::ListGroupsResponse {
        self.with_facts(|facts, around| {
            let revision = facts.state.revision;
            let groups = facts.state.groups.values().zip(assess::without_forecasts(facts, around));
            let groups = groups.map(|(group, assessed)| {
                answer::summary(group, &self.neighbours.gates, revision, fresh, &assessed)
            });
            v1::ListGroupsResponse { revision: revision.0, groups: groups.collect() }
        })
    }
}

fn consistency(value: i32) -> Result<v1::Consistency, Status> {
    v1::Consistency::try_from(value).map_err(|_| {
        primacy_wire::WireError::new("consistency", format!("{value} is no value that this version knows"))
            .into()
    })
}

#[tonic::async_trait]
impl Directory for DirectoryService {
    type WatchStream = watch::Stream;

    async fn get_primary(
        &self,
        request: Request<v1::GetPrimaryRequest>,
    ) -> Result<Response<v1::Primary>, Status> {
        let (metadata, _, message) = request.into_parts();
        let group: GroupName = refuse::name(&message.group, "group")?;
        self.0.guard.permit(&Caller::of(&metadata), AccessRole::Viewer, Scope::Group(&group), "primary")?;
        let fresh = match self.0.read_at(&metadata, consistency(message.consistency)?).await? {
            Read::Here(fresh) => fresh,
            Read::Leader(channel) => {
                let call = |mut client: v1::directory_client::DirectoryClient<_>, request| async move {
                    client.get_primary(request).await
                };
                return self.0.router.read_at_leader(channel, &metadata, message, call).await;
            }
        };
        Ok(Response::new(self.0.primary_of(&group, fresh)?))
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        let (metadata, _, message) = request.into_parts();
        let mut list = match self.0.read_at(&metadata, consistency(message.consistency)?).await? {
            Read::Here(fresh) => self.0.summaries(fresh),
            Read::Leader(channel) => {
                let call = |mut client: v1::directory_client::DirectoryClient<_>, request| async move {
                    client.list_groups(request).await
                };
                self.0.router.read_at_leader(channel, &metadata, message, call).await?.into_inner()
            }
        };
        let caller = Caller::of(&metadata);
        self.0.consensus.read(|state| list.groups.retain(|summary| caller.sees(state, &summary.group)));
        Ok(Response::new(list))
    }

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        watch::open(&self.0, Caller::of(request.metadata()), request.get_ref()).map(Response::new)
    }
}
