use super::{Ask, failure_of, now_us, understood};
use crate::args::duration;
use crate::exit::Failure;
use crate::show::audit::{AuditEntryReport, entries_text, verdicts, verdicts_text};
use clap::Args;
use primacy_client::Client;
use primacy_core::{ActOutcome, AuditEntry, GroupName, WallTime};
use primacy_wire::v1;
use std::time::Duration;

/// Lists who changed what, and who was refused
///
/// Each entry contains the hash of the one before. --verify reads the copy of every node, computes each chain anew, and
/// compares the chains with each other.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy audit --since 7d --group features
  primacy audit --by alice --refused
  primacy audit -o json > audit.jsonl
  primacy audit --verify

--verify exits with 1 when a chain is broken or differs, or a node does not answer.")]
pub(crate) struct AuditArgs {
    /// Only entries of this last period
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    since: Option<Duration>,

    /// Only what this identity requested or approved
    #[arg(long, value_name = "IDENTITY")]
    by: Option<String>,

    /// Only entries about this group
    #[arg(long, value_name = "GROUP")]
    group: Option<GroupName>,

    /// Only this command, such as failover
    #[arg(long, value_name = "COMMAND")]
    action: Option<String>,

    /// Only refusals
    #[arg(long)]
    refused: bool,

    /// Only the last N of these entries
    #[arg(long, value_name = "N")]
    last: Option<usize>,

    /// Check the chain of every node instead
    #[arg(long, conflicts_with_all = ["since", "by", "group", "action", "refused", "last"])]
    verify: bool,
}

pub(crate) async fn run(args: AuditArgs, ask: &Ask) -> Result<(), Failure> {
    if args.verify {
        return verify(ask).await;
    }
    let from = args.since.map_or(WallTime(0), |since| WallTime(now_us()).before(since));
    let is_wanted = |AuditEntry { act, .. }: &&AuditEntry| {
        act.at >= from
            && args.by.as_ref().is_none_or(|by| *by == act.by || Some(by) == act.approved_by.as_ref())
            && args.group.as_ref().is_none_or(|group| act.groups.contains(group))
            && args.action.as_ref().is_none_or(|action| *action == act.action)
            && (!args.refused || act.outcome == ActOutcome::Refused)
    };
    let all = fetch(&ask.client, None).await?;
    let wanted: Vec<AuditEntryReport> = all.iter().filter(is_wanted).map(Into::into).collect();
    let shown = &wanted[args.last.map_or(0, |last| wanted.len().saturating_sub(last))..];
    if ask.screen.json() {
        return Ok(shown.iter().try_for_each(|entry| ask.screen.object(entry))?);
    }
    Ok(ask.screen.write(&entries_text(shown, ask.screen))?)
}

/// The trail of the leader, or the own copy of `node`.
async fn fetch(client: &Client, node: Option<u64>) -> Result<Vec<AuditEntry>, Failure> {
    let mut all: Vec<AuditEntry> = Vec::new();
    loop {
        let request =
            v1::AuditRequest { from: all.last().map_or(0, |last| last.number + 1), local: node.is_some() };
        let page = client.admin().audit(request).await.map_err(|error| failure_of(&error))?;
        if node.is_some_and(|node| node != page.node_id) {
            return Err(Failure::failed(format!("n{} answers at its address", page.node_id)));
        }
        if page.entries.last().is_none_or(|last| last.number < request.from) {
            return Ok(all);
        }
        all.extend(understood(
            page.entries.into_iter().map(TryInto::try_into).collect::<Result<Vec<_>, _>>(),
        )?);
    }
}

async fn verify(ask: &Ask) -> Result<(), Failure> {
    let status = ask
        .client
        .admin()
        .cluster_status(v1::ClusterStatusRequest {})
        .await
        .map_err(|error| failure_of(&error))?;
    let of_node = async |node: &v1::NodeStatus| {
        let client = ask.client_of(&node.address).map_err(|error| failure_of(&error))?;
        fetch(&client, Some(node.id)).await
    };
    let chains = futures::future::join_all(status.nodes.iter().map(of_node)).await;
    let chains = status
        .nodes
        .iter()
        .zip(chains)
        .map(|(node, chain)| (node.id, chain.map_err(|failure| failure.message)));
    let verdicts = verdicts(&chains.collect::<Vec<_>>());
    if ask.screen.json() {
        verdicts.iter().try_for_each(|verdict| ask.screen.object(verdict))?;
    } else {
        ask.screen.write(&verdicts_text(&verdicts, ask.screen))?;
    }
    match verdicts.iter().find_map(|verdict| Some((verdict.node, verdict.problem.as_ref()?))) {
        None => Ok(()),
        Some((node, problem)) => Err(Failure::failed(format!("the audit trail of n{node} is not verified: {problem}"))
            .remedy("start a node that is down; keep the data directory of one that differs as evidence, and replace that node")),
    }
}
