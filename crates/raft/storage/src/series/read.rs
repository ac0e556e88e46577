//! Reads the series of some groups, with as many points as a chart can show.

use super::{SeriesStore, frame};
use crate::StorageError;
use primacy_core::CollectOrdered;
use primacy_core::view::series::{Figure, Point};
use primacy_wire::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The frames that become one point of a group.
struct Bucket {
    number: u64,
    seconds: Range<u64>,
    point: Point,
}

impl SeriesStore {
    /// The series of `groups` within `seconds` since 1970, each with at most `points_max` points. The points divide
    /// the time for which there are frames, so a short history is not coarse because the period is long.
    pub fn read(
        &mut self,
        groups: &BTreeSet<String>,
        seconds: Range<u64>,
        points_max: u64,
    ) -> Result<Vec<v1::GroupSeries>, StorageError> {
        let places: BTreeMap<&str, usize> = groups.iter().map(String::as_str).zip(0..).collect_ordered();
        let mut series: Vec<Vec<Bucket>> = groups.iter().map(|_| vec![]).collect();
        self.with(|frames| {
            let slots: Vec<_> = frames.inventory.overlapping(seconds).map(|(slot, _)| slot).collect();
            let Some((first, last)) = slots.first().zip(slots.last()) else { return Ok(()) };
            let begin = first.range().start;
            let width = (last.range().end - begin).div_ceil(points_max.max(1));
            // Most frames have the groups of the frame before, so their names are looked up once.
            let (mut names, mut columns) = (String::new(), Vec::new());
            for slot in &slots {
                let frame = frames.get(*slot)?;
                if frame.groups != names {
                    names.clone_from(&frame.groups);
                    let all = names.split(' ').enumerate();
                    columns = all.filter_map(|(column, name)| Some((column, *places.get(name)?))).collect();
                }
                let number = (slot.range().start - begin) / width;
                for &(column, place) in &columns {
                    let point = frame::point(&frame, column);
                    add(&mut series[place], Bucket { number, seconds: slot.range(), point });
                }
            }
            Ok(())
        })?;
        let measured = groups.iter().zip(series).filter(|(_, buckets)| !buckets.is_empty());
        let message = |(group, buckets): (&String, Vec<Bucket>)| v1::GroupSeries {
            group: group.clone(),
            points: buckets.iter().map(Bucket::message).collect(),
        };
        Ok(measured.map(message).collect())
    }
}

fn add(buckets: &mut Vec<Bucket>, next: Bucket) {
    match buckets.last_mut().filter(|last| last.number == next.number) {
        Some(last) => {
            last.seconds.end = next.seconds.end;
            last.point.add(next.point);
        }
        None => buckets.push(next),
    }
}

impl Bucket {
    fn message(&self) -> v1::SeriesPoint {
        let figure = |f: Figure| {
            (f.seconds > 0).then(|| v1::SeriesFigure {
                mean: f.mean(),
                max: f.max,
                measured_seconds: f.seconds,
            })
        };
        let [lag_us, round_trip_us, write_bytes_per_second, gate_latency_us] = self.point.0.map(figure);
        let [from_us, to_us] = [self.seconds.start, self.seconds.end].map(|seconds| seconds * 1_000_000);
        v1::SeriesPoint { from_us, to_us, lag_us, round_trip_us, write_bytes_per_second, gate_latency_us }
    }
}
