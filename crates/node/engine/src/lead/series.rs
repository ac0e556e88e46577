//! Collects the leader's measurements, stores them, and copies what other nodes have measured as leaders.
//!
//! The rules are in `series` of `primacy_core`. Nothing waits for this module. A simulated node measures, and has
//! no store.

use crate::peers::{Channel, Peers};
use parking_lot::Mutex;
use primacy_consensus::{Consensus, SeriesStore};
use primacy_core::view::Facts;
use primacy_core::view::series::{Point, STEP_SECONDS, Slot};
use primacy_core::{GroupName, NodeId};
use primacy_rules::report::record::Outlook;
use primacy_runtime::{blocking, sleep, timeout, wall};
use primacy_wire::v1::series_client::SeriesClient;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// After so long the leader has stored the step that has just ended.
const STORED_WITHIN: Duration = Duration::from_secs(1);
const PAGE_WITHIN: Duration = Duration::from_secs(8);
/// A node asks for the frames of this time again, because the clocks of the nodes differ.
const OVERLAP_SECONDS: u64 = 120;
/// All frames are compared in one round of so many.
const ROUNDS_PER_COMPARISON: u64 = 60;
/// The most steps that wait for a slow disk.
const PENDING_MAX: usize = 6;

/// The time series of this node.
#[derive(Default)]
pub struct Series {
    pending: Mutex<BTreeMap<Slot, BTreeMap<GroupName, Point>>>,
    store: OnceLock<Arc<tokio::sync::Mutex<SeriesStore>>>,
    /// Whether the store has failed since all frames were last compared.
    has_failed: AtomicBool,
}

impl Series {
    /// Takes in one measurement of a group.
    pub(crate) fn note(
        &self,
        facts: &Facts<'_>,
        group: &GroupName,
        outlook: Option<&Outlook>,
        gate_us: Option<u64>,
    ) {
        let Some((committed, outlook)) = facts.state.groups.get(group).zip(outlook) else { return };
        let mut pending = self.pending.lock();
        let step = pending.entry(Slot::step_at(facts.wall.0 / 1_000_000)).or_default();
        step.entry(group.clone())
            .or_default()
            .add(primacy_rules::report::measure::measure(facts, committed, outlook, gate_us));
        if pending.len() > PENDING_MAX {
            pending.pop_first();
        }
    }

    /// Runs `work` on the store, one call at a time. None if there is no store, or if it has failed.
    pub async fn with_store<T: Send + 'static, E: Display + Send + 'static>(
        &self,
        work: impl FnOnce(&mut SeriesStore) -> Result<T, E> + Send + 'static,
    ) -> Option<T> {
        let mut store = self.store.get()?.clone().lock_owned().await;
        let result = blocking(move || work(&mut store)).await.ok()?;
        let log = |error: &E| {
            if !self.has_failed.swap(true, Ordering::Relaxed) {
                tracing::warn!(%error, "the time series were dropped; this node copies them from the others");
            }
        };
        result.inspect_err(log).ok()
    }

    /// Stores, copies and thins once a step, until it is dropped.
    pub(crate) async fn keep(
        self: Arc<Self>,
        me: NodeId,
        dir: PathBuf,
        consensus: Consensus,
        peers: Arc<Peers>,
    ) {
        self.store.get_or_init(|| Arc::new(SeriesStore::new(&dir).into()));
        tokio::join!(self.store_steps(), self.copy_from_others(me, &consensus, &peers));
    }

    async fn store_steps(&self) {
        loop {
            sleep(rest_of_step()).await;
            let now_seconds = wall().0 / 1_000_000;
            let ended = {
                let mut pending = self.pending.lock();
                let running = pending.split_off(&Slot::step_at(now_seconds));
                std::mem::replace(&mut *pending, running)
            };
            let store = move |store: &mut SeriesStore| {
                for (slot, points) in ended {
                    let points = points
                        .iter()
                        .map(|(group, point)| (group.to_string(), point.weighted_as_whole_step()));
                    store.add(slot, &points.collect())?;
                }
                store.thin(now_seconds)
            };
            self.with_store(store).await;
        }
    }

    /// Asks one node after the other, so that no frame crosses the network twice.
    async fn copy_from_others(&self, me: NodeId, consensus: &Consensus, peers: &Peers) {
        let (mut copied_until, mut is_restored) = (BTreeMap::<NodeId, u64>::new(), false);
        for round in 0..u64::MAX {
            if round.is_multiple_of(ROUNDS_PER_COMPARISON) {
                self.has_failed.store(false, Ordering::Relaxed);
                is_restored = false;
                copied_until.clear();
            } else if self.has_failed.load(Ordering::Relaxed) && !std::mem::replace(&mut is_restored, true) {
                // Only once, so that a disk that is too small is not filled again in each round.
                copied_until.clear();
            }
            for (id, node) in consensus.membership().nodes.into_iter().filter(|(id, _)| *id != me) {
                let Some(channel) = peers.channel(&node.address) else { continue };
                let since = copied_until.get(&id).map_or(0, |until| until.saturating_sub(OVERLAP_SECONDS));
                let began = wall().0 / 1_000_000;
                if self.copy(channel, since).await.is_some() {
                    copied_until.insert(id, began);
                }
            }
            sleep(rest_of_step() + STORED_WITHIN).await;
        }
    }

    /// None if the node does not answer, or is of a version without series.
    async fn copy(&self, channel: Channel, mut since_seconds: u64) -> Option<()> {
        let mut client = SeriesClient::new(channel).max_decoding_message_size(primacy_wire::ANSWER_BYTES_MAX);
        loop {
            let request = self.with_store(move |store| store.wanted(since_seconds)).await?;
            let page = timeout(PAGE_WITHIN, client.copy_series(request)).await.ok()?.ok()?.into_inner();
            let Some(last) = page.frames.last().and_then(|frame| frame.span) else { return Some(()) };
            self.with_store(move |store| store.take(&page.frames)).await?;
            if !page.more {
                return Some(());
            }
            since_seconds = last.from_seconds.max(since_seconds).checked_add(1)?;
        }
    }
}

fn rest_of_step() -> Duration {
    let step_us = STEP_SECONDS * 1_000_000;
    Duration::from_micros(step_us - wall().0 % step_us)
}
