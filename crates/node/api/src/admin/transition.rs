//! Switchovers and failovers that an operator requests: the checks, the start of the transition, then each
//! phase.
//!
//! The stream of progress reads the replicated state, so it is the same whichever node leads meanwhile. It
//! ends early if this node loses its connection to the leader, or if the transition takes too long. The last
//! message then says how to find out the result.

mod boundary;
mod host_off;

use super::Progress;
use super::approvals::{Change, ProtectedRequest};
use crate::trail::{Operation, Requester};
use crate::{Api, refuse};
use futures::StreamExt;
use primacy_core::{AccessRole, AuditAction, Cause, Command, Epoch, GroupName, MemberName, Transition};
use primacy_node::lead::fault::{self, Place, command_word};
use primacy_rules::decide::approval::{self, Effect};
use primacy_rules::decide::check::{self, CheckResults, Request};
use primacy_rules::decide::detect::host::SignOfLife;
use primacy_runtime::{Task, now, sleep, spawn, wall};
use primacy_wire::v1::transition_progress::News;
use primacy_wire::v1::waiting_request::Request as Waiting;
use primacy_wire::{Refusal, WireError, v1};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::Status;

const PROPOSE_WITHIN: Duration = Duration::from_secs(5);
/// The stream does not follow a transition for longer.
const FOLLOW_WITHIN: Duration = Duration::from_mins(1);
/// A node without contact to the leader for longer cannot tell how the transition goes on.
const IN_TOUCH_WITHIN: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_secs(1);
const CHECK_EVERY: Duration = Duration::from_millis(50);
const WAITING_MAX: usize = 32;

enum Kind {
    Switchover,
    /// With the request as it came, which may have to wait for an approval.
    Failover(v1::FailoverRequest),
}

pub(super) fn switchover(
    api: &Arc<Api>,
    requester: Requester,
    message: v1::SwitchoverRequest,
) -> Result<Progress, Status> {
    if message.failback && message.to.is_some() {
        return Err(WireError::new(
            "to",
            "it is set, and a failback chooses the most preferred member itself",
        )
        .into());
    }
    let group = refuse::name(&message.group, "group")?;
    let is_kafka = api.consensus.read(|state| state.groups.get(&group).is_some_and(|g| g.spec.is_kafka()));
    let request = Request {
        group,
        to: member(message.to.as_deref())?,
        requested_by: requester.by.clone(),
        reason: message.reason,
        allow_data_loss: message.abort_transactions && is_kafka,
        allow_differences: message.allow_differences,
        cause: if message.failback { Cause::Failback } else { Cause::Operator },
    };
    Ok(run(api, requester, Kind::Switchover, request, message.dry_run))
}

pub(super) fn failover(
    api: &Arc<Api>,
    requester: Requester,
    message: v1::FailoverRequest,
) -> Result<Progress, Status> {
    let request = Request {
        group: refuse::name(&message.group, "group")?,
        to: member(message.to.as_deref())?,
        requested_by: requester.by.clone(),
        reason: message.reason.clone(),
        allow_data_loss: message.allow_data_loss,
        allow_differences: false,
        cause: Cause::Operator,
    };
    let dry_run = message.dry_run;
    Ok(run(api, requester, Kind::Failover(message), request, dry_run))
}

fn member(name: Option<&str>) -> Result<Option<MemberName>, Status> {
    name.map(|name| refuse::name(name, "to")).transpose()
}

type Answer = Result<v1::TransitionProgress, Status>;

fn run(api: &Arc<Api>, requester: Requester, kind: Kind, request: Request, dry_run: bool) -> Progress {
    let (sink, answers) = mpsc::channel::<Answer>(WAITING_MAX);
    let call = TransitionCall { api: api.clone(), requester, sink };
    let task: Task<()> = spawn(async move {
        if let Err(refusal) = call.carry_out(kind, request, dry_run).await {
            // Fails only if the client is gone.
            let _ = call.sink.send(Err(refusal.into())).await;
        }
    });
    let answers = tokio_stream::wrappers::ReceiverStream::new(answers);
    // The task lives as long as the client reads the stream. The transition does not depend on it.
    answers
        .map(move |answer| {
            let _ = &task;
            answer
        })
        .boxed()
}

struct TransitionCall {
    api: Arc<Api>,
    requester: Requester,
    sink: mpsc::Sender<Answer>,
}

impl TransitionCall {
    async fn carry_out(&self, kind: Kind, request: Request, dry_run: bool) -> Result<(), Refusal> {
        let (api, requester, groups) = (&self.api, &self.requester, vec![request.group.clone()]);
        let action = match (&kind, request.cause) {
            (Kind::Failover(_), _) => AuditAction::Failover.word(),
            (Kind::Switchover, Cause::Failback) => "failback",
            (Kind::Switchover, _) => "switchover",
        };
        api.guard.permit_all(&requester.caller, AccessRole::Operator, &groups, action)?;
        let requester = &Requester { within: PROPOSE_WITHIN, ..requester.clone() };
        let _request = api.cluster_view.begin_request();
        api.wait_for_first_reports().await;
        let host_is_off = matches!(&kind, Kind::Failover(message) if message.host_is_off);
        let signs = if host_is_off { host_off::signs(api, &request.group).await } else { vec![] };
        let is_switchover = matches!(kind, Kind::Switchover);
        let takes_a_risk = !is_switchover && (request.allow_data_loss || host_is_off);
        let compared = if is_switchover { groups.clone() } else { Vec::new() };
        futures::join!(api.services.compare_now(compared), api.services.look_now(&groups));
        let term = api.read_as_leader(requester).await?;
        let turn = if takes_a_risk && !dry_run { Some(api.turn(term, requester).await?) } else { None };
        let checked = match kind {
            Kind::Switchover if !dry_run => self.check_patiently(&request).await?,
            Kind::Failover(_) if host_is_off => self.check_host(&request, &signs)?,
            Kind::Switchover | Kind::Failover(_) => self.check(&kind, &request)?,
        };
        let needs_approval =
            takes_a_risk && api.consensus.read(|state| approval::is_protected(state, &request.group));
        let approval =
            needs_approval.then(|| ("approval", true, "a second operator must approve it".to_owned()));
        let checks =
            checked.checks.iter().map(|c| (c.name.word(), c.passed, c.detail.clone())).chain(approval);
        let checks = checks.map(|(name, passed, detail)| v1::Check { name: name.to_owned(), passed, detail });
        let mut operation = Operation::new(action, groups, request.reason.clone().unwrap_or_default());
        // After the checks: their intent names its epoch, so `apply` refuses it after any later change.
        api.check_seen(requester, &operation)?;
        // Before the checks are sent: the client leaves when one has failed.
        let start = checked.start.map_err(Refusal::from).and_then(|start| self.permit_abort(start));
        let start =
            start.map_err(
                |refusal| if dry_run { refusal } else { api.trail.refused(requester, &operation, refusal) },
            );
        let to = start.as_ref().ok().map(|start| start.to.to_string());
        self.send(News::Checks(v1::Checks { checks: checks.collect(), to, waiting: None })).await;
        let start = start?;
        if dry_run {
            return Ok(());
        }
        let start = self.at_boundary(start, &request).await;
        let start = start.map_err(|refusal| api.trail.refused(requester, &operation, refusal))?;
        let accepted = match (request.allow_data_loss, is_switchover) {
            (true, true) => ", with --abort-transactions".to_owned(),
            (true, false) => format!(", with {} accepted", start.lost),
            (false, _) => String::new(),
        };
        let reason = request.reason.iter().map(|reason| format!(": {reason}")).next().unwrap_or_default();
        let off = start.evidence.iter().filter_map(primacy_core::Evidence::declared_off);
        let off = off
            .map(|member| format!(", with the host of {member} declared off"))
            .collect::<Vec<_>>()
            .concat();
        let differences = if request.allow_differences { ", with --allow-differences" } else { "" };
        operation.detail = format!("to {}{off}{accepted}{differences}{reason}", start.to);
        if let (Kind::Failover(message), Some(turn)) = (kind, &turn)
            && (needs_approval || requester.approved.is_some())
        {
            let protected = ProtectedRequest {
                request: Change::Other(Waiting::Failover(v1::FailoverRequest {
                    to: Some(start.to.to_string()),
                    ..message
                })),
                effect: api.consensus.read(|state| Effect::from_failover(state, &start)),
                role: AccessRole::Operator,
                epoch: start.from.as_ref().map_or(0, |(_, epoch)| epoch.0),
            };
            operation = api.require_approval(turn, requester, operation, protected).await?;
        }
        let command = Command::StartTransition(Box::new(start));
        let word = command_word(&command);
        let committed = match turn {
            // Both commands are proposed at once, so that no rule starts another transition between them.
            Some(turn) if host_is_off => {
                let before = host_off::commands_before(api, &request.group);
                api.trail.end_dry_run(
                    requester,
                    &operation,
                    &[before.as_slice(), std::slice::from_ref(&command)].concat(),
                )?;
                let cleared = host_off::clear_the_way(api, before, term);
                futures::future::join(cleared, turn.commit(requester, operation, command)).await.1?
            }
            Some(turn) => turn.commit(requester, operation, command).await?,
            None => api.operate(requester, &operation, command).await?,
        };
        fault::reach(Place::Committed(word));
        self.follow(&request.group, Epoch(committed.revision.0)).await
    }

    /// Repeats the checks of a switchover while their refusal may pass. Keeps the refusal if the primary changes
    /// meanwhile: the operator did not ask to move the next one.
    async fn check_patiently(&self, request: &Request) -> Result<CheckResults, Refusal> {
        let epoch = || {
            self.api.consensus.read(|state| Some(state.groups.get(&request.group)?.primary.as_ref()?.epoch))
        };
        let (asked_under, until) = (epoch(), now().after(check::CheckResults::PASSES_WITHIN));
        let mut checked = self.check(&Kind::Switchover, request)?;
        while checked.may_pass() && now() < until {
            sleep(CHECK_EVERY).await;
            let next = self.check(&Kind::Switchover, request)?;
            if epoch() != asked_under {
                break;
            }
            checked = next;
        }
        Ok(checked)
    }

    fn check(&self, kind: &Kind, request: &Request) -> Result<CheckResults, Refusal> {
        let (at, stamp) = (now(), wall());
        let checked = self.api.cluster_view.read(|view| {
            self.api.consensus.read(|state| match kind {
                Kind::Switchover => check::switchover(state, view, request, at, stamp),
                Kind::Failover(_) => check::failover(state, view, request, at, stamp),
            })
        });
        match checked {
            None => Err(self.api.router.refuse_as_follower()),
            Some(checked) => checked.map_err(Refusal::from),
        }
    }

    fn check_host(
        &self,
        request: &Request,
        signs: &[(MemberName, SignOfLife)],
    ) -> Result<CheckResults, Refusal> {
        let checked = self.api.cluster_view.read(|view| {
            self.api
                .consensus
                .read(|state| check::host_off::failover(state, view, request, signs, now(), wall()))
        });
        Ok(checked.ok_or_else(|| self.api.router.refuse_as_follower())??)
    }

    /// Sends each phase once, whichever node performs it.
    async fn follow(&self, group: &GroupName, epoch: Epoch) -> Result<(), Refusal> {
        let mut revisions = self.api.consensus.revision_watch();
        let mut stopping = self.api.stopping.clone();
        let give_up_at = now().after(FOLLOW_WITHIN);
        let mut sent = None;
        loop {
            let found = self.api.consensus.read(|state| {
                let group = state.groups.get(group)?;
                let all = group.transition.iter().chain(&group.history);
                all.filter(|t| t.epoch == epoch).map(Transition::clone).next()
            });
            let Some(transition) = found else {
                return Err(lost(group, "the transition is no longer in the history"));
            };
            if self.send_new_phases(&transition, &mut sent).await {
                return Ok(());
            }
            if now() >= give_up_at {
                return Err(lost(group, "it has not ended within a minute"));
            }
            if self.api.consensus.staleness().is_none_or(|age| age > IN_TOUCH_WITHIN) {
                return Err(lost(group, "this node lost its connection to the leader"));
            }
            tokio::select! {
                biased;
                _ = stopping.changed() => return Err(lost(group, "this node is stopping")),
                changed = revisions.changed() => if changed.is_err() {
                    return Err(lost(group, "this node is stopping"));
                },
                () = self.sink.closed() => return Ok(()),
                () = sleep(LOOK_EVERY) => {}
            }
        }
    }

    /// Sends the phases that were not sent yet. Returns true once the transition has ended.
    async fn send_new_phases(&self, transition: &Transition, sent: &mut Option<usize>) -> bool {
        if sent.is_none() {
            self.send(News::Started(transition.into())).await;
        }
        let before = sent.unwrap_or(0);
        for record in transition.phases.iter().skip(before) {
            self.send(News::Phase(record.into())).await;
        }
        *sent = Some(transition.phases.len());
        let ended = transition.outcome.is_some();
        if ended {
            self.send(News::Ended(transition.into())).await;
        }
        ended
    }

    async fn send(&self, news: News) {
        // Fails if the client is gone. The transition goes on all the same.
        let _ = self.sink.send(Ok(v1::TransitionProgress { news: Some(news) })).await;
    }
}

fn lost(group: &GroupName, why: &str) -> Refusal {
    let message = format!(
        "{why}; the cluster goes on with the transition or rolls it back: `primacy history {group} --last 1` and \
         `primacy status {group}` show the result"
    );
    Refusal::OutcomeUnknown { message }
}
