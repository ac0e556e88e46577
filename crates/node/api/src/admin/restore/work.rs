//! Carries out the restores that the committed state gives to this node.

use super::{RestoreService, plan};
use crate::Api;
use futures::future::BoxFuture;
use primacy_backup_restore::{
    Cluster, Endpoint, Error, InPlace, Members, Progress, Recipe, RestoreId, RestoreOutcome, Undo, abandon,
    forget, set_aside, shared_database,
};
use primacy_backup_store::{Backup, PATIENCE};
use primacy_core::{Restore, RestoreStage, RestoredData};
use primacy_runtime::{Task, now, sleep, sleep_until, slot_within, spawn, timeout, wall};
use primacy_wire::v1;
use primacy_wire::v1::restores_server::Restores;
use std::sync::Arc;
use std::time::Duration;
use tonic::Request;

const LOOK_EVERY: Duration = Duration::from_millis(200);
const TIDY_WITHIN: Duration = Duration::from_secs(30);
/// A node that lacks the store or a scratch server lets a restore move on, until it has moved so often.
const ATTEMPTS_MAX: u32 = 10;
const UNKNOWN_SHARING: &str =
    "it is unknown whether an application wrote to a spare database during the copy";

/// One stage of one restore on this node.
struct Work {
    api: Arc<Api>,
    restore: Restore,
    progress: Progress,
}

/// Runs until it is dropped.
pub(crate) async fn keep_restores(api: Arc<Api>) {
    let mut tasks: Vec<(Restore, Task<()>)> = Vec::new();
    loop {
        sleep_until(slot_within(LOOK_EVERY)).await;
        let under_way: Vec<Restore> =
            api.consensus.read(|state| state.admin.journal.progress.restores_under_way().cloned().collect());
        tasks.retain(|(begun, _)| under_way.iter().any(|restore| restore.is_same_work(begun)));
        for restore in under_way.iter().filter(|restore| restore.node == api.config.node.id) {
            if !tasks.iter().any(|(begun, _)| begun.is_same_work(restore)) {
                let work = Work { api: api.clone(), restore: restore.clone(), progress: Progress::default() };
                tasks.push((restore.clone(), spawn(work.run())));
            }
        }
        api.move_silent_restores(&under_way).await;
    }
}

impl Work {
    async fn run(self) {
        let (restore, group) = (&self.restore, &self.restore.request.group);
        let may_move_on = restore.stage == RestoreStage::Running && restore.attempt < ATTEMPTS_MAX;
        if may_move_on && self.api.backed_up(group).is_ok() && !self.has_means().await {
            return;
        }
        // A node that has restarted may know only an earlier state.
        self.confirm().await;
        let removed = async {
            while self.api.consensus.read(|state| state.groups.contains_key(group)) {
                self.confirm().await;
                sleep(LOOK_EVERY).await;
            }
        };
        let result = tokio::select! {
            biased;
            result = Box::pin(self.complete_stage()) => result,
            () = removed => Some(Err("the group was removed; its data may or may not be restored".to_owned())),
        };
        let restore = Some((&Restore { result, ..restore.clone() }).into());
        self.report(v1::ReportRestoreRequest { restore, completes: true }).await;
    }

    async fn has_means(&self) -> bool {
        let Ok((_, scratch)) = self.api.means_to_restore(&self.restore.request) else { return false };
        scratch.check().await.is_ok()
    }

    async fn complete_stage(&self) -> Option<Result<RestoredData, String>> {
        let (keys, flaw) = match self.restore.stage {
            RestoreStage::Running => match self.restore_keys().await {
                Ok(keys) => (Ok(keys), None),
                // A transaction goes on after one of its commands has failed.
                Err(Error::Failed(why)) => (self.give_up(&why).await, Some(why)),
                Err(error) => (self.give_up(&error.to_string()).await, None),
            },
            RestoreStage::Cancelling => (self.give_up("it was cancelled").await, None),
            RestoreStage::Tidying | RestoreStage::Ended => {
                let tidied = timeout(TIDY_WITHIN, repeated(|| forget(self))).await;
                if !matches!(tidied, Ok(Ok(()))) {
                    tracing::warn!(
                        restore = self.restore.id,
                        ?tidied,
                        "the mark of a restore stays until the next one"
                    );
                }
                return None;
            }
        };
        Some(match keys {
            Ok(keys) => Ok(self.measure(keys, flaw).await),
            Err(why) => Err(why),
        })
    }

    async fn restore_keys(&self) -> Result<u64, Error> {
        let request = &self.restore.request;
        let (own, scratch) = self.api.means_to_restore(request)?;
        let backup = self.api.source_backup(request)?.unwrap_or_else(|| own.clone());
        let restored = async {
            let (recipe, selection) =
                (&self.recipe(&backup).await?.for_group(&own), &plan::selection(request));
            let work = InPlace { recipe, selection, scratch: &scratch, progress: &self.progress };
            work.run(self.id(), if request.allow_data_loss { Undo::Optional } else { Undo::Required }, self)
                .await
        };
        let restored = restored.await;
        self.api.report_damage(&backup, restored.as_ref().is_err_and(Error::may_show_damage)).await;
        restored
    }

    /// No failure is reported before the primary has said that the restore has not happened.
    async fn give_up(&self, why: &str) -> Result<u64, String> {
        match repeated(|| abandon(self.id(), self)).await {
            Ok(RestoreOutcome::Restored(keys)) => Ok(keys),
            Ok(_) if self.restore.request.keys.is_some() => Err(format!("{why} (some keys may be restored)")),
            Ok(outcome @ RestoreOutcome::CopiesRemoved) => Err(match self.shared_database(outcome).await {
                Ok(None) => format!("{why} (no data was replaced)"),
                Ok(Some(database)) => format!(
                    "{why}; an application wrote to database {database} during the copy, and these keys were removed with the copies"
                ),
                Err(error) => format!("{why} (no data was replaced; {UNKNOWN_SHARING}: {error})"),
            }),
            Err(Error::Refused { message, .. }) => Err(format!("{why}; {message}")),
            Err(error) => {
                Err(format!("{why} (the primary does not tell whether data was replaced: {error})"))
            }
        }
    }

    async fn measure(&self, keys: u64, flaw: Option<String>) -> RestoredData {
        let mut data =
            RestoredData { moment: self.restore.request.at, at: wall(), keys, set_aside: None, flaw };
        let counted = async {
            let own = self.api.means_to_restore(&self.restore.request)?.0;
            let source = self.api.source_backup(&self.restore.request)?;
            let recipe = self.recipe(source.as_ref().unwrap_or(&own)).await?.for_group(&own);
            data.moment = recipe.untimed_from.unwrap_or(recipe.time);
            set_aside(&recipe, &plan::selection(&self.restore.request), self.id(), &self.progress).await
        };
        let shared = match counted.await {
            Ok(later) => {
                let shared = later.shared_databases.first().copied();
                (data.at, data.set_aside) = (later.until, Some(plan::summary(later)));
                Ok(shared)
            }
            Err(error) => {
                tracing::warn!(restore = self.restore.id, %error, "the writes that were set aside are unknown");
                let has_swapped = self.restore.request.keys.is_none();
                if has_swapped {
                    self.shared_database(RestoreOutcome::Restored(keys)).await
                } else {
                    Ok(None)
                }
            }
        };
        data.flaw = match shared {
            Ok(None) => data.flaw,
            Ok(Some(database)) => Some(format!(
                "an application wrote to database {database} during the copy, and these keys may now be among the restored ones"
            )),
            Err(error) => data.flaw.or_else(|| Some(format!("{UNKNOWN_SHARING}: {error}"))),
        };
        data
    }

    async fn shared_database(&self, outcome: RestoreOutcome) -> Result<Option<u32>, Error> {
        let (backup, _) = self.api.means_to_restore(&self.restore.request)?;
        shared_database(&backup, self.id(), outcome).await
    }

    /// A store that was just opened gives up soon if it takes no connection.
    async fn recipe(&self, backup: &Backup) -> Result<Recipe, Error> {
        let (moment, until) = (plan::moment(&self.restore.request), now().after(PATIENCE));
        loop {
            match Recipe::find(backup, &moment).await {
                Err(error) if error.may_pass() && now() < until => sleep(LOOK_EVERY).await,
                found => return found,
            }
        }
    }

    fn id(&self) -> RestoreId {
        RestoreId(self.restore.started_at)
    }

    /// Returns when the leader has accepted it. Work that has moved on waits here until it is dropped.
    async fn report(&self, report: v1::ReportRestoreRequest) {
        while RestoreService(self.api.clone()).report_restore(Request::new(report.clone())).await.is_err() {
            sleep(LOOK_EVERY).await;
        }
    }
}

impl Cluster for Work {
    fn members(&self) -> BoxFuture<'_, Members> {
        Box::pin(async {
            loop {
                match self.api.members_to_restore(&self.restore.request.group) {
                    Some(members) => return members,
                    None => sleep(LOOK_EVERY).await,
                }
            }
        })
    }

    fn replaced<'a>(&'a self, primary: &'a Endpoint) -> BoxFuture<'a, ()> {
        Box::pin(async {
            while self.members().await.primary.address == primary.address {
                sleep(LOOK_EVERY).await;
            }
        })
    }

    fn confirm(&self) -> BoxFuture<'_, ()> {
        let restore = v1::Restore { step: Some(plan::step(&self.progress)), ..(&self.restore).into() };
        Box::pin(self.report(v1::ReportRestoreRequest { restore: Some(restore), completes: false }))
    }
}

async fn repeated<'a, T>(attempt: impl Fn() -> BoxFuture<'a, Result<T, Error>>) -> Result<T, Error> {
    loop {
        match attempt().await {
            Err(Error::Interrupted(_)) => {}
            result => return result,
        }
        sleep(LOOK_EVERY).await;
    }
}
