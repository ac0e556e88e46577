//! Keeps a stopped server from ignoring its snapshot.
//!
//! The problem: with `appendonly yes` a server loads only its append-only file, also if there is none, or one that it
//! stopped writing long ago. The idea: a snapshot is a valid append-only file, so a copy of it becomes the first one.
//! No data is deleted, and a run that is interrupted can be repeated.

use crate::boot::files::{self, Files, Line};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

/// Exists while the server starts with `appendonly yes`. So no clock decides about an append-only file that is in use.
const IN_USE: &str = "primacy-appendonly";
/// In the head of a snapshot, this precedes the second in which it began.
const BEGAN_FIELD: &[u8] = b"\xfa\x05ctime\xc2";
const HEAD_BYTES: u64 = 256;

/// Prepares the data directory of a server that will start with the file `conf`. Returns the changes in words.
///
/// # Errors
/// When the configuration cannot be read, or the directory cannot be written.
pub fn keep_snapshot(conf: &Path) -> io::Result<Vec<String>> {
    let files = Files::load(conf, &files::read).map_err(io::Error::other)?;
    let value = |name, default: &str| files.last(name).map_or_else(|| default.to_owned(), Line::value);
    let dir = PathBuf::from(value("dir", "."));
    let in_use = dir.join(IN_USE);
    if !files.has_log() {
        return if_exists(fs::remove_file(in_use)).map(|()| Vec::new());
    }
    let (name, snapshot) =
        (value("appendfilename", "appendonly.aof"), dir.join(value("dbfilename", "dump.rdb")));
    let log = log_files(&dir, &value("appenddirname", "appendonlydir"), &name)?;
    let mut changes = Vec::new();
    if snapshot.try_exists()? && (log.is_empty() || !in_use.try_exists()? && is_later(&snapshot, &log)?) {
        let (copy, first) = (dir.join("temp-primacy.aof"), dir.join(name));
        copy_durably(&snapshot, &copy).inspect_err(|_| drop(fs::remove_file(&copy)))?;
        for file in &log {
            let name = file.file_name().unwrap_or_default().display();
            let aside = file.with_file_name(format!("outdated-{}-{name}", file.metadata()?.mtime()));
            rename_durably(file, &aside)?;
            changes.push(format!("set aside {}, which is older than the snapshot", aside.display()));
        }
        rename_durably(&copy, &first)?;
        changes.push(format!("copied {} to {}", snapshot.display(), first.display()));
    }
    // The next start compares the times again, which is better than no start on a full disk.
    let _ = File::create_new(in_use);
    Ok(changes)
}

/// The parts of the append-only file, the manifest first: without it a server ignores the others. Before Redis 7.0
/// there is one file, which later versions take over.
fn log_files(dir: &Path, parts: &str, name: &str) -> io::Result<Vec<PathBuf>> {
    let (manifest, single) = (dir.join(parts).join(format!("{name}.manifest")), dir.join(name));
    let mut all = Vec::new();
    if manifest.try_exists()? {
        for entry in fs::read_dir(dir.join(parts))? {
            let entry = entry?;
            all.extend(entry.file_name().to_string_lossy().starts_with(name).then(|| entry.path()));
        }
        all.sort_by_key(|file| *file != manifest);
    }
    all.extend(single.try_exists()?.then_some(single));
    Ok(all)
}

/// Whether the snapshot began after the last write to the log. That of a full copy has the time of another host, so the
/// time of its file must agree.
fn is_later(snapshot: &Path, log: &[PathBuf]) -> io::Result<bool> {
    let mut head = Vec::new();
    File::open(snapshot)?.take(HEAD_BYTES).read_to_end(&mut head)?;
    let field =
        memchr::memmem::find(&head, BEGAN_FIELD).and_then(|at| head[at + BEGAN_FIELD.len()..].first_chunk());
    let began =
        field.map_or(0, |bytes| i64::from(u32::from_le_bytes(*bytes))).min(snapshot.metadata()?.mtime());
    log.iter().try_fold(true, |is_later, file| Ok(is_later && file.metadata()?.mtime() < began))
}

fn copy_durably(from: &Path, to: &Path) -> io::Result<()> {
    if_exists(fs::remove_file(to))?;
    let (mut source, mut copy) = (File::open(from)?, File::create_new(to)?);
    let about = source.metadata()?;
    copy.set_permissions(about.permissions())?;
    if rustix::process::geteuid().is_root() {
        fchown(&copy, Some(about.uid()), Some(about.gid()))?;
    }
    io::copy(&mut source, &mut copy)?;
    copy.sync_all()
}

fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    to.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}

fn if_exists(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
