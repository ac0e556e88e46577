//! How fast the streams of a group's primaries grow. By these rates the leader estimates what a lost primary
//! wrote last.

use super::{Observation, PROBE_EVERY, View, is_the_one, of_group};
use crate::{Group, GroupName, MemberName, Moment, NodeId};
use std::collections::VecDeque;
use std::time::Duration;

/// How fast a node saw the stream of a process grow while that was the group's primary and accepted writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamRate {
    /// The run id of the process.
    pub run_id: String,
    /// When it last answered that node.
    pub at: Moment,
    /// The highest rate in the time before, in bytes a second.
    pub peak_bytes: u64,
}

impl StreamRate {
    /// The peak covers this long before the last answer.
    pub const PEAK_OF: Duration = Duration::from_secs(10);
}

/// The offsets in the answers of a process during the last second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastSecond {
    run_id: String,
    answers: VecDeque<(Moment, u64)>,
}

impl LastSecond {
    const LENGTH: Duration = Duration::from_secs(1);

    /// Takes in an answer of a process. An answer that arrives late from another node is ignored.
    pub(super) fn record(&mut self, run_id: &str, at: Moment, offset_bytes: u64) {
        if self.run_id != run_id {
            *self = LastSecond { run_id: run_id.to_owned(), answers: VecDeque::new() };
        }
        if self.answers.back().is_some_and(|(last, _)| at <= *last) {
            return;
        }
        self.answers.push_back((at, offset_bytes));
        // Keep the last answer from before that second: the growth is counted from there.
        while self.answers.get(1).is_some_and(|(second, _)| at.since(*second) >= Self::LENGTH) {
            self.answers.pop_front();
        }
    }

    /// The offset one second or more before the last answer; none if the process was not watched for that
    /// long.
    fn began_at(&self) -> Option<u64> {
        let (first, last) = (self.answers.front()?, self.answers.back()?);
        (last.0.since(first.0) >= Self::LENGTH).then_some(first.1)
    }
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
            let last_second = self.last_second.entry(group.spec.name.clone()).or_default();
            last_second.record(&status.run_id, at, status.offset_bytes);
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

    /// The offset of the present primary about a second before its last answer; none if this leader has not
    /// watched it for that long.
    pub fn offset_a_second_before(&self, group: &Group) -> Option<u64> {
        let run_id = &group.primary.as_ref()?.lineage.run_id;
        self.last_second.get(&group.spec.name).filter(|last| last.run_id == *run_id)?.began_at()
    }

    /// The offset of the present primary when a standby answered at `at`, to compare the two. That is
    /// `latest_bytes` unless the primary has answered again much later.
    pub fn offset_beside(&self, group: &GroupName, at: Moment, latest_bytes: u64) -> u64 {
        let answers = self.last_second.get(group).into_iter().flat_map(|last| &last.answers);
        let later = answers.filter(|(answered, _)| *answered > at.after(PROBE_EVERY));
        later
            .map(|(_, offset_bytes)| *offset_bytes)
            .next()
            .map_or(latest_bytes, |then| then.min(latest_bytes))
    }

    /// The highest rate of all recent primaries that were watched for long enough, the present one and
    /// earlier ones.
    pub fn rate_of_any_primary(&self, group: &Group) -> Option<u64> {
        // However long the group had no primary, its clients are still those of the last one.
        let present = group.primary.as_ref().map(|p| &p.lineage.run_id);
        let before = self.rates_of(group).filter(|rate| Some(&rate.run_id) != present);
        let latest = before.map(|rate| rate.at).max().unwrap_or_default();
        let late = self.rates_of(group).filter(|rate| latest.since(rate.at) <= REMEMBERED_FOR);
        late.map(|rate| rate.peak_bytes).max()
    }

    fn rates_of<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = &'a StreamRate> + 'a {
        of_group(&self.rates, &group.spec.name).flat_map(|(_, rates)| rates)
    }
}
