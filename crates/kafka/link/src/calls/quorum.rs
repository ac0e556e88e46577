//! Reads the state of the KRaft quorum, which a broker must ask the controller for.

use super::topic_name;
use crate::link::{Connection, LinkError};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::DescribeQuorumRequest;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use std::time::Duration;

/// How far the log of the cluster's metadata is committed. None if the cluster does not tell.
///
/// # Errors
/// The broker reaches no controller.
pub(crate) async fn metadata_end(broker: &Connection, within: Duration) -> Result<Option<i64>, LinkError> {
    let log = TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![PartitionData::default()]);
    let answer = match broker.call(&DescribeQuorumRequest::default().with_topics(vec![log]), within).await {
        // A cluster with ZooKeeper does not know the question, and its metadata names the true controller.
        Err(LinkError::Unsupported { .. }) => return Ok(None),
        answer => answer?,
    };
    // The controller itself refuses a user without the right to ask.
    if ResponseError::try_from_code(answer.error_code) == Some(ResponseError::ClusterAuthorizationFailed) {
        return Ok(None);
    }
    let log = answer.topics.iter().flat_map(|topic| &topic.partitions).next();
    for code in [answer.error_code, log.map_or(0, |log| log.error_code)] {
        LinkError::check(code, "asking the controller")?;
    }
    Ok(log.map(|log| log.high_watermark).filter(|end| *end >= 0))
}
