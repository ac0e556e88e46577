//! Recognises bursts of deletions. Keys that expire or are evicted look the same in the stream, so a burst must stand
//! out from the seconds before it.
//!
//! A burst is a second that deletes at least 100 keys, and ten times as many as usual.

use crate::Found;
use primacy_base::WallTime;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
/// A second begins a burst if it deletes this many keys, and `FACTOR` times as many as usual.
const KEYS_MIN: f64 = 100.0;
const FACTOR: f64 = 10.0;
/// The share of the usual rate that remains after a second.
const MEMORY: f64 = 0.95;

/// The first deletion of each second that has any, and the keys of that second.
#[derive(Default)]
pub(super) struct Deletions(Vec<(Found, u64)>);

#[derive(Default)]
struct Bursts {
    previous: Option<(Found, u64)>,
    usual_keys: f64,
    burst: Option<Burst>,
}

struct Burst {
    first: Found,
    keys: u64,
    keys_a_second_max: u64,
    /// The burst goes on while a second has more keys.
    usual_keys: f64,
}

impl Deletions {
    pub(super) fn count(&mut self, time: WallTime, keys: u64, found: impl FnOnce() -> Found) {
        match self.0.last_mut().filter(|(first, _)| time.since(first.time) < SECOND) {
            Some((_, sum)) => *sum += keys,
            None => self.0.push((found(), keys)),
        }
    }

    pub(super) fn append(&mut self, later: Deletions) {
        for (first, keys) in later.0 {
            self.count(first.time, keys, || first);
        }
    }

    /// `searched_from` is set if earlier seconds were not read. Deletions that go on there then count as usual.
    pub(super) fn bursts(&self, searched_from: Option<WallTime>) -> Vec<Found> {
        let goes_on = |(first, _): &&(Found, u64)| {
            searched_from.is_some_and(|from| first.time.since(from) < 2 * SECOND)
        };
        let usual_keys = self.0.iter().take_while(goes_on).map(|(_, keys)| *keys).max().unwrap_or(0) as f64;
        let mut bursts = Bursts { usual_keys, ..Bursts::default() };
        let ended: Vec<_> =
            self.0.iter().filter_map(|(first, keys)| bursts.end_second(first.clone(), *keys)).collect();
        ended.into_iter().chain(bursts.burst.map(Burst::found)).collect()
    }
}

impl Bursts {
    /// Returns a burst that has ended.
    fn end_second(&mut self, first: Found, keys: u64) -> Option<Found> {
        let previous = self.previous.replace((first.clone(), keys));
        let passed = previous.as_ref().map_or(SECOND, |(previous, _)| first.time.since(previous.time));
        let adjacent = previous.filter(|_| passed < 2 * SECOND);
        let (rate, usual_keys) = (keys as f64, self.usual_keys * MEMORY.powf(passed.as_secs_f64()));
        self.usual_keys = usual_keys + rate * (1.0 - MEMORY);
        if let Some(burst) = self.burst.as_mut().filter(|_| adjacent.is_some())
            && rate > (2.0 * burst.usual_keys).max(KEYS_MIN / FACTOR)
            && rate < FACTOR * burst.keys_a_second_max as f64
        {
            burst.keys += keys;
            burst.keys_a_second_max = burst.keys_a_second_max.max(keys);
            return None;
        }
        let ended = self.burst.take().map(Burst::found);
        if rate >= KEYS_MIN.max(FACTOR * usual_keys) {
            // The burst may have begun in the second before, with too few deletions to stand out.
            let (first, earlier_keys) = adjacent.unwrap_or((first, 0));
            self.burst =
                Some(Burst { first, keys: earlier_keys + keys, keys_a_second_max: keys, usual_keys });
        }
        ended
    }
}

impl Burst {
    fn found(self) -> Found {
        Found { deleted_keys: Some(self.keys), ..self.first }
    }
}
