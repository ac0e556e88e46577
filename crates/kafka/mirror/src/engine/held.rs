//! Publishes what gates wait for: how far each partition is copied, and whether the target keeps up.

use super::Engine;
use super::partition::{PartitionState, Phase};
use super::report::LIVE_SECONDS;
use crate::confirm::copies::PartitionCopy;
use std::time::Instant;

impl Engine {
    /// Call it after each survey.
    pub(super) fn publish_partitions(&self) {
        let Some(hold) = &self.context.plan.hold else { return };
        self.context.confirming.copies.send_modify(|copies| {
            let new = self.parts.iter().enumerate().skip(copies.all.len());
            copies.indexes.extend(new.map(|(index, part)| (part.place.clone(), index)));
            copies.all.resize(self.parts.len(), PartitionCopy::default());
            for (copy, PartitionState { place: (topic, partition), .. }) in
                copies.all.iter_mut().zip(&self.parts)
            {
                let source = self.latest.as_ref().and_then(|latest| latest.source.topics.get(&**topic));
                let exists =
                    source.map_or(self.is_at_source(topic), |topic| topic.partitions.contains_key(partition));
                copy.is_held = exists && hold.has_topic(topic);
            }
        });
    }

    /// Call it after each step.
    pub(super) fn publish_copies(&self) {
        self.context.confirming.copies.send_if_modified(|copies| {
            let mut is_changed = false;
            for (copy, part) in copies.all.iter_mut().zip(&self.parts) {
                let next = PartitionCopy {
                    is_held: copy.is_held,
                    leader: part.source_leader,
                    log: part.saved.as_ref().map(|saved| saved.source_id).zip(part.source_epoch),
                    copied: part.is_running().then(|| part.copied()),
                    fetched: part.next,
                    inherited: part.catch_up.end(),
                    copied_max: copy.copied_max.max(part.reached).min(part.source.end().unwrap_or(0)),
                    is_blocked: part.is_blocked(),
                };
                is_changed |= std::mem::replace(copy, next) != next;
            }
            is_changed
        });
    }

    pub(super) fn publish_health(&self, now: Instant) {
        let state = &self.context.confirming;
        let (copies, status) = (state.copies.borrow(), self.context.status.borrow());
        let held = || copies.all.iter().zip(&self.parts).filter(|(copy, _)| copy.is_held);
        let unreached = || {
            (!status.source.reachable || !status.target.reachable)
                .then(|| "the mirror does not reach both clusters".to_owned())
        };
        let mut health = state.health.lock();
        health.has_lost = held().any(|(copy, part)| part.copied() < copy.copied_max);
        health.obstacle = unreached().or_else(|| held().find_map(|(_, part)| why_behind(part, now)));
        if health.obstacle.is_none() && self.latest.is_some() {
            health.current_at = Some(now);
        }
    }
}

/// A partition without a leader at the source gets no records, so the target does not fall behind in it.
fn why_behind(part: &PartitionState, now: Instant) -> Option<String> {
    let why = match part.phase {
        Phase::Stopped => "is not copied",
        Phase::Waiting(_) | Phase::Preparing | Phase::Running if part.target_leader.is_none() => {
            "has no leader on the standby"
        }
        Phase::Waiting(_) | Phase::Preparing => part.source_leader.map(|_| "is not compared yet")?,
        Phase::Running if part.is_blocked() || part.source.missing_for(now).as_secs_f64() < LIVE_SECONDS => {
            return None;
        }
        Phase::Running => "is behind",
    };
    Some(format!("{}-{} {why}", part.place.0, part.place.1))
}
