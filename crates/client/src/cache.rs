//! A cache of primaries that one watch keeps fresh.
//!
//! The problem: a writer asks for the primary before each write, and the leader must not carry that load. The
//! idea: the first lookup of a group asks the leader. From then on a background watch of all groups updates
//! the cached answer or marks it as doubtful. While the watch is broken, lookups ask the leader. The cache
//! does not keep an answer that is older than an event of its group.
//!
//! When no leader answers, a lookup returns the last known primary with its age, marked as a local answer.
//! Writing there is safe: a member that is no longer the primary refuses the write, and the primary serves on
//! while all nodes are down.

use crate::follow::{Follow, SILENCE_MAX, Step};
use crate::pool::Pool;
use crate::{Client, ClientError, v1};
use parking_lot::Mutex;
use primacy_core::{Event, EventBatch, Phase};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

/// How long a lookup waits for the leader when it could return a last known primary.
const LAST_KNOWN_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Cache {
    kept: Arc<CacheState>,
    pool: Arc<Pool>,
    /// The background watch. It starts with the first lookup.
    feeder: Mutex<Option<AbortHandle>>,
}

#[derive(Debug)]
struct CacheState {
    slots: Mutex<HashMap<String, Arc<Slot>>>,
    /// When the watch last got a message. None before the first message and after an error.
    heard: Mutex<Option<Instant>>,
    /// The highest revision of any answer or event.
    revision_max: AtomicU64,
}

/// One group.
#[derive(Debug)]
struct Slot {
    known: watch::Sender<Option<CachedPrimary>>,
    /// The revision of the group's last event that the watch delivered.
    newest: AtomicU64,
    /// Held by the one lookup that asks the leader. The value says when the last answered request began.
    asking: tokio::sync::Mutex<Option<Instant>>,
}

#[derive(Clone, Debug)]
struct CachedPrimary {
    primary: v1::Primary,
    /// When this was last known to be true.
    at: Instant,
    /// Whether the next lookup must ask the leader: a caller reported a failure, or an event does not say
    /// enough.
    doubted: bool,
}

impl Cache {
    pub(crate) fn new(pool: Arc<Pool>) -> Self {
        let kept =
            CacheState { slots: Mutex::default(), heard: Mutex::default(), revision_max: AtomicU64::new(0) };
        Self { kept: Arc::new(kept), pool, feeder: Mutex::default() }
    }

    pub(crate) async fn primary(&self, client: &Client, group: &str) -> Result<v1::Primary, ClientError> {
        let slot = self.kept.slot(group);
        if let Some(primary) = self.kept.fresh(&slot) {
            return Ok(primary);
        }
        let mut within = self.pool.settings.deadline;
        let last_known = self.kept.last_known(&slot);
        if last_known.is_some() {
            within = within.min(LAST_KNOWN_AFTER);
        }
        let out_of_reach = match timeout(within, self.ask(client, group, &slot)).await {
            Ok(Err(
                error @ (ClientError::NoLeader { .. }
                | ClientError::Unreachable { .. }
                | ClientError::TimedOut { .. }
                | ClientError::Stale { .. }),
            )) => error,
            Ok(answer) => return answer,
            Err(_) => ClientError::TimedOut {
                outcome_unknown: false,
                detail: format!("the primary of {group} was not found out within {within:?}"),
            },
        };
        last_known.ok_or(out_of_reach)
    }

    /// Asks the leader. Callers that arrive during a request wait for the next one, and share its answer.
    async fn ask(&self, client: &Client, group: &str, slot: &Slot) -> Result<v1::Primary, ClientError> {
        let called = Instant::now();
        let mut asked = slot.asking.lock().await;
        if asked.is_some_and(|at| at >= called)
            && let Some(known) = slot.known.borrow().clone()
        {
            return Ok(known.primary);
        }
        loop {
            let (begun, seen) = (Instant::now(), self.kept.revision_max.load(Ordering::SeqCst));
            let answer = client.get_primary(group, v1::Consistency::Linearizable).await;
            if let Err(ClientError::NotFound { .. }) = &answer {
                self.kept.slots.lock().remove(group);
            }
            let primary = answer?;
            // A linearizable answer is older than what was seen before only if the cluster was founded anew.
            if primary.revision < seen {
                self.forget_revisions();
            }
            self.kept.revision_max.fetch_max(primary.revision, Ordering::SeqCst);
            self.feed_from(primary.revision);
            if slot.keep(&primary) {
                *asked = Some(begun);
                return Ok(primary);
            }
        }
    }

    pub(crate) fn report_failure(&self, group: &str, epoch: u64) {
        let Some(slot) = self.kept.slots.lock().get(group).cloned() else { return };
        slot.known.send_if_modified(|known| {
            if let Some(known) = known.as_mut().filter(|known| known.primary.epoch <= epoch) {
                known.doubted = true;
            }
            false
        });
    }

    /// Returns when the group has an event after `seen`, or after `within`.
    pub(crate) async fn news(&self, seen: &v1::Primary, within: Duration) {
        let mut known = self.kept.slot(&seen.group).known.subscribe();
        let newer = |now: &Option<CachedPrimary>| {
            now.as_ref().is_some_and(|now| now.primary.revision > seen.revision)
        };
        // The caller looks the group up again in both cases.
        let _ = timeout(within, known.wait_for(newer)).await;
    }

    /// Ends the watch and doubts each entry. Otherwise both would ignore the lower revisions of a new cluster.
    fn forget_revisions(&self) {
        self.stop_feeding();
        self.kept.revision_max.store(0, Ordering::SeqCst);
        for slot in self.kept.slots.lock().values() {
            slot.known.send_modify(|known| {
                slot.newest.store(0, Ordering::SeqCst);
                if let Some(known) = known {
                    (known.primary.revision, known.doubted) = (0, true);
                }
            });
        }
    }

    fn stop_feeding(&self) {
        if let Some(task) = self.feeder.lock().take() {
            task.abort();
        }
    }

    /// Starts the background watch if it does not run yet.
    fn feed_from(&self, revision: u64) {
        let mut feeder = self.feeder.lock();
        if feeder.is_none() {
            let follow = Follow::new(Arc::clone(&self.pool), vec![], Some(revision));
            let task = tokio::spawn(feed(Arc::clone(&self.kept), follow, self.pool.settings.backoff_max));
            *feeder = Some(task.abort_handle());
        }
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        self.stop_feeding();
    }
}

async fn feed(kept: Arc<CacheState>, mut follow: Follow, pause: Duration) {
    loop {
        match follow.step().await {
            Ok(Step::Alive) => {}
            Ok(Step::Batch(batch)) => kept.take(&batch),
            Err(error) => {
                tracing::debug!(%error, "the watch behind the cache is out of touch");
                *kept.heard.lock() = None;
                match follow.relist().await {
                    Ok(list) => kept.replace(&list),
                    Err(_) => sleep(pause).await,
                }
                continue;
            }
        }
        *kept.heard.lock() = Some(Instant::now());
    }
}

impl CacheState {
    fn slot(&self, group: &str) -> Arc<Slot> {
        let mut slots = self.slots.lock();
        Arc::clone(slots.entry(group.to_owned()).or_insert_with(|| {
            Arc::new(Slot {
                known: watch::Sender::new(None),
                newest: AtomicU64::new(0),
                asking: tokio::sync::Mutex::new(None),
            })
        }))
    }

    /// The cached primary, if the watch works and the entry is not doubted.
    fn fresh(&self, slot: &Slot) -> Option<v1::Primary> {
        let heard = (*self.heard.lock())?;
        let known = slot.known.borrow();
        let known = known.as_ref().filter(|known| !known.doubted && heard.elapsed() <= SILENCE_MAX);
        known.map(|known| known.primary.clone())
    }

    /// The cached primary with its age, fresh or not.
    fn last_known(&self, slot: &Slot) -> Option<v1::Primary> {
        let heard = *self.heard.lock();
        let known = slot.known.borrow();
        let known = known.as_ref().filter(|known| known.primary.member.is_some())?;
        let at = heard.filter(|_| !known.doubted).map_or(known.at, |heard| known.at.max(heard));
        let mut primary = known.primary.clone();
        primary.consistency = v1::Consistency::Local.into();
        primary.age_ms = at.elapsed().as_millis() as u64;
        Some(primary)
    }

    fn take(&self, batch: &EventBatch) {
        self.revision_max.fetch_max(batch.revision.0, Ordering::SeqCst);
        for event in &batch.events {
            let Some(group) = event.group() else { continue };
            let slot = self.slots.lock().get(group.as_str()).cloned();
            if let Some(slot) = slot {
                slot.take(batch.revision.0, event);
            }
        }
    }

    /// Takes the primaries from the list, because events were missed.
    fn replace(&self, list: &v1::ListGroupsResponse) {
        self.revision_max.fetch_max(list.revision, Ordering::SeqCst);
        let slots: Vec<(String, Arc<Slot>)> =
            self.slots.lock().iter().map(|(name, slot)| (name.clone(), Arc::clone(slot))).collect();
        for (name, slot) in slots {
            slot.newest.fetch_max(list.revision, Ordering::SeqCst);
            let listed = list.groups.iter().find(|g| g.group == name).and_then(|g| g.primary.clone());
            slot.known.send_replace(listed.map(CachedPrimary::now));
        }
    }
}

impl Slot {
    /// Keeps an answer of the leader, unless a newer event has arrived.
    fn keep(&self, answer: &v1::Primary) -> bool {
        self.known.send_if_modified(|known| {
            let current = answer.revision >= self.newest.load(Ordering::SeqCst);
            if current {
                *known = Some(CachedPrimary::now(answer.clone()));
            }
            current
        })
    }

    fn take(&self, revision: u64, event: &Event) {
        self.known.send_if_modified(|known| {
            self.newest.fetch_max(revision, Ordering::SeqCst);
            match known.as_mut().filter(|known| known.primary.revision <= revision) {
                Some(known) => {
                    known.take(revision, event);
                    true
                }
                None => false,
            }
        });
    }
}

impl CachedPrimary {
    fn now(primary: v1::Primary) -> CachedPrimary {
        CachedPrimary { primary, at: Instant::now(), doubted: false }
    }

    /// Applies an event of this group.
    fn take(&mut self, revision: u64, event: &Event) {
        self.primary.revision = revision;
        let state = match event {
            Event::TransitionStarted { .. } => v1::GroupState::Switching,
            Event::PrimaryChanged { epoch, member, site, address, .. } => {
                self.primary.epoch = epoch.0;
                self.primary.member = Some(member.as_str().to_owned());
                self.primary.site = Some(site.as_str().to_owned());
                self.primary.address = Some(address.to_string());
                v1::GroupState::Switching
            }
            Event::PhasePassed { phase: Phase::Redirect, .. } => v1::GroupState::Serving,
            // These events do not change which member is the primary.
            Event::PhasePassed { .. }
            | Event::LeadershipAssumed { .. }
            | Event::FenceChanged { .. }
            | Event::WitnessAppointed { .. }
            | Event::OrphanedFound { .. }
            | Event::HolderAppointed { .. } => return,
            Event::TransitionEnded { .. }
            | Event::GroupConfigured { .. }
            | Event::GroupRemoved { .. }
            | Event::GroupPaused { .. }
            | Event::GroupResumed { .. }
            | Event::GroupBlocked { .. }
            | Event::GroupUnblocked { .. } => {
                self.doubted = true;
                return;
            }
        };
        self.doubted = false;
        self.at = Instant::now();
        self.primary.reason = None;
        self.primary.state = state.into();
    }
}
