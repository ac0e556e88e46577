//! Opens a node's data directory.
//!
//! ```text
//! lock              locked by the process that uses the directory
//! log/identity      the cluster and node of the log, and its schema version
//! log/watermark     the number of the last acknowledged batch
//! log/segments/     the log
//! snapshot          the latest snapshot
//! archive/          see [`crate::archive`]
//! creating/         a log that is not complete yet
//! ```
//!
//! In schema version 1 the log was in `log/sled/`, and `checking/` held a copy while it was checked. Versions
//! before 0.4.0 build a copy of the log in `log/table/` at each start.
//!
//! A new log is created in another directory and then renamed, so that there is either no log or a complete
//! one. An existing log is read and checked completely before anything is changed.

use crate::engine::{Chain, CheckedLog, Engine, Watermark};
use crate::files::{self, Context, create_dir, remove_tree, rename, replace, sync_dir, sync_tree};
use crate::format_1;
use crate::log::{KEPT_ENTRIES, LogStore};
use crate::record::{
    Batch, Fault, SCHEMA_VERSION, State, decode_identity, encode_batch, encode_identity, frame, unframe,
};
use crate::segments::{LogDirectory, SegmentContent, Segments, replay};
use crate::snapshot::SnapshotStore;
use crate::{SnapshotMeta, StorageError};
use bytes::Bytes;
use primacy_core::NodeId;
use primacy_wire::v1::StoredIdentity;
use std::fs;
use std::path::{Path, PathBuf};

pub(crate) const IDENTITY_KEY: &[u8] = b"identity";

/// An open data directory.
#[derive(Debug)]
pub struct Store {
    /// The log and the votes.
    pub log: LogStore,
    /// The snapshots.
    pub snapshots: SnapshotStore,
    /// The id that was drawn when the directory was first used; never 0. If the cluster has registered
    /// another id for this node, the directory was emptied and the node has forgotten its votes.
    pub store_id: u64,
    /// Whether the directory has never held a vote, an entry or a snapshot.
    pub fresh: bool,
}

/// Opens the data directory of a node, and creates its content when it is empty. Blocks; meant for the start
/// of a process.
///
/// # Errors
/// The directory is in use, belongs to another node or cluster, was written by another version, or is
/// damaged. The message names the file, the record and the remedy. Nothing was changed.
pub fn open(dir: &Path, cluster: &str, node: NodeId) -> Result<Store, StorageError> {
    let places = Paths::new(dir);
    create_data_dir(dir)?;
    let lock = files::lock(places.lock.clone())?;
    let ready = open_locked(&places, cluster, node)?;
    let OpenDirectory { engine, loaded, snapshots, store_id, fresh } = ready;
    let log = LogStore::start(engine, loaded, places.segments, lock)?;
    Ok(Store { log, snapshots, store_id, fresh })
}

/// An open data directory whose log has no writer yet.
pub(crate) struct OpenDirectory {
    pub(crate) engine: Engine,
    pub(crate) loaded: CheckedLog,
    pub(crate) snapshots: SnapshotStore,
    store_id: u64,
    pub(crate) fresh: bool,
}

/// Opens a directory that this process has locked.
pub(crate) fn open_locked(
    places: &Paths,
    cluster: &str,
    node: NodeId,
) -> Result<OpenDirectory, StorageError> {
    remove_tree(&places.creating)?;
    remove_tree(&places.checking)?;
    let identity = match files::read(&places.identity)? {
        Some(content) => check_identity(&places.identity, &content, cluster, node)?,
        None => create(places, cluster, node)?,
    };
    let place = LogDirectory { dir: places.segments.clone(), store_id: identity.store_id };
    let mut watermark = Watermark::open(&places.watermark)?;
    let (snapshots, snapshot) = SnapshotStore::open(places.snapshot.clone())?;
    if identity.schema == format_1::FORMER_VERSION {
        format_1::take_over(places, identity, &watermark, snapshot.as_ref())?;
    }
    let (replayed, loaded) = load(&place)?;
    check_end(&replayed.last_path(&place), &loaded.state, &watermark)?;
    check_coverage(&places.snapshot, &loaded.state, snapshot.as_ref())?;
    let segments = Segments::resume(place.clone(), &replayed)?;
    // The last batch may not have been acknowledged before. Other nodes learn of it from now on, so it must
    // not be lost.
    watermark.raise(loaded.state.batch)?;
    watermark.sync()?;
    remove_tree(&places.sled)?;
    remove_tree(&places.table)?;
    let engine = Engine::new(segments, &loaded, watermark);
    let fresh = loaded.state.vote.is_none() && loaded.state.last.is_none() && snapshot.is_none();
    Ok(OpenDirectory { engine, loaded, snapshots, store_id: place.store_id, fresh })
}

/// The paths in a data directory.
pub(crate) struct Paths {
    dir: PathBuf,
    pub(crate) lock: PathBuf,
    pub(crate) log: PathBuf,
    pub(crate) identity: PathBuf,
    watermark: PathBuf,
    pub(crate) segments: PathBuf,
    /// The copy of the log that earlier versions leave behind.
    table: PathBuf,
    /// The log of schema version 1.
    pub(crate) sled: PathBuf,
    pub(crate) snapshot: PathBuf,
    pub(crate) checking: PathBuf,
    pub(crate) creating: PathBuf,
}

impl Paths {
    pub(crate) fn new(dir: &Path) -> Self {
        let log = dir.join("log");
        Self {
            dir: dir.to_owned(),
            lock: dir.join("lock"),
            identity: log.join("identity"),
            watermark: log.join("watermark"),
            segments: log.join("segments"),
            table: log.join("table"),
            sled: log.join("sled"),
            log,
            snapshot: dir.join("snapshot"),
            checking: dir.join("checking"),
            creating: dir.join("creating"),
        }
    }
}

/// Creates `dir` and makes its name durable.
fn create_data_dir(dir: &Path) -> Result<(), StorageError> {
    if dir.is_dir() {
        return Ok(());
    }
    fs::create_dir_all(dir).context(dir, "create the data directory")?;
    match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => sync_dir(parent),
        _ => Ok(()),
    }
}

/// Creates an empty log. Refuses when the directory holds a log or a snapshot without an identity file.
fn create(places: &Paths, cluster: &str, node: NodeId) -> Result<StoredIdentity, StorageError> {
    let missing = |what: &Path, beside: &str| {
        Err(Fault::new("identity", format!("it is missing, but there is {beside}")).at(what))
    };
    if places.log.exists() {
        return missing(&places.identity, "a log");
    }
    if places.snapshot.exists() {
        return missing(&places.identity, "a snapshot");
    }
    let store_id = primacy_runtime::random_u64().max(1);
    let creating = &places.creating;
    let segments = creating.join("segments");
    create_dir(creating)?;
    create_dir(&segments)?;
    let state = State { batch: 1, ..State::default() };
    let body = encode_batch(Batch { state, first: 0, entries: Vec::new() });
    Segments::create(LogDirectory { dir: segments, store_id }, 1, &body)?;
    Watermark::create(&creating.join("watermark"))?;
    let identity =
        StoredIdentity { schema: SCHEMA_VERSION, cluster: cluster.to_owned(), node: node.0, store_id };
    write_identity(&creating.join("identity"), &identity)?;
    sync_tree(creating)?;
    rename(creating, &places.log)?;
    sync_dir(&places.dir)?;
    Ok(identity)
}

/// Replaces the identity file.
pub(crate) fn write_identity(path: &Path, identity: &StoredIdentity) -> Result<(), StorageError> {
    replace(path, &[&frame(IDENTITY_KEY, &encode_identity(identity))])
}

pub(crate) fn check_identity(
    path: &Path,
    content: &[u8],
    cluster: &str,
    node: NodeId,
) -> Result<StoredIdentity, StorageError> {
    let body = unframe("identity", IDENTITY_KEY, content).map_err(|fault| fault.at(path))?;
    let found: StoredIdentity = decode_identity("identity", body).map_err(|fault| fault.at(path))?;
    if found.schema != SCHEMA_VERSION && found.schema != format_1::FORMER_VERSION {
        return Err(StorageError::Schema {
            path: path.to_owned(),
            found: found.schema,
            expected: SCHEMA_VERSION,
        });
    }
    let foreign =
        |key, found, expected| Err(StorageError::Foreign { path: path.to_owned(), key, found, expected });
    if found.cluster != cluster {
        return foreign("cluster", found.cluster, cluster.to_owned());
    }
    if found.node != node.0 {
        return foreign("node", found.node.to_string(), node.to_string());
    }
    Ok(found)
}

/// Reads the whole log and checks it.
pub(crate) fn load(place: &LogDirectory) -> Result<(SegmentContent, CheckedLog), StorageError> {
    let replayed = replay(place)?;
    let mut chain = Chain::new(replayed.state.clone(), KEPT_ENTRIES);
    let entries = (replayed.first..).zip(&replayed.entries);
    // Copied, so that an entry that stays in memory does not keep the content of its whole segment.
    let mut copies = entries.map(|(index, entry)| (index, Bytes::copy_from_slice(entry)));
    let checked = copies.try_for_each(|(index, entry)| chain.entry(index, entry));
    let loaded = checked.and_then(|()| chain.finish());
    loaded.map(|loaded| (replayed, loaded)).map_err(|fault| fault.at(&place.dir))
}

/// Checks that the log, which ends in the file `path`, still holds the last acknowledged batch.
pub(crate) fn check_end(path: &Path, state: &State, watermark: &Watermark) -> Result<(), StorageError> {
    let (acknowledged, found) = (watermark.read()?, state.batch);
    if found < acknowledged {
        let reason = format!("it ends with batch {found}, but batch {acknowledged} was acknowledged");
        return Err(Fault::new("state", reason).at(path));
    }
    Ok(())
}

/// Checks that the snapshot covers all purged entries.
pub(crate) fn check_coverage(
    path: &Path,
    state: &State,
    snapshot: Option<&SnapshotMeta>,
) -> Result<(), StorageError> {
    let Some(purged) = state.purged else {
        return Ok(());
    };
    let covered = snapshot.and_then(|snapshot| snapshot.last_log_id);
    if covered.is_none_or(|covered| covered.index < purged.index) {
        let covered = covered.map_or("nothing".to_owned(), |covered| format!("entry {}", covered.index));
        let reason = format!("it covers {covered}, but the log begins after entry {}", purged.index);
        return Err(Fault::new("snapshot", reason).at(path));
    }
    Ok(())
}
