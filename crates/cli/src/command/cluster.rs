use super::dry_run::{self, DryRun, Request};
use super::{Ask, failure_of};
use crate::args::Global;
use crate::exit::Failure;
use crate::screen::Screen;
use crate::screen::units::{bytes, count};
use crate::show::cluster::{ClusterReport, SnapshotReport};
use clap::{Args, Subcommand};
use primacy_wire::v1;
use std::io::Write;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// How long to wait for the next leader. An election takes less while a majority of the nodes is up.
const ELECTED_WITHIN: Duration = Duration::from_secs(5);
const ASK_EVERY: Duration = Duration::from_millis(100);

/// Manages the coordinator nodes: status, add, promote, remove, rejoin, refound, transfer, snapshot
#[derive(Debug, Subcommand)]
#[command(after_long_help = "If a node has lost its data directory, on its host:
  primacy cluster rejoin -c node.toml

To replace a lost node by another host, under a new id:
  1. start it: primacy serve -c node.toml, with id = 4, an empty data_dir and the founding [[cluster.peer]] list
  2. primacy cluster add 4 --site west --address 10.0.2.9:7101
  3. primacy cluster promote 4
  4. primacy cluster remove 3

If a majority of the nodes is lost for good, on a survivor:
  primacy cluster refound --serve-alone --dry-run")]
pub(crate) enum ClusterCommand {
    Status(StatusArgs),
    Add(AddArgs),
    Promote(PromoteArgs),
    Remove(RemoveArgs),
    Rejoin(super::rejoin::RejoinArgs),
    Refound(super::refound::RefoundArgs),
    Transfer(TransferArgs),
    Snapshot(SnapshotArgs),
}

/// Lists the nodes: role, reachability, how far each log reaches
#[derive(Debug, Args)]
pub(crate) struct StatusArgs {}

/// Adds a node as a learner: it replicates the log, and does not count for majorities
///
/// Start the node first, under this id: `primacy serve` waits until the node is added.
#[derive(Debug, Args)]
pub(crate) struct AddArgs {
    /// The id of the node; no node may have used it before
    #[arg(value_name = "ID", value_parser = node_id)]
    id: u64,

    /// The site of the node
    #[arg(long, value_name = "SITE")]
    site: String,

    /// The address at which the other nodes reach it
    #[arg(long, value_name = "HOST:PORT")]
    address: String,

    #[command(flatten)]
    dry_run: DryRun,
}

/// Makes a learner that has caught up a voter
#[derive(Debug, Args)]
pub(crate) struct PromoteArgs {
    /// The node
    #[arg(value_name = "ID", value_parser = node_id)]
    id: u64,

    #[command(flatten)]
    dry_run: DryRun,
}

/// Removes a node for good: its id cannot be used again
#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// The node
    #[arg(value_name = "ID", value_parser = node_id)]
    id: u64,

    #[command(flatten)]
    dry_run: DryRun,
}

/// Transfers leadership to the best node, or to the one named
///
/// With `leader_placement = "auto"` in node.toml, the leader moves away from the site of a primary again
/// after about ten seconds.
#[derive(Debug, Args)]
pub(crate) struct TransferArgs {
    /// The next leader
    #[arg(long, value_name = "ID", value_parser = node_id)]
    to: Option<u64>,

    #[command(flatten)]
    dry_run: DryRun,
}

/// Parses the id of a node, also as the tables print it: `n3`.
pub(super) fn node_id(text: &str) -> Result<u64, &'static str> {
    let id = text.strip_prefix('n').unwrap_or(text).parse().ok().filter(|id| *id > 0);
    id.ok_or("the id of a node is a number from 1 on, such as 3 or n3; primacy cluster status lists them")
}

/// Takes a snapshot of the replicated state and purges the log that it replaces
#[derive(Debug, Args)]
pub(crate) struct SnapshotArgs {
    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) async fn run(command: ClusterCommand, global: &Global, screen: Screen) -> Result<(), Failure> {
    if let ClusterCommand::Rejoin(args) = &command {
        return super::rejoin::run(args, global.timeout, screen).await;
    }
    if let ClusterCommand::Refound(args) = &command {
        return super::refound::run(args, global, screen).await;
    }
    let ask = &Ask::new(global, screen)?;
    if let Some(request) = command.dry_request() {
        dry_run::show_request(request, ask).await?;
        if let ClusterCommand::Remove(RemoveArgs { id, .. }) = command {
            let mut rest = super::rejoin::status(&ask.client).await?;
            rest.nodes.retain(|node| node.id != id);
            warn_of_deserted_sites(&rest.into(), ask).await?;
        }
        return Ok(());
    }
    let admin = ask.client.admin();
    let removes = matches!(command, ClusterCommand::Remove(_));
    let needless = why_needless(&command, ask).await?;
    let answer = match command {
        ClusterCommand::Status(StatusArgs {}) | ClusterCommand::Rejoin(_) | ClusterCommand::Refound(_) => {
            admin.cluster_status(v1::ClusterStatusRequest {}).await
        }
        ClusterCommand::Add(AddArgs { id, site, address, .. }) => {
            admin.add_node(v1::AddNodeRequest { id, site, address }).await
        }
        ClusterCommand::Promote(PromoteArgs { id, .. }) => {
            admin.promote_node(v1::PromoteNodeRequest { id }).await
        }
        ClusterCommand::Remove(RemoveArgs { id, .. }) => {
            admin.remove_node(v1::RemoveNodeRequest { id }).await
        }
        ClusterCommand::Transfer(TransferArgs { to, .. }) => {
            admin.transfer_leadership(v1::TransferLeadershipRequest { to }).await
        }
        ClusterCommand::Snapshot(_) => return snapshot(ask).await,
    };
    let mut answer = answer.map_err(|error| failure_of(&error))?;
    if let Some(why) = needless {
        writeln!(std::io::stderr(), "{why}; nothing was changed")?;
    }
    if removes {
        answer = once_led(answer, ask).await;
    }
    let report = ClusterReport::from(answer);
    if ask.screen.json() {
        ask.screen.object(&report)?;
    } else {
        ask.screen.write(&report.text(ask.screen))?;
    }
    if removes {
        warn_of_deserted_sites(&report, ask).await?;
    }
    Ok(())
}

impl ClusterCommand {
    /// The request of a dry run that the cluster makes.
    fn dry_request(&self) -> Option<Request> {
        let (dry_run, request) = match self {
            Self::Add(AddArgs { id, site, address, dry_run }) => {
                let (site, address) = (site.clone(), address.clone());
                (dry_run, Request::AddNode(v1::AddNodeRequest { id: *id, site, address }))
            }
            Self::Promote(args) => {
                (&args.dry_run, Request::PromoteNode(v1::PromoteNodeRequest { id: args.id }))
            }
            Self::Remove(args) => (&args.dry_run, Request::RemoveNode(v1::RemoveNodeRequest { id: args.id })),
            Self::Transfer(args) => {
                (&args.dry_run, Request::Transfer(v1::TransferLeadershipRequest { to: args.to }))
            }
            Self::Snapshot(args) => (&args.dry_run, Request::Snapshot(v1::SnapshotRequest {})),
            Self::Status(_) | Self::Rejoin(_) | Self::Refound(_) => return None,
        };
        dry_run.is_set.then_some(request)
    }
}

/// `add` and `promote` can be repeated, so a wrong id succeeds too.
async fn why_needless(command: &ClusterCommand, ask: &Ask) -> Result<Option<String>, Failure> {
    let (ClusterCommand::Add(AddArgs { id, .. }) | ClusterCommand::Promote(PromoteArgs { id, .. })) = command
    else {
        return Ok(None);
    };
    let nodes = super::rejoin::status(&ask.client).await?.nodes;
    Ok(nodes.iter().find(|node| node.id == *id).and_then(|node| {
        if let ClusterCommand::Add(AddArgs { address, .. }) = command {
            return (node.address == *address).then(|| format!("n{id} is in the cluster already"));
        }
        node.voter.then(|| format!("n{id} is a voter already"))
    }))
}

/// After the removal of the leader, waits until the answer can name the next one.
async fn once_led(mut answer: v1::ClusterStatusResponse, ask: &Ask) -> v1::ClusterStatusResponse {
    let until = Instant::now() + ELECTED_WITHIN;
    let led = |answer: &v1::ClusterStatusResponse| {
        answer.leader.as_ref().is_some_and(|leader| answer.nodes.iter().any(|node| node.id == leader.id))
    };
    while !led(&answer) && Instant::now() < until {
        sleep(ASK_EVERY).await;
        let admin = ask.client.admin();
        let asked = timeout_at(until, admin.cluster_status(v1::ClusterStatusRequest {})).await;
        answer = asked.ok().and_then(Result::ok).unwrap_or(answer);
    }
    answer
}

/// Warns of sites that have members of a group, but no node any more.
async fn warn_of_deserted_sites(report: &ClusterReport, ask: &Ask) -> Result<(), Failure> {
    // The node is removed, even if this warning cannot be given.
    let Ok(status) = ask.client.admin().status(v1::StatusRequest { group: None }).await else {
        return Ok(());
    };
    let groups = status.groups.into_iter().filter_map(|group| group.spec);
    write!(std::io::stderr(), "{}", report.deserted(groups))?;
    Ok(())
}

async fn snapshot(ask: &Ask) -> Result<(), Failure> {
    let answer: SnapshotReport =
        ask.client.admin().snapshot(v1::SnapshotRequest {}).await.map_err(|error| failure_of(&error))?;
    if ask.screen.json() {
        ask.screen.object(&answer)?;
    } else {
        let (index, size) = (count(answer.log_index), bytes(answer.size_bytes));
        ask.screen.line(&format!("snapshot up to log index {index}, {size}"))?;
    }
    Ok(())
}
