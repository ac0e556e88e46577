//! An operator's request to copy topics anew.
//!
//! The request is stored on the standby, and the mirror deletes the topics. Only the mirror has the lease
//! that proves that this cluster is still a standby.

use super::pairing::{RecopyRequest, StoredPairings};
use crate::context::list;
use crate::with_remedy;
use futures::future::BoxFuture;
use primacy_base::Execution;
use primacy_kafka::ClusterAccess;
use primacy_kafka::link::{Cluster, TopicSelection, Topology};
use primacy_kafka::progress::translated_topics;
use std::time::{Duration, Instant};

/// How long the mirror may take to see the request.
const WITHIN: Duration = Duration::from_secs(30);

/// How long the command waits for a mirror that saves the records which only the standby has.
const SAVED_WITHIN: Duration = Duration::from_hours(1);

const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Has the mirror of `group` delete topics on a standby: these, or else all that are translated. Returns their names
/// once they are deleted.
///
/// # Errors
/// Why not, with the remedy. A request that no mirror has accepted is then taken back.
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
        let (started, all) = (Instant::now(), names.iter().collect::<Vec<_>>());
        let stored = StoredPairings::read(&standby, group).await.map_err(with_remedy)?;
        stored.set_recopy_request(&standby, &all, RecopyRequest::Waiting).await.map_err(with_remedy)?;
        while !are_deleted(&standby, group, &before, &names, started.elapsed()).await? {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Ok(names)
    })
}

/// Looks once whether the mirror has deleted these topics, which the standby had `before`.
async fn are_deleted(
    standby: &Cluster,
    group: &str,
    before: &Topology,
    names: &[String],
    waited: Duration,
) -> Result<bool, String> {
    // A deletion takes the request with it. In the other order, this could ask to delete the new copy.
    let stored = StoredPairings::read(standby, group).await.map_err(with_remedy)?;
    let latest = standby.topology(TopicSelection::All).await.map_err(with_remedy)?;
    let id_in = |topology: &Topology, name: &str| topology.topics.get(name).map(|topic| topic.id);
    let left: Vec<&String> =
        names.iter().filter(|name| id_in(&latest, name) == id_in(before, name)).collect();
    let with = |request| -> Vec<&String> {
        left.iter().copied().filter(|name| stored.recopy_request(name) == request).collect()
    };
    let status = format!("`primacy status {group}` says why");
    if let Some(failed) = list(with(RecopyRequest::Failed)) {
        return Err(format!("the mirror has kept {failed} there, so that no record is lost; {status}"));
    }
    if let Some(accepted) = list(with(RecopyRequest::Accepted)) {
        let late = format!("the mirror still saves records of {accepted}, and copies them anew afterwards");
        return if waited < SAVED_WITHIN { Ok(false) } else { Err(late) };
    }
    let Some(named) = list(&left) else { return Ok(true) };
    if waited >= WITHIN {
        stored.set_recopy_request(standby, &left, RecopyRequest::Absent).await.map_err(with_remedy)?;
        return Err(format!("no mirror copies {named} there; {status}"));
    }
    // The mirror may have written over the request.
    let lost = with(RecopyRequest::Absent);
    stored.set_recopy_request(standby, &lost, RecopyRequest::Waiting).await.map_err(with_remedy)?;
    Ok(false)
}
