//! Pages of the audit trail and of the record: first from the archive, then from the state.
//!
//! Items move into the archive between two pages. No reader misses one for that, or gets one twice.

use super::Api;
use primacy_core::{ArchiveHead, ArchiveSeries, Journal, Progress, State};
use primacy_wire::archive::{Selection, item_of_entry, item_of_record};
use primacy_wire::{Refusal, v1};
use prost::Message;
use std::sync::Arc;

/// About the size of one page.
const PAGE_BYTES: usize = 1 << 20;

/// Where a page of the record begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cursor {
    /// At this volume.
    Archive(u64),
    /// At this key, among the records that were in the state when the archive ended with a certain volume.
    State {
        /// The lowest byte of that volume's number.
        volume: u8,
        key: u64,
    },
}

impl Api {
    /// A page of the audit trail, as this node has it.
    pub(super) async fn audit_page(&self, request: &v1::AuditRequest) -> Result<v1::AuditResponse, Refusal> {
        let selection = Selection::from(request);
        let take = |state: &State| {
            let entries = state.admin.audit.entries();
            entries
                .range(entries.partition_point(|entry| entry.number < request.from)..)
                .cloned()
                .collect::<Vec<_>>()
        };
        let (_, mut page, entries) =
            self.archivist.read(ArchiveSeries::Audit, &selection, |_| (0, PAGE_BYTES), take).await?;
        if page.next.is_none() {
            let wanted =
                entries.iter().map(|entry| item_of_entry(entry)).filter(|item| selection.contains(item));
            fill(&mut page.items, wanted);
        }
        Ok(v1::AuditResponse {
            entries: decoded(&page.items),
            node_id: self.config.node.id.0,
            missing_until_us: page.missing_until.map(|until| until.0),
        })
    }

    /// A page of the records that have ended, and the work in progress of the same moment.
    pub(super) async fn records_page(
        &self,
        request: &v1::RecordsRequest,
    ) -> Result<(v1::RecordsResponse, Arc<Progress>), Refusal> {
        let cursor = Cursor::from(request.from_key);
        let selection = Selection { key_min: cursor.key(), ..Selection::from(request) };
        let take = |state: &State| {
            let Journal { records, dropped_until, progress, .. } = &state.admin.journal;
            let records = records.range(cursor.key()..).filter(|(_, record)| record.at.0 >= request.since_us);
            (
                records.map(|(key, record)| (*key, record.clone())).collect::<Vec<_>>(),
                *dropped_until,
                progress.clone(),
            )
        };
        let (head, page, (records, dropped_until, progress)) = self
            .archivist
            .read(ArchiveSeries::Records, &selection, |head| cursor.volumes(head), take)
            .await?;
        let in_state = records.iter().map(|(key, record)| item_of_record(*key, record));
        let in_state = in_state.filter(|item| selection.contains(item));
        let (items, next) = match page.next {
            Some(volume) => (page.items, Some(Cursor::Archive(volume))),
            None => cursor.end(&head, page.items, in_state),
        };
        let response = v1::RecordsResponse {
            now_us: primacy_runtime::wall().0,
            records: decoded(&items),
            next_key: next.map(u64::from),
            dropped_until_us: dropped_until
                .max(head.expired_until)
                .max(page.missing_until.unwrap_or_default())
                .0,
            ..Default::default()
        };
        Ok((response, progress))
    }

    /// The record of a run, also of the one under way.
    pub(super) async fn run_record(&self, id: u64) -> Result<Option<v1::RecoveryRecord>, Refusal> {
        let in_state = self.consensus.read(|state| {
            let journal = &state.admin.journal;
            match journal.progress.run.as_ref().filter(|run| run.id == id) {
                Some(run) => Some(v1::RecoveryRecord { run: Some(run.into()), ..Default::default() }),
                None => {
                    v1::RecoveryRecord::decode(&*journal.records.get(&Journal::key_of_number(id))?.bytes).ok()
                }
            }
        });
        if in_state.is_some() {
            return Ok(in_state);
        }
        let (_, page, ()) =
            self.archivist.read(ArchiveSeries::Records, &Selection::for_run(id), |_| (0, 1), |_| ()).await?;
        Ok(decoded(&page.items).pop())
    }
}

impl Cursor {
    const IN_ARCHIVE: u64 = 1 << 63;
    const KEY_BITS: u32 = 55;

    fn key(self) -> u64 {
        match self {
            Cursor::Archive(_) => 0,
            Cursor::State { key, .. } => key,
        }
    }

    /// The first volume to read, and how much.
    fn volumes(self, head: &ArchiveHead) -> (u64, usize) {
        match self {
            Cursor::Archive(volume) => (volume, PAGE_BYTES),
            Cursor::State { volume, .. } => {
                let sealed_since = (head.last as u8).wrapping_sub(volume);
                (head.last.saturating_sub(sealed_since.into()) + 1, usize::MAX)
            }
        }
    }

    /// The page that has reached the end of the archive, and the cursor after it.
    fn end(
        self,
        head: &ArchiveHead,
        mut archived: Vec<v1::ArchiveItem>,
        in_state: impl Iterator<Item = v1::ArchiveItem>,
    ) -> (Vec<v1::ArchiveItem>, Option<Cursor>) {
        let (volume, mut items, mut rest) = match self {
            Cursor::Archive(_) => (head.last as u8, archived, in_state.collect::<Vec<_>>()),
            Cursor::State { volume, .. } => {
                archived.extend(in_state);
                (volume, Vec::new(), archived)
            }
        };
        rest.sort_by_key(|item| item.key);
        let key = fill(&mut items, rest.into_iter());
        (items, key.map(|key| Cursor::State { volume, key }))
    }
}

/// Without an archive a cursor is the key of a record. The leader may change between two pages.
impl From<Cursor> for u64 {
    fn from(cursor: Cursor) -> u64 {
        match cursor {
            Cursor::Archive(volume) => Cursor::IN_ARCHIVE | volume,
            Cursor::State { volume, key } => u64::from(volume) << Cursor::KEY_BITS | key,
        }
    }
}

impl From<u64> for Cursor {
    fn from(bits: u64) -> Cursor {
        if bits == 0 || bits >= Cursor::IN_ARCHIVE {
            return Cursor::Archive(bits & !Cursor::IN_ARCHIVE);
        }
        Cursor::State { volume: (bits >> Cursor::KEY_BITS) as u8, key: bits % (1 << Cursor::KEY_BITS) }
    }
}

/// Adds items until the page is full, and at least one. Returns the key of the first one that is left.
fn fill(page: &mut Vec<v1::ArchiveItem>, mut more: impl Iterator<Item = v1::ArchiveItem>) -> Option<u64> {
    let mut bytes: usize = page.iter().map(|item| item.content.len()).sum();
    for item in more.by_ref() {
        bytes += item.content.len();
        page.push(item);
        if bytes >= PAGE_BYTES {
            break;
        }
    }
    more.next().map(|item| item.key)
}

fn decoded<T: Message + Default>(items: &[v1::ArchiveItem]) -> Vec<T> {
    items.iter().filter_map(|item| T::decode(&*item.content).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_are_sealed_between_two_pages_come_once() {
        let item = |key| v1::ArchiveItem { key, content: vec![0; PAGE_BYTES / 2], ..Default::default() };
        let keys = |items: &[v1::ArchiveItem]| items.iter().map(|item| item.key).collect::<Vec<_>>();
        let head = |last| ArchiveHead { last, ..ArchiveHead::default() };
        let (first, next) = Cursor::from(0).end(&head(511), vec![], (1..=4).map(item));
        let next = Cursor::from(next.map_or(0, u64::from));
        assert_eq!((keys(&first), next.key(), next.volumes(&head(513)).0), (vec![1, 2], 3, 512));
        let (second, end) = next.end(&head(513), vec![item(4)], [item(3)].into_iter());
        assert_eq!((keys(&second), end), (vec![3, 4], None));
        assert_eq!(u64::from(Cursor::State { volume: 0, key: 7 }), 7);
    }
}
