//! The way from a base to a position.
//!
//! A replication id and an offset name one state of the data, whichever node recorded it. So a span continues any other that
//! holds its start. Offsets alone never join two spans: the backup may be ahead of a new primary.

use crate::catalogue::Span;
use crate::{Base, Catalogue, Error, Point, Result};
use primacy_base::{Position, WallTime};
use std::ops::Range;

/// What a restore reads.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Where the restore begins.
    pub base: Base,
    /// Where the restore ends.
    pub point: Point,
    pub(crate) legs: Vec<(Span, Range<u64>)>,
}

pub(crate) struct Routes<'a> {
    spans: &'a [Span],
    bases: &'a [Base],
    /// The origin of each span; none for a span that cannot be restored.
    origins: Vec<Option<Origin<'a>>>,
}

#[derive(Clone, Copy)]
enum Origin<'a> {
    /// The span can be restored from its first base on.
    Base(&'a Base),
    /// The span continues the span with this index.
    Parent(usize),
}

pub(crate) struct Route<'a> {
    pub(crate) base: &'a Base,
    /// The indexes of spans and the offsets in them, from the goal back to the base.
    pub(crate) legs: Vec<(usize, Range<u64>)>,
}

impl Plan {
    /// The length of the stream between the base and the point.
    pub fn stream_bytes(&self) -> u64 {
        self.point.position.offset_bytes - self.base.position.offset_bytes
    }
}

impl Catalogue {
    /// The newest base before a point, and the stream from there.
    pub fn plan(&self, point: &Point) -> Result<Plan> {
        self.plan_from(&self.bases, point.clone()).ok_or_else(|| self.unreachable(point.time))
    }

    /// The newest base that can also be reached from an earlier one, and the plan for that.
    pub fn proof(&self) -> Option<(Plan, Base)> {
        let mut newest_first = self.bases.iter().enumerate().rev();
        newest_first
            .find_map(|(at, base)| Some((self.plan_from(&self.bases[..at], base.point())?, base.clone())))
    }

    /// The base with which a restore to that position would begin.
    pub fn base_for(&self, position: &Position) -> Option<&Base> {
        Routes::new(&self.spans, &self.bases).to(position).map(|route| route.base)
    }

    /// The stream from one point to a later one, as if the first were a base.
    pub(crate) fn plan_between(&self, from: &Point, to: &Point) -> Result<Plan> {
        let unreachable = Error::Unreachable { wanted: to.time, before: None, after: None };
        self.plan_after(&self.plan(from)?.base, from, to).ok_or(unreachable)
    }

    /// The same without a way to `from`. The plan has `base`, moved to that point.
    pub(crate) fn plan_after(&self, base: &Base, from: &Point, to: &Point) -> Option<Plan> {
        let Position { replid, offset_bytes } = &from.position;
        let shares = |fork: &Position| fork.replid == *replid && *offset_bytes <= fork.offset_bytes;
        let chains =
            self.spans.iter().map(Span::chain).filter(|chain| chain.fork.as_ref().is_some_and(shares));
        let positions = chains.map(|chain| chain.position(*offset_bytes)).chain([from.position.clone()]);
        let starts: Vec<_> =
            positions.map(|position| Base { position, time: from.time, ..base.clone() }).collect();
        self.plan_from(&starts, to.clone())
    }

    fn plan_from(&self, bases: &[Base], point: Point) -> Option<Plan> {
        let route = Routes::new(&self.spans, bases).to(&point.position)?;
        let legs = route.legs.into_iter().rev().filter(|(_, offsets)| !offsets.is_empty());
        let legs = legs.map(|(index, offsets)| (self.spans[index].clone(), offsets)).collect();
        Some(Plan { base: route.base.clone(), point, legs })
    }
}

impl<'a> Routes<'a> {
    pub(crate) fn new(spans: &'a [Span], bases: &'a [Base]) -> Routes<'a> {
        let first_base = |span: &Span| {
            bases
                .iter()
                .filter(|base| span.holds(&base.position))
                .min_by_key(|base| base.position.offset_bytes)
        };
        let origins = spans.iter().map(|span| first_base(span).map(Origin::Base)).collect();
        let mut routes = Routes { spans, bases, origins };
        // One pass finds all, unless clocks or two recorders have put a span before its parent.
        while (0..spans.len()).filter(|index| routes.find_parent(*index)).count() > 0 {}
        routes
    }

    fn find_parent(&mut self, index: usize) -> bool {
        if self.parent(index).is_some() {
            return false;
        }
        let (chain, start) = (self.spans[index].chain(), self.spans[index].first().start);
        let shared = chain.fork.clone().filter(|fork| start <= fork.offset_bytes);
        let starts =
            [Some(chain.position(start)), shared.map(|fork| Position { offset_bytes: start, ..fork })];
        let parent = (0..index).rev().chain(index + 1..self.spans.len()).find(|other| {
            starts.iter().flatten().any(|start| self.reaches(*other, start)) && !self.descends(*other, index)
        });
        self.origins[index] = parent.map(Origin::Parent).or(self.origins[index]);
        parent.is_some()
    }

    fn descends(&self, mut index: usize, ancestor: usize) -> bool {
        while self.origins[ancestor].is_some()
            && let Some(Origin::Parent(parent)) = self.origins[index]
        {
            index = parent;
        }
        index == ancestor
    }

    pub(crate) fn parent(&self, index: usize) -> Option<&'a Span> {
        match self.origins[index]? {
            Origin::Base(_) => None,
            Origin::Parent(parent) => Some(&self.spans[parent]),
        }
    }

    /// The first offset of a span that can be restored.
    pub(crate) fn first_offset(&self, index: usize) -> Option<u64> {
        Some(match self.origins[index]? {
            Origin::Base(base) => base.position.offset_bytes,
            Origin::Parent(_) => self.spans[index].first().start,
        })
    }

    /// The first moment of a span that can be restored.
    pub(crate) fn restorable_from(&self, index: usize) -> Option<WallTime> {
        Some(match self.origins[index]? {
            Origin::Base(base) => base.time,
            Origin::Parent(_) => self.spans[index].first().from,
        })
    }

    fn reaches(&self, index: usize, position: &Position) -> bool {
        self.spans[index].holds(position)
            && self.first_offset(index).is_some_and(|first| first <= position.offset_bytes)
    }

    /// The route with the least stream.
    pub(crate) fn to(&self, goal: &Position) -> Option<Route<'a>> {
        let spans = (0..self.spans.len()).filter(|index| self.reaches(*index, goal));
        let alone =
            self.bases.iter().rfind(|base| base.position == *goal).map(|base| Route { base, legs: vec![] });
        let routes =
            alone.into_iter().chain(spans.filter_map(|index| self.through(index, goal.offset_bytes)));
        routes.max_by_key(|route| route.base.position.offset_bytes)
    }

    /// The route to an offset of one span.
    pub(crate) fn through(&self, mut index: usize, mut goal: u64) -> Option<Route<'a>> {
        let mut legs = Vec::new();
        loop {
            let span = &self.spans[index];
            let before = self
                .bases
                .iter()
                .filter(|base| base.position.offset_bytes <= goal && span.holds(&base.position));
            if let Some(base) = before.max_by_key(|base| base.position.offset_bytes) {
                legs.push((index, base.position.offset_bytes..goal));
                return Some(Route { base, legs });
            }
            let Origin::Parent(parent) = self.origins[index]? else { return None };
            legs.push((index, span.first().start..goal));
            (index, goal) = (parent, span.first().start);
        }
    }
}
