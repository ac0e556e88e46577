//! `primacy.v1.Restores`: the leader commits restores in place, and hears how they go.
//!
//! [`primacy_rules::upkeep::restore`] has the rules. A node with the backup and a scratch server plans a restore and carries it out.

mod plan;
mod work;

pub(crate) use work::keep_restores;

use super::approvals::{Change, ProtectedRequest};
use crate::caller::Caller;
use crate::router::{UNARY_WITHIN, at_leader};
use crate::trail::{Operation, Requester};
use crate::{Api, refuse};
use parking_lot::Mutex;
use primacy_backup_restore::Check;
use primacy_core::state::findings::Rule;
use primacy_core::{
    AccessRole, ActOutcome, GroupName, GroupSpec, Moment, NodeId, Restore, RestoreRequest, RestoreSource,
    RestoreStage, Shard,
};
use primacy_rules::decide::approval::Effect;
use primacy_rules::upkeep::restore::{self, Repetition};
use primacy_runtime::now;
use primacy_wire::v1::restores_client::RestoresClient;
use primacy_wire::v1::restores_server::Restores;
use primacy_wire::{Refusal, WireError, v1};
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::{Request, Response, Status};

const ACTION: &str = "restore";

/// The service.
pub(crate) struct RestoreService(pub(crate) Arc<Api>);

/// When the leader has last heard of each restore under way, and its step then.
pub(crate) type RestoreReports = Mutex<BTreeMap<u64, (Moment, Option<v1::RestoreStep>)>>;

type Answer = Result<Response<v1::Restore>, Status>;

#[tonic::async_trait]
impl Restores for RestoreService {
    type PlanRestoreStream = plan::News;
    type PlanRestoreHereStream = plan::News;

    async fn plan_restore(
        &self,
        request: Request<v1::PlanRestoreRequest>,
    ) -> Result<Response<plan::News>, Status> {
        let (metadata, _, message) = request.into_parts();
        plan::on_any_node(&self.0, &Caller::of(&metadata), message).await.map(Response::new)
    }

    async fn plan_restore_here(
        &self,
        request: Request<v1::PlanRestoreRequest>,
    ) -> Result<Response<plan::News>, Status> {
        plan::here(&self.0, request.get_ref()).await.map(Response::new)
    }

    async fn start_restore(&self, request: Request<v1::StartRestoreRequest>) -> Answer {
        at_leader!(
            self,
            request,
            RestoresClient::start_restore,
            async |message: v1::StartRestoreRequest, metadata| {
                let started =
                    self.0.start_restore(&Requester::of(metadata, &message.requested_by), message).await?;
                Ok((&started).into())
            }
        )
    }

    async fn get_restore(&self, request: Request<v1::GetRestoreRequest>) -> Answer {
        at_leader!(
            self,
            request,
            RestoresClient::get_restore,
            async |message: v1::GetRestoreRequest, metadata| {
                Ok(self.0.restore(&Caller::of(metadata), message.id).await?)
            }
        )
    }

    async fn cancel_restore(&self, request: Request<v1::CancelRestoreRequest>) -> Answer {
        at_leader!(
            self,
            request,
            RestoresClient::cancel_restore,
            async |message: v1::CancelRestoreRequest, metadata| {
                let group = refuse::name(&message.group, "group")?;
                Ok(self.0.cancel_restore(&Requester::of(metadata, &message.requested_by), group).await?)
            }
        )
    }

    async fn report_restore(&self, request: Request<v1::ReportRestoreRequest>) -> Answer {
        at_leader!(self, request, RestoresClient::report_restore, async |message, _| {
            Ok(self.0.take_report(message).await?)
        })
    }
}

impl Api {
    pub(super) async fn start_restore(
        &self,
        requester: &Requester,
        message: v1::StartRestoreRequest,
    ) -> Result<Restore, Refusal> {
        let request =
            RestoreRequest::try_from(message.request.clone().ok_or_else(|| WireError::missing("request"))?)?;
        let reason: Option<String> = message.reason.as_ref().map(|reason| reason.chars().take(500).collect());
        let because = reason.as_ref().map_or_default(|reason| format!(": {reason}"));
        let detail = format!("takes {request}, and sets later writes aside{because}");
        let mut operation = Operation::new(ACTION, vec![request.group.clone()], detail);
        self.guard.permit_all(&requester.caller, AccessRole::Admin, &operation.groups, ACTION)?;
        self.permit_source(&requester.caller, &request)?;
        self.trail.begin(requester.within).await?;
        let turn = self.turn(self.read_as_leader(requester).await?, requester).await?;
        let spec = self.backed_up(&request.group)?;
        let (_writing, mut draft) = self.recovery.draft().await;
        let repetition = if message.again { Repetition::Allowed } else { Repetition::Refused };
        let checked = self.consensus.read(|state| {
            restore::check(&state.admin.journal, &request, repetition).map(Option::<&Restore>::cloned)
        });
        if let Some(same) =
            checked.map_err(|refusal| self.trail.refused(requester, &operation, refusal.into()))?
        {
            return Ok(same);
        }
        let node = NodeId(message.node_id);
        if spec.policy.needs_approval || requester.approved.is_some() {
            let effect = self.consensus.read(|state| Effect::from_restore(state, &request));
            let protected = ProtectedRequest {
                request: Change::Restore(message),
                effect,
                role: AccessRole::Admin,
                epoch: 0,
            };
            operation = self.require_approval(&turn, requester, operation, protected).await?;
        }
        let by = requester.by.chars().take(500).collect();
        let started = restore::start(&mut draft, &spec, request, by, reason, node);
        operation.term = Some(turn.term);
        self.trail.audit(requester, &operation, ActOutcome::Begun, self.recovery.command(draft)).await?;
        Ok(started)
    }

    async fn restore(&self, caller: &Caller, id: u64) -> Result<v1::Restore, Refusal> {
        self.consensus.linearizable(UNARY_WITHIN).await.map_err(refuse::read)?;
        let latest = self.consensus.read(|state| {
            state.admin.journal.progress.restores.values().find(|one| one.id == id).map(v1::Restore::from)
        });
        let found = match latest {
            Some(restore) => Some(restore),
            None => self.run_record(id).await?.and_then(|record| record.restore),
        };
        let is_seen =
            |request: &v1::RestoreRequest| self.consensus.read(|state| caller.sees(state, &request.group));
        let found = found.filter(|restore| restore.request.as_ref().is_some_and(is_seen));
        let found = found.ok_or_else(|| unknown(format!("there is no restore {id}")))?;
        Ok(v1::Restore { step: self.restores.lock().get(&id).and_then(|(_, step)| step.clone()), ..found })
    }

    pub(super) async fn cancel_restore(
        &self,
        requester: &Requester,
        group: GroupName,
    ) -> Result<v1::Restore, Refusal> {
        let groups = vec![group.clone()];
        self.guard.permit_all(&requester.caller, AccessRole::Admin, &groups, ACTION)?;
        self.read_as_leader(requester).await?;
        let (_writing, mut draft) = self.recovery.draft().await;
        let restore = draft.progress.restores.get_mut(&group).filter(|one| one.stage != RestoreStage::Ended);
        let restore = restore.ok_or_else(|| unknown(format!("no restore of {group} is under way")))?;
        restore.cancel();
        let answer = v1::Restore::from(&*restore);
        let operation = Operation::new(ACTION, groups, format!("cancel restore {}", answer.id));
        self.trail.audit(requester, &operation, ActOutcome::Done, self.recovery.command(draft)).await?;
        Ok(answer)
    }

    async fn take_report(&self, report: v1::ReportRestoreRequest) -> Result<v1::Restore, Refusal> {
        let message = report.restore.ok_or_else(|| WireError::missing("restore"))?;
        let reported = Restore::try_from(message.clone())?;
        let (id, group) = (reported.id, &reported.request.group);
        let outdated = || Refusal::rule(Rule::StaleEpoch.word(), format!("restore {id} has moved on"));
        self.consensus.linearizable(UNARY_WITHIN).await.map_err(refuse::read)?;
        let known = self.consensus.read(|state| state.admin.journal.progress.restores.get(group).cloned());
        known.filter(|known| known.is_same_work(&reported)).ok_or_else(outdated)?;
        self.restores.lock().insert(id, (now(), message.step.clone()));
        if !report.completes {
            return Ok(message);
        }
        let (_writing, mut draft) = self.recovery.draft().await;
        let next = restore::complete_stage(&mut draft, &reported).ok_or_else(outdated)?;
        let command = self.recovery.command(draft).ok_or_else(outdated)?;
        if next.stage == RestoreStage::Ended {
            self.consensus.propose(command, UNARY_WITHIN).await.map_err(refuse::propose)?;
        } else {
            let requester =
                Requester::of(&tonic::metadata::MetadataMap::new(), &format!("node {}", next.node));
            let outcome = if next.restored().is_some() { ActOutcome::Done } else { ActOutcome::Refused };
            let operation = Operation::new(ACTION, vec![group.clone()], next.to_string());
            self.trail.audit(&requester, &operation, outcome, Some(command)).await?;
        }
        Ok((&next).into())
    }

    /// As the leader, gives each restore whose node is silent to the next node.
    async fn move_silent_restores(&self, under_way: &[Restore]) {
        let leads = self.consensus.has_authority();
        self.restores.lock().retain(|id, _| leads && under_way.iter().any(|one| one.id == *id));
        for silent in under_way.iter().filter(|_| leads) {
            let heard_at = self.restores.lock().entry(silent.id).or_insert((now(), None)).0;
            if now().since(heard_at) <= restore::SILENCE_MAX {
                continue;
            }
            let (_writing, mut draft) = self.recovery.draft().await;
            let known = draft.progress.restores.get_mut(&silent.request.group);
            if let Some(known) = known.filter(|known| known.is_same_work(silent)) {
                known.move_on(&self.consensus.membership().nodes.into_keys().collect());
                tracing::warn!(
                    restore = known.id,
                    from = silent.node.0,
                    to = known.node.0,
                    "a restore moves to another node"
                );
            }
            if let Some(command) = self.recovery.command(draft)
                && self.consensus.propose(command, UNARY_WITHIN).await.is_ok()
            {
                self.restores.lock().remove(&silent.id);
            }
        }
    }

    /// A restore reads the backup of another group only within a Redis Cluster, and only for an admin of both.
    fn permit_source(&self, caller: &Caller, request: &RestoreRequest) -> Result<(), Refusal> {
        let Some(RestoreSource { group: source, .. }) = &request.source else { return Ok(()) };
        self.guard.permit_all(caller, AccessRole::Admin, std::slice::from_ref(source), ACTION)?;
        let cluster = |name| Some(self.spec_to_read(name)?.shard()?.cluster.clone());
        if cluster(source).is_some() && cluster(source) == cluster(&request.group) {
            return Ok(());
        }
        let message = format!("{source} and {} are no shards of one Redis Cluster", request.group);
        Err(Refusal::rule(Check::Slots.word(), message))
    }

    /// What opens the backup of a group. A removed shard has the store and the key of those that remain.
    pub(crate) fn spec_to_read(&self, name: &GroupName) -> Option<GroupSpec> {
        self.consensus.read(|state| {
            let group =
                state.groups.get(name).or_else(|| state.shards_of(&Shard::cluster_in(name)?).next())?;
            Some(GroupSpec { name: name.clone(), ..group.spec.clone() })
        })
    }

    /// No group has a backup before every node knows restores.
    pub(crate) fn backed_up(&self, group: &GroupName) -> Result<GroupSpec, Refusal> {
        let spec = self.consensus.read(|state| Some(state.groups.get(group)?.spec.clone()));
        let spec = spec.ok_or_else(|| refuse::unknown_group(group))?;
        if spec.backup().is_none() {
            let message =
                format!("{group} has no backup; name its backup_store and backup_key in groups.toml");
            return Err(Refusal::rule(Rule::NoBackup.word(), message));
        }
        Ok(spec)
    }
}

fn unknown(message: String) -> Refusal {
    Refusal::NotFound { code: "unknown_restore".to_owned(), message }
}
