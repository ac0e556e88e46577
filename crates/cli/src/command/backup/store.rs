//! The ways from a command to a backup: its flags, a node.toml, or a node.

use super::others::{self, Use};
use crate::args::Global;
use crate::command::{Ask, failure_of, invalid_file};
use crate::exit::Failure;
use crate::screen::Screen;
use bytes::Bytes;
use clap::Args;
use futures::future::BoxFuture;
use primacy_backup_store::{Backup, Entry, Error, FamilyKey, Fault, Keys, Objects, PATIENCE, Versions};
use primacy_client::{Client, ClientError};
use primacy_config::{BackupConfig, BackupStore, NodeConfig, Pruner};
use primacy_core::{GroupName, WallTime};
use primacy_wire::v1;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

const WITHOUT_NODE: &str = "give --store with --backup-key-file, or --config with a node.toml that has them";

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Without a node")]
pub(crate) struct StoreArgs {
    /// Take the store and the keys from this node.toml
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// The store: a directory, s3://BUCKET/PREFIX, or a name from --config
    #[arg(long, value_name = "STORE")]
    store: Option<String>,

    /// A key file of the backup; give it once for each
    #[arg(long, value_name = "FILE")]
    backup_key_file: Vec<PathBuf>,

    /// The endpoint and the login of the bucket
    #[arg(long, value_name = "FILE")]
    credentials_file: Option<PathBuf>,

    /// Also read the objects that were deleted or overwritten in a bucket with versions
    #[arg(long)]
    pub(crate) hidden_versions: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Read,
    Delete,
}

struct ThroughNode {
    client: Client,
    group: GroupName,
}

impl StoreArgs {
    /// The history that has `branch`, or else that of the group. Warns of the other ones.
    pub(crate) async fn open(
        &self,
        global: &Global,
        group: &GroupName,
        branch: Option<&str>,
        purpose: Use,
    ) -> Result<Backup, Failure> {
        let backup = select_family(self.open_for(Purpose::Read, global, group).await?, branch).await?;
        if branch.is_none() {
            let histories = backup.other_histories().await.map_err(failure)?;
            others::warn(group, &histories.into_iter().map(others::to_wire).collect::<Vec<_>>(), purpose)?;
        }
        Ok(backup)
    }

    /// [`super::catch_up()`], if the backup is read through a node.
    pub(crate) async fn catch_up(
        &self,
        global: &Global,
        group: &GroupName,
        wanted: Option<WallTime>,
    ) -> Result<Option<WallTime>, Failure> {
        if !self.needs_node() {
            return Ok(wanted);
        }
        // A node reads the store also without a leader.
        let caught_up =
            super::catch_up(&Ask::new(global, Screen::stdout(global.output))?, group, wanted).await;
        // Nothing is written into the backup of a removed shard.
        if caught_up.as_ref().is_err_and(|failure| !failure.may_name_no_group) {
            tracing::warn!("no leader tells whether the backup has the newest commands");
        }
        Ok(caught_up.map_or(wanted, |reach| reach.time(wanted)))
    }

    pub(super) async fn open_for(
        &self,
        purpose: Purpose,
        global: &Global,
        group: &GroupName,
    ) -> Result<Backup, Failure> {
        if purpose == Purpose::Delete || !self.needs_node() {
            return self.direct(purpose, group);
        }
        let node = ThroughNode {
            client: Ask::new(global, Screen::stdout(global.output))?.client,
            group: group.clone(),
        };
        // A refusal of this first request keeps its exit code.
        let listing = node.listing("").await.map_err(|error| match error {
            ClientError::Unreachable { .. } | ClientError::NoLeader { .. } => {
                Failure { message: reason(&error), ..failure_of(&error) }
                    .remedy(format!("name a node that has the store by --endpoints, or {WITHOUT_NODE}"))
            }
            _ => failure_of(&error),
        })?;
        let (backup, v1::BackupListing { owner, replids, .. }) =
            (Backup::remote(group.clone(), Arc::new(node)), listing);
        Ok(if owner.is_some() { backup.for_family(FamilyKey { owner, replids }) } else { backup })
    }

    pub(crate) fn needs_node(&self) -> bool {
        matches!(
            self,
            StoreArgs { config: None, store: None, credentials_file: None, hidden_versions: false, .. }
        ) && self.backup_key_file.is_empty()
    }

    pub(super) fn is_named_alone(&self) -> bool {
        self.store.is_some() && self.config.is_none()
    }

    fn direct(&self, purpose: Purpose, group: &GroupName) -> Result<Backup, Failure> {
        // Hidden objects are about to expire, so no visible one may be deleted in their favour.
        if purpose == Purpose::Delete && self.hidden_versions {
            return Err(Failure::usage("hidden versions cannot be pruned")
                .remedy("let a rule of the bucket expire them"));
        }
        let load = |path: &PathBuf| NodeConfig::load(path).map_err(|problems| invalid_file(path, &problems));
        let config = self.config.as_ref().map(load).transpose()?.map(|config| config.backup);
        let named = self.named_store(config.as_ref())?;
        let of_config = match (purpose, &named.pruner) {
            (Purpose::Delete, Pruner::Node { credentials_file }) => credentials_file,
            (Purpose::Delete, Pruner::Operator) | (Purpose::Read, _) => &named.credentials_file,
        };
        let versions = if self.hidden_versions { Versions::Hidden } else { Versions::Current };
        let credentials_file = self.credentials_file.as_deref().or(of_config.as_deref());
        let store = named.open(credentials_file, versions).map_err(failure)?;
        let given = self.backup_key_file.iter().map(|file| Keys::read(file)).collect::<Result<Vec<_>, _>>();
        let keys = given
            .map_err(failure)?
            .into_iter()
            .chain(config.into_iter().flat_map(|config| config.keys.into_values()));
        let keys = keys.reduce(|keys, more| keys.with_older(&more));
        let keys =
            keys.ok_or_else(|| Failure::usage("a backup needs its key").remedy("give --backup-key-file"))?;
        Ok(Backup::new(store, group.clone(), keys))
    }

    fn named_store(&self, config: Option<&BackupConfig>) -> Result<BackupStore, Failure> {
        let stores: Vec<_> = config.iter().flat_map(|config| &config.stores).collect();
        let Some(text) = &self.store else {
            let names: Vec<_> = stores.iter().map(|(name, _)| name.as_str()).collect();
            return match stores[..] {
                [] => Err(Failure::usage("no store is named").remedy(WITHOUT_NODE)),
                [(_, store)] => Ok(store.clone()),
                _ => Err(Failure::usage(format!("the file has the stores {}", names.join(", ")))
                    .remedy("choose by --store")),
            };
        };
        if let Some((_, store)) = stores.into_iter().find(|(name, _)| *name == text) {
            return Ok(store.clone());
        }
        let absolute = match std::fs::canonicalize(text) {
            Ok(path) => path.display().to_string(),
            Err(_) if text.starts_with('/') || text.contains("://") => text.clone(),
            Err(_) => {
                return Err(Failure::usage(format!("{text} is no directory, and no store of --config")));
            }
        };
        Ok(BackupStore {
            stand_in: None,
            location: absolute.parse().map_err(failure)?,
            credentials_file: None,
            pruner: Pruner::Operator,
            is_read_only: false,
        })
    }
}

/// The family that has `branch`. Without one, the group's if a node has named it, or else the newest.
pub(super) async fn select_family(backup: Backup, branch: Option<&str>) -> Result<Backup, Failure> {
    let knows_group = backup.family_key().is_some();
    let Some(branch) = branch else {
        return if knows_group {
            Ok(backup)
        } else {
            backup.restrict_to_newest_family().await.map_err(failure)
        };
    };
    if let Some(other) = backup.other_family_of_branch(branch).await.map_err(failure)? {
        return Ok(other);
    }
    let branches = backup.catalogue().await.map_err(failure)?.branches();
    if branches.iter().any(|known| known.end.replid.starts_with(branch)) {
        return Ok(backup);
    }
    let group = backup.group();
    let message =
        format!("the backup has no branch {branch}; `primacy backup list {group}` shows its branches");
    Err(Failure::refused(primacy_backup_restore::Check::Moment.word(), message))
}

impl ThroughNode {
    fn request(&self, name: &str) -> v1::BackupObjectRequest {
        v1::BackupObjectRequest { group: self.group.to_string(), name: name.to_owned() }
    }

    async fn listing(&self, folder: &str) -> Result<v1::BackupListing, ClientError> {
        self.patiently(|| async { self.client.admin().list_backup(self.request(folder)).await }).await
    }

    /// A node is silent while it repeats a request to its store, and that may outlast the timeout of this command.
    async fn patiently<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        call: impl Fn() -> F,
    ) -> Result<T, ClientError> {
        let (began, is_silence) =
            (Instant::now(), |error: &ClientError| matches!(error, ClientError::Unreachable { .. }));
        loop {
            let result = call().await;
            if !result.as_ref().is_err_and(is_silence)
                || began.elapsed() > PATIENCE
                || self
                    .client
                    .admin()
                    .cluster_status(v1::ClusterStatusRequest::default())
                    .await
                    .as_ref()
                    .is_err_and(is_silence)
            {
                return result;
            }
            tracing::warn!("the node gets no answer from the store; the request is repeated");
        }
    }
}

impl Objects for ThroughNode {
    fn list<'a>(&'a self, folder: &'a str) -> BoxFuture<'a, Result<Vec<Entry>, Error>> {
        Box::pin(async move {
            let listing = self.listing(folder).await.map_err(|error| unread(&error))?;
            Ok(listing
                .entries
                .into_iter()
                .map(|entry| Entry { name: entry.name, bytes: entry.bytes })
                .collect())
        })
    }

    fn read<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Bytes, Error>> {
        Box::pin(async move {
            let object = self
                .patiently(|| async { self.client.admin().read_backup(self.request(name)).await })
                .await
                .map_err(|error| unread(&error))?;
            object.fault.map_or(Ok(object.content.into()), |fault| Err(Fault::Reported(fault).of(name)))
        })
    }
}

fn unread(error: &ClientError) -> Error {
    Error::Store { action: "read the backup through a node".to_owned(), reason: reason(error) }
}

/// Reading needs no leader. The client reports every node that cannot serve as the lack of one.
fn reason(error: &ClientError) -> String {
    if let ClientError::NoLeader { detail } = error { detail.clone() } else { error.to_string() }
}

pub(super) fn failure(error: Error) -> Failure {
    if let Error::Config(message) = error {
        Failure::usage(message)
    } else {
        Failure::failed(error.to_string())
    }
}
