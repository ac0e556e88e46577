//! `converges`: within a time limit after the last fault the cluster has one leader that commits,
//! and no member lags behind.

use crate::client;
use crate::cluster::Cluster;
use std::time::Duration;

/// The time limit in microseconds. An election after silence takes two seconds, openraft backs off from a
/// peer that was unreachable, and a node gives up a cut connection after five seconds.
pub(crate) const WITHIN_US: u64 = 20_000_000;

/// The interval between two checks.
const EVERY: Duration = Duration::from_millis(100);

/// The time limit of one proposal.
const PROPOSE_WITHIN: Duration = Duration::from_secs(1);

/// The first mark that this module proposes.
const MARKS_FROM: u64 = 900_000_000;

/// Ends all faults and waits until the cluster is healthy.
pub(crate) async fn watch(cluster: &Cluster) {
    cluster.calm_down();
    let until_us = cluster.executor().now_us() + WITHIN_US;
    let mut mark = MARKS_FROM;
    loop {
        let missing = match cluster.leader() {
            None => "no leader has a valid quorum lease".to_owned(),
            Some(leader) => {
                mark += 1;
                if client::propose(cluster, &leader, mark, PROPOSE_WITHIN).await {
                    match behind(cluster) {
                        None => break,
                        Some(text) => text,
                    }
                } else {
                    format!("node {} leads and commits nothing", leader.place.node)
                }
            }
        };
        let now_us = cluster.executor().now_us();
        if now_us >= until_us {
            let text = format!("{} s after the last fault {missing}", WITHIN_US / 1_000_000);
            return cluster.checker().violate("converges", now_us, text);
        }
        primacy_runtime::sleep(EVERY).await;
    }
    let now_us = cluster.executor().now_us();
    cluster.checker().all_there(now_us);
    cluster.trace(|| "-- healthy again".to_owned());
}

/// Describes the first member of the cluster that lags behind, if there is one.
fn behind(cluster: &Cluster) -> Option<String> {
    let leader = cluster.leader()?;
    let membership = cluster.executor().at(leader.place, || leader.consensus.membership());
    for (id, member) in &membership.nodes {
        if cluster.is_emptied(id.0) {
            continue;
        }
        let Some(running_node) = cluster.process(id.0) else { return Some(format!("node {id} is not up")) };
        if let Some(why) = &*running_node.halted.borrow() {
            return Some(format!("node {id} has halted: {why}"));
        }
        let (holds, of) = cluster.checker().holds(id.0);
        // The clients continue, so the last few changes may still be on their way.
        if holds + 20 < of {
            let voter = if member.voter { "voter" } else { "learner" };
            return Some(format!("node {id}, a {voter}, holds {holds} of {of} changes"));
        }
    }
    None
}
