use super::{Ask, Emergency, failure_of, invalid_file, requested_by};
use crate::exit::{Exit, Failure};
use crate::show::apply::{ApplyReport, problems_text};
use clap::Args;
use primacy_client::Client;
use primacy_config::{FileSettings, GroupsFile};
use primacy_core::GroupSpec;
use primacy_wire::v1;
use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};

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

    /// Do not ask at a terminal before --prune removes every group
    #[arg(long, requires = "prune")]
    yes: bool,

    #[command(flatten)]
    emergency: Emergency,
}

pub(crate) async fn run(args: ApplyArgs, ask: &Ask) -> Result<(), Failure> {
    let options = ApplyOptions { prune: args.prune, dry_run: args.dry_run };
    let client = ask.client_in(&args.emergency)?;
    if args.prune && !args.dry_run && !args.yes && std::io::stdin().is_terminal() {
        let (planned, _) = apply(&args.file, ApplyOptions { dry_run: true, ..options }, &client).await?;
        confirm_removal_of_all(&args.file, &planned)?;
    }
    let (answer, lines) = apply(&args.file, options, &client).await?;
    let report = ApplyReport { settings: lines, ..ApplyReport::new(answer, args.dry_run) };
    if ask.screen.json() {
        ask.screen.object(&report)?;
    } else if report.problems.is_empty() {
        ask.screen.write(&report.text(ask.screen))?;
    }
    refuse_problems(&args.file, &report)
}

/// A file that has none of the cluster's groups is more likely empty by mistake, or that of another cluster.
fn confirm_removal_of_all(file: &Path, planned: &v1::ApplyGroupsResponse) -> Result<(), Failure> {
    let present = || planned.changes.iter().filter(|change| change.kind() != v1::ChangeKind::Created);
    let names: Vec<_> = present().map(|change| change.group.as_str()).collect();
    let keeps_one = present().any(|change| change.kind() != v1::ChangeKind::Removed);
    if names.is_empty() || keeps_one || !planned.problems.is_empty() {
        return Ok(());
    }
    write!(
        std::io::stderr(),
        "{} has none of the cluster's groups: {}\nTheir gates would close, and none would fail over. Remove every group? [y/N] ",
        file.display(),
        names.join(", ")
    )?;
    let answer = std::io::stdin().lines().next().and_then(Result::ok).unwrap_or_default();
    if matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") {
        return Ok(());
    }
    Err(Failure::new(Exit::Refused, "the removal was not confirmed; nothing was changed"))
}

/// The flags of `apply`, also for the commands that apply groups themselves.
#[derive(Clone, Copy)]
pub(super) struct ApplyOptions {
    pub(super) prune: bool,
    pub(super) dry_run: bool,
}

/// Returns the changes of the groups, and those of the settings.
pub(super) async fn apply(
    file: &Path,
    options: ApplyOptions,
    client: &Client,
) -> Result<(v1::ApplyGroupsResponse, Vec<String>), Failure> {
    let (groups, settings) = GroupsFile::load_all(file).map_err(|problems| invalid_file(file, &problems))?;
    let mut groups = super::serve::groups_file::as_on_its_host(file, groups, client).await?;
    super::stored_keys::until_upgraded(file, &mut groups, client).await?;
    apply_loaded(&groups, &settings, options, client).await
}

/// Applies groups and settings that are already loaded, and returns the changes of both.
pub(super) async fn apply_loaded(
    groups: &[GroupSpec],
    settings: &FileSettings,
    ApplyOptions { prune, dry_run }: ApplyOptions,
    client: &Client,
) -> Result<(v1::ApplyGroupsResponse, Vec<String>), Failure> {
    let groups = groups.iter().map(v1::GroupSpec::from).collect();
    let request =
        v1::ApplyGroupsRequest { groups, prune, dry_run, requested_by: requested_by(), expected: vec![] };
    let admin = client.admin();
    let change = async |dry_run| match settings_request(settings, prune, dry_run) {
        Some(request) => admin
            .change_settings(request)
            .await
            .map(|answer| answer.lines)
            .map_err(|error| failure_of(&error)),
        None => Ok(vec![]),
    };
    // The settings are checked before anything changes. They change first, because `approvals = 2` protects them.
    let mut lines = change(true).await?;
    if !lines.is_empty() && !dry_run {
        let checked = admin.apply_groups(v1::ApplyGroupsRequest { dry_run: true, ..request.clone() }).await;
        if checked.map_err(|error| failure_of(&error))?.problems.is_empty() {
            lines = change(false).await?;
        }
    }
    Ok((admin.apply_groups(request).await.map_err(|error| failure_of(&error))?, lines))
}

pub(super) fn refuse_problems(file: &Path, report: &ApplyReport) -> Result<(), Failure> {
    if report.problems.is_empty() {
        return Ok(());
    }
    let list = problems_text(&report.problems);
    Err(Failure::usage(format!("{} cannot be applied; nothing was changed\n{list}", file.display())))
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
