//! Proves that the target has all held records that the source has at one moment, and the offsets of the groups.

use super::{ConfirmState, Confirmer, LOOK_EVERY, hidden};
use crate::with_remedy;
use futures::future::BoxFuture;
use primacy_kafka::calls::{OffsetSpec, TopicPartition, ends};
use primacy_kafka::hold::Ends;
use primacy_kafka::link::TopicSelection;
use primacy_runtime::Backoff;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long the proof waits for one set of ends: twice the default timeout of a transaction.
const WITHIN: Duration = Duration::from_mins(2);

/// The longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_millis(1_500);

impl Confirmer {
    /// Returns when the target has all held records that the source has now, and the offsets of the groups.
    pub fn has_everything(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _attempts = ProofAttempts(&self.context.confirming);
            let mut backoff = Backoff::new(LOOK_EVERY, PAUSE_MAX);
            self.context.confirming.plain.ask_anew(&self.context).await;
            let mut done = BTreeSet::new();
            while let Err(why) = self.prove(&mut done).await {
                *self.context.confirming.unproven_because.lock() = Some(why);
                sleep(backoff.next_pause()).await;
            }
        })
    }

    /// Gates hold all later records of a partition that is `done`. So the partitions need no leaders at the same time.
    async fn prove(&self, done: &mut BTreeSet<TopicPartition>) -> Result<(), String> {
        // First, so that a topic which becomes visible meanwhile is in one of both lists.
        let visible = self.context.source.topology(TopicSelection::All).await.map_err(with_remedy)?;
        let mut unseen = hidden::search(&self.context, &visible).await.map_err(with_remedy)?;
        unseen.retain(|topic, _| self.hold.has_topic(topic));
        let mut pending = self.every_partition().await?;
        pending.retain(|place, _| !done.contains(place));
        let found = self.find_ends(&mut pending).await;
        pending.retain(|_, end| *end >= 0);
        self.context.confirming.unproven.lock().clone_from(&pending);
        let asked: Vec<_> = pending.keys().cloned().collect();
        self.leave_out_complete(&mut pending).await?;
        let copied = self.until_copied(&mut pending, None, Instant::now() + WITHIN).await;
        done.extend(asked.into_iter().filter(|place| !pending.contains_key(place)));
        hidden::with_records(&unseen).map_or(found.and(copied), Err)?;
        self.groups_are_copied().await
    }

    /// A partition that lacks nothing does not have to be copied.
    async fn leave_out_complete(&self, pending: &mut Ends) -> Result<(), String> {
        pending.retain(|_, end| *end > 0);
        let mut troubled = pending.clone();
        troubled.retain(|place, _| self.trouble(place).is_some());
        if troubled.is_empty() {
            return Ok(());
        }
        let (source, places) = (&self.context.source, troubled.keys().cloned().collect::<Vec<_>>());
        let topology = source.topology(TopicSelection::All).await.map_err(with_remedy)?;
        let starts = ends(source, &topology, &places, OffsetSpec::Start).await.map_err(with_remedy)?;
        let logs = self.present_logs(&troubled).await;
        for (place, end) in &troubled {
            if self.stored_end(place, logs.get(place).copied()).await.max(starts.get(place).copied())
                >= Some(*end)
            {
                pending.remove(place);
            }
        }
        Ok(())
    }
}

/// Forgets what a proof waits for, also when it is cancelled.
struct ProofAttempts<'a>(&'a ConfirmState);

impl Drop for ProofAttempts<'_> {
    fn drop(&mut self) {
        self.0.unproven.lock().clear();
        *self.0.unproven_because.lock() = None;
    }
}
