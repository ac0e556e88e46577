use super::{Ask, status};
use crate::exit::{Exit, Failure};
use crate::show::access::ChangedReport;
use crate::show::status::{GroupStatusReport, StatusReport};
use clap::{Args, ValueEnum};
use primacy_core::state::findings::FindingKind;
use primacy_core::view::NODE_SILENCE_MAX;
use primacy_show::vocabulary::{Role, Writes};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const ASK_EVERY: Duration = Duration::from_millis(250);
const WATCH_EVERY: Duration = Duration::from_secs(2);
const BACKUP_FAULTS: [FindingKind; 4] = [
    FindingKind::BackupBehind,
    FindingKind::BackupNodeUnfit,
    FindingKind::RestoreTestFailed,
    FindingKind::BackupNodesDiffer,
];

/// Waits until the cluster can spare a host, or until its backups work
///
/// For scripts that restart one host after the other, and for tests of an installation. The command waits for
/// --timeout at most, and then says what is missing.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy wait --timeout 1h               before the next host is restarted
  primacy wait features --for backup      after a backup was switched on

Exits with 1 when the time has run out, and with 4 when no node has answered.")]
pub(crate) struct WaitArgs {
    /// The group, or a Redis Cluster; by default all groups
    #[arg(value_name = "GROUP")]
    group: Option<String>,

    /// What to wait for
    #[arg(long = "for", value_name = "CONDITION", default_value = "whole")]
    condition: Condition,

    /// Keep running and print each change of the answer, until interrupted
    #[arg(short, long)]
    watch: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Condition {
    /// Every node answers and votes.
    Nodes,
    /// Also, clients can write, and every standby follows and could take over.
    Whole,
    /// Each backup keeps up and can restore; no node is unfit, and no test has failed.
    Backup,
}

pub(crate) async fn run(args: &WaitArgs, ask: &Ask) -> Result<(), Failure> {
    let (began, mut told) = (Instant::now(), String::new());
    let met = match args.condition {
        Condition::Nodes => "every node answers and votes",
        Condition::Whole => "every node answers and votes, and every standby is ready",
        Condition::Backup => "every backup works",
    };
    let say = |line: &str| ChangedReport { changes: vec![line.to_owned()], token: None }.show(ask.screen);
    loop {
        let waited = began.elapsed();
        let answer = status::fetch(None, ask).await.and_then(|report| args.check(&report));
        match answer {
            _ if args.watch => {
                let line = answer.map_or_else(|failure| failure.message, |()| met.to_owned());
                if line != told {
                    say(&line)?;
                    told = line;
                }
                sleep(WATCH_EVERY).await;
            }
            // Until then the leader may not have noticed a host that was stopped just before.
            Ok(()) if waited <= NODE_SILENCE_MAX => sleep(ASK_EVERY).await,
            Ok(()) => return say(met),
            Err(failure)
                if [Exit::Failed, Exit::NoLeader].contains(&failure.exit)
                    && began.elapsed() < ask.timeout =>
            {
                sleep(ASK_EVERY).await;
            }
            Err(failure) => return Err(failure),
        }
    }
}

impl WaitArgs {
    fn check(&self, report: &StatusReport) -> Result<(), Failure> {
        let is_named = |group: &&GroupStatusReport| {
            let is_shard_of = |name: &String| {
                report
                    .redis_clusters
                    .iter()
                    .any(|of| of.name == *name && of.shards.contains(&group.group.group))
            };
            self.group.as_ref().is_none_or(|name| *name == group.group.group || is_shard_of(name))
        };
        let groups: Vec<_> = report.groups.iter().filter(is_named).collect();
        let missing = match self.condition {
            _ if report.cluster.own_view_of.is_some() => Some("no leader answers".to_owned()),
            Condition::Nodes => missing_node(report),
            Condition::Whole | Condition::Backup if groups.is_empty() => {
                Some(format!("there is no group {}", self.group.as_deref().unwrap_or("yet")))
            }
            Condition::Whole => missing_node(report).or_else(|| groups.into_iter().find_map(why_not_whole)),
            Condition::Backup if groups.iter().all(|group| group.backup.is_none()) => Some(format!(
                "{} backup",
                self.group.as_ref().map_or("no group has a".to_owned(), |name| format!("{name} has no"))
            )),
            Condition::Backup => groups.into_iter().find_map(why_backup_fails),
        };
        missing.map_or(Ok(()), |why| Err(Failure::failed(why).remedy("see: primacy status")))
    }
}

fn missing_node(report: &StatusReport) -> Option<String> {
    let node = report.cluster.nodes.iter().find(|node| !node.reachable || !node.voter)?;
    Some(format!("n{} at {} does not {}", node.id, node.site, if node.reachable { "vote" } else { "answer" }))
}

fn why_not_whole(status: &GroupStatusReport) -> Option<String> {
    let name = &status.group.group;
    let candidates =
        status.members.iter().filter(|member| member.role == Role::Standby && member.priority > 0);
    let (ready, wanted) = (status.group.standbys_ready.unwrap_or(0) as usize, candidates.count());
    if status.transition.is_some() || status.assessment.writes != Writes::Pass {
        let why = status.group.reason.as_deref().unwrap_or("it is not known whether clients can write");
        return Some(format!("{name}: {why}"));
    }
    if ready < wanted {
        return Some(format!("{name} has {ready} of {wanted} standbys ready"));
    }
    first_finding(status, &[FindingKind::NoRemoteCopy, FindingKind::Degraded])
}

fn why_backup_fails(status: &GroupStatusReport) -> Option<String> {
    let (name, backup) = (&status.group.group, status.backup.as_ref()?);
    let has_begun = backup.lag_ms.is_some() && !backup.windows.is_empty();
    first_finding(status, &BACKUP_FAULTS).or_else(|| {
        (!has_begun).then(|| format!("the backup of {name} is not known to restore any moment yet"))
    })
}

fn first_finding(status: &GroupStatusReport, kinds: &[FindingKind]) -> Option<String> {
    let mut findings = status.assessment.findings.iter();
    let found = findings.find(|finding| finding.kind().is_some_and(|kind| kinds.contains(&kind)))?;
    Some(format!("{}: {}", status.group.group, found.words()))
}
