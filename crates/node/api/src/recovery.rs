//! `primacy.v1.Recovery`.

use super::caller::Caller;
use super::router::{UNARY_WITHIN, at_leader};
use super::trail::{Operation, Requester, Work};
use super::{Api, refuse};
use futures::StreamExt;
use primacy_core::{
    AccessRole, ActOutcome, GroupName, MemberSpec, Period, PeriodKind, Record, RunCheck, RunKind, RunRequest,
    State,
};
use primacy_rules::decide::approval;
use primacy_rules::report::run;
use primacy_runtime::{now, wall};
use primacy_wire::Refusal;
use primacy_wire::archive::Selection;
use primacy_wire::v1;
use primacy_wire::v1::recovery_client::RecoveryClient;
use primacy_wire::v1::recovery_server::Recovery;
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The service.
pub(crate) struct RecoveryService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl Recovery for RecoveryService {
    async fn records(
        &self,
        request: Request<v1::RecordsRequest>,
    ) -> Result<Response<v1::RecordsResponse>, Status> {
        at_leader!(self, request, RecoveryClient::records, async |message, metadata| {
            Ok(self.0.records(&Caller::of(metadata), message).await?)
        })
    }

    async fn start_run(&self, request: Request<v1::StartRunRequest>) -> Result<Response<v1::Run>, Status> {
        at_leader!(
            self,
            request,
            RecoveryClient::start_run,
            async |message: v1::StartRunRequest, metadata| {
                let requester =
                    Requester::of(metadata, &message.requested_by).having_seen(message.seen_epoch);
                Ok(self.0.start_run(&requester, message).await?)
            }
        )
    }

    async fn get_run(&self, request: Request<v1::GetRunRequest>) -> Result<Response<v1::Run>, Status> {
        at_leader!(self, request, RecoveryClient::get_run, async |message: v1::GetRunRequest, metadata| {
            self.0.consensus.linearizable(UNARY_WITHIN).await.map_err(refuse::read)?;
            let record = self.0.run_record(message.id).await?;
            let run = self.0.consensus.read(|state| shown(&Caller::of(metadata), state, record?)?.run);
            Ok(run.ok_or_else(|| Refusal::NotFound {
                code: "unknown_run".to_owned(),
                message: format!("there is no run {}", message.id),
            })?)
        })
    }
}

/// The record, if the caller may see all its groups.
fn shown(caller: &Caller, state: &State, record: v1::RecoveryRecord) -> Option<v1::RecoveryRecord> {
    let steps = record.run.iter().flat_map(|run| &run.steps).map(|step| &step.group);
    let groups =
        record.transition.iter().map(|t| &t.group).chain(record.period.iter().map(|p| &p.group)).chain(steps);
    let restored = record.restore.iter().flat_map(|restore| &restore.request).map(|request| &request.group);
    let is_seen = groups.chain(restored).all(|group| group.is_empty() || caller.sees(state, group));
    is_seen.then_some(record)
}

/// The groups that a run may move. An ungraceful evacuation waits for no reading.
fn groups_to_compare(state: &State, request: &RunRequest) -> Vec<GroupName> {
    match request.kind {
        RunKind::Drill => Vec::from_iter(request.drilled_group()),
        RunKind::Evacuation if request.ungraceful => vec![],
        RunKind::Evacuation => {
            let is_there = |member: &MemberSpec| member.site.as_str() == request.subject;
            let leaving = state.groups.values().filter(|group| group.primary_member().is_some_and(is_there));
            leaving.map(|group| group.spec.name.clone()).collect()
        }
        RunKind::Return => {
            let evacuated = state.admin.journal.progress.evacuated.iter();
            evacuated.filter(|one| one.site == request.subject).map(|one| one.group.clone()).collect()
        }
    }
}

impl Api {
    async fn records(
        &self,
        caller: &Caller,
        request: v1::RecordsRequest,
    ) -> Result<v1::RecordsResponse, Refusal> {
        self.consensus.linearizable(UNARY_WITHIN).await.map_err(refuse::read)?;
        self.trail.begin(UNARY_WITHIN).await?;
        let (mut page, progress) = self.records_page(&request).await?;
        if page.next_key.is_none() {
            // The recorder has not noted the newest gap yet.
            let gap = self.recovery.unwatched_since(progress.watched_until).map(|(from, to)| Period {
                to: Some(to),
                ..Period::new(PeriodKind::Unwatched, None, from, String::new())
            });
            let periods = progress.open.iter().cloned().chain(gap).map(Record::Period);
            let restores = progress.restores_under_way().cloned().map(Box::new).map(Record::Restore);
            let open = periods
                .chain(restores)
                .chain(progress.run.clone().map(Record::Run))
                .map(|record| (&record).into());
            let selection = Selection::from(&request);
            page.records.extend(open.filter(|record| selection.contains_record(record)));
            page.memory = self.standby_memory(caller, &request.groups).await;
        }
        page.records = self.consensus.read(|state| {
            page.records.into_iter().filter_map(|record| shown(caller, state, record)).collect()
        });
        Ok(page)
    }

    /// The memory that each Redis group's standbys use. An empty `only` selects all groups that the caller sees.
    async fn standby_memory(&self, caller: &Caller, only: &[String]) -> Vec<v1::StandbyMemory> {
        let standbys: Vec<(GroupName, MemberSpec)> = self.consensus.read(|state| {
            let groups = state
                .groups
                .values()
                .filter(|g| only.is_empty() || only.iter().any(|name| name == g.spec.name.as_str()))
                .filter(|g| g.spec.is_redis() && caller.sees(state, g.spec.name.as_str()));
            let members =
                groups.flat_map(|group| group.spec.members.iter().map(move |member| (group, member)));
            members
                .filter(|(group, member)| group.primary_member() != Some(member))
                .map(|(g, m)| (g.spec.name.clone(), m.clone()))
                .collect()
        });
        let asked = standbys.into_iter().map(|(group, member)| async move {
            (self.services.links.used_memory(&group, &member).await, group)
        });
        let mut sums: BTreeMap<String, u64> = BTreeMap::new();
        for (bytes, group) in futures::stream::iter(asked).buffer_unordered(256).collect::<Vec<_>>().await {
            *sums.entry(group.to_string()).or_default() += bytes.unwrap_or(0);
        }
        sums.into_iter().map(|(group, bytes)| v1::StandbyMemory { group, bytes }).collect()
    }

    async fn start_run(
        &self,
        requester: &Requester,
        message: v1::StartRunRequest,
    ) -> Result<v1::Run, Refusal> {
        let mut request = RunRequest::try_from(message)?;
        let (kind, action) = (request.kind, request.kind.word());
        // A site has the groups of every team.
        let scope = Vec::from_iter(request.drilled_group());
        self.guard.permit_all(&requester.caller, AccessRole::Operator, &scope, action)?;
        if kind == RunKind::Drill {
            GroupName::new(&request.subject)
                .map_err(|e| primacy_wire::WireError::new("subject", e.to_string()))?;
        }
        self.wait_for_first_reports().await;
        self.consensus.linearizable(requester.within).await.map_err(refuse::read)?;
        self.trail.begin(requester.within).await?;
        request.requested_by.clone_from(&requester.by);
        request.ungraceful &= kind == RunKind::Evacuation;
        request.reason = request.reason.map(|reason| reason.chars().take(500).collect());
        let moving = self.consensus.read(|state| groups_to_compare(state, &request));
        futures::join!(self.services.compare_now(moving.clone()), self.services.look_now(&moving));
        let (_writing, mut draft) = self.recovery.draft().await;
        let rtt = self.neighbours.times().rtt();
        let planned = self
            .cluster_view
            .read_facts(&self.consensus, now(), wall(), |facts| run::plan(facts, request, rtt));
        let mut planned = planned.ok_or_else(|| self.router.refuse_as_follower())??;
        let request = &planned.request;
        let groups: Vec<_> = if scope.is_empty() {
            planned.steps.iter().map(|step| step.group.clone()).collect()
        } else {
            scope
        };
        let ungraceful = if request.ungraceful { ", ungraceful" } else { "" };
        let reason = request.reason.as_ref().map_or_default(|reason| format!(": {reason}"));
        let mut operation =
            Operation::new(action, groups, format!("of {}{ungraceful}{reason}", request.subject));
        let failed = planned.checks.iter().find(|check| !check.passed);
        let refused = failed.map(|check| operation.with_result(&check.detail));
        if request.dry_run || (kind != RunKind::Drill && refused.is_some()) {
            if let Some(refused) = refused.filter(|_| !request.dry_run) {
                self.trail.note_refusal(&requester.caller, action, refused.groups, &refused.detail);
            }
            let refusal = self.emergency(&requester.caller, request, &operation.groups).err();
            planned.checks.extend(refusal.map(|why| RunCheck {
                name: "approval".to_owned(),
                passed: false,
                detail: why.to_string(),
            }));
            return Ok((&planned).into());
        }
        self.check_seen(requester, &operation)?;
        operation.emergency = self
            .emergency(&requester.caller, request, &operation.groups)
            .map_err(|refusal| self.trail.refused(requester, &operation, refusal))?;
        let started = run::start(planned, &mut draft)
            .map_err(|refusal| self.trail.refused(requester, &operation, refusal.into()))?;
        // The record also keeps a drill that has failed its checks.
        let (operation, outcome) = match refused {
            Some(refused) => (refused, ActOutcome::Refused),
            None if started.steps.is_empty() => (operation.with_result("nothing to move"), ActOutcome::Done),
            None => (operation, ActOutcome::Done),
        };
        self.trail.audit(requester, &operation, outcome, self.recovery.command(draft)).await?;
        if started.ended_at.is_none() {
            self.trail.follow(requester, &operation, Work::Run(started.id));
        }
        self.recovery.note_run_started();
        Ok((&started).into())
    }

    /// The caller's reason of an emergency, if the run needs one.
    fn emergency(
        &self,
        caller: &Caller,
        request: &RunRequest,
        groups: &[GroupName],
    ) -> Result<Option<String>, Refusal> {
        let reason = caller.emergency.clone().filter(|reason| !reason.trim().is_empty());
        if !self
            .consensus
            .read(|state| approval::is_emergency_run(state, request, groups, reason.is_some()))?
        {
            return Ok(None);
        }
        self.guard.permit_all(caller, AccessRole::Admin, &[], "emergency").map(|()| reason)
    }
}
