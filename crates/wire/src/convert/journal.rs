//! Converts the journal: its records, the work in progress, and runs.

use super::{chosen, each, mirror, optional, parsed, required};
use crate::{WireError, v1};
use primacy_core::{
    Alert, DrillTimes, Epoch, EvacuatedGroup, NodeId, OnFailure, Period, PeriodKind, Progress, Record,
    Restore, Run, RunCheck, RunKind, RunRequest, RunStep, SiteFailures, StepState, Term, WallTime,
};
use prost::Message;
use std::fmt::Display;
use std::str::FromStr;

mirror!(RunKind { Drill, Evacuation, Return });

/// Encodes a record of the journal.
pub fn encode_record(record: &Record) -> Vec<u8> {
    v1::RecoveryRecord::from(record).encode_to_vec()
}

/// Decodes a record of the journal; none if it is of no kind that this version knows.
pub fn decode_record(bytes: &[u8]) -> Option<Record> {
    match v1::RecoveryRecord::decode(bytes).ok()? {
        v1::RecoveryRecord { transition: Some(transition), objectives, at_risk_ms, .. } => {
            Some(Record::Transition {
                transition: Box::new(transition.try_into().ok()?),
                objectives: objectives.unwrap_or_default().try_into().ok()?,
                at_risk_ms,
            })
        }
        v1::RecoveryRecord { period: Some(period), .. } => period.try_into().ok().map(Record::Period),
        v1::RecoveryRecord { restore: Some(restore), .. } => {
            restore.try_into().ok().map(Box::new).map(Record::Restore)
        }
        v1::RecoveryRecord { run, .. } => run?.try_into().ok().map(Record::Run),
    }
}

impl From<&Record> for v1::RecoveryRecord {
    fn from(record: &Record) -> Self {
        match record {
            Record::Transition { transition, objectives, at_risk_ms } => Self {
                transition: Some(transition.as_ref().into()),
                objectives: Some(objectives.into()),
                at_risk_ms: *at_risk_ms,
                ..Self::default()
            },
            Record::Period(period) => Self { period: Some(period.into()), ..Self::default() },
            Record::Restore(restore) => Self { restore: Some(restore.as_ref().into()), ..Self::default() },
            Record::Run(run) => Self { run: Some(run.into()), ..Self::default() },
        }
    }
}

pub(super) fn encode_progress(progress: &Progress) -> Vec<u8> {
    let us = |at: Option<WallTime>| at.map(|at| at.0);
    let evacuated = progress.evacuated.iter().map(|one| v1::Evacuated {
        group: one.group.to_string(),
        site: one.site.clone(),
        member: text(one.member.as_ref()),
    });
    let drilled = progress.drills.iter().map(|(group, times)| v1::Drilled {
        group: group.to_string(),
        passed_at_us: us(times.passed_at),
        announced_at_us: us(times.announced_at),
        tried_at_us: us(times.tried_at),
    });
    let alerts = progress.alerts.iter().cloned().map(
        |Alert { number, at, name, group, severity, summary, status }| v1::Alert {
            number,
            at_us: at.0,
            name,
            group: text(group.as_ref()),
            severity,
            summary,
            status: status.word().to_owned(),
        },
    );
    let delivered = progress
        .delivered
        .iter()
        .map(|(webhook, number)| v1::Delivered { webhook: webhook.clone(), number: *number });
    let gate_nodes = progress.gate_nodes.iter().map(|(group, nodes)| v1::GateNodes {
        group: group.to_string(),
        node_ids: nodes.iter().map(|node| node.0).collect(),
    });
    let canary_losses = progress.canary_losses.iter().map(|((group, node, path), lost)| v1::CanaryLoss {
        group: group.to_string(),
        node_id: node.0,
        path: path.clone(),
        lost_total: *lost,
    });
    let site_failures = progress.site_failures.iter().map(|(site, row)| v1::SiteFailures {
        site: site.to_string(),
        count: row.count,
        down_us: row.down.as_micros() as u64,
        failed_at_us: row.failed_at.0,
    });
    let state = v1::RecoveryState {
        restores: progress.restores.values().map(Into::into).collect(),
        backups: progress
            .backups
            .iter()
            .map(|(group, notes)| crate::backup::notes_to(group, notes))
            .collect(),
        site_failures: site_failures.collect(),
        canary_losses: canary_losses.collect(),
        watched_in_term: progress.watched_in.0,
        emptied_sites: progress.emptied_sites.iter().cloned().collect(),
        gate_nodes: gate_nodes.collect(),
        watched_until_us: progress.watched_until.0,
        last_number: progress.last_number,
        open: progress.open.iter().map(Into::into).collect(),
        run: progress.run.as_ref().map(Into::into),
        evacuated: evacuated.collect(),
        drilled: drilled.collect(),
        alerts: alerts.collect(),
        delivered: delivered.collect(),
    };
    state.encode_to_vec()
}

pub(super) fn decode_progress(bytes: &[u8]) -> Result<Progress, WireError> {
    let state = v1::RecoveryState::decode(bytes).map_err(|e| WireError::new("journal", e.to_string()))?;
    let evacuated = state.evacuated.into_iter().map(|v1::Evacuated { group, site, member }| {
        Ok(EvacuatedGroup {
            group: parsed(&group, "evacuated.group")?,
            site,
            member: name(&member, "evacuated.member")?,
        })
    });
    let drills = state.drilled.into_iter().map(|one| {
        let [passed_at, announced_at, tried_at] =
            [one.passed_at_us, one.announced_at_us, one.tried_at_us].map(|us| us.map(WallTime));
        Ok((parsed(&one.group, "drilled.group")?, DrillTimes { passed_at, announced_at, tried_at }))
    });
    let alerts = state.alerts.into_iter().map(|alert| {
        let group = name(&alert.group, "alerts.group")?;
        let v1::Alert { number, at_us, name, severity, summary, status, .. } = alert;
        Ok(Alert { number, at: WallTime(at_us), name, group, severity, summary, status: status.into() })
    });
    let gate_nodes = state.gate_nodes.into_iter().map(|v1::GateNodes { group, node_ids }| {
        Ok((parsed(&group, "gate_nodes.group")?, node_ids.into_iter().map(NodeId).collect()))
    });
    let canary_losses = state.canary_losses.into_iter().map(|one| {
        Ok(((parsed(&one.group, "canary_losses.group")?, NodeId(one.node_id), one.path), one.lost_total))
    });
    let site_failures = state.site_failures.into_iter().map(|row| {
        let (down, failed_at) = (std::time::Duration::from_micros(row.down_us), WallTime(row.failed_at_us));
        Ok((parsed(&row.site, "site_failures.site")?, SiteFailures { count: row.count, down, failed_at }))
    });
    let restores: Vec<Restore> = each(state.restores, "restores")?;
    Ok(Progress {
        restores: restores.into_iter().map(|one| (one.request.group.clone(), one)).collect(),
        backups: state.backups.into_iter().map(crate::backup::notes_from).collect::<Result<_, _>>()?,
        site_failures: site_failures.collect::<Result<_, WireError>>()?,
        canary_losses: canary_losses.collect::<Result<_, WireError>>()?,
        watched_in: Term(state.watched_in_term),
        emptied_sites: state.emptied_sites.into_iter().collect(),
        gate_nodes: gate_nodes.collect::<Result<_, WireError>>()?,
        watched_until: WallTime(state.watched_until_us),
        last_number: state.last_number,
        open: each(state.open, "open")?,
        run: optional(state.run, "run")?,
        evacuated: evacuated.collect::<Result<_, WireError>>()?,
        drills: drills.collect::<Result<_, WireError>>()?,
        alerts: alerts.collect::<Result<_, WireError>>()?,
        delivered: state.delivered.into_iter().map(|one| (one.webhook, one.number)).collect(),
    })
}

impl From<&Period> for v1::RecordedPeriod {
    fn from(period: &Period) -> Self {
        let kind = match period.kind {
            PeriodKind::Managed => v1::PeriodKind::Managed,
            PeriodKind::Outage => v1::PeriodKind::Outage,
            PeriodKind::AboveRpo => v1::PeriodKind::AboveRpo,
            PeriodKind::DrillOverdue => v1::PeriodKind::DrillOverdue,
            // The stored format has no kind for a backup, so `of_backup` tells the two apart.
            PeriodKind::Degraded | PeriodKind::Backup => v1::PeriodKind::Degraded,
            PeriodKind::Canary => v1::PeriodKind::Canary,
            PeriodKind::Unwatched => v1::PeriodKind::Unwatched,
        };
        Self {
            kind: kind.into(),
            of_backup: period.kind == PeriodKind::Backup,
            group: text(period.group.as_ref()),
            from_us: period.from.0,
            to_us: period.to.map(|to| to.0),
            detail: period.detail.clone(),
            rto_ms: period.rto_ms,
            rto_missed: period.rto_missed,
            gates_only: period.gates_only,
        }
    }
}

impl TryFrom<v1::RecordedPeriod> for Period {
    type Error = WireError;

    fn try_from(period: v1::RecordedPeriod) -> Result<Self, WireError> {
        let kind = match period.kind() {
            v1::PeriodKind::Unspecified => {
                return Err(WireError::new(
                    "kind",
                    format!("{} is no value that this version knows", period.kind),
                ));
            }
            v1::PeriodKind::Managed => PeriodKind::Managed,
            v1::PeriodKind::Outage => PeriodKind::Outage,
            v1::PeriodKind::AboveRpo => PeriodKind::AboveRpo,
            v1::PeriodKind::DrillOverdue => PeriodKind::DrillOverdue,
            v1::PeriodKind::Degraded if period.of_backup => PeriodKind::Backup,
            v1::PeriodKind::Degraded => PeriodKind::Degraded,
            v1::PeriodKind::Canary => PeriodKind::Canary,
            v1::PeriodKind::Unwatched => PeriodKind::Unwatched,
        };
        Ok(Self {
            kind,
            group: name(&period.group, "group")?,
            from: WallTime(period.from_us),
            to: period.to_us.map(WallTime),
            detail: period.detail,
            rto_ms: period.rto_ms,
            rto_missed: period.rto_missed,
            gates_only: period.gates_only,
        })
    }
}

impl From<&RunRequest> for v1::StartRunRequest {
    fn from(request: &RunRequest) -> Self {
        let RunRequest {
            kind,
            subject,
            dry_run,
            at_once,
            on_failure,
            ungraceful,
            allow_unprotected,
            requested_by,
            reason,
        } = request.clone();
        let on_failure = match on_failure {
            OnFailure::Stop => v1::OnFailure::Stop,
            OnFailure::Continue => v1::OnFailure::Continue,
            OnFailure::RollBack => v1::OnFailure::RollBack,
        };
        let (kind, on_failure) = (v1::RunKind::from(kind).into(), on_failure.into());
        Self {
            kind,
            subject,
            dry_run,
            at_once,
            on_failure,
            ungraceful,
            allow_unprotected,
            requested_by,
            reason,
            seen_epoch: None,
        }
    }
}

impl TryFrom<v1::StartRunRequest> for RunRequest {
    type Error = WireError;

    fn try_from(request: v1::StartRunRequest) -> Result<Self, WireError> {
        // Version 0.3.0 stored an unknown value as it came, and stopped then.
        let on_failure = match request.on_failure() {
            v1::OnFailure::Stop => OnFailure::Stop,
            v1::OnFailure::Continue => OnFailure::Continue,
            v1::OnFailure::RollBack => OnFailure::RollBack,
        };
        let v1::StartRunRequest {
            kind,
            subject,
            dry_run,
            at_once,
            ungraceful,
            allow_unprotected,
            requested_by,
            reason,
            ..
        } = request;
        let kind = chosen::<v1::RunKind, _>(kind, "kind")?;
        Ok(Self {
            kind,
            subject,
            dry_run,
            at_once,
            on_failure,
            ungraceful,
            allow_unprotected,
            requested_by,
            reason,
        })
    }
}

impl From<&Run> for v1::Run {
    fn from(run: &Run) -> Self {
        let checks = run.checks.iter().cloned().map(|RunCheck { name, passed, detail }| v1::Check {
            name,
            passed,
            detail,
        });
        Self {
            id: run.id,
            request: Some((&run.request).into()),
            started_at_us: run.started_at.0,
            ended_at_us: run.ended_at.map(|at| at.0),
            steps: run.steps.iter().map(Into::into).collect(),
            checks: checks.collect(),
            passed: run.passed,
        }
    }
}

impl TryFrom<v1::Run> for Run {
    type Error = WireError;

    fn try_from(run: v1::Run) -> Result<Self, WireError> {
        let checks = run.checks.into_iter().map(|v1::Check { name, passed, detail }| RunCheck {
            name,
            passed,
            detail,
        });
        Ok(Self {
            id: run.id,
            request: required(run.request, "request")?,
            started_at: WallTime(run.started_at_us),
            ended_at: run.ended_at_us.map(WallTime),
            steps: each(run.steps, "steps")?,
            checks: checks.collect(),
            passed: run.passed,
        })
    }
}

impl From<&RunStep> for v1::RunStep {
    fn from(step: &RunStep) -> Self {
        let state = match step.state {
            StepState::Waiting => v1::StepState::Waiting,
            StepState::Moving => v1::StepState::Moving,
            StepState::Done => v1::StepState::Done,
            StepState::Failed => v1::StepState::Failed,
            StepState::Skipped => v1::StepState::Skipped,
        };
        Self {
            group: step.group.to_string(),
            from: text(step.from.as_ref()),
            to: text(step.to.as_ref()),
            after: step.after.clone(),
            state: state.into(),
            since_us: step.since.0,
            expected_ms: step.expected_ms,
            note: step.note.clone(),
            epoch: step.epoch.map(|epoch| epoch.0),
            outage_us: step.outage_us,
            lost: step.lost.as_ref().map(Into::into),
            undoes: step.undoes,
            canary: step.canary.clone().map(Into::into),
            rto_ms: step.rto_ms,
        }
    }
}

impl TryFrom<v1::RunStep> for RunStep {
    type Error = WireError;

    fn try_from(step: v1::RunStep) -> Result<Self, WireError> {
        let state = match step.state() {
            v1::StepState::Waiting => StepState::Waiting,
            v1::StepState::Moving => StepState::Moving,
            v1::StepState::Done => StepState::Done,
            v1::StepState::Failed => StepState::Failed,
            v1::StepState::Skipped => StepState::Skipped,
        };
        Ok(Self {
            group: parsed(&step.group, "group")?,
            from: name(&step.from, "from")?,
            to: name(&step.to, "to")?,
            after: step.after,
            state,
            since: WallTime(step.since_us),
            expected_ms: step.expected_ms,
            note: step.note,
            epoch: step.epoch.map(Epoch),
            outage_us: step.outage_us,
            lost: optional(step.lost, "lost")?,
            undoes: step.undoes,
            canary: step.canary.map(Into::into),
            rto_ms: step.rto_ms,
        })
    }
}

/// A name as text. In these messages an empty text stands for no name.
fn text(name: Option<&impl Display>) -> String {
    name.map_or_default(ToString::to_string)
}

fn name<T: FromStr<Err: Display>>(text: &str, field: &str) -> Result<Option<T>, WireError> {
    (!text.is_empty()).then(|| parsed(text, field)).transpose()
}
