//! The operator's requests about restores in place.

use crate::admin::unary;
use crate::call::RetryPolicy;
use crate::error::AttemptError;
use crate::{Admin, ClientError, v1};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use v1::restores_client::RestoresClient;

unary! {
    RestoresClient:
    /// Starts the restore of a plan, or returns it if it is under way.
    start_restore(StartRestoreRequest) -> Restore, Once, "restore";
    /// A restore as far as it has come.
    get_restore(GetRestoreRequest) -> Restore, Read, "progress";
    /// Ends the restore of a group, unless it has happened.
    cancel_restore(CancelRestoreRequest) -> Restore, Once, "restore";
}

impl Admin {
    /// Streams the progress of a plan, and then the plan. The client's deadline covers only the start.
    ///
    /// # Errors
    /// A refusal of the cluster, or a cluster that cannot be reached: see [`ClientError`].
    pub async fn plan_restore(
        &self,
        request: v1::PlanRestoreRequest,
    ) -> Result<BoxStream<'static, Result<v1::RestoreNews, ClientError>>, ClientError> {
        let ask = |channel, request| async move { RestoresClient::new(channel).plan_restore(request).await };
        let news = self.unary(RetryPolicy::Repeatable, "restore", request, ask).await?;
        Ok(news.map_err(|status| ClientError::from(AttemptError::from(status))).boxed())
    }
}
