//! Restores into a server or into files.

use super::{RestoreArgs, say, warn};
use crate::args::Global;
use crate::command::ask;
use crate::command::backup::others::Use;
use crate::command::backup::report_damage;
use crate::command::bar::Bar;
use crate::command::{invalid_file, now_us};
use crate::exit::Failure;
use crate::screen::Screen;
use crate::screen::units::plural;
use crate::show::Stamp;
use crate::show::restore::RestorePlanReport;
use clap::Args;
use futures::future::BoxFuture;
use primacy_backup_restore::{
    Check, Endpoint, Error, Existing, IntoOptions, KeyCount, Moment, Phase, Progress, Recipe, RestoreId,
    Scratch, Selection, check_directory, into_files, into_server, rehearse, rehearse_into, write_slots,
};
use primacy_backup_store::{Backup, ShardSlots};
use primacy_config::{NodeConfig, Secret, TlsFiles};
use primacy_core::Address;
use std::path::{Path, PathBuf};

/// The server of `--into`, and the scratch server on this host.
#[derive(Clone, Debug, Args)]
pub(super) struct ServerArgs {
    /// The user at the server of --into
    #[arg(long, value_name = "NAME", requires = "into_password_file")]
    into_user: Option<String>,

    /// A file with the password at that server
    #[arg(long, value_name = "FILE")]
    into_password_file: Option<PathBuf>,

    /// The authority of that server, if its address begins with rediss://; by default your own certificate and authority count
    #[arg(long, value_name = "FILE")]
    into_ca_file: Option<PathBuf>,

    /// The client certificate for that server
    #[arg(long, value_name = "FILE", requires_all = ["into_ca_file", "into_key_file"])]
    into_cert_file: Option<PathBuf>,

    /// The key of that client certificate
    #[arg(long, value_name = "FILE", requires = "into_cert_file")]
    into_key_file: Option<PathBuf>,

    /// Copy the keys from a scratch server; for a server that cannot replicate from this host
    #[arg(long)]
    copy: bool,

    /// The program of the scratch server, instead of redis-server or valkey-server
    #[arg(long, value_name = "PROGRAM")]
    scratch_program: Option<PathBuf>,

    /// A module that the scratch server loads; may be repeated
    #[arg(long, value_name = "FILE")]
    scratch_module: Vec<PathBuf>,
}

pub(super) async fn run(args: &RestoreArgs, global: &Global, screen: Screen) -> Result<(), Failure> {
    let options = options(args);
    let endpoint = args.into.as_ref().map(|address| args.server.endpoint(address, global)).transpose()?;
    args.files
        .iter()
        .try_for_each(|directory| check_directory(directory, options.existing))
        .map_err(failure)?;
    let (backup, moment) = open(args, global, screen).await?;
    let found = shown(Recipe::find(&backup, &moment), &Progress::default()).await;
    let may_have_hole = found.as_ref().is_err_and(Error::may_show_damage);
    let restored = match found {
        Ok(recipe) => restore(args, &recipe, endpoint, &options, screen).await,
        Err(error) => Err(failure(error)),
    };
    let suspects = backup.take_suspects();
    if !suspects.is_empty() || (may_have_hole && args.store.needs_node()) {
        report_damage(&args.group, suspects, &args.store, global).await;
    }
    restored
}

async fn restore(
    args: &RestoreArgs,
    recipe: &Recipe,
    endpoint: Option<Endpoint>,
    options: &IntoOptions,
    screen: Screen,
) -> Result<(), Failure> {
    let progress = &Progress::default();
    let mut report = report(args, recipe);
    say(screen, &report.moment_text(now_us()))?;
    if args.dry_run {
        let count = count(recipe, endpoint.as_ref(), options, progress).await.map_err(failure)?;
        (report.keys, report.expired_keys) = count.map(|count| (count.restored, count.expired)).unzip();
        say(screen, &report.dry_run_text())?;
    } else if let Some(endpoint) = &endpoint {
        let keys =
            shown(into_server(recipe, endpoint, options, progress), progress).await.map_err(|error| {
                let is_partial = progress.step().phase == Phase::Copying;
                let remedy = is_partial.then(|| {
                    "the server has only some of the keys; repeat the restore with --overwrite".to_owned()
                });
                Failure { remedy, ..failure(error) }
            })?;
        report.keys = Some(keys);
        say(screen, &format!("restored {} into {}", plural(keys, "key"), endpoint.address))?;
    } else if let Some(directory) = &args.files {
        let slots = recipe.slots().await.map_err(failure)?;
        shown(into_files(recipe, directory, options, progress), progress).await.map_err(failure)?;
        if let Some(slots) = slots {
            give_slots(directory, &slots, screen).await?;
        }
        let (base, directory) = (&recipe.base, directory.display());
        let server = format!("{}-server {} or later, with `appendonly yes`", base.server, base.version);
        say(
            screen,
            &format!(
                "wrote {directory}/appendonlydir; make the server's system user its owner, and start {server}"
            ),
        )?;
    }
    if screen.json() { Ok(screen.object(&report)?) } else { Ok(()) }
}

/// A server also takes each slot of which it has a key, so the file leaves out those that were moving.
async fn give_slots(directory: &Path, slots: &ShardSlots, screen: Screen) -> Result<(), Failure> {
    let (file, moving) = (directory.join("nodes.conf"), slots.incoming.union(&slots.outgoing));
    let (file, words) = (file.display(), slots.settled.words());
    if !write_slots(directory, &slots.settled).await.map_err(failure)? {
        return warn(&format!(
            "{file} was not replaced, because its server is part of a Redis Cluster; at the restored moment the shard had {words}"
        ));
    }
    if !moving.is_empty() {
        warn(&format!(
            "{file} lacks {}, which moved at that moment. If two servers have keys of one slot, one of them deletes its keys \
             when they meet. So after `redis-cli --cluster fix` and the adoption, restore this moment with --in-place --keys '*'",
            moving.words()
        ))?;
    }
    say(screen, &format!("wrote {file} with {words}, for a server with `cluster-enabled yes`"))
}

/// `undone` is the restore that `--undo` names.
pub(super) async fn recipe(
    args: &RestoreArgs,
    undone: Option<RestoreId>,
    global: &Global,
    screen: Screen,
) -> Result<Recipe, Failure> {
    let (backup, moment) = open(args, global, screen).await?;
    let moment = undone.map_or(moment, Moment::BeforeRestore);
    shown(Recipe::find(&backup, &moment), &Progress::default()).await.map_err(failure)
}

async fn open(args: &RestoreArgs, global: &Global, screen: Screen) -> Result<(Backup, Moment), Failure> {
    let backup = args.store.open(global, &args.group, args.branch.as_deref(), Use::Restore).await?;
    let stored = args.store.catch_up(global, &args.group, args.time()).await?;
    let moment = match (args.before.clone(), args.stored_time(stored, screen)?) {
        (Some(command), time) => Moment::Before(command, time, args.db),
        (None, Some(time)) => Moment::At(time, args.branch.clone()),
        (None, None) => Moment::Latest,
    };
    Ok((backup, moment))
}

impl ServerArgs {
    fn endpoint(&self, address: &Address, global: &Global) -> Result<Endpoint, Failure> {
        let load = |file: &PathBuf| Secret::load(file).map_err(|problems| invalid_file(file, &problems));
        let password = self.into_password_file.as_ref().map(load).transpose()?;
        let passwords = password.iter().map(|password| password.expose().to_owned()).collect();
        let endpoint =
            Endpoint { address: address.clone(), username: self.into_user.clone(), passwords, tls: None };
        let own = self.into_cert_file.clone().zip(self.into_key_file.clone());
        let named = self.into_ca_file.clone().map(|ca| TlsFiles { ca, own, crl: None });
        let files = match (address.tls, named, &global.as_node) {
            (false, None, _) => return Ok(endpoint),
            (false, Some(_), _) => None,
            (true, Some(files), _) => Some(files),
            (true, None, None) => ask::files(global)?,
            (true, None, Some(path)) => {
                let config = NodeConfig::load(path).map_err(|problems| invalid_file(path, &problems))?;
                config.tls.map(|tls| TlsFiles { crl: None, ..tls.files })
            }
        };
        let files = files
            .ok_or_else(|| Failure::usage("TLS needs both an address with rediss:// and --into-ca-file"))?;
        let pems = files.read().map_err(|error| Failure::usage(error.reason).remedy(error.remedy))?;
        endpoint.with_tls(&pems).map_err(|error| Failure::usage(error.to_string()))
    }
}

fn options(args: &RestoreArgs) -> IntoOptions {
    // The scratch server has another working directory.
    let modules = args.server.scratch_module.iter().flat_map(std::path::absolute);
    IntoOptions {
        selection: Selection {
            pattern: args.keys.clone(),
            prunes: args.prune,
            database: args.db,
            slots: None,
        },
        existing: if args.overwrite { Existing::Overwrite } else { Existing::Keep },
        always_copies: args.server.copy,
        scratch: Scratch::Program {
            program: args.server.scratch_program.clone(),
            arguments: modules
                .flat_map(|file| ["--loadmodule".to_owned(), file.display().to_string()])
                .collect(),
            directory: std::env::temp_dir(),
        },
    }
}

fn report(args: &RestoreArgs, recipe: &Recipe) -> RestorePlanReport {
    RestorePlanReport {
        group: args.group.to_string(),
        moment: Stamp(recipe.time.0),
        before: args.before.clone(),
        base: Stamp(recipe.plan.base.time.0),
        bytes: recipe.bytes(),
        untimed_from: recipe.untimed_from.map(|from| Stamp(from.0)),
        is_by_time: args.is_by_time(),
        clock_ahead_ms: recipe.base.clock_ahead_ms,
        searched_from: recipe.searched_from.map(|from| Stamp(from.0)),
        dry_run: args.dry_run,
        keys: None,
        expired_keys: None,
        set_aside: None,
    }
}

/// None if this host has no fitting scratch server, and the restore itself needs none.
async fn count(
    recipe: &Recipe,
    endpoint: Option<&Endpoint>,
    options: &IntoOptions,
    progress: &Progress,
) -> Result<Option<KeyCount>, Error> {
    let counted = match endpoint {
        Some(endpoint) => shown(rehearse_into(recipe, endpoint, options, progress), progress).await?,
        None => shown(rehearse(recipe, &options.scratch, &options.selection, progress), progress).await,
    };
    match counted {
        Err(Error::Refused {
            check: Check::Scratch | Check::Format | Check::Modules | Check::Memory,
            message,
        }) if options.selection == Selection::ALL => {
            tracing::warn!("the keys are not counted: {message}");
            Ok(None)
        }
        counted => counted.map(Some),
    }
}

async fn shown<T>(mut work: BoxFuture<'_, T>, progress: &Progress) -> T {
    let bar = Bar;
    loop {
        if let Ok(result) = tokio::time::timeout(Bar::EVERY, &mut work).await {
            return result;
        }
        let step = progress.step();
        bar.show(step.phase.word(), step.done, step.total);
    }
}

pub(super) fn failure(error: Error) -> Failure {
    match error {
        Error::Refused { check, message } => Failure::refused(check.word(), message),
        Error::Backup(_) | Error::Interrupted(_) | Error::Failed(_) | Error::WrongData(_) => {
            Failure::failed(error.to_string())
        }
    }
}
