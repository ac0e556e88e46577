use super::invalid_file;
use crate::exit::Failure;
use crate::screen::Screen;
use crate::show::export::{ExportedFileReport, exports_text};
use clap::{Args, Subcommand};
use primacy_core::GroupName;
use primacy_node::config::NodeConfig;
use primacy_node::exports;
use std::path::PathBuf;

/// Commands for Kafka groups
#[derive(Debug, Subcommand)]
pub(crate) enum KafkaCommand {
    Export(ExportArgs),
}

/// Lists the records that only a replaced Kafka cluster had, or writes them to the active one
///
/// When the old cluster is back after a failover, the node that mirrors to it saves these records in its data
/// directory. Run this command on the host of that node; `primacy status GROUP` names it.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy kafka export events -c node.toml            the files, one for each partition
  primacy kafka export events -c node.toml --replay   append their records to the active cluster")]
pub(crate) struct ExportArgs {
    /// The group
    #[arg(value_name = "GROUP")]
    group: GroupName,

    /// The configuration of the node on this host
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,

    /// Append the records to their partitions through this node's gate; each file is replayed once
    #[arg(long)]
    replay: bool,
}

pub(crate) async fn run(KafkaCommand::Export(args): KafkaCommand, screen: Screen) -> Result<(), Failure> {
    let node = NodeConfig::load(&args.config).map_err(|problems| invalid_file(&args.config, &problems))?;
    let exports = exports::list(&node, &args.group).await.map_err(|error| {
        let dir = node.node.data_dir.display();
        Failure::failed(format!(
            "cannot read {dir}: {error}; run this on the node's host, as the node's user"
        ))
    })?;
    let (mut reports, mut replayed) = (Vec::new(), 0);
    for mut export in exports {
        for file in export.files.iter_mut().filter(|file| args.replay && !file.is_replayed) {
            exports::replay(&node, &args.group, file).await.map_err(|error| {
                let path = file.path.display();
                Failure::failed(format!(
                    "{error}; the next replay begins again with the first record of {path}"
                ))
            })?;
            replayed += file.records;
        }
        reports.extend(export.files.iter().map(|file| ExportedFileReport::new(&export, file)));
    }
    if screen.json() {
        reports.iter().try_for_each(|report| screen.object(report))?;
    } else {
        screen.write(&exports_text(&args.group, &reports, screen))?;
        if args.replay {
            screen.line(&format!("records written to the active cluster now: {replayed}"))?;
        }
    }
    Ok(())
}
