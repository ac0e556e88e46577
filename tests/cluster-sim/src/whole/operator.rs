//! An operator who configures the group, requests switchovers and unblocks a blocked group.

use super::setup::member_name;
use crate::cluster::Cluster;
use crate::executor::WORLD;
use futures::StreamExt;
use primacy_core::{BlockReason, Command, WallTime};
use primacy_wire::v1;
use primacy_wire::v1::admin_client::AdminClient;
use std::time::Duration;

/// The time limit of one command.
const WITHIN: Duration = Duration::from_secs(2);
const AGAIN: Duration = Duration::from_millis(200);
/// How long the operator follows a transition.
const WATCHES: Duration = Duration::from_secs(10);

/// Configures the group, and repeats that until the group exists.
pub(super) async fn configure(cluster: Cluster) {
    let Some(servers) = cluster.servers().cloned() else { return };
    loop {
        primacy_runtime::sleep(AGAIN).await;
        let Some(leader) = cluster.leader() else { continue };
        let consensus = leader.consensus.clone();
        let command = Command::ConfigureGroups {
            groups: vec![servers.spec().clone()],
            prune: false,
            by: "operator".to_owned(),
            at: WallTime(cluster.executor().now_us()),
        };
        let proposed =
            cluster.within(&leader, async move { consensus.propose(command, WITHIN).await.is_ok() });
        if proposed.await == Some(true) {
            return cluster.trace(|| "the group is configured".to_owned());
        }
    }
}

fn client(cluster: &Cluster, node: u64) -> Option<AdminClient<primacy_node::Channel>> {
    let address = super::node_config(cluster.setup(), node, None)?.node.advertise;
    cluster.net().channel(WORLD, &address).map(AdminClient::new)
}

/// Requests a switchover from the node `node`, and follows it.
pub(super) async fn switchover(cluster: &Cluster, node: u64, to: Option<u64>) {
    let Some(mut client) = client(cluster, node) else { return };
    let request = v1::SwitchoverRequest {
        group: "features".to_owned(),
        to: to.and_then(member_name).map(|name| name.to_string()),
        requested_by: "operator".to_owned(),
        ..v1::SwitchoverRequest::default()
    };
    let asked = async { follow(client.switchover(request).await).await };
    let answer = primacy_runtime::timeout(WATCHES, asked).await;
    cluster.trace(|| format!("switchover to {to:?}: {answer:?}"));
    if matches!(answer, Ok(Ok(()))) {
        cluster.checker().count("switchover_done");
    }
}

type ProgressStream = Result<tonic::Response<tonic::Streaming<v1::TransitionProgress>>, tonic::Status>;

/// Follows a transition to its end. An error is the reason of a refusal or failure.
async fn follow(story: ProgressStream) -> Result<(), String> {
    let mut news = story.map_err(|status| status.message().to_owned())?.into_inner();
    while let Some(said) = news.next().await {
        said.map_err(|status| status.message().to_owned())?;
    }
    Ok(())
}

/// Does what a blocked group asks for.
pub(super) async fn help(cluster: &Cluster, node: u64, why: &BlockReason, best: Option<u64>) {
    let Some(mut client) = client(cluster, node) else { return };
    let named = matches!(why, BlockReason::NoFirstPrimary { .. } | BlockReason::NoCandidate { .. });
    let to = best.filter(|_| named).and_then(member_name).map(|name| name.to_string());
    let request = v1::FailoverRequest {
        group: "features".to_owned(),
        to,
        allow_data_loss: true,
        requested_by: "operator".to_owned(),
        ..v1::FailoverRequest::default()
    };
    let asked = async { follow(client.failover(request).await).await };
    let answer = primacy_runtime::timeout(WATCHES, asked).await;
    cluster.checker().count("helped");
    cluster.trace(|| format!("helped ({}): {answer:?}", why.code()));
}
