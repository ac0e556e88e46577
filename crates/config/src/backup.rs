//! The keys of a group that switch its backup on, and `[backup.*]` of a node.
//!
//! A group has only the names of its store and its key. So no path and no secret is in the log, and an admin of a group
//! can send its data only to a store that the owner of the host has named.

use super::credentials;
use super::credentials::{file_of, read_password, read_username, warn_if_open};
use super::section::{DurationLimit, Findings, Section, ValueError, boolean, duration_up_to, parsed, string};
use primacy_backup_restore::{Endpoint, Scratch};
use primacy_backup_store::{Backup, Keys, Location, Store, Versions};
use primacy_core::{Address, BackupSpec, GroupName, GroupSpec};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use toml::{Table, Value};

const DAY_MS: u64 = 86_400_000;
const TIME_MAX: DurationLimit = DurationLimit { max: Duration::from_hours(24 * 3_660), words: "ten years" };

/// `[backup.*]`.
#[derive(Clone, Debug)]
pub struct BackupConfig {
    /// The stores, by name.
    pub stores: BTreeMap<String, BackupStore>,
    /// The key files, by name.
    pub keys: BTreeMap<String, Keys>,
    /// Where this node restores.
    pub scratch: Scratch,
}

/// `[backup.stores.NAME]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupStore {
    /// The directory or the bucket.
    pub location: Location,
    /// The endpoint and the login of a bucket.
    pub credentials_file: Option<PathBuf>,
    /// Who deletes old objects.
    pub pruner: Pruner,
    /// Whether the node only restores from it.
    pub is_read_only: bool,
    /// Takes the place of `location`. No file sets it; a simulation does.
    pub stand_in: Option<Store>,
}

/// Who deletes the objects that the retention no longer needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pruner {
    /// This node.
    Node {
        /// The file with the login that the node uses to delete objects.
        credentials_file: Option<PathBuf>,
    },
    /// `primacy backup prune` on another host.
    Operator,
}

impl BackupStore {
    /// Opens the store with a login.
    ///
    /// # Errors
    /// The file of credentials cannot be used.
    pub fn open(
        &self,
        credentials_file: Option<&Path>,
        versions: Versions,
    ) -> primacy_backup_store::Result<Store> {
        let store = self
            .stand_in
            .clone()
            .map_or_else(|| Store::open(&self.location, credentials_file, versions), Ok)?;
        Ok(if self.is_read_only { store.read_only() } else { store })
    }

    /// The text of a file of credentials for another host, and that of its `ca_file`, which is `ca_name` there.
    ///
    /// # Errors
    /// The store cannot be opened with that file.
    pub fn copy_login(
        location: &Location,
        file: &Path,
        ca_name: &str,
    ) -> Result<(String, Option<String>), String> {
        Store::open(location, Some(file), Versions::Current).map_err(|error| error.to_string())?;
        let read =
            |file: &Path| super::read_text(file).map_err(|error| format!("{}: {error}", file.display()));
        let mut login: Table = read(file)?.parse().map_err(|_| format!("{} is not TOML", file.display()))?;
        let named = login.get_mut("ca_file").map(|name| std::mem::replace(name, ca_name.into()));
        let authority = named.as_ref().and_then(Value::as_str).map(|name| read(&file.with_file_name(name)));
        Ok((login.to_string(), authority.transpose()?))
    }
}

impl BackupConfig {
    /// The backup of a group. It is written with the group's key, and read with every key of this node.
    ///
    /// # Errors
    /// The group has no backup, this node lacks its store or its key, or the store cannot be opened.
    pub fn open(&self, group: &GroupSpec, versions: Versions) -> Result<Backup, String> {
        let (store, keys) = self.parts(group)?;
        let opened = store.open(store.credentials_file.as_deref(), versions);
        Ok(Backup::new(opened.map_err(|error| error.to_string())?, group.name.clone(), keys))
    }

    /// Opens the backup of a group with the login that may delete. Returns none if this node does not prune.
    ///
    /// # Errors
    /// As [`BackupConfig::open`].
    pub fn open_to_prune(&self, group: &GroupSpec) -> Result<Option<Backup>, String> {
        let (store, keys) = self.parts(group)?;
        let Pruner::Node { credentials_file } = &store.pruner else { return Ok(None) };
        let opened = store.open(credentials_file.as_deref(), Versions::Current);
        Ok(Some(Backup::new(opened.map_err(|error| error.to_string())?, group.name.clone(), keys)))
    }

    /// The store and the keys of a group.
    ///
    /// # Errors
    /// The group has no backup, or this node lacks its store or its key.
    pub fn parts(&self, group: &GroupSpec) -> Result<(&BackupStore, Keys), String> {
        let off = || format!("{} has no backup; set backup_store in groups.toml", group.name);
        let BackupSpec { store, key, .. } = group.backup().ok_or_else(off)?;
        let store =
            self.stores.get(store).ok_or_else(|| format!("node.toml has no [backup.stores.{store}]"))?;
        let own = self.keys.get(key).ok_or_else(|| format!("node.toml has no [backup.keys.{key}]"))?;
        let others = self.keys.values().filter(|other| *other != own);
        Ok((store, others.fold(own.clone(), |keys, other| keys.with_older(other))))
    }
}

pub(super) fn read_spec(group: &Section<'_>) -> Option<BackupSpec> {
    let name = |v: &Value| string(v, "a name from node.toml", "\"default\"").map(str::to_owned);
    let ms = |v: &Value| {
        duration_up_to(string(v, "a duration", "\"7d\"")?, "\"7d\"", TIME_MAX)
            .map(|time| time.as_millis() as u64)
    };
    let store = group.optional("backup_store", name);
    let key = group.optional("backup_key", name).unwrap_or_else(|| "default".to_owned());
    let retention_ms = group.optional("backup_retention", ms).unwrap_or(7 * DAY_MS);
    let test = group.optional("backup_test", |v| (v.as_str() != Some("off")).then(|| ms(v)).transpose());
    if !has(group, "backup_store") {
        refuse(group, &["backup_key", "backup_retention", "backup_test"], "without backup_store");
    }
    Some(BackupSpec { store: store?, key, retention_ms, test_every_ms: test.unwrap_or(Some(DAY_MS)) })
}

pub(super) fn read(root: &Section<'_>, base: &Path, data_dir: &Path, warned: &Findings) -> BackupConfig {
    let none = Table::new();
    let empty = || Section::new("backup", &none, root.findings());
    let section = root.section("backup").unwrap_or_else(empty);
    let stores = by_name(&section, "stores", |store| read_store(store, base, warned));
    let keys = by_name(&section, "keys", |key| {
        key.required("file", "file = \"backup.key\"", |v| {
            let file = file_of(v, base)?;
            warn_if_open(key, "file", &file, warned);
            let remedy = "copy the file of the other nodes; `primacy backup key` makes the first one";
            Keys::read(&file).map_err(|error| ValueError::new(error.to_string(), remedy))
        })
    });
    let scratch = read_scratch(section.section("scratch").unwrap_or_else(empty), base, data_dir, warned);
    section.finish();
    BackupConfig { stores, keys, scratch }
}

fn by_name<T>(
    parent: &Section<'_>,
    key: &'static str,
    read: impl Fn(&Section<'_>) -> Option<T>,
) -> BTreeMap<String, T> {
    let mut all = BTreeMap::new();
    let Some(section) = parent.section(key) else { return all };
    for (name, child) in section.names().filter_map(|name| Some((name, section.child(name)?))) {
        if let Err(error) = GroupName::new(name) {
            section.wrong(name, ValueError::new(error.reason, "choose a name such as default"));
        }
        all.extend(read(&child).map(|value| (name.to_owned(), value)));
        child.finish();
    }
    all
}

/// A directory is not opened here: a node must also start while its mount is missing.
fn read_store(section: &Section<'_>, base: &Path, warned: &Findings) -> Option<BackupStore> {
    const EXAMPLE: &str = "\"s3://bucket/prefix\" or \"/mnt/backup\"";
    let location =
        section.required("url", "url = \"/mnt/backup\"", |v| parsed::<Location>(v, "a store", EXAMPLE));
    let bucket = location.as_ref().filter(|location| matches!(location, Location::S3 { .. }));
    let [credentials_file, of_pruner] = ["credentials_file", "prune_credentials_file"].map(|key| {
        section.optional(key, |v| {
            let file = file_of(v, base)?;
            warn_if_open(section, key, &file, warned);
            let opened = bucket.map(|bucket| Store::open(bucket, Some(&file), Versions::Current)).transpose();
            opened.map(|_| file).map_err(|error| ValueError::new(error.to_string(), "correct that file"))
        })
    });
    let pruner = if section.optional("prune", boolean) == Some(false) {
        refuse(section, &["prune_credentials_file"], "with prune = false");
        Pruner::Operator
    } else {
        Pruner::Node { credentials_file: of_pruner.or_else(|| credentials_file.clone()) }
    };
    let is_read_only = section.optional("read_only", boolean).unwrap_or(false);
    match location.as_ref()? {
        Location::Directory(_) => {
            refuse(section, &["credentials_file", "prune_credentials_file"], "for a directory");
        }
        Location::S3 { .. } => {
            section.required("credentials_file", "credentials_file = \"s3.toml\"", |_| Ok(()))?;
        }
    }
    Some(BackupStore { location: location?, credentials_file, pruner, is_read_only, stand_in: None })
}

fn read_scratch(section: Section<'_>, base: &Path, data_dir: &Path, warned: &Findings) -> Scratch {
    let program = section.optional("program", |v| {
        let text = string(v, "a program", "\"redis-server\"")?;
        Ok(if text.contains('/') { base.join(text) } else { text.into() })
    });
    let arguments = section.optional("arguments", |v| {
        let words = super::groups::texts(v, "arguments", "[\"--loadmodule\", \"/opt/json.so\"]")?;
        Ok(words.into_iter().map(str::to_owned).collect())
    });
    let directory =
        section.optional("directory", |v| file_of(v, base)).unwrap_or_else(|| data_dir.join("scratch"));
    let address = section.optional("address", |v| parsed::<Address>(v, "an address", "\"127.0.0.1:6390\""));
    if has(&section, "address") {
        refuse(&section, &["program", "arguments", "directory"], "with address");
    } else {
        refuse(
            &section,
            &["username", "password_file", "ca_file", "cert_file", "key_file"],
            "without address",
        );
    }
    let (username, password) = (read_username(&section), read_password(&section, base, warned));
    let tls = credentials::read_tls(&section, base, password.is_some(), warned).map(|tls| tls.client);
    if address.as_ref().is_some_and(|address| address.tls) && !has(&section, "cert_file") {
        let remedy = "add ca_file, cert_file and key_file, such as those of [tls]";
        section
            .wrong("cert_file", ValueError::new("it is missing, and the scratch server speaks TLS", remedy));
    }
    section.finish();
    let Some(address) = address else {
        return Scratch::Program { program, arguments: arguments.unwrap_or_default(), directory };
    };
    let passwords = password.iter().map(|secret| secret.expose().to_owned()).collect();
    Scratch::Server(Endpoint { address, username, passwords, tls })
}

fn has(section: &Section<'_>, key: &str) -> bool {
    section.names().any(|name| name == key)
}

fn refuse(section: &Section<'_>, keys: &[&str], when: &str) {
    for key in keys.iter().filter(|key| has(section, key)) {
        section.wrong(key, ValueError::new(format!("it has no effect {when}"), "remove it"));
    }
}
