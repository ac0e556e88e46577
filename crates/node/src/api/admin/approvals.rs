//! Requests that wait for a second person.
//!
//! The request is kept in the replicated state. Its approval carries it out in the name of its author, with all checks
//! anew. The entry of the log that has its effect also ends the wait, so an approval is used once.

use super::transition;
use crate::api::caller::Caller;
use crate::api::trail::{Operation, Requester, Trail};
use crate::api::{Api, refuse};
use futures::StreamExt;
use primacy_core::{AccessRole, ActOutcome, AdminCommand, Approval, approval};
use primacy_runtime::{random_u64, wall};
use primacy_wire::v1::transition_progress::News;
use primacy_wire::v1::waiting_request::Request;
use primacy_wire::{Refusal, WireError, v1};
use prost::Message;
use std::sync::Arc;
use tonic::Status;

impl Api {
    /// Returns the operation if a second person has approved it, or if the caller names an emergency. Otherwise stores
    /// the request until its approval, and refuses it for now.
    /// `epoch` is that of the primary which a failover replaces.
    pub(super) async fn require_approval(
        &self,
        requester: &Requester,
        operation: Operation,
        role: AccessRole,
        request: Request,
        epoch: u64,
    ) -> Result<Operation, Refusal> {
        if requester.approved.is_some() {
            return Ok(operation);
        }
        if let Some(reason) = requester.caller.emergency.clone().filter(|reason| !reason.trim().is_empty()) {
            self.guard.permit_all(&requester.caller, AccessRole::Admin, &operation.groups, "emergency")?;
            return Ok(Operation { emergency: Some(reason), ..operation });
        }
        let Some(requested_by) = requester.caller.identity.clone() else {
            let message = "a second person must approve it, and that needs proven identities; use a certificate, or --emergency REASON";
            return Err(Refusal::rule("approval_required", message));
        };
        let (at, request) = (wall(), v1::WaitingRequest { request: Some(request), epoch }.encode_to_vec());
        let same = self.consensus.read(|state| {
            let mut waiting = state.admin.approvals.values();
            waiting
                .find(|a| a.ends_at > at && a.requested_by == requested_by && a.request == request)
                .cloned()
        });
        let approval = if let Some(same) = same {
            same
        } else {
            let (id, ends_at) = (format!("{:08x}", random_u64() as u32), at.after(approval::WAITS_FOR));
            let (action, detail, groups) =
                (operation.action.to_owned(), operation.detail.clone(), operation.groups.clone());
            let operation = Operation { detail: format!("request {id}: {detail}"), ..operation };
            let approval = Approval { id, requested_by, action, detail, role, groups, request, ends_at };
            let effect = AdminCommand::AwaitApproval { approval: approval.clone(), at }.into();
            self.trail.audit(requester, &operation, ActOutcome::Waiting, Some(effect)).await?;
            approval
        };
        let (id, role, ends_at) = (approval.id, role.word(), approval.ends_at);
        let message = format!(
            "it waits until {ends_at} for a second {role}, who carries it out by: primacy approve {id}"
        );
        Err(Refusal::rule("approval_required", message))
    }

    /// Carries out a request that waits, or rejects it.
    pub(super) async fn approve(
        self: &Arc<Self>,
        requester: &Requester,
        answer: &v1::ApproveRequest,
    ) -> Result<Vec<String>, Status> {
        self.consensus.linearizable(requester.within).await.map_err(refuse::read)?;
        let approval = self.consensus.read(|state| state.admin.approvals.get(&answer.id).cloned());
        let Some(approval) = approval.filter(|approval| approval.ends_at > wall()) else {
            let message = format!("no request {:?} waits; `primacy approve` lists those that do", answer.id);
            return Err(Refusal::NotFound { code: "unknown_request".to_owned(), message }.into());
        };
        let told = format!(
            "request {} of {}: {} {}",
            approval.id, approval.requested_by, approval.action, approval.detail
        );
        let operation =
            Operation::new(if answer.reject { "reject" } else { "approve" }, approval.groups.clone(), &told);
        self.guard.permit_all(&requester.caller, approval.role, &approval.groups, operation.action)?;
        if answer.reject {
            let command = Trail::rejection(requester, &operation, &approval.id);
            self.consensus.propose(command, requester.within).await.map_err(refuse::propose)?;
            return Ok(vec![format!("rejected {told}")]);
        }
        let by = requester.caller.identity.as_ref();
        let second =
            self.consensus.read(|state| approval::second_person(&state.admin.settings, &approval, by));
        let second = second.map_err(|refusal| self.trail.refused(requester, &operation, refusal.into()))?;
        let caller = Caller { identity: Some(approval.requested_by.clone()), ..Caller::default() };
        let requester = Requester {
            by: caller.name(""),
            caller,
            approved: Some((approval.id.clone(), second)),
            within: requester.within,
        };
        let result = self.carry_out(requester, &approval).await?;
        Ok([format!("approved {told}")].into_iter().chain(result).collect())
    }

    async fn carry_out(
        self: &Arc<Self>,
        requester: Requester,
        approval: &Approval,
    ) -> Result<Vec<String>, Status> {
        let waiting = v1::WaitingRequest::decode(&*approval.request)
            .map_err(|e| WireError::new("request", e.to_string()))?;
        match waiting.request.ok_or_else(|| WireError::missing("request"))? {
            Request::Settings(request) => Ok(self.change_settings(&requester, request).await?),
            Request::Apply(request) => match self.apply_groups(&requester, request).await?.problems.pop() {
                Some(v1::Problem { key, reason, remedy }) => {
                    Err(Refusal::Invalid { field: key, reason, remedy }.into())
                }
                None => Ok(vec![]),
            },
            Request::Failover(request) => {
                let group = request.group.clone();
                let primary =
                    self.consensus.read(|state| state.groups.get(&group.parse().ok()?)?.primary.clone());
                if primary.map_or(0, |primary| primary.epoch.0) != waiting.epoch {
                    let message =
                        format!("{group} has had another primary since the request; reject it, and ask anew");
                    return Err(Refusal::rule("stale_epoch", message).into());
                }
                let mut progress = transition::failover(self, requester, request)?;
                while let Some(next) = progress.next().await {
                    if let Some(News::Started(t)) = next?.news {
                        return Ok(vec![format!(
                            "transition {} to {} has started; primacy history {group} shows how it ends",
                            t.epoch, t.to
                        )]);
                    }
                }
                Err(Refusal::OutcomeUnknown {
                    message: format!("`primacy history {group}` shows whether it has started"),
                }
                .into())
            }
        }
    }
}
