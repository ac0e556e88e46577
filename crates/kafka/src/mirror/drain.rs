//! Copies the rest of a source that no client writes to any more.
//!
//! The order matters. The end of a transaction adds a marker to the log, so transactions end first. Then the
//! leaders say where their logs end, and the mirror copies up to there. Offsets of groups come last, because they
//! must not lie beyond the target's end. If a log has grown meanwhile, a client bypasses the gates.

use super::context::{Context, Surveyed};
use super::topics::Topics;
use super::{Mirror, MirrorStatus, TopicState, words};
use crate::calls::{At, Place, end_transactions, ends};
use crate::link::{Topology, Wanted};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How often to look whether the mirror has caught up, or a transaction has ended.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// How often the logs may grow: a request with `acks=0` may still have been on its way.
const PASSES_MAX: usize = 2;

/// Returns what the target may still lack after `within`.
pub(super) async fn run(mirror: &Mirror, context: &Context, within: Duration) -> Result<(), String> {
    let mut awaited = "the active cluster does not answer".to_owned();
    let drained = timeout(within, drain(mirror, context, &mut awaited)).await;
    drained.unwrap_or_else(|_| Err(format!("after {} ms {awaited}", within.as_millis())))
}

async fn drain(mirror: &Mirror, context: &Context, awaited: &mut String) -> Result<(), String> {
    let both = tokio::try_join!(context.source.topology(Wanted::All), context.target.topology(Wanted::All));
    let (source, target) = both.map_err(words)?;
    let surveyed = Surveyed { source, target, turn: None, unproven: BTreeSet::new() };
    // Topics and settings may have changed since the last survey.
    let settings = async {
        if Topics::default().follow(context, &surveyed).await {
            context.look.notify_one();
        }
    };
    tokio::join!(settings, records_and_offsets(mirror, context, &surveyed.source, awaited)).1
}

async fn records_and_offsets(
    mirror: &Mirror,
    context: &Context,
    source: &Topology,
    awaited: &mut String,
) -> Result<(), String> {
    let topics = &context.plan.topics;
    while let Some(open) = end_transactions(&context.source, source, topics).await.map_err(words)?.first() {
        *awaited = format!("transaction {open} has not ended");
        sleep(LOOK_EVERY).await;
    }
    let mut known = log_ends(context, source).await?;
    for _ in 0..PASSES_MAX {
        loop {
            context.publish.notify_one();
            sleep(LOOK_EVERY).await;
            let Some(lacking) = lacking(&context.status.borrow(), &known)? else { break };
            *awaited = lacking;
        }
        "the offsets of the groups are not copied".clone_into(awaited);
        mirror.copy_offsets().await.map_err(words)?;
        let latest = log_ends(context, source).await?;
        let Some(((topic, partition), _)) = latest.iter().find(|(place, end)| known.get(*place) != Some(end))
        else {
            "the settings of the topics are not copied".clone_into(awaited);
            return Ok(());
        };
        *awaited = format!(
            "{topic}-{partition} grows while the gates are closed; connect its producers to a gate, not to the brokers"
        );
        known = latest;
    }
    Err(awaited.clone())
}

/// Where the leader of each mirrored partition says that its log ends, including what its followers lack.
async fn log_ends(context: &Context, source: &Topology) -> Result<BTreeMap<Place, i64>, String> {
    let places = source.places(|name, _| context.plan.topics.match_topic(name));
    let found = ends(&context.source, source, &places, At::LogEnd).await.map_err(words)?;
    match places.iter().find(|place| !found.contains_key(*place)) {
        Some((topic, partition)) => {
            Err(format!("the leader of {topic}-{partition} does not say where it ends"))
        }
        None => Ok(found),
    }
}

/// The first partition that is not copied up to its end. An error if it never will be.
fn lacking(status: &MirrorStatus, ends: &BTreeMap<Place, i64>) -> Result<Option<String>, String> {
    for ((name, partition), end) in ends {
        let topic = status.topics.get(&**name);
        if let Some(TopicState::Unaligned(why)) = topic.map(|topic| &topic.state) {
            return Err(format!("topic {name} is not copied: {why}"));
        }
        let known =
            topic.filter(|topic| topic.state.is_copied()).and_then(|topic| topic.partitions.get(partition));
        match known.and_then(|known| known.copied_to) {
            Some(copied_to) if copied_to >= *end => {}
            Some(copied_to) => {
                return Ok(Some(format!("{name}-{partition} is copied to {copied_to} of {end}")));
            }
            None => return Ok(Some(format!("the copy of {name}-{partition} has not begun"))),
        }
    }
    Ok(None)
}
