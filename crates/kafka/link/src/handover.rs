//! Lets a transactional producer go on at the cluster that a switchover has made active.
//!
//! The problem: the next cluster does not know the producer, nor whether a successor has fenced it. The idea: after a
//! switchover both clusters answer. The producer may go on if the former one still has it as the owner of its
//! transactional id, with no transaction open, and the id is unused on each later one since that was a standby. An
//! abort by the mirror or by a timeout raises the epoch, so no producer goes on in the middle of a transaction.

use crate::calls::{WITHIN, text, transaction_states};
use crate::link::{Cluster, Connection, CoordinatorKind, LinkError, TopicSelection};
use futures::future::{BoxFuture, try_join_all};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::{InitProducerIdRequest, ProducerId, TransactionalId};
use std::collections::BTreeMap;

/// The id of a producer, and its epoch.
pub type ProducerEpoch = (i64, i16);

/// The state of a transactional id after a commit.
const COMMITTED: &str = "CompleteCommit";

/// A coordinator accepts this as the last producer only for a transactional id that it does not know.
const NO_PRODUCER: ProducerEpoch = (i64::MAX, 0);

/// With this as the last producer, a coordinator always raises the epoch.
const ANY_PRODUCER: ProducerEpoch = (-1, -1);

/// The producers that own these transactional ids on a cluster. Ids that it does not know are left out.
///
/// # Errors
/// A failed connection or request; brokers before 3.0.
pub fn owners<'a>(
    cluster: &'a Cluster,
    ids: &'a [String],
) -> BoxFuture<'a, Result<BTreeMap<String, ProducerEpoch>, LinkError>> {
    Box::pin(async move {
        let brokers = cluster.topology(TopicSelection::None).await?.brokers.into_keys();
        let asked = brokers.map(|broker| async move {
            transaction_states(
                &*cluster.broker(broker).await?,
                ids.iter().map(|id| text(id).into()).collect(),
            )
            .await
        });
        let known = try_join_all(asked).await?.into_iter().flatten().filter(|state| state.error_code == 0);
        Ok(known.map(|state| (state.transactional_id.to_string(), owner(&state))).collect())
    })
}

/// One producer on its way to the present cluster.
pub struct Handover<'a> {
    /// The transactional id of the producer.
    pub id: &'a str,
    /// The cluster that was active when the producer sent its last request.
    pub former: &'a Cluster,
    /// The id and the epoch by which the former cluster knows the producer.
    pub producer: ProducerEpoch,
    /// The clusters that were active between, while the producer sent nothing.
    pub skipped: &'a [LaterCluster<'a>],
    /// The cluster that is active.
    pub present: LaterCluster<'a>,
}

/// A cluster that has become active since the last request of a producer.
#[derive(Clone, Copy)]
pub struct LaterCluster<'a> {
    /// The way to its brokers.
    pub cluster: &'a Cluster,
    /// The owner of the transactional id there, while the cluster was a standby.
    pub owner_on_standby: Option<ProducerEpoch>,
}

impl LaterCluster<'_> {
    fn is_unused(&self, state: Option<&TransactionState>) -> bool {
        state.is_none_or(|state| is_idle(state) && Some(owner(state)) == self.owner_on_standby)
    }
}

impl Handover<'_> {
    /// Whether the former cluster has committed the producer's last transaction, and the id has had no other owner since.
    /// `epoch_step` is how much that commit has raised the epoch.
    ///
    /// # Errors
    /// A failed connection or request; a missing right.
    pub fn has_committed(&self, epoch_step: i16) -> BoxFuture<'_, Result<bool, LinkError>> {
        Box::pin(async move {
            let after = (self.producer.0, self.producer.1.wrapping_add(epoch_step));
            let former = state(self.former, self.id).await?;
            let mut has_committed =
                former.is_some_and(|state| &*state.transaction_state == COMMITTED && owner(&state) == after);
            for later in self.skipped.iter().chain([&self.present]) {
                has_committed &= later.is_unused(state(later.cluster, self.id).await?.as_ref());
            }
            Ok(has_committed)
        })
    }

    /// Returns as which producer it goes on. None if it must stay fenced, or `may_write` says no.
    ///
    /// # Errors
    /// A failed connection or request; a missing right; a successor that came at the same moment.
    pub fn run<'a>(
        &'a self,
        may_write: &'a (dyn Fn() -> bool + Sync),
    ) -> BoxFuture<'a, Result<Option<ProducerEpoch>, LinkError>> {
        Box::pin(async move {
            let (former, present) =
                tokio::try_join!(state(self.former, self.id), state(self.present.cluster, self.id))?;
            let Some(former) = former.filter(|state| is_idle(state) && owner(state) == self.producer) else {
                return Ok(None);
            };
            let mut is_unused = self.present.is_unused(present.as_ref());
            for skipped in self.skipped {
                is_unused &= skipped.is_unused(state(skipped.cluster, self.id).await?.as_ref());
            }
            let coordinator = self.present.cluster.coordinator(CoordinatorKind::Transaction, self.id).await?;
            if !is_unused || !may_write() {
                return Ok(None);
            }
            // The coordinator refuses if the id has got another owner meanwhile (KIP-360).
            let timeout_ms = former.transaction_timeout_ms;
            let first =
                self.init(&coordinator, present.as_ref().map_or(NO_PRODUCER, owner), timeout_ms).await?;
            if !may_write() {
                return Ok(None);
            }
            // The coordinator would take another gate's equal request for a retry. Only one gate gets the next epoch.
            let next = self.init(&coordinator, ANY_PRODUCER, timeout_ms).await?;
            Ok((next == (first.0, first.1.wrapping_add(1))).then_some(next))
        })
    }

    async fn init(
        &self,
        coordinator: &Connection,
        (last_id, last_epoch): ProducerEpoch,
        timeout_ms: i32,
    ) -> Result<ProducerEpoch, LinkError> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId(text(self.id))))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id(ProducerId(last_id))
            .with_producer_epoch(last_epoch);
        let answer = coordinator.call(&request, WITHIN).await?;
        let right = format!("Write on transactional id {}", self.id);
        LinkError::check_right(answer.error_code, "asking for a producer id", &right)?;
        Ok((answer.producer_id.0, answer.producer_epoch))
    }
}

/// None if the cluster does not know the id.
async fn state(cluster: &Cluster, id: &str) -> Result<Option<TransactionState>, LinkError> {
    cluster.forget_coordinator(CoordinatorKind::Transaction, id);
    let coordinator = cluster.coordinator(CoordinatorKind::Transaction, id).await?;
    let state = transaction_states(&coordinator, vec![text(id).into()]).await?.pop();
    let state = state.filter(|state| state.error_code != ResponseError::TransactionalIdNotFound.code());
    LinkError::check(state.as_ref().map_or(0, |state| state.error_code), "describing a transaction")?;
    Ok(state)
}

fn owner(state: &TransactionState) -> ProducerEpoch {
    (state.producer_id.0, state.producer_epoch)
}

fn is_idle(state: &TransactionState) -> bool {
    matches!(&*state.transaction_state, "Empty" | COMMITTED | "CompleteAbort")
}
