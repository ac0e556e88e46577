//! `primacy.v1.Recovery`.

use super::super::super::caller::Caller;
use super::super::super::forward::{UNARY_WITHIN, at_leader};
use super::super::super::trail::{Operation, Requester};
use super::super::super::{Shared, refuse};
use super::draft::{self, key_of_number};
use super::{plans, runs};
use futures::StreamExt;
use primacy_core::{AccessRole, GroupKind, GroupName, MemberSpec, State};
use primacy_runtime::wall;
use primacy_wire::Refusal;
use primacy_wire::v1::recovery_client::RecoveryClient;
use primacy_wire::v1::recovery_server::Recovery;
use primacy_wire::v1::{self, RunKind};
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// About the size of one page.
const PAGE_BYTES: usize = 1 << 20;

/// The service.
pub(crate) struct RecoveryService(pub(crate) Arc<Shared>);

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
                Ok(self.0.start_run(&Requester::of(metadata, &message.requested_by), message).await?)
            }
        )
    }

    async fn get_run(&self, request: Request<v1::GetRunRequest>) -> Result<Response<v1::Run>, Status> {
        at_leader!(self, request, RecoveryClient::get_run, async |message: v1::GetRunRequest, metadata| {
            self.0.consensus.linearizable(UNARY_WITHIN).await.map_err(refuse::read)?;
            let run = self.0.consensus.read(|state| {
                let running = draft::progress(state).ok()?.run.filter(|run| run.id == message.id);
                let run = running
                    .or_else(|| draft::record(state, key_of_number(message.id.min(u64::MAX / 4)))?.run)?;
                shown(
                    &Caller::of(metadata),
                    state,
                    v1::RecoveryRecord { run: Some(run), ..Default::default() },
                )?
                .run
            });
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
    let mut groups =
        record.transition.iter().map(|t| &t.group).chain(record.period.iter().map(|p| &p.group)).chain(steps);
    let is_seen = groups.all(|group| group.is_empty() || caller.sees(state, group));
    is_seen.then_some(record)
}

impl Shared {
    async fn records(
        &self,
        caller: &Caller,
        request: v1::RecordsRequest,
    ) -> Result<v1::RecordsResponse, Refusal> {
        self.consensus.linearizable(UNARY_WITHIN).await.map_err(refuse::read)?;
        self.must_oversee(UNARY_WITHIN).await?;
        let (mut page, progress) = self.consensus.read(|state| {
            let journal = &state.overseen.journal;
            let mut page = v1::RecordsResponse {
                now_us: wall().0,
                dropped_until_us: journal.dropped_until.0,
                ..Default::default()
            };
            let mut bytes = 0;
            for (key, record) in journal
                .records
                .range(request.from_key..)
                .filter(|(_, record)| record.at.0 >= request.since_us)
            {
                if bytes > PAGE_BYTES {
                    page.next_key = Some(*key);
                    break;
                }
                bytes += record.bytes.len();
                page.records.extend(v1::RecoveryRecord::decode(&*record.bytes).ok());
            }
            (page, draft::progress(state))
        });
        if page.next_key.is_none() {
            let progress = progress?;
            // The recorder has not noted the newest gap yet.
            let gap = self.recovery.contact.lock().gap(primacy_core::WallTime(progress.watched_until_us));
            let gap = gap.map(|(from, to)| v1::RecordedPeriod {
                kind: v1::PeriodKind::Unwatched.into(),
                from_us: from.0,
                to_us: Some(to.0),
                ..Default::default()
            });
            page.records.extend(
                progress
                    .open
                    .into_iter()
                    .chain(gap)
                    .map(|period| v1::RecoveryRecord { period: Some(period), ..Default::default() }),
            );
            page.records
                .extend(progress.run.map(|run| v1::RecoveryRecord { run: Some(run), ..Default::default() }));
            page.memory = self.standby_memory(caller).await;
        }
        page.records = self.consensus.read(|state| {
            page.records.into_iter().filter_map(|record| shown(caller, state, record)).collect()
        });
        Ok(page)
    }

    async fn standby_memory(&self, caller: &Caller) -> Vec<v1::StandbyMemory> {
        let standbys: Vec<(GroupName, MemberSpec)> = self.consensus.read(|state| {
            let groups = state
                .groups
                .values()
                .filter(|g| g.spec.is_redis() && caller.sees(state, g.spec.name.as_str()));
            let members =
                groups.flat_map(|group| group.spec.members.iter().map(move |member| (group, member)));
            members
                .filter(|(group, member)| plans::primary(group) != Some(member))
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
        mut request: v1::StartRunRequest,
    ) -> Result<v1::Run, Refusal> {
        let (kind, action) = (request.kind(), runs::word(request.kind()));
        // A site has the groups of every team.
        let scope: Vec<GroupName> =
            request.subject.parse().ok().filter(|_| kind == RunKind::Drill).into_iter().collect();
        self.permit_all(&requester.caller, AccessRole::Operator, &scope, action)?;
        self.consensus.linearizable(requester.within).await.map_err(refuse::read)?;
        self.must_oversee(requester.within).await?;
        request.requested_by.clone_from(&requester.by);
        request.ungraceful &= kind == RunKind::Evacuation;
        request.reason = request.reason.map(|reason| reason.chars().take(500).collect());
        let mut draft = self.draft().await?;
        let run = plans::plan(self, request.clone(), &draft.progress)?;
        let is_refused = kind != RunKind::Drill && run.checks.iter().any(|check| !check.passed);
        if request.dry_run || is_refused {
            return Ok(run);
        }
        let groups = if scope.is_empty() {
            run.steps.iter().filter_map(|step| step.group.parse().ok()).collect()
        } else {
            scope
        };
        let manner = if request.ungraceful { ", ungraceful" } else { "" };
        let mut operation = Operation::new(
            action,
            groups,
            format!("of {}{manner} {}", request.subject, request.reason.unwrap_or_default()).trim(),
        );
        if request.ungraceful {
            operation.emergency = self
                .loss_accepted(requester, &operation)
                .map_err(|refusal| self.refused(requester, &operation, refusal))?;
        }
        if let Some(other) = draft.progress.run.take() {
            let its_kind = other.request.as_ref().map_or(RunKind::Drill, v1::StartRunRequest::kind);
            if (kind, its_kind) != (RunKind::Evacuation, RunKind::Drill) {
                return Err(Refusal::rule(
                    "run_in_progress",
                    format!("{} {} is under way; wait until it has ended", runs::word(its_kind), other.id),
                ));
            }
            runs::end(other, &mut draft);
        }
        let run = runs::start(run, &mut draft);
        draft.save(self, Some((requester, &operation))).await?;
        self.recovery.run_started.notify_one();
        Ok(run)
    }

    /// An evacuation cannot wait for a second person. Returns the reason of the emergency, if one is needed.
    fn loss_accepted(&self, requester: &Requester, operation: &Operation) -> Result<Option<String>, Refusal> {
        let is_protected = |state: &State, name| {
            state.groups.get(name).is_some_and(|group| group.spec.policy.needs_approval)
        };
        let Some(group) =
            self.consensus.read(|state| operation.groups.iter().find(|name| is_protected(state, name)))
        else {
            return Ok(None);
        };
        let Some(reason) = requester.caller.emergency.clone().filter(|reason| !reason.trim().is_empty())
        else {
            let message = format!(
                "{group} has approvals = 2; have its failover approved first, or add --emergency REASON"
            );
            return Err(Refusal::rule("approval_required", message));
        };
        self.permit_all(&requester.caller, AccessRole::Admin, &[], "emergency").map(|()| Some(reason))
    }
}
