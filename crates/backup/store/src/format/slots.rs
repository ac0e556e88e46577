//! The slots of a shard over time. The stream of Redis does not tell them, so a recorder notes what its node sees.

use primacy_base::{Slots, WallTime};
use serde::{Deserialize, Serialize};
use std::num::ParseIntError;

/// An entry has up to 100 kB, and so many fit into an object beside its payload.
const ENTRIES_MAX: usize = 8;

/// The slots of a shard at one moment. No slot is in two of the sets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardSlots {
    /// The shard had all keys of these slots.
    pub settled: Slots,
    /// The shard may have had some keys of these slots, which came from another shard.
    pub incoming: Slots,
    /// The shard may have had some keys of these slots, which went to another shard.
    pub outgoing: Slots,
}

/// The last changes of the slots of a shard, the oldest first. Each holds from its time on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotLog(Vec<Entry>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "StoredEntry", into = "StoredEntry")]
struct Entry {
    time: WallTime,
    slots: ShardSlots,
}

type StoredEntry = (u64, String, String, String);

impl ShardSlots {
    /// The slots of which the shard may have had keys.
    pub fn all(&self) -> Slots {
        self.settled.union(&self.incoming).union(&self.outgoing)
    }

    /// What holds for every moment from this one to a later one.
    fn until(&self, later: &ShardSlots) -> ShardSlots {
        let settled = self.settled.common(&later.settled);
        let incoming = later.all().without(&self.all()).union(&self.incoming).union(&later.incoming);
        ShardSlots { outgoing: self.all().without(&settled).without(&incoming), settled, incoming }
    }
}

impl SlotLog {
    /// Notes the slots that were seen at `time`, and returns whether they are new. They have not changed before `same_at`.
    pub fn note(&mut self, same_at: WallTime, time: WallTime, slots: ShardSlots) -> bool {
        if let Some(last) = self.0.last() {
            if last.slots == slots {
                return false;
            }
            self.push(same_at, last.slots.until(&slots));
        }
        self.push(time, slots);
        true
    }

    /// Keeps what the moments from `time` on need.
    pub fn forget_before(&mut self, time: WallTime) {
        self.0.drain(..self.count_until(time).saturating_sub(1));
    }

    /// What holds for every moment between two times. None if the log begins after both.
    pub fn between(&self, from: WallTime, until: WallTime) -> Option<ShardSlots> {
        let entries = self.0[..self.count_until(until)].iter().skip(self.count_until(from).saturating_sub(1));
        entries.map(|entry| entry.slots.clone()).reduce(|earlier, later| earlier.until(&later))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn count_until(&self, time: WallTime) -> usize {
        self.0.iter().take_while(|entry| entry.time <= time).count()
    }

    fn push(&mut self, time: WallTime, slots: ShardSlots) {
        let time = self.0.pop_if(|last| last.time >= time).map_or(time, |replaced| replaced.time);
        self.0.push(Entry { time, slots });
        // The first entry may stand for the long time before a resharding, so it stays exact.
        if self.0.len() > ENTRIES_MAX {
            let third = self.0.remove(2);
            self.0[1].slots = self.0[1].slots.until(&third.slots);
        }
    }
}

impl TryFrom<StoredEntry> for Entry {
    type Error = ParseIntError;

    fn try_from((time_ms, settled, incoming, outgoing): StoredEntry) -> Result<Entry, ParseIntError> {
        let slots = ShardSlots {
            settled: settled.parse()?,
            incoming: incoming.parse()?,
            outgoing: outgoing.parse()?,
        };
        Ok(Entry { time: WallTime(time_ms.saturating_mul(1_000)), slots })
    }
}

impl From<Entry> for StoredEntry {
    fn from(Entry { time, slots }: Entry) -> StoredEntry {
        (time.0 / 1_000, slots.settled.to_string(), slots.incoming.to_string(), slots.outgoing.to_string())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn second(number: u64) -> WallTime {
        WallTime(number * 1_000_000)
    }

    fn owning(ranges: &str) -> ShardSlots {
        ShardSlots { settled: ranges.parse().unwrap(), ..ShardSlots::default() }
    }

    fn words(log: &SlotLog, from: u64, until: u64) -> Option<String> {
        let ShardSlots { settled, incoming, outgoing } = log.between(second(from), second(until))?;
        Some(format!("{settled} +{incoming} -{outgoing}"))
    }

    #[test]
    fn a_slot_moves_from_the_last_look_before_a_change_to_the_first_one_after_it() {
        let mut log = SlotLog::default();
        let noted = [(0, 10, "0-9"), (10, 20, "0-9"), (20, 30, "1-10")]
            .map(|(same_at, time, ranges)| log.note(second(same_at), second(time), owning(ranges)));
        assert_eq!(noted, [true, false, true]);
        let stored = serde_json::to_string(&log).unwrap();
        assert_eq!(stored, r#"[[10000,"0-9","",""],[20000,"1-9","10","0"],[30000,"1-10","",""]]"#);
        let mut log: SlotLog = serde_json::from_str(&stored).unwrap();
        assert_eq!(words(&log, 9, 9), None);
        let found =
            [(19, 19), (20, 20), (30, 30), (0, 40)].map(|(from, until)| words(&log, from, until).unwrap());
        assert_eq!(found, ["0-9 + -", "1-9 +10 -0", "1-10 + -", "1-9 +10 -0"]);
        log.forget_before(second(25));
        assert_eq!([words(&log, 19, 19), words(&log, 25, 25)], [None, Some("1-9 +10 -0".to_owned())]);
    }

    #[test]
    fn a_long_resharding_keeps_the_log_short_and_calls_no_slot_settled_that_has_left() {
        let mut log = SlotLog::default();
        for step in 0..50 {
            log.note(second(10 * step), second(10 * step + 5), owning(&format!("{step}-99")));
        }
        assert_eq!(log.0.len(), ENTRIES_MAX);
        assert_eq!([words(&log, 9, 9).unwrap(), words(&log, 495, 495).unwrap()], ["0-99 + -", "49-99 + -"]);
        for step in 1..50_u16 {
            let time = second(10 * u64::from(step));
            let slots = log.between(time, time).unwrap();
            assert!(!slots.settled.contains(step - 1) && slots.all().contains(step - 1), "{step}: {slots:?}");
        }
    }
}
