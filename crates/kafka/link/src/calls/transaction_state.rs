//! What coordinators know of transactions.

use super::{TopicPartition, WITHIN, text};
use crate::link::{Cluster, Connection, CoordinatorKind, LinkError, TopicSelection};
use futures::future::BoxFuture;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::{DescribeTransactionsRequest, ListTransactionsRequest, TransactionalId};

/// A transaction that commits offsets of a group writes to the group's partition of this topic.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The last transaction of a transactional id.
pub struct Transaction {
    pub(crate) is_ongoing: bool,
    /// Whether its commit is decided, and a partition may still lack its marker.
    pub is_committing: bool,
    /// The partitions that it has written to.
    pub places: Vec<TopicPartition>,
}

/// # Errors
/// A failed connection or request, as with every broker before 3.0; a missing right.
pub fn describe_transaction<'a>(
    cluster: &'a Cluster,
    id: &'a str,
) -> BoxFuture<'a, Result<Transaction, LinkError>> {
    Box::pin(async move {
        let coordinator = cluster.coordinator(CoordinatorKind::Transaction, id).await?;
        let described = async {
            let unanswered =
                || TransactionState::default().with_error_code(ResponseError::NotCoordinator.code());
            let state = transaction_states(&coordinator, vec![text(id).into()])
                .await?
                .pop()
                .unwrap_or_else(unanswered);
            let right = format!("Describe on transactional id {id}");
            LinkError::check_right(state.error_code, format!("describing transaction {id}"), &right)
                .map(|()| state)
        };
        let state =
            described.await.inspect_err(|_| cluster.forget_coordinator(CoordinatorKind::Transaction, id))?;
        Ok(Transaction {
            is_ongoing: &*state.transaction_state == "Ongoing",
            is_committing: &*state.transaction_state == "PrepareCommit",
            places: places(&state).collect(),
        })
    })
}

/// The id of the oldest transaction that is open in a partition.
///
/// # Errors
/// A failed connection or request.
pub fn oldest_transaction<'a>(
    cluster: &'a Cluster,
    place: &'a TopicPartition,
) -> BoxFuture<'a, Result<Option<String>, LinkError>> {
    Box::pin(async move {
        let mut open = Vec::new();
        for broker in cluster.topology(TopicSelection::None).await?.brokers.into_keys() {
            let coordinator = cluster.broker(broker).await?;
            let request = ListTransactionsRequest::default().with_state_filters(vec![text("Ongoing")]);
            let listed = coordinator.call(&request, WITHIN).await?.transaction_states;
            open.extend(
                transaction_states(&coordinator, listed.into_iter().map(|t| t.transactional_id).collect())
                    .await?,
            );
        }
        let there = open.iter().filter(|state| places(state).any(|written| written == *place));
        Ok(there
            .min_by_key(|state| state.transaction_start_time_ms)
            .map(|state| state.transactional_id.to_string()))
    })
}

pub(crate) async fn transaction_states(
    coordinator: &Connection,
    ids: Vec<TransactionalId>,
) -> Result<Vec<TransactionState>, LinkError> {
    let request = DescribeTransactionsRequest::default().with_transactional_ids(ids);
    Ok(coordinator.call(&request, WITHIN).await?.transaction_states)
}

fn places(state: &TransactionState) -> impl Iterator<Item = TopicPartition> {
    state
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic.as_str().into(), *index)))
}
