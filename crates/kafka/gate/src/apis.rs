//! The requests that the gate lets pass, and their highest versions.
//!
//! A later version of Kafka may put an address, an id or an epoch into any answer. So the gate passes only
//! versions whose fields it knows, and advertises no others to clients.

use kafka_protocol::messages::ApiKey;

/// The highest version of a request that passes. None if the request does not pass.
pub(crate) fn version_max(key: ApiKey) -> Option<i16> {
    CAPPED.iter().chain(&PASSED).find(|(known, _)| *known == key).map(|(_, version)| *version)
}

/// Whether a switchover waits for the answer. A broker may hold the other requests for seconds, and they
/// change nothing that the mirror copies.
pub(crate) fn is_awaited(key: ApiKey) -> bool {
    !matches!(key, ApiKey::Fetch | ApiKey::JoinGroup | ApiKey::SyncGroup)
}

/// Requests that the gate reads or rewrites, or whose next version has ids or addresses.
const CAPPED: [(ApiKey, i16); 16] = [
    (ApiKey::Produce, 12),
    (ApiKey::Fetch, 11),
    (ApiKey::ListOffsets, 10),
    (ApiKey::Metadata, 13),
    (ApiKey::OffsetCommit, 9),
    (ApiKey::OffsetFetch, 9),
    (ApiKey::FindCoordinator, 6),
    (ApiKey::SaslHandshake, 1),
    (ApiKey::ApiVersions, 4),
    (ApiKey::CreateTopics, 6),
    (ApiKey::DeleteTopics, 5),
    (ApiKey::InitProducerId, 5),
    (ApiKey::DescribeQuorum, 1),
    (ApiKey::DescribeCluster, 2),
    (ApiKey::ConsumerGroupHeartbeat, 1),
    (ApiKey::ConsumerGroupDescribe, 1),
];

/// Requests that pass as they are.
const PASSED: [(ApiKey, i16); 41] = [
    (ApiKey::JoinGroup, 9),
    (ApiKey::Heartbeat, 4),
    (ApiKey::LeaveGroup, 5),
    (ApiKey::SyncGroup, 5),
    (ApiKey::DescribeGroups, 6),
    (ApiKey::ListGroups, 5),
    (ApiKey::DeleteRecords, 2),
    (ApiKey::AddPartitionsToTxn, 5),
    (ApiKey::AddOffsetsToTxn, 4),
    (ApiKey::EndTxn, 5),
    (ApiKey::WriteTxnMarkers, 1),
    (ApiKey::TxnOffsetCommit, 5),
    (ApiKey::DescribeAcls, 3),
    (ApiKey::CreateAcls, 3),
    (ApiKey::DeleteAcls, 3),
    (ApiKey::DescribeConfigs, 4),
    (ApiKey::AlterConfigs, 2),
    (ApiKey::AlterReplicaLogDirs, 2),
    (ApiKey::DescribeLogDirs, 4),
    (ApiKey::SaslAuthenticate, 2),
    (ApiKey::CreatePartitions, 3),
    (ApiKey::CreateDelegationToken, 3),
    (ApiKey::RenewDelegationToken, 2),
    (ApiKey::ExpireDelegationToken, 2),
    (ApiKey::DescribeDelegationToken, 3),
    (ApiKey::DeleteGroups, 2),
    (ApiKey::ElectLeaders, 2),
    (ApiKey::IncrementalAlterConfigs, 1),
    (ApiKey::AlterPartitionReassignments, 1),
    (ApiKey::ListPartitionReassignments, 0),
    (ApiKey::OffsetDelete, 0),
    (ApiKey::DescribeClientQuotas, 1),
    (ApiKey::AlterClientQuotas, 1),
    (ApiKey::DescribeUserScramCredentials, 0),
    (ApiKey::AlterUserScramCredentials, 0),
    (ApiKey::UpdateFeatures, 2),
    (ApiKey::DescribeProducers, 0),
    (ApiKey::UnregisterBroker, 0),
    (ApiKey::DescribeTransactions, 0),
    (ApiKey::ListTransactions, 2),
    (ApiKey::ListConfigResources, 1),
];
