//! The start offsets of share groups (KIP-932). A group has finished all records before its start offset.

use super::commits::forget_coordinator_if_transient;
use super::{CommittedOffset, TopicPartition, WITHIN, by_topic, text, topic_name};
use crate::link::{Cluster, CoordinatorKind, LinkError};
use futures::future::BoxFuture;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, GroupId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// All start offsets of a share group. A group that does not exist has none.
///
/// # Errors
/// A failed connection or request; a group that our user may not read.
pub fn start_offsets<'a>(
    cluster: &'a Cluster,
    group: &'a str,
) -> BoxFuture<'a, Result<BTreeMap<TopicPartition, CommittedOffset>, LinkError>> {
    Box::pin(async move {
        match describe(cluster, group, None).await {
            Err(e) if e.api() == Some(ResponseError::GroupIdNotFound) => Ok(BTreeMap::new()),
            described => described,
        }
    })
}

/// Sets start offsets of a share group without active members, and creates the group if it is missing. This
/// needs Kafka 4.2.
///
/// # Errors
/// A failed connection or request; `NonEmptyGroup` when the group has active consumers; `GroupIdNotFound` when a group of
/// another protocol has its name.
pub fn set_start_offsets<'a>(
    cluster: &'a Cluster,
    group: &'a str,
    offsets: &'a BTreeMap<TopicPartition, CommittedOffset>,
) -> BoxFuture<'a, Result<(), LinkError>> {
    Box::pin(async move {
        alter(cluster, group, offsets).await?;
        // A coordinator may report a success although the broker that stores the offsets has refused them.
        let asked = by_topic(offsets.keys().map(|place| (place.clone(), ()))).into_iter();
        let asked = asked.map(|(topic, partitions)| {
            DescribeShareGroupOffsetsRequestTopic::default()
                .with_topic_name(topic_name(&topic))
                .with_partitions(partitions.into_iter().map(|(index, ())| index).collect())
        });
        if describe(cluster, group, Some(asked.collect())).await? == *offsets {
            return Ok(());
        }
        let code = ResponseError::CoordinatorNotAvailable.code();
        LinkError::check(code, format!("storing the offsets of group {group}"))
    })
}

async fn describe(
    cluster: &Cluster,
    group: &str,
    topics: Option<Vec<DescribeShareGroupOffsetsRequestTopic>>,
) -> Result<BTreeMap<TopicPartition, CommittedOffset>, LinkError> {
    let asked = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(topics);
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![asked]);
    let answer = cluster.coordinator(CoordinatorKind::Group, group).await?.call(&request, WITHIN).await?;
    let check = |code| {
        let doing = format!("reading the offsets of group {group}");
        forget_coordinator_if_transient(
            cluster,
            group,
            LinkError::check_right(code, doing, &format!("Describe on group {group}")),
        )
    };
    let mut found = BTreeMap::new();
    for described in answer.groups {
        check(described.error_code)?;
        for topic in described.topics {
            let name: Arc<str> = topic.topic_name.as_str().into();
            for partition in topic.partitions {
                check(partition.error_code)?;
                if partition.start_offset >= 0 {
                    let start = CommittedOffset { offset: partition.start_offset, metadata: String::new() };
                    found.insert((name.clone(), partition.partition_index), start);
                }
            }
        }
    }
    Ok(found)
}

async fn alter(
    cluster: &Cluster,
    group: &str,
    offsets: &BTreeMap<TopicPartition, CommittedOffset>,
) -> Result<(), LinkError> {
    let partition = |(index, offset): (i32, i64)| {
        AlterShareGroupOffsetsRequestPartition::default()
            .with_partition_index(index)
            .with_start_offset(offset)
    };
    let topics = by_topic(offsets.iter().map(|(place, start)| (place.clone(), start.offset))).into_iter();
    let topics = topics.map(|(topic, partitions)| {
        AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(topic_name(&topic))
            .with_partitions(partitions.into_iter().map(partition).collect())
    });
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(topics.collect());
    let answer = cluster.coordinator(CoordinatorKind::Group, group).await?.call(&request, WITHIN).await?;
    let check = |code, right: &str| {
        let doing = format!("setting the offsets of group {group}");
        forget_coordinator_if_transient(cluster, group, LinkError::check_right(code, doing, right))
    };
    check(answer.error_code, &format!("Read on group {group}"))?;
    for topic in answer.responses {
        let right = format!("Read on topic {}", topic.topic_name.as_str());
        topic.partitions.iter().try_for_each(|partition| check(partition.error_code, &right))?;
    }
    Ok(())
}
