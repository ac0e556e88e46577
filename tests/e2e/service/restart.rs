use super::*;
use crate::harness::{start_at_rest, start_with_placed_leader};
use crate::recovery::report_when;
use primacy_testbed::RedisServer;

/// Connects as soon as the port is open. A pause between the attempts would miss the start of the node.
async fn first_connection(gate: &str) -> TcpStream {
    let connecting = async {
        loop {
            if let Ok(connection) = TcpStream::connect(gate).await {
                return connection;
            }
        }
    };
    tokio::time::timeout(PATIENCE, connecting).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_client_of_a_starting_node_is_served_unless_its_gate_has_no_group() {
    let mut options = with_gates();
    options.cluster.gates.push("mistyped".to_owned());
    let mut d = start_at_rest(options).await;
    let node = d.cluster.node_mut(2).unwrap();
    node.process().terminate(PATIENCE).await.unwrap();
    node.respawn().unwrap();
    let mut served = first_connection(node.gate(GROUP).unwrap()).await;
    let mut refused = first_connection(node.gate("mistyped").unwrap()).await;
    assert_eq!(ask(&mut served, "SET k v").await.unwrap(), "+OK\r\n");
    assert_eq!(tokio::time::timeout(PATIENCE, refused.read(&mut [0; 8])).await.unwrap().unwrap_or(0), 0);

    let warning = format!("n2: the gate at {} is closed, because its group", node.gate("mistyped").unwrap());
    status_says(&d, &warning, true).await;
    reload(d.cluster.node(2).unwrap(), |text| text.replace("mistyped", GROUP));
    status_says(&d, "n2: the gate at", false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_client_of_a_gate_waits_for_a_primary_but_not_for_ever() {
    let mut d = start_at_rest(with_gates()).await;
    let node = d.cluster.node_mut(2).unwrap();
    let gate = node.gate(GROUP).unwrap().to_owned();
    node.process().terminate(PATIENCE).await.unwrap();
    node.respawn().unwrap();
    assert_eq!(ask(&mut first_connection(&gate).await, "SET k v").await.unwrap(), "+OK\r\n");

    d.cluster.nodes().iter().try_for_each(Node::kill).unwrap();
    d.group.servers().try_for_each(RedisServer::kill).unwrap();
    d.cluster.node_mut(2).unwrap().respawn().unwrap();
    let mut refused = first_connection(&gate).await;
    tokio::io::AsyncWriteExt::write_all(&mut refused, b"SET k v\r\n").await.unwrap();
    assert_eq!(tokio::time::timeout(PATIENCE, refused.read(&mut [0; 8])).await.unwrap().unwrap_or(0), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stops_records_how_far_it_has_watched() {
    let mut d = start_with_placed_leader(with_gates()).await;
    let watched = |report: &serde_json::Value| report["groups"][0]["availability"]["up_ms"].as_f64();
    let before =
        report_when(&d.cluster.cli(), "some watched time", |report| watched(report) > Some(8_000.0)).await;
    // In this order no next leader keeps a majority, and afterwards no node remembers that time.
    let leader = d.cluster.leader().await.unwrap();
    for id in [leader % 3 + 1, leader, (leader + 1) % 3 + 1] {
        d.cluster.node(id).unwrap().process().terminate(PATIENCE).await.unwrap();
    }
    (1..=3).try_for_each(|id| d.cluster.node_mut(id)?.respawn()).unwrap();
    let after = report_when(&d.cluster.cli(), "the unwatched time", |report| {
        report["groups"][0]["availability"]["unknown_ms"].as_f64() > Some(0.0)
    })
    .await;
    assert!(watched(&after) >= watched(&before), "{after}");
}
