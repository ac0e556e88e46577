//! Gates announce each other.

use super::*;
use primacy_wan::{Wan, WanOptions};
use std::io::{Read, Write};
use std::net::TcpStream;

/// The addresses of the brokers that a client of `bootstrap` learns, by id: the real one first.
fn brokers(bootstrap: &str, client_id: &str) -> anyhow::Result<Vec<String>> {
    let asking: BaseConsumer = client(bootstrap).set("client.id", client_id).create()?;
    let metadata = asking.fetch_metadata(Some(TOPIC), PATIENCE)?;
    let by_id = metadata.brokers().iter().map(|b| (b.id(), format!("{}:{}", b.host(), b.port())));
    Ok(by_id.collect::<BTreeMap<_, _>>().into_values().collect())
}

/// Waits until a gate announces both others, and these send its clients back to it.
pub(super) async fn announced_by(gate: &str) {
    eventually("the gates to announce each other", async || {
        let (all, own) = (brokers(gate, "shop")?, brokers(gate, "primacy-canary")?);
        ensure!(all.len() == 3 && own == all[..1], "{all:?}, and for the canary {own:?}");
        for peer in &all[1..] {
            ensure!(brokers(peer, "shop")? == all, "{peer} keeps the clients");
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_of_one_gate_is_sent_back_to_it_and_moves_when_it_is_lost() {
    let d = deployment(|_| {}).await;
    let gate = d.gates(&[2]).unwrap();
    announced_by(&gate).await;
    let member: BaseConsumer = client(&gate).set("group.id", "billing").create().unwrap();
    member.subscribe(&[TOPIC]).unwrap();
    eventually("all brokers together to list the group once", async || {
        member.poll(Duration::from_millis(100));
        ensure!(member.fetch_metadata(Some(TOPIC), PATIENCE)?.brokers().len() == 3, "a gate is missing");
        let count = member.fetch_group_list(Some("billing"), PATIENCE)?.groups().len();
        ensure!(count == 1, "{count} times");
        Ok(())
    })
    .await;
    drop(member);

    let producer: FutureProducer = client(&gate).create().unwrap();
    let billing = transactional(&client(&gate), "billing");
    send_all(&producer, TOPIC, "before", 9).await;
    transaction(&billing, TOPIC, "first", 9, true).await;
    eventually("the producers to know the other gates", async || {
        for producer in [&producer, &billing] {
            ensure!(producer.client().fetch_metadata(Some(TOPIC), PATIENCE)?.brokers().len() == 3, "not yet");
        }
        Ok(())
    })
    .await;
    let peer_port = brokers(&gate, "shop").unwrap().pop().unwrap();
    d.nodes.node(2).unwrap().kill().unwrap();
    send_all(&producer, TOPIC, "after", 9).await;
    transaction(&billing, TOPIC, "second", 9, true).await;

    eventually("the peer port to be no broker for Java", async || {
        ensure!(
            !lists_itself(&mut TcpStream::connect(&peer_port)?, "apache-kafka-java").unwrap(),
            "it lists itself"
        );
        Ok(())
    })
    .await;
    let mut moved = TcpStream::connect(&peer_port).unwrap();
    assert!(lists_itself(&mut moved, "librdkafka").unwrap());
    assert_eq!(moved.read(&mut [0]).unwrap(), 0, "the gate ends that connection when it is idle");
    send_all(&producer, TOPIC, "later", 9).await;
    transaction(&billing, TOPIC, "third", 9, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_of_librdkafka_finds_its_coordinator_at_another_gate() {
    let d = deployment(|_| {}).await;
    let gate = d.gates(&[2]).unwrap();
    announced_by(&gate).await;
    let member: BaseConsumer = client(&gate).set("group.id", "billing").create().unwrap();
    let joins_with = async |topics: &[&str]| {
        member.subscribe(topics).unwrap();
        eventually("the consumer to join its group", async || {
            member.poll(Duration::from_millis(100));
            ensure!(member.assignment()?.count() == topics.len() * PARTITIONS as usize, "not yet");
            Ok(())
        })
        .await;
    };
    create(&gate, "clicks").await;
    joins_with(&[TOPIC]).await;
    eventually("the consumer to know the other gates", async || {
        ensure!(member.fetch_metadata(Some(TOPIC), PATIENCE)?.brokers().len() == 3, "not yet");
        Ok(())
    })
    .await;
    d.nodes.node(2).unwrap().kill().unwrap();
    joins_with(&[TOPIC, "clicks"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_java_consumer_moves_to_a_gate_that_was_away_when_it_started() {
    let mut d = deployment(|_| {}).await;
    // The third node keeps the majority, and its gate is unknown to the consumer.
    let file = d.nodes.node(3).unwrap().dir().join("node.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(file, text.replace("\nannounce = ", "\nannounce_peers = false\nannounce = ")).unwrap();
    d.nodes.node_mut(3).unwrap().restart(PATIENCE).await.unwrap();
    let gate = d.gates(&[2]).unwrap();
    let announces = async |others: usize| {
        eventually("the number of announced gates", async || {
            let all = brokers(&gate, "shop")?;
            ensure!(all.len() == 1 + others, "{all:?}");
            Ok(())
        })
        .await;
    };
    d.nodes.node(1).unwrap().kill().unwrap();
    announces(0).await;

    let producer: FutureProducer = client(&d.gates(&[3]).unwrap()).create().unwrap();
    let java = Application::start_reading("java-4.4", d.dir.path(), &gate, TOPIC).unwrap();
    let reads = async |value: &str| {
        send(&producer, TOPIC, value.to_owned()).await.unwrap();
        eventually(&format!("Java to read {value:?}"), async || {
            ensure!(java.read()?.iter().any(|seen| seen.value == value), "not yet");
            Ok(())
        })
        .await;
    };
    reads("with one gate").await;
    d.nodes.node_mut(1).unwrap().restart(PATIENCE).await.unwrap();
    announces(1).await;
    let peer_port = eventually("the other gate to serve", async || {
        let all = brokers(&gate, "shop")?;
        ensure!(all.len() == 2 && brokers(&all[1], "shop")? == all, "{all:?}");
        Ok(all[1].clone())
    })
    .await;
    for value in ["by the fetch under way", "by a new connection", "after the metadata"] {
        reads(value).await;
    }

    d.nodes.node(2).unwrap().kill().unwrap();
    reads("at the other gate").await;
    // An answer that is under way at the loss still has the brokers of the lost gate. Java must get more than these.
    eventually("the peer port of the last gate to be a broker for Java", async || {
        ensure!(lists_itself(&mut TcpStream::connect(&peer_port)?, "apache-kafka-java")?, "it is not listed");
        Ok(())
    })
    .await;
}

/// Whether a port is in its own metadata. A library could ask another port.
fn lists_itself(stream: &mut TcpStream, software: &str) -> std::io::Result<bool> {
    let address = stream.peer_addr()?.to_string();
    stream.set_read_timeout(Some(PATIENCE))?;
    let mut ask = |key: u8, version: u8, body: &[u8]| -> std::io::Result<Vec<u8>> {
        let header = [0, 0, 0, u8::try_from(10 + body.len()).unwrap(), 0, key, 0, version, 0, 0, 0, 1, 0, 0];
        stream.write_all(&[&header, body].concat())?;
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut answer = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut answer)?;
        Ok(answer)
    };
    let (api_versions, metadata, all_topics) = (18, 3, (-1_i32).to_be_bytes());
    let length = u8::try_from(software.len() + 1).unwrap();
    ask(api_versions, 3, &[&[0, length], software.as_bytes(), &[2, b'1', 0]].concat())?;
    let (host, port) = address.split_once(':').unwrap();
    let broker = [host.as_bytes(), &port.parse::<u32>().unwrap().to_be_bytes()].concat();
    Ok(ask(metadata, 1, &all_topics)?.windows(broker.len()).any(|bytes| bytes == broker))
}

/// Waits until the metrics and the status say this of the gate of n2.
async fn shown_as_lost(d: &KafkaDeployment, is_lost: bool) {
    eventually("the state of the gate to be shown", async || {
        let metrics = primacy_testbed::http::get(d.nodes.node(2)?.http(), "/metrics", PATIENCE).await?.body;
        let gauge = metrics.lines().find(|line| line.starts_with("primacy_gate_lost{"));
        ensure!(gauge.map(|line| line.ends_with(" 1")) == Some(is_lost), "{gauge:?}");
        let notes = d.status().await?["notes"].to_string();
        // A leader at east does not hear n2 during the cut.
        let is_named = is_lost && d.nodes.leader().await? != 1;
        ensure!(notes.contains("of n2 leaves its clients") == is_named, "{notes}");
        Ok(())
    })
    .await;
}

#[test]
fn clients_leave_a_gate_that_alone_is_cut_off_from_the_active_cluster() {
    Wan::run(&WanOptions::with_rtt(Duration::from_millis(20)), async |wan| {
        let d = deployment(|options| options.place_at(wan.hosts())).await;
        let gate = d.gates(&[2]).unwrap();
        announced_by(&gate).await;
        let writer = Writer::start(&gate);
        let java = Application::start("java-4.4", d.dir.path(), &gate, TOPIC, 5).unwrap();
        java.goes_on(PATIENCE).await.unwrap();
        writer.goes_on().await;

        wan.cut("north", "east").unwrap();
        // The answers that were under way count for the first round.
        for _ in 0..2 {
            java.goes_on(PATIENCE).await.unwrap();
            writer.goes_on().await;
        }
        assert_eq!(java.given_up().unwrap(), 0);
        shown_as_lost(&d, true).await;

        wan.heal_all();
        announced_by(&gate).await;
        shown_as_lost(&d, false).await;
        let written = [writer.stop().await, java.written().unwrap()].concat();
        assert_eq!(missing(&written, &records(&d.east, TOPIC).await), Vec::<&Seen>::new());
    })
    .unwrap();
}
