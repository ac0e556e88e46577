//! Saves the writes of a replaced primary that its witness has and the new primary lacks, and lists these files.
//!
//! The old primary drops these writes when it becomes a replica, so the tail may be their last copy. Only a file that
//! can be replayed as it is gets the extension `resp`.

use super::witness_session::WitnessSession;
use primacy_core::Group;
use primacy_core::assess::OrphanFile;
use primacy_redis::Replay;
use primacy_runtime::{blocking, spawn};
use primacy_wire::v1::{self, OrphanFileState};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, BufWriter, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use tracing::{error, warn};

const FOLDER: &str = "orphaned";
const READY: &str = "resp";
const NO_DATABASE: &str = "no-database";
const INCOMPLETE: &str = "incomplete";
const UNFINISHED: &str = "unfinished";
/// A node tells the others of so many files.
const LISTED_MAX: usize = 200;

/// Closes the witness of a replaced primary, and saves what only it has.
pub(super) fn save(group: &Group, session: &WitnessSession, data_dir: &Path) {
    session.close();
    // After a drain the old primary has only added expiries. Their replay would delete keys that were renewed since.
    let lossy = group.promotion_after(session.epoch).filter(|t| !t.lost.is_nothing());
    let Some((t, tail)) = lossy.zip(session.tail()) else { return };
    let name = t.group.clone();
    let Some(from_bytes) = group.forks_from(&tail.replid()).next() else {
        warn!(group = %name, "no file of lost writes is saved: it is unknown which writes the new primary has");
        return;
    };
    if tail.end() <= from_bytes {
        return;
    }
    let (dir, stem) = (data_dir.join(FOLDER), OrphanFile::stem(&name, &session.member, t.epoch));
    let saving = async move {
        match blocking(move || Replay::of(tail, from_bytes).map(|replay| write(&replay, &dir, &stem))).await {
            Ok(Some(Ok(path))) => warn!(
                group = %name,
                file = %path.display(),
                "the old primary sent writes that the new one does not have; `primacy status` says how to replay them"
            ),
            Ok(Some(Err(error))) => {
                error!(group = %name, %error, "writes that only the old primary's witness has could not be saved");
            }
            Ok(None) | Err(_) => {}
        }
    };
    spawn(saving).detach();
}

/// The files below `data_dir`, those that were not replayed first.
pub(crate) fn list(data_dir: &Path) -> Vec<v1::OrphanFile> {
    let entries = data_dir.join(FOLDER).canonicalize().and_then(fs::read_dir).into_iter().flatten().flatten();
    let mut files: Vec<_> = entries.filter_map(|entry| describe(&entry.path())).collect();
    files.sort_by(|a, b| (a.state, &a.path).cmp(&(b.state, &b.path)));
    files.truncate(LISTED_MAX);
    files
}

/// Only the owner can read the file. It gets its name when it is whole.
fn write(replay: &Replay, dir: &Path, stem: &str) -> io::Result<PathBuf> {
    let extension = match (replay.lacks_start, replay.has_database()) {
        (true, _) => INCOMPLETE,
        (false, false) => NO_DATABASE,
        (false, true) => READY,
    };
    let [unfinished, path] = [UNFINISHED, extension].map(|extension| dir.join(format!("{stem}.{extension}")));
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    let file = OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(&unfinished)?;
    let mut out = BufWriter::new(file);
    replay.write_to(&mut out)?;
    out.into_inner()?.sync_all()?;
    fs::rename(unfinished, &path)?;
    File::open(dir)?.sync_all()?;
    Ok(path)
}

fn describe(path: &Path) -> Option<v1::OrphanFile> {
    let state = match path.extension()?.to_str()? {
        // Version 0.4.0 has given that extension to any piece of the stream.
        READY if begins_with_select(path) => OrphanFileState::Ready,
        READY | NO_DATABASE => OrphanFileState::NoDatabase,
        INCOMPLETE | UNFINISHED => OrphanFileState::Incomplete,
        OrphanFile::REPLAYED => OrphanFileState::Replayed,
        _ => return None,
    };
    let bytes = path.metadata().ok().filter(fs::Metadata::is_file)?.len();
    Some(v1::OrphanFile { path: path.to_str()?.to_owned(), bytes, state: state.into() })
}

fn begins_with_select(path: &Path) -> bool {
    const SELECT: &[u8] = b"*2\r\n$6\r\nSELECT\r\n";
    let mut head = [0; SELECT.len()];
    File::open(path).and_then(|mut file| file.read_exact(&mut head)).is_ok() && head == SELECT
}
