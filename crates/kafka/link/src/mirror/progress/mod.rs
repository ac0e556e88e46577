//! Says how far each partition is copied, and how its offsets correspond on both clusters.
//!
//! A mirror saves the progress of each partition on the target, as a committed offset of a group of its own.
//! `translation` converts offsets after a gap. After a change of the active cluster, `inherit` derives the progress
//! from that of earlier mirrors. This module must not know how records are copied.

pub(super) mod inherit;
pub(super) mod saved;
pub(super) mod translation;

use super::plan::own_name;
use crate::calls::{CommittedOffset, TopicPartition, committed};
use crate::link::{Cluster, LinkError};
use saved::SavedProgress;
use std::collections::{BTreeMap, BTreeSet};

/// The topics that mirrors of a group have copied to a cluster with other offsets.
///
/// # Errors
/// The connection or the request fails.
pub async fn translated_topics(group: &str, cluster: &Cluster) -> Result<BTreeSet<String>, LinkError> {
    let translated = load(group, cluster).await?.into_iter().filter(|(_, saved)| saved.moved.is_some());
    Ok(translated.map(|((topic, _), _)| topic.to_string()).collect())
}

/// The progress that mirrors of a group have saved on a cluster.
pub(super) async fn load(
    group: &str,
    cluster: &Cluster,
) -> Result<BTreeMap<TopicPartition, SavedProgress>, LinkError> {
    let found = committed(cluster, &own_name(group)).await?;
    let read = |c: CommittedOffset| SavedProgress::read(c.offset, &c.metadata);
    Ok(found.into_iter().filter_map(|(place, c)| Some((place, read(c)?))).collect())
}
