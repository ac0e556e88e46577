//! What was deleted stays deleted, and a cluster that has lost its data is not taken for one that deleted it.

use super::*;
use primacy_testbed::kafka::GROUP;
use rdkafka::consumer::CommitMode;
use std::path::Path;

#[tokio::test(flavor = "multi_thread")]
async fn deleted_topics_and_groups_do_not_come_back_and_a_mistake_can_be_undone() {
    let mut d = deployment(|_| {}).await;
    let gates = d.gates(&[2]).unwrap();
    let producer: FutureProducer = client(&gates).create().unwrap();
    for topic in [TOPIC, "gone", "accident", "__own"] {
        create(&gates, topic).await;
        send_all(&producer, topic, "old", 30).await;
    }
    let reader = assigned(&gates, "__own");
    let own = read_to_the_end(&reader);
    reader.commit(&reader.position().unwrap(), CommitMode::Sync).unwrap();
    drop((producer, reader));
    d.switch_to("west").await.unwrap();
    d.switch_to("east").await.unwrap();
    d.wait_checks("west").await.unwrap();
    assert!(has_offsets(&d.west.bootstrap().join(",")));

    // The node of the mirror does not see this happen.
    d.nodes.node(3).unwrap().kill().unwrap();
    let admin: AdminClient<DefaultClientContext> = client(&d.east.bootstrap().join(",")).create().unwrap();
    let deleted = admin.delete_topics(&[TOPIC, "gone"], &AdminOptions::new()).await.unwrap();
    assert!(deleted.iter().all(Result::is_ok), "{deleted:?}");
    admin.delete_groups(&["judge"], &AdminOptions::new()).await.unwrap().remove(0).unwrap();
    create(&gates, TOPIC).await;
    let new = send_all(&client(&gates).create().unwrap(), TOPIC, "new", 9).await;
    d.nodes.node_mut(3).unwrap().restart(PATIENCE).await.unwrap();
    d.wait_checks("west").await.unwrap();

    admin.delete_topics(&["accident"], &AdminOptions::new()).await.unwrap().remove(0).unwrap();
    let remedy = format!("primacy kafka restore {GROUP} accident");
    let is_named = |group: &serde_json::Value| {
        ensure!(group.to_string().contains("accident, gone; to undo that"), "not yet");
        ensure!(group.to_string().contains(&remedy), "another remedy");
        Ok(())
    };
    d.wait_status("the deleted topics to be named", is_named).await.unwrap();
    assert_eq!(records(&d.west, "accident").await.len(), 30, "the standby does not wait for delete_after");
    create(&gates, "accident").await;
    let mut restored = Vec::new();
    for node in d.nodes.nodes() {
        let told = crate::remedy::run_on_host(&d.nodes.cli(), node.dir(), &remedy).await;
        restored.extend(told.success().ok().map(|told| told.stdout));
    }
    assert_eq!(restored, ["records written to accident now: 30\n"]);

    for to in ["west", "east"] {
        d.switch_to(to).await.unwrap();
        let found = read_all(&gates, TOPIC).await;
        assert_eq!((found.len(), missing(&new, &found)), (9, vec![]), "at {to}");
        assert_eq!((read_all(&gates, "accident").await.len(), &read_all(&gates, "__own").await), (30, &own));
        let topics = topics_of(&gates);
        assert!(!topics.contains("gone") && !has_offsets(&gates), "{topics:?} at {to}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_has_lost_its_data_is_closed_and_its_standby_stays_whole() {
    let mut d = deployment(|_| {}).await;
    let gates = d.gates(&[2]).unwrap();
    let producer: FutureProducer = client(&gates).set("enable.idempotence", "true").create().unwrap();
    let mut acknowledged = send_all(&producer, TOPIC, "before-the-backup", 30).await;
    d.wait_checks("west").await.unwrap();
    until_sampled(&d, &acknowledged).await;
    let (data, backup) = (d.east.brokers()[0].data(), d.dir.path().join("backup"));
    d.east.freeze().unwrap();
    copy(&data, &backup);
    d.east.thaw().unwrap();

    // East is restored from its backup. Then west gets empty disks and another cluster id.
    for (lost, standby) in [("east", "west"), ("west", "east")] {
        create(&gates, lost).await;
        let written = send_all(&producer, lost, lost, 30).await;
        acknowledged.extend(send_all(&producer, TOPIC, lost, 30).await);
        tokio::join!(records_of_both(&d, TOPIC), records_of_both(&d, lost));
        d.wait_checks(standby).await.unwrap();
        let cluster = if lost == "east" { &mut d.east } else { &mut d.west };
        cluster.kill().unwrap();
        let data = cluster.brokers()[0].data();
        std::fs::rename(&data, d.dir.path().join(format!("lost-{lost}"))).unwrap();
        if lost == "east" {
            copy(&backup, &data);
        } else {
            cluster.brokers()[0].format_like(&backup, "AnotherClusterIdAAAAAQ").unwrap();
        }
        // This record waits at the gate, which must not pass it to the cluster that comes back.
        let waiting = producer.clone();
        let waiting = tokio::spawn(async move { send(&waiting, TOPIC, format!("waiting-{lost}")).await });
        cluster.restart().await.unwrap();
        let is_closed = |group: &serde_json::Value| {
            ensure!(group["blocked"].to_string().contains("has lost what it had"), "not yet");
            ensure!(group.to_string().contains("nothing is copied, because"), "the mirror has not looked");
            Ok(())
        };
        d.wait_status("the gates to close", is_closed).await.unwrap();
        // Nodes that start later must not take the cluster for whole.
        d.nodes.nodes().iter().for_each(|node| node.kill().unwrap());
        (1..=3).for_each(|id| d.nodes.node_mut(id).unwrap().respawn().unwrap());
        d.wait_status("the gates to stay closed", is_closed).await.unwrap();
        assert!(!waiting.is_finished(), "{:?}", waiting.await);

        let cli = d.nodes.cli();
        let failover = async || cli.run(["failover", GROUP, "--allow-data-loss"]).await?.success();
        eventually("a failover", failover).await;
        acknowledged.push(waiting.await.unwrap().unwrap());
        assert_eq!(missing(&acknowledged, &read_all(&gates, TOPIC).await), Vec::<&Seen>::new());
        assert_eq!(missing(&written, &read_all(&gates, lost).await), Vec::<&Seen>::new());
        d.wait_checks(lost).await.unwrap();
    }
    assert_eq!(missing(&acknowledged, &records_of_both(&d, TOPIC).await), Vec::<&Seen>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_has_lost_only_its_last_moment_is_closed() {
    let mut d = deployment(|_| {}).await;
    let producer: FutureProducer = client(&d.gates(&[2]).unwrap()).create().unwrap();
    let before = send_all(&producer, TOPIC, "before-the-backup", 30).await;
    d.wait_checks("west").await.unwrap();
    until_sampled(&d, &before).await;
    let (data, backup) = (d.east.brokers()[0].data(), d.dir.path().join("backup"));
    d.east.freeze().unwrap();
    copy(&data, &backup);
    d.east.thaw().unwrap();
    let last = send_all(&producer, TOPIC, "last", 30).await;
    d.east.kill().unwrap();
    let original = d.dir.path().join("original");
    std::fs::rename(&data, &original).unwrap();
    std::fs::rename(&backup, &data).unwrap();
    let waiting = tokio::spawn(async move { send(&producer, TOPIC, "waiting".to_owned()).await });
    d.east.restart().await.unwrap();
    let is_closed = |group: &serde_json::Value| {
        ensure!(group["blocked"].to_string().contains("has lost what it had"), "not yet");
        Ok(())
    };
    d.wait_status("the gates to close", is_closed).await.unwrap();
    assert_eq!(records(&d.east, TOPIC).await.len(), before.len(), "the gate has passed a write");
    waiting.abort();

    d.east.kill().unwrap();
    std::fs::rename(&data, &backup).unwrap();
    std::fs::rename(&original, &data).unwrap();
    d.east.restart().await.unwrap();
    d.wait_checks("west").await.unwrap();
    assert_eq!(missing(&last, &read_all(&d.gates(&[1]).unwrap(), TOPIC).await), Vec::<&Seen>::new());

    // The same loss again, while the standby is away. The backup lacks a whole topic.
    create(&d.gates(&[1]).unwrap(), "newer").await;
    d.wait_checks("west").await.unwrap();
    let is_copied = async || {
        ensure!(topics_of(&d.west.bootstrap().join(",")).contains("newer"), "not yet");
        Ok(())
    };
    eventually("a copy of the topic", is_copied).await;
    until_sampled(&d, &last).await;
    d.west.kill().unwrap();
    d.east.kill().unwrap();
    std::fs::rename(&data, &original).unwrap();
    std::fs::rename(&backup, &data).unwrap();
    d.east.restart().await.unwrap();
    let accept = ["failover", GROUP, "--to", "east", "--allow-data-loss"];
    status_says(&d, &accept.join(" ")).await;
    d.nodes.cli().run(accept).await.unwrap().success().unwrap();
    send_all(&client(&d.gates(&[1]).unwrap()).create().unwrap(), TOPIC, "after-the-loss", 9).await;
    let accepted = d.history().await.unwrap().pop().unwrap();
    assert!(accepted["to"] == "east" && accepted["lost"]["precision"] == "unknown", "{accepted}");
    d.west.restart().await.unwrap();
    status_says(&d, "primacy kafka recopy").await;
    status_says(&d, "only the standby has these topics").await;
    assert_eq!(missing(&last, &records(&d.west, TOPIC).await), Vec::<&Seen>::new());
}

/// Waits until each node has sampled the end offsets behind these records. The next sample is two seconds later.
async fn until_sampled(d: &KafkaDeployment, records: &[Seen]) {
    let ends: BTreeSet<(i32, i64)> = records.iter().map(|seen| (seen.partition, seen.offset + 1)).collect();
    let last_ends = BTreeMap::from_iter(ends);
    eventually("the nodes to sample the end offsets", async || {
        for node in d.nodes.nodes() {
            let noted = std::fs::read_to_string(node.dir().join(format!("data/kafka/{GROUP}.ends")))?;
            for (partition, end) in &last_ends {
                ensure!(noted.contains(&format!(" {partition} {end} ")), "{last_ends:?} are not in {noted}");
            }
        }
        Ok(())
    })
    .await;
}

fn copy(from: &Path, to: &Path) {
    assert!(std::process::Command::new("cp").arg("-r").args([from, to]).status().unwrap().success());
}

fn topics_of(bootstrap: &str) -> BTreeSet<String> {
    let metadata = assigned(bootstrap, TOPIC).fetch_metadata(None, PATIENCE).unwrap();
    metadata.topics().iter().map(|topic| topic.name().to_owned()).collect()
}

/// Whether the group of [`assigned`] has offsets.
fn has_offsets(bootstrap: &str) -> bool {
    // A consumer that is dropped before its list of partitions waits for ever.
    let consumer = assigned(bootstrap, "__own");
    let committed = consumer.committed(PATIENCE).unwrap();
    committed.elements().iter().any(|at| at.offset() != Offset::Invalid)
}
