//! Finds out whether a cluster has a controller that works.
//!
//! The metadata of a KRaft cluster names any broker as the controller, also when the controllers are gone. So the
//! probe asks a question that a broker must pass on to the controller.

use crate::LinkError;
use crate::calls::text;
use crate::link::{Cluster, Lane, Topology};
use futures::future::{FutureExt, select_ok};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{DescribeQuorumRequest, TopicName};
use std::time::Duration;

/// An election of the controller takes about 3 s.
const WITHIN: Duration = Duration::from_secs(5);

/// One broker may be cut off from the controller.
const BROKERS_ASKED: usize = 3;

/// Whether brokers answer, and none of them reaches a controller.
pub(super) async fn is_missing(cluster: &Cluster, topology: &Topology) -> bool {
    let brokers = topology.brokers.keys().filter(|id| !topology.silent.contains_key(id)).take(BROKERS_ASKED);
    let asked: Vec<_> = brokers.map(|id| reaches_controller(cluster, *id).boxed()).collect();
    topology.controller.is_none() || !asked.is_empty() && select_ok(asked).await.is_err()
}

async fn reaches_controller(cluster: &Cluster, broker: i32) -> Result<(), LinkError> {
    let log = TopicData::default()
        .with_topic_name(TopicName(text("__cluster_metadata")))
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![log]);
    let answer = match cluster.lane(broker, Lane::Controller).await?.call(&request, WITHIN).await {
        // A cluster with ZooKeeper does not know the question, and its metadata names the true controller.
        Err(LinkError::Unsupported { .. }) => return Ok(()),
        answer => answer?,
    };
    // The controller itself refuses a user without the right to ask.
    if ResponseError::try_from_code(answer.error_code) == Some(ResponseError::ClusterAuthorizationFailed) {
        return Ok(());
    }
    let of_log =
        answer.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
    of_log.chain([answer.error_code]).try_for_each(|code| LinkError::check(code, "asking the controller"))
}
