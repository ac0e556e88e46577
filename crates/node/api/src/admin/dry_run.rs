//! `primacy.v1.DryRuns`: what a request would do.
//!
//! The problem: a second set of checks would soon differ from the first. The idea: a dry run takes the way of the real
//! request. Where that would commit, the trail tries the command on a copy of the state, and ends the request with the
//! refusal [`FORESEEN`]. This service turns that into its answer.

use super::nodes;
use crate::router::at_leader;
use crate::trail::{FORESEEN, Requester};
use crate::{Api, refuse};
use primacy_consensus::NodeChange;
use primacy_core::{AccessRole, Execution, NodeId, Scope};
use primacy_wire::v1::dry_run_request::Request as Change;
use primacy_wire::v1::dry_runs_client::DryRunsClient;
use primacy_wire::v1::dry_runs_server::DryRuns;
use primacy_wire::{Refusal, WireError, v1};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The name in the audit trail, which has the requests that lack a role.
pub(crate) const DRY_RUN: &str = "dry run";

/// The service.
pub(crate) struct DryRunService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl DryRuns for DryRunService {
    async fn dry_run(
        &self,
        request: Request<v1::DryRunRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        // Each node takes its own snapshots, also without a leader.
        if let Some(change @ Change::Snapshot(_)) = request.get_ref().request.clone() {
            let requester = Requester::of(request.metadata(), "unknown");
            return self.0.dry_run(requester, change).await.map(Response::new);
        }
        at_leader!(self, request, DryRunsClient::dry_run, async |message: v1::DryRunRequest, metadata| {
            let change = message.request.ok_or_else(|| WireError::missing("request"))?;
            self.0.dry_run(Requester::of(metadata, "unknown"), change).await
        })
    }
}

impl Api {
    async fn dry_run(
        self: &Arc<Self>,
        requester: Requester,
        change: Change,
    ) -> Result<v1::ChangeResponse, Status> {
        let requester = Requester { execution: Execution::DryRun, ..requester };
        let line = match Box::pin(self.run_until_commit(requester, change)).await {
            Ok(line) => line,
            Err(status) => match Refusal::from_status(&status) {
                Some(Refusal::Rule { code, message }) if code == FORESEEN => Some(message),
                Some(_) | None => return Err(status),
            },
        };
        Ok(v1::ChangeResponse { lines: line.into_iter().collect() })
    }

    /// Returns nothing for a request that has nothing to change.
    async fn run_until_commit(
        self: &Arc<Self>,
        requester: Requester,
        change: Change,
    ) -> Result<Option<String>, Status> {
        let (caller, within) = (requester.caller.clone(), requester.within);
        let permit_admin = || self.guard.permit(&caller, AccessRole::Admin, Scope::Cluster, DRY_RUN);
        let change = match change {
            Change::Pause(request) => return self.pause(requester, request).await.map(|_| None),
            Change::Resume(request) => return self.resume(requester, request).await.map(|_| None),
            Change::Approve(request) => return self.approve(&requester, &request).await.map(|_| None),
            Change::Settings(request) => {
                let request = v1::ChangeSettingsRequest { dry_run: false, ..request };
                return Ok(self.change_settings(&requester, request).await.map(|_| None)?);
            }
            Change::StartRestore(request) => {
                let same = self.start_restore(&requester, request).await?;
                return Ok(Some(format!("would follow restore {}, which is the same", same.id)));
            }
            Change::CancelRestore(request) => {
                let group = refuse::name(&request.group, "group")?;
                return Ok(self.cancel_restore(&requester, group).await.map(|_| None)?);
            }
            Change::Snapshot(_) => {
                permit_admin()?;
                return Ok(Some("would take a snapshot, and purge the log that it covers".to_owned()));
            }
            Change::AddNode(v1::AddNodeRequest { id, site, address }) => {
                NodeChange::Add(nodes::peer(NodeId(id), refuse::name(&site, "site")?, &address)?)
            }
            Change::PromoteNode(request) => NodeChange::Promote(NodeId(request.id)),
            Change::RemoveNode(request) => NodeChange::Remove(NodeId(request.id)),
            Change::Transfer(request) => NodeChange::Transfer(request.to.map(NodeId)),
        };
        permit_admin()?;
        self.foresee_nodes(change, within).await
    }
}
