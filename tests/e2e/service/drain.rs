use super::*;
use crate::harness::start_at_rest;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_stops_finishes_its_requests_and_hands_over_its_witness_and_its_leadership() {
    let d = start_at_rest(harness::manual_placement(with_gates())).await;
    harness::let_lead(&d, 1).await;
    let (node, other) = (d.cluster.node(1).unwrap(), d.cluster.node(2).unwrap());
    let gate = node.gate(GROUP).unwrap();
    let (mut blocked, mut idle, mut elsewhere) =
        (writer(gate).await, writer(gate).await, writer(other.gate(GROUP).unwrap()).await);
    assert_eq!(d.fence().await.unwrap()["witness_node"], 1);
    blocked.write_all(b"BLPOP jobs 30\r\n").await.unwrap();
    let primary = d.group.member("east-a").unwrap();
    eventually("the request to arrive", async || {
        ensure!(primary.info_field("blocked_clients").await? == "1");
        Ok(())
    })
    .await;

    node.process().signal(Signal::SIGTERM).unwrap();
    assert_eq!(idle.read(&mut [0; 8]).await.unwrap(), 0, "an idle connection ends at once");
    assert!(TcpStream::connect(gate).await.is_err());
    assert_eq!(ask(&mut elsewhere, "RPUSH jobs last").await.unwrap(), ":1\r\n");
    let mut reply = String::new();
    blocked.read_to_string(&mut reply).await.unwrap();
    assert!(reply.ends_with("last\r\n"), "{reply:?}");

    assert!(node.process().wait_exit(PATIENCE).await.unwrap().success());
    // Without the hand-over, the leader would wait two seconds for the silent witness.
    assert_ne!(d.fence().await.unwrap()["witness_node"], 1);
    assert_ne!(d.cluster.leader().await.unwrap(), 1);
    assert_eq!(ask(&mut elsewhere, "SET k v").await.unwrap(), "+OK\r\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_stops_answers_the_first_request_of_a_new_connection() {
    let d = start_at_rest(with_gates()).await;
    harness::let_lead(&d, 3).await;
    let node = d.cluster.node(2).unwrap();
    let gate = node.gate(GROUP).unwrap();
    let (mut idle, mut new) = (writer(gate).await, TcpStream::connect(gate).await.unwrap());
    node.process().signal(Signal::SIGTERM).unwrap();
    assert_eq!(idle.read(&mut [0; 8]).await.unwrap(), 0);
    assert_eq!(ask(&mut new, "SET k v").await.unwrap(), "+OK\r\n");
    assert!(node.process().wait_exit(PATIENCE).await.unwrap().success());
}
