//! Writes one batch, and waits for its acknowledgement.

use super::{TopicPartition, WITHIN};
use crate::link::{Cluster, LinkError};
use crate::wire::produce::{self, ProducePartitionResponse};
use bytes::Bytes;
use futures::future::BoxFuture;
use kafka_protocol::messages::ApiKey;
use std::collections::BTreeMap;

/// The answer of the partition's leader, which may be a refusal.
///
/// # Errors
/// The connection or the request fails.
pub fn append<'a>(
    cluster: &'a Cluster,
    leader: i32,
    (topic, partition): &'a TopicPartition,
    batch: Bytes,
) -> BoxFuture<'a, Result<ProducePartitionResponse, LinkError>> {
    Box::pin(async move {
        let batches = BTreeMap::from([(&**topic, vec![(*partition, batch)])]);
        let connection = cluster.broker(leader).await?;
        let segments = produce::encode(&batches, 10_000);
        let answer = connection.begin(ApiKey::Produce, produce::VERSION, segments, WITHIN).await?.await?;
        let produced = produce::decode(answer).ok().and_then(|produced| produced.into_iter().next());
        produced.ok_or_else(|| LinkError::Protocol {
            address: connection.address().into(),
            reason: "a malformed answer to Produce".into(),
        })
    })
}
