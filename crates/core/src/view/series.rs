//! The lag, the round trip and the write rate of each group over time.
//!
//! The problem: years of measurements must fit into a bounded space, and each node must have them although only the
//! leader measures. The idea: time is cut into frames, each with one [`Point`] for every group. Old frames are joined
//! into longer ones. All nodes cut at the same times, so their [`Inventory`] tells which frames one lacks.
//!
//! No decision may depend on a series: it is not in the log, and may be lost.

use std::collections::BTreeMap;
use std::ops::Range;

const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;

/// The length of a new frame.
pub const STEP_SECONDS: u64 = 10;

/// The lengths of frames, each with the age up to which it is kept, in seconds. Each length divides the next.
const TIERS: [(u64, u64); 5] =
    [(STEP_SECONDS, HOUR), (300, DAY), (HOUR, 7 * DAY), (6 * HOUR, 92 * DAY), (2 * DAY, 1_100 * DAY)];

/// One quantity over a stretch of time.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Figure {
    /// How long the quantity was measured; 0 if it was not.
    pub seconds: u64,
    /// The highest measurement of the quantity.
    pub max: u64,
    /// The integral of the quantity over `seconds`.
    sum: f64,
}

impl Figure {
    /// A quantity that was measured for `seconds`.
    pub fn new(seconds: u64, mean: u64, max: u64) -> Figure {
        Figure { seconds, max, sum: mean as f64 * seconds as f64 }
    }

    /// 0 if it was not measured.
    pub fn mean(self) -> u64 {
        (self.sum / self.seconds.max(1) as f64).round() as u64
    }

    /// Takes in another stretch of time.
    pub fn add(&mut self, other: Figure) {
        self.seconds = self.seconds.saturating_add(other.seconds);
        self.max = self.max.max(other.max);
        self.sum += other.sum;
    }
}

/// The lag in microseconds, the round trip in microseconds, the write rate in bytes a second, and the gate
/// latency in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Point(pub [Figure; 4]);

impl Point {
    /// Takes in another stretch of time.
    pub fn add(&mut self, other: Point) {
        self.0.iter_mut().zip(other.0).for_each(|(figure, other)| figure.add(other));
    }

    /// The measurements of a new frame as its point. An idle group is measured less often, and must weigh the same.
    pub fn weighted_as_whole_step(self) -> Point {
        Point(self.0.map(|f| if f.seconds == 0 { f } else { Figure::new(STEP_SECONDS, f.mean(), f.max) }))
    }
}

/// The time of a frame, in seconds since 1970. Two slots are apart, or one contains the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot {
    from: u64,
    seconds: u64,
}

impl Slot {
    /// None unless a frame can have this time.
    pub fn new(from: u64, seconds: u64) -> Option<Slot> {
        let is_valid = TIERS.iter().any(|(length, _)| *length == seconds) && from.is_multiple_of(seconds);
        (is_valid && from < u64::from(u32::MAX) * 1_000).then_some(Slot { from, seconds })
    }

    /// The slot of the new frame that has the time `at`.
    pub fn step_at(at: u64) -> Slot {
        Slot::around(at, STEP_SECONDS)
    }

    /// The time that the slot covers, in seconds since 1970.
    pub fn range(self) -> Range<u64> {
        self.from..self.from + self.seconds
    }

    /// The length of the slot.
    pub fn seconds(self) -> u64 {
        self.seconds
    }

    /// The slot into which this one belongs at `now`; none if it is too old to keep.
    pub fn thinned(self, now: u64) -> Option<Slot> {
        let mut slot = self;
        for pair in TIERS.windows(2).filter(|pair| pair[0].0 >= self.seconds) {
            let longer = Slot::around(self.from, pair[1].0);
            if now.saturating_sub(longer.range().end) < pair[0].1 {
                return Some(slot);
            }
            slot = longer;
        }
        (now.saturating_sub(slot.range().end) < TIERS[TIERS.len() - 1].1).then_some(slot)
    }

    fn around(at: u64, seconds: u64) -> Slot {
        Slot { from: at - at % seconds, seconds }
    }
}

/// The frames of a node, each with the seconds in which a leader has measured. No two overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory(pub BTreeMap<Slot, u64>);

impl Inventory {
    /// The frames that overlap `time`, the oldest first.
    pub fn overlapping(&self, time: Range<u64>) -> impl Iterator<Item = (Slot, u64)> {
        let begin = Slot { from: time.start, seconds: 0 };
        let frames = self.0.range(..begin).next_back().into_iter().chain(self.0.range(begin..));
        frames
            .map(|(slot, measured)| (*slot, *measured))
            .take_while(move |(slot, _)| slot.from < time.end)
            .filter(move |(slot, _)| slot.range().end > time.start)
    }

    /// Whether another node's frame knows more than the frames here that it would replace.
    pub fn lacks(&self, slot: Slot, measured_seconds: u64) -> bool {
        let held = || self.overlapping(slot.range());
        held().all(|(held, _)| held.seconds <= slot.seconds)
            && held().map(|(_, seconds)| seconds).fold(0, u64::saturating_add) < measured_seconds
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use std::collections::BTreeSet;

    const NOW: u64 = 1_835_222_400 + 12_340;

    #[test]
    fn frames_get_longer_with_age_and_any_history_takes_fewer_than_2000() {
        let length = |age| Slot::step_at(NOW - age).thinned(NOW).map(Slot::seconds);
        assert_eq!(
            [HOUR, 2 * HOUR, DAY, 3 * DAY, 90 * DAY, 1_095 * DAY, 1_103 * DAY].map(length),
            [Some(10), Some(300), Some(300), Some(HOUR), Some(6 * HOUR), Some(2 * DAY), None]
        );
        let ages = (0..2 * DAY).step_by(10).chain((2 * DAY..1_200 * DAY).step_by(HOUR as usize));
        let slots: BTreeSet<_> = ages.filter_map(|age| Slot::step_at(NOW - age).thinned(NOW)).collect();
        assert!(slots.len() < 2_000, "{}", slots.len());
        assert!(slots.iter().zip(slots.iter().skip(1)).all(|(a, b)| a.range().end == b.from));
    }

    #[test]
    fn a_frame_replaces_only_frames_that_know_less() {
        let slot = |from, seconds| Slot::new(from, seconds).unwrap();
        let held = Inventory([(slot(0, 300), 100), (slot(300, 10), 10), (slot(320, 10), 10)].into());
        let offers =
            [(0, 300, 100), (0, 300, 110), (290, 10, 10), (310, 10, 10), (300, 300, 20), (300, 300, 30)];
        assert_eq!(
            offers.map(|(from, seconds, measured)| held.lacks(slot(from, seconds), measured)),
            [false, true, false, true, false, true]
        );
        assert_eq!([Slot::new(5, 10), Slot::new(0, 0), Slot::new(0, 20)], [None; 3]);
    }

    #[test]
    fn a_step_with_few_measurements_weighs_as_much_as_one_with_many() {
        let step = |times, value| {
            let mut point = Point::default();
            (0..times).for_each(|_| point.add(Point([Figure::new(1, value, value); 4])));
            point.weighted_as_whole_step()
        };
        let mut both = step(10, 1_000);
        both.add(step(2, 0));
        both.add(step(0, 0));
        assert_eq!((both.0[0].seconds, both.0[0].mean(), both.0[0].max), (20, 500, 1_000));
    }
}
