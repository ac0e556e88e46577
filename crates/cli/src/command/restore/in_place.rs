//! Starts a restore in place, and watches it.

use super::{RestoreArgs, say};
use crate::command::backup::others::{self, Use};
use crate::command::backup::{Reach, catch_up};
use crate::command::bar::Bar;
use crate::command::dry_run::{self, Request};
use crate::command::{Ask, failure_of, now_us, requested_by, understood};
use crate::exit::{Exit, Failure};
use crate::show::Stamp;
use crate::show::restore::{RestorePlanReport, RestoreReport, set_aside_words};
use futures::TryStreamExt;
use primacy_backup_restore::Check;
use primacy_client::ClientError;
use primacy_core::{GroupName, Restore, RestoreSource, WallTime};
use primacy_wire::v1;
use tokio::time::{sleep, timeout};

pub(super) async fn run(args: RestoreArgs, ask: &Ask) -> Result<(), Failure> {
    let (admin, screen) = (ask.client_in(&args.emergency)?.admin(), ask.screen);
    if args.cancel {
        let request =
            v1::CancelRestoreRequest { group: args.group.to_string(), requested_by: requested_by() };
        if args.dry_run {
            return dry_run::show_request(Request::CancelRestore(request), ask).await;
        }
        let ended =
            follow(admin.cancel_restore(request).await.map_err(|error| failure_of(&error))?, ask).await?;
        let ended = RestoreReport::from(&ended);
        return match ended.restored_at {
            None => say(screen, &ended.summary),
            Some(_) => Err(Failure::failed("the restore had happened already")),
        };
    }
    let mut reach = reach_of(&args, ask, args.time()).await?;
    let untimed_command = args.before.as_ref().filter(|_| args.at.is_none());
    // The lag after a failover is no reason to refuse.
    if reach == Reach::Behind && untimed_command.is_some() {
        reach = reach_of(&args, ask, None).await?;
    }
    let request = request(&args, reach, ask).await?;
    let mut planned = plan(request.clone(), &args, ask).await?;
    // The plan may have waited for the store, which then lets the backup catch up too.
    if reach == Reach::Behind && untimed_command.is_some() {
        reach = reach_of(&args, ask, None).await?;
        if reach != Reach::Behind {
            planned = plan(request.clone(), &args, ask).await?;
        }
    }
    let plan = planned;
    if let (Reach::Behind, Some(command)) = (reach, untimed_command) {
        let message = format!("the backup is behind, so it may lack the {command} that you mean");
        let remedy = format!(
            "repeat this when it has caught up, or add --at {} for the one that it has",
            WallTime(plan.moment_us)
        );
        return Err(Failure::refused(Check::Moment.word(), message).remedy(remedy));
    }
    let report = RestorePlanReport {
        group: args.group.to_string(),
        moment: Stamp(plan.moment_us),
        is_by_time: args.is_by_time(),
        clock_ahead_ms: plan.clock_ahead_ms,
        searched_from: plan.searched_from_us.map(Stamp),
        before: args.before,
        base: Stamp(plan.base_us),
        bytes: plan.bytes,
        untimed_from: plan.untimed_from_us.map(Stamp),
        dry_run: args.dry_run,
        keys: plan.keys,
        expired_keys: plan.expired_keys,
        set_aside: plan.later,
    };
    let pattern = plan.request.as_ref().and_then(v1::RestoreRequest::pattern);
    let later = set_aside_words(report.set_aside.as_ref(), pattern);
    say(
        screen,
        &format!("{}\nthis sets aside what came later, so far {later}", report.moment_text(now_us())),
    )?;
    let (node_id, reason) = (plan.node_id, args.asked.reason);
    let start = v1::StartRestoreRequest {
        request: plan.request,
        node_id,
        again: args.again,
        requested_by: requested_by(),
        reason,
    };
    if args.dry_run {
        say(screen, &dry_run::foresee(Request::StartRestore(start), &args.emergency, ask).await?.join("\n"))?;
        if args.precedes_restore {
            return say(screen, "it has passed its checks");
        }
        return if screen.json() { Ok(screen.object(&report)?) } else { say(screen, &report.dry_run_text()) };
    }
    let started = admin.start_restore(start).await.map_err(|error| failure_of(&error))?;
    let (id, node, group) = (started.id, started.node_id, args.group);
    say(
        screen,
        &format!(
            "restore {id} runs on n{node}, also without this command; to end it: primacy restore {group} --cancel"
        ),
    )?;
    let ended = follow(started, ask).await?;
    let ended = RestoreReport::from(&ended);
    if ended.failure.is_some() { Err(Failure::failed(ended.summary)) } else { Ok(()) }
}

async fn request(args: &RestoreArgs, reach: Reach, ask: &Ask) -> Result<v1::RestoreRequest, Failure> {
    let request = v1::RestoreRequest {
        group: args.group.to_string(),
        at_us: args.stored_time(reach.time(args.time()), ask.screen)?.map(|time| time.0),
        branch: args.branch.clone(),
        before: args.before.clone(),
        undoes: args.undo,
        prune: args.prune,
        allow_data_loss: args.allow_data_loss,
        hidden_versions: args.store.hidden_versions,
        ..v1::RestoreRequest::choosing(args.keys.clone(), args.db, args.source.as_ref())
    };
    let Some(id) = args.undo else {
        return Ok(request);
    };
    let Restore { request: undone, started_at, .. } = undone(id, args.source_group(), ask).await?;
    let prune = undone.keys.is_some();
    let same_slots = undone.source.map(|source| RestoreSource { group: undone.group, ..source });
    let v1::RestoreRequest { keys, database, source, .. } = v1::RestoreRequest::choosing(
        undone.keys,
        undone.database,
        args.source.as_ref().or(same_slots.as_ref()),
    );
    Ok(v1::RestoreRequest { at_us: Some(started_at.0), prune, keys, database, source, ..request })
}

/// The restore of that group which `--undo` names.
pub(super) async fn undone(id: u64, group: &GroupName, ask: &Ask) -> Result<Restore, Failure> {
    let undone = ask.client.admin().get_restore(v1::GetRestoreRequest { id }).await;
    let undone = understood(Restore::try_from(undone.map_err(|error| failure_of(&error))?))?;
    if undone.request.group != *group {
        return Err(Failure::usage(format!("restore {id} is one of {}", undone.request.group)));
    }
    Ok(undone)
}

/// Nothing is written into the backup of a removed shard.
async fn reach_of(args: &RestoreArgs, ask: &Ask, wanted: Option<WallTime>) -> Result<Reach, Failure> {
    match catch_up(ask, args.source_group(), wanted).await {
        Err(failure) if failure.may_name_no_group && args.source.is_some() => Ok(Reach::Complete),
        reach => reach,
    }
}

async fn plan(
    request: v1::RestoreRequest,
    args: &RestoreArgs,
    ask: &Ask,
) -> Result<v1::RestorePlan, Failure> {
    let request = v1::PlanRestoreRequest { request: Some(request), rehearse: args.dry_run };
    let mut news = ask.client.admin().plan_restore(request).await.map_err(|error| failure_of(&error))?;
    let bar = Bar;
    loop {
        match timeout(ask.timeout, news.try_next()).await {
            Ok(Ok(Some(v1::RestoreNews { plan: Some(plan), .. }))) => return Ok(plan),
            Ok(Ok(Some(v1::RestoreNews { step, others, .. }))) => {
                if args.branch.is_none() && args.undo.is_none() {
                    others::warn(args.source_group(), &others, Use::Restore)?;
                }
                show(&bar, step);
            }
            Ok(Ok(None) | Err(ClientError::TimedOut { .. })) | Err(_) => {
                let message = "the node that reads the backup has stopped answering; nothing was changed";
                return Err(Failure::new(Exit::NoLeader, message).remedy("repeat the command"));
            }
            Ok(Err(error)) => return Err(failure_of(&error)),
        }
    }
}

/// Waits for the end, and prints what has come back.
async fn follow(mut restore: v1::Restore, ask: &Ask) -> Result<Restore, Failure> {
    let (id, bar, group) = (restore.id, Bar, restore.request.clone().unwrap_or_default().group);
    while restore.stage() != v1::RestoreStage::Ended {
        show(&bar, restore.step);
        sleep(Bar::EVERY).await;
        restore = ask.client.admin().get_restore(v1::GetRestoreRequest { id }).await.map_err(|error| {
            Failure::new(Exit::Unknown, format!("restore {id} goes on without this command: {error}"))
                .remedy(format!("`primacy history {group}` shows how it ends"))
        })?;
    }
    drop(bar);
    let restore = understood(Restore::try_from(restore))?;
    let report = RestoreReport::from(&restore);
    if ask.screen.json() {
        ask.screen.object(&report)?;
    } else if report.restored_at.is_some() {
        ask.screen.line(&format!("{}\nset aside: {}", report.summary, report.loss_words()))?;
        ask.screen.line(&match report.set_aside {
            Some(_) => format!("to undo it: primacy restore {group} --undo {id}"),
            None => format!("to see whether it can be undone: primacy restore {group} --undo {id} --dry-run"),
        })?;
    }
    Ok(restore)
}

fn show(bar: &Bar, step: Option<v1::RestoreStep>) {
    let step = step.unwrap_or_else(|| v1::RestoreStep { phase: "waiting".to_owned(), done: 0, total: 0 });
    bar.show(&step.phase, step.done, step.total);
}
