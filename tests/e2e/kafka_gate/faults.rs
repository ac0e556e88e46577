//! Faults of a part: a broker, the node of a gate, the line to a site.

use super::*;
use primacy_testbed::kafka::GROUP;
use primacy_testbed::{KafkaVersion, Process};
use primacy_wan::{Wan, WanOptions};

#[tokio::test(flavor = "multi_thread")]
async fn clients_go_on_without_one_broker_and_without_one_gate() {
    const LARGE_BYTES: usize = 20 << 20;
    let mut d = deployment(|options| {
        options.east.brokers = 3;
        options.east.config.push(format!("message.max.bytes={}", 2 * LARGE_BYTES));
        options.group = "topics = [\"orders\"]\nfailover = \"automatic\"".into();
    })
    .await;
    let gates = d.gates(&[1, 2]).unwrap();
    create(&gates, "other").await;
    let mut config = client(&gates);
    let producer: FutureProducer =
        config.set("message.max.bytes", (2 * LARGE_BYTES).to_string()).create().unwrap();
    let large = "x".repeat(LARGE_BYTES);
    producer.send(FutureRecord::<(), _>::to("other").payload(&large), PATIENCE).await.unwrap();
    let unanswered: FutureProducer = client(&gates).set("acks", "0").create().unwrap();
    send_all(&unanswered, "other", "unanswered", 30).await;
    eventually("the records without an acknowledgement", async || {
        let found = records(&d.east, "other").await;
        ensure!(found.len() == 31 && found.values().any(|value| *value == large), "{} records", found.len());
        Ok(())
    })
    .await;

    let writers = Writers::start(&d, &gates);
    writers.go_on().await;
    d.east.broker(1).unwrap().kill().unwrap();
    writers.go_on().await;
    let broker = d.east.broker_mut(1).unwrap();
    broker.spawn().unwrap();
    broker.wait_ready().await.unwrap();
    d.wait_checks("west").await.unwrap();
    assert_eq!(d.history().await.unwrap().len(), 1, "the cluster was replaced for the loss of one broker");

    // The ports of two brokers have no broker of their own in west.
    for to in ["west", "east"] {
        d.switch_to(to).await.unwrap();
        writers.go_on().await;
    }
    for node in [1, 2] {
        // This returns once the other gate serves.
        create(&d.gates(&[3 - node]).unwrap(), TOPIC).await;
        d.nodes.node(node).unwrap().kill().unwrap();
        writers.go_on().await;
        d.nodes.node_mut(node).unwrap().restart(PATIENCE).await.unwrap();
    }
    let acknowledged = writers.stop().await;
    assert_eq!(missing(&acknowledged, &records_of_both(&d, TOPIC).await), Vec::<&Seen>::new());
}

#[test]
fn a_switchover_passes_between_the_most_distant_sites() {
    Wan::run(&WanOptions::with_rtt(Duration::from_millis(100)), async |wan| {
        let d = deployment(|options| {
            options.place_at(wan.hosts());
            options.nodes.profile = "wan".to_owned();
        })
        .await;
        let writer = Writer::start(&d.gates(&[1, 3]).unwrap());
        for to in ["west", "east", "west"] {
            writer.goes_on().await;
            let t = d.switch_to(to).await.unwrap();
            assert!(t["to"] == to && t["outcome"] == "settled", "{t}");
        }
        writer.goes_on().await;
    })
    .unwrap();
}

#[test]
fn a_site_that_is_cut_off_accepts_no_write_once_another_cluster_is_promoted() {
    Wan::run(&WanOptions::with_rtt(Duration::from_millis(10)), async |wan| {
        let host = |site: &str| wan.host(site).unwrap().clone();
        let d = deployment(|options| {
            (options.east.hosts, options.west.hosts) = (vec![host("east")], vec![host("west")]);
            options.east.config.push("log.message.timestamp.type=LogAppendTime".to_owned());
            options.nodes.hosts = wan.hosts().to_vec();
        })
        .await;
        let producers = [("east", 1), ("west", 3)].map(|(site, node)| {
            let gate = d.gates(&[node]).unwrap();
            let spec =
                Client::producer(KafkaVersion::V4_4, d.dir.path(), &gate, TOPIC, node as u32, 100).unwrap();
            Client(Process::start_at(Some(&host(site)), &spec).unwrap())
        });
        tokio::join!(goes_on(&producers[0]), goes_on(&producers[1]));
        d.wait_checks("west").await.unwrap();
        goes_on(&producers[0]).await;

        wan.isolate("east").unwrap();
        let cut_ms = now_ms();
        // An operator does not wait for `down_after`, so only the leases keep the clusters apart.
        let mut cli = d.nodes.cli();
        cli.endpoints.remove(0);
        eventually("a failover", async || {
            cli.run(["failover", GROUP, "--to", "west", "--allow-data-loss"]).await?;
            let active =
                cli.run(["primary", GROUP, "-o", "json"]).await?.success()?.json::<serde_json::Value>()?;
            ensure!(active["member"] == "west" && active["state"] == "serving", "{active}");
            Ok(())
        })
        .await;
        goes_on(&producers[1]).await;
        let failover = cli.run(["history", GROUP, "--last", "1", "-o", "json"]).await.unwrap();
        let failover: serde_json::Value = failover.json().unwrap();
        let promotion =
            failover["phases"].as_array().unwrap().iter().find(|phase| phase["name"] == "promote");
        let promoted = humantime::parse_rfc3339(promotion.unwrap()["started_at"].as_str().unwrap()).unwrap();
        let promoted_ms = promoted.duration_since(std::time::UNIX_EPOCH).unwrap().as_millis() as u64;
        assert!(has_records_since(&d.east, cut_ms), "the old cluster had no client during the cut");
        assert!(!has_records_since(&d.east, promoted_ms), "both clusters accepted writes: {failover}");

        wan.heal_all();
        goes_on(&producers[0]).await;
        d.wait_checks("east").await.unwrap();
        let mut acknowledged = Vec::new();
        for producer in &producers {
            producer.0.terminate(PATIENCE).await.unwrap();
            acknowledged.extend(producer.seen().unwrap());
        }
        let lost = missing(&acknowledged, &records_of_both(&d, TOPIC).await).len() as u64;
        let reported = d.history().await.unwrap().pop().unwrap()["lost"].clone();
        assert!(
            lost > 0 && reported["exact"] == true && Some(lost) <= reported["records"].as_u64(),
            "{lost}: {reported}"
        );
    })
    .unwrap();
}

/// Whether the brokers have appended a record at that time or later.
fn has_records_since(cluster: &KafkaCluster, since_ms: u64) -> bool {
    let consumer: BaseConsumer = client(&cluster.internal_bootstrap().join(",")).create().unwrap();
    let mut times = TopicPartitionList::new();
    for partition in 0..PARTITIONS {
        times.add_partition_offset(TOPIC, partition, Offset::Offset(since_ms.cast_signed())).unwrap();
    }
    let found = consumer.offsets_for_times(times, PATIENCE).unwrap();
    found.elements().iter().any(|partition| partition.offset() != Offset::End)
}
