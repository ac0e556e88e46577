//! Tells a topic that was deleted from one that is only not listed.

use super::{WITHIN, topic_name};
use crate::link::{Cluster, Connection, LinkError, Topology};
use futures::future::{BoxFuture, try_join_all};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiKey, MetadataRequest};
use uuid::Uuid;

/// The first version of Metadata that finds a topic by its id.
const BY_ID_FROM: i16 = 12;

/// Whether every live broker says that it has no topic with this id. Of a topic that our user may not describe, a
/// broker says that it is not allowed.
///
/// # Errors
/// A failed connection or request to any broker.
pub fn is_known_absent<'a>(
    cluster: &'a Cluster,
    topology: &'a Topology,
    name: &'a str,
    id: Uuid,
) -> BoxFuture<'a, Result<bool, LinkError>> {
    Box::pin(async move {
        let ask = |broker: i32| async move { denies(&*cluster.broker(broker).await?, name, id).await };
        let answers = try_join_all(topology.brokers.keys().copied().map(ask)).await?;
        Ok(!answers.is_empty() && answers.into_iter().all(|denies| denies))
    })
}

async fn denies(broker: &Connection, name: &str, id: Uuid) -> Result<bool, LinkError> {
    let topic = if broker.versions_of(ApiKey::Metadata).is_some_and(|(_, highest)| highest >= BY_ID_FROM) {
        MetadataRequestTopic::default().with_topic_id(id).with_name(None)
    } else {
        MetadataRequestTopic::default().with_name(Some(topic_name(name)))
    };
    let request =
        MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
    let answer = broker.call(&request, WITHIN).await?;
    Ok(answer.topics.first().is_some_and(|topic| match ResponseError::try_from_code(topic.error_code) {
        Some(error) => {
            matches!(error, ResponseError::UnknownTopicId | ResponseError::UnknownTopicOrPartition)
        }
        None => !topic.topic_id.is_nil() && topic.topic_id != id,
    }))
}
