//! Founds a cluster anew from the node on this host (ADR 0072, ADR 0096).

pub(super) mod suspension;

use self::suspension::Suspension;
use super::{ReasonArgs, invalid_file, now_us, rejoin, requested_by};
use crate::args::Global;
use crate::exit::Failure;
use crate::screen::Screen;
use crate::show::refound::{NodeState, RefoundReport};
use clap::Args;
use primacy_config::NodeConfig;
use primacy_core::state::apply::RefoundRequest;
use primacy_core::{GroupName, MemberName, WallTime};
use primacy_node::refound::{NodeFinding, Preview, RefoundError, StorageError, Survey, Survivor, survey};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::Instant;

const PACKAGED_CONFIG: &str = "/etc/primacy/node.toml";
/// The unit of systemd gives a node as long to drain.
const STOPS_WITHIN: Duration = Duration::from_secs(30);
/// The connection of a node counts for 10 s after its last command, also if its host has lost power.
const CONNECTIONS_AGE_WITHIN: Duration = Duration::from_secs(11);

/// Founds the cluster anew from the node on this host, when a majority of the nodes is lost for good
///
/// The node becomes the only voter, and keeps the groups, the grants and the history. The other nodes are shut out, and a copy
/// of the old data is kept. A node that runs stops for the change, and starts again by itself.
///
/// Redis primaries are adopted as they are found. Without --serve-alone, each Redis group waits for all its members, and you
/// name the primaries of Kafka and endpoint groups.
#[derive(Debug, Args)]
#[command(after_long_help = "Run it as root, or as the node's user. If the other sites are lost:
  primacy cluster refound --serve-alone --dry-run
  primacy cluster refound --serve-alone --others-are-stopped

If only their nodes are lost:
  primacy cluster refound -c node.toml --primary events=north --others-are-stopped")]
pub(crate) struct RefoundArgs {
    /// The node's configuration; by default that of --as-node, or /etc/primacy/node.toml
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// The primary of a Kafka or endpoint group; once for each such group
    #[arg(long, value_name = "GROUP=MEMBER", value_parser = primary)]
    primary: Vec<(GroupName, MemberName)>,

    /// Confirm that no other node runs. Nodes that are only cut off go on, and each group may get two primaries
    #[arg(long)]
    others_are_stopped: bool,

    /// Give up the members at other sites that do not answer, and acknowledge writes that only this site has until another is back
    #[arg(long)]
    serve_alone: bool,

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

pub(super) async fn run(args: &RefoundArgs, global: &Global, screen: Screen) -> Result<(), Failure> {
    let file = args.config.as_deref().or(global.as_node.as_deref()).unwrap_or(Path::new(PACKAGED_CONFIG));
    let mut config = NodeConfig::load(file).map_err(|problems| invalid_file(file, &problems))?;
    become_owner(&config.node.data_dir)?;
    config.node.id = rejoin::stored_id(&config);
    match survey_patiently(&config).await {
        Err(RefoundError::Storage(StorageError::InUse { .. })) => beside_node(args, &config, screen).await,
        found => {
            let (survivor, survey) = found.map_err(|error| failure(&error, &config))?;
            conclude(args, &config, survivor, survey, NodeState::Stopped, screen).await
        }
    }
}

/// Repeats the survey while only connections to servers speak of other nodes.
async fn survey_patiently(config: &NodeConfig) -> Result<(Survivor, Survey), RefoundError> {
    let until = Instant::now() + CONNECTIONS_AGE_WITHIN;
    loop {
        let is_last = Instant::now() >= until;
        let (survivor, found) = survey(config).await?;
        let runs =
            found.nodes.iter().any(|node| !matches!(node.finding, NodeFinding::Silent | NodeFinding::Empty));
        if is_last || runs || check_connections(&survivor, &found).is_ok() {
            return Ok((survivor, found));
        }
        drop(survivor);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// The gates of the node may still serve. So it is stopped only when a copy of its data has passed every check.
async fn beside_node(args: &RefoundArgs, config: &NodeConfig, screen: Screen) -> Result<(), Failure> {
    let preview = Preview::of(&config.node.data_dir).map_err(|error| failure(&error.into(), config))?;
    let mut of_copy = config.clone();
    preview.dir().clone_into(&mut of_copy.node.data_dir);
    let (copy, seen) = survey_patiently(&of_copy).await.map_err(|error| failure(&error, config))?;
    if args.dry_run || check(args, config, &copy, &seen, &args.request(&seen)?).is_err() {
        return conclude(args, config, copy, seen, NodeState::Running, screen).await;
    }
    drop((copy, preview));
    let (_suspension, until) = (Suspension::request(&config.node.data_dir)?, Instant::now() + STOPS_WITHIN);
    while Instant::now() < until {
        // Each attempt waits a while for the lock of the directory.
        let found = survey(config).await;
        if !matches!(found, Err(RefoundError::Storage(StorageError::InUse { .. }))) {
            let (survivor, survey) = found.map_err(|error| failure(&error, config))?;
            return conclude(args, config, survivor, survey, NodeState::Running, screen).await;
        }
    }
    Err(Failure::failed("the node on this host does not stop: it may be frozen")
        .remedy("stop it, run this again, and start it"))
}

/// Checks, founds the cluster unless that is refused or a dry run, and prints the report.
async fn conclude(
    args: &RefoundArgs,
    config: &NodeConfig,
    survivor: Survivor,
    survey: Survey,
    node_state: NodeState,
    screen: Screen,
) -> Result<(), Failure> {
    let request = args.request(&survey)?;
    let mut report = RefoundReport::new(config, &survivor, &survey, &request);
    let mut outcome =
        check(args, config, &survivor, &survey, &request).map(|index| report.first_index = Some(index));
    if outcome.is_ok() && !args.dry_run {
        // The old cluster may have granted a lease until a moment before the survey.
        let committed = survivor.state().leadership.map_or(0, |leadership| leadership.lease_ttl_us);
        tokio::time::sleep(config.cluster.timings.lease_ttl.max(Duration::from_micros(committed))).await;
        let kept = survivor.refound(&survey.nodes, &request).await.map_err(|error| failure(&error, config));
        outcome = kept.map(|kept| report.kept_copy = Some(kept.display().to_string()));
    }
    if screen.json() { screen.object(&report) } else { screen.write(&report.text(screen, node_state)) }?;
    outcome
}

impl RefoundArgs {
    fn request(&self, survey: &Survey) -> Result<RefoundRequest, Failure> {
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
            lost: self.serve_alone.then(|| survey.unreachable.clone()),
            by: requested_by(),
            reason: self.reason.reason.clone(),
            at: WallTime(now_us()),
        })
    }
}

/// Returns the log index at which the new cluster begins.
fn check(
    args: &RefoundArgs,
    config: &NodeConfig,
    survivor: &Survivor,
    survey: &Survey,
    request: &RefoundRequest,
) -> Result<u64, Failure> {
    let index = survivor.check(&survey.nodes, request).map_err(|error| failure(&error, config))?;
    check_connections(survivor, survey)?;
    if !args.dry_run && !args.others_are_stopped {
        return Err(Failure::refused(
            "unconfirmed",
            "a node that does not answer may still run, and have a majority",
        )
        .remedy("make sure that every other node is stopped and stays so, and add --others-are-stopped"));
    }
    Ok(index)
}

/// A node that this one cannot reach, or does not know, shows on the servers.
fn check_connections(survivor: &Survivor, survey: &Survey) -> Result<(), Failure> {
    for ((group, member), server) in &survey.servers {
        if let Some(node) = server.controllers.iter().find(|node| node.store_id != survivor.store_id()) {
            let message =
                format!("a node at {} runs, and is connected to {member} of group {group}", node.address);
            return Err(Failure::refused("node_runs", message).remedy("stop that node"));
        }
    }
    Ok(())
}

/// The node could not open the files of another user. So root goes on as the node's user, in a new process image.
fn become_owner(dir: &Path) -> Result<(), Failure> {
    let owner = |path: &Path| std::fs::metadata(path).map(|metadata| (metadata.uid(), metadata.gid()));
    let is_other = match (owner(&dir.join("log")), owner(Path::new("/proc/self"))) {
        (Ok((user @ 1.., group)), Ok((0, _))) => {
            let mut again = std::process::Command::new(std::env::current_exe()?);
            let error = again.args(std::env::args_os().skip(1)).uid(user).gid(group).exec();
            tracing::warn!(%error, "this command cannot go on as user {user}");
            true
        }
        (Ok((node, _)), own) => own.is_ok_and(|(own, _)| own != node),
        (Err(error), _) => error.kind() == std::io::ErrorKind::PermissionDenied,
    };
    if is_other {
        return Err(Failure::usage(format!("{} belongs to another user", dir.display()))
            .remedy("run this as root, or as the node's user"));
    }
    Ok(())
}

fn failure(error: &RefoundError, config: &NodeConfig) -> Failure {
    let message = error.to_string();
    match error {
        RefoundError::Storage(_) | RefoundError::Unreadable(_) | RefoundError::Empty(_) => {
            Failure::failed(message)
        }
        RefoundError::Naming(_) => Failure::usage(message),
        RefoundError::ShutOut(_) | RefoundError::FoundedElsewhere { .. } => {
            Failure::refused("shut_out", message).remedy(rejoin::after_refounding(config))
        }
        RefoundError::OnlyVoter => Failure::refused("only_voter", message),
        RefoundError::MajorityAnswers { .. } => Failure::refused("majority_answers", message),
        RefoundError::NodeRuns { .. } => Failure::refused("node_runs", message),
    }
}
