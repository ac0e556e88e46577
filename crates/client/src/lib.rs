//! The Rust client of Primacy: it looks up primaries, watches changes and sends the operator's requests.
//!
//! The problem: nodes die and leadership moves, but a caller wants one answer. The idea: a [`Client`] knows
//! several nodes and asks the one that answered last. It follows the leader's address where a node names it,
//! and skips nodes that fail three times in a row. It repeats what is safe to repeat, with backoff, until one
//! deadline. A typed [`ClientError`] says what the caller can do. One watch keeps cached lookups fresh.
//!
//! ```no_run
//! # async fn example() -> Result<(), primacy_client::ClientError> {
//! use primacy_client::Client;
//!
//! let client = Client::builder(["10.0.0.1:7101", "10.0.1.1:7101", "10.0.2.1:7101"]).build()?;
//! let primary = client.primary("features").await?;
//! println!("write to {:?} under epoch {}", primary.address, primary.epoch);
//! # Ok(())
//! # }
//! ```
//!
//! This crate must not know the rules that choose a primary.

mod access;
mod admin;
mod backoff;
mod backups;
mod builder;
mod cache;
mod call;
mod channel;
mod directory;
mod endpoint;
mod error;
mod follow;
mod pool;
mod recovery;
#[cfg(feature = "redis")]
mod redis_group;
mod restore;
mod series;

pub use admin::Admin;
pub use builder::Builder;
pub use error::ClientError;
pub use follow::WatchItem;
pub use primacy_wire::v1;
#[cfg(feature = "redis")]
pub use redis_group::{RedisGroup, RedisOptions};

use cache::Cache;
use pool::Pool;
use std::sync::Arc;

/// A client of one Primacy cluster. Cheap to clone; clones share connections and the cache.
#[derive(Clone, Debug)]
pub struct Client {
    pool: Arc<Pool>,
    cache: Arc<Cache>,
}

impl Client {
    /// Configures a client of the nodes at these addresses, `HOST:PORT` each.
    pub fn builder<I>(endpoints: I) -> Builder
    where
        I: IntoIterator,
        I::Item: Into<String>,
    {
        Builder::new(endpoints.into_iter().map(Into::into).collect())
    }

    /// Creates a client with the default settings, and returns it when a node has answered.
    ///
    /// # Errors
    /// [`ClientError::Invalid`] for an address that is not `HOST:PORT`. [`ClientError::Unreachable`] or
    /// [`ClientError::TimedOut`] when no node answers within 10 s.
    pub async fn connect<I>(endpoints: I) -> Result<Self, ClientError>
    where
        I: IntoIterator,
        I::Item: Into<String>,
    {
        Self::builder(endpoints).connect().await
    }

    /// The operator's requests.
    pub fn admin(&self) -> Admin {
        Admin::new(Arc::clone(&self.pool))
    }
}
