//! The index of the archive, in sled.
//!
//! ```text
//! SUMMARY series number         the times, the keys and the hash of a volume
//! LABEL series label number     where the volume has items with that label
//! ```
//!
//! sled may lose data without an error. So each value has a checksum, and a summary has the sum of the checksums of its
//! volume's labels. The summary is written last and removed first. A volume without one is not indexed.

use super::{Volume, VolumeId};
use crate::StorageError;
use crate::database::{data_file, guarded, open_sled};
use crate::record::{Fault, frame, unframe};
use bytes::Bytes;
use primacy_core::ArchiveSeries;
use primacy_wire::v1::VolumeSummary;
use prost::Message;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

const SUMMARY: u8 = 0;
const LABEL: u8 = 1;

/// Where an item is in the file of its volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ItemPlace {
    start: u32,
    end: u32,
    pub(super) checksum: u32,
}

impl ItemPlace {
    pub(super) fn bytes(self) -> Range<u64> {
        self.start.into()..self.end.into()
    }
}

/// The open index. Cheap to clone.
#[derive(Clone)]
pub(super) struct Index {
    db: sled::Db,
    path: PathBuf,
}

impl Index {
    /// Opens or creates the index, and checks all of it. Returns the summaries of the volumes that it has.
    pub(super) fn open(dir: &Path) -> Result<(Index, BTreeMap<VolumeId, VolumeSummary>), StorageError> {
        let index = Index { db: open_sled(dir)?, path: data_file(dir) };
        let (mut summaries, mut sums) = (BTreeMap::new(), BTreeMap::<VolumeId, u64>::new());
        index.each(|id, key, value| {
            let body = index.body(key, value)?;
            if key[0] == SUMMARY {
                let summary =
                    VolumeSummary::decode(body).map_err(|_| index.damaged("a summary is unreadable"))?;
                summaries.insert(id, summary);
            } else {
                *sums.entry(id).or_default() += checksum(key, &body);
            }
            Ok(())
        })?;
        if summaries.iter().any(|(id, summary)| summary.labels_sum != sums.get(id).copied().unwrap_or(0)) {
            return Err(index.damaged("labels are missing"));
        }
        Ok((index, summaries))
    }

    pub(super) fn add(&self, volume: &Volume) -> Result<(), StorageError> {
        let (id, mut summary) = ((volume.series, volume.number), volume.summary());
        let mut labels = BTreeMap::<&str, Vec<u8>>::new();
        for (item, bytes) in &volume.items {
            let place = [bytes.start as u32, bytes.end as u32, crc32fast::hash(&volume.file[bytes.clone()])];
            for label in &item.labels {
                labels
                    .entry(label)
                    .or_default()
                    .extend_from_slice(place.map(u32::to_le_bytes).as_flattened());
            }
        }
        for (label, places) in labels {
            let key = key(LABEL, id, label);
            summary.labels_sum += checksum(&key, &places);
            self.insert(&key, &places)?;
        }
        self.insert(&key(SUMMARY, id, ""), &summary.encode_to_vec())
    }

    /// The items of a volume that have one of the labels, in the order of the file.
    pub(super) fn places(&self, id: VolumeId, labels: &[String]) -> Result<Vec<ItemPlace>, StorageError> {
        let mut places = Vec::new();
        for label in labels {
            let key = key(LABEL, id, label);
            let Some(value) = guarded(&self.path, "read", || self.db.get(&key))? else { continue };
            let body = self.body(&key, &value)?;
            let numbers: Vec<u32> = body.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect();
            places.extend(numbers.as_chunks().0.iter().map(|&[start, end, checksum]| ItemPlace {
                start,
                end,
                checksum,
            }));
        }
        places.sort_unstable();
        places.dedup();
        Ok(places)
    }

    /// Removes the volumes up to and including `number`.
    pub(super) fn remove_through(&self, series: ArchiveSeries, number: u64) -> Result<(), StorageError> {
        self.each(|id, key, _| {
            if id.0 == series && id.1 <= number {
                guarded(&self.path, "write", || self.db.remove(key))?;
            }
            Ok(())
        })
    }

    pub(super) fn flush(&self) -> Result<(), StorageError> {
        guarded(&self.path, "write", || self.db.flush()).map(drop)
    }

    pub(super) fn damaged(&self, reason: &str) -> StorageError {
        Fault::new("index", reason).at(&self.path)
    }

    fn insert(&self, key: &[u8], body: &[u8]) -> Result<(), StorageError> {
        guarded(&self.path, "write", || self.db.insert(key, frame(key, body))).map(drop)
    }

    fn body(&self, key: &[u8], value: &[u8]) -> Result<Bytes, StorageError> {
        unframe("index", key, value).map_err(|fault| fault.at(&self.path))
    }

    /// Calls `visit` with each key and its value, the summaries first.
    fn each(
        &self,
        mut visit: impl FnMut(VolumeId, &[u8], &[u8]) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut all = self.db.iter();
        while let Some((key, value)) = guarded(&self.path, "read", || all.next().transpose())? {
            visit(volume_of(&key).ok_or_else(|| self.damaged("a key is unreadable"))?, &key, &value)?;
        }
        Ok(())
    }
}

fn key(kind: u8, (series, number): VolumeId, label: &str) -> Vec<u8> {
    [&[kind, series as u8], label.as_bytes(), &number.to_be_bytes()].concat()
}

fn volume_of(key: &[u8]) -> Option<VolumeId> {
    let (begin, number) = key.split_last_chunk()?;
    let series = ArchiveSeries::ALL.into_iter().find(|series| begin.get(1) == Some(&(*series as u8)))?;
    Some((series, u64::from_be_bytes(*number)))
}

fn checksum(key: &[u8], body: &[u8]) -> u64 {
    crc32fast::hash(&[key, body].concat()).into()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use primacy_core::ArchiveHead;
    use primacy_wire::v1::ArchiveItem;

    #[test]
    fn a_label_that_sled_has_lost_without_an_error_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let item = ArchiveItem { labels: vec!["a".into(), "b".into()], ..ArchiveItem::default() };
        let (index, _) = Index::open(&dir.path().join("index")).unwrap();
        index.add(&Volume::after(ArchiveSeries::Audit, &ArchiveHead::default(), vec![item])).unwrap();
        let open_copy = |name: &str| {
            index.flush().unwrap();
            crate::files::copy_tree(&dir.path().join("index"), &dir.path().join(name)).unwrap();
            Index::open(&dir.path().join(name)).map(|(_, summaries)| summaries.len()).map_err(|e| e.cause())
        };
        assert_eq!(open_copy("whole"), Ok(1));
        index.db.remove(key(LABEL, (ArchiveSeries::Audit, 1), "b")).unwrap();
        assert!(open_copy("cut").unwrap_err().ends_with("labels are missing"));
    }
}
