//! The nodes found one cluster in any order of their start. A node with an emptied data directory is refused.

use crate::support::{ClusterSetup, all_hold, eventually, leader, propose, registered, within};
use primacy_consensus::{Config, HaltReason, StartError};
use primacy_core::NodeId;

#[tokio::test(flavor = "multi_thread")]
async fn nodes_found_the_cluster_in_any_order_and_a_late_one_joins() {
    for order in [[1, 2, 3], [3, 1, 2], [2, 3, 1]] {
        let site = ClusterSetup::new(3);
        let first = site.start(order[0]).await;
        let alone = tokio::time::timeout(std::time::Duration::from_millis(300), async {
            eventually("nothing", async || if first.leads() { Ok(()) } else { Err(String::new()) }).await;
        });
        assert!(alone.await.is_err(), "one node of three founds nothing");
        eventually("the reason why the node waits", async || match first.consensus.waiting() {
            Some(said) if said.starts_with("1 of the 3 nodes that found the cluster answer") => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
        let mut nodes = vec![first, site.start(order[1]).await];
        let leading = leader(&nodes).await;
        assert_eq!(nodes[leading].consensus.waiting(), None);
        propose(&nodes[leading], 7).await;
        nodes.push(site.start(order[2]).await);
        all_hold(&nodes.iter().collect::<Vec<_>>(), &[7]).await;
        eventually("the membership", async || {
            let members = nodes[2].consensus.membership().nodes;
            let voters = members.values().filter(|member| member.voter).count();
            if voters == 3 { Ok(()) } else { Err(format!("{members:?}")) }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_may_be_new_to_a_cluster_found_none_while_a_peer_is_silent() {
    let site = ClusterSetup::new(3);
    let start =
        async |id| site.try_start(Config { needs_all_founders: true, ..site.config(id) }).await.unwrap();
    let mut nodes = vec![start(1).await, start(2).await];
    eventually("the reason why the node waits", async || match nodes[0].consensus.waiting() {
        Some(said) if said.starts_with("2 of the 3 nodes") => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
    nodes.push(start(3).await);
    leader(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_is_a_cluster() {
    let site = ClusterSetup::new(1);
    let nodes = site.start_all().await;
    leader(&nodes).await;
    propose(&nodes[0], 1).await;
    nodes[0].consensus.linearizable(crate::support::SOON).await.unwrap();
    assert!(nodes[0].consensus.staleness().unwrap() < crate::support::TIMINGS.election_max);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_an_emptied_directory_does_not_start() {
    let site = ClusterSetup::new(3);
    let mut nodes = site.start_all().await;
    leader(&nodes).await;
    registered(&nodes[0], 1, 3).await;
    nodes.pop().unwrap().kill();
    empty(&site, 3).await;
    let refused = within("refusal", site.try_start(site.config(3))).await;
    match refused {
        Err(StartError::Halted(halted)) => {
            assert_eq!(halted, HaltReason::KnownElsewhere { node: NodeId(3) });
            assert_eq!(
                halted.to_string(),
                "the cluster registered another data directory for node 3; join under a new id"
            );
        }
        Err(other) => panic!("{other}"),
        Ok(_) => panic!("started"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_an_emptied_directory_halts_when_the_others_return() {
    let site = ClusterSetup::new(3);
    let nodes = site.start_all().await;
    leader(&nodes).await;
    registered(&nodes[0], 1, 3).await;
    nodes.into_iter().for_each(crate::support::Node::kill);
    empty(&site, 3).await;
    let emptied = site.start(3).await;
    let one = site.start(1).await;
    // Node 3 has forgotten its vote. If it voted now, it and node 1 would be a majority.
    assert_eq!(within("halt", emptied.halted()).await, HaltReason::KnownElsewhere { node: NodeId(3) });
    assert!(!one.leads());
    let two = site.start(2).await;
    leader(&[one, two]).await;
}

async fn empty(site: &ClusterSetup, id: u64) {
    eventually("an empty directory", async || {
        let dir = site.dir(id);
        std::fs::remove_dir_all(&dir).or_else(|e| if dir.exists() { Err(e.to_string()) } else { Ok(()) })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_another_cluster_are_refused() {
    let site = ClusterSetup::new(3);
    let ours = [site.start(1).await, site.start(2).await];
    leader(&ours).await;
    let mut config = site.config(3);
    config.cluster = "other".to_owned();
    let other_cluster = site.try_start(config).await.unwrap();
    propose(&ours[leader(&ours).await], 1).await;
    let header = primacy_wire::v1::RaftHeader {
        cluster: "other".to_owned(),
        from_node: 3,
        to_node: 1,
        from_store_id: 5,
        to_store_id: 0,
        refounding_index: 0,
    };
    let service = ours[0].consensus.service();
    let append = primacy_wire::v1::AppendRequest { header: Some(header.clone()), ..Default::default() };
    let vote = primacy_wire::v1::VoteRequest { header: Some(header.clone()), ..Default::default() };
    let transfer =
        primacy_wire::v1::TransferLeaderRequest { header: Some(header.clone()), ..Default::default() };
    let snapshot = primacy_wire::v1::InstallSnapshotRequest {
        part: Some(primacy_wire::v1::install_snapshot_request::Part::Head(primacy_wire::v1::SnapshotHead {
            header: Some(header.clone()),
            ..Default::default()
        })),
    };
    let identify = primacy_wire::v1::IdentifyRequest { header: Some(header), ..Default::default() };
    let refusals = [
        service.append(Box::pin(futures::stream::iter([append.clone()]))).await.err().unwrap(),
        service.append_once(append).await.unwrap_err(),
        service.vote(vote.clone()).await.unwrap_err(),
        service.pre_vote(vote).await.unwrap_err(),
        service.transfer_leader(transfer).await.unwrap_err(),
        service.install_snapshot(Box::pin(futures::stream::iter([snapshot]))).await.unwrap_err(),
        service.identify(identify).await.unwrap_err(),
    ];
    for refusal in refusals {
        assert_eq!(refusal.code(), tonic::Code::FailedPrecondition);
        assert_eq!(refusal.message(), "this node belongs to cluster \"test\", not \"other\"");
    }
    assert!(other_cluster.consensus.membership().nodes.is_empty());
    assert!(other_cluster.consensus.staleness().is_none());
}
