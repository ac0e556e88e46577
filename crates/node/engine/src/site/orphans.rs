//! Saves the writes of a replaced primary that its witness has and the new primary lacks, and lists these files.
//!
//! The old primary drops these writes when it becomes a replica, so the tail may be their last copy. Only a file that
//! can be replayed as it is gets the extension `resp`.

use super::witness_session::WitnessSession;
use crate::observe::orphan_files::{FOLDER, INCOMPLETE, NO_DATABASE, READY, UNFINISHED};
use primacy_core::Group;
use primacy_redis::Replay;
use primacy_rules::report::assess::OrphanFile;
use primacy_runtime::{blocking, spawn};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use tracing::{error, warn};

/// The text of an `ECHO` at the end of a file. No node knows which writes the gates of the others have sent again.
const RESENT: &str =
    "Gates may have sent some of these writes again, to the next primary. A replay applies those twice.";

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
    let note = (group.spec.holds_replies() && group.spec.shard().is_none()).then_some(RESENT);
    let saving = async move {
        let save = move || Replay::of(tail, from_bytes).map(|replay| write(&replay, note, &dir, &stem));
        match blocking(save).await {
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

/// Only the owner can read the file. It gets its name when it is whole.
fn write(replay: &Replay, note: Option<&str>, dir: &Path, stem: &str) -> io::Result<PathBuf> {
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
    if let Some(note) = note {
        out.write_all(&primacy_resp::command(&["ECHO", note]))?;
    }
    out.into_inner()?.sync_all()?;
    fs::rename(unfinished, &path)?;
    File::open(dir)?.sync_all()?;
    Ok(path)
}
