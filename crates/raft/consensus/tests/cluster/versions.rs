//! A node that is too old takes no part.

use crate::support::{ClusterSetup, Node, SOON, all_hold, eventually, leader, propose};
use primacy_core::{AdminCommand, NodeId, Version, WallTime};
use primacy_wire::v1;

/// What a node of that release answers when another one asks for its facts.
fn facts_of(release: &str) -> v1::NodeFacts {
    let version = Version::parse(release).unwrap();
    v1::NodeFacts {
        knows_unreached_nodes: version >= Version::default(),
        version: if version > Version::default() { release.to_owned() } else { String::new() },
        ..v1::NodeFacts::default()
    }
}

fn refusal(node: &Node, other: NodeId, release: &str) -> Option<String> {
    node.consensus.meet(other, &facts_of(release));
    node.consensus.too_old(other).map(|old| old.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_before_the_cluster_version_counts_again_when_it_is_upgraded() {
    let site = ClusterSetup::new(3);
    let nodes = site.start_all().await;
    let leading = leader(&nodes).await;
    let (new, old_id) = (&nodes[leading], NodeId((leading as u64 + 1) % 3 + 1));
    assert!(refusal(new, old_id, "0.5.0").unwrap().contains("to 0.6.0, one release after the other"));
    assert_eq!(refusal(new, old_id, "0.6.0"), None);

    for command in [AdminCommand::Begin { at: WallTime(1) }, AdminCommand::RaiseVersion(Version::own())] {
        new.consensus.propose(command.into(), SOON).await.unwrap();
    }
    let remedy = format!("install {} on n{old_id}", Version::own());
    assert!(refusal(new, old_id, "0.6.0").unwrap().ends_with(&remedy));
    propose(new, 1).await;
    eventually("the leader to count the old node no longer", async || {
        let age = new.consensus.membership().nodes[&old_id].last_ack_age;
        if age.is_none_or(|age| age > crate::support::TIMINGS.election_max) {
            Ok(())
        } else {
            Err(format!("{age:?}"))
        }
    })
    .await;

    assert_eq!(refusal(new, old_id, env!("CARGO_PKG_VERSION")), None);
    propose(new, 2).await;
    all_hold(&nodes.iter().collect::<Vec<_>>(), &[1, 2]).await;
}
