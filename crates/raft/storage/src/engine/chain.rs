//! Checks that a log is complete. Each entry has a checksum, each entry names the checksum of the entry
//! before it, and the state that was written with the entries names both ends.

use super::Link;
use crate::record::{ChainedEntry, Fault, Key, State, decode_entry};
use crate::{Entry, LogId};
use bytes::Bytes;
use std::collections::VecDeque;

/// A log that passed the checks.
#[derive(Debug)]
pub(crate) struct CheckedLog {
    pub(crate) state: State,
    /// The index of the first entry; meaningless when there is none.
    pub(crate) first: u64,
    pub(crate) links: VecDeque<Link>,
    /// The last entries, for the cache.
    pub(crate) tail: VecDeque<Entry>,
}

/// Collects the entries and compares them with the state.
pub(crate) struct Chain {
    state: State,
    tail_max: usize,
    first: Option<u64>,
    links: VecDeque<Link>,
    tail: VecDeque<Entry>,
    /// The link that the first entry names: the checksum of the entry before it.
    entered_by: u32,
    last_link: u32,
}

impl Chain {
    /// A check of the entries that were written with `state`. Keeps the last `tail_max` entries.
    pub(crate) fn new(state: State, tail_max: usize) -> Self {
        Self {
            state,
            tail_max,
            first: None,
            links: VecDeque::new(),
            tail: VecDeque::new(),
            entered_by: 0,
            last_link: 0,
        }
    }

    /// Takes the next entry, which was stored under `index`.
    pub(crate) fn entry(&mut self, index: u64, body: Bytes) -> Result<(), Fault> {
        let name = Key::Entry(index);
        let ChainedEntry { entry, previous_link, checksum } = decode_entry(index, body)?;
        match self.first {
            None => (self.first, self.entered_by) = (Some(index), previous_link),
            Some(first) if first + self.links.len() as u64 != index => {
                let missing = Key::Entry(first + self.links.len() as u64);
                return Err(Fault::new(missing, "it is missing"));
            }
            Some(_) if previous_link != self.last_link => return Err(broken(name)),
            Some(_) => {}
        }
        self.last_link = checksum;
        self.links.push_back(Link { term: entry.log_id.leader_id.term, checksum });
        if self.tail.len() >= self.tail_max {
            self.tail.pop_front();
        }
        self.tail.push_back(entry);
        Ok(())
    }

    /// Compares the entries with the ends that the state names.
    pub(crate) fn finish(self) -> Result<CheckedLog, Fault> {
        let state = self.state;
        let found_last = self.tail.back().map(|entry| entry.log_id).or(state.purged);
        if found_last != state.last {
            let shown = |id: Option<LogId>| id.map_or("nothing".to_owned(), |id| id.to_string());
            let reason =
                format!("the log ends at {}, but must end at {}", shown(found_last), shown(state.last));
            return Err(Fault::new(Key::State, reason));
        }
        if let Some(first) = self.first {
            let expected = state.purged.map_or(first, |purged| purged.index + 1);
            if first != expected {
                return Err(Fault::new(Key::Entry(expected), "it is missing"));
            }
            if self.entered_by != state.purged_link {
                return Err(broken(Key::Entry(first)));
            }
            if self.last_link != state.last_link {
                return Err(Fault::new(Key::State, "the last entry is not the one that the state names"));
            }
        }
        let first = self.first.unwrap_or(0);
        Ok(CheckedLog { state, first, links: self.links, tail: self.tail })
    }
}

fn broken(name: Key) -> Fault {
    Fault::new(name, "it does not follow the entry before it: one of the two is outdated")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Batch, decode_batch, encode_batch, encode_entry};
    use crate::{Payload, log_id};
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    /// Numbers at both ends of the range.
    fn index() -> impl Strategy<Value = u64> {
        prop_oneof![0..6_u64, u64::MAX - 3..=u64::MAX]
    }

    proptest! {
        /// Each record is valid by itself. Together they must be a complete log or a fault, also when a bug
        /// wrote them.
        #[test]
        fn valid_records_are_a_complete_log_or_a_fault(
            (purged, last) in (proptest::option::of(index()), proptest::option::of(index())),
            entries in btree_map(index(), 0..3_u64, 0..6),
        ) {
            let id = |index| log_id(1, index);
            let state = State { purged: purged.map(id), last: last.map(id), ..State::default() };
            let written = encode_batch(Batch { state, first: 0, entries: Vec::new() });
            let Ok(Batch { state, .. }) = decode_batch(written.into()) else { return Ok(()) };
            let mut chain = Chain::new(state, 2);
            let mut link = 0;
            let mut fault = None;
            for (index, term) in entries {
                let entry = Entry { log_id: log_id(term, index), payload: Payload::Blank };
                let (body, checksum) = encode_entry(&entry, link);
                link = checksum;
                fault = fault.or(chain.entry(index, body).err());
            }
            if let (None, Ok(loaded)) = (fault, chain.finish()) {
                let end = loaded.links.back().map(|_| loaded.first + loaded.links.len() as u64 - 1);
                prop_assert_eq!(end.or(purged), last);
            }
        }
    }
}
