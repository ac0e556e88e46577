use super::{Ask, failure_of, records, understood};
use crate::exit::Failure;
use crate::show::audit::{AuditEntryReport, Chain, entries_text, verdicts, verdicts_text};
use clap::Args;
use primacy_client::Client;
use primacy_core::{ActOutcome, AuditEntry, GroupName, WallTime};
use primacy_wire::v1;
use std::collections::VecDeque;

/// Lists who changed what, and who was refused
///
/// Each entry contains the hash of the one before. --verify reads the copy of every node, computes each chain anew, and
/// compares the chains with each other.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy audit --since 7d --group features
  primacy audit --by alice --refused
  primacy audit --since 2026-01-01 --until 2026-04-01
  primacy audit -o json > audit.jsonl
  primacy audit --verify

--verify exits with 1 when a chain is broken or differs, or a node does not answer.")]
pub(crate) struct AuditArgs {
    /// Only entries from then on: so long ago, or a date in UTC such as 2026-01-01
    #[arg(long, value_name = "TIME", value_parser = records::time)]
    since: Option<WallTime>,

    /// Only entries up to then, in the same forms
    #[arg(long, value_name = "TIME", value_parser = records::time)]
    until: Option<WallTime>,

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
    #[arg(long, conflicts_with_all = ["since", "until", "by", "group", "action", "refused", "last"])]
    verify: bool,
}

pub(crate) async fn run(args: AuditArgs, ask: &Ask) -> Result<(), Failure> {
    if args.verify {
        return verify(ask).await;
    }
    let since = args.since.unwrap_or_default();
    records::check_period(since, args.until)?;
    let request = v1::AuditRequest {
        since_us: since.0,
        until_us: args.until.map(|until| until.0),
        group: args.group.as_ref().map(ToString::to_string),
        by: args.by.clone(),
        ..Default::default()
    };
    // An export is written as it arrives, because the trail may be larger than memory.
    let is_export = ask.screen.json() && args.last.is_none();
    let mut kept = VecDeque::new();
    let take = |entry: AuditEntry| {
        if args.wants(&entry) {
            let entry = AuditEntryReport::from(&entry);
            if is_export {
                return Ok(ask.screen.object(&entry)?);
            }
            kept.push_back(entry);
            kept.drain(..args.last.map_or(0, |last| kept.len().saturating_sub(last)));
        }
        Ok(())
    };
    let missing_until = fetch(&ask.client, request, None, take).await?;
    if ask.screen.json() {
        kept.iter().try_for_each(|entry| ask.screen.object(entry))?;
    } else {
        ask.screen.write(&entries_text(kept.make_contiguous(), ask.screen))?;
    }
    missing_until.map_or(Ok(()), |until| {
        Err(incomplete(until)
            .remedy("start the nodes that are down, or copy the missing volumes from a backup"))
    })
}

impl AuditArgs {
    /// The filters that the leader has not applied.
    fn wants(&self, AuditEntry { act, .. }: &AuditEntry) -> bool {
        self.action
            .as_ref()
            .is_none_or(|action| *action == act.action || act.action.strip_prefix("cluster ") == Some(action))
            && (!self.refused || act.outcome == ActOutcome::Refused)
    }
}

fn incomplete(until: WallTime) -> Failure {
    Failure::failed(format!(
        "some entries up to {until} are missing: no node that answers has their volume of the archive"
    ))
    .remedy("`primacy status` names the volume; start the nodes that are down, or copy it from a backup")
}

/// Passes each entry of the leader's trail to `take`, or of the own copy of `node`. Returns the time up to which entries
/// are missing, if there are any.
async fn fetch(
    client: &Client,
    mut request: v1::AuditRequest,
    node: Option<u64>,
    mut take: impl FnMut(AuditEntry) -> Result<(), Failure>,
) -> Result<Option<WallTime>, Failure> {
    let mut missing_until = None;
    request.local = node.is_some();
    loop {
        let page = client.admin().audit(request.clone()).await.map_err(|error| failure_of(&error))?;
        if node.is_some_and(|node| node != page.node_id) {
            return Err(Failure::failed(format!("n{} answers at its address", page.node_id)));
        }
        missing_until = missing_until.max(page.missing_until_us.map(WallTime));
        match page.entries.last().filter(|last| last.number >= request.from) {
            Some(last) => request.from = last.number + 1,
            None => return Ok(missing_until),
        }
        page.entries.into_iter().try_for_each(|entry| take(understood(entry.try_into())?))?;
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
        let mut chain = Chain::default();
        let add = |entry| {
            chain.add(&entry);
            Ok(())
        };
        let missing_until = fetch(&client, v1::AuditRequest::default(), Some(node.id), add).await?;
        missing_until.map_or(Ok(chain), |until| Err(incomplete(until)))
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
