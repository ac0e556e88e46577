use super::dry_run::{self, DryRun};
use super::{Ask, failure_of, invalid_file, understood};
use crate::args::Global;
use crate::exit::Failure;
use crate::screen::Screen;
use crate::show::export::{ExportedFileReport, exports_text};
use clap::{Args, Subcommand};
use primacy_config::NodeConfig;
use primacy_core::{Execution, GapPolicy, GroupName, GroupSpec, MemberName, MirrorSpec};
use primacy_core::{Loss, Transition, TransitionOutcome};
use primacy_node::exports::{self, ExportFile, ExportedRecords};
use primacy_wire::{WireError, v1};
use serde_json::json;
use std::cmp::Reverse;
use std::io;
use std::path::{Path, PathBuf};

/// Commands for Kafka groups
#[derive(Debug, Subcommand)]
pub(crate) enum KafkaCommand {
    Duplicates(DuplicatesArgs),
    Export(ExportArgs),
    Recopy(RecopyArgs),
    Restore(RestoreArgs),
}

/// Counts the records that producers wrote twice across the last failover
///
/// A producer repeats a record that has no acknowledgement, although the new active cluster may have it. Run this
/// command once the producers write again, and before the active cluster changes again.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy kafka duplicates events -c node.toml           their number in each partition
  primacy kafka duplicates events -c node.toml -o json   with the offset of each repetition")]
pub(crate) struct DuplicatesArgs {
    /// The group
    #[arg(value_name = "GROUP")]
    group: GroupName,

    /// The configuration of a node, for the login to the brokers
    #[arg(short, long, value_name = "FILE", env = "PRIMACY_AS_NODE", hide_env_values = true)]
    #[arg(default_value = "/etc/primacy/node.toml")]
    config: PathBuf,
}

/// Lists the records that only a replaced Kafka cluster had, or writes them to the active one
///
/// When the old cluster is back after a failover, the node that mirrors to it saves these records in its data
/// directory. It does the same before it copies a topic anew. Run this command on the host of that node;
/// `primacy status GROUP` names it.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy kafka export events -c node.toml            the files, one for each partition
  primacy kafka export events -c node.toml --replay   append their records to the active cluster")]
pub(crate) struct ExportArgs {
    /// The group
    #[arg(value_name = "GROUP")]
    group: GroupName,

    /// The configuration of the node on this host
    #[arg(short, long, value_name = "FILE", env = "PRIMACY_AS_NODE", hide_env_values = true)]
    #[arg(default_value = "/etc/primacy/node.toml")]
    config: PathBuf,

    /// Append the records to their partitions through this node's gate; each file is replayed once
    #[arg(long)]
    replay: bool,

    /// Also replay records that no gate has acknowledged; their producers have usually sent them again
    #[arg(long, requires = "replay")]
    allow_duplicates: bool,

    /// Take the records of transactions that were never committed, in place of the committed ones
    #[arg(long)]
    uncommitted: bool,

    #[command(flatten)]
    dry_run: DryRun,
}

/// Has topics copied to the standbys anew, so that their offsets are equal
///
/// The mirror saves the records that only the standby has, for `primacy kafka export`. It then deletes each topic on
/// the standby, and copies it again. Until then the topic has no standby.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy kafka recopy events -c node.toml          the topics whose offsets are translated
  primacy kafka recopy events orders -c node.toml   this topic")]
pub(crate) struct RecopyArgs {
    /// The group
    #[arg(value_name = "GROUP")]
    group: GroupName,

    /// The topics; by default those whose offsets are translated
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// Only to this standby
    #[arg(long, value_name = "MEMBER")]
    to: Option<MemberName>,

    /// The configuration of a node, for the login to the brokers
    #[arg(short, long, value_name = "FILE", env = "PRIMACY_AS_NODE", hide_env_values = true)]
    #[arg(default_value = "/etc/primacy/node.toml")]
    config: PathBuf,

    #[command(flatten)]
    dry_run: DryRun,
}

/// Writes the records of a deleted topic to the new topic of that name
///
/// The node of a mirror saves a deleted topic in its data directory for `delete_after`. Create the topic again,
/// and run this command on the host of that node.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy kafka restore events orders -c node.toml               its latest deletion
  primacy kafka restore events orders -c node.toml --earlier 1   the deletion before that")]
pub(crate) struct RestoreArgs {
    /// The group
    #[arg(value_name = "GROUP")]
    group: GroupName,

    /// The topic
    #[arg(value_name = "TOPIC")]
    topic: String,

    /// The configuration of the node on this host
    #[arg(short, long, value_name = "FILE", env = "PRIMACY_AS_NODE", hide_env_values = true)]
    #[arg(default_value = "/etc/primacy/node.toml")]
    config: PathBuf,

    /// Go back this many deletions, if the topic was deleted more than once
    #[arg(long, value_name = "N", default_value_t = 0)]
    earlier: usize,

    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) async fn run(command: KafkaCommand, global: &Global, screen: Screen) -> Result<(), Failure> {
    match command {
        KafkaCommand::Duplicates(args) => duplicates(args, &Ask::new(global, screen)?).await,
        KafkaCommand::Export(args) => export(args, global, screen).await,
        KafkaCommand::Recopy(args) => recopy(args, &Ask::new(global, screen)?).await,
        KafkaCommand::Restore(args) => restore(args, screen).await,
    }
}

async fn duplicates(DuplicatesArgs { group, config }: DuplicatesArgs, ask: &Ask) -> Result<(), Failure> {
    let node = load(&config)?;
    let (spec, _, members) = kafka_group(&group, ask).await?;
    let active = members.iter().find(|member| member.role() == v1::Role::Primary);
    let active = active.and_then(|member| spec.member(&member.name.parse().ok()?));
    let active = active.ok_or_else(|| Failure::failed(format!("{group} has no active cluster yet")))?;
    let found = exports::duplicates(&node, &group, active).await.map_err(Failure::failed)?;
    let records: usize = found.iter().map(|found| found.offsets.len()).sum();
    if ask.screen.json() {
        let each = found
            .iter()
            .map(|of| json!({"topic": of.topic, "partition": of.partition, "offsets": of.offsets}));
        return Ok(ask
            .screen
            .object(&json!({"records": records, "partitions": each.collect::<Vec<_>>()}))?);
    }
    for exports::Duplicates { topic, partition, offsets } in &found {
        ask.screen.line(&format!("{topic}-{partition}: {}", offsets.len()))?;
    }
    Ok(ask.screen.line(&format!("records written twice when {} became active: {records}", active.name))?)
}

async fn kafka_group(
    group: &GroupName,
    ask: &Ask,
) -> Result<(GroupSpec, MirrorSpec, Vec<v1::MemberStatus>), Failure> {
    let request = v1::StatusRequest { group: Some(group.to_string()) };
    let answer = ask.client.admin().status(request).await.map_err(|error| failure_of(&error))?;
    let status = answer.groups.into_iter().next().unwrap_or_default();
    let spec = status.spec.ok_or_else(|| WireError::missing("groups.spec"));
    let spec = understood(spec.and_then(GroupSpec::try_from))?;
    let mirror =
        spec.mirror().cloned().ok_or_else(|| Failure::usage(format!("{group} is no Kafka group")))?;
    Ok((spec, mirror, status.members))
}

async fn recopy(args: RecopyArgs, ask: &Ask) -> Result<(), Failure> {
    let RecopyArgs { group, topics, to, config, dry_run } = args;
    let node = load(&config)?;
    let (spec, mirror, members) = kafka_group(&group, ask).await?;
    if topics.is_empty() && mirror.gaps != GapPolicy::Fill {
        let message = format!("gaps of {group} is {}, so a new copy would not be filled", mirror.gaps.word());
        return Err(Failure::failed(message).remedy("apply the group with gaps = \"fill\" first"));
    }
    let standbys = members.iter().filter(|member| member.mirror.is_some());
    let mut standbys: Vec<_> =
        standbys.filter_map(|member| spec.member(&member.name.parse().ok()?)).collect();
    standbys.retain(|standby| to.as_ref().is_none_or(|to| *to == standby.name));
    if standbys.is_empty() {
        let into = to.map_or_default(|to| format!(" into {to}"));
        return Err(Failure::failed(format!(
            "no mirror of {group} runs{into}; `primacy status {group}` says why"
        )));
    }
    let mut foreseen = Vec::new();
    for standby in standbys {
        let member = standby.name.as_str();
        let copied = exports::recopy(&node, &group, standby, &topics, dry_run.execution()).await;
        let topics =
            copied.map_err(|why| Failure::failed(format!("{member} has not got every new copy: {why}")))?;
        if dry_run.is_set {
            foreseen.extend(
                topics.iter().map(|topic| format!("would delete {topic} on {member}, and copy it anew")),
            );
        } else if ask.screen.json() {
            ask.screen.object(&json!({"member": member, "topics": topics}))?;
        } else if topics.is_empty() {
            ask.screen.line(&format!("{member} has no translated topic"))?;
        } else {
            let progress = format!("`primacy status {group}` shows the progress");
            ask.screen.line(&format!("{member} gets a new copy of {}; {progress}", topics.join(", ")))?;
        }
    }
    if dry_run.is_set { dry_run::show(foreseen, ask.screen) } else { Ok(()) }
}

async fn restore(args: RestoreArgs, screen: Screen) -> Result<(), Failure> {
    let RestoreArgs { group, topic, config, earlier, dry_run } = args;
    let node = load(&config)?;
    let saved = exports::deleted_topic_files(&node, &group, &topic).await;
    let mut saved = saved.map_err(|error| unreadable(&node, &error))?;
    let count = saved.len();
    let Some(files) = saved.get_mut(earlier) else {
        if let Some(first) = count.checked_sub(1) {
            let message = format!("this node has no deletion of {topic} that far back");
            return Err(
                Failure::failed(message).remedy(format!("the first that it has is --earlier {first}"))
            );
        }
        let message = format!("this node has no records of a deleted topic {topic} of {group}");
        let remedy = "check both names, and try the other nodes: the one that ran the mirror at the time of the \
                      deletion keeps the records until delete_after is over";
        return Err(Failure::failed(message).remedy(remedy));
    };
    let records = replay(&node, &group, files, dry_run.execution()).await?;
    if dry_run.is_set {
        return show_foreseen(records, &topic, screen);
    }
    if screen.json() {
        return Ok(screen.object(&json!({"topic": topic, "records": records, "deletions": count}))?);
    }
    screen.line(&format!("records written to {topic} now: {records}"))?;
    for (earlier, files) in saved.iter().enumerate() {
        let left: u64 = files.iter().filter(|file| !file.is_replayed).map(|file| file.records).sum();
        if left > 0 {
            screen.line(&format!(
                "records of another deletion of {topic}: {left}; --earlier {earlier} writes them"
            ))?;
        }
    }
    Ok(())
}

async fn export(args: ExportArgs, global: &Global, screen: Screen) -> Result<(), Failure> {
    let node = load(&args.config)?;
    let records = if args.uncommitted { ExportedRecords::Uncommitted } else { ExportedRecords::Committed };
    let exports =
        exports::list(&node, &args.group, records).await.map_err(|error| unreadable(&node, &error))?;
    if args.replay && exports.is_empty() {
        let message = format!("this node has no records of {}, so nothing was replayed", args.group);
        return Err(Failure::failed(message).remedy(format!(
            "check the name; `primacy status {}` names the node that has them",
            args.group
        )));
    }
    if args.replay && !args.uncommitted && !args.allow_duplicates {
        refuse_duplicates(&args, &exports, global, screen).await?;
    }
    let (mut reports, mut replayed, mut failure) = (Vec::new(), 0, None);
    for mut export in exports {
        // One topic that cannot be written must not keep the others back.
        for of_topic in export.files.chunk_by_mut(|a, b| a.topic == b.topic).filter(|_| args.replay) {
            match replay(&node, &args.group, of_topic, args.dry_run.execution()).await {
                Ok(records) => replayed += records,
                Err(failed) => failure = failure.or(Some(failed)),
            }
        }
        reports.extend(export.files.iter().map(|file| ExportedFileReport::new(&export, file)));
    }
    if args.dry_run.is_set && args.replay {
        show_foreseen(replayed, "the active cluster", screen)?;
    } else if screen.json() {
        reports.iter().try_for_each(|report| screen.object(report))?;
    } else {
        screen.write(&exports_text(&args.group, &reports, screen))?;
        if args.replay {
            screen.line(&format!("records written to the active cluster now: {replayed}"))?;
        }
        let others = exports::list(&node, &args.group, ExportedRecords::Uncommitted);
        if !args.uncommitted && others.await.is_ok_and(|others| !others.is_empty()) {
            screen.line(
                "this node also has records of transactions that were never committed: add --uncommitted",
            )?;
        }
    }
    failure.map_or(Ok(()), Err)
}

/// Refuses the replay of records whose failover has lost nothing.
async fn refuse_duplicates(
    args: &ExportArgs,
    exports: &[exports::Export],
    global: &Global,
    screen: Screen,
) -> Result<(), Failure> {
    let ask = Ask::new(&Global { as_node: Some(args.config.clone()), ..global.clone() }, screen)?;
    let request = v1::HistoryRequest { group: args.group.to_string(), last: u32::MAX };
    let history = ask.client.admin().history(request).await.map_err(|error| failure_of(&error))?.transitions;
    let history = history
        .into_iter()
        .map(|one| understood(Transition::try_from(one)))
        .collect::<Result<Vec<_>, _>>()?;
    let is_needless = |export: &&exports::Export| {
        // The mirror that has saved the records may run under a later epoch than the failover that dropped them.
        let has_left = |one: &&Transition| {
            one.epoch <= export.epoch
                && one.outcome == Some(TransitionOutcome::Settled)
                && one.from.as_ref() == Some(&export.member)
        };
        let failover = history.iter().filter(has_left).max_by_key(|one| one.epoch);
        export.files.iter().any(|file| !file.is_replayed)
            && failover.is_some_and(|one| !one.planned && one.lost == Loss::Records(0))
    };
    exports.iter().find(is_needless).map_or(Ok(()), |export| {
        let message = format!(
            "no gate has acknowledged the records of {}, so their producers have sent them again or got an error; a replay \
             would write them twice",
            export.member
        );
        Err(Failure::refused("duplicates", message).remedy("delete the files; or add --allow-duplicates, if a producer has given its records up"))
    })
}

/// Replays the files of one topic that were not replayed before. Returns the number of their records.
async fn replay(
    node: &NodeConfig,
    group: &GroupName,
    files: &mut [ExportFile],
    execution: Execution,
) -> Result<u64, Failure> {
    let mut records = 0;
    // The highest partition first, so that a topic with too few partitions gets nothing.
    let mut due: Vec<_> = files.iter_mut().filter(|file| !file.is_replayed).collect();
    due.sort_by_key(|file| Reverse(file.partition));
    for file in due {
        exports::replay(node, group, file, execution).await.map_err(|error| {
            let path = file.path.display();
            Failure::failed(format!("{error}; the next replay begins again with the first record of {path}"))
        })?;
        records += file.records;
    }
    Ok(records)
}

fn show_foreseen(records: u64, target: &str, screen: Screen) -> Result<(), Failure> {
    let change = (records > 0).then(|| format!("records that would be written to {target}: {records}"));
    dry_run::show(change.into_iter().collect(), screen)
}

fn load(config: &Path) -> Result<NodeConfig, Failure> {
    NodeConfig::load(config).map_err(|problems| invalid_file(config, &problems))
}

fn unreadable(node: &NodeConfig, error: &io::Error) -> Failure {
    let dir = node.node.data_dir.display();
    Failure::failed(format!("cannot read {dir}: {error}; run this on the node's host, as the node's user"))
}
