//! The running actions of the leader. Each runs once at a time, needs authority, has a deadline, and is
//! aborted when the leadership ends.

use super::fault::{self, Place};
use crate::site::SiteServices;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use primacy_consensus::Consensus;
use primacy_core::{Action, ActionKind, Outcome, State, WallTime};
use primacy_redis::{ActionError, ActionExecutor};
use primacy_runtime::{Cancelled, now, spawn, wall};
use std::iter;
use std::sync::Arc;
use std::time::Duration;
use tracing::Instrument;

/// How long an action without a bound of its own may take.
const WITHIN: Duration = Duration::from_secs(1);
/// A change to the slots of a shard opens connections, asks other shards, and may look at every slot.
const SLOTS_WITHIN: Duration = Duration::from_secs(4);
/// A standby that needs longer for the stream of the backup goes on in the next action.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(20);
/// A rewind cannot go on in another action. It ends much sooner if it makes no progress.
const REWIND_WITHIN: Duration = Duration::from_mins(10);
/// How much longer than its bound a fence may take: it also connects, and reads the setting back.
const FENCE_SLACK: Duration = Duration::from_millis(250);

/// An action that ended.
pub(super) struct ActionResult {
    pub(super) action: Action,
    pub(super) started: WallTime,
    pub(super) took: Duration,
    pub(super) result: Result<Outcome, ActionError>,
}

/// The actions of one leadership. Dropping it aborts them.
#[derive(Default)]
pub(super) struct Actions {
    running: FuturesUnordered<BoxFuture<'static, ActionResult>>,
}

impl Actions {
    /// Begins an action that [`authorised`] has permitted. `span` is that of its transition.
    pub(super) fn begin(
        &mut self,
        executor: &ActionExecutor,
        services: &Arc<SiteServices>,
        action: Action,
        span: tracing::Span,
    ) {
        let (executor, services, asked) = (executor.clone(), services.clone(), action.clone());
        let (started, began) = (wall(), now());
        let perform = async move {
            let words = words(&action.kind);
            for word in &words {
                fault::reach(Place::Before(word));
            }
            let within = within(&action.kind);
            let result = match &action.kind {
                ActionKind::RecoverTail { .. } => services.have_rescued(&action, within).await,
                ActionKind::CatchUp { by, replid } => {
                    services.have_caught_up(&action, *by, replid, within).await
                }
                ActionKind::Rewind(order) => services.have_rewound(&action, order, within).await,
                ActionKind::Kill { run_id, pid } => services.have_killed(&action, run_id, *pid, within).await,
                ActionKind::Fence { .. }
                | ActionKind::Lift { .. }
                | ActionKind::Detach { .. }
                | ActionKind::SetFence { .. }
                | ActionKind::Promote(_)
                | ActionKind::Open { .. }
                | ActionKind::Mark { .. }
                | ActionKind::Tune { .. }
                | ActionKind::RaiseEpoch { .. }
                | ActionKind::RepairSlots(_)
                | ActionKind::Follow { .. } => executor.perform(&action, within).await,
            };
            let done = match &result {
                Ok(Outcome::TailRecovered { promoted: None, .. }) => &words[..1],
                Ok(_) => &words[..],
                Err(_) => &[],
            };
            for word in done {
                fault::reach(Place::After(word));
            }
            result
        };
        let performed = spawn(perform.instrument(span));
        self.running.push(Box::pin(async move {
            let panicked = |e: Cancelled| Err(ActionError { message: e.to_string(), permanent: false });
            let result = performed.await.unwrap_or_else(panicked);
            ActionResult { action: asked, started, took: now().since(began), result }
        }));
    }

    /// The next action that ends. Never returns while none runs.
    pub(super) async fn next(&mut self) -> ActionResult {
        match self.running.next().await {
            Some(done) => done,
            None => std::future::pending().await,
        }
    }
}

/// The word of an action, and `promote` if the action can end with the promotion.
fn words(kind: &ActionKind) -> Vec<&'static str> {
    let ends_in = matches!(kind, ActionKind::RecoverTail { then: Some(_), .. }).then_some("promote");
    iter::once(kind.word()).chain(ends_in).collect()
}

fn within(kind: &ActionKind) -> Duration {
    match kind {
        ActionKind::Fence { within, .. } => *within + FENCE_SLACK,
        ActionKind::RecoverTail { within, .. } => *within,
        ActionKind::Promote(promotion) if promotion.handover.is_some() => SLOTS_WITHIN,
        ActionKind::RepairSlots(_) => SLOTS_WITHIN,
        ActionKind::CatchUp { .. } => CATCH_UP_WITHIN,
        ActionKind::Rewind(_) => REWIND_WITHIN,
        ActionKind::Lift { .. }
        | ActionKind::Detach { .. }
        | ActionKind::Kill { .. }
        | ActionKind::SetFence { .. }
        | ActionKind::Promote(_)
        | ActionKind::Open { .. }
        | ActionKind::Mark { .. }
        | ActionKind::Tune { .. }
        | ActionKind::RaiseEpoch { .. }
        | ActionKind::Follow { .. } => WITHIN,
    }
}

/// Whether this node holds the quorum lease, and the committed state still permits the action's epoch.
pub(super) fn authorised(consensus: &Consensus, action: &Action) -> Result<(), &'static str> {
    if !consensus.has_authority() {
        return Err("the quorum's lease is not valid");
    }
    if !consensus.read(|state| names_epoch(state, action)) {
        return Err("the epoch is over");
    }
    Ok(())
}

fn names_epoch(state: &State, action: &Action) -> bool {
    state.groups.get(&action.group).is_some_and(|group| group.authorises(action.epoch))
}
