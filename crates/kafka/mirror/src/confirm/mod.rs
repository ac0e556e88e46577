//! Tells gates what the target has, so that they can hold their answers until then.
//!
//! The engine publishes its progress after each acknowledgement, and that wakes the questions that wait. This module
//! must not know which standby is the synchronous one.

mod allowance;
mod commit;
pub(super) mod copies;
mod leaders;

use super::context::Context;
use super::metadata::offsets::{CopyRequest, UncopiedGroups};
use super::with_remedy;
use allowance::Allowance;
use copies::Copies;
use futures::future::BoxFuture;
use leaders::Leaders;
use parking_lot::Mutex;
use primacy_base::{CollectOrdered, LagBudget};
use primacy_kafka::calls::{OffsetSpec, TopicPartition, ends, oldest_transaction};
use primacy_kafka::hold::{CopyAnswer, CopyQuestion, Ends, Hold, PRESENT_END, Waiter};
use primacy_kafka::link::{LinkError, TopicSelection};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How often a question that waits checks the lease and the source's leaders.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// After this time the status says what producers wait for. It says so for as long after the last of them.
const EXPLAIN_AFTER: Duration = Duration::from_secs(2);

/// How long a reader waits that would get nothing, because a transaction is open.
const BLOCKED_PAUSE: Duration = Duration::from_millis(50);

/// How long the proof that the target has everything waits for one set of ends: twice the default timeout of a transaction.
const EVERYTHING_WITHIN: Duration = Duration::from_mins(2);

/// How long the offsets of groups wait for the records that were fetched before them.
const FETCHED_WITHIN: Duration = Duration::from_secs(5);

/// Whether gates can wait for the target.
#[derive(Clone, Debug, Default)]
pub struct StandbyHealth {
    /// When it last kept up in every held topic.
    pub current_at: Option<std::time::Instant>,
    /// Whether it lacks records that it had.
    pub has_lost: bool,
    /// What keeps producers waiting.
    pub obstacle: Option<String>,
}

/// What the engine and the questions share.
#[derive(Default)]
pub(super) struct ConfirmState {
    pub(super) copies: watch::Sender<Copies>,
    pub(super) health: Mutex<StandbyHealth>,
    leaders: Leaders,
    allowance: Mutex<Allowance>,
    /// What a producer last waited for, and when.
    waited: Mutex<Option<(Instant, String)>>,
    /// The transactions that were found open in partitions, and when.
    open: tokio::sync::Mutex<BTreeMap<TopicPartition, (Instant, Option<String>)>>,
}

impl ConfirmState {
    /// A new engine numbers the partitions anew.
    pub(super) fn forget_partitions(&self) {
        self.copies.send_replace(Copies::default());
        *self.allowance.lock() = Allowance::default();
    }

    /// Waits until the target has the held records that are fetched now.
    pub(super) async fn fetched_are_copied(&self) -> Result<(), LinkError> {
        let mut copies = self.copies.subscribe();
        let fetched: Vec<i64> = copies.borrow().all.iter().map(|copy| copy.fetched).collect();
        let copied = copies.wait_for(|copies| {
            let mut held = copies.all.iter().zip(&fetched).filter(|(copy, _)| copy.is_held);
            held.all(|(copy, fetched)| copy.copied.is_none_or(|copied| copied >= *fetched))
        });
        timeout(FETCHED_WITHIN, copied)
            .await
            .map(drop)
            .map_err(|_| LinkError::Timeout("the standby".to_owned()))
    }
}

/// Answers the questions of gates for one mirror.
#[derive(Clone)]
pub struct Confirmer {
    context: Arc<Context>,
    hold: Arc<Hold>,
    offsets: mpsc::Sender<CopyRequest>,
}

impl Confirmer {
    pub(super) fn new(context: Arc<Context>, offsets: mpsc::Sender<CopyRequest>) -> Option<Confirmer> {
        Some(Confirmer { hold: context.plan.hold.clone()?, context, offsets })
    }

    /// Answers within the patience of the waiter. None if the mirror stops before that.
    pub async fn confirm(&self, CopyQuestion { waiter, ends }: CopyQuestion) -> Option<CopyAnswer> {
        let until = Instant::now() + waiter.patience();
        let answer = async {
            match &waiter {
                Waiter::Read => self.read(&ends, until).await,
                Waiter::Write | Waiter::Commit { .. } => self.write(&waiter, ends, until).await,
            }
        };
        let stopped = async {
            while self.context.plan.authority.holds() {
                sleep(LOOK_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            () = stopped => None,
            answer = answer => Some(answer),
        }
    }

    /// Returns when the target has all held records that the source has now, and the offsets of the groups.
    pub fn has_everything(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            loop {
                let attempt = async {
                    let mut pending = self.every_partition().await?;
                    self.find_ends(&mut pending).await?;
                    self.until_copied(&mut pending, None, Instant::now() + EVERYTHING_WITHIN).await?;
                    self.copy_offsets().await
                };
                let Err(why) = attempt.await else { return };
                self.note_wait(why);
                sleep(LOOK_EVERY).await;
            }
        })
    }

    /// Whether gates can wait for the target.
    pub fn health(&self) -> StandbyHealth {
        let state = &self.context.confirming;
        let waited = state.waited.lock().clone().filter(|(at, _)| at.elapsed() < EXPLAIN_AFTER);
        let health = state.health.lock().clone();
        StandbyHealth { obstacle: health.obstacle.or(waited.map(|(_, why)| why)), ..health }
    }

    async fn read(&self, ends: &Ends, until: Instant) -> CopyAnswer {
        let mut copies = self.context.confirming.copies.subscribe();
        let has_all = |copies: &Copies, is_excused: fn(&copies::PartitionCopy) -> bool| {
            ends.iter().all(|(place, end)| {
                copies.get(place).is_some_and(|copy| copy.copied >= Some(*end) || is_excused(copy))
            })
        };
        if ends.keys().any(|place| copies.borrow().get(place).is_none()) {
            self.context.look.notify_one();
        }
        drop(timeout_at(until, copies.wait_for(|copies| has_all(copies, |copy| copy.is_blocked))).await);
        if timeout(BLOCKED_PAUSE, copies.wait_for(|copies| has_all(copies, |_| false))).await.is_ok() {
            return CopyAnswer::default();
        }
        let copies = copies.borrow();
        let copied = ends
            .iter()
            .filter_map(|(place, end)| Some((place.clone(), copies.get(place)?.copied?.min(*end))));
        CopyAnswer { ends: copied.collect(), obstacle: Some("the standby lacks records".to_owned()) }
    }

    async fn write(&self, waiter: &Waiter, mut ends: Ends, until: Instant) -> CopyAnswer {
        let (mut pending, mut why) =
            (ends.clone(), "the active cluster does not answer the mirror".to_owned());
        while Instant::now() < until {
            let attempt = async {
                if let Waiter::Commit { id, producer_id } = waiter {
                    return self.commit(id, *producer_id, &ends, until).await;
                }
                self.find_ends(&mut pending).await?;
                self.until_copied(&mut pending, self.hold.lag, until).await
            };
            match timeout_at(until + 2 * LOOK_EVERY, attempt).await {
                Ok(Ok(())) => return CopyAnswer::default(),
                Ok(Err(failure)) => why = self.note_wait(failure),
                Err(_) => break,
            }
            sleep(BLOCKED_PAUSE).await;
        }
        ends.retain(|place, _| !pending.contains_key(place));
        CopyAnswer { ends, obstacle: Some(why) }
    }

    async fn every_partition(&self) -> Result<Ends, String> {
        let source = self.context.source.topology(TopicSelection::All).await.map_err(with_remedy)?;
        Ok(source
            .places(|name, _| self.hold.has_topic(name))
            .into_iter()
            .map(|place| (place, PRESENT_END))
            .collect_ordered())
    }

    /// Replaces each [`PRESENT_END`] with an offset.
    async fn find_ends(&self, pending: &mut Ends) -> Result<(), String> {
        let places: Vec<_> =
            pending.iter().filter(|(_, end)| **end < 0).map(|(place, _)| place.clone()).collect();
        if places.is_empty() {
            return Ok(());
        }
        let (source, mut names) =
            (&self.context.source, places.iter().map(|(topic, _)| &**topic).collect::<Vec<_>>());
        names.dedup();
        let topology = source.topology(TopicSelection::Named(&names)).await.map_err(with_remedy)?;
        pending.extend(ends(source, &topology, &places, OffsetSpec::LogEnd).await.map_err(with_remedy)?);
        let unknown = pending.iter().find(|(_, end)| **end < 0);
        unknown.map_or(Ok(()), |((topic, index), _)| {
            Err(format!("the leader of {topic}-{index} does not say where it ends"))
        })
    }

    /// Removes from `pending` what is confirmed, until nothing is left. The error says what the rest waits for.
    async fn until_copied(
        &self,
        pending: &mut Ends,
        lag: Option<LagBudget>,
        until: Instant,
    ) -> Result<(), String> {
        let since = Instant::now();
        while let Some(first) = pending.keys().next() {
            if since.elapsed() >= EXPLAIN_AFTER || Instant::now() >= until {
                let why = self.note_wait(self.obstacle(first).await);
                let is_deleted =
                    self.context.confirming.copies.borrow().get(first).is_none_or(|copy| !copy.is_held);
                if is_deleted || Instant::now() >= until {
                    return Err(why);
                }
            }
            self.take_copied(pending, lag).await;
        }
        Ok(())
    }

    /// The same for a moment.
    async fn take_copied(&self, pending: &mut Ends, lag: Option<LagBudget>) {
        let state = &self.context.confirming;
        let (mut copies, mut by_leader) = (state.copies.subscribe(), BTreeMap::<_, Vec<_>>::new());
        for place in pending.keys() {
            match copies.borrow().get(place).and_then(|copy| copy.leader) {
                Some(leader) => by_leader.entry(leader).or_default().push(place.clone()),
                None => self.context.look.notify_one(),
            }
        }
        let logs = state.leaders.logs(&self.context.source, by_leader).await;
        let confirmed = copies.wait_for(|copies| {
            let index = |place: &TopicPartition| {
                let log = *logs.get(place)?;
                copies.indexes.get(place).copied().filter(|index| copies.all[*index].log == Some(log))
            };
            pending.retain(|place, end| index(place).and_then(|index| copies.all[index].copied) < Some(*end));
            if let Some(lag) = lag.filter(|_| !pending.is_empty() && self.context.plan.authority.holds())
                && let Some(ends) = pending.iter().map(|(place, end)| Some((index(place)?, *end))).collect()
                && state.allowance.lock().admit(lag, &copies.all, &ends, Instant::now().into_std())
            {
                pending.clear();
            }
            pending.is_empty()
        });
        drop(timeout(LOOK_EVERY, confirmed).await);
    }

    async fn copy_offsets(&self) -> Result<UncopiedGroups, String> {
        const ENDED: &str = "the mirror has ended";
        let (answer, answered) = oneshot::channel();
        self.offsets.send(CopyRequest::Commit(answer)).await.map_err(|_| ENDED)?;
        answered.await.map_err(|_| ENDED)?.map_err(with_remedy)
    }

    /// Why a partition is not copied further.
    async fn obstacle(&self, place: &TopicPartition) -> String {
        let (state, (topic, partition)) = (&self.context.confirming, place);
        if !state.copies.borrow().get(place).is_some_and(|copy| copy.is_blocked) {
            return format!("the standby lacks records of {topic}-{partition}");
        }
        let mut open = state.open.lock().await;
        open.retain(|_, (at, _)| at.elapsed() < EXPLAIN_AFTER);
        if !open.contains_key(place) {
            let found = timeout(EXPLAIN_AFTER, oldest_transaction(&self.context.source, place)).await;
            open.insert(place.clone(), (Instant::now(), found.ok().and_then(Result::ok).flatten()));
        }
        let name = open.get(place).and_then(|(_, id)| id.as_ref());
        let name = name.map_or_else(|| "a transaction".to_owned(), |id| format!("transaction {id}"));
        format!(
            "{name} is open in {topic}-{partition}, and no later record there can be copied; commit or abort it"
        )
    }

    fn note_wait(&self, why: String) -> String {
        *self.context.confirming.waited.lock() = Some((Instant::now(), why.clone()));
        why
    }
}
