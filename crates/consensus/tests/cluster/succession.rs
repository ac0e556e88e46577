//! The voters replace a leader whose process is gone without waiting for its lease.

use crate::mesh::Mesh;
use crate::support::{ClusterSetup, Node, eventually, leader, mark, propose};
use primacy_consensus::{Config, Consensus, Timings};
use std::time::Duration;

/// So long that no election by timeout happens within the deadlines below.
const SLOW: Timings = Timings {
    heartbeat: Duration::from_millis(100),
    election_min: Duration::from_secs(6),
    election_max: Duration::from_secs(8),
};

/// Well below `election_max + election_min`, the earliest election after a leader has fallen silent.
const BEFORE_ANY_TIMEOUT: Duration = Duration::from_secs(7);

async fn started() -> (ClusterSetup, Vec<Node>) {
    let site = ClusterSetup::new(3);
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let mut config = site.config(id);
        config.timings = SLOW;
        nodes.push(site.try_start(config).await.unwrap());
    }
    (site, nodes)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_voters_replace_a_dead_leader_before_its_lease_ends() {
    let (_site, mut nodes) = started().await;
    let leading = leader(&nodes).await;
    propose(&nodes[leading], 1).await;
    let dead = nodes.remove(leading);
    let term = dead.term();
    dead.kill();
    let next = tokio::time::timeout(BEFORE_ANY_TIMEOUT, leader(&nodes))
        .await
        .expect("a leader before the lease ends");
    assert!(nodes[next].term() > term);
    propose(&nodes[next], 2).await;
}

/// A killed process closes its sockets one by one, and may lose the CPU before it closes the one that listens.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_still_listens_while_it_exits_is_replaced_before_its_lease_ends() {
    let mesh = Mesh::new();
    let carrier = mesh.clone();
    let (site, mut nodes) = (ClusterSetup::over(3, move |id| carrier.transport(id)), Vec::new());
    for id in 1..=3 {
        let node = site.try_start(Config { timings: SLOW, ..site.config(id) }).await.unwrap();
        mesh.join(id, &node.consensus);
        nodes.push(node);
    }
    let leading = leader(&nodes).await;
    propose(&nodes[leading], 1).await;
    eventually("both idle connections", async || {
        (mesh.idle_connections(leading as u64 + 1) == 2).then_some(()).ok_or(String::new())
    })
    .await;
    nodes.remove(leading).kill();
    mesh.exit_slowly(leading as u64 + 1);
    let next = tokio::time::timeout(BEFORE_ANY_TIMEOUT, leader(&nodes)).await;
    propose(&nodes[next.expect("a leader before the lease ends")], 2).await;
}

/// A leader that is killed while it writes leaves one voter with a longer log than the other. If the first
/// candidate has the shorter log, the other voter refuses it. That must not delay the other voter's own
/// election.
#[tokio::test(flavor = "multi_thread")]
async fn a_candidate_with_a_shorter_log_does_not_delay_the_election() {
    let (site, mut nodes) = started().await;
    let mut ids = vec![1, 2, 3];
    for round in 1..=5 {
        let leading = leader(&nodes).await;
        propose(&nodes[leading], round * 1_000_000).await;
        let writers: Vec<_> =
            (0..16).map(|w| write_on(nodes[leading].consensus.clone(), round * 1_000_000 + w)).collect();
        propose(&nodes[leading], round * 1_000_000 + 500_000).await;
        let (dead, id) = (nodes.remove(leading), ids.remove(leading));
        let term = dead.term();
        dead.kill();
        let next = tokio::time::timeout(BEFORE_ANY_TIMEOUT, leader(&nodes)).await;
        assert!(nodes[next.expect("a leader before the lease ends")].term() > term);
        writers.iter().for_each(tokio::task::JoinHandle::abort);
        let mut config = site.config(id);
        config.timings = SLOW;
        nodes.push(site.try_start(config).await.unwrap());
        ids.push(id);
        // A voter that does not know the new leader yet cannot report it as gone.
        let back = nodes.last().unwrap();
        eventually("the restarted node to follow", async || {
            let known = back.consensus.leadership().borrow().leader.clone();
            known.filter(|leader| leader.term > term).map(drop).ok_or("no leader".to_owned())
        })
        .await;
    }
}

/// Proposes commands as fast as the leader takes them. Some may fail.
fn write_on(consensus: Consensus, from: u64) -> tokio::task::JoinHandle<()> {
    tokio::spawn(async move {
        for n in 0..10_000 {
            let _ = consensus.propose(mark(from + 16 * n), SLOW.heartbeat).await;
        }
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn the_death_of_a_follower_does_not_depose_the_leader() {
    let (_site, mut nodes) = started().await;
    let leading = leader(&nodes).await;
    propose(&nodes[leading], 1).await;
    let term = nodes[leading].term();
    let id = (leading + 1) % 3;
    nodes.remove(id).kill();
    let leading = nodes.iter().position(Node::leads).expect("it leads still");
    for n in 2..=20 {
        propose(&nodes[leading], n).await;
    }
    assert_eq!(nodes[leading].term(), term);
}
