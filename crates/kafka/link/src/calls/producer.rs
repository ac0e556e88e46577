//! The producer id of the mirror.

use super::{WITHIN, text};
use crate::batch::Producer;
use crate::link::{Cluster, CoordinatorKind, LinkError};
use futures::future::BoxFuture;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{InitProducerIdRequest, ProducerId, TransactionalId};

/// Gets the producer of this transactional id with a new epoch. From the first batch of that epoch on, a
/// partition refuses batches of earlier epochs. The mirror never begins a transaction.
///
/// # Errors
/// A failed connection or request; transient while the coordinator is not ready.
pub fn init_producer<'a>(
    cluster: &'a Cluster,
    transactional_id: &'a str,
) -> BoxFuture<'a, Result<Producer, LinkError>> {
    Box::pin(async move { ask(cluster, transactional_id, Producer { id: -1, epoch: -1 }).await })
}

/// Does the same, unless another mirror got a newer epoch since `last`. Then the coordinator refuses
/// (KIP-360), see [`is_superseded`].
///
/// # Errors
/// A failed connection or request; transient while the coordinator is not ready.
pub fn renew_producer<'a>(
    cluster: &'a Cluster,
    transactional_id: &'a str,
    last: Producer,
) -> BoxFuture<'a, Result<Producer, LinkError>> {
    Box::pin(async move { ask(cluster, transactional_id, last).await })
}

/// Whether the coordinator refused because there is a producer with a newer epoch.
pub fn is_superseded(error: &LinkError) -> bool {
    matches!(error.api(), Some(ResponseError::ProducerFenced | ResponseError::InvalidProducerEpoch))
}

async fn ask(cluster: &Cluster, transactional_id: &str, last: Producer) -> Result<Producer, LinkError> {
    let connection = cluster.coordinator(CoordinatorKind::Transaction, transactional_id).await?;
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(text(transactional_id))))
        .with_transaction_timeout_ms(60_000)
        .with_producer_id(ProducerId(last.id))
        .with_producer_epoch(last.epoch);
    let answer = connection.call(&request, WITHIN).await?;
    let right = format!("Write on transactional id {transactional_id}");
    if let Err(e) = LinkError::check_right(answer.error_code, "asking for a producer id", &right) {
        cluster.forget_coordinator(CoordinatorKind::Transaction, transactional_id);
        return Err(e);
    }
    Ok(Producer { id: answer.producer_id.0, epoch: answer.producer_epoch })
}
