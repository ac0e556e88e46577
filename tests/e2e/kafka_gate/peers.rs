//! Gates announce each other.

use super::*;

/// The addresses of the brokers that a client learns, by id: the real one first.
fn brokers(config: &ClientConfig) -> anyhow::Result<Vec<String>> {
    let asking: BaseConsumer = config.create()?;
    let metadata = asking.fetch_metadata(Some(TOPIC), PATIENCE)?;
    let by_id = metadata.brokers().iter().map(|b| (b.id(), format!("{}:{}", b.host(), b.port())));
    Ok(by_id.collect::<BTreeMap<_, _>>().into_values().collect())
}

/// Waits until a gate announces both others, and these send its clients back to it.
pub(super) async fn announced_by(gate: &str) {
    wait_for("the gates to announce each other", PATIENCE, async || {
        let (all, own) = (brokers(&client(gate))?, brokers(client(gate).set("client.id", "primacy-canary"))?);
        ensure!(all.len() == 3 && own == all[..1], "{all:?}, and for the canary {own:?}");
        for peer in &all[1..] {
            ensure!(brokers(&client(peer))? == all, "{peer} keeps the clients");
        }
        Ok(())
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_of_one_gate_is_sent_back_to_it_and_moves_when_it_is_lost() {
    let d = deployment(|_| {}).await;
    let gate = d.gates(&[2]).unwrap();
    announced_by(&gate).await;
    let member: BaseConsumer = client(&gate).set("group.id", "billing").create().unwrap();
    member.subscribe(&[TOPIC]).unwrap();
    wait_for("all brokers together to list the group once", PATIENCE, async || {
        member.poll(Duration::from_millis(100));
        ensure!(member.fetch_metadata(Some(TOPIC), PATIENCE)?.brokers().len() == 3, "a gate is missing");
        let count = member.fetch_group_list(Some("billing"), PATIENCE)?.groups().len();
        ensure!(count == 1, "{count} times");
        Ok(())
    })
    .await
    .unwrap();
    drop(member);

    let producer: FutureProducer = client(&gate).create().unwrap();
    let billing = transactional(&client(&gate), "billing");
    send_all(&producer, TOPIC, "before", 9).await;
    transaction(&billing, TOPIC, "first", 9, true).await;
    wait_for("the producers to know the other gates", PATIENCE, async || {
        for producer in [&producer, &billing] {
            ensure!(producer.client().fetch_metadata(Some(TOPIC), PATIENCE)?.brokers().len() == 3, "not yet");
        }
        Ok(())
    })
    .await
    .unwrap();
    let peer_port = brokers(&client(&gate)).unwrap().pop().unwrap();
    d.nodes.node(2).unwrap().kill().unwrap();
    send_all(&producer, TOPIC, "after", 9).await;
    transaction(&billing, TOPIC, "second", 9, true).await;

    wait_for("the peer port to be no broker for Java", PATIENCE, async || {
        let listed = brokers(client(&peer_port).set("client.software.name", "apache-kafka-java"))?;
        ensure!(listed.len() == 2 && !listed.contains(&peer_port), "{listed:?}");
        Ok(())
    })
    .await
    .unwrap();
    assert!(brokers(&client(&peer_port)).unwrap().contains(&peer_port));
}
