//! For tests: what a disk may hold after a power cut at any step.
//!
//! The problem: a process sees its own writes whether or not they are on the disk. The idea: [`crate::files`]
//! reports each step, and [`PowerCutDisk`] separates synced from unsynced data. After a power cut the disk holds any
//! subset of the unsynced blocks, and the first part, of any length, of the unsynced changes of directories.
#![allow(clippy::unwrap_used)]

use rand::RngExt;
use rand::rngs::SmallRng;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The size that a disk writes atomically.
const BLOCK: usize = 512;

/// A step of [`crate::files`] that changes the disk or syncs it.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Create(PathBuf),
    CreateDir(PathBuf),
    Write(PathBuf, u64, Vec<u8>),
    Cut(PathBuf, u64),
    Rename(PathBuf, PathBuf),
    Remove(PathBuf),
    SyncData(PathBuf),
    SyncAll(PathBuf),
    SyncDir(PathBuf),
}

thread_local! {
    static STEPS: RefCell<Option<Vec<Step>>> = const { RefCell::new(None) };
}

/// Records a step of this thread, if [`record`] was called.
pub(crate) fn saw(step: impl FnOnce() -> Step) {
    STEPS.with_borrow_mut(|steps| {
        if let Some(steps) = steps {
            steps.push(step());
        }
    });
}

/// Starts to record the steps of this thread.
pub(crate) fn record() {
    STEPS.set(Some(Vec::new()));
}

/// How many steps were recorded.
pub(crate) fn recorded() -> usize {
    STEPS.with_borrow(|steps| steps.as_ref().map_or(0, Vec::len))
}

/// The recorded steps. Ends the recording.
pub(crate) fn recording() -> Vec<Step> {
    STEPS.take().unwrap_or_default()
}

/// Identifies a file or directory independently of its name.
type Inode = usize;

/// The names in all directories.
type Names = BTreeMap<(Inode, OsString), Inode>;

#[derive(Clone, Debug, Default)]
struct File {
    is_dir: bool,
    /// The content that is certainly on the disk.
    synced: Vec<u8>,
    /// The content that the process sees.
    seen: Vec<u8>,
}

/// A change of directories.
#[derive(Clone, Debug)]
enum DirectoryChange {
    Add(Inode, OsString, Inode),
    Move((Inode, OsString), (Inode, OsString), Inode),
    Remove(Inode, OsString),
}

impl DirectoryChange {
    /// A renamed file is durable when its new directory is synced.
    fn is_in(&self, dir: Inode) -> bool {
        let (DirectoryChange::Add(changed, ..)
        | DirectoryChange::Move(_, (changed, _), _)
        | DirectoryChange::Remove(changed, _)) = self;
        *changed == dir
    }

    fn apply(&self, names: &mut Names) {
        match self {
            DirectoryChange::Add(dir, name, number) => drop(names.insert((*dir, name.clone()), *number)),
            DirectoryChange::Move(from, to, number) => {
                names.remove(from);
                names.insert(to.clone(), *number);
            }
            DirectoryChange::Remove(dir, name) => drop(names.remove(&(*dir, name.clone()))),
        }
    }
}

/// The disk under one directory, which has the number 0.
#[derive(Clone, Debug)]
pub(crate) struct PowerCutDisk {
    root: PathBuf,
    files: Vec<File>,
    /// The names that the process sees.
    names: Names,
    /// The names that are certainly on the disk.
    synced_names: Names,
    unsynced: Vec<DirectoryChange>,
}

impl PowerCutDisk {
    /// A disk with the content of `dir`, all of it synced.
    pub(crate) fn of(dir: &Path) -> Self {
        let root = File { is_dir: true, ..File::default() };
        let names = Names::new();
        let unsynced = Vec::new();
        let mut disk =
            Self { root: dir.to_owned(), files: vec![root], synced_names: names.clone(), names, unsynced };
        disk.add(dir, 0);
        disk.synced_names = disk.names.clone();
        disk
    }

    fn add(&mut self, dir: &Path, number: Inode) {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            let is_dir = path.is_dir();
            let seen = if is_dir { Vec::new() } else { fs::read(&path).unwrap() };
            let inside = self.files.len();
            self.names.insert((number, path.file_name().unwrap().to_owned()), inside);
            self.files.push(File { is_dir, synced: seen.clone(), seen });
            if is_dir {
                self.add(&path, inside);
            }
        }
    }

    /// None for files of sled, which [`crate::files`] does not create.
    fn find(&self, path: &Path) -> Option<Inode> {
        let inside = path.strip_prefix(&self.root).unwrap();
        inside.iter().try_fold(0, |dir, name| self.names.get(&(dir, name.to_owned())).copied())
    }

    fn file(&mut self, path: &Path) -> Option<&mut File> {
        self.find(path).map(|number| &mut self.files[number])
    }

    /// The directory of `path` and the name in it.
    fn place(&self, path: &Path) -> (Inode, OsString) {
        (self.find(path.parent().unwrap()).unwrap(), path.file_name().unwrap().to_owned())
    }

    fn name(&mut self, naming: DirectoryChange) {
        naming.apply(&mut self.names);
        self.unsynced.push(naming);
    }

    pub(crate) fn take(&mut self, step: &Step) {
        match step {
            Step::Create(path) | Step::CreateDir(path) => {
                let is_dir = matches!(step, Step::CreateDir(_));
                if let Some(file) = self.file(path) {
                    return file.seen.clear();
                }
                self.files.push(File { is_dir, ..File::default() });
                let (dir, name) = self.place(path);
                self.name(DirectoryChange::Add(dir, name, self.files.len() - 1));
            }
            Step::Write(path, at, bytes) => {
                let (file, at) = (self.file(path).unwrap(), *at as usize);
                file.seen.resize(file.seen.len().max(at + bytes.len()), 0);
                file.seen[at..at + bytes.len()].copy_from_slice(bytes);
            }
            Step::Cut(path, length) => self.file(path).unwrap().seen.truncate(*length as usize),
            Step::Rename(from, to) => {
                let number = self.find(from).unwrap();
                self.name(DirectoryChange::Move(self.place(from), self.place(to), number));
            }
            Step::Remove(path) => {
                let (dir, name) = self.place(path);
                self.name(DirectoryChange::Remove(dir, name));
            }
            Step::SyncData(path) => {
                // fdatasync does not make a shorter length durable.
                if let Some(file) = self.file(path) {
                    let beyond = file.synced.split_off(file.seen.len().min(file.synced.len()));
                    file.synced.clone_from(&file.seen);
                    file.synced.extend(beyond);
                }
            }
            Step::SyncAll(path) => {
                if let Some(file) = self.file(path) {
                    file.synced.clone_from(&file.seen);
                }
            }
            Step::SyncDir(path) => {
                let dir = self.find(path);
                let is_synced = |naming: &DirectoryChange| dir.is_some_and(|dir| naming.is_in(dir));
                let (synced, unsynced): (Vec<_>, _) =
                    std::mem::take(&mut self.unsynced).into_iter().partition(is_synced);
                self.unsynced = unsynced;
                for naming in synced {
                    naming.apply(&mut self.synced_names);
                }
            }
        }
    }

    /// Writes to `to` what the disk may hold after a power cut now.
    pub(crate) fn cut(&self, to: &Path, rng: &mut SmallRng) {
        let mut names = self.synced_names.clone();
        let arrived = rng.random_range(0..=self.unsynced.len());
        for naming in &self.unsynced[..arrived] {
            naming.apply(&mut names);
        }
        let arrived = [0.0, 1.0, rng.random_range(0.0..1.0)][rng.random_range(0..3)];
        self.write(0, to, &names, arrived, rng);
    }

    fn write(&self, dir: Inode, to: &Path, names: &Names, arrived: f64, rng: &mut SmallRng) {
        fs::create_dir_all(to).unwrap();
        for ((_, name), number) in names.range((dir, OsString::new())..(dir + 1, OsString::new())) {
            let (path, file) = (to.join(name), &self.files[*number]);
            if file.is_dir {
                self.write(*number, &path, names, arrived, rng);
            } else {
                fs::write(&path, torn(file, arrived, rng)).unwrap();
            }
        }
    }
}

/// Uses memory if possible, because real syncs would only take time.
pub(crate) fn new_dir() -> TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

/// Each block of a file as it was last synced or last written.
fn torn(file: &File, arrived: f64, rng: &mut SmallRng) -> Vec<u8> {
    let mut disk = file.synced.clone();
    if rng.random_bool(arrived) {
        disk.resize(file.seen.len(), 0);
    }
    for (old, new) in disk.chunks_mut(BLOCK).zip(file.seen.chunks(BLOCK)) {
        if old != new && rng.random_bool(arrived) {
            let length = old.len().min(new.len());
            old[..length].copy_from_slice(&new[..length]);
        }
    }
    disk
}
