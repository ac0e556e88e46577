//! Deletes what the retention no longer needs, and what failed bases have left. Only the node with the lease does that.

use super::take_result;
use primacy_backup_recorder::Recorder;
use primacy_backup_store::FamilyKey;
use primacy_config::NodeConfig;
use primacy_core::{Execution, GroupName, GroupSpec, Moment};
use primacy_runtime::{Task, blocking, now, spawn, wall};
use std::sync::Arc;
use std::time::Duration;

/// A short retention is pruned four times in its length.
const PRUNE_EVERY: Duration = Duration::from_hours(1);
const AGAIN_AFTER: Duration = Duration::from_mins(5);

/// What is to be deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Deletion {
    OlderThan(Duration),
    Leftovers(Vec<String>),
}

#[derive(Default)]
pub(super) struct Pruning {
    running: Option<Task<Result<(), String>>>,
    /// When each kind of deletion last began.
    pruned_at: Moment,
    tidied: (Moment, Vec<String>),
    pub(super) failure: Option<String>,
}

impl Pruning {
    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(super) fn cancel(&mut self) {
        if self.running.take().is_some() {
            self.make_due();
        }
    }

    /// Ends a pruning under way. What failed bases have left is still removed.
    pub(super) fn keep_old_objects(&mut self) {
        if self.pruned_at > self.tidied.0 {
            self.cancel();
        }
    }

    pub(super) fn make_due(&mut self) {
        (self.pruned_at, self.tidied) = Default::default();
    }

    /// Takes in a deletion that has ended.
    pub(super) fn take_in(&mut self, group: &GroupName, recorder: &Recorder) {
        let Some(ended) = take_result(&mut self.running) else { return };
        self.failure = ended.map_or_else(|error| Some(error.to_string()), Result::err);
        if let Some(error) = &self.failure {
            tracing::warn!(%group, error, "cannot prune the backup");
        }
        recorder.survey(Vec::new());
    }

    /// The deletion that is due. `retention` is none while old objects must stay.
    pub(super) fn due(&self, retention: Option<Duration>, leftovers: Vec<String>) -> Option<Deletion> {
        let is_new = leftovers != self.tidied.1 || now().since(self.tidied.0) >= AGAIN_AFTER;
        let pause = if self.failure.is_some() { AGAIN_AFTER } else { PRUNE_EVERY };
        let old = retention.filter(|retention| now().since(self.pruned_at) >= pause.min(*retention / 4));
        let due = (is_new && !leftovers.is_empty()).then_some(Deletion::Leftovers(leftovers));
        due.or(old.map(Deletion::OlderThan)).filter(|_| !self.is_running())
    }

    pub(super) fn start(
        &mut self,
        config: Arc<NodeConfig>,
        group: GroupSpec,
        family: FamilyKey,
        deletion: Deletion,
    ) {
        match &deletion {
            Deletion::OlderThan(_) => self.pruned_at = now(),
            Deletion::Leftovers(folders) => self.tidied = (now(), folders.clone()),
        }
        self.running = Some(spawn(async move {
            let opened = blocking(move || config.backup.open_to_prune(&group)).await;
            let Some(backup) = opened.map_err(|error| error.to_string())?? else { return Ok(()) };
            let deleted = match deletion {
                Deletion::OlderThan(retention) => {
                    backup.for_family(family).prune(retention, wall(), Execution::Real).await.map(drop)
                }
                Deletion::Leftovers(folders) => backup.remove_unfinished(&folders).await,
            };
            deleted.map_err(|error| error.to_string())
        }));
    }
}
