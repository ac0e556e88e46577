//! Lookups and watches.

use crate::call::{RetryPolicy, answer};
use crate::follow::{self, Follow, WatchItem};
use crate::{Client, ClientError, v1};
use futures::Stream;
use primacy_core::EventBatch;
use std::sync::Arc;
use std::time::Duration;
use v1::directory_client::DirectoryClient;

impl Client {
    /// Returns the primary of a group: from the cache while a watch keeps it fresh, otherwise from the
    /// leader.
    ///
    /// A cached answer is out of date for as long as an event takes to arrive. When the primary does not
    /// work, call [`Client::report_failure`]: the next lookup then asks the leader. For a group that has no
    /// primary or is switching, the answer holds what is known: check `state`.
    ///
    /// When no leader answers within 1 s, the answer is the last known primary. Then `consistency` is
    /// `LOCAL`, and `age_ms` is the age of the answer in milliseconds. Writing there is safe: a member that
    /// is no longer the primary refuses the write.
    ///
    /// # Errors
    /// [`ClientError::NotFound`] for an unknown group. When no leader answers and no primary is known yet,
    /// [`ClientError::NoLeader`], [`ClientError::Unreachable`], [`ClientError::TimedOut`] or
    /// [`ClientError::Stale`].
    pub async fn primary(&self, group: &str) -> Result<v1::Primary, ClientError> {
        self.cache.primary(self, group).await
    }

    /// Reports that the primary of this epoch does not work, so that the next lookup asks the leader. Has no
    /// effect when the client knows a later epoch.
    pub fn report_failure(&self, group: &str, epoch: u64) {
        self.cache.report_failure(group, epoch);
    }

    /// Waits at most `within` for a change of the group after `seen`, then looks the group up.
    ///
    /// Use it after a failed write: it returns as soon as the client learns of a new primary.
    ///
    /// # Errors
    /// As [`Client::primary`].
    pub async fn primary_after(
        &self,
        seen: &v1::Primary,
        within: Duration,
    ) -> Result<v1::Primary, ClientError> {
        self.cache.news(seen, within).await;
        self.primary(&seen.group).await
    }

    /// Asks the cluster for the primary of a group, without the cache.
    ///
    /// # Errors
    /// As [`Client::primary`], and [`ClientError::Stale`] when no node is up to date enough for a local read.
    pub async fn get_primary(
        &self,
        group: &str,
        consistency: v1::Consistency,
    ) -> Result<v1::Primary, ClientError> {
        let request = v1::GetPrimaryRequest { group: group.to_owned(), consistency: consistency.into() };
        let ask = |endpoint: Arc<crate::endpoint::Endpoint>| {
            let request = request.clone();
            async move { answer(DirectoryClient::new(endpoint.channel()?).get_primary(request).await) }
        };
        self.pool.call(RetryPolicy::Read, "the lookup", ask).await
    }

    /// Lists all groups, with a summary of each.
    ///
    /// # Errors
    /// As [`Client::get_primary`].
    pub async fn list_groups(
        &self,
        consistency: v1::Consistency,
    ) -> Result<v1::ListGroupsResponse, ClientError> {
        follow::list_groups(&self.pool, consistency).await
    }

    /// Streams events as they are committed, after revision `from` or from now on. The stream has no gaps and
    /// no repeats, also across reconnects and changes of leader. With `groups`, it holds only the events of
    /// these groups and of the cluster as a whole.
    ///
    /// When no node or no leader answers, the stream returns an error and does not end: poll it again, and it
    /// continues. [`ClientError::Compacted`] and refusals end it.
    pub fn watch(
        &self,
        groups: Vec<String>,
        from: Option<u64>,
    ) -> impl Stream<Item = Result<EventBatch, ClientError>> + Send + 'static {
        follow::batches(Follow::new(Arc::clone(&self.pool), groups, from))
    }

    /// Like [`Client::watch`], but continues when events are compacted: a [`WatchItem::Relist`] carries the
    /// current groups, and the events after that list follow.
    pub fn watch_or_relist(
        &self,
        groups: Vec<String>,
        from: Option<u64>,
    ) -> impl Stream<Item = Result<WatchItem, ClientError>> + Send + 'static {
        follow::items(Follow::new(Arc::clone(&self.pool), groups, from))
    }
}
