//! The log on disk. Segment files hold the log, and a watermark file holds the number of the last acknowledged batch.
//!
//! This module blocks. It must not know threads or openraft's callbacks.

mod chain;
#[cfg(test)]
mod power_loss;
mod watermark;

pub(crate) use chain::{Chain, CheckedLog};
pub(crate) use watermark::Watermark;

use crate::disk::Disk;
use crate::record::{Batch, State, encode_batch, encode_entry};
use crate::segments::{SegmentReader, Segments};
use crate::{Entry, LogId, StorageError, Vote, log_id};
use bytes::Bytes;
use std::collections::VecDeque;

/// What a removal counts in the size of a batch. A batch without a size is not written.
const REMOVAL_BYTES: usize = 32;

/// One entry in the chain of checksums.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    pub(crate) term: u64,
    /// The checksum by which the next entry names this one.
    pub(crate) checksum: u32,
}

/// The open log on disk. Changes gather in a batch until [`Engine::commit`].
pub(crate) struct Engine {
    segments: Segments,
    watermark: Watermark,
    state: State,
    /// One link for each entry of the log, from `first` on.
    links: VecDeque<Link>,
    first: u64,
    /// The entries that are not written yet: the last ones of the log.
    batch: VecDeque<Bytes>,
    batch_bytes: usize,
    voted: bool,
}

impl Engine {
    /// Continues the log that was loaded from `segments`.
    pub(crate) fn new(segments: Segments, loaded: &CheckedLog, watermark: Watermark) -> Self {
        Self {
            segments,
            watermark,
            state: loaded.state.clone(),
            links: loaded.links.clone(),
            first: loaded.first,
            batch: VecDeque::new(),
            batch_bytes: 0,
            voted: false,
        }
    }

    /// Reads entries while this engine writes.
    pub(crate) fn reader(&self) -> SegmentReader {
        self.segments.reader()
    }

    /// The index after the last entry.
    fn end(&self) -> u64 {
        self.state.last.map_or(0, |last| last.index + 1)
    }
}

impl Disk for Engine {
    fn batch_bytes(&self) -> usize {
        self.batch_bytes
    }

    fn append(&mut self, entry: &Entry) {
        let index = entry.log_id.index;
        let (bytes, checksum) = encode_entry(entry, self.state.last_link);
        if self.links.is_empty() {
            self.first = index;
        }
        self.links.push_back(Link { term: entry.log_id.leader_id.term, checksum });
        self.state.last = Some(entry.log_id);
        self.state.last_link = checksum;
        self.batch_bytes += bytes.len();
        self.batch.push_back(bytes);
    }

    fn truncate_after(&mut self, last: Option<LogId>) {
        let keep = last.map_or(0, |last| (last.index + 1).saturating_sub(self.first));
        while self.links.len() as u64 > keep {
            self.links.pop_back();
            self.batch.pop_back();
            self.batch_bytes += REMOVAL_BYTES;
        }
        (self.state.last, self.state.last_link) = self
            .links
            .back()
            .map_or((self.state.purged, self.state.purged_link), |link| (last, link.checksum));
    }

    fn purge(&mut self, upto: LogId, max: usize) -> bool {
        if self.state.purged.is_some_and(|purged| purged.index >= upto.index) {
            return true;
        }
        let beyond = self.state.last.is_none_or(|last| last.index <= upto.index);
        let mut left = if beyond { usize::MAX } else { max };
        let mut purged = (upto, 0);
        while left > 0
            && (beyond || self.first <= upto.index)
            && let Some(removed) = self.links.pop_front()
        {
            self.batch_bytes += REMOVAL_BYTES;
            purged = (log_id(removed.term, self.first), removed.checksum);
            self.first += 1;
            left -= 1;
        }
        let done = beyond || self.first > upto.index;
        if done && purged.0 != upto {
            // This log never held `upto`, so the link of `upto` is unknown.
            purged = (upto, 0);
        }
        (self.state.purged, self.state.purged_link) = (Some(purged.0), purged.1);
        if self.links.is_empty() {
            (self.state.last, self.state.last_link) = (self.state.purged, self.state.purged_link);
        }
        while self.batch.len() > self.links.len() {
            self.batch.pop_front();
        }
        done
    }

    fn set_vote(&mut self, vote: Vote) {
        self.state.vote = Some(vote);
        self.voted = true;
    }

    fn set_committed(&mut self, committed: Option<LogId>) {
        self.state.committed = committed;
    }

    fn commit(&mut self) -> Result<(), StorageError> {
        self.state.batch += 1;
        let entries = Vec::from(std::mem::take(&mut self.batch));
        self.batch_bytes = 0;
        let first = self.end() - entries.len() as u64;
        let indexes = first..self.end();
        let body = encode_batch(Batch { state: self.state.clone(), first, entries });
        self.segments.append(self.state.batch, &body, indexes)?;
        self.watermark.raise(self.state.batch)?;
        if std::mem::take(&mut self.voted) { self.watermark.sync() } else { Ok(()) }
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        match self.state.purged {
            Some(purged) => self.segments.remove_purged(purged.index),
            None => Ok(()),
        }
    }

    fn is_dirty(&self) -> bool {
        self.watermark.is_dirty()
    }

    fn sync_rest(&mut self) -> Result<(), StorageError> {
        self.watermark.sync()
    }
}
