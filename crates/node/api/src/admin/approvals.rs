//! Requests that wait for a second person.
//!
//! The request is kept in the replicated state, with the effect that the second person is shown. Its approval carries it
//! out in the name of its author, with all checks anew, and only if that effect is the same. The entry of the log that
//! has the effect also ends the wait, so an approval is used once.

use super::transition;
use super::turn::Turn;
use crate::caller::Caller;
use crate::trail::{FORESEEN, Operation, Requester, Trail};
use crate::{Api, refuse};
use futures::StreamExt;
use primacy_core::state::findings::Rule;
use primacy_core::{AccessRole, ActOutcome, AdminCommand, Approval, AuditAction, Identity};
use primacy_rules::decide::approval::{self, Effect};
use primacy_runtime::{random_u64, wall};
use primacy_wire::v1::transition_progress::News;
use primacy_wire::v1::waiting_request::Request;
use primacy_wire::{Refusal, WireError, v1};
use prost::Message;
use std::sync::Arc;
use tonic::Status;

/// A request that needs a second person.
pub(super) struct ProtectedRequest {
    pub(super) request: Change,
    /// What the request would do now.
    pub(super) effect: Effect,
    /// The role that the second person needs.
    pub(super) role: AccessRole,
    /// The epoch of the primary that a failover replaces, or 0.
    pub(super) epoch: u64,
}

/// What waits. A new variant of [`Request`] would break the programs that match it.
pub(super) enum Change {
    Restore(v1::StartRestoreRequest),
    Other(Request),
}

impl Api {
    /// Returns the operation if a second person has approved this very effect, or if the caller names an emergency.
    /// Otherwise stores the request until its approval, and refuses it for now. The answer holds during the turn.
    pub(super) async fn require_approval(
        &self,
        turn: &Turn<'_>,
        requester: &Requester,
        operation: Operation,
        mut protected: ProtectedRequest,
    ) -> Result<Operation, Refusal> {
        let operation = Operation { term: Some(turn.term), ..operation };
        if let Some(reason) = requester.caller.emergency.clone().filter(|reason| !reason.trim().is_empty()) {
            self.guard.permit_all(&requester.caller, AccessRole::Admin, &operation.groups, "emergency")?;
            return Ok(Operation { emergency: Some(reason), ..operation });
        }
        let Some(author) = requester.caller.identity.clone() else {
            let message = "a second person must approve it, and that needs proven identities; use a certificate, or --emergency REASON";
            return Err(Refusal::rule(Rule::ApprovalRequired.word(), message));
        };
        let person = self.consensus.read(|state| approval::first_person(&state.admin.settings, &author));
        let person = person.map_err(|refusal| self.trail.refused(requester, &operation, refusal.into()))?;
        protected.effect = protected.effect.by(&person);
        if let Some((id, second)) = &requester.approved {
            return self.use_approval(requester, operation, &protected.effect, id, second).await;
        }
        if requester.execution.is_dry() {
            let (role, what) = (protected.role.word(), operation.words());
            return Err(Refusal::rule(
                FORESEEN,
                format!("would wait for a second {role} to approve: {what}"),
            ));
        }
        let Approval { id, role, ends_at, .. } = self.store(requester, operation, protected, author).await?;
        let role = role.word();
        let message = format!(
            "it waits until {ends_at} for a second {role}, who carries it out by: primacy approve {id}"
        );
        Err(Refusal::rule(Rule::ApprovalRequired.word(), message))
    }

    /// Ends a request whose effect has changed. Its author has not seen the new effect either, so both must act again.
    async fn use_approval(
        &self,
        requester: &Requester,
        operation: Operation,
        effect: &Effect,
        id: &str,
        second: &Identity,
    ) -> Result<Operation, Refusal> {
        let approval = self.waiting(id)?;
        let second = Caller { identity: Some(second.clone()), ..Caller::default() };
        self.guard.permit_all(&second, approval.role, &approval.groups, "approve")?;
        let shown = decoded(&approval)?;
        if effect.is_covered_by(&shown.effect, shown.loss_max) {
            return Ok(operation);
        }
        let now = match operation.detail.as_str() {
            "" => "it would change nothing now".to_owned(),
            detail if approval.detail.starts_with(detail) => {
                "the group or its members have changed".to_owned()
            }
            detail => format!("it would now do this: {detail}"),
        };
        let detail = format!("the effect of request {id} is no longer the one that was shown; {now}");
        let message = format!("{detail}; nothing was changed, and {} must request it again", requester.by);
        if !requester.execution.is_dry() {
            let operation = Operation { detail, groups: approval.groups, ..operation };
            self.trail.audit(requester, &operation, ActOutcome::Refused, None).await?;
        }
        Err(Refusal::rule("effect_changed", message))
    }

    /// Stores a request, unless the same one waits already.
    async fn store(
        &self,
        requester: &Requester,
        operation: Operation,
        ProtectedRequest { request, effect, role, epoch }: ProtectedRequest,
        requested_by: Identity,
    ) -> Result<Approval, Refusal> {
        let at = wall();
        let (request, restore) = match request {
            Change::Restore(restore) => (None, Some(restore)),
            Change::Other(request) => (Some(request), None),
        };
        let own: Vec<Approval> = self.consensus.read(|state| {
            let waiting = state.admin.approvals.values();
            waiting.filter(|a| a.ends_at > at && a.requested_by == requested_by).cloned().collect()
        });
        let is_same = |known: v1::WaitingRequest| {
            known.request == request && effect.is_covered_by(&known.effect, known.loss_max)
        };
        if let Some(same) = own.into_iter().find(|approval| decoded(approval).is_ok_and(is_same)) {
            return Ok(same);
        }
        let covered = effect.loss_covered().filter(|covered| Some(*covered) != effect.loss);
        let covered = covered.map_or_default(|covered| format!(" (the approval holds up to: {covered})"));
        let (id, detail) = (format!("{:08x}", random_u64() as u32), format!("{}{covered}", operation.detail));
        let operation = Operation { detail: format!("request {id}: {detail}"), ..operation };
        let waiting = v1::WaitingRequest {
            request,
            restore,
            epoch,
            loss_max: effect.loss_max(),
            effect: effect.digest,
        };
        let approval = Approval {
            id,
            requested_by,
            action: operation.action.to_owned(),
            detail,
            role,
            groups: operation.groups.clone(),
            request: waiting.encode_to_vec(),
            ends_at: at.after(approval::WAITS_FOR),
        };
        let command = AdminCommand::AwaitApproval { approval: approval.clone(), at }.into();
        self.trail.audit(requester, &operation, ActOutcome::Waiting, Some(command)).await?;
        Ok(approval)
    }

    fn waiting(&self, id: &str) -> Result<Approval, Refusal> {
        let approval = self.consensus.read(|state| state.admin.approvals.get(id).cloned());
        approval.filter(|approval| approval.ends_at > wall()).ok_or_else(|| Refusal::NotFound {
            code: "unknown_request".to_owned(),
            message: format!("no request {id:?} waits; `primacy approve` lists those that do"),
        })
    }

    /// Carries out a request that waits, or rejects it.
    pub(super) async fn approve(
        self: &Arc<Self>,
        requester: &Requester,
        answer: &v1::ApproveRequest,
    ) -> Result<Vec<String>, Status> {
        self.consensus.linearizable(requester.within).await.map_err(refuse::read)?;
        let approval = self.waiting(&answer.id)?;
        let told = format!(
            "request {} of {}: {} {}",
            approval.id, approval.requested_by, approval.action, approval.detail
        );
        let action = if answer.reject { AuditAction::Reject.word() } else { "approve" };
        let detail =
            answer.reason.as_ref().map_or_else(|| told.clone(), |reason| format!("{reason} ({told})"));
        let operation = Operation::new(action, approval.groups.clone(), detail);
        self.guard.permit_all(&requester.caller, approval.role, &approval.groups, operation.action)?;
        if answer.reject {
            let command = Trail::rejection(requester, &operation, &approval.id);
            self.trail.end_dry_run(requester, &operation, std::slice::from_ref(&command))?;
            self.consensus.propose(command, requester.within).await.map_err(refuse::propose)?;
            return Ok(vec![format!("rejected {told}")]);
        }
        let by = requester.caller.identity.as_ref();
        let second =
            self.consensus.read(|state| approval::second_person(&state.admin.settings, &approval, by));
        let second = second.map_err(|refusal| self.trail.refused(requester, &operation, refusal.into()))?;
        if answer.reason.is_some() && !requester.execution.is_dry() {
            // The entry of the effect has only the reason of the author.
            self.trail.audit(requester, &operation, ActOutcome::Begun, None).await?;
        }
        let caller = Caller { identity: Some(approval.requested_by.clone()), ..Caller::default() };
        let requester = Requester {
            by: caller.name(""),
            caller,
            approved: Some((approval.id.clone(), second)),
            within: requester.within,
            seen: None,
            execution: requester.execution,
        };
        let result = self.carry_out(requester, &approval).await?;
        Ok([format!("approved {told}")].into_iter().chain(result).collect())
    }

    /// Says beforehand whether this caller is no second person, or whether the request is outdated. Records nothing.
    pub(crate) fn check_approval(&self, caller: &Caller, id: &str) -> Result<(), Refusal> {
        let approval = self.waiting(id)?;
        let waiting = decoded(&approval)?;
        if let Some(Request::Failover(request)) = &waiting.request {
            self.check_same_primary(&request.group, waiting.epoch)?;
        }
        self.consensus.read(|state| {
            approval::second_person(&state.admin.settings, &approval, caller.identity.as_ref())
        })?;
        Ok(())
    }

    fn check_same_primary(&self, group: &str, epoch: u64) -> Result<(), Refusal> {
        let primary = self.consensus.read(|state| state.groups.get(&group.parse().ok()?)?.primary.clone());
        if primary.map_or(0, |primary| primary.epoch.0) == epoch {
            return Ok(());
        }
        let message = format!("{group} has had another primary since the request; reject it, and ask anew");
        Err(Refusal::rule(Rule::StaleEpoch.word(), message))
    }

    async fn carry_out(
        self: &Arc<Self>,
        requester: Requester,
        approval: &Approval,
    ) -> Result<Vec<String>, Status> {
        let waiting = decoded(approval)?;
        if let Some(request) = waiting.restore {
            let started = self.start_restore(&requester, request).await?;
            let (id, group) = (started.id, started.request.group);
            return Ok(vec![format!("restore {id} has started; primacy history {group} shows how it ends")]);
        }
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
                self.check_same_primary(&group, waiting.epoch)?;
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

fn decoded(approval: &Approval) -> Result<v1::WaitingRequest, WireError> {
    v1::WaitingRequest::decode(&*approval.request).map_err(|e| WireError::new("request", e.to_string()))
}
