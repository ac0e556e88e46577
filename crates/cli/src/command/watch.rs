use super::{Ask, failure_of};
use crate::exit::Failure;
use crate::show::Stamp;
use crate::show::event::{EventKind, EventReport};
use clap::Args;
use futures::StreamExt;
use primacy_core::EventBatch;
use primacy_wire::v1::Consistency;
use std::io::Write;
use std::pin::pin;

/// Prints events as they are committed, until interrupted
///
/// No event is missing or repeated, even across reconnects and changes of leader. With --from, the first
/// event is the one after that revision.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy watch                         everything from now on
  primacy watch features --from 57      what happened to one group after revision 57
  primacy watch -o json | jq -c 'select(.event == \"primary_changed\")'

Events after an old revision may be compacted. Then read the current state with
`primacy groups -o json`, and watch from the revision in that answer.")]
pub(crate) struct WatchArgs {
    /// The groups to watch; all of them when none is given
    #[arg(value_name = "GROUP")]
    groups: Vec<String>,

    /// The last revision seen; events after it are printed first
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    from: Option<u64>,
}

pub(crate) async fn run(args: WatchArgs, ask: &Ask) -> Result<(), Failure> {
    let mut batches = pin!(ask.client.watch(args.groups.clone(), args.from));
    let events = async {
        while let Some(batch) = batches.next().await {
            print(&batch.map_err(|error| failure_of(&error))?, ask)?;
        }
        Ok(())
    };
    tokio::try_join!(events, warn_of_unknown(&args.groups, ask)).map(drop)
}

/// A group may be watched before it is applied. But a misspelt one must not look quiet.
async fn warn_of_unknown(groups: &[String], ask: &Ask) -> Result<(), Failure> {
    if groups.is_empty() {
        return Ok(());
    }
    // The stream reports a cluster that does not answer.
    let Ok(known) = ask.client.list_groups(Consistency::Local).await else { return Ok(()) };
    for name in groups.iter().filter(|name| known.groups.iter().all(|group| group.group != **name)) {
        writeln!(std::io::stderr(), "warning: there is no group {name} now; `primacy groups` lists them")?;
    }
    Ok(())
}

fn print(batch: &EventBatch, ask: &Ask) -> Result<(), Failure> {
    for event in &batch.events {
        let report =
            EventReport { revision: batch.revision.0, at: Stamp(batch.at.0), event: EventKind::from(event) };
        if ask.screen.json() {
            ask.screen.object(&report)?;
        } else {
            ask.screen.line(&report.line())?;
        }
    }
    Ok(())
}
