//! Lists the files of lost writes that this node has saved.

use primacy_rules::report::assess::OrphanFile;
use primacy_wire::v1::{self, OrphanFileState};
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

pub(crate) const FOLDER: &str = "orphaned";
pub(crate) const READY: &str = "resp";
pub(crate) const NO_DATABASE: &str = "no-database";
pub(crate) const INCOMPLETE: &str = "incomplete";
pub(crate) const UNFINISHED: &str = "unfinished";
/// A node tells the others of so many files.
const LISTED_MAX: usize = 200;

/// The files below `data_dir`, those that were not replayed first.
pub(crate) fn list(data_dir: &Path) -> Vec<v1::OrphanFile> {
    let entries = data_dir.join(FOLDER).canonicalize().and_then(fs::read_dir).into_iter().flatten().flatten();
    let mut files: Vec<_> = entries.filter_map(|entry| describe(&entry.path())).collect();
    files.sort_by(|a, b| (a.state, &a.path).cmp(&(b.state, &b.path)));
    files.truncate(LISTED_MAX);
    files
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
