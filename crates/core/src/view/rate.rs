//! How fast the streams of a group's primaries grow. By these rates the leader estimates what a lost primary
//! wrote last.

use super::{Growth, Observation, PROBE_EVERY, View, group_entries, is_the_one};
use crate::{Group, GroupName, MemberName, Moment, NodeId};
use std::time::Duration;

/// How fast a node saw the stream of a process grow while that was the group's primary and accepted writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamRate {
    /// The run id of the process.
    pub run_id: String,
    /// When the process last answered the node that measured the rate.
    pub at: Moment,
    /// The highest rate in the time before, in bytes a second.
    pub peak_bytes: u64,
}

impl StreamRate {
    /// The peak covers this long before the last answer.
    pub const PEAK_OF: Duration = Duration::from_secs(10);
}

/// Older rates say nothing about the present clients.
const REMEMBERED_FOR: Duration = Duration::from_mins(10);
/// For how many primaries the rates that a node saw are remembered.
const PRIMARIES: usize = 4;

/// Replaces the rate of a process, or drops it if the process was fenced for long. Rates of earlier processes
/// stay.
fn record(rates: &mut Vec<StreamRate>, run_id: &str, at: Moment, peak_bytes: Option<u64>) {
    rates.retain(|rate| rate.run_id != run_id);
    let Some(peak_bytes) = peak_bytes else { return };
    rates.push(StreamRate { run_id: run_id.to_owned(), at, peak_bytes });
    let forgotten = rates.len().saturating_sub(PRIMARIES);
    rates.drain(..forgotten);
}

impl View {
    /// Remembers how fast a node saw a present or former primary grow. A new leader learns that from the
    /// nodes that watched.
    pub(super) fn record_rate(
        &mut self,
        group: &Group,
        member: &MemberName,
        node: NodeId,
        seen: &Observation,
    ) {
        let Some((at, status)) = seen.last_answer() else { return };
        let present = group.primary.as_ref().filter(|p| p.member == *member);
        let is_it = present.is_some_and(|p| is_the_one(status, &p.lineage));
        if is_it {
            let growth = self.growth.entry(group.spec.name.clone()).or_default();
            growth.record(at, status);
            growth.add_earlier(&seen.offsets);
            if let Some(status) = seen.status() {
                self.record_turn(group, member, node, status);
            }
        }
        let peak_bytes = seen.rate_peak_bytes;
        // A member without writes says nothing about the clients, unless it is the present primary.
        if !is_it && peak_bytes.unwrap_or(0) == 0 {
            return;
        }
        let rates = self.rates.entry((group.spec.name.clone(), node)).or_default();
        // A former primary keeps the rate that it had while it was the primary.
        let before =
            rates.iter().find(|rate| rate.run_id == status.run_id && !is_it).map(|rate| rate.peak_bytes);
        record(rates, &status.run_id, at, peak_bytes.max(before));
    }

    /// The highest recent rate at which any node saw the present primary's stream grow, in bytes a second;
    /// none if no node watched it for long enough.
    pub fn rate_of_primary(&self, group: &Group) -> Option<u64> {
        let run_id = &group.primary.as_ref()?.lineage.run_id;
        let (answered, _) = self.last_of_primary(group)?;
        let late = |rate: &&StreamRate| answered.since(rate.at) <= StreamRate::PEAK_OF;
        self.rates_of(group)
            .filter(|rate| rate.run_id == *run_id)
            .filter(late)
            .map(|rate| rate.peak_bytes)
            .max()
    }

    /// How the stream of the present primary grew.
    pub fn growth_of_primary(&self, group: &Group) -> Option<&Growth> {
        let run_id = &group.primary.as_ref()?.lineage.run_id;
        self.growth.get(&group.spec.name).filter(|growth| growth.is_of(run_id))
    }

    /// How long the present primary had accepted writes at `at`. Where an earlier leader recorded the start, that is
    /// a wall-clock time: none if the clocks of the two leaders disagree.
    pub fn served_for(&self, group: &Group, at: Moment) -> Option<Duration> {
        let seen = self.primary_since.get(&group.spec.name).filter(|since| **since > self.leading_since);
        if let Some(since) = seen {
            return Some(at.since(*since));
        }
        let record = group.promotion()?;
        let opened_at = record.opened_at.unwrap_or(record.phase_since);
        if opened_at.since(self.leading_since_wall) > StreamRate::PEAK_OF {
            return None;
        }
        let until_led = self.leading_since_wall.since(opened_at);
        Some((until_led + at.since(self.leading_since)).saturating_sub(self.leading_since.since(at)))
    }

    /// The offset of the present primary when a standby answered at `at`, to compare the two. That is
    /// `latest_bytes` unless the primary has answered again much later.
    pub fn offset_beside(&self, group: &GroupName, at: Moment, latest_bytes: u64) -> u64 {
        let answers = self.growth.get(group).into_iter().flat_map(Growth::offsets);
        let later = answers.filter(|(answered, _)| *answered > at.after(PROBE_EVERY));
        later
            .map(|(_, offset_bytes)| *offset_bytes)
            .next()
            .map_or(latest_bytes, |then| then.min(latest_bytes))
    }

    /// The highest rate of all recent primaries that were watched for long enough, the present one and
    /// earlier ones.
    pub fn rate_of_any_primary(&self, group: &Group) -> Option<u64> {
        self.recent_rates(group).map(|rate| rate.peak_bytes).max()
    }

    /// The highest rate of the recent primaries before the present one.
    pub fn rate_of_earlier_primaries(&self, group: &Group) -> Option<u64> {
        self.recent_rates(group).filter(|rate| is_earlier(group, rate)).map(|rate| rate.peak_bytes).max()
    }

    fn recent_rates<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = &'a StreamRate> + 'a {
        // However long the group had no primary, its clients are still those of the last one.
        let before = self.rates_of(group).filter(|rate| is_earlier(group, rate));
        let latest = before.map(|rate| rate.at).max().unwrap_or_default();
        self.rates_of(group).filter(move |rate| latest.since(rate.at) <= REMEMBERED_FOR)
    }

    fn rates_of<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = &'a StreamRate> + 'a {
        group_entries(&self.rates, &group.spec.name).flat_map(|(_, rates)| rates)
    }
}

fn is_earlier(group: &Group, rate: &StreamRate) -> bool {
    group.primary.as_ref().is_none_or(|primary| primary.lineage.run_id != rate.run_id)
}
