//! An action as a request of the API. The dry run and the real request are built by the same code.

use super::request::{Action, Subject, Verb};
use crate::pages::site::is_evacuated;
use crate::params::link;
use crate::problem::Problem;
use crate::snapshot::GroupView;
use primacy_core::AuditAction;
use primacy_core::state::findings::Rule;
use primacy_show::run::RunReport;
use primacy_show::transition::CheckReport;
use primacy_wire::Refusal;
use primacy_wire::v1::transition_progress::News;
use primacy_wire::v1::{self, OnFailure, RunKind};
use tonic::{Code, Status, Streaming};

/// The name in the audit trail of a visitor without an identity.
const ANONYMOUS: &str = "web page";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    DryRun,
    Real,
}

/// What an action would do now.
#[derive(Default)]
pub(super) struct DryRun {
    /// No later transition was known when it began.
    pub(super) epoch: u64,
    pub(super) group: Option<GroupView>,
    /// The member that would become the primary.
    pub(super) to: Option<String>,
    pub(super) checks: Vec<CheckReport>,
    pub(super) plan: Option<RunReport>,
    pub(super) refusal: Option<String>,
}

impl DryRun {
    /// When the present pause began.
    pub(super) fn paused_at_us(&self) -> Option<u64> {
        Some(self.group.as_ref()?.status.paused.as_ref()?.at.0)
    }
}

pub(super) async fn dry_run(action: &Action<'_>) -> Result<DryRun, Problem> {
    let (mut dry, mut admin) = (DryRun::default(), action.visit.admin());
    let group = match action.subject {
        Subject::Group(_) => Some(action.name.to_owned()),
        Subject::Request(approval) => {
            approval.groups.first().filter(|name| action.visit.group(name).is_ok()).cloned()
        }
        Subject::Site => None,
    };
    if group.is_some() {
        let request = v1::StatusRequest { group };
        let status = admin.status(request).await?.into_inner().groups.pop().unwrap_or_default();
        (dry.epoch, dry.group) = (status.epoch, Some(GroupView::new(status)?));
    } else {
        // Epochs and revisions are both indexes of the log.
        dry.epoch = admin.cluster_status(v1::ClusterStatusRequest {}).await?.into_inner().revision;
    }
    dry.refusal = match check(action, &mut dry).await {
        Ok(()) => failure(&dry.checks),
        Err(status) if status.code() == Code::FailedPrecondition => Some(status.message().to_owned()),
        Err(status) => return Err(status.into()),
    };
    Ok(dry)
}

async fn check(action: &Action<'_>, dry: &mut DryRun) -> Result<(), Status> {
    match action.verb {
        Verb::Switchover | Verb::Failover | Verb::Failback => {
            let mut progress = transition(action, Mode::DryRun).await?;
            while let Some(next) = progress.message().await? {
                if let Some(News::Checks(found)) = next.news {
                    dry.to = found.to;
                    dry.checks = found.checks;
                }
            }
        }
        Verb::Drill | Verb::Evacuate | Verb::Return => {
            let plan = dry.plan.insert(run(action, Mode::DryRun).await?);
            dry.checks.clone_from(&plan.checks);
            if action.verb == Verb::Return
                && plan.steps.is_empty()
                && !is_evacuated(action.visit, action.name)
            {
                return Err(Status::failed_precondition(format!("{} is not evacuated", action.name)));
            }
        }
        Verb::Pause | Verb::Resume => {
            let pause = dry.group.as_ref().and_then(|group| group.status.paused.as_ref());
            let detail = pause.map_or("the group is not paused".to_owned(), |pause| {
                format!(
                    "{} has paused the group: {}",
                    pause.by,
                    pause.reason.as_deref().unwrap_or("no reason")
                )
            });
            dry.checks = vec![CheckReport {
                name: "state".to_owned(),
                passed: pause.is_some() == (action.verb == Verb::Resume),
                detail,
            }];
        }
        Verb::Approve => action.visit.visitor.check_approval(action.name)?,
        Verb::Reject => {}
    }
    Ok(())
}

/// Returns the link to the page that shows the effect.
pub(super) async fn perform(action: &Action<'_>) -> Result<String, Problem> {
    // A pause has no epoch, so the leader cannot tell it from the one that the visitor saw.
    if matches!(action.verb, Verb::Pause | Verb::Resume)
        && dry_run(action).await?.paused_at_us() != action.params.number("paused")
    {
        let message = format!("{} was paused or resumed since you saw it; decide anew", action.name);
        return Err(Status::failed_precondition(message).into());
    }
    match send(action).await {
        Err(status)
            if action.visit.visitor.identity().is_some()
                && action.verb == Verb::Failover
                && is_waiting(&status) =>
        {
            Ok(link("approvals", &[("q", action.name)]))
        }
        answer => Ok(answer?),
    }
}

fn is_waiting(status: &Status) -> bool {
    matches!(Refusal::from_status(status), Some(Refusal::Rule { code, .. }) if code == Rule::ApprovalRequired.word())
}

async fn send(action: &Action<'_>) -> Result<String, Status> {
    let (visit, (group, requested_by, reason, seen_epoch)) = (action.visit, fields(action, Mode::Real));
    let of_group = link("group", &[("name", action.name)]);
    match action.verb {
        Verb::Switchover | Verb::Failover | Verb::Failback => {
            let mut progress = transition(action, Mode::Real).await?;
            while let Some(next) = progress.message().await? {
                if let Some(News::Started(transition)) = next.news {
                    return Ok(format!("{of_group}&epoch={}", transition.epoch));
                }
            }
            Err(Status::deadline_exceeded("the history of the group shows whether it has started"))
        }
        Verb::Drill | Verb::Evacuate | Verb::Return => match run(action, Mode::Real).await? {
            RunReport { id: 0, checks, .. } => Err(Status::failed_precondition(
                failure(&checks).unwrap_or_else(|| "no group has to move".to_owned()),
            )),
            RunReport { id, .. } => Ok(format!("run?id={id}")),
        },
        Verb::Pause => visit
            .admin()
            .pause(v1::PauseRequest { group, reason, requested_by, seen_epoch })
            .await
            .map(|_| of_group),
        Verb::Resume => visit
            .admin()
            .resume(v1::ResumeRequest { group, requested_by, seen_epoch, reason })
            .await
            .map(|_| of_group),
        Verb::Approve | Verb::Reject => {
            let reject = action.verb == Verb::Reject;
            visit.access().approve(v1::ApproveRequest { id: action.name.to_owned(), reject, reason }).await?;
            let is_failover = matches!(action.subject, Subject::Request(approval) if approval.action == AuditAction::Failover.word());
            Ok(action
                .confirmation()
                .filter(|_| is_failover)
                .map_or("approvals".to_owned(), |group| link("group", &[("name", group)])))
        }
    }
}

/// The subject, the claimed name, the reason, and the epoch that the visitor saw.
fn fields(action: &Action<'_>, mode: Mode) -> (String, String, Option<String>, Option<u64>) {
    (
        action.name.to_owned(),
        ANONYMOUS.to_owned(),
        action.params.optional("reason"),
        action.params.number("epoch").filter(|_| mode == Mode::Real),
    )
}

async fn transition(action: &Action<'_>, mode: Mode) -> Result<Streaming<v1::TransitionProgress>, Status> {
    let (group, requested_by, reason, seen_epoch) = fields(action, mode);
    // The API lets a failback name no member.
    let shown =
        action.params.optional("shown").filter(|_| mode == Mode::Real && action.verb != Verb::Failback);
    let (to, mut admin) = (action.flag("to").or(shown), action.visit.admin());
    let answer = if action.verb == Verb::Failover {
        let allow_data_loss = action.flag("allow-data-loss").is_some();
        admin
            .failover(v1::FailoverRequest {
                group,
                to,
                allow_data_loss,
                host_is_off: action.flag("host-is-off").is_some(),
                dry_run: mode == Mode::DryRun,
                reason,
                requested_by,
                seen_epoch,
            })
            .await
    } else {
        let (failback, allow_differences) =
            (action.verb == Verb::Failback, action.flag("allow-differences").is_some());
        admin
            .switchover(v1::SwitchoverRequest {
                group,
                to,
                dry_run: mode == Mode::DryRun,
                reason,
                requested_by,
                failback,
                allow_differences,
                abort_transactions: action.flag("abort-transactions").is_some(),
                seen_epoch,
            })
            .await
    };
    Ok(answer?.into_inner())
}

async fn run(action: &Action<'_>, mode: Mode) -> Result<RunReport, Status> {
    let (subject, requested_by, reason, seen_epoch) = fields(action, mode);
    let of_site = if action.verb == Verb::Return { RunKind::Return } else { RunKind::Evacuation };
    let on_failure = match action.flag("on-failure").as_deref() {
        Some("continue") => OnFailure::Continue,
        Some("roll-back") => OnFailure::RollBack,
        _ => OnFailure::Stop,
    };
    let request = v1::StartRunRequest {
        kind: if action.verb == Verb::Drill { RunKind::Drill } else { of_site }.into(),
        at_once: action.flag("at-once").and_then(|count| count.parse().ok()).unwrap_or(4),
        on_failure: on_failure.into(),
        ungraceful: action.flag("ungraceful").is_some(),
        allow_unprotected: action.flag("allow-unprotected").is_some(),
        subject,
        dry_run: mode == Mode::DryRun,
        requested_by,
        reason,
        seen_epoch,
    };
    Ok(action.visit.recovery().start_run(request).await?.into_inner().into())
}

fn failure(checks: &[CheckReport]) -> Option<String> {
    checks.iter().find(|check| !check.passed).map(|check| check.detail.clone())
}
