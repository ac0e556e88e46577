//! An operator's request to copy topics anew.
//!
//! The request is stored on the standby, and the mirror deletes the topics. Only the mirror has the lease
//! that proves that this cluster is still a standby.

use super::pairing::StoredPairings;
use crate::context::list;
use crate::with_remedy;
use futures::future::BoxFuture;
use primacy_base::Execution;
use primacy_kafka::ClusterAccess;
use primacy_kafka::link::{Cluster, LinkError, TopicSelection};
use primacy_kafka::progress::translated_topics;
use std::time::{Duration, Instant};

/// How long the mirror may take to see the request.
const WITHIN: Duration = Duration::from_secs(30);

const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Has the mirror of `group` delete topics on a standby: these, or else all that are translated. Returns their names
/// once they are deleted.
///
/// # Errors
/// Why not, with the remedy. The request is then taken back.
pub fn recopy<'a>(
    standby: ClusterAccess,
    group: &'a str,
    topics: &'a [String],
    execution: Execution,
) -> BoxFuture<'a, Result<Vec<String>, String>> {
    Box::pin(async move {
        let standby = Cluster::new(standby).map_err(with_remedy)?;
        let before = standby.topology(TopicSelection::All).await.map_err(with_remedy)?;
        if let Some(unknown) = list(topics.iter().filter(|name| !before.has(name))) {
            return Err(format!("it has no topic {unknown}; `primacy status {group}` lists the topics"));
        }
        let names = match topics {
            [] => translated_topics(group, &standby).await.map_err(with_remedy)?.into_iter().collect(),
            named => named.to_vec(),
        };
        if execution.is_dry() {
            return StoredPairings::read(&standby, group).await.map(|_| names).map_err(with_remedy);
        }
        let started = Instant::now();
        loop {
            let is_late = started.elapsed() >= WITHIN;
            let asking = async {
                let (stored, latest) = tokio::try_join!(
                    StoredPairings::read(&standby, group),
                    standby.topology(TopicSelection::All)
                )?;
                let is_old = |name: &&String| {
                    latest
                        .topics
                        .get(*name)
                        .zip(before.topics.get(*name))
                        .is_some_and(|(now, then)| now.id == then.id)
                };
                let left: Vec<&String> = names.iter().filter(is_old).collect();
                // The mirror may have written over the request.
                let due: Vec<&String> =
                    left.iter().copied().filter(|name| stored.wants_recopy(name) == is_late).collect();
                stored.want_recopy(&standby, &due, !is_late).await?;
                Ok::<_, LinkError>(list(left))
            };
            match asking.await.map_err(with_remedy)? {
                None => return Ok(names),
                Some(left) if is_late => {
                    return Err(format!("no mirror copies {left} there; `primacy status {group}` says why"));
                }
                Some(_) => tokio::time::sleep(LOOK_EVERY).await,
            }
        }
    })
}
