//! Founds a cluster anew from the stopped node on this host (ADR 0072).

use super::{ReasonArgs, invalid_file, now_us, rejoin, requested_by};
use crate::exit::Failure;
use crate::screen::Screen;
use crate::show::refound::RefoundReport;
use clap::Args;
use primacy_config::NodeConfig;
use primacy_core::apply::RefoundRequest;
use primacy_core::{GroupName, MemberName, WallTime};
use primacy_node::refound::{RefoundError, Survey, Survivor, survey};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Founds the cluster anew from the stopped node on this host, when a majority of the nodes is lost for good
///
/// The node becomes the only voter, and keeps the groups, the grants and the history. Redis primaries are adopted as they are
/// found. You name the primaries of Kafka and endpoint groups. The other nodes are shut out, and a copy of the old data is kept.
#[derive(Debug, Args)]
#[command(after_long_help = "Run it as the node's user. Examples:
  primacy cluster refound -c node.toml --dry-run
  primacy cluster refound -c node.toml --primary events=north --others-are-stopped")]
pub(crate) struct RefoundArgs {
    /// The node's configuration
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,

    /// The primary of a Kafka or endpoint group; once for each such group
    #[arg(long, value_name = "GROUP=MEMBER", value_parser = primary)]
    primary: Vec<(GroupName, MemberName)>,

    /// Confirm that no other node runs. Nodes that are only cut off go on, and each group may get two primaries
    #[arg(long)]
    others_are_stopped: bool,

    /// Show what is found and what would be done, and change nothing
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    reason: ReasonArgs,
}

fn primary(text: &str) -> Result<(GroupName, MemberName), String> {
    let (group, member) = text.split_once('=').ok_or("write it as GROUP=MEMBER, such as events=north")?;
    Ok((
        GroupName::new(group).map_err(|e| e.to_string())?,
        MemberName::new(member).map_err(|e| e.to_string())?,
    ))
}

pub(super) async fn run(args: &RefoundArgs, screen: Screen) -> Result<(), Failure> {
    let mut config =
        NodeConfig::load(&args.config).map_err(|problems| invalid_file(&args.config, &problems))?;
    check_user(&config.node.data_dir)?;
    config.node.id = rejoin::stored_id(&config);
    let request = args.request()?;
    let (survivor, survey) = survey(&config).await.map_err(|error| failure(&error))?;
    let mut report = RefoundReport::new(&config, &survivor, &survey, &request);
    let mut outcome = check(args, &survivor, &survey, &request).map(|index| report.first_index = Some(index));
    if outcome.is_ok() && !args.dry_run {
        // The old cluster may have granted a lease until a moment before the survey.
        let committed = survivor.state().leadership.map_or(0, |leadership| leadership.lease_ttl_us);
        tokio::time::sleep(config.cluster.timings.lease_ttl.max(Duration::from_micros(committed))).await;
        let kept = survivor.refound(&survey.nodes, &request).await.map_err(|error| failure(&error));
        outcome = kept.map(|kept| report.kept_copy = Some(kept.display().to_string()));
    }
    if screen.json() { screen.object(&report) } else { screen.write(&report.text(screen)) }?;
    outcome
}

impl RefoundArgs {
    fn request(&self) -> Result<RefoundRequest, Failure> {
        let mut primaries = BTreeMap::new();
        for (group, member) in &self.primary {
            if primaries.insert(group.clone(), member.clone()).is_some() {
                return Err(
                    Failure::usage(format!("group {group} is named twice")).remedy("name one primary for it")
                );
            }
        }
        Ok(RefoundRequest {
            primaries,
            by: requested_by(),
            reason: self.reason.reason.clone(),
            at: WallTime(now_us()),
        })
    }
}

/// Returns the log index at which the new cluster begins.
fn check(
    args: &RefoundArgs,
    survivor: &Survivor,
    survey: &Survey,
    request: &RefoundRequest,
) -> Result<u64, Failure> {
    let index = survivor.check(&survey.nodes, request).map_err(|error| failure(&error))?;
    // A node that this one cannot reach, or does not know, shows on the servers.
    for ((group, member), server) in &survey.servers {
        if let Some(node) = server.controllers.iter().find(|node| node.store_id != survivor.store_id()) {
            let message =
                format!("a node at {} runs, and is connected to {member} of group {group}", node.address);
            return Err(Failure::refused("node_runs", message)
                .remedy("stop that node; a node on a lost host counts for 10 s after its last command"));
        }
    }
    if !args.dry_run && !args.others_are_stopped {
        return Err(Failure::refused(
            "unconfirmed",
            "a node that does not answer may still run, and have a majority",
        )
        .remedy("make sure that every other node is stopped and stays so, and add --others-are-stopped"));
    }
    Ok(index)
}

/// The node could not open the files of another user.
fn check_user(dir: &Path) -> Result<(), Failure> {
    let owner = |path: &Path| std::fs::metadata(path).map(|metadata| metadata.uid());
    let is_other = match owner(&dir.join("log")) {
        Ok(node) => owner(Path::new("/proc/self")).is_ok_and(|own| own != node),
        Err(error) => error.kind() == std::io::ErrorKind::PermissionDenied,
    };
    if is_other {
        return Err(Failure::usage(format!("{} belongs to another user", dir.display()))
            .remedy("run this as the node's user: runuser -u primacy -- primacy cluster refound ..."));
    }
    Ok(())
}

fn failure(error: &RefoundError) -> Failure {
    let message = error.to_string();
    match error {
        RefoundError::Storage(_) | RefoundError::Unreadable(_) | RefoundError::Empty(_) => {
            Failure::failed(message)
        }
        RefoundError::Naming(_) => Failure::usage(message),
        RefoundError::ShutOut(_) | RefoundError::FoundedElsewhere { .. } => {
            Failure::refused("shut_out", message)
        }
        RefoundError::OnlyVoter => Failure::refused("only_voter", message),
        RefoundError::MajorityAnswers { .. } => Failure::refused("majority_answers", message),
        RefoundError::NodeRuns { .. } => Failure::refused("node_runs", message),
    }
}
