//! Keeps the time series of a node in a sled database of their own.
//!
//! ```text
//! series/db/        one value for each frame, by its time
//! series/opening    exists while sled reads the database
//! series/next/      a smaller copy that is not complete yet
//! ```
//!
//! The problem: sled may fail, panic or end the process on damaged files, and it seldom returns space. The idea:
//! nothing depends on these files, and the other nodes have the same frames. So a database that fails in any way is
//! deleted, and one that has grown too large is copied.

mod frame;
mod read;

use crate::StorageError;
use crate::database::{open_unguarded, wait_closed};
use crate::files::{Context, remove_tree};
use primacy_core::view::series::{Inventory, Point, STEP_SECONDS, Slot};
use primacy_wire::v1;
use prost::Message;
use std::collections::BTreeMap;
use std::fs;
use std::panic::{self, AssertUnwindSafe};
use std::path::{Path, PathBuf};

/// sled's cache of pages. Small, because reads are rare and pass over all frames.
const CACHE_BYTES: u64 = 1 << 20;
/// About the size of one answer to another node.
const PAGE_BYTES: usize = 1 << 20;
/// The files may take so many times the size of the frames, and `SLACK_BYTES` more.
const GROWTH_MAX: u64 = 3;
const SLACK_BYTES: u64 = 4 << 20;

/// The time series of one node. Every method blocks. After an error the series are empty, and work again.
#[derive(Debug)]
pub struct SeriesStore {
    dir: PathBuf,
    open: Option<Frames>,
}

/// An open database.
#[derive(Debug)]
struct Frames {
    db: sled::Db,
    inventory: Inventory,
    /// The size of all values.
    bytes: u64,
}

impl SeriesStore {
    /// The series in a data directory that this process has locked. No file is touched before the first use.
    pub fn new(data_dir: &Path) -> SeriesStore {
        SeriesStore { dir: data_dir.join("series"), open: None }
    }

    /// Stores what this node has measured in a step.
    pub fn add(&mut self, slot: Slot, points: &BTreeMap<String, Point>) -> Result<(), StorageError> {
        self.take(&[frame::encode(slot, STEP_SECONDS, points)])
    }

    /// Stores those frames of another node that this one lacks.
    pub fn take(&mut self, offered: &[v1::SeriesFrame]) -> Result<(), StorageError> {
        self.with(|frames| {
            for frame in offered {
                let lacked =
                    frame::check(frame).filter(|(slot, known)| frames.inventory.lacks(*slot, *known));
                if let Some((slot, measured_seconds)) = lacked {
                    frames.replace(slot, measured_seconds, Some(frame))?;
                }
            }
            frames.db.flush().map(drop)
        })
    }

    /// The request for the frames from `since_seconds` on that this node lacks.
    pub fn wanted(&mut self, since_seconds: u64) -> Result<v1::CopySeriesRequest, StorageError> {
        self.with(|frames| {
            let held = frames.inventory.overlapping(since_seconds..u64::MAX);
            let held = held.map(|(slot, measured)| frame::span(slot, measured)).collect();
            Ok(v1::CopySeriesRequest { since_seconds, held })
        })
    }

    /// The answer to such a request of another node.
    pub fn offer(&mut self, request: &v1::CopySeriesRequest) -> Result<v1::CopySeriesResponse, StorageError> {
        let held = frame::inventory(&request.held);
        self.with(|frames| {
            let (mut page, mut bytes) = (v1::CopySeriesResponse::default(), 0);
            for (slot, measured) in frames.inventory.overlapping(request.since_seconds..u64::MAX) {
                if slot.range().start < request.since_seconds || !held.lacks(slot, measured) {
                    continue;
                }
                page.more = bytes >= PAGE_BYTES;
                if page.more {
                    break;
                }
                let frame = frames.get(slot)?;
                bytes += frame.encoded_len();
                page.frames.push(frame);
            }
            Ok(page)
        })
    }

    /// Joins the frames that have become old, drops the oldest, and returns the space that sled keeps.
    pub fn thin(&mut self, now_seconds: u64) -> Result<(), StorageError> {
        let next = self.dir.join("next");
        let is_copied = self.with(|frames| {
            frames.thin(now_seconds)?;
            let is_large = frames.db.size_on_disk()? > GROWTH_MAX * frames.bytes + SLACK_BYTES;
            if is_large {
                frames.copy_to(&next)?;
            }
            Ok(is_large)
        })?;
        if is_copied {
            self.open = None;
            let db = self.dir.join("db");
            wait_closed(&db);
            wait_closed(&next);
            remove_tree(&db)?;
            fs::rename(next, &db).context(&db, "replace the time series")?;
        }
        Ok(())
    }

    /// Runs `work` on the open database, and deletes the database if that fails or panics.
    fn with<T>(&mut self, work: impl FnOnce(&mut Frames) -> sled::Result<T>) -> Result<T, StorageError> {
        let (dir, open) = (&self.dir, self.open.take());
        let done = panic::catch_unwind(AssertUnwindSafe(|| {
            let mut frames = open.map_or_else(|| Frames::open(dir), Ok)?;
            Ok((work(&mut frames)?, frames))
        }));
        match done.unwrap_or_else(|_| Err(damaged())) {
            Ok((result, frames)) => {
                self.open = Some(frames);
                Ok(result)
            }
            Err(error) => {
                remove_tree(dir)?;
                // An error of the log's kind would give the remedy for a damaged log.
                let kind = if let sled::Error::Io(error) = error { error.kind() } else { DAMAGED };
                Err(std::io::Error::other(kind.to_string())).context(dir, "keep the time series")
            }
        }
    }
}

impl Frames {
    /// Reads and checks every frame.
    fn open(dir: &Path) -> sled::Result<Frames> {
        let opening = dir.join("opening");
        // The last attempt has ended the process. Another one could do that again.
        if opening.exists() {
            return Err(damaged());
        }
        fs::create_dir_all(dir)?;
        fs::write(&opening, "")?;
        remove_tree(&dir.join("next")).map_err(std::io::Error::from)?;
        let mut frames = Frames {
            db: open_unguarded(&dir.join("db"), CACHE_BYTES)?,
            inventory: Inventory::default(),
            bytes: 0,
        };
        for entry in frames.db.iter() {
            let (stored_key, value) = entry?;
            let checked = frame::check(&decode(&value)?).filter(|(slot, _)| stored_key == key(*slot));
            frames.inventory.0.extend([checked.ok_or_else(damaged)?]);
            frames.bytes += value.len() as u64;
        }
        fs::remove_file(opening)?;
        Ok(frames)
    }

    fn get(&self, slot: Slot) -> sled::Result<v1::SeriesFrame> {
        decode(&self.db.get(key(slot))?.ok_or_else(damaged)?)
    }

    /// Replaces the frames within `slot` in one step, so that no time counts twice after a crash.
    fn replace(&mut self, slot: Slot, measured: u64, frame: Option<&v1::SeriesFrame>) -> sled::Result<()> {
        let mut batch = sled::Batch::default();
        for (old, _) in self.inventory.overlapping(slot.range()).collect::<Vec<_>>() {
            self.bytes -= self.db.get(key(old))?.ok_or_else(damaged)?.len() as u64;
            self.inventory.0.remove(&old);
            batch.remove(&key(old));
        }
        if let Some(frame) = frame {
            let mut value = frame.encode_to_vec();
            value.extend(crc32fast::hash(&value).to_be_bytes());
            self.bytes += value.len() as u64;
            self.inventory.0.insert(slot, measured);
            batch.insert(&key(slot), value);
        }
        self.db.apply_batch(batch)
    }

    fn thin(&mut self, now_seconds: u64) -> sled::Result<()> {
        let slots = self.inventory.0.keys().map(|slot| (*slot, slot.thinned(now_seconds)));
        let mut due: Vec<_> = slots.filter(|(slot, thinned)| Some(*slot) != *thinned).collect();
        due.dedup_by(|next, last| next.1.is_some() && next.1 == last.1);
        for (slot, thinned) in due {
            let Some(longer) = thinned else {
                self.replace(slot, 0, None)?;
                continue;
            };
            let (mut points, mut measured) = (BTreeMap::<String, Point>::new(), 0);
            for (part, seconds) in self.inventory.overlapping(longer.range()) {
                measured += seconds;
                for (group, point) in frame::points(&self.get(part)?) {
                    points.entry(group.to_owned()).or_default().add(point);
                }
            }
            self.replace(longer, measured, Some(&frame::encode(longer, measured, &points)))?;
        }
        self.db.flush().map(drop)
    }

    fn copy_to(&self, dir: &Path) -> sled::Result<()> {
        let copy = open_unguarded(dir, CACHE_BYTES)?;
        for entry in self.db.iter() {
            let (key, value) = entry?;
            copy.insert(key, value)?;
        }
        copy.flush().map(drop)
    }
}

const DAMAGED: std::io::ErrorKind = std::io::ErrorKind::InvalidData;

fn damaged() -> sled::Error {
    sled::Error::Io(DAMAGED.into())
}

/// No two frames begin at the same time.
fn key(slot: Slot) -> [u8; 8] {
    slot.range().start.to_be_bytes()
}

fn decode(value: &[u8]) -> sled::Result<v1::SeriesFrame> {
    let checked = value.split_last_chunk().filter(|(body, sum)| crc32fast::hash(body).to_be_bytes() == **sum);
    checked.and_then(|(body, _)| v1::SeriesFrame::decode(body).ok()).ok_or_else(damaged)
}
