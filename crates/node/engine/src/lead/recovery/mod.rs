//! The leader's access to the journal, which its loop, its webhooks and the requests of operators share.
//!
//! The rules are in `run` and `record` of `primacy_core`. No failover waits for this module.

mod gauges;
mod rounds;
mod webhooks;

pub(super) use rounds::RecoveryRounds;

use crate::latest_config::LatestConfig;
use crate::observe::Neighbours;
use futures::FutureExt;
use parking_lot::Mutex;
use primacy_consensus::Consensus;
use primacy_core::view::UNWATCHED_AFTER;
use primacy_core::{AdminCommand, Command, Draft, WallTime};
use primacy_rules::report::record::{Contact, Trends};
use primacy_runtime::{now, sleep_until, slot_within, timeout, wall};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, OwnedMutexGuard};

const CONTACT_EVERY: Duration = Duration::from_millis(250);
const HAND_OVER_WITHIN: Duration = Duration::from_millis(500);
const WRITE_WITHIN: Duration = Duration::from_secs(10);

/// What a node keeps in memory beside the journal.
pub struct Recovery {
    config: LatestConfig,
    consensus: Consensus,
    neighbours: Arc<Neighbours>,
    /// Held from reading the journal until the change is committed.
    writing: Arc<tokio::sync::Mutex<()>>,
    run_started: Notify,
    contact: Mutex<Contact>,
    trends: Mutex<Trends>,
    /// The figures of each group over time.
    pub series: Arc<super::series::Series>,
}

impl Recovery {
    pub(crate) fn new(config: LatestConfig, consensus: Consensus, neighbours: Arc<Neighbours>) -> Recovery {
        Recovery {
            config,
            consensus,
            neighbours,
            writing: Arc::default(),
            run_started: Notify::new(),
            contact: Mutex::new(Contact::new(wall())),
            trends: Mutex::default(),
            series: Arc::default(),
        }
    }

    /// Notes each contact with a leader, and delivers alerts, until it is dropped.
    pub(crate) async fn run(self: Arc<Self>) {
        let contact = async {
            loop {
                // A leader records nothing while its last change of the journal waits, as for a node with a full disk.
                let can_record = self.writing.try_lock().is_ok();
                if can_record && self.consensus.staleness().is_some_and(|age| age <= UNWATCHED_AFTER / 4) {
                    self.note_contact();
                }
                sleep_until(slot_within(CONTACT_EVERY)).await;
            }
        };
        let deliveries = async {
            let mut reloads = self.config.clone();
            loop {
                let config = reloads.borrow_and_update().clone();
                let all = config
                    .webhooks
                    .iter()
                    .map(|webhook| webhooks::deliver(&self, &config.cluster.name, webhook));
                let all = futures::future::join_all(all).then(|_| std::future::pending::<()>());
                tokio::select! {
                    biased;
                    Ok(()) = reloads.changed() => {}
                    () = all => {}
                }
            }
        };
        tokio::join!(contact, deliveries);
    }

    /// Records how far this node has watched, if it leads. After a failure, more time may count as unwatched.
    pub(crate) async fn hand_over(&self) {
        let write = async {
            let (_writing, mut draft) = self.draft().await;
            let term = self.consensus.leadership().borrow().term;
            self.note_contact();
            self.contact.lock().hand_over(term, &mut draft);
            self.consensus.propose(self.command(draft)?, HAND_OVER_WITHIN).await.ok()
        };
        if self.keeps_journal() {
            let _ = timeout(HAND_OVER_WITHIN, write).await;
        }
    }

    /// Begins a change. No other change begins on this node before the guard is dropped.
    pub async fn draft(&self) -> (OwnedMutexGuard<()>, Draft) {
        let writing = self.writing.clone().lock_owned().await;
        (writing, self.consensus.read(|state| Draft::new(&state.admin.journal, wall())))
    }

    /// The command that commits a draft; none if nothing has changed.
    pub fn command(&self, draft: Draft) -> Option<Command> {
        let config = self.config.borrow().clone();
        let webhooks = config.webhooks.iter().map(|webhook| webhook.name.as_str());
        let mut change = draft.finish(webhooks, primacy_wire::encode_record)?;
        self.consensus.read(|state| state.admin.journal.shorten(&mut change));
        Some(AdminCommand::Write(change).into())
    }

    /// Wakes the leader's loop for a run that was committed.
    pub fn note_run_started(&self) {
        self.run_started.notify_one();
    }

    /// The time after `recorded` in which no leader is known to have watched.
    pub fn unwatched_since(&self, recorded: WallTime) -> Option<(WallTime, WallTime)> {
        self.contact.lock().gap(recorded)
    }

    /// How long ago this node last knew that no unwatched time is missing from the journal.
    pub fn watched_ago(&self) -> Option<Duration> {
        let recorded = self.recorded();
        self.contact.lock().watched_until(recorded).map(|at| now().since(at))
    }

    /// The trend of each link between a primary and a standby.
    pub fn trends(&self) -> Trends {
        self.trends.lock().clone()
    }

    fn note_contact(&self) {
        let leadership = self.consensus.leadership().borrow().clone();
        let (recorded, by_others) = (self.recorded(), self.neighbours.watched_until());
        let mut contact = self.contact.lock();
        if leadership.leading || leadership.leader.is_none() {
            contact.note(now(), wall(), recorded);
        } else {
            contact.note_other_leader(now(), wall(), recorded);
        }
        if let Some(until) = by_others {
            contact.note_watched_until(until);
        }
    }

    fn recorded(&self) -> WallTime {
        self.consensus.read(|state| state.admin.journal.progress.watched_until)
    }

    fn keeps_journal(&self) -> bool {
        self.consensus.has_authority() && self.consensus.read(|state| state.admin.since.is_some())
    }
}
