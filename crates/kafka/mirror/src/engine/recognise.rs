//! Applies the results of a survey: the selected topics, their partitions and leaders.
//!
//! An unaligned topic is examined again when it is created again or has a new leader on one of the clusters,
//! because the verdict was about the former log.

use super::partition::PartitionState;
use super::{Engine, MirroredTopic};
use crate::context::Survey;
use primacy_kafka::link::Topology;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;
use uuid::Uuid;

impl Engine {
    pub(super) fn on_survey(&mut self) {
        let Some(survey) = self.survey.borrow_and_update().clone() else { return };
        // The survey was made before the current claim to write.
        if survey.turn != self.context.turn() {
            return;
        }
        let now = Instant::now();
        if self.latest.as_ref().is_some_and(|latest| latest.is_like(&survey)) {
            self.latest = Some(survey);
            return self.prepare(now);
        }
        self.periodic.watch_all();
        let context = self.context.clone();
        let meant = survey.source.topics.iter().filter(|(name, _)| context.plan.topics.match_topic(name));
        let mut seen = BTreeSet::new();
        for (name, source) in meant {
            let target = survey.target.topics.get(name);
            let name: Arc<str> = name.as_str().into();
            if target.is_some() {
                seen.insert(name.clone());
            }
            self.recognise(&name, source.id, target.map(|target| target.id), now);
            for partition in source.partitions.keys() {
                let part = match self.part_of(&name, *partition) {
                    Some(part) => part,
                    None => self.add_part(&name, *partition, now),
                };
                let part = &mut self.parts[part];
                part.is_missing = target.is_none_or(|target| !target.partitions.contains_key(partition));
                part.source_leader = survey.source.leader(&name, *partition);
                part.note_leader_epoch(source.partitions.get(partition).map(|p| p.leader_epoch), now);
                part.note_target_leader(survey.target.leader(&name, *partition));
            }
        }
        // A topic that is gone on either cluster is no longer copied. The target keeps its records meanwhile.
        for (name, topic) in &mut self.topics {
            topic.is_at_source = survey.source.has(name);
            if seen.contains(name) {
                continue;
            }
            for part in topic.parts.values() {
                let part = &mut self.parts[*part];
                part.source_leader = None;
                if part.is_running() {
                    part.restart(now);
                }
                if !topic.is_at_source {
                    part.source_is_gone();
                }
                if !survey.target.has(name) {
                    part.target_is_empty(now);
                }
            }
        }
        if let Some(before) = self.latest.replace(survey.clone()) {
            self.reconsider(&before, &survey, now);
        }
        self.publish_partitions();
        self.prepare(now);
    }

    /// Detects a topic that was deleted and created again. Without a `target_id` the target has no such topic
    /// yet. Its records count as missing.
    fn recognise(&mut self, name: &Arc<str>, source_id: Uuid, target_id: Option<Uuid>, now: Instant) {
        let topic = self.topics.entry(name.clone()).or_insert_with(|| MirroredTopic {
            source_id,
            target_id: target_id.unwrap_or_default(),
            copy_of: None,
            unaligned: None,
            is_at_source: true,
            parts: BTreeMap::new(),
        });
        let Some(target_id) = target_id else { return };
        let (is_emptied, is_new) = (topic.target_id != target_id, topic.source_id != source_id);
        if is_emptied || is_new {
            (topic.source_id, topic.target_id) = (source_id, target_id);
            topic.unaligned = None;
            for part in topic.parts.values() {
                let part = &mut self.parts[*part];
                part.restart(now);
                if is_new {
                    part.source_is_new();
                    // The new topic may have fewer partitions. The survey brings back those that it has.
                    (part.is_missing, part.source_leader) = (true, None);
                }
                if is_emptied {
                    part.saved = None;
                    part.target_is_empty(now);
                }
            }
        }
    }

    /// Examines again the unaligned topics whose leaders have changed since the last survey.
    fn reconsider(&mut self, before: &Survey, latest: &Survey, now: Instant) {
        let is_led_anew = |name: &str| {
            leader_epochs(&before.source, name) != leader_epochs(&latest.source, name)
                || leader_epochs(&before.target, name) != leader_epochs(&latest.target, name)
        };
        for (name, topic) in self.topics.iter_mut().filter(|(_, topic)| topic.unaligned.is_some()) {
            if is_led_anew(name) {
                topic.unaligned = None;
                topic.parts.values().for_each(|part| self.parts[*part].restart(now));
            }
        }
    }

    fn add_part(&mut self, name: &Arc<str>, partition: i32, now: Instant) -> usize {
        let part = self.parts.len();
        let place = (name.clone(), partition);
        let mut new = PartitionState::new(place.clone(), now);
        new.saved = self.periodic.saved(&place);
        new.queue.set_far(self.context.plan.hold.is_some());
        new.fillers = self.context.plan.gaps.fillers().unwrap_or(new.fillers);
        self.parts.push(new);
        if let Some(topic) = self.topics.get_mut(name) {
            topic.parts.insert(partition, part);
            if topic.unaligned.is_some() {
                self.parts[part].stop();
            }
        }
        part
    }
}

fn leader_epochs(topology: &Topology, topic: &str) -> Option<Vec<i32>> {
    Some(topology.topics.get(topic)?.partitions.values().map(|partition| partition.leader_epoch).collect())
}
