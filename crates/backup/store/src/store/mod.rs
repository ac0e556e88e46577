//! Where objects lie. A store knows names and bytes, and nothing of their meaning.

mod attempts;
mod credentials;
mod directory;
mod http;
mod memory;
mod s3;
mod versions;

pub use attempts::{PATIENCE, Passing};
pub use directory::{SHARING_HINT, inherit_rights};
pub use memory::Memory;

use crate::{Error, Result};
use async_trait::async_trait;
use attempts::Attempts;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

/// A server without bulk deletions needs a request for each name, and all must end within one attempt.
const DELETIONS_MAX: usize = 100;

/// The address of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// An absolute path. The directory must exist, so that a volume that is not mounted is noticed.
    Directory(PathBuf),
    /// `s3://bucket/prefix`.
    S3 {
        /// The bucket.
        bucket: String,
        /// The prefix of the objects' names, without a slash at either end. It may be empty.
        prefix: String,
    },
}

/// Which objects of a bucket are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Versions {
    /// The objects that the bucket shows now.
    Current,
    /// The first version of each name, even if it was deleted or overwritten.
    Hidden,
}

/// An object or a folder in a listing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The last part of the name. That of a folder ends with a slash.
    pub name: String,
    /// The size of an object.
    pub bytes: u64,
}

/// A directory or a bucket. A request that hangs or fails is repeated, for up to [`PATIENCE`].
#[derive(Clone)]
pub struct Store {
    location: Location,
    medium: Arc<dyn Medium>,
    attempts: Arc<Attempts>,
    is_read_only: bool,
}

/// The answer of a [`Medium`].
pub type MediumResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// What keeps the objects of a store. Each call is one attempt, without a time limit. Two attempts may run at once.
#[async_trait]
pub trait Medium: Send + Sync {
    /// Stores an object durably and whole. If the name exists, that object stays.
    async fn put(&self, name: &str, bytes: Bytes) -> MediumResult<()>;
    /// An object, if it exists.
    async fn get(&self, name: &str) -> MediumResult<Option<Bytes>>;
    /// What lies directly in a folder, whose name has no slash at its end.
    async fn list(&self, folder: &str) -> MediumResult<Vec<Entry>>;
    /// Removes objects. A missing one is no error.
    async fn delete(&self, names: Vec<String>) -> MediumResult<()>;
    /// Fails unless objects can be stored in that folder, if folders have rights of their own. It need not exist.
    async fn try_folder(&self, _folder: &str) -> MediumResult<()> {
        Ok(())
    }
}

impl Store {
    /// Reads the file of credentials, which only S3 needs. Sends no request.
    pub fn open(location: &Location, credentials_file: Option<&Path>, versions: Versions) -> Result<Store> {
        let medium: Arc<dyn Medium> = match (location, credentials_file) {
            (Location::Directory(_), _) if versions == Versions::Hidden => {
                return Err(Error::Config(format!("{location} is a directory, and has no hidden versions")));
            }
            (Location::Directory(root), _) => Arc::new(directory::Directory::new(root)),
            (Location::S3 { .. }, None) => {
                return Err(Error::Config(format!(
                    "{location} needs a file of credentials; give --credentials-file"
                )));
            }
            (Location::S3 { bucket, prefix }, Some(file)) => {
                Arc::new(s3::Bucket::new(bucket, prefix, file, versions).map_err(|why| {
                    Error::Config(format!("cannot use the file of credentials {}: {why}", file.display()))
                })?)
            }
        };
        Ok(Store::over(location.clone(), medium))
    }

    /// A store in any medium. Messages call it by `location`.
    pub fn over(location: Location, medium: Arc<dyn Medium>) -> Store {
        Store { location, medium, attempts: Arc::default(), is_read_only: false }
    }

    /// Makes this store refuse every change.
    #[must_use]
    pub fn read_only(self) -> Store {
        Store { is_read_only: true, ..self }
    }

    /// Why a request has not succeeded for some seconds, while it is repeated.
    pub(crate) fn trouble(&self) -> Option<String> {
        self.attempts.trouble()
    }

    fn check_change(&self, name: &str) -> Result<()> {
        if self.is_read_only {
            return Err(Error::Config(format!("node.toml names the store {} as read-only", self.location)));
        }
        check(name)
    }

    /// Stores an object durably and whole. If the name exists, that object stays.
    pub(crate) fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<()>> {
        self.request("write to", self.check_change(name), move || self.medium.put(name, bytes.clone()))
    }

    /// Fails if the rights of a folder would refuse an object.
    pub(crate) fn try_folder<'a>(&'a self, folder: &'a str) -> BoxFuture<'a, Result<()>> {
        let folder = folder.trim_end_matches('/');
        self.request("write to", self.check_change(folder), || self.medium.try_folder(folder))
    }

    /// An object, if it exists. One that is longer than any of ours is cut.
    pub(crate) fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Bytes>>> {
        self.request("read from", check(name), || self.medium.get(name))
    }

    /// What lies directly in a folder, in no order.
    pub(crate) fn list<'a>(&'a self, folder: &'a str) -> BoxFuture<'a, Result<Vec<Entry>>> {
        let folder = folder.trim_end_matches('/');
        self.request("list", check(folder), || self.medium.list(folder))
    }

    /// Removes objects. A missing one is no error.
    pub(crate) fn delete(&self, names: Vec<String>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            for names in names.chunks(DELETIONS_MAX) {
                let checked = names.iter().try_for_each(|name| self.check_change(name));
                self.request("delete from", checked, || self.medium.delete(names.to_vec())).await?;
            }
            Ok(())
        })
    }

    fn request<'a, T: Send + 'a>(
        &'a self,
        verb: &'static str,
        checked: Result<()>,
        attempt: impl Fn() -> BoxFuture<'a, MediumResult<T>> + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<T>> {
        Box::pin(async move {
            checked?;
            let action = || format!("{verb} the store {}", self.location);
            self.attempts
                .run(&action, &attempt)
                .await
                .map_err(|reason| Error::Store { action: action(), reason })
        })
    }
}

/// A name may come from a client of a node, and must not lead out of its folder.
fn check(name: &str) -> Result<()> {
    if is_plain(name) { Ok(()) } else { Err(Error::Config(format!("{name:?} is no name of an object"))) }
}

fn is_plain(path: &str) -> bool {
    path.split('/').all(|part| !matches!(part, "" | "." | ".."))
        && path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_.=".contains(&byte))
}

impl FromStr for Location {
    type Err = Error;

    fn from_str(text: &str) -> Result<Location> {
        match text.strip_prefix("s3://").map(|path| path.trim_end_matches('/')) {
            Some(path) if is_plain(path) => {
                let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
                Ok(Location::S3 { bucket: bucket.into(), prefix: prefix.into() })
            }
            None if text.starts_with('/') => Ok(Location::Directory(text.into())),
            _ => Err(Error::Config(
                "a store is an absolute path, or s3://BUCKET/PREFIX with letters, digits and -_.=".into(),
            )),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Directory(path) => path.display().fmt(f),
            Location::S3 { bucket, prefix } if prefix.is_empty() => write!(f, "s3://{bucket}"),
            Location::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

impl PartialEq for Store {
    fn eq(&self, other: &Store) -> bool {
        Arc::ptr_eq(&self.medium, &other.medium) && self.is_read_only == other.is_read_only
    }
}

impl Eq for Store {}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({})", self.location)
    }
}
