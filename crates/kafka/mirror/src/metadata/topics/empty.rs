//! Copies the settings of a topic before its first record.
//!
//! The problem: a new topic has the defaults of the standby's brokers until its settings are compared. They may
//! delete older records or replace timestamps, and the mirror copies no record twice. The idea: copying into an
//! empty topic waits for the comparison. No setting can harm such a topic, whichever topic it was a copy of.

use super::copy_settings;
use crate::context::{Context, Survey};
use primacy_kafka::calls::{OffsetSpec, TopicPartition, ends};
use std::collections::BTreeSet;
use std::time::Duration;

/// Brokers apply a change a moment after the controller has accepted it.
const APPLIED_AFTER: Duration = Duration::from_millis(250);

/// How often to compare before the other topics go on. A default of the standby shows only after the topic's own
/// value is removed.
const ROUNDS_MAX: usize = 4;

/// Copies the settings of those topics that have no records on the standby. Returns the topics that must wait.
pub(crate) async fn settle<'a>(
    context: &Context,
    survey: &Survey,
    names: BTreeSet<&'a str>,
) -> BTreeSet<&'a str> {
    let target = &survey.target;
    let places = |name: &'a str| {
        let partitions = target.topics.get(name).into_iter().flat_map(|topic| topic.partitions.keys());
        partitions.map(move |partition| -> TopicPartition { (name.into(), *partition) })
    };
    let all: Vec<TopicPartition> = names.iter().copied().flat_map(places).collect();
    let ends = ends(&context.target, target, &all, OffsetSpec::LogEnd).await.unwrap_or_default();
    // A partition without a leader may hold records, and the others must not wait for it.
    let may_be_empty = |place: TopicPartition| {
        target.leader(&place.0, place.1).is_some() && ends.get(&place).is_none_or(|end| *end == 0)
    };
    let (empty, mut waiting): (BTreeSet<&str>, BTreeSet<&str>) = names
        .into_iter()
        .filter(|name| places(name).all(may_be_empty))
        .partition(|name| places(name).all(|place| ends.contains_key(&place)));
    let empty: Vec<&str> = empty.into_iter().collect();
    for round in 1..=ROUNDS_MAX {
        match copy_settings(context, survey, &empty).await {
            Ok(compared) if compared.is_settled => break,
            Ok(compared) if round == ROUNDS_MAX => {
                waiting.extend(empty.iter().filter(|name| !compared.ready.contains(**name)));
            }
            Ok(_) => tokio::time::sleep(APPLIED_AFTER).await,
            Err(e) => {
                // The status names an error that lasts, such as a missing right. The records are copied anyway.
                if e.is_transient() || !context.plan.authority.holds() {
                    waiting.extend(empty);
                }
                break;
            }
        }
    }
    waiting
}
