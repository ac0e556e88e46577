//! Searches the stream for the moment at which something went wrong. It shows names of commands and keys, never values.

mod bursts;
mod newest;
mod subject;

pub use subject::{EMPTY_DUMP_BYTES, Subject};

use crate::catalogue::Span;
use crate::format::content::Content;
use crate::{Backup, Catalogue, Command, Commands, Error, Fault, Malformed, Point, Result, Segment, Visitor};
use bursts::Deletions;
use futures::future::{BoxFuture, ready};
use futures::{StreamExt, TryStreamExt};
use primacy_base::WallTime;
use std::collections::VecDeque;
use std::ops::{Range, RangeInclusive};

/// With a wrong key every segment is unreadable, and the search gives up.
const UNREADABLE_MAX: usize = 100;

/// What to look for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Search {
    /// The commands.
    pub subject: Subject,
    /// The earliest time of a match.
    pub since: Option<WallTime>,
    /// The latest time of a match.
    pub until: Option<WallTime>,
    /// How many matches are kept.
    pub limit: usize,
}

/// The result of a search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Matches {
    /// The newest matches, the oldest of them first.
    pub found: Vec<Found>,
    /// The number of earlier matches in the time that was searched.
    pub omitted: u64,
    /// Set if the search has stopped early. It has not read the commands up to this time.
    pub searched_from: Option<WallTime>,
    /// Segments that could not be searched, and may have further matches.
    pub unreadable: Vec<Error>,
}

/// A command, or a burst of deletions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// When the command arrived. For a burst, when its first deletion arrived.
    pub time: WallTime,
    /// The name of the command with its key or subcommand, in printable characters.
    pub command: String,
    /// The selected database, if it is known.
    pub database: Option<u32>,
    /// For a burst, the number of keys that its commands name.
    pub deleted_keys: Option<u64>,
    /// The state before it, and before its transaction.
    pub before: Point,
    /// Whether a failover lost it.
    pub is_abandoned: bool,
}

impl Backup {
    /// Searches all branches. A command that two recorders have stored is found once.
    pub fn find<'a>(
        &'a self,
        catalogue: &'a Catalogue,
        search: &'a Search,
    ) -> BoxFuture<'a, Result<Matches>> {
        Box::pin(async move {
            let (mut results, until) = (Results::new(search)?, search.until.unwrap_or(WallTime(u64::MAX)));
            self.scan(catalogue, &search.subject, search.since.unwrap_or_default()..=until, &mut results)
                .await?;
            let mut matches = results.matches(None);
            self.add_databases(catalogue, &mut matches.found).await;
            Ok(matches)
        })
    }

    async fn scan(
        &self,
        catalogue: &Catalogue,
        subject: &Subject,
        times: RangeInclusive<WallTime>,
        results: &mut Results,
    ) -> Result<()> {
        let (since, until) = times.into_inner();
        for (index, span) in catalogue.spans.iter().enumerate() {
            let earlier = &catalogue.spans[..index];
            if let Some(before) = earlier.last().filter(|before| before.chain() == span.chain())
                && before.last.until <= until
                && since <= span.first().from
            {
                results.add_unreadable(Fault::Missing.of(span.chain().pattern(before.last.number + 1)))?;
            }
            if span.last.until < since || span.first().from > until {
                continue;
            }
            let mut scan = Scan::new(catalogue, index, subject, since..=until, results);
            // A large transaction begins in segments that are dated before its arrival.
            let first = self.walk(span, move |segment| segment.until >= since).try_next().await?;
            let from = first.map_or(since, |first| first.from);
            let segments = self.walk(span, move |segment| segment.from >= from);
            let mut reader =
                self.reader(segments.try_take_while(move |next| ready(Ok(next.from < until))).boxed());
            let mut commands = None;
            while let Some((segment, content)) = reader.next().await? {
                // A transaction that goes on in later segments has the time at which its end arrived.
                if segment.end
                    < segment.start + content.as_ref().map_or(0, |content| content.payload.len() as u64)
                    && scan.transaction_time <= segment.until
                {
                    scan.transaction_time =
                        self.time_after(span, segment.end).await?.unwrap_or(segment.until);
                }
                let read = content.and_then(|content| {
                    scan.segment(&segment, &content, commands.take())
                        .map_err(|_| Fault::Damaged.of(segment.name()))
                });
                match read {
                    Ok(next) => commands = next,
                    Err(error) => scan.results.add_unreadable(error)?,
                }
            }
        }
        Ok(())
    }

    /// The time of the first mark behind an offset, if it can be read.
    async fn time_after(&self, span: &Span, offset_bytes: u64) -> Result<Option<WallTime>> {
        let Some(segment) = self.walk(span, move |segment| segment.end > offset_bytes).try_next().await?
        else {
            return Ok(None);
        };
        Ok(self.segment(&segment).await.ok().and_then(|content| Some(content.header.marks.get(1)?.time)))
    }

    /// Until the stream names a database, it is that of the base.
    async fn add_databases(&self, catalogue: &Catalogue, found: &mut [Found]) {
        let mut known = (None, None);
        for found in found {
            if found.database.is_none()
                && let Some(base) = catalogue.base_for(&found.before.position)
            {
                if known.0 != Some(base) {
                    known = (Some(base), self.base_info(base).await.ok().map(|info| info.database));
                }
                found.database = known.1;
            }
        }
    }
}

#[derive(Default)]
struct Results {
    newest: Newest,
    deletions: Deletions,
    /// The deletions after the time that is being read.
    later_deletions: Deletions,
    unreadable: Vec<Error>,
}

/// The newest matches, the oldest of them first.
#[derive(Clone, Default)]
struct Newest {
    found: VecDeque<Found>,
    omitted: u64,
    limit: usize,
}

impl Results {
    fn new(search: &Search) -> Result<Results> {
        if let Subject::Command(words) = &search.subject
            && !(1..=3).contains(&words.split_whitespace().count())
        {
            return Err(Error::Config("name a command by its first one to three words".into()));
        }
        Ok(Results { newest: Newest { limit: search.limit, ..Newest::default() }, ..Results::default() })
    }

    fn begin_earlier_step(&mut self) {
        self.later_deletions = std::mem::take(&mut self.deletions);
    }

    fn add_unreadable(&mut self, error: Error) -> Result<()> {
        if self.unreadable.len() >= UNREADABLE_MAX {
            return Err(error);
        }
        self.unreadable.extend((!self.unreadable.contains(&error)).then_some(error));
        Ok(())
    }

    fn matches(&mut self, searched_from: Option<WallTime>) -> Matches {
        self.deletions.append(std::mem::take(&mut self.later_deletions));
        let mut all = self.newest.clone();
        self.deletions.bursts(searched_from).into_iter().for_each(|burst| all.add(burst));
        Matches {
            found: all.found.into(),
            omitted: all.omitted,
            searched_from,
            unreadable: self.unreadable.clone(),
        }
    }
}

impl Newest {
    fn add(&mut self, found: Found) {
        let order = |found: &Found| (found.time, found.before.position.offset_bytes);
        self.found.insert(self.found.partition_point(|other| order(other) <= order(&found)), found);
        if self.found.len() > self.limit {
            self.found.pop_front();
            self.omitted += 1;
        }
    }
}

/// The search in one span.
struct Scan<'a> {
    span: &'a Span,
    subject: &'a Subject,
    times: RangeInclusive<WallTime>,
    results: &'a mut Results,
    /// The offsets that earlier spans hold too.
    duplicates: Vec<Range<u64>>,
    kept_until: u64,
    /// The times of the marks around the bytes that are read.
    arrival: Range<WallTime>,
    transaction_time: WallTime,
    names_key: bool,
}

impl<'a> Scan<'a> {
    fn new(
        catalogue: &'a Catalogue,
        index: usize,
        subject: &'a Subject,
        times: RangeInclusive<WallTime>,
        results: &'a mut Results,
    ) -> Scan<'a> {
        let span = &catalogue.spans[index];
        let shared_until = |child: &Span, parent: &Span| {
            let fork = child.chain().fork.as_ref().filter(|fork| fork.replid == parent.chain().replid);
            fork.map(|fork| fork.offset_bytes)
                .or((child.chain().replid == parent.chain().replid).then_some(u64::MAX))
        };
        let duplicates = catalogue.spans[..index].iter().filter_map(|other| {
            let end = shared_until(span, other).or(shared_until(other, span))?.min(other.last.end);
            (end > span.first().start).then_some(other.first().start..end)
        });
        let (duplicates, kept_until) = (duplicates.collect(), catalogue.kept_until(&span.chain().replid));
        Scan {
            span,
            subject,
            times,
            results,
            duplicates,
            kept_until,
            arrival: Range::default(),
            transaction_time: WallTime(0),
            names_key: false,
        }
    }

    /// Continues with `commands` if they end where the segment starts, and otherwise at its first mark.
    fn segment(
        &mut self,
        segment: &Segment,
        content: &Content,
        commands: Option<Commands>,
    ) -> Result<Option<Commands>, Malformed> {
        let mut commands = commands.filter(|commands| commands.offset_bytes() == segment.start);
        let index = |offset: u64| (offset - segment.start) as usize;
        for mark in &content.header.marks {
            self.arrival = self.arrival.end..mark.time;
            match &mut commands {
                _ if mark.offset_bytes < segment.start => {}
                Some(commands) => {
                    commands.visit(
                        &content.payload[index(commands.offset_bytes())..index(mark.offset_bytes)],
                        self,
                    )?;
                }
                None => {
                    self.names_key = false;
                    commands = Some(
                        Commands::new(mark.offset_bytes, mark.database).keeping(self.subject.word_bytes()),
                    );
                }
            }
        }
        if let Some(commands) = &mut commands {
            self.arrival = segment.until..self.transaction_time;
            commands.visit(&content.payload[index(commands.offset_bytes())..], self)?;
        }
        Ok(commands)
    }
}

impl Visitor for Scan<'_> {
    fn argument(&mut self, name: &[u8], index: u64, bytes: &[u8]) {
        self.names_key |= self.subject.is_key(name, index, bytes);
    }

    fn write(&mut self, command: &Command) {
        let (names_key, time) = (std::mem::take(&mut self.names_key), self.arrival.end);
        let is_abandoned = command.before >= self.kept_until;
        // A transaction that the span does not complete is found in the span that does.
        if !self.times.contains(&time)
            || command.before >= self.span.last.end
            || self.duplicates.iter().any(|offsets| offsets.contains(&command.before))
        {
            return;
        }
        let found = || Found {
            time,
            command: subject::describe(command),
            database: command.database,
            deleted_keys: None,
            before: Point {
                position: self.span.chain().position(command.before),
                time: self.arrival.start,
                untimed_from: None,
            },
            is_abandoned,
        };
        if names_key || self.subject.matches(command) {
            self.results.newest.add(found());
        } else if *self.subject == Subject::Destructive && matches!(&command.words[0][..], b"DEL" | b"UNLINK")
        {
            self.results.deletions.count(time, command.word_count - 1, found);
        }
    }
}
