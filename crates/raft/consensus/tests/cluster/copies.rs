//! Copies of a data directory, started beside the original or in its place.

use crate::refound::{request, start};
use crate::support::{ClusterSetup, Node, SOON, all_hold, eventually, leader, propose};
use primacy_consensus::{ChangeError, Config, HaltReason, Peer, StartError, Survivor};
use primacy_core::NodeId;
use primacy_core::view::AddressProof;
use primacy_core::view::LogFault;
use std::path::Path;

fn copy_directory(from: &Path, to: &Path) {
    assert!(std::process::Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

/// Stops node `id`, copies its directory, and starts it again. Returns the configuration of a copy on another host.
async fn take_image(setup: &ClusterSetup, nodes: &mut Vec<Node>, id: u64) -> Config {
    let (index, elsewhere) = (id as usize - 1, setup.config(9));
    nodes.remove(index).shutdown().await;
    copy_directory(&setup.dir(id), &elsewhere.data_dir);
    nodes.insert(index, setup.start(id).await);
    Config { address: elsewhere.address, data_dir: elsewhere.data_dir, ..setup.config(id) }
}

async fn assert_refuted(copy: &Node) {
    eventually("the copy learns what it is", async || {
        let proof = *copy.consensus.address_proof().borrow();
        if proof == AddressProof::Refuted { Ok(()) } else { Err(format!("{proof:?}")) }
    })
    .await;
    assert!(copy.consensus.waiting().unwrap().contains("this process is a copy of n2"));
    assert!(copy.consensus.leadership().borrow().leader.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_with_or_without_its_data_stays_inert_and_the_original_goes_on() {
    let setup = ClusterSetup::new(3);
    let mut nodes = start(&setup).await;
    let image = take_image(&setup, &mut nodes, 2).await;
    let empty = Config { data_dir: setup.dir(8), address: setup.config(8).address, ..image.clone() };
    for config in [image, empty] {
        assert_refuted(&setup.try_start(config).await.unwrap()).await;
    }
    let leading = &nodes[leader(&nodes).await];
    propose(leading, 2).await;
    all_hold(&nodes.iter().collect::<Vec<_>>(), &[1, 2]).await;
    assert_eq!(leading.consensus.membership().nodes[&NodeId(2)].caller_proof, Some(AddressProof::Refuted));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_successor_is_refused_while_its_predecessor_runs_with_its_data() {
    let setup = ClusterSetup::new(3);
    let nodes = start(&setup).await;
    let id = NodeId(2).successor().unwrap();
    let config = Config { node: id, site: setup.founding[1].site.clone(), ..setup.config(9) };
    let _successor = setup.try_start(config.clone()).await.unwrap();
    let leading = &nodes[leader(&nodes).await].consensus;
    let elsewhere = leading.add_learner(Peer { id, site: config.site, address: config.address }, SOON).await;
    assert!(matches!(elsewhere, Err(ChangeError::Refused { code: "predecessor_runs", .. })), "{elsewhere:?}");
    let at_its_address = leading.add_learner(Peer { id, ..setup.founding[1].clone() }, SOON).await;
    assert!(at_its_address.is_err());
    assert_eq!(*nodes[1].consensus.halted().borrow(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_set_back_is_named_and_takes_no_part_again() {
    let setup = ClusterSetup::new(3);
    let mut nodes = start(&setup).await;
    let id = if leader(&nodes).await == 2 { 2 } else { 3 };
    let image = take_image(&setup, &mut nodes, id).await;
    propose(&nodes[leader(&nodes).await], 2).await;
    all_hold(&nodes.iter().collect::<Vec<_>>(), &[1, 2]).await;
    // The leader has the follower's answer to mark 2 once that follower holds a later mark.
    propose(&nodes[leader(&nodes).await], 3).await;
    all_hold(&nodes.iter().collect::<Vec<_>>(), &[1, 2, 3]).await;
    nodes.remove(id as usize - 1).kill();

    let config = Config { data_dir: image.data_dir, ..setup.config(id) };
    let set_back = setup.try_start(config.clone()).await.unwrap();
    assert_eq!(set_back.halted().await, HaltReason::SetBack { node: NodeId(id) });
    let members = nodes[leader(&nodes).await].consensus.membership().nodes;
    assert_eq!(members[&NodeId(id)].log_fault, Some(LogFault::SetBack));
    set_back.kill();
    assert!(matches!(setup.try_start(config).await, Err(StartError::Halted(HaltReason::SetBack { .. }))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_is_founded_anew_from_a_copy_halts_and_shuts_no_original_out() {
    let setup = ClusterSetup::new(3);
    let mut nodes = start(&setup).await;
    let image = take_image(&setup, &mut nodes, 1).await;
    // The rehearsal founds its cluster while a firewall hides production.
    Survivor::open(image.clone()).await.unwrap().refound(&[], &request()).await.unwrap();
    let copy = setup.try_start(image).await.unwrap();
    assert_eq!(copy.halted().await, HaltReason::Rehearsal { node: NodeId(1) });
    propose(&nodes[leader(&nodes).await], 2).await;
    all_hold(&nodes.iter().collect::<Vec<_>>(), &[1, 2]).await;
}
