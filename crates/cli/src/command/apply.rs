use super::{Ask, Emergency, failure_of, invalid_file, requested_by};
use crate::exit::Failure;
use crate::show::apply::{ApplyReport, problems_text};
use clap::Args;
use primacy_config::{FileSettings, GroupsFile};
use primacy_wire::v1;
use std::path::PathBuf;

/// Makes the cluster's groups equal to a file, and prints what changes
///
/// This command checks the file first. Then the leader checks it against the cluster and the servers: each
/// server must answer, be new enough, and belong to no other member. If anything is wrong, the command lists
/// every problem and changes nothing. Groups that the file does not mention stay, unless --prune is given.
/// The same holds for grants, if the file has any. Its drills replace the present ones.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy apply -f groups.toml --dry-run    what would change
  primacy apply -f groups.toml
  primacy apply -f groups.toml --prune      and remove the groups that the file no longer has

Exits with 2 when something in the file is wrong.")]
pub(crate) struct ApplyArgs {
    /// The groups file
    #[arg(short, long, value_name = "FILE")]
    file: PathBuf,

    /// Check everything and change nothing
    #[arg(long)]
    dry_run: bool,

    /// Remove groups that the file does not have; their servers keep running as they are
    #[arg(long)]
    prune: bool,

    #[command(flatten)]
    emergency: Emergency,
}

pub(crate) async fn run(args: ApplyArgs, ask: &Ask) -> Result<(), Failure> {
    let (groups, settings) =
        GroupsFile::load_all(&args.file).map_err(|problems| invalid_file(&args.file, &problems))?;
    let request = v1::ApplyGroupsRequest {
        groups: groups.iter().map(v1::GroupSpec::from).collect(),
        prune: args.prune,
        dry_run: args.dry_run,
        requested_by: requested_by(),
    };
    let admin = ask.client_in(&args.emergency)?.admin();
    let change = async |dry_run| match settings_request(&settings, args.prune, dry_run) {
        Some(request) => admin
            .change_settings(request)
            .await
            .map(|answer| answer.lines)
            .map_err(|error| failure_of(&error)),
        None => Ok(vec![]),
    };
    // The settings are checked before anything changes. They change first, because `approvals = 2` protects them.
    let mut lines = change(true).await?;
    if !lines.is_empty() && !args.dry_run {
        let checked = admin.apply_groups(v1::ApplyGroupsRequest { dry_run: true, ..request.clone() }).await;
        if checked.map_err(|error| failure_of(&error))?.problems.is_empty() {
            lines = change(false).await?;
        }
    }
    let answer = admin.apply_groups(request).await.map_err(|error| failure_of(&error))?;
    let report = ApplyReport { settings: lines, ..ApplyReport::new(answer, args.dry_run) };
    if ask.screen.json() {
        ask.screen.object(&report)?;
    } else if report.problems.is_empty() {
        ask.screen.write(&report.text(ask.screen))?;
    }
    if report.problems.is_empty() {
        return Ok(());
    }
    let list = problems_text(&report.problems);
    Err(Failure::usage(format!("{} cannot be applied; nothing was changed\n{list}", args.file.display())))
}

/// None if the file says nothing about the settings.
fn settings_request(
    settings: &FileSettings,
    prune: bool,
    dry_run: bool,
) -> Option<v1::ChangeSettingsRequest> {
    let FileSettings { grants, drills } = settings;
    if grants.is_none() && drills.is_none() {
        return None;
    }
    Some(v1::ChangeSettingsRequest {
        grant: grants.iter().flatten().map(Into::into).collect(),
        prune: prune && grants.is_some(),
        drills: drills.iter().flatten().map(Into::into).collect(),
        prune_drills: drills.is_some(),
        dry_run,
        requested_by: requested_by(),
        ..Default::default()
    })
}
