//! Checks again and again whether this node could record, and whether other nodes see its store.
//!
//! Each node leaves a random mark in a directory, and reads those of the others. A fixed id would not tell a directory
//! from its copy.

use super::take_result;
use crate::credentials::access_for;
use primacy_backup_store::{Backup, Location, Versions, inherit_rights};
use primacy_config::NodeConfig;
use primacy_core::view::{StoreAccess, StoreView};
use primacy_core::{GroupName, GroupSpec, Moment};
use primacy_runtime::{Task, blocking, now, random_u64, spawn};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Each request to a bucket costs money.
const BUCKET_EVERY: Duration = Duration::from_secs(15);
/// A check that hangs, as on a lost mount, counts as failed. No other one begins meanwhile.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const MARK_DIGITS: usize = 16;

/// The checks of one group.
#[derive(Default)]
pub(super) struct StoreCheck {
    /// None until the first check has ended.
    pub(super) access: Option<StoreAccess>,
    /// The backup, as the last check that passed has found it. A new mark means that the store was emptied or replaced.
    pub(super) opened: Option<(Backup, StoreView)>,
    /// Whether the recorder of this node has trouble with the store.
    pub(super) is_in_doubt: bool,
    /// The node.toml and the name of the key that it was opened with.
    opened_with: Option<(Arc<NodeConfig>, String)>,
    asked_with: Option<(Arc<NodeConfig>, String)>,
    asked_at: Moment,
    running: Option<Task<Result<(Backup, StoreView), String>>>,
}

/// What is tried in a bucket. A write costs more, and finds a login that may only read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Probe {
    Read,
    Write,
}

impl StoreCheck {
    /// Takes in a check that has ended, and begins one that is due. Returns whether the backup was opened anew.
    /// `me` is the id of the data directory: a node of another cluster may have the id of this node.
    pub(super) fn advance(&mut self, config: &Arc<NodeConfig>, me: u64, group: &GroupSpec) -> bool {
        let Some((spec, store)) =
            group.backup().and_then(|spec| Some((spec, config.backup.stores.get(&spec.store)?)))
        else {
            *self = StoreCheck { access: Some(StoreAccess::Unnamed), ..StoreCheck::default() };
            return false;
        };
        let is_present = |with: &Option<(Arc<NodeConfig>, String)>| {
            with.as_ref().is_some_and(|(before, key)| Arc::ptr_eq(before, config) && *key == spec.key)
        };
        let (mut is_new, waited) = (false, now().since(self.asked_at));
        let result = take_result(&mut self.running).map(|ended| ended.map_err(|error| error.to_string())?);
        match result.filter(|_| is_present(&self.asked_with)) {
            Some(Ok((backup, view))) => {
                is_new = !is_present(&self.opened_with);
                (self.access, self.opened) = (Some(StoreAccess::Open(view.clone())), Some((backup, view)));
                self.opened_with.clone_from(&self.asked_with);
            }
            Some(Err(why)) => self.access = Some(StoreAccess::Fails(why)),
            None if self.running.is_some() && waited > ANSWER_WITHIN => {
                let trouble = self.opened.as_ref().and_then(|(backup, _)| backup.trouble());
                self.access = Some(StoreAccess::Fails(
                    trouble.unwrap_or_else(|| format!("{} does not answer", store.location)),
                ));
            }
            None => {}
        }
        let is_calm = !self.is_in_doubt
            && matches!((&store.location, &self.access), (Location::S3 { .. }, Some(StoreAccess::Open(_))));
        let is_due = self.running.is_none() && waited >= if is_calm { BUCKET_EVERY } else { CHECK_EVERY };
        if is_due || !is_present(&self.asked_with) {
            let (backup, view) = self.opened.clone().unzip();
            let (backup, mark) =
                (backup.filter(|_| is_present(&self.opened_with)), view.map(|view| view.mark));
            let probe = if is_calm && backup.is_some() { Probe::Read } else { Probe::Write };
            self.running = Some(spawn(check(config.clone(), me, group.clone(), backup, mark, probe)));
            (self.asked_with, self.asked_at) = (Some((config.clone(), spec.key.clone())), now());
        }
        is_new
    }
}

/// Why this node must not record, whatever the store does.
pub(super) fn refusal(config: &NodeConfig, group: &GroupSpec) -> Option<String> {
    // A promotion closes the connections of that user. No other reader could be kept from attaching to the new primary.
    if group.has_fence_quorum() && access_for(&config.redis, &group.name).own_user().is_none() {
        return Some(
            "a backup needs a Redis user of Primacy's own, and [redis.default] has no username".to_owned(),
        );
    }
    match config.backup.parts(group) {
        Ok((store, _)) => store.is_read_only.then(|| "node.toml names its store as read-only".to_owned()),
        Err(why) => Some(why),
    }
}

async fn check(
    config: Arc<NodeConfig>,
    me: u64,
    group: GroupSpec,
    backup: Option<Backup>,
    mark: Option<String>,
    probe: Probe,
) -> Result<(Backup, StoreView), String> {
    let on_disk = blocking(move || {
        refusal(&config, &group).map_or(Ok(()), Err)?;
        let (store, keys) = config.backup.parts(&group)?;
        let backup = backup.map_or_else(|| config.backup.open(&group, Versions::Current), Ok)?;
        let marks = match &store.location {
            Location::Directory(root) => Some(
                exchange_marks(root, &group.name, me, mark.as_deref())
                    .map_err(|error| unwritable(root, &error))?,
            ),
            Location::S3 { .. } => None,
        };
        Ok::<_, String>((backup, marks, keys.id().to_string()))
    });
    let (backup, marks, key_id) = on_disk.await.map_err(|error| error.to_string())??;
    let id = backup.store_id().await.map_err(|error| error.to_string())?;
    if marks.is_some() {
        backup.check_folders().await.map_err(|error| error.to_string())?;
    } else if probe == Probe::Write {
        backup.check_writing().await.map_err(|error| error.to_string())?;
    }
    let (mark, marks) = marks.unwrap_or_else(|| (String::new(), vec![String::new()]));
    let marks = marks.iter().map(|mark| format!("{id}/{mark}")).collect();
    Ok((backup, StoreView { mark: format!("{id}/{mark}"), marks, key_id }))
}

fn unwritable(root: &Path, error: &io::Error) -> String {
    let hint = match error.kind() {
        io::ErrorKind::ReadOnlyFilesystem => {
            "; under systemd, name it in ReadWritePaths and restart the node"
        }
        io::ErrorKind::PermissionDenied => primacy_backup_store::SHARING_HINT,
        _ => "",
    };
    format!("cannot write into {}: {error}{hint}", root.display())
}

/// Returns the mark of this node, and those of all nodes. The store's own directory is never created.
fn exchange_marks(
    root: &Path,
    group: &GroupName,
    me: u64,
    known: Option<&str>,
) -> io::Result<(String, Vec<String>)> {
    let mut directory = root.to_owned();
    for name in [".nodes", group.as_str()] {
        directory.push(name);
        let created = fs::create_dir(&directory).map(|()| inherit_rights(&directory, 0o2777));
        created.or_else(|error| if directory.is_dir() { Ok(()) } else { Err(error) })?;
    }
    let read = |file: &Path| fs::read_to_string(file).ok().filter(|mark| mark.len() == MARK_DIGITS);
    let file = directory.join(format!("{me:016x}"));
    let mark = read(&file).filter(|found| known.is_some_and(|known| known.ends_with(found)));
    let mark = mark.unwrap_or_else(|| format!("{:0MARK_DIGITS$x}", random_u64()));
    // Written each time, which finds a store that is full or read-only.
    let next = file.with_extension("new");
    fs::write(&next, &mark)?;
    inherit_rights(&next, 0o664);
    fs::rename(next, file)?;
    Ok((mark, fs::read_dir(directory)?.filter_map(|entry| read(&entry.ok()?.path())).collect()))
}
