//! Planned changes of the active cluster.

use super::*;
use primacy_testbed::kafka::{GROUP, longest_gap, write_with_sequence};
use primacy_testbed::{KafkaVersion, Node};

/// `PRIMACY_TEST_SWITCHOVERS=40` makes a long run.
fn switchovers() -> usize {
    std::env::var("PRIMACY_TEST_SWITCHOVERS").map_or(4, |count| count.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_follow_switchovers_to_and_fro_and_lose_nothing() {
    let mut d = deployment(|_| {}).await;
    // The restart makes the leader epochs higher at east than at west.
    d.east.restart().await.unwrap();
    let (gates, dir) = (d.gates(&[1, 3]).unwrap(), d.dir.path());
    let producer =
        Client::start(&Client::producer(KafkaVersion::V4_4, dir, &gates, TOPIC, 1, 200).unwrap()).unwrap();
    // The last one commits after each poll, and prints its commits.
    let groups = [
        ("classic", "--group-protocol classic --enable-autocommit"),
        ("consumer", "--group-protocol consumer --enable-autocommit"),
        ("prompt", ""),
    ];
    let consumers = groups.map(|(group, more)| {
        Client::start(&Client::consumer(KafkaVersion::V4_4, dir, &gates, TOPIC, group, more).unwrap())
            .unwrap()
    });
    let (writer, reader, mut read_so_far) = (Writer::start(&gates), assigned(&gates, TOPIC), Records::new());
    consumers_have(&consumers, &send_all(&client(&gates).create().unwrap(), TOPIC, "first", 9).await).await;
    tokio::join!(goes_on(&producer), writer.goes_on());
    d.wait_checks("west").await.unwrap();
    the_web_page_lists_what_is_mirrored(&d).await;
    let ids = [&d.east, &d.west].map(|cluster| topic_id(cluster, TOPIC));

    for to in ["west", "east"].into_iter().cycle().take(switchovers()) {
        let since_ms = now_ms();
        let transition = d.switch_to(to).await.unwrap();
        assert_eq!(transition["proof"], "acknowledged");
        assert_eq!(
            transition["lost"],
            serde_json::json!({"bytes": 0, "records": 0, "exact": true, "precision": "exact", "estimated_bytes": null})
        );
        tokio::join!(goes_on(&producer), writer.goes_on());
        let last = writer.acknowledged.lock().last().cloned();
        consumers_have(&consumers, last.as_slice()).await;
        reads(&reader, &mut read_so_far, last.as_slice());
        let gaps = [producer.seen().unwrap(), writer.acknowledged.lock().clone()];
        eprintln!(
            "to {to}: {} ms, {:?}",
            transition["outage_ms"],
            gaps.map(|seen| longest_gap(&seen, since_ms))
        );
    }

    producer.0.terminate(PATIENCE).await.unwrap();
    let acknowledged = [producer.seen().unwrap(), writer.stop().await].concat();
    let records = records_of_both(&d, TOPIC).await;
    assert_eq!((missing(&acknowledged, &records), producer.failures().unwrap()), (vec![], vec![]));
    assert_eq!(records.values().collect::<BTreeSet<_>>().len(), records.len(), "a record was written twice");
    consumers_have(&consumers, &acknowledged).await;
    assert_eq!(consumers[2].read_after_commit().unwrap(), []);
    reads(&reader, &mut read_so_far, &acknowledged);
    assert_eq!([&d.east, &d.west].map(|cluster| topic_id(cluster, TOPIC)), ids, "a topic was copied anew");
}

async fn the_web_page_lists_what_is_mirrored(d: &KafkaDeployment) {
    eventually("the page to list the topic and a consumer group", async || {
        let page =
            primacy_testbed::http::get(d.nodes.node(1)?.http(), &format!("/group?name={GROUP}"), PATIENCE)
                .await?
                .body;
        ensure!(
            ["Topics at west", TOPIC, "classic"].iter().all(|text| page.contains(&format!(">{text}<"))),
            "{page}"
        );
        Ok(())
    })
    .await;
}

/// Reads until the consumer has had these records.
fn reads(consumer: &BaseConsumer, so_far: &mut Records, wanted: &[Seen]) {
    let started = Instant::now();
    for seen in wanted {
        while so_far.get(&(seen.partition, seen.offset)) != Some(&seen.value) {
            assert!(started.elapsed() < PATIENCE, "librdkafka has not read {seen:?}");
            read(consumer, so_far, now_ms());
        }
    }
}

async fn consumers_have(consumers: &[Client], records: &[Seen]) {
    for consumer in consumers {
        eventually("a consumer to read the records", async || {
            let read = consumer.seen()?.into_iter().map(|seen| ((seen.partition, seen.offset), seen.value));
            let lacks = missing(records, &read.collect()).len();
            ensure!(lacks == 0, "it lacks {lacks}: {}", consumer.0.log_tail(10));
            Ok(())
        })
        .await;
    }
}

/// A step of the journey. East is the active cluster before it, and west after it.
pub(super) async fn a_switchover_waits_for_a_transaction_unless_it_may_abort(d: &KafkaDeployment) {
    let gates = d.gates(&[2]).unwrap();
    d.wait_checks("west").await.unwrap();
    let (id, mut committed) = (topic_id(&d.east, TOPIC), Vec::new());
    let mut aborted = 0;
    for (to, aborts) in [("west", true), ("east", false), ("west", true)] {
        let producer = transactional(&client(&gates), "billing");
        committed.extend(transaction(&producer, TOPIC, &format!("kept-{}", committed.len()), 20, true).await);
        producer.begin_transaction().unwrap();
        let open = send_all(&producer, TOPIC, "open", 20).await;
        // Consumers and the mirror get this record only when the transaction before it has ended.
        let behind = format!("behind-{}", committed.len());
        committed.extend(send_all(&client(&gates).create().unwrap(), TOPIC, &behind, 9).await);

        if aborts {
            let before = d.history().await.unwrap().len();
            d.switch_with(to, &["--abort-transactions"]).await.unwrap();
            assert!(producer.commit_transaction(PATIENCE).is_err(), "an aborted transaction was committed");
            // An attempt that is rolled back names them in its failure.
            let attempts = d.history().await.unwrap().split_off(before);
            assert!(attempts.iter().any(|attempt| attempt.to_string().contains("billing")), "{attempts:?}");
            aborted += 20;
            until_saved_apart(d, aborted).await;
        } else {
            let commit = async {
                status_says(d, "must end before the switchover: billing").await;
                producer.commit_transaction(PATIENCE).unwrap();
            };
            let (transition, ()) = tokio::join!(d.switch_to(to), commit);
            assert_eq!(transition.unwrap()["lost_transactions"], serde_json::json!([]));
            committed.extend(open);
        }
        let found = read_all(&gates, TOPIC).await;
        assert_eq!((found.len(), missing(&committed, &found)), (committed.len(), vec![]), "at {to}");
        for cluster in [&d.east, &d.west] {
            let mut stored = records(cluster, TOPIC).await;
            // Fillers have no value.
            stored.retain(|_, value| !value.is_empty());
            assert_eq!(stored, found, "at {} after the switchover to {to}", cluster.name());
        }
    }
    d.wait_checks("east").await.unwrap();
    assert_eq!(topic_id(&d.east, TOPIC), id, "the topic was copied anew");
}

/// The producer stalls before it reads three answers, and sends those batches again at another gate.
#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_is_repeated_after_a_switchover_is_not_appended_twice() {
    const FROM_A_GATE: i64 = (1 << 62) + 4_711;
    let mut d = deployment(|_| {}).await;
    let offsets = async |d: &KafkaDeployment, node: u64, sequences: std::ops::Range<i32>| {
        let (gate, mut offsets) = (d.gates(&[node]).unwrap(), Vec::new());
        for sequence in sequences {
            let write = async || write_with_sequence(&gate, TOPIC, FROM_A_GATE, sequence).await;
            offsets.push(eventually("an acknowledgement", write).await);
        }
        offsets
    };
    assert_eq!(offsets(&d, 1, 0..3).await, [0, 1, 2]);
    d.switch_to("west").await.unwrap();
    d.nodes.node(3).unwrap().kill().unwrap();
    d.nodes.node_mut(3).unwrap().restart(PATIENCE).await.unwrap();
    assert_eq!(offsets(&d, 3, 0..5).await, [0, 1, 2, 3, 4]);
    // This time it stalls through three switchovers.
    for to in ["east", "west", "east"] {
        d.switch_to(to).await.unwrap();
    }
    assert_eq!(offsets(&d, 2, 3..6).await, [3, 4, 5]);
    assert_eq!(records_of_both(&d, TOPIC).await.len(), 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_drain_names_its_key_and_can_outlast_the_lease() {
    let slow = "topics = [\".*\"]\nmirror_rate = \"20 KiB/s\"";
    let d = deployment(|options| slow.clone_into(&mut options.group)).await;
    let (gates, cli) = (d.gates(&[2]).unwrap(), d.nodes.cli());
    let (plain, mut written) = (client(&gates).create().unwrap(), Vec::new());
    // The mirror gets the records behind an open transaction only in the drain, and needs seven seconds for them.
    let mut switch_with_a_backlog = async |name: &str| {
        d.wait_checks("west").await.unwrap();
        let job = transactional(&client(&gates), name);
        job.begin_transaction().unwrap();
        send_all(&job, TOPIC, name, 20).await;
        for n in 0..28 {
            let producer: &FutureProducer = &plain;
            written.push(send(producer, TOPIC, format!("{name}.{n}.{}", "x".repeat(2_560))).await.unwrap());
        }
        d.wait_checks("west").await.unwrap();
        cli.run(["switchover", GROUP, "--to", "west", "--abort-transactions"]).await.unwrap();
        d.history().await.unwrap().pop().unwrap()
    };
    let starts = || {
        let logs = d.nodes.nodes().iter().map(|node| std::fs::read_to_string(node.process().log()).unwrap());
        logs.map(|log| log.matches("the mirror on this node starts").count()).sum::<usize>()
    };
    d.wait_checks("west").await.unwrap();
    let starts_before = starts();
    let late = switch_with_a_backlog("first").await;
    assert!(late["outcome"] == "rolled_back" && late.to_string().contains("raise drain_timeout"), "{late}");

    d.apply(&format!("{slow}\ndrain_timeout = \"30s\"")).await.unwrap();
    d.wait_checks("west").await.unwrap();
    assert!(starts_before > 0 && starts() == starts_before, "the rollback has restarted the mirror");
    let patient = switch_with_a_backlog("second").await;
    assert!(patient["outcome"] == "settled" && patient["outage_ms"].as_f64() > Some(4_500.0), "{patient}");
    assert_eq!(missing(&written, &read_all(&gates, TOPIC).await), Vec::<&Seen>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_each_cluster_has_of_its_own_can_be_left_out_as_status_says() {
    let d = deployment(|options| options.group = format!("topics = [{TOPIC:?}]")).await;
    for cluster in [&d.east, &d.west] {
        let brokers = cluster.internal_bootstrap().join(",");
        create(&brokers, "metrics").await;
        send_all(&client(&brokers).create().unwrap(), "metrics", cluster.name(), 9).await;
    }
    d.apply("topics = [\".*\"]").await.unwrap();
    status_says(&d, "add it to `exclude_topics`").await;
    d.apply("topics = [\".*\"]\nexclude_topics = [\"metr.*\"]").await.unwrap();
    status_says(&d, "and stay behind: metrics").await;
    d.switch_to("west").await.unwrap();
    d.wait_checks("east").await.unwrap();
    for cluster in [&d.east, &d.west] {
        let own =
            records(cluster, "metrics").await.into_values().filter(|value| value.starts_with(cluster.name()));
        assert_eq!(own.count(), 9);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_switchover_ends_without_loss_whenever_its_leader_dies() {
    let mut d = deployment(|_| {}).await;
    let writers = Writers::start(&d, &d.gates(&[1, 3]).unwrap());
    writers.go_on().await;
    for point in ["start_transition", "confirm_fence", "confirm_rescue", "confirm_promotion", "confirm_open"]
    {
        let node = d.nodes.node_mut(2).unwrap();
        node.set_env(vec![("PRIMACY_FAULT".to_owned(), format!("crash_after:{point}"))]);
        node.restart(PATIENCE).await.unwrap();
        // On a busy machine the leader may move, or the switchover end before that point.
        eventually("the leader to die", async || {
            let to = if d.status().await?["primary"]["member"] == "east" { "west" } else { "east" };
            d.nodes.cli().run(["cluster", "transfer", "--to", "2"]).await?;
            let told = d.nodes.cli().run(["switchover", GROUP, "--to", to]).await?;
            ensure!(!d.nodes.node(2).map(Node::process)?.is_running(), "it still runs: {told:?}");
            Ok(())
        })
        .await;
        d.wait_status("the transition to end", |group| {
            ensure!(group["state"] == "serving", "not yet");
            Ok(())
        })
        .await
        .unwrap();
        writers.go_on().await;
    }
    let acknowledged = writers.stop().await;
    assert_eq!(missing(&acknowledged, &records_of_both(&d, TOPIC).await), Vec::<&Seen>::new());
}

/// Waits until the nodes have so many records of aborted transactions in files.
async fn until_saved_apart(d: &KafkaDeployment, records: u64) {
    eventually("the aborted records to be saved", async || {
        let mut saved = 0;
        for node in d.nodes.nodes() {
            let config = node.dir().join("node.toml").display().to_string();
            let words = ["kafka", "export", GROUP, "--uncommitted", "-o", "json", "-c", &config];
            for line in d.nodes.cli().run(words).await?.success()?.stdout.lines() {
                saved += serde_json::from_str::<serde_json::Value>(line)?["records"].as_u64().unwrap();
            }
        }
        anyhow::ensure!(saved == records, "{saved} of {records}");
        Ok(())
    })
    .await;
}
