//! Writes requests and their outcomes into the audit trail.
//!
//! A change and its entry are one entry of the log, so neither exists without the other. A refusal waits in a short
//! queue, so that no caller can fill the log with them. So does the failure of a transition or a run that a request has started.

mod work;

pub(crate) use work::Work;

use super::caller::Caller;
use super::refuse;
use super::router::{Route, Router, UNARY_WITHIN};
use crate::opaque::Opaque;
use metrics::counter;
use parking_lot::Mutex;
use primacy_consensus::{CommitResult, Consensus};
use primacy_core::{
    AccessRole, Act, ActOutcome, AdminCommand, Command, Execution, GroupName, Identity, Scope,
};
use primacy_runtime::{sleep_until, slot_within, timeout, wall};
use primacy_wire::v1::site_client::SiteClient;
use primacy_wire::{Refusal, v1};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tonic::metadata::MetadataMap;
use work::WorkState;

const REFUSAL_EVERY: Duration = Duration::from_millis(100);
/// The most refusals of one identity that wait; ten times as many may wait in all. Further ones are only counted.
const WAITING_MAX: usize = 20;
/// The longest text of an entry.
const TEXT_BYTES_MAX: usize = 2_000;

/// The rule of the refusal that ends a dry run whose checks have passed. Its message says what would happen.
pub(crate) const FORESEEN: &str = "foreseen";

/// Writes the audit trail.
pub(super) struct Trail {
    consensus: Opaque<Consensus>,
    router: Arc<Router>,
    /// The refusals and the reads that wait for their entries.
    queued: Mutex<VecDeque<Act>>,
    /// What requests at this node have started, each with the entry for its failure.
    under_way: Mutex<Vec<(Work, Act)>>,
}

/// The admitted caller of a change, and how long it waits.
#[derive(Clone, Debug)]
pub(crate) struct Requester {
    pub(crate) caller: Caller,
    /// The name for the history.
    pub(crate) by: String,
    /// The id of its approval, and who gave that.
    pub(crate) approved: Option<(String, Identity)>,
    pub(crate) within: Duration,
    /// The epoch on which it has based its request.
    pub(crate) seen: Option<primacy_core::Epoch>,
    pub(crate) execution: Execution,
}

/// What a request would do.
#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub(crate) action: &'static str,
    pub(crate) groups: Vec<GroupName>,
    pub(crate) detail: String,
    /// Set if the request needs an approval, and goes without one.
    pub(crate) emergency: Option<String>,
    /// Set if the request's checks hold only in this term.
    pub(crate) term: Option<primacy_core::Term>,
}

impl Requester {
    pub(crate) fn of(metadata: &MetadataMap, claimed: &str) -> Requester {
        let caller = Caller::of(metadata);
        Requester {
            by: caller.name(claimed),
            caller,
            approved: None,
            seen: None,
            within: refuse::deadline(metadata, UNARY_WITHIN),
            execution: Execution::Real,
        }
    }

    pub(crate) fn having_seen(self, epoch: Option<u64>) -> Requester {
        Requester { seen: epoch.map(primacy_core::Epoch), ..self }
    }

    fn act(&self, operation: &Operation, outcome: ActOutcome) -> Act {
        Act {
            at: wall(),
            by: clip(&self.by),
            proven: self.caller.identity.is_some(),
            via: self.caller.via.clone(),
            action: operation.action.to_owned(),
            groups: operation.groups.clone(),
            detail: clip(&operation.detail),
            outcome,
            approved_by: self.approved.as_ref().map(|(_, by)| by.to_string()),
            emergency: operation.emergency.as_deref().map(clip),
        }
    }
}

impl Operation {
    pub(crate) fn new(action: &'static str, groups: Vec<GroupName>, detail: impl Into<String>) -> Operation {
        Operation { action, groups, detail: detail.into(), emergency: None, term: None }
    }

    /// The action, groups and detail of the operation in one line.
    pub(crate) fn words(&self) -> String {
        let head: Vec<&str> =
            [self.action].into_iter().chain(self.groups.iter().map(GroupName::as_str)).collect();
        let colon = if self.detail.is_empty() { "" } else { ": " };
        format!("{}{colon}{}", head.join(" "), self.detail)
    }

    /// This operation, with its result added to the detail.
    pub(crate) fn with_result(&self, result: &str) -> Operation {
        Operation { detail: with_result(result, &self.detail), ..self.clone() }
    }

    /// This operation with the result "nothing changed", for a request whose goal held before.
    pub(crate) fn without_effect(&self) -> Operation {
        self.with_result("nothing changed")
    }
}

fn with_result(result: &str, request: &str) -> String {
    if request.is_empty() { result.to_owned() } else { format!("{result} ({request})") }
}

fn clip(text: &str) -> String {
    match text.len() {
        ..=TEXT_BYTES_MAX => text.to_owned(),
        _ => format!("{}...", &text[..text.floor_char_boundary(TEXT_BYTES_MAX - 3)]),
    }
}

impl Trail {
    pub(super) fn new(consensus: Consensus, router: Arc<Router>) -> Trail {
        Trail { consensus: consensus.into(), router, queued: Mutex::default(), under_way: Mutex::default() }
    }

    /// Begins the trail and the journal of a new cluster. Their first command must come before all others.
    pub(crate) async fn begin(&self, within: Duration) -> Result<(), Refusal> {
        if self.consensus.read(|state| state.admin.since.is_none()) {
            let command = AdminCommand::Begin { at: wall() }.into();
            self.consensus.propose(command, within).await.map_err(refuse::propose)?;
        }
        Ok(())
    }

    /// Commits a command together with its entry.
    pub(crate) async fn commit(
        &self,
        requester: &Requester,
        operation: &Operation,
        command: Command,
    ) -> Result<CommitResult, Refusal> {
        self.end_dry_run(requester, operation, std::slice::from_ref(&command))?;
        self.begin(requester.within).await?;
        let committed = self.audit(requester, operation, ActOutcome::Done, Some(command)).await?;
        for event in &committed.events {
            if let primacy_core::Event::TransitionStarted { group, epoch, .. } = event {
                self.follow(requester, operation, Work::Transition(group.clone(), *epoch));
            }
        }
        Ok(committed)
    }

    /// Lets only a real run go on. A dry run ends with the refusal of one of its commands, or else with [`FORESEEN`].
    pub(crate) fn end_dry_run(
        &self,
        requester: &Requester,
        operation: &Operation,
        commands: &[Command],
    ) -> Result<(), Refusal> {
        if !requester.execution.is_dry() {
            return Ok(());
        }
        let mut state = self.consensus.read(primacy_core::State::clone);
        let last = self.consensus.membership().last_index.unwrap_or(0).max(state.revision.0);
        for (index, command) in (last + 1..).zip(commands) {
            state.apply(index, command).map_err(|rejected| Refusal::from(&rejected))?;
        }
        let how = if operation.emergency.is_some() { " without an approval" } else { "" };
        Err(Refusal::rule(FORESEEN, format!("would do{how}: {}", operation.words())))
    }

    /// Adds a second entry if the work fails.
    pub(crate) fn follow(&self, requester: &Requester, operation: &Operation, work: Work) {
        self.under_way.lock().push((work, requester.act(operation, ActOutcome::Refused)));
    }

    fn queue_failed_work(&self) {
        self.under_way.lock().retain(|(work, act)| match self.consensus.read(|state| work.state(state)) {
            WorkState::UnderWay => true,
            WorkState::Ended => false,
            WorkState::Failed(why) => {
                self.queue(Act { at: wall(), detail: clip(&with_result(&why, &act.detail)), ..act.clone() });
                false
            }
        });
    }

    /// Commits an entry and its effect. Every node must know the trail.
    pub(crate) async fn audit(
        &self,
        requester: &Requester,
        operation: &Operation,
        outcome: ActOutcome,
        effect: Option<Command>,
    ) -> Result<CommitResult, Refusal> {
        self.end_dry_run(requester, operation, effect.as_slice())?;
        let (act, ends) =
            (requester.act(operation, outcome), requester.approved.as_ref().map(|(id, _)| id.clone()));
        let command = AdminCommand::Audit { act, ends, effect: effect.map(Box::new) }.into();
        let committed = self
            .consensus
            .propose_in(operation.term, command, requester.within)
            .await
            .map_err(refuse::propose)?;
        if let Some(reason) = &operation.emergency {
            counter!("primacy_emergencies_total").increment(1);
            tracing::error!(
                by = requester.by,
                action = operation.action,
                detail = operation.detail,
                reason,
                "emergency: a request went without its approval"
            );
        }
        Ok(committed)
    }

    /// The entry that rejects a waiting request.
    pub(crate) fn rejection(requester: &Requester, operation: &Operation, id: &str) -> Command {
        AdminCommand::Audit {
            act: requester.act(operation, ActOutcome::Done),
            ends: Some(id.to_owned()),
            effect: None,
        }
        .into()
    }

    /// Records a refusal by a rule, and passes it on.
    pub(crate) fn refused(&self, requester: &Requester, operation: &Operation, refusal: Refusal) -> Refusal {
        if !requester.execution.is_dry() && matches!(refusal, Refusal::Rule { .. } | Refusal::Invalid { .. })
        {
            self.note_refusal(
                &requester.caller,
                operation.action,
                operation.groups.clone(),
                &with_result(&refusal.to_string(), &operation.detail),
            );
        }
        refusal
    }

    /// Queues the refusal of an operation that the trail has as begun, also for a caller without an identity.
    pub(crate) fn note_failure(&self, requester: &Requester, operation: Operation, refusal: &Refusal) {
        let detail = with_result(&refusal.to_string(), &operation.detail);
        self.queue(requester.act(&Operation { detail, ..operation }, ActOutcome::Refused));
    }

    /// Queues the refusal of a caller that has any role.
    pub(crate) fn note_refusal(&self, caller: &Caller, action: &str, groups: Vec<GroupName>, detail: &str) {
        if caller.identity.is_none()
            || !self.consensus.read(|state| caller.may(state, AccessRole::Viewer, Scope::Some))
        {
            return;
        }
        let requester = Requester {
            caller: caller.clone(),
            by: caller.name(""),
            approved: None,
            seen: None,
            within: UNARY_WITHIN,
            execution: Execution::Real,
        };
        let act = requester.act(&Operation::new("", groups, detail), ActOutcome::Refused);
        self.queue(Act { action: action.to_owned(), ..act });
    }

    /// Queues a read of data. Returns false if there is no room for it.
    pub(crate) fn note_read(&self, requester: &Requester, operation: &Operation) -> bool {
        self.queue(requester.act(operation, ActOutcome::Done))
    }

    /// Returns false if there is no room for the entry.
    pub(super) fn queue(&self, act: Act) -> bool {
        let mut waiting = self.queued.lock();
        let has_room = waiting.len() < 10 * WAITING_MAX
            && waiting.iter().filter(|other| other.by == act.by).count() < WAITING_MAX;
        waiting.extend(has_room.then_some(act));
        has_room
    }

    /// Commits a queued entry, or passes it to the leader. Returns false if it should be tried again.
    async fn record_queued(&self, act: &Act) -> bool {
        match self.router.route(&MetadataMap::new()) {
            Ok(Route::Here) if self.begin(UNARY_WITHIN).await.is_err() => false,
            Ok(Route::Here) => {
                let command = AdminCommand::Audit { act: act.clone(), ends: None, effect: None }.into();
                self.consensus.propose(command, UNARY_WITHIN).await.is_ok()
            }
            Ok(Route::Leader(channel)) => {
                let (mut leader, message) = (SiteClient::new(channel), v1::Act::from(act));
                let answer = if act.outcome == ActOutcome::Done {
                    timeout(UNARY_WITHIN, leader.record_read(message)).await
                } else {
                    timeout(UNARY_WITHIN, leader.record_refusal(message)).await
                };
                answer.is_ok_and(|answer| answer.is_ok())
            }
            Err(_) => false,
        }
    }

    /// Begins the trail, and empties the queue of refusals.
    pub(super) async fn keep(&self) {
        loop {
            sleep_until(slot_within(REFUSAL_EVERY)).await;
            if self.consensus.has_authority() {
                // The next round tries again.
                let _ = self.begin(UNARY_WITHIN).await;
            }
            self.queue_failed_work();
            let next = self.queued.lock().front().cloned();
            if let Some(act) = next
                && self.record_queued(&act).await
            {
                self.queued.lock().pop_front();
            }
        }
    }
}
