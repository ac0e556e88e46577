//! A node that has lost its data directory joins again under a new id (ADR 0063).
//!
//! The file `rejoin` in the data directory names the next id. `primacy cluster rejoin` writes it, or the node itself.
//! `primacy serve` takes that id if the directory has never held a vote. It then has the leader add it, remove its
//! predecessor, and promote it.

use super::ask::{client_at, client_of_node};
use super::dry_run::{self, DryRun};
use super::{failure_of, invalid_file};
use crate::exit::{Exit, Failure};
use crate::screen::Screen;
use crate::show::cluster::ClusterReport;
use clap::Args;
use primacy_client::{Client, ClientError};
use primacy_config::NodeConfig;
use primacy_core::state::findings::shell_word;
use primacy_core::{Execution, NodeId};
use primacy_wire::refusal::FORMER_NODE;
use primacy_wire::v1;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long the command waits until the node votes again. A large snapshot takes time.
const VOTES_WITHIN: Duration = Duration::from_mins(1);
const REQUEST_WITHIN: Duration = Duration::from_secs(10);
const AGAIN_AFTER: Duration = Duration::from_millis(250);

/// Lets the node on this host join again after the loss of its data directory
///
/// The node has forgotten its votes, so it joins under a new id: its last one plus 1000000. Its node.toml and its certificate
/// stay as they are. This command gives the permission, and waits until the node, which its service manager restarts,
/// votes again. With `rejoin = "automatic"` in node.toml a node needs no permission.
#[derive(Debug, Args)]
pub(crate) struct RejoinArgs {
    /// The node's configuration
    #[arg(short, long, value_name = "FILE", env = "PRIMACY_AS_NODE", hide_env_values = true)]
    #[arg(default_value = "/etc/primacy/node.toml")]
    config: PathBuf,

    #[command(flatten)]
    dry_run: DryRun,
}

/// The command for the node of this configuration. It works from any directory.
pub(super) fn command(config: &NodeConfig) -> String {
    let flag = config.file.as_ref().map(|file| format!(" -c {}", shell_word(&file.to_string_lossy())));
    format!("primacy cluster rejoin{}", flag.unwrap_or_default())
}

/// The remedy for a node that the cluster was founded anew without.
pub(super) fn after_refounding(config: &NodeConfig) -> String {
    format!("move its data directory away, and run: {}", command(config))
}

pub(super) async fn run(args: &RejoinArgs, timeout: Duration, screen: Screen) -> Result<(), Failure> {
    let mut config =
        NodeConfig::load(&args.config).map_err(|problems| invalid_file(&args.config, &problems))?;
    config.node.id = stored_id(&config);
    let id = config.node.id;
    // The other nodes go on calling a node reachable for a moment after it has stopped. So the node itself is asked.
    let own = client_at(&config, vec![config.node.advertise.clone()], Duration::from_secs(2))?;
    let votes =
        |node: &v1::NodeStatus| NodeId(node.id).original() == id.original() && node.voter && node.reachable;
    let if_voting = async || status(&own).await.ok().filter(|answer| answer.nodes.iter().any(votes));
    if if_voting().await.is_none() {
        match client_of_node(&config, timeout)?.admin().cluster_status(v1::ClusterStatusRequest {}).await {
            Err(ClientError::Refused { rule, message }) if rule == FORMER_NODE => {
                writeln!(std::io::stderr(), "{message}")?;
            }
            answer => drop(answer.map_err(|error| failure_of(&error))?),
        }
        let next = permit(&config, args.dry_run.execution())?;
        if args.dry_run.is_set {
            return dry_run::show(
                vec![format!("would let node {id} rejoin as {next} at its next start")],
                screen,
            );
        }
        if !screen.json() {
            screen
                .line(&format!("node {id} rejoins at its next start; start it if no service manager does"))?;
        }
    }
    if args.dry_run.is_set {
        return dry_run::show(vec![], screen);
    }
    let until = Instant::now() + VOTES_WITHIN;
    let answer = loop {
        if let Some(answer) = if_voting()
            .await
            .filter(|answer| answer.nodes.iter().all(|node| !stored_id(&config).succeeds(NodeId(node.id))))
        {
            break answer;
        }
        if Instant::now() >= until {
            return Err(Failure::new(Exit::Unknown, format!("node {id} may rejoin, but does not vote yet"))
                .remedy("start it if it does not run, and read its log; primacy cluster status shows when it votes"));
        }
        sleep(AGAIN_AFTER).await;
    };
    let report = ClusterReport::from(answer);
    Ok(if screen.json() { screen.object(&report) } else { screen.write(&report.text(screen)) }?)
}

/// Lets the node take the next id at its next start, and returns that id.
pub(super) fn permit(config: &NodeConfig, execution: Execution) -> Result<NodeId, Failure> {
    let (id, file) = (config.node.id, permission(config));
    let next = id.successor().ok_or_else(|| {
        Failure::usage(format!("node {id} cannot rejoin, because only ids below 1000 have successors"))
            .remedy("replace it as `primacy cluster --help` says")
    })?;
    // The service manager may start the node at any moment, and it must not find half a file.
    let draft = file.with_extension("new");
    let written = match execution {
        Execution::DryRun => dry_run::check_creatable(&config.node.data_dir),
        Execution::Real => std::fs::create_dir_all(&config.node.data_dir)
            .and_then(|()| std::fs::write(&draft, next.to_string()))
            .and_then(|()| std::fs::rename(&draft, &file)),
    };
    written.map(|()| next).map_err(|error| {
        Failure::failed(format!("{} cannot be written: {error}", file.display()))
            .remedy("run this as root, or as the node's user")
    })
}

/// Sets the id under which the node starts. Returns false if it had a permission, but its directory holds a log.
pub(super) fn take_id(config: &mut NodeConfig) -> Result<bool, Failure> {
    let (stored, file) = (stored_id(config), permission(config));
    config.node.id = stored;
    let Ok(text) = std::fs::read_to_string(&file) else { return Ok(true) };
    let next = text.trim().parse().ok().map(NodeId).filter(|next| next.succeeds(stored));
    let renumber = |next| primacy_node::renumber(&config.node.data_dir, &config.cluster.name, next);
    let is_taken =
        next.map(renumber).transpose().map_err(|e| Failure::failed(format!("the node cannot start: {e}")))?;
    std::fs::remove_file(&file)?;
    config.node.id = stored_id(config);
    Ok(is_taken != Some(false))
}

/// Runs until a successor votes in the place of its predecessors.
pub(super) async fn join(config: &NodeConfig) {
    let mut last = None;
    while config.node.id != config.node.id.original() {
        let Err(failure) = take_place(config).await else { return };
        if last.replace(failure.message.clone()).as_ref() != Some(&failure.message) {
            tracing::warn!("this node has not rejoined yet: {}", failure.message);
        }
        sleep(4 * AGAIN_AFTER).await;
    }
}

/// The predecessor is removed before this node is promoted: four voters, two of them down, would have no majority.
async fn take_place(config: &NodeConfig) -> Result<(), Failure> {
    let (client, me) = (client_of_node(config, REQUEST_WITHIN)?, config.node.id);
    let (admin, nodes) = (client.admin(), status(&client).await?.nodes);
    let predecessors: Vec<u64> =
        nodes.iter().map(|node| node.id).filter(|id| me.succeeds(NodeId(*id))).collect();
    if predecessors.is_empty() && nodes.iter().any(|node| node.id == me.0 && node.voter) {
        return Ok(());
    }
    let (site, address) = (config.node.site.to_string(), config.node.advertise.clone());
    admin.add_node(v1::AddNodeRequest { id: me.0, site, address }).await.map_err(|e| failure_of(&e))?;
    for id in predecessors {
        admin.remove_node(v1::RemoveNodeRequest { id }).await.map_err(|e| failure_of(&e))?;
    }
    admin.promote_node(v1::PromoteNodeRequest { id: me.0 }).await.map_err(|e| failure_of(&e))?;
    tracing::info!(node = me.0, "this node has rejoined");
    Ok(())
}

pub(super) async fn status(client: &Client) -> Result<v1::ClusterStatusResponse, Failure> {
    client.admin().cluster_status(v1::ClusterStatusRequest {}).await.map_err(|error| failure_of(&error))
}

/// The id of node.toml, or the successor that the data directory belongs to.
pub(super) fn stored_id(config: &NodeConfig) -> NodeId {
    let id = config.node.id;
    primacy_node::node_of(&config.node.data_dir).filter(|stored| stored.succeeds(id)).unwrap_or(id)
}

fn permission(config: &NodeConfig) -> PathBuf {
    config.node.data_dir.join("rejoin")
}
