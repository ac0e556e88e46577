//! `primacy.v1.Access`: roles, approvals and the audit trail.

use crate::caller::Caller;
use crate::router::{UNARY_WITHIN, at_leader};
use crate::trail::Requester;
use crate::{Api, refuse};
use primacy_core::{AccessRole, Approval, Scope, State};
use primacy_runtime::wall;
use primacy_wire::v1;
use primacy_wire::v1::access_client::AccessClient;
use primacy_wire::v1::access_server::Access;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The service.
pub(crate) struct AccessService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl Access for AccessService {
    async fn get_settings(
        &self,
        request: Request<v1::GetSettingsRequest>,
    ) -> Result<Response<v1::GetSettingsResponse>, Status> {
        at_leader!(self, request, AccessClient::get_settings, async |_, metadata| {
            self.0
                .consensus
                .linearizable(refuse::deadline(metadata, UNARY_WITHIN))
                .await
                .map_err(refuse::read)?;
            Ok(self.0.consensus.read(|state| settings(state, &Caller::of(metadata))))
        })
    }

    async fn change_settings(
        &self,
        request: Request<v1::ChangeSettingsRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        at_leader!(
            self,
            request,
            AccessClient::change_settings,
            async |message: v1::ChangeSettingsRequest, metadata| {
                let requester = Requester::of(metadata, &message.requested_by);
                Ok(v1::ChangeResponse { lines: self.0.change_settings(&requester, message).await? })
            }
        )
    }

    async fn approve(
        &self,
        request: Request<v1::ApproveRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        at_leader!(self, request, AccessClient::approve, async |message, metadata| {
            Ok(v1::ChangeResponse {
                lines: self.0.approve(&Requester::of(metadata, "unknown"), &message).await?,
            })
        })
    }

    async fn audit(&self, request: Request<v1::AuditRequest>) -> Result<Response<v1::AuditResponse>, Status> {
        if request.get_ref().local {
            return Ok(Response::new(self.0.audit_page(request.get_ref()).await?));
        }
        at_leader!(self, request, AccessClient::audit, async |message: v1::AuditRequest, metadata| {
            self.0
                .consensus
                .linearizable(refuse::deadline(metadata, UNARY_WITHIN))
                .await
                .map_err(refuse::read)?;
            Ok(self.0.audit_page(&message).await?)
        })
    }
}

pub(crate) fn settings(state: &State, caller: &Caller) -> v1::GetSettingsResponse {
    let (sees_all, name) = (caller.may(state, AccessRole::Viewer, Scope::Cluster), caller.name(""));
    let mut settings = v1::Settings::from(&state.admin.settings);
    settings.grants.retain(|grant| sees_all || grant.identity == name);
    settings.tokens.retain(|token| sees_all || name.strip_prefix("token:") == Some(&token.name));
    settings.tokens.iter_mut().for_each(|token| token.hash.clear());
    let is_shown = |approval: &&Approval| {
        let sees_groups = !approval.groups.is_empty()
            && approval.groups.iter().all(|group| caller.sees(state, group.as_str()));
        approval.ends_at > wall() && (sees_all || sees_groups)
    };
    let approvals = state.admin.approvals.values().filter(is_shown);
    v1::GetSettingsResponse {
        settings: Some(settings),
        approvals: approvals.map(|approval| v1::Approval { request: vec![], ..approval.into() }).collect(),
        caller: caller.identity.as_ref().map(ToString::to_string),
    }
}
