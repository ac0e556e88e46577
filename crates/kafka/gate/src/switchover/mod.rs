//! Brings transactional producers through a switchover.
//!
//! The problem: a transaction cannot move to another cluster, and a busy producer nearly always has one open. The idea:
//! before the gate pauses, it holds each request that would begin a transaction, and lets the open ones end. All other
//! requests pass meanwhile. A producer that was between two transactions then goes on under an alias.
//!
//! Longer transactions need more time. While the leader waits for those, the gate holds only their beginning, and only
//! for some seconds: a held producer may block the commit of another one.
//!
//! What the gate remembers here only spares producers. A transaction that it does not know rolls the switchover back.

mod alias;
mod aliases;
mod known;
mod repeats;
mod request;

pub(crate) use alias::Alias;
pub use known::KnownProducer;
pub(crate) use repeats::CopiedBatches;
pub use repeats::REPEATED_WITHIN;

use crate::Route;
use crate::ids::{self, ProducerTag};
use crate::pipe::Pipe;
use crate::session::Session;
use aliases::Aliases;
use kafka_protocol::messages::ApiKey;
use known::{KnownProducers, SeenBy};
use parking_lot::Mutex;
use primacy_base::{Epoch, Moment, SHORT_TRANSACTION_MAX};
use primacy_kafka::calls::{TransactionStage, describe_transaction};
use primacy_kafka::handover::{ProducerEpoch, owners};
use primacy_kafka::{Cluster, ClusterAccess};
use primacy_runtime::{Task, now, spawn, timeout};
use request::TransactionalRequest;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;

/// A producer counts as one with long transactions after so many in a row. A single one may have met a stall.
const LONG_IN_A_ROW: u8 = 3;

/// No switchover waits for a transaction without a request for so long. It is the default timeout of most clients.
const ABANDONED_AFTER: Duration = Duration::from_mins(1);

/// A gate forgets the transactional ids without a request for so long.
const FORGOTTEN_AFTER: Duration = Duration::from_hours(24);

/// The most transactional ids that a gate remembers.
const IDS_MAX: usize = 10_000;

/// The producer of a request must lie within so many bytes: behind a client id, a transactional id and a topic.
const START_BYTES: usize = 1_024;

/// A planned change of the active cluster.
#[derive(Clone, Debug)]
pub struct Switchover {
    /// The epoch that it ends.
    pub from: Epoch,
    /// The epoch that it begins.
    pub epoch: Epoch,
    /// The cluster that becomes active.
    pub to: ClusterAccess,
}

/// The transactional producers of one gate.
#[derive(Default)]
pub(crate) struct Producers {
    state: Mutex<ProducersState>,
    known: Mutex<KnownProducers>,
    hold_ended: Notify,
}

#[derive(Default)]
struct ProducersState {
    by_id: HashMap<String, LastRequest>,
    /// See [`Route::transaction_hold`].
    transaction_hold: Option<Duration>,
    switchover: Option<PendingSwitchover>,
    aliases: Option<Arc<Aliases>>,
    copied: Option<Arc<CopiedBatches>>,
}

#[derive(Clone, Copy)]
struct LastRequest {
    at: Moment,
    /// Since when the producer has a transaction open, if it has one.
    open_since: Option<Moment>,
    /// How many long transactions it has had since its last short one. A new producer may have only long ones.
    long_in_a_row: u8,
}

struct PendingSwitchover {
    plan: Switchover,
    since: Moment,
    former: ClusterAccess,
    /// The owners of the known transactional ids on the next cluster, before any client can reach it.
    owners: Arc<OnceLock<BTreeMap<String, ProducerEpoch>>>,
    asking: Option<Task<()>>,
}

/// What is left to do for a request that may pass.
#[derive(Default)]
pub(crate) struct Admission {
    /// The alias for the batches of the request.
    pub(crate) alias: Option<Arc<Alias>>,
    /// The transactional id whose transaction it ends, and how.
    ends: Option<(String, Transaction)>,
    /// Whether it ends a transaction that was committed before a switchover.
    pub(crate) is_committed: bool,
}

impl Producers {
    /// Holds new transactions from now on. Returns whether the session can pause.
    pub(crate) fn prepare(&self, plan: Switchover, session: &Arc<Session>, at: Moment) -> bool {
        if session.epoch != plan.from {
            return true;
        }
        let ProducersState { by_id, switchover, .. } = &mut *self.state.lock();
        switchover.take_if(|pending| pending.plan.epoch != plan.epoch);
        let pending = switchover.get_or_insert_with(|| {
            by_id.retain(|_, last| at.since(last.at) < FORGOTTEN_AFTER);
            PendingSwitchover::begin(plan, self.known.lock().ids().into_iter().collect(), session, at)
        });
        let waits = pending.asking.as_ref().is_some_and(|asking| !asking.is_finished())
            || by_id.values().any(|last| last.open_since.is_some() && at.since(last.at) < ABANDONED_AFTER);
        !waits || at.since(pending.since) >= SHORT_TRANSACTION_MAX
    }

    /// How long the gate has waited for transactions in the present switchover.
    pub(crate) fn waited(&self) -> Duration {
        self.state
            .lock()
            .switchover
            .as_ref()
            .map_or(Duration::ZERO, |pending| now().since(pending.since).min(SHORT_TRANSACTION_MAX))
    }

    /// Ends a switchover, whether it has succeeded or not. Call it before a client can use the route.
    pub(crate) fn follow(&self, group: &str, route: &Route) {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.transaction_hold, route.transaction_hold) > route.transaction_hold {
            self.hold_ended.notify_waiters();
        }
        let is_copied_known = state.copied.as_ref().is_some_and(|copied| copied.epoch == route.epoch);
        let is_done = |pending: &PendingSwitchover| {
            (pending.plan.epoch, &pending.plan.to.bootstrap) == (route.epoch, &route.cluster.bootstrap)
        };
        // A gate that has started since the switchover learns of it from the route.
        let from =
            state.switchover.as_ref().filter(|pending| is_done(pending)).map(|pending| pending.plan.from);
        if let Some(from) = from.or(route.switched_from).filter(|_| !is_copied_known) {
            let before = state.copied.take();
            state.copied = Cluster::new(route.cluster.clone()).ok().map(|cluster| {
                Arc::new(CopiedBatches::after(
                    from,
                    route.epoch,
                    group.to_owned(),
                    cluster,
                    before.as_deref(),
                ))
            });
            if let Some(copied) = state.copied.clone() {
                spawn(async move { copied.load().await }).detach();
            }
        }
        let Some(pending) = state.switchover.take() else { return };
        if is_done(&pending) {
            let former = self.known.lock().take_aliases(pending.plan.from);
            state.aliases =
                Aliases::after(pending, &route.cluster, former, state.aliases.as_deref()).map(Arc::new);
            state.by_id.values_mut().for_each(|last| last.open_since = None);
        }
        self.hold_ended.notify_waiters();
    }

    /// Waits until a request may pass, and gives its producer its alias. The cursor is before the frame.
    pub(crate) async fn admit<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
        &self,
        pipe: &mut Pipe<R, W>,
        session: &Session,
    ) -> io::Result<Admission> {
        // Bytes of another protocol must be refused without waiting for more.
        if request::kind(pipe.peek::<8>().await?).is_none() {
            return Ok(Admission::default());
        }
        let Some(request) = TransactionalRequest::read(pipe.peek_some(START_BYTES).await?) else {
            return Ok(Admission::default());
        };
        pipe.flush().await?;
        let (mut alias, mut renamed) = (None, None);
        if ids::untag(session.epoch, request.producer.0) == ProducerTag::Stale {
            let aliases = self.state.lock().aliases.clone().filter(|aliases| aliases.epoch == session.epoch);
            let Some(aliases) = aliases else { return Ok(Admission::default()) };
            let Some(found) = aliases.of(&request, session).await else {
                let is_committed =
                    request.key == ApiKey::EndTxn && Box::pin(aliases.repeats_commit(&request)).await;
                return Ok(Admission { is_committed, ..Admission::default() });
            };
            renamed = Some((request.producer, found.to));
            if request.key == ApiKey::Produce {
                alias = Some(found);
            } else {
                request.rename(pipe.peek_some(START_BYTES).await?, found.to);
            }
        }
        self.known.lock().note(
            KnownProducer { id: request.id.clone(), alias: renamed },
            SeenBy::ThisGate,
            now(),
        );
        if request.ends_transaction() {
            let is_new = request.key == ApiKey::InitProducerId;
            let after = if is_new { Transaction::NewProducer } else { Transaction::Ended };
            return Ok(Admission { alias, ends: Some((request.id, after)), is_committed: false });
        }
        self.hold_long_transaction(&request.id, session).await;
        loop {
            let ended = self.hold_ended.notified();
            if self.state.lock().note(&request.id, Transaction::Open, now()) {
                return Ok(Admission { alias, ..Admission::default() });
            }
            ended.await;
        }
    }

    /// Set if a switchover has begun this epoch.
    pub(crate) fn copied_batches(&self, epoch: Epoch) -> Option<Arc<CopiedBatches>> {
        self.state.lock().copied.clone().filter(|copied| copied.epoch == epoch)
    }

    pub(crate) fn news(&self) -> Vec<KnownProducer> {
        self.known.lock().news(now())
    }

    pub(crate) fn learn(&self, producer: KnownProducer) {
        self.known.lock().note(producer, SeenBy::OtherGate, now());
    }

    /// Call it once the request counts as in flight, so that the gate does not pause before it.
    pub(crate) fn note_begun(&self, admission: &Admission) {
        if let Some((id, after)) = &admission.ends {
            self.state.lock().note(id, *after, now());
        }
    }

    /// Delays a request that would begin a long transaction while the leader waits for those.
    async fn hold_long_transaction(&self, id: &str, session: &Session) {
        let ended = self.hold_ended.notified();
        let Some(hold) = self.state.lock().hold_of(id) else { return };
        // The producer may have begun its transaction at another gate.
        let ask_coordinator = async {
            let found = session.ask(|cluster| async move { describe_transaction(&cluster, id).await }).await;
            if !found.is_ok_and(|transaction| transaction.stage == TransactionStage::Ongoing) {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            _ = timeout(hold, ended) => {}
            () = ask_coordinator => {}
        }
    }
}

/// The transaction of a producer after a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Transaction {
    Open,
    Ended,
    NewProducer,
}

impl ProducersState {
    /// For how long a request of this producer is held, unless it ends a transaction.
    fn hold_of(&self, id: &str) -> Option<Duration> {
        let goes_on = |last: &LastRequest| last.open_since.is_some() || last.long_in_a_row < LONG_IN_A_ROW;
        self.transaction_hold.filter(|_| !self.by_id.get(id).is_some_and(goes_on))
    }

    /// Notes a request. Returns false instead if it would begin a transaction during a switchover.
    fn note(&mut self, id: &str, after: Transaction, at: Moment) -> bool {
        let known = self.by_id.get_mut(id);
        let new = LastRequest { at, open_since: None, long_in_a_row: LONG_IN_A_ROW };
        let before = LastRequest { at, ..*known.as_deref().unwrap_or(&new) };
        let last = match (after, before.open_since) {
            (Transaction::Open, None) if self.switchover.is_some() => return false,
            (Transaction::Open, None) => LastRequest { open_since: Some(at), ..before },
            (Transaction::Open, Some(_)) | (Transaction::Ended, None) => before,
            (Transaction::Ended, Some(since)) if at.since(since) < SHORT_TRANSACTION_MAX => {
                LastRequest { long_in_a_row: 0, ..new }
            }
            (Transaction::Ended, Some(_)) => {
                LastRequest { long_in_a_row: before.long_in_a_row.saturating_add(1), ..new }
            }
            (Transaction::NewProducer, _) => new,
        };
        if let Some(known) = known {
            *known = last;
            return true;
        }
        if self.by_id.len() >= IDS_MAX {
            // The producers that still run come back with their next request.
            self.by_id.clear();
        }
        self.by_id.insert(id.to_owned(), last);
        true
    }
}

impl PendingSwitchover {
    fn begin(plan: Switchover, ids: Vec<String>, session: &Arc<Session>, since: Moment) -> PendingSwitchover {
        let found = Arc::new(OnceLock::new());
        let asking = Cluster::new(plan.to.clone()).ok().filter(|_| !ids.is_empty()).map(|next| {
            let (found, session) = (found.clone(), Arc::downgrade(session));
            spawn(async move {
                // While this gate serves, no gate leads to the next cluster. A later answer could name a successor.
                if let Ok(owners) = owners(&next, &ids).await
                    && session.upgrade().is_some_and(|session| session.serves())
                {
                    found.get_or_init(|| owners);
                }
            })
        });
        PendingSwitchover {
            plan,
            since,
            former: ClusterAccess::clone(&session.access()),
            owners: found,
            asking,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replay::{route, session};

    #[test]
    fn open_transactions_go_on_and_new_ones_wait_until_the_switchover_ends() {
        let (producers, session) = (Producers::default(), session(route(), Arc::default()));
        let plan = Switchover { from: session.epoch, epoch: Epoch(9), to: ClusterAccess::default() };
        let passes = |id, after| producers.state.lock().note(id, after, now());
        let start = now();
        let pauses_after = |waited| producers.prepare(plan.clone(), &session, start.after(waited));
        assert!(passes("open", Transaction::Open) && !pauses_after(Duration::ZERO));
        assert!(passes("open", Transaction::Open) && !passes("new", Transaction::Open));
        assert!(pauses_after(SHORT_TRANSACTION_MAX) && !pauses_after(Duration::ZERO));
        assert!(
            passes("open", Transaction::Ended)
                && !passes("open", Transaction::Open)
                && pauses_after(Duration::ZERO)
        );
        producers.follow("events", &route());
        assert!(
            passes("new", Transaction::Open) && producers.state.lock().aliases.is_none(),
            "it was rolled back"
        );
    }

    #[test]
    fn only_a_producer_without_recent_short_transactions_is_held_while_the_leader_waits() {
        let transaction_hold = Some(Duration::from_secs(5));
        let (mut state, mut at) =
            (ProducersState { transaction_hold, ..ProducersState::default() }, Moment(0));
        let mut is_held_after = |request, ms| {
            at = at.after(Duration::from_millis(ms));
            state.note("billing", request, at);
            state.hold_of("billing").is_some()
        };
        assert!(is_held_after(Transaction::NewProducer, 0));
        for (ms, is_held) in
            [(400, true), (399, false), (400, false), (9_000, false), (400, true), (1, false)]
        {
            assert!(!is_held_after(Transaction::Open, 1), "an open transaction must go on");
            assert_eq!(is_held_after(Transaction::Ended, ms), is_held, "after one of {ms} ms");
        }
        assert!(is_held_after(Transaction::NewProducer, 0));
    }
}
