//! What a store holds, by the names of its objects.
//!
//! A week of a busy group has 600,000 segments. So the catalogue keeps only spans, and one segment of each folder. A
//! restore lists only the folders since its base.

use crate::backup::LISTINGS_MAX;
use crate::family::Names;
use crate::routes::Routes;
use crate::{Backup, Base, Chain, Error, Fault, Result, Segment};
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use primacy_base::{Epoch, GroupName, Position, WallTime};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The step between two moments.
const MILLISECOND: Duration = Duration::from_millis(1);
/// A chain that ends this long before the newest one has no recorder: even an idle one stores more often.
pub(crate) const ENDED_AFTER: Duration = Duration::from_mins(10);

/// The bases and the stream of one group.
#[derive(Clone, Debug)]
pub struct Catalogue {
    pub(crate) group: GroupName,
    /// Ordered by their chain, then by their numbers.
    pub(crate) spans: Vec<Span>,
    pub(crate) bases: Vec<Base>,
    /// Each with the name of a part that it lacks.
    pub(crate) broken_bases: Vec<(Base, String)>,
    /// The objects and chains that count as missing.
    damaged: BTreeSet<String>,
    /// The base before which the stream is not listed. None if all is listed.
    floor: Option<Base>,
    /// The bases before that one, by their names alone.
    pub(crate) earlier_bases: Vec<Base>,
}

/// Every moment from `from` to `until` can be restored. A gap lies between two windows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Window {
    /// The first moment.
    pub from: WallTime,
    /// The last moment.
    pub until: WallTime,
}

/// What was recorded under one replication id. Each promotion begins a branch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Branch {
    /// The replication id of the branch and its last stored offset.
    pub end: Position,
    /// The epoch in which the recording of the branch began.
    pub epoch: Epoch,
    /// When the first byte of the branch arrived.
    pub from: WallTime,
    /// When the last byte of the branch arrived.
    pub until: WallTime,
    /// Where the branch leaves an earlier branch of the backup.
    pub fork: Option<Position>,
    /// How much of its end the next primary did not have.
    pub abandoned_bytes: u64,
    /// Whether a later branch is known to continue it.
    pub is_continued: bool,
}

/// Consecutive segments of a chain. A missing segment divides a chain into two spans.
#[derive(Clone, Debug)]
pub(crate) struct Span {
    /// The first segment of the span in each folder.
    pub(crate) firsts: Vec<Segment>,
    pub(crate) last: Segment,
    pub(crate) stored_bytes: u64,
}

impl Backup {
    /// Lists the store.
    pub fn catalogue(&self) -> BoxFuture<'_, Result<Catalogue>> {
        self.catalogue_without(&[])
    }

    /// Lists the store as if the objects and chains with these names were missing.
    pub fn catalogue_without<'a>(&'a self, damaged: &'a [String]) -> BoxFuture<'a, Result<Catalogue>> {
        Box::pin(async move {
            let mut catalogue =
                Catalogue { damaged: damaged.iter().cloned().collect(), ..Catalogue::new(self.group()) };
            self.refresh(&mut catalogue).await.map(|()| catalogue)
        })
    }

    /// Lists what the moments from `time` on need. The number of requests does not grow with what is older.
    pub fn catalogue_since(&self, time: WallTime) -> BoxFuture<'_, Result<Catalogue>> {
        Box::pin(async move {
            let names = self.own_names().await?;
            let mut earlier_bases: Vec<_> =
                names.bases.iter().filter(|base| base.time <= time).cloned().collect();
            earlier_bases.sort_by_key(Base::id);
            let floor = earlier_bases.pop().filter(|_| !earlier_bases.is_empty());
            let mut catalogue = Catalogue { floor, earlier_bases, ..Catalogue::new(self.group()) };
            self.add_names(&mut catalogue, names).await?;
            if catalogue.may_need_earlier_base() { self.catalogue().await } else { Ok(catalogue) }
        })
    }

    /// Adds what was stored since the last listing. The number of requests does not grow with the age of the backup.
    pub fn refresh<'a>(&'a self, catalogue: &'a mut Catalogue) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.add_names(catalogue, self.own_names().await?).await })
    }

    async fn add_names(
        &self,
        catalogue: &mut Catalogue,
        Names { mut bases, mut chains, .. }: Names,
    ) -> Result<()> {
        bases.retain(|base| catalogue.floor.as_ref().is_none_or(|floor| base.id() >= floor.id()));
        chains.retain(|chain| !catalogue.damaged.contains(&chain.name()));
        self.add_bases(catalogue, bases).await?;
        let chains = catalogue.growing(chains);
        let listed: Vec<_> = chains.iter().map(|(chain, _)| self.folders(chain)).collect();
        let listed: Vec<_> = stream::iter(listed).buffered(LISTINGS_MAX).try_collect().await?;
        let (mut folders, mut ends) = (Vec::new(), Vec::new());
        for ((chain, first), all) in chains.into_iter().zip(listed) {
            match catalogue.floor.clone().filter(|_| first.is_none()) {
                Some(floor) => ends.push(self.segments_since(chain, all, floor)),
                None => folders.extend(all.range(first.unwrap_or(0)..).map(|index| (chain.clone(), *index))),
            }
        }
        let mut listings =
            stream::iter(ends).buffered(LISTINGS_MAX).chain(self.listings(folders).buffered(LISTINGS_MAX));
        while let Some(segments) = listings.try_next().await? {
            for segment in segments {
                if catalogue.damaged.is_empty() || !catalogue.damaged.contains(&segment.name()) {
                    catalogue.add_segment(segment);
                }
            }
        }
        Ok(())
    }

    /// The segments in the last folders of a chain, back to the folder that begins before `floor`.
    async fn segments_since(
        &self,
        chain: Arc<Chain>,
        folders: BTreeSet<u64>,
        floor: Base,
    ) -> Result<Vec<Segment>> {
        let is_before = |first: &Segment| {
            first.from < floor.time
                && (chain.replid != floor.position.replid || first.start <= floor.position.offset_bytes)
        };
        let mut listed: Vec<Vec<Segment>> = Vec::new();
        for index in folders.into_iter().rev() {
            if listed.last().and_then(|segments| segments.first()).is_some_and(is_before) {
                break;
            }
            listed.push(self.clone().segments(chain.clone(), index).await?);
        }
        Ok(listed.into_iter().rev().flatten().collect())
    }

    /// The names of this backup's family.
    pub(crate) async fn own_names(&self) -> Result<Names> {
        let mut names = self.names().await?;
        if let Some(family) = self.family_key().map(|key| names.family_of(key)) {
            names.chains.retain(|chain| family.contains(&chain.replid));
            names.bases.retain(|base| family.contains(&base.position.replid));
            names.claims.retain(|claim| family.contains(&claim.replid));
        }
        Ok(names)
    }

    async fn add_bases(&self, catalogue: &mut Catalogue, bases: Vec<Base>) -> Result<()> {
        let known: BTreeSet<_> = catalogue.all_bases().map(Base::name).collect();
        let new: Vec<_> = bases
            .into_iter()
            .filter(|base| !known.contains(&base.name()))
            .map(|base| self.with_missing_part(base, &catalogue.damaged))
            .collect();
        let new: Vec<_> = stream::iter(new).buffered(LISTINGS_MAX).try_collect().await?;
        for (base, missing) in new {
            match missing {
                Some(name) => catalogue.broken_bases.push((base, name)),
                None => catalogue.add_base(base),
            }
        }
        Ok(())
    }

    pub(crate) fn listings(
        &self,
        folders: Vec<(Arc<Chain>, u64)>,
    ) -> stream::BoxStream<'static, impl Future<Output = Result<Vec<Segment>>> + Send + use<>> {
        let backup = self.clone();
        stream::iter(folders).map(move |(chain, index)| backup.clone().segments(chain, index)).boxed()
    }

    async fn with_missing_part(
        &self,
        mut base: Base,
        damaged: &BTreeSet<String>,
    ) -> Result<(Base, Option<String>)> {
        let folder = base.id().parts_folder();
        let mut names = BTreeSet::from([base.name()]);
        for entry in self.objects().list(&folder).await? {
            base.stored_bytes += entry.bytes;
            names.insert(format!("{folder}{}", entry.name));
        }
        let mut needed = (0..base.parts).map(|number| base.part(number)).chain([base.name()]);
        let missing = needed.find(|name| !names.contains(name) || damaged.contains(name));
        Ok((base, missing))
    }
}

impl Catalogue {
    fn new(group: &GroupName) -> Catalogue {
        let (spans, bases, broken_bases, damaged, earlier_bases) = Default::default();
        Catalogue { group: group.clone(), spans, bases, broken_bases, damaged, floor: None, earlier_bases }
    }

    /// The moments that can be restored, the oldest first.
    pub fn windows(&self) -> Vec<Window> {
        let routes = Routes::new(&self.spans, &self.bases);
        let of_spans = (0..self.spans.len()).filter_map(|index| {
            let span = &self.spans[index];
            let replaced = self.replaced_at(&span.chain().replid).map(|at| at.before(MILLISECOND));
            let until = replaced.unwrap_or(span.last.until).min(span.last.until);
            let from = routes.restorable_from(index)?;
            let from = routes.parent(index).map_or(from, |parent| parent.last.until.min(from));
            // A span before a damaged segment may continue the one after it, if both begin at one offset.
            let is_before_parent = routes.parent(index).is_some_and(|parent| parent.first().from > until);
            (from <= until && !is_before_parent).then_some(Window { from, until })
        });
        let of_bases = self.bases.iter().filter(|base| self.leads_at(&base.position.replid, base.time));
        let of_bases = of_bases.map(|base| Window { from: base.time, until: base.time });
        let mut windows: Vec<Window> = of_spans.chain(of_bases).collect();
        windows.sort();
        windows.dedup_by(|next, kept| {
            let joins = next.from <= kept.until.after(MILLISECOND);
            if joins {
                kept.until = kept.until.max(next.until);
            }
            joins
        });
        windows
    }

    /// The branches, the oldest first.
    pub fn branches(&self) -> Vec<Branch> {
        let mut branches: Vec<Branch> = Vec::new();
        for span in &self.spans {
            let (chain, Segment { end, until, .. }) = (span.chain(), &span.last);
            if let Some(known) = branches.iter_mut().rfind(|known| known.end.replid == chain.replid) {
                known.end.offset_bytes = known.end.offset_bytes.max(*end);
                known.until = known.until.max(*until);
            } else {
                let (end, from, fork) = (chain.position(*end), span.first().from, chain.fork.clone());
                branches.push(Branch {
                    end,
                    epoch: chain.epoch,
                    from,
                    until: *until,
                    fork,
                    abandoned_bytes: 0,
                    is_continued: self.replaced_at(&chain.replid).is_some(),
                });
            }
        }
        for branch in &mut branches {
            branch.fork.take_if(|fork| self.spans.iter().all(|span| span.chain().replid != fork.replid));
            branch.abandoned_bytes =
                branch.end.offset_bytes.saturating_sub(self.kept_until(&branch.end.replid));
        }
        branches
    }

    /// The bases that have all their parts, the oldest first.
    pub fn bases(&self) -> &[Base] {
        &self.bases
    }

    /// The size of the bases and segments in the store.
    pub fn stored_bytes(&self) -> u64 {
        self.spans
            .iter()
            .map(|span| span.stored_bytes)
            .chain(self.bases.iter().map(|base| base.stored_bytes))
            .sum()
    }

    /// The objects that the names of others prove to be missing; of several in a row, the first.
    pub fn missing(&self) -> Vec<Error> {
        let holes = self.spans.windows(2).filter(|pair| pair[0].chain() == pair[1].chain());
        let segments =
            holes.map(|pair| (pair[0].chain().pattern(pair[0].last.number + 1), pair[0].last.until));
        let parts = self.broken_bases.iter().map(|(base, name)| (name.clone(), base.time));
        segments
            .chain(parts)
            .map(|(name, time)| Fault::Missing.of(name).reaching(self.last_up_to(time)))
            .collect()
    }

    /// Adds a segment that was just stored, unless it is known. Those of a chain must come in their order.
    pub fn add_segment(&mut self, segment: Segment) {
        let at = self.spans.partition_point(|span| span.chain().id <= segment.chain.id);
        let mut same_id =
            self.spans[..at].iter_mut().rev().take_while(|span| span.chain().id == segment.chain.id);
        match same_id.find(|span| span.last.chain == segment.chain) {
            Some(span) if segment.number <= span.last.number => {}
            Some(span) if segment.number == span.last.number + 1 => {
                if segment.folder_index() != span.last.folder_index() {
                    span.firsts.push(segment.clone());
                }
                span.stored_bytes += segment.stored_bytes;
                span.last = segment;
            }
            _ => {
                let span =
                    Span { firsts: vec![segment.clone()], stored_bytes: segment.stored_bytes, last: segment };
                self.spans.insert(at, span);
            }
        }
    }

    /// Adds a base that was just stored, unless it is known.
    pub fn add_base(&mut self, base: Base) {
        let at = self.bases.partition_point(|known| known.id() < base.id());
        if self.bases.get(at).is_none_or(|known| known.name() != base.name()) {
            self.bases.insert(at, base);
        }
    }

    /// Whole and broken ones.
    pub(crate) fn all_bases(&self) -> impl Iterator<Item = &Base> {
        self.bases.iter().chain(self.broken_bases.iter().map(|(base, _)| base))
    }

    /// Whether it has the base for the moments from `time` on.
    pub(crate) fn reaches_back_to(&self, time: WallTime) -> bool {
        self.floor.as_ref().is_none_or(|floor| floor.time <= time)
    }

    /// The time after which every segment is listed.
    pub(crate) fn listed_from(&self) -> WallTime {
        let Some(floor) = &self.floor else { return WallTime::default() };
        let cut =
            self.spans.iter().map(Span::first).filter(|first| first.number > 0 && first.from < floor.time);
        cut.map(|first| first.from).max().unwrap_or_default()
    }

    /// The time for a listing with twice as many bases.
    pub(crate) fn further_back(&self) -> WallTime {
        let earlier = self.earlier_bases.iter().rev().filter(|base| !self.reaches_back_to(base.time));
        earlier.map(|base| base.time).nth(self.bases.len().saturating_sub(1)).unwrap_or_default()
    }

    /// Whether a moment after the floor cannot be restored from what is listed.
    fn may_need_earlier_base(&self) -> bool {
        let Some(floor) = &self.floor else { return false };
        let routes = Routes::new(&self.spans, &self.bases);
        let mut later = self.spans.iter().enumerate().filter(|(_, span)| span.last.until > floor.time);
        !self.broken_bases.is_empty()
            || later.any(|(index, span)| {
                routes.restorable_from(index).is_none_or(|from| from > span.first().from.max(floor.time))
            })
    }

    /// The chains that may have unknown segments. A known chain comes with the first folder that may hold one.
    fn growing(&self, chains: Vec<Arc<Chain>>) -> Vec<(Arc<Chain>, Option<u64>)> {
        let newest = self.spans.iter().map(|span| span.last.until).max().unwrap_or_default();
        // After a clock was set back, the present chain is not the newest.
        let furthest = self.spans.iter().map(|span| span.last.end).max();
        let with_folder = |chain: Arc<Chain>| match self.spans.iter().rfind(|span| span.last.chain == chain) {
            None => Some((chain, None)),
            Some(Span { last, .. }) => (newest.since(last.until) < ENDED_AFTER || Some(last.end) == furthest)
                .then_some((chain, Some(last.folder_index()))),
        };
        chains.into_iter().filter_map(with_folder).collect()
    }

    /// The last restorable moment that is not after `time`.
    pub(crate) fn last_up_to(&self, time: WallTime) -> Option<WallTime> {
        self.windows().iter().rfind(|window| window.from <= time).map(|window| window.until.min(time))
    }

    pub(crate) fn leads_at(&self, replid: &str, time: WallTime) -> bool {
        self.replaced_at(replid).is_none_or(|replaced| time < replaced)
    }

    /// When the recording of a later primary began.
    pub(crate) fn replaced_at(&self, replid: &str) -> Option<WallTime> {
        self.forks_of(replid).next().map(|(time, _)| time)
    }

    /// The last offset of a branch that the next primary had.
    pub(crate) fn kept_until(&self, replid: &str) -> u64 {
        self.forks_of(replid).last().map_or(u64::MAX, |(_, offset_bytes)| offset_bytes)
    }

    fn forks_of(&self, replid: &str) -> impl Iterator<Item = (WallTime, u64)> {
        self.spans.iter().filter_map(move |span| {
            let fork = span.chain().fork.as_ref().filter(|fork| fork.replid == replid)?;
            Some((span.chain().id.time, fork.offset_bytes))
        })
    }
}

impl Span {
    pub(crate) fn chain(&self) -> &Chain {
        &self.last.chain
    }

    pub(crate) fn first(&self) -> &Segment {
        &self.firsts[0]
    }

    pub(crate) fn holds(&self, position: &Position) -> bool {
        (self.first().start..=self.last.end).contains(&position.offset_bytes)
            && self.chain().replid == position.replid
    }
}
