//! `primacy.v1.Admin`: the service for operators. The leader makes all changes. Any node takes a request and
//! forwards it to the leader, once.

mod access;
mod apply;
mod approvals;
mod assessed;
mod budgets;
mod diff;
mod dry_run;
mod gate_clients;
mod members;
mod nodes;
mod periods;
mod replaced_members;
mod restore;
mod settings;
mod shared_clusters;
mod shared_login;
mod status;
mod transition;
mod turn;
mod users;

pub(super) use access::{AccessService, settings};
pub(super) use dry_run::{DRY_RUN, DryRunService};
pub(super) use restore::{RestoreReports, RestoreService, keep_restores};
pub(super) use turn::Turns;

use super::caller::Caller;
use super::router::{Route, UNARY_WITHIN, at_leader};
use super::trail::{Operation, Requester};
use super::{Api, refuse};
use futures::StreamExt;
use futures::stream::BoxStream;
use primacy_consensus::CommitResult;
use primacy_core::{AccessRole, ActOutcome, Command, Group, GroupName, NodeId, Scope, SiteName, State};
use primacy_node::Channel;
use primacy_runtime::wall;
use primacy_wire::v1::admin_client::AdminClient;
use primacy_wire::v1::admin_server::Admin;
use primacy_wire::{Refusal, v1};
use std::sync::Arc;
use std::time::Duration;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

/// The service.
pub(crate) struct AdminService(pub(crate) Arc<Api>);

type Progress = BoxStream<'static, Result<v1::TransitionProgress, Status>>;

/// `at_leader` for streams of progress.
macro_rules! streamed_at_leader {
    ($self:ident, $request:ident, $method:ident, $here:expr) => {{
        let (metadata, _, message) = $request.into_parts();
        match $self.0.router.route(&metadata)? {
            Route::Leader(channel) => {
                let call = |channel, request| async move {
                    let client = AdminClient::new(channel);
                    client.max_decoding_message_size(primacy_wire::ANSWER_BYTES_MAX).$method(request).await
                };
                let answer = $self.0.router.ask_leader(channel, &metadata, message, call).await?;
                let passed_on = answer.into_inner().map(|item| item.map_err(super::router::named));
                Ok(Response::new(passed_on.boxed()))
            }
            Route::Here => {
                let requester =
                    Requester::of(&metadata, &message.requested_by).having_seen(message.seen_epoch);
                let stream: Progress = $here(&$self.0, requester, message)?;
                Ok(Response::new(stream))
            }
        }
    }};
}

#[tonic::async_trait]
impl Admin for AdminService {
    type SwitchoverStream = Progress;
    type FailoverStream = Progress;

    async fn apply_groups(
        &self,
        request: Request<v1::ApplyGroupsRequest>,
    ) -> Result<Response<v1::ApplyGroupsResponse>, Status> {
        at_leader!(
            self,
            request,
            AdminClient::apply_groups,
            async |message: v1::ApplyGroupsRequest, metadata| {
                self.0.apply_groups(&Requester::of(metadata, &message.requested_by), message).await
            }
        )
    }

    async fn switchover(
        &self,
        request: Request<v1::SwitchoverRequest>,
    ) -> Result<Response<Self::SwitchoverStream>, Status> {
        streamed_at_leader!(self, request, switchover, transition::switchover)
    }

    async fn failover(
        &self,
        request: Request<v1::FailoverRequest>,
    ) -> Result<Response<Self::FailoverStream>, Status> {
        streamed_at_leader!(self, request, failover, transition::failover)
    }

    async fn pause(
        &self,
        request: Request<v1::PauseRequest>,
    ) -> Result<Response<v1::RevisionResponse>, Status> {
        at_leader!(self, request, AdminClient::pause, async |message: v1::PauseRequest, metadata| {
            self.0.pause(Requester::of(metadata, &message.requested_by), message).await
        })
    }

    async fn resume(
        &self,
        request: Request<v1::ResumeRequest>,
    ) -> Result<Response<v1::RevisionResponse>, Status> {
        at_leader!(self, request, AdminClient::resume, async |message: v1::ResumeRequest, metadata| {
            self.0.resume(Requester::of(metadata, &message.requested_by), message).await
        })
    }

    async fn copy_users(
        &self,
        request: Request<v1::CopyUsersRequest>,
    ) -> Result<Response<v1::CopyUsersResponse>, Status> {
        at_leader!(self, request, AdminClient::copy_users, async |message: v1::CopyUsersRequest, metadata| {
            self.0.copy_users(&Requester::of(metadata, &message.requested_by), message).await
        })
    }

    async fn history(
        &self,
        request: Request<v1::HistoryRequest>,
    ) -> Result<Response<v1::HistoryResponse>, Status> {
        let group: GroupName = refuse::name(&request.get_ref().group, "group")?;
        self.0.guard.permit(
            &Caller::of(request.metadata()),
            AccessRole::Viewer,
            Scope::Group(&group),
            "history",
        )?;
        at_leader!(self, request, AdminClient::history, async |message: v1::HistoryRequest, metadata| {
            self.0
                .consensus
                .linearizable(refuse::deadline(metadata, UNARY_WITHIN))
                .await
                .map_err(refuse::read)?;
            let found = self.0.consensus.read(|state| history(state, &group, message.last as usize));
            let mut found = found.ok_or_else(|| Status::from(refuse::unknown_group(&group)))?;
            let at = primacy_runtime::now();
            found.mirrors = self.0.with_view(at, |view| periods::histories(view, &group, at));
            Ok(found)
        })
    }

    async fn clients(
        &self,
        request: Request<v1::ClientsRequest>,
    ) -> Result<Response<v1::ClientsResponse>, Status> {
        let (metadata, _, message) = request.into_parts();
        let group: GroupName = refuse::name(&message.group, "group")?;
        self.0.guard.permit(&Caller::of(&metadata), AccessRole::Viewer, Scope::Group(&group), "clients")?;
        let within = refuse::deadline(&metadata, UNARY_WITHIN);
        Ok(Response::new(self.0.gate_clients(&group, &message, within).await?))
    }

    async fn status(
        &self,
        request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        let (metadata, _, message) = request.into_parts();
        let group = message.group.as_ref().map(|g| refuse::name::<GroupName>(g, "group")).transpose()?;
        let caller = Caller::of(&metadata);
        group.iter().try_for_each(|group| {
            self.0.guard.permit(&caller, AccessRole::Viewer, Scope::Group(group), "status")
        })?;
        let call = |mut client: AdminClient<Channel>, request| async move { client.status(request).await };
        let mut status = if let Some(answer) = self.0.router.ask_leader_first(&metadata, message, call).await
        {
            answer?.into_inner()
        } else {
            // Without a leader, this node answers with what it knows and sees itself, and says that there is no
            // leader.
            self.0.belongs()?;
            self.0.wait_for_first_reports().await;
            self.0.status(group.as_ref())?
        };
        self.0.consensus.read(|state| {
            status.groups.retain(|group| {
                group.summary.as_ref().is_some_and(|summary| caller.sees(state, &summary.group))
            });
        });
        Ok(Response::new(status))
    }

    async fn cluster_status(
        &self,
        request: Request<v1::ClusterStatusRequest>,
    ) -> Result<Response<v1::ClusterStatusResponse>, Status> {
        let (metadata, _, message) = request.into_parts();
        let call =
            |mut client: AdminClient<Channel>, request| async move { client.cluster_status(request).await };
        if let Some(answer) = self.0.router.ask_leader_first(&metadata, message, call).await {
            return answer;
        }
        self.0.belongs()?;
        self.0.wait_for_first_reports().await;
        Ok(Response::new(self.0.cluster_status()))
    }

    async fn add_node(
        &self,
        request: Request<v1::AddNodeRequest>,
    ) -> Result<Response<v1::ClusterStatusResponse>, Status> {
        at_leader!(self, request, AdminClient::add_node, async |message: v1::AddNodeRequest, metadata| {
            let site: SiteName = refuse::name(&message.site, "site")?;
            let detail = format!("n{} at {} ({site})", message.id, message.address);
            let change = |within| self.0.add_node(NodeId(message.id), site, message.address, within);
            self.0.change_nodes(metadata, Operation::new("cluster add", vec![], detail), change).await
        })
    }

    async fn promote_node(
        &self,
        request: Request<v1::PromoteNodeRequest>,
    ) -> Result<Response<v1::ClusterStatusResponse>, Status> {
        at_leader!(
            self,
            request,
            AdminClient::promote_node,
            async |message: v1::PromoteNodeRequest, metadata| {
                let operation = Operation::new("cluster promote", vec![], format!("n{}", message.id));
                self.0
                    .change_nodes(metadata, operation, |within| {
                        self.0.promote_node(NodeId(message.id), within)
                    })
                    .await
            }
        )
    }

    async fn remove_node(
        &self,
        request: Request<v1::RemoveNodeRequest>,
    ) -> Result<Response<v1::ClusterStatusResponse>, Status> {
        at_leader!(
            self,
            request,
            AdminClient::remove_node,
            async |message: v1::RemoveNodeRequest, metadata| {
                let operation = Operation::new("cluster remove", vec![], format!("n{}", message.id));
                self.0
                    .change_nodes(metadata, operation, |within| {
                        self.0.remove_node(NodeId(message.id), within)
                    })
                    .await
            }
        )
    }

    async fn transfer_leadership(
        &self,
        request: Request<v1::TransferLeadershipRequest>,
    ) -> Result<Response<v1::ClusterStatusResponse>, Status> {
        at_leader!(
            self,
            request,
            AdminClient::transfer_leadership,
            async |message: v1::TransferLeadershipRequest, metadata| {
                let operation = Operation::new(
                    "cluster transfer",
                    vec![],
                    message.to.map_or_default(|to| format!("to n{to}")),
                );
                self.0
                    .change_nodes(metadata, operation, |within| {
                        self.0.transfer(message.to.map(NodeId), within)
                    })
                    .await
            }
        )
    }

    async fn snapshot(
        &self,
        request: Request<v1::SnapshotRequest>,
    ) -> Result<Response<v1::SnapshotResponse>, Status> {
        let within = refuse::deadline(request.metadata(), UNARY_WITHIN);
        Ok(Response::new(self.0.snapshot(within).await?))
    }
}

impl Api {
    async fn pause(
        &self,
        requester: Requester,
        message: v1::PauseRequest,
    ) -> Result<v1::RevisionResponse, Status> {
        let group: GroupName = refuse::name(&message.group, "group")?;
        let (requester, reason) = (requester.having_seen(message.seen_epoch), message.reason);
        let (by, operation) = (
            requester.by.clone(),
            Operation::new("pause", vec![group.clone()], reason.clone().unwrap_or_default()),
        );
        let command =
            Command::Pause { group: group.clone(), by: by.clone(), reason: reason.clone(), at: wall() };
        let committed =
            self.operate_unless(|group| group.paused.is_some(), &requester, &operation, command).await?;
        let already = self.consensus.read(|state| {
            let group = state.groups.get(&group).filter(|_| committed.events.is_empty())?;
            // The client may have sent the same request before and lost the answer.
            let is_this = group.paused.as_ref().is_some_and(|p| p.by == by && p.reason == reason);
            group.paused.as_ref().map(ToString::to_string).filter(|_| !is_this)
        });
        Ok(v1::RevisionResponse { revision: committed.revision.0, already })
    }

    async fn resume(
        &self,
        requester: Requester,
        message: v1::ResumeRequest,
    ) -> Result<v1::RevisionResponse, Status> {
        let group: GroupName = refuse::name(&message.group, "group")?;
        let (requester, operation) = (
            requester.having_seen(message.seen_epoch),
            Operation::new("resume", vec![group.clone()], message.reason.unwrap_or_default()),
        );
        let committed = self
            .operate_unless(
                |group| group.paused.is_none(),
                &requester,
                &operation,
                Command::Resume { group, by: requester.by.clone(), at: wall() },
            )
            .await?;
        let already = committed.events.is_empty().then(|| "not paused".to_owned());
        Ok(v1::RevisionResponse { revision: committed.revision.0, already })
    }

    /// Refuses an operation on a group that has changed since the requester saw it.
    pub(super) fn check_seen(&self, requester: &Requester, operation: &Operation) -> Result<(), Refusal> {
        self.consensus
            .read(|state| {
                primacy_rules::decide::check::unchanged_since(state, &operation.groups, requester.seen)
            })
            .map_err(|refusal| self.trail.refused(requester, operation, refusal.into()))
    }

    /// Commits the command of an operator.
    async fn operate(
        &self,
        requester: &Requester,
        operation: &Operation,
        command: Command,
    ) -> Result<CommitResult, Refusal> {
        self.guard.permit_all(
            &requester.caller,
            AccessRole::Operator,
            &operation.groups,
            operation.action,
        )?;
        self.check_seen(requester, operation)?;
        self.trail
            .commit(requester, operation, command)
            .await
            .map_err(|refusal| self.trail.refused(requester, operation, refusal))
    }

    /// As `operate`. If the group is as wanted already, commits only an entry that says so.
    async fn operate_unless(
        &self,
        is_as_wanted: fn(&Group) -> bool,
        requester: &Requester,
        operation: &Operation,
        command: Command,
    ) -> Result<CommitResult, Refusal> {
        self.guard.permit_all(
            &requester.caller,
            AccessRole::Operator,
            &operation.groups,
            operation.action,
        )?;
        // The state must be the newest. Only a leader without its lease needs a round trip for that.
        if self.consensus.lease().await.is_err() {
            self.consensus.linearizable(requester.within).await.map_err(refuse::read)?;
        }
        let is_needless = self.consensus.read(|state| {
            state.admin.since.is_some()
                && operation.groups.iter().all(|name| state.groups.get(name).is_some_and(is_as_wanted))
        });
        if !is_needless {
            return self.operate(requester, operation, command).await;
        }
        self.check_seen(requester, operation)?;
        if requester.execution.is_dry() {
            return Ok(CommitResult {
                revision: self.consensus.read(|state| state.revision),
                events: vec![],
            });
        }
        self.trail.audit(requester, &operation.without_effect(), ActOutcome::Done, None).await
    }

    /// The entry in the audit trail comes first, because this node may no longer lead after the change.
    async fn change_nodes<F>(
        &self,
        metadata: &MetadataMap,
        operation: Operation,
        change: impl FnOnce(Duration) -> F,
    ) -> Result<v1::ClusterStatusResponse, Status>
    where
        F: Future<Output = Result<v1::ClusterStatusResponse, Status>>,
    {
        let requester = Requester::of(metadata, "unknown");
        self.trail.begin(requester.within).await?;
        self.trail.audit(&requester, &operation, ActOutcome::Begun, None).await?;
        let changed = change(requester.within).await;
        changed.inspect_err(|status| {
            if let Some(
                refusal @ (Refusal::Rule { .. } | Refusal::Invalid { .. } | Refusal::NotFound { .. }),
            ) = Refusal::from_status(status)
            {
                self.trail.note_failure(&requester, operation, &refusal);
            }
        })
    }

    /// Refuses if this node was removed, or not added yet: its copy of the state is outdated.
    fn belongs(&self) -> Result<(), Refusal> {
        if self.consensus.membership().nodes.contains_key(&self.config.node.id) {
            return Ok(());
        }
        let outside = || {
            format!(
                "{} is no node of the cluster: not added yet, or removed; ask another",
                self.config.node.id
            )
        };
        Err(Refusal::Unavailable { message: self.consensus.waiting().unwrap_or_else(outside) })
    }
}

pub(super) fn history(state: &State, name: &GroupName, last: usize) -> Option<v1::HistoryResponse> {
    let group = state.groups.get(name)?;
    let all: Vec<v1::Transition> = group.transitions_as_they_stand().iter().map(Into::into).collect();
    let skipped = if last == 0 { 0 } else { all.len().saturating_sub(last) };
    Some(v1::HistoryResponse {
        transitions: all.into_iter().skip(skipped).collect(),
        mirrors: Vec::new(),
        has_restores: state.admin.journal.progress.restores.contains_key(name),
    })
}
