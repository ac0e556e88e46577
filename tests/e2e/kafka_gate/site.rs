//! Gates wait for a standby: `durability = "site"`, and `enforce_lag`.

use super::*;
use futures::FutureExt;
use primacy_testbed::kafka::{GROUP, write_with_transactional_id};
use primacy_wan::{Wan, WanOptions};
use serde_json::Value;
use tokio::task::{block_in_place, spawn_blocking};

const SITE: &str = "topics = [\".*\"]\ndurability = \"site\"";

fn idempotent(gates: &str) -> FutureProducer {
    client(gates).set("enable.idempotence", "true").create().unwrap()
}

async fn assert_has(cluster: &KafkaCluster, acknowledged: &[Seen]) {
    assert_eq!(missing(acknowledged, &records(cluster, TOPIC).await), Vec::<&Seen>::new());
}

/// Waits until the brokers have a committed record with this value.
async fn appended(cluster: &KafkaCluster, value: &str) {
    let has = async || {
        ensure!(records(cluster, TOPIC).await.values().any(|found| found == value), "not yet");
        Ok(())
    };
    eventually(value, has).await;
}

/// A step of the journey. West is the active cluster before it.
pub(super) async fn a_lost_site_takes_no_acknowledged_record(d: &mut KafkaDeployment) {
    d.apply(SITE).await.unwrap();
    assert_eq!(d.wait_sync_standby().await.unwrap(), ["west", "east"]);
    let writer = Writer::start(&d.gates(&[1, 2]).unwrap());
    writer.goes_on().await;

    d.nodes.node(3).unwrap().kill().unwrap();
    d.west.kill().unwrap();
    d.wait_active("east").await.unwrap();
    let acknowledged = writer.acknowledged.lock().clone();
    assert_has(&d.east, &acknowledged).await;

    d.nodes.node_mut(3).unwrap().restart(PATIENCE).await.unwrap();
    d.west.restart().await.unwrap();
    assert_eq!(d.wait_sync_standby().await.unwrap(), ["east", "west"]);
    writer.goes_on().await;
    assert_has(&d.west, &writer.stop().await).await;
}

#[test]
fn a_site_that_is_cut_off_has_acknowledged_nothing_that_the_standby_lacks() {
    Wan::run(&WanOptions::with_rtt(Duration::from_millis(20)), async |wan| {
        let d = deployment(|options| {
            options.place_at(wan.hosts());
            options.group = format!("{SITE}\non_no_site = \"degrade\"");
        })
        .await;
        // Clients reach the gate of east during the cut, and that has its lease for some seconds more.
        let writer = Writer::start(&d.gates(&[1]).unwrap());
        writer.goes_on().await;
        d.wait_sync_standby().await.unwrap();
        writer.goes_on().await;
        let giving_up = [(); 8].map(|()| -> FutureProducer {
            client(&d.gates(&[1]).unwrap()).set("message.timeout.ms", "3000").create().unwrap()
        });
        for (n, producer) in giving_up.iter().enumerate() {
            send_all(producer, TOPIC, &format!("early-{n}"), 10).await;
        }
        // Records still reach west, and their acknowledgements are lost.
        for site in ["west", "north"] {
            wan.cut_one_way(site, "east").unwrap();
        }
        // The mirror cannot ask again, so it gets only the first of these, which are 50 ms apart.
        let late = giving_up.iter().zip(0..).map(async |(producer, n)| {
            tokio::time::sleep(Duration::from_millis(50) * n).await;
            let value = format!("late-{n}");
            let record = FutureRecord::<(), _>::to(TOPIC).partition(0).payload(&value);
            assert!(producer.send(record, Duration::ZERO).await.is_err());
        });
        futures::future::join_all(late).await;
        let mut cli = d.nodes.cli();
        cli.endpoints.remove(0);
        let degraded = wait_for("a degraded group at west", PATIENCE, async || {
            let status: Value = cli.run(["status", GROUP, "-o", "json"]).await?.success()?.json()?;
            let group = &status["groups"][0];
            ensure!(
                group["primary"]["member"] == "west" && group["outlook"]["degraded"].is_string(),
                "{group}"
            );
            Ok(())
        });
        degraded.await.unwrap();
        let since = send_all(&idempotent(&d.gates(&[3]).unwrap()), TOPIC, "since", 30).await;

        wan.heal_all();
        writer.goes_on().await;
        d.wait_active("west").await.unwrap();
        assert_eq!(d.wait_sync_standby().await.unwrap(), ["west", "east"]);
        assert_has(&d.east, &[writer.stop().await, since].concat()).await;
        let failover = d.history().await.unwrap().pop().unwrap();
        assert_eq!((&failover["lost"]["records"], &failover["lost"]["exact"]), (&0.into(), &true.into()));
        assert!(failover.to_string().contains("west has every acknowledged record"), "{failover}");

        let all = records_of_both(&d, TOPIC).await;
        let config = d.nodes.node(3).unwrap().dir().join("node.toml").display().to_string();
        let counted = cli.run(["kafka", "duplicates", GROUP, "-c", &config, "-o", "json"]).await.unwrap();
        let twice = all.len() - all.values().collect::<BTreeSet<_>>().len();
        assert_eq!(counted.success().unwrap().json::<Value>().unwrap()["records"], twice);

        // No client has lost what only east had.
        eventually("a replay to be refused", async || {
            let mut said = String::new();
            for node in d.nodes.nodes() {
                let config = node.dir().join("node.toml").display().to_string();
                said += &cli.run(["kafka", "export", GROUP, "-c", &config, "--replay"]).await?.stderr;
            }
            ensure!(said.contains("--allow-duplicates"), "{said}");
            Ok(())
        })
        .await;
    })
    .unwrap();
}

#[test]
fn producers_go_on_while_only_the_leader_is_cut_off_from_the_active_site() {
    Wan::run(&WanOptions::with_rtt(Duration::from_millis(20)), async |wan| {
        let d = deployment(|options| {
            options.place_at(wan.hosts());
            SITE.clone_into(&mut options.group);
        })
        .await;
        let writer = Writer::start(&d.gates(&[2]).unwrap());
        eventually("the leader to move to the standby's site", async || {
            d.nodes.cli().run(["cluster", "transfer", "--to", "3"]).await?;
            ensure!(d.nodes.leader().await? == 3, "not yet");
            Ok(())
        })
        .await;
        d.wait_sync_standby().await.unwrap();
        writer.goes_on().await;

        // The node at east still gets leases through north, and only north reaches both clusters.
        wan.cut("east", "west").unwrap();
        writer.goes_on().await;
        writer.goes_on().await;
        assert_has(&d.west, &writer.stop().await).await;
    })
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_waits_for_its_records_and_offsets_and_an_open_transaction_is_named() {
    let d = deployment(|options| {
        options.east.brokers = 3;
        SITE.clone_into(&mut options.group);
    })
    .await;
    let gates = d.gates(&[2]).unwrap();
    let plain = idempotent(&gates);
    send_all(&plain, TOPIC, "input", 30).await;
    d.wait_sync_standby().await.unwrap();

    // An application begins its next transaction before it commits the last.
    let [first, next] = ["first", "next"].map(|id| transactional(&client(&gates), id));
    first.begin_transaction().unwrap();
    let written = send_all(&first, TOPIC, "first", 30).await;
    next.begin_transaction().unwrap();
    send_all(&next, TOPIC, "next", 30).await;
    let group: BaseConsumer =
        client(&d.west.bootstrap().join(",")).set("group.id", "billing").create().unwrap();
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset(TOPIC, 0, Offset::Offset(3)).unwrap();
    first.send_offsets_to_transaction(&offsets, &group.group_metadata().unwrap(), PATIENCE).unwrap();
    first.commit_transaction(PATIENCE).unwrap();
    assert_eq!(group.committed_offsets(offsets, PATIENCE).unwrap().elements()[0].offset(), Offset::Offset(3));
    assert_has(&d.west, &written).await;

    let behind = tokio::spawn(async move { send_all(&plain, TOPIC, "behind", 30).await });
    status_says(&d, "transaction next is open in orders-").await;
    let reader = assigned_by(client(&gates).set("isolation.level", "read_uncommitted"), TOPIC);
    let (started, mut seen) = (Instant::now(), Records::new());
    while seen.len() < 60 && started.elapsed() < PATIENCE {
        block_in_place(|| read(&reader, &mut seen, now_ms()));
    }
    read(&reader, &mut seen, now_ms());
    assert_eq!(seen, records(&d.west, TOPIC).await);
    assert!(!behind.is_finished());
    next.abort_transaction(PATIENCE).unwrap();
    assert_has(&d.west, &behind.await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_standby_nothing_is_acknowledged_at_any_gate_but_for_other_topics() {
    let mut d = deployment(|options| options.group = format!("{SITE}\nsite_topics = [{TOPIC:?}]")).await;
    let gates = d.gates(&[2, 3]).unwrap();
    let plain = idempotent(&gates);
    create(&gates, "clicks").await;
    let mut acknowledged = send_all(&plain, TOPIC, "before", 30).await;
    status_says(&d, "The loss of either site stops producers").await;
    let producer = transactional(&client(&d.gates(&[2]).unwrap()), "billing");
    producer.begin_transaction().unwrap();
    acknowledged.extend(send_all(&producer, TOPIC, "committed", 30).await);

    d.west.kill().unwrap();
    let commit = spawn_blocking(move || producer.commit_transaction(2 * PATIENCE));
    appended(&d.east, "committed.0").await;
    // No gate knows the transaction when the client repeats its commit.
    d.nodes.node_mut(2).unwrap().restart(PATIENCE).await.unwrap();
    status_says(&d, "the gates refuse producers").await;
    send_all(&plain, "clicks", "click", 30).await;
    let impatient: FutureProducer = client(&gates).set("retries", "0").set("acks", "1").create().unwrap();
    let refused = send(&impatient, TOPIC, "refused".to_owned()).await.unwrap_err();
    assert_eq!(refused.rdkafka_error_code(), Some(RDKafkaErrorCode::NotEnoughReplicas));
    assert_eq!(read_all(&gates, TOPIC).await.len(), 60);
    assert!(!commit.is_finished());

    let (retried, restarted) = tokio::join!(send_all(&plain, TOPIC, "retried", 30), d.west.restart());
    restarted.unwrap();
    commit.await.unwrap().unwrap();
    assert_has(&d.west, &[acknowledged, retried].concat()).await;
    d.switch_to("west").await.unwrap();
    assert_has(&d.east, &send_all(&plain, TOPIC, "switched", 30).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_with_a_refused_partition_is_aborted_and_frees_its_other_partitions() {
    let d = deployment(|options| SITE.clone_into(&mut options.group)).await;
    let gates = d.gates(&[2]).unwrap();
    let plain = idempotent(&gates);
    create(&gates, "clicks").await;
    send_all(&plain, "clicks", "before", 30).await;
    d.wait_sync_standby().await.unwrap();
    let producer = transactional(&client(&gates), "billing");
    producer.begin_transaction().unwrap();
    tokio::join!(send_all(&producer, TOPIC, "first", 30), send_all(&producer, "clicks", "first", 30));

    // The mirror leaves a topic alone that another producer writes to.
    send_all(&idempotent(&d.west.bootstrap().join(",")), "clicks", "foreign", 1).await;
    status_says(&d, "gates refuse their producers: clicks-0, clicks-1, clicks-2").await;
    let impatient: FutureProducer = client(&gates).set("retries", "0").create().unwrap();
    eventually("the gate to refuse the topic", async || {
        let error = send(&impatient, "clicks", "refused".to_owned()).await.unwrap_err();
        ensure!(error.rdkafka_error_code() == Some(RDKafkaErrorCode::NotEnoughReplicas), "{error}");
        Ok(())
    })
    .await;
    let refused = producer.commit_transaction(PATIENCE).unwrap_err();
    assert!(matches!(&refused, KafkaError::Transaction(error) if error.txn_requires_abort()), "{refused}");
    producer.abort_transaction(PATIENCE).unwrap();

    producer.begin_transaction().unwrap();
    send_all(&producer, TOPIC, "second", 30).await;
    let refused = send(&producer, "clicks", "refused".to_owned()).await.unwrap_err();
    assert_eq!(refused.rdkafka_error_code(), Some(RDKafkaErrorCode::PolicyViolation));
    producer.abort_transaction(PATIENCE).unwrap();

    let committed = transaction(&producer, TOPIC, "third", 30, true).await;
    assert_has(&d.west, &[committed, send_all(&impatient, TOPIC, "behind", 30).await].concat()).await;
    assert_eq!(records(&d.east, TOPIC).await.len(), 60);
}

#[tokio::test(flavor = "multi_thread")]
async fn enforce_lag_acknowledges_as_many_records_as_max_lag_allows() {
    let lines = "\nenforce_lag = true\nmax_lag = \"70 records\"";
    let d = deployment(|options| options.group += lines).await;
    let producer = idempotent(&d.gates(&[3]).unwrap());
    send_all(&producer, TOPIC, "before", 300).await;
    d.wait_sync_standby().await.unwrap();
    d.wait_checks("west").await.unwrap();
    records_of_both(&d, TOPIC).await;
    // An open transaction stops the copy of each partition, and its records count towards the lag.
    let blocker = transactional(&client(&d.gates(&[3]).unwrap()), "blocker");
    blocker.begin_transaction().unwrap();
    send_all(&blocker, TOPIC, "open", 30).await;
    send_all(&producer, TOPIC, "within", 40).await;
    let mut beyond = send(&producer, TOPIC, "beyond".to_owned()).boxed();
    let gate = d.gates(&[3]).unwrap();
    let mut with_id = write_with_transactional_id(&gate, TOPIC).boxed();
    tokio::select! {
        answer = &mut with_id => panic!("a plain batch did not wait: {answer:?}"),
        acknowledged = &mut beyond => panic!("{acknowledged:?}"),
        _ = status_says(&d, "Producers wait for west") => {}
    }
    blocker.abort_transaction(PATIENCE).unwrap();
    with_id.await.unwrap();
    beyond.await.unwrap();
}
