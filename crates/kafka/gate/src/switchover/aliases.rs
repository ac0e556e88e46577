//! The producers of earlier epochs that go on in this one.
//!
//! Most clients cannot be given another producer id. So the gate asks the present cluster for one in their place, and
//! remembers it. Another gate finds the transactional id in use, and fences the producer.
//!
//! A producer is also fenced if it sent nothing through more than eight switchovers or for a day before one, if a former
//! cluster does not answer within 10 s, if a topic is translated, if a cluster is older than Kafka 3.0, if our user
//! lacks Write on the transactional id, and if the node of its gate restarts before the next switchover.

use super::known::FormerAliases;
use super::request::TransactionalRequest;
use super::{Alias, IDS_MAX, PendingSwitchover};
use crate::ids::{self, ProducerTag};
use crate::session::Session;
use kafka_protocol::messages::ApiKey;
use parking_lot::Mutex;
use primacy_base::Epoch;
use primacy_kafka::handover::{Handover, LaterCluster, ProducerEpoch};
use primacy_kafka::progress::translated_topics;
use primacy_kafka::{Cluster, ClusterAccess, LinkError};
use primacy_runtime::{Elapsed, sleep, timeout};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;

/// How long the first request of a producer waits for both clusters. Then the producer is fenced.
const WITHIN: Duration = Duration::from_secs(10);
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// An idle producer outlasts so many switchovers in a row. A drill has two.
const STEPS_MAX: usize = 8;

/// By transactional id and the producer that the client names. None if it is fenced.
type AliasTable = HashMap<(String, ProducerEpoch), Arc<OnceCell<Option<Arc<Alias>>>>>;

pub(super) struct Aliases {
    /// The epoch that the switchover began.
    pub(super) epoch: Epoch,
    /// The last switchovers in a row, the oldest first.
    steps: Vec<Arc<Step>>,
    table: Mutex<AliasTable>,
}

/// What the gate has noted in one switchover.
struct Step {
    former_epoch: Epoch,
    former: Cluster,
    next: Cluster,
    owners_on_standby: BTreeMap<String, ProducerEpoch>,
    /// A client keeps its first producer through any number of switchovers.
    former_table: FormerAliases,
}

impl Step {
    /// The producer by which the former cluster knows the client. None if the client has sent nothing in that epoch.
    fn former_producer(&self, request: &TransactionalRequest) -> Option<ProducerEpoch> {
        let key = (request.id.clone(), request.producer);
        let (id, epoch) = self.former_table.get(&key).copied().unwrap_or(request.producer);
        let ProducerTag::Present(id) = ids::untag(self.former_epoch, id) else { return None };
        Some((id, epoch))
    }

    fn next_cluster(&self, id: &str) -> LaterCluster<'_> {
        LaterCluster { cluster: &self.next, owner_on_standby: self.owners_on_standby.get(id).copied() }
    }
}

impl Aliases {
    pub(super) fn after(
        switch: PendingSwitchover,
        present: &ClusterAccess,
        former_table: FormerAliases,
        before: Option<&Aliases>,
    ) -> Option<Aliases> {
        let earlier =
            before.filter(|before| before.epoch == switch.plan.from).map_or(&[][..], |before| &before.steps);
        let mut steps = earlier[earlier.len().saturating_sub(STEPS_MAX - 1)..].to_vec();
        steps.push(Arc::new(Step {
            former_epoch: switch.plan.from,
            former: Cluster::new(ClusterAccess { continuity: None, ..switch.former }).ok()?,
            next: Cluster::new(ClusterAccess { continuity: None, ..present.clone() }).ok()?,
            owners_on_standby: switch.owners.get().cloned().unwrap_or_default(),
            former_table,
        }));
        Some(Aliases { epoch: switch.plan.epoch, steps, table: Mutex::default() })
    }

    /// The alias for a request from an earlier epoch. None if it is fenced.
    pub(super) async fn of(&self, request: &TransactionalRequest, session: &Session) -> Option<Arc<Alias>> {
        let key = (request.id.clone(), request.producer);
        // A producer whose first request ends a transaction has begun that on the former cluster.
        if request.key == ApiKey::EndTxn {
            return self.table.lock().get(&key)?.get()?.clone();
        }
        let (first, producer) = self.last_seen(request)?;
        let alias = {
            let mut table = self.table.lock();
            (table.len() < IDS_MAX || table.contains_key(&key))
                .then(|| table.entry(key).or_default().clone())?
        };
        let create = || async {
            let (id, epoch) = Box::pin(self.hand_over(first, &request.id, producer, session)).await?;
            Some(Arc::new(Alias::new(request.producer, (ids::tag(self.epoch, id), epoch))))
        };
        alias.get_or_init(create).await.clone()
    }

    /// Whether a request repeats a commit that a former cluster has carried out. A switchover has copied all of that.
    pub(super) async fn repeats_commit(&self, request: &TransactionalRequest) -> bool {
        if self.may_have_begun_transaction(request) {
            return false;
        }
        let Some((first, producer)) = self.last_seen(request) else { return false };
        let later: Vec<_> = self.steps[first..].iter().map(|step| step.next_cluster(&request.id)).collect();
        let Some((&present, skipped)) = later.split_last() else { return false };
        let handover =
            Handover { id: &request.id, former: &self.steps[first].former, producer, skipped, present };
        let epoch_step = crate::transactions::epoch_step(request.version);
        matches!(persist(|| handover.has_committed(epoch_step)).await, Ok(Ok(true)))
    }

    /// Whether the producer may have asked for an alias. Its next commit is then that of a later transaction.
    fn may_have_begun_transaction(&self, request: &TransactionalRequest) -> bool {
        let table = self.table.lock();
        table.len() >= IDS_MAX || table.contains_key(&(request.id.clone(), request.producer))
    }

    /// The last step before which the client has sent something, and its producer then.
    fn last_seen(&self, request: &TransactionalRequest) -> Option<(usize, ProducerEpoch)> {
        let mut steps = self.steps.iter().enumerate().rev();
        steps.find_map(|(index, step)| Some((index, step.former_producer(request)?)))
    }

    /// Takes a producer through the steps from `first` on.
    async fn hand_over(
        &self,
        first: usize,
        id: &str,
        producer: ProducerEpoch,
        session: &Session,
    ) -> Option<ProducerEpoch> {
        let later: Vec<_> = self.steps[first..].iter().map(|step| step.next_cluster(id)).collect();
        let (group, (&present, skipped)) = (&session.options.group, later.split_last()?);
        let handover = Handover { id, former: &self.steps[first].former, producer, skipped, present };
        let why = match persist(|| attempt(&handover, session)).await {
            Ok(Ok(Some(alias))) => return Some(alias),
            Ok(Ok(None)) => {
                "its transaction was aborted, its id is in use, or a topic is translated".to_owned()
            }
            Ok(Err(error)) => format!("{error}; {}", error.remedy()),
            Err(_) => "one of the clusters does not answer".to_owned(),
        };
        tracing::info!(
            group,
            id,
            why,
            "a transactional producer is fenced after the switchover, and must be created anew"
        );
        None
    }
}

/// Asks again after a transient error, until the time is over.
async fn persist<T, F: Future<Output = Result<T, LinkError>>>(
    ask: impl Fn() -> F,
) -> Result<Result<T, LinkError>, Elapsed> {
    let attempts = async {
        loop {
            match ask().await {
                Err(error) if error.is_transient() => sleep(AGAIN_AFTER).await,
                outcome => return outcome,
            }
        }
    };
    timeout(WITHIN, attempts).await
}

async fn attempt(handover: &Handover<'_>, session: &Session) -> Result<Option<ProducerEpoch>, LinkError> {
    // The producer might commit offsets that mean other records here.
    for later in handover.skipped.iter().chain([&handover.present]) {
        if !translated_topics(&session.options.group, later.cluster).await?.is_empty() {
            return Ok(None);
        }
    }
    handover.run(&|| session.serves()).await
}
