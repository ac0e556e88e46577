//! The users that log in with SCRAM. Brokers tell their names, and never their secrets.

use super::WITHIN;
use crate::link::{Cluster, LinkError};
use futures::future::BoxFuture;
use kafka_protocol::messages::DescribeUserScramCredentialsRequest;
use std::collections::BTreeSet;

/// The names of all users.
///
/// # Errors
/// A failed connection or request; a missing right, which the error names.
pub fn scram_users<'a>(
    cluster: &'a Cluster,
    side: &'a str,
) -> BoxFuture<'a, Result<BTreeSet<String>, LinkError>> {
    Box::pin(async move {
        let request = DescribeUserScramCredentialsRequest::default().with_users(None);
        let answer = cluster.any().await?.call(&request, WITHIN).await?;
        let doing = format!("listing SCRAM users {side}");
        LinkError::check_right(answer.error_code, doing, "Describe on cluster kafka-cluster")?;
        Ok(answer.results.into_iter().map(|result| result.user.to_string()).collect())
    })
}
