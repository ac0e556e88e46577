//! Topics whose offsets are translated.

use crate::common::{DEADLINE, Pair, access, client, create_topic, read, set_on_topic, until, until_copied};
use crate::findings::finding;
use crate::settings::delete_before;
use futures::future::join_all;
use primacy_kafka::calls::{commit, committed};
use primacy_kafka::link::Cluster;
use primacy_kafka_mirror::Mirror;
use primacy_testbed::KafkaCluster;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

/// The consumer group of the standby in which the mirror saves its progress.
const PROGRESS: &str = "primacy.mirror.t-";

/// Writes a transaction for each number. It takes three offsets: a record with the number as its key, a later record
/// without a key, and the marker.
async fn write_transactions(cluster: &KafkaCluster, topic: &str, numbers: Range<u8>) {
    let mut config = client(cluster);
    config.set("transactional.id", topic).set("linger.ms", "10000").set("batch.num.messages", "2");
    let producer: FutureProducer = config.create().unwrap();
    producer.init_transactions(DEADLINE).unwrap();
    let now_ms = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap();
    for number in numbers {
        let key = [number];
        let record = |at_ms| FutureRecord::to(topic).partition(0).payload("v").timestamp(at_ms);
        producer.begin_transaction().unwrap();
        let records = [record(now_ms).key(&key[..]), record(now_ms + 1)];
        for sent in join_all(records.map(|record| producer.send(record, DEADLINE))).await {
            sent.unwrap();
        }
        producer.commit_transaction(DEADLINE).unwrap();
    }
}

/// Runs an owner until it has copied the topics.
async fn copy(pair: &Pair, topics: [&str; 3]) {
    let mirror = Mirror::start(pair.plan("t-"));
    for topic in topics {
        until_copied(&mirror, &pair.a, topic).await;
    }
    mirror.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_owner_doubles_no_record_although_brokers_rewrite_and_delete_batches() {
    let pair = Pair::start().await;
    let topics @ [keyless, compressed, deleted] = ["t-keyless", "t-compressed", "t-deleted"];
    for topic in topics {
        create_topic(&pair.a, topic, 1, &[("min.compaction.lag.ms", "3600000")]).await;
    }
    write_transactions(&pair.a, deleted, 0..2).await;
    copy(&pair, topics).await;
    let standby = Cluster::new(access(&pair.b)).unwrap();
    let saved = committed(&standby, PROGRESS).await.unwrap();
    assert_eq!(saved.len(), topics.len(), "{saved:?}");

    for (topic, first) in [(keyless, 0), (compressed, 0), (deleted, 2)] {
        write_transactions(&pair.a, topic, first..6).await;
    }
    // The mirror leaves out the latest record of each batch, so the standby lowers the timestamp of the batch.
    set_on_topic(&pair.a, keyless, "cleanup.policy", "compact").await;
    // The standby compresses what the source has stored without compression.
    set_on_topic(&pair.a, compressed, "compression.type", "gzip").await;
    copy(&pair, topics).await;
    // A crash leaves the earlier progress. Then the source deletes the first batch beyond it.
    commit(&standby, PROGRESS, &saved).await.unwrap();
    delete_before(&pair.a, deleted, 9).await;

    copy(&pair, topics).await;
    let keys = async |topic| {
        let records = read(&pair.b, topic, 0).await;
        records.into_iter().filter_map(|record| record.key).flatten().collect::<Vec<u8>>()
    };
    let mut found = join_all(topics.map(&keys)).await;
    // The standby deletes these too, a little later.
    found[2].retain(|number| *number >= 3);
    assert_eq!(found, [0..6, 0..6, 3..6].map(Vec::from_iter));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timestamps_that_brokers_set_earlier_are_reported() {
    let pair = Pair::start().await;
    for (topic, kind) in [("t-kept", "CreateTime"), ("t-stamped", "LogAppendTime")] {
        create_topic(&pair.a, topic, 1, &[("message.timestamp.type", kind)]).await;
        write_transactions(&pair.a, topic, 0..2).await;
    }
    set_on_topic(&pair.a, "t-stamped", "message.timestamp.type", "CreateTime").await;

    let mirror = Mirror::start(pair.plan("t-"));
    let words = "have other timestamps";
    let status = until(&mirror, words, |status| finding(status, words).is_some()).await;
    let told = finding(&status, words).unwrap();
    assert!(told.contains("t-stamped") && !told.contains("t-kept"), "{told}");
}
