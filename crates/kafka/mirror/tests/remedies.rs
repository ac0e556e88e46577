//! The status prints a remedy for each topic that is not copied. When an operator follows it, the topic is
//! copied.

use crate::common::{
    ConsumedRecord, DEADLINE, Pair, access, admin, client, create_topic, delete_topic, group, partitions,
    read, set_on_topic, topic_settings, until, until_copied, write,
};
use crate::equal::the_way_back;
use crate::findings::finding;
use anyhow::Context;
use futures::future::join_all;
use primacy_base::Execution;
use primacy_kafka_mirror::{
    Authority, Exports, Gaps, Mirror, MirrorPlan, MirrorStatus, Remedy, export, recopy,
};
use primacy_testbed::{KafkaCluster, wait_for};
use rdkafka::admin::AdminOptions;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};
use std::io::Write;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_remedy_works_when_it_is_followed() {
    let mut pair = Pair::start_as(|options| {
        // Kafka's default. The large batch of one case may stall a broker for longer than the testbed's session.
        options.config.push("broker.session.timeout.ms=9000".to_owned());
        // The standby refuses topics with a higher min.compaction.lag.ms.
        if options.name == "west" {
            options.config.push("log.cleaner.max.compaction.lag.ms=60000".to_owned());
        }
    })
    .await;
    let remedies = [
        Remedy::CopyAnew,
        Remedy::RevokeWrite,
        Remedy::AllowGaps,
        Remedy::AllowOtherOffsets,
        Remedy::AllowDeletion,
        Remedy::WriteAnew,
        Remedy::LeaveOut,
        Remedy::ReadStandbyLog,
        Remedy::Wait,
    ];
    let followed = remedies.map(async |remedy| follow(&pair, remedy).await.until_equal(&pair).await);
    tokio::join!(
        join_all(followed),
        save_a_replaced_record(&pair),
        save_a_replaced_record_that_the_source_has_deleted(&pair),
        save_a_replaced_transaction(&pair),
        save_a_replaced_record_on_the_way_back(&pair),
        save_records_before_the_start_of_the_source(&pair),
        change_refused_setting(&pair),
        delete_surplus_partitions(&pair)
    );

    // A broker that was killed checks its logs when it starts, and cuts off what is damaged.
    let damaged = follow(&pair, Remedy::RepairSource).await;
    let wide = follow(&pair, Remedy::Translate).await;
    pair.a.restart().await.unwrap();
    damaged.until_equal(&pair).await;
    wide.until_told(Remedy::Translate).await.with_gaps(&pair, Gaps::Translate).await.until_equal(&pair).await;
}

/// Makes the status print a remedy for a topic, and does what it says. The match has no `_` arm, so that a new
/// remedy is not forgotten. The list above needs it too.
async fn follow(pair: &Pair, remedy: Remedy) -> Case {
    let topic = format!("{remedy:?}");
    create_topic(&pair.a, &topic, 1, &[]).await;
    write_keyed(&pair.a, &topic).await;
    match remedy {
        Remedy::CopyAnew => copy_anew(pair, topic).await,
        Remedy::RevokeWrite => revoke_write(pair, topic).await,
        Remedy::AllowGaps => allow_gaps(pair, topic, Gaps::Fill).await,
        Remedy::AllowOtherOffsets => allow_other_offsets(pair, topic).await,
        Remedy::AllowDeletion => allow_deletion(pair, topic).await,
        Remedy::WriteAnew => write_anew(pair, topic).await,
        Remedy::RepairSource => {
            change_log(&pair.a, &topic, false, |log| *log.last_mut().unwrap() = 1);
            Case::start(pair, topic, Gaps::Refuse).until_told(remedy).await
        }
        Remedy::LeaveOut => leave_out(pair, topic).await,
        Remedy::Wait => miss_a_tombstone(pair, topic).await,
        Remedy::Translate => {
            // The start of a batch is outside its checksum. The broker accepts this gap when it starts again.
            write_keyed(&pair.a, &topic).await;
            change_log(&pair.a, &topic, false, |log| {
                let second = log.len() / 2;
                log[second..second + 8].copy_from_slice(&1_500_000_000_i64.to_be_bytes());
            });
            Case::start(pair, topic, Gaps::Hide)
        }
        Remedy::ReadStandbyLog => read_standby_log(pair, topic).await,
    }
}

/// A topic with a mirror of its own.
struct Case {
    topic: String,
    mirror: Mirror,
}

impl Case {
    fn start(pair: &Pair, topic: String, gaps: Gaps) -> Case {
        Case { mirror: Mirror::start(MirrorPlan { gaps, ..pair.plan(&topic) }), topic }
    }

    /// Starts the mirror again, as a node does when `gaps` changes in groups.toml.
    async fn with_gaps(self, pair: &Pair, gaps: Gaps) -> Case {
        self.mirror.stop().await;
        Case::start(pair, self.topic, gaps)
    }

    async fn until_told(self, remedy: Remedy) -> Case {
        let is_told = |s: &MirrorStatus| s.unaligned().any(|(_, why)| why.remedy == remedy);
        until(&self.mirror, &format!("told: {remedy:?}"), is_told).await;
        self
    }

    /// Has the topic copied anew. Returns the partition, the first offset and the records of each file that is saved.
    async fn recopy(&self, pair: &Pair) -> Vec<(i32, i64, u64)> {
        let topics = std::slice::from_ref(&self.topic);
        recopy(access(&pair.b), &self.topic, topics, Execution::Real).await.unwrap();
        let dir = pair.plan(&self.topic).exports_dir;
        let files = if dir.exists() { export::list(&dir).await.unwrap() } else { Vec::new() };
        let mut saved: Vec<_> =
            files.iter().map(|file| (file.partition, file.first_offset, file.records)).collect();
        saved.sort_unstable();
        saved
    }

    /// Waits until the mirror copies the topic again, and both clusters have the same records.
    async fn until_equal(&self, pair: &Pair) {
        write_keyed(&pair.a, &self.topic).await;
        until_copied(&self.mirror, &pair.a, &self.topic).await;
        wait_for(&format!("{} to be equal", self.topic), DEADLINE, async || {
            let (a, b) = tokio::join!(contents(&pair.a, &self.topic), contents(&pair.b, &self.topic));
            anyhow::ensure!(a == b, "{a:?} at the source, {b:?} on the standby");
            Ok(())
        })
        .await
        .unwrap();
    }
}

/// The standby has other records. Later it gets further ones at the same offsets, and both files stay.
async fn copy_anew(pair: &Pair, topic: String) -> Case {
    write(&pair.a, &topic, 0, 10, 11, &[]).await;
    let mut saved = Vec::new();
    for count in [5, 3] {
        if !saved.is_empty() {
            delete_topic(&pair.b, &topic).await;
        }
        create_topic(&pair.b, &topic, 1, &[]).await;
        write(&pair.b, &topic, 0, count, 10, &[]).await;
        let case = Case::start(pair, topic.clone(), Gaps::Refuse).until_told(Remedy::CopyAnew).await;
        saved = case.recopy(pair).await;
        case.until_equal(pair).await;
        case.mirror.stop().await;
    }
    assert_eq!(saved, [(0, 0, 3), (0, 0, 5)]);
    Case::start(pair, topic, Gaps::Refuse)
}

/// Another producer writes to the standby, and ends.
async fn revoke_write(pair: &Pair, topic: String) -> Case {
    let case = Case::start(pair, topic, Gaps::Refuse);
    until_copied(&case.mirror, &pair.a, &case.topic).await;
    write(&pair.b, &case.topic, 0, 5, 10, &[]).await;
    let case = case.until_told(Remedy::RevokeWrite).await;
    assert_eq!(case.recopy(pair).await, [(0, 1, 5)]);
    case
}

/// Gives the source another record than the only one that was copied, as an unclean election does. No mirror runs
/// afterwards. With a transactional id, a marker follows the record.
async fn replace_a_copied_record(pair: &Pair, topic: &str, transactional_id: Option<&str>) {
    create_topic(&pair.a, topic, 1, &[]).await;
    if let Some(id) = transactional_id {
        let producer: FutureProducer = client(&pair.a).set("transactional.id", id).create().unwrap();
        let topic = topic.to_owned();
        let committing = tokio::task::spawn_blocking(move || {
            producer.init_transactions(DEADLINE)?;
            producer.begin_transaction()?;
            drop(
                producer
                    .send_result(FutureRecord::to(&topic).key("k").payload("value"))
                    .map_err(|(e, _)| e)?,
            );
            producer.commit_transaction(DEADLINE)
        });
        committing.await.unwrap().unwrap();
    } else {
        write_keyed(&pair.a, topic).await;
    }
    let (case, end) =
        (Case::start(pair, topic.to_owned(), Gaps::Hide), 1 + i64::from(transactional_id.is_some()));
    until_copied(&case.mirror, &pair.a, topic).await;
    wait_for("the progress to be saved", DEADLINE, async || {
        let saved = group(&pair.b, topic, &format!("primacy.mirror.{topic}")).await;
        anyhow::ensure!(saved == [(0, end)].into(), "{saved:?}");
        Ok(())
    })
    .await
    .unwrap();
    case.mirror.stop().await;
    change_log(&pair.a, topic, true, |log| log[first_batch_bytes(log) - 2] ^= 1);
}

async fn save_a_replaced_record(pair: &Pair) {
    replace_a_copied_record(pair, "replaced", None).await;
    let case = Case::start(pair, "replaced".to_owned(), Gaps::Refuse).until_told(Remedy::CopyAnew).await;
    assert_eq!(case.recopy(pair).await, [(0, 0, 1)]);
    case.until_equal(pair).await;
}

async fn save_a_replaced_record_that_the_source_has_deleted(pair: &Pair) {
    replace_a_copied_record(pair, "expired", None).await;
    let case = Case::start(pair, "expired".to_owned(), Gaps::Hide).until_told(Remedy::CopyAnew).await;
    delete_before(&pair.a, "expired", Offset::End).await;
    assert_eq!(case.recopy(pair).await, [(0, 0, 1)]);
}

async fn save_a_replaced_transaction(pair: &Pair) {
    replace_a_copied_record(pair, "marked", Some("job")).await;
    let case = Case::start(pair, "marked".to_owned(), Gaps::Hide).until_told(Remedy::CopyAnew).await;
    assert_eq!(case.recopy(pair).await, [(0, 0, 1)]);
}

/// After a failover, the former source has the only copy of the new record, and of one behind it.
async fn save_a_replaced_record_on_the_way_back(pair: &Pair) {
    replace_a_copied_record(pair, "back", None).await;
    write_keyed(&pair.a, "back").await;
    let exports = Exports { is_counted: Authority::always(), is_recent: false };
    let back = the_way_back(pair.plan("back"), Some(exports));
    let exported = until(&back, "the comparison", |status| status.exported.is_some()).await.exported.unwrap();
    assert_eq!((exported.records, exported.partitions[0].offset), (2, 0));
}

/// The standby has records of its own at offsets that the source has deleted. Fillers would delete them.
async fn save_records_before_the_start_of_the_source(pair: &Pair) {
    let topic = "trimmed".to_owned();
    for (cluster, count) in [(&pair.a, 20), (&pair.b, 5)] {
        create_topic(cluster, &topic, 1, &[]).await;
        write(cluster, &topic, 0, count, 10, &[]).await;
    }
    delete_before(&pair.a, &topic, Offset::End).await;
    let case = Case::start(pair, topic, Gaps::Refuse).until_told(Remedy::CopyAnew).await;
    assert_eq!(case.recopy(pair).await, [(0, 0, 5)]);
    case.until_equal(pair).await;
}

/// The topic has records without a key from before it was compacted, which the standby refuses.
async fn allow_gaps(pair: &Pair, topic: String, gaps: Gaps) -> Case {
    write(&pair.a, &topic, 0, 10, 10, &[]).await;
    set_on_topic(&pair.a, &topic, "cleanup.policy", "compact").await;
    let case = Case::start(pair, topic, Gaps::Refuse).until_told(Remedy::AllowGaps).await;
    case.with_gaps(pair, gaps).await
}

/// The topic was copied without its gaps. The remedy names two ways, and both work.
async fn allow_other_offsets(pair: &Pair, topic: String) -> Case {
    let mut case = allow_gaps(pair, topic, Gaps::Translate).await;
    case.until_equal(pair).await;
    case = case.with_gaps(pair, Gaps::Refuse).await.until_told(Remedy::AllowOtherOffsets).await;
    case = case.with_gaps(pair, Gaps::Translate).await;
    case.until_equal(pair).await;
    case = case.with_gaps(pair, Gaps::Fill).await.until_told(Remedy::AllowOtherOffsets).await;
    assert_eq!(case.recopy(pair).await, []);
    case
}

/// The compacted topic begins behind offset 0.
async fn allow_deletion(pair: &Pair, topic: String) -> Case {
    write_keyed(&pair.a, &topic).await;
    delete_before(&pair.a, &topic, Offset::Offset(1)).await;
    set_on_topic(&pair.a, &topic, "cleanup.policy", "compact").await;
    let case = Case::start(pair, topic, Gaps::Refuse).until_told(Remedy::AllowDeletion).await;
    set_on_topic(&pair.a, &case.topic, "retention.ms", "-1").await;
    set_on_topic(&pair.a, &case.topic, "retention.bytes", "-1").await;
    set_on_topic(&pair.a, &case.topic, "cleanup.policy", "compact,delete").await;
    assert_eq!(case.recopy(pair).await, []);
    case
}

/// The record has message format 1.
async fn write_anew(pair: &Pair, topic: String) -> Case {
    change_log(&pair.a, &topic, false, |log| log[16..18].copy_from_slice(&[1, 0]));
    let case = Case::start(pair, topic, Gaps::Refuse).until_told(Remedy::WriteAnew).await;
    delete_topic(&pair.a, &case.topic).await;
    create_topic(&pair.a, &case.topic, 1, &[]).await;
    case
}

/// The mirror has to decompress a batch that is too large for it.
async fn leave_out(pair: &Pair, topic: String) -> Case {
    write_large(&pair.a, &topic).await;
    set_on_topic(&pair.a, &topic, "cleanup.policy", "compact,delete").await;
    let case = Case::start(pair, topic, Gaps::Refuse).until_told(Remedy::LeaveOut).await;
    case.mirror.stop().await;
    delete_before(&pair.a, &case.topic, Offset::End).await;
    Case::start(pair, case.topic, Gaps::Refuse)
}

/// The standby refuses a record with a negative number of headers, and its log says so.
async fn read_standby_log(pair: &Pair, topic: String) -> Case {
    change_log(&pair.a, &topic, true, |log| *log.last_mut().unwrap() = 1);
    let case = Case::start(pair, topic, Gaps::Refuse).until_told(Remedy::ReadStandbyLog).await;
    delete_before(&pair.a, &case.topic, Offset::End).await;
    assert_eq!(case.recopy(pair).await, []);
    case
}

/// A key is deleted, and the cleaner removes its tombstone, while no mirror runs.
async fn miss_a_tombstone(pair: &Pair, topic: String) -> Case {
    let producer: FutureProducer = client(&pair.a).create().unwrap();
    let doomed = || FutureRecord::<str, str>::to(&topic).key("doomed");
    producer.send(doomed().payload("value"), DEADLINE).await.unwrap();
    let case = Case::start(pair, topic.clone(), Gaps::Hide);
    until_copied(&case.mirror, &pair.a, &topic).await;
    case.mirror.stop().await;
    producer.send(doomed(), DEADLINE).await.unwrap();
    let cleaned = [("min.cleanable.dirty.ratio", "0"), ("segment.ms", "100"), ("delete.retention.ms", "100")];
    for (key, value) in cleaned.into_iter().chain([("cleanup.policy", "compact")]) {
        set_on_topic(&pair.a, &topic, key, value).await;
    }
    let has_key = async |cluster| {
        read(cluster, &topic, 0).await.iter().any(|seen| seen.key.as_deref() == Some(b"doomed"))
    };
    let until_gone = async |cluster| {
        wait_for("the key to go", DEADLINE, async || {
            write_keyed(&pair.a, &topic).await;
            anyhow::ensure!(!has_key(cluster).await, "not yet");
            Ok(())
        })
        .await
        .unwrap();
    };
    until_gone(&pair.a).await;
    set_on_topic(&pair.a, &topic, "min.compaction.lag.ms", "50000").await;
    let copy = case.mirror.status().topics[&topic].target_id;
    let case = Case::start(pair, topic.clone(), Gaps::Hide);
    let is_new = |s: &MirrorStatus| {
        s.topics
            .get(&topic)
            .is_some_and(|t| t.state.is_copied() && t.target_id != copy && !t.target_id.is_nil())
    };
    until(&case.mirror, "a new copy", is_new).await;
    until_gone(&pair.b).await;
    assert!(!pair.plan(&topic).exports_dir.exists(), "what the cleaner has removed is not lost");
    case
}

/// The standby refuses a setting. The status says so until the source has another value.
async fn change_refused_setting(pair: &Pair) {
    let (topic, setting) = ("setting", "min.compaction.lag.ms");
    create_topic(&pair.a, topic, 1, &[(setting, "70000")]).await;
    let mirror = Mirror::start(pair.plan(topic));
    let is_told = |s: &MirrorStatus| finding(s, "or change it at the source").is_some();
    until(&mirror, "the setting is refused", is_told).await;
    set_on_topic(&pair.a, topic, setting, "50000").await;
    until(&mirror, "the setting is accepted", |s| !is_told(s)).await;
    // The controller confirms a setting before the broker has read it from the metadata log.
    let shown = async || topic_settings(&pair.b, topic).await.remove(setting).context("not shown yet");
    assert_eq!(wait_for("the setting at the standby", DEADLINE, shown).await.unwrap(), "50000");
}

/// The standby's topic has more partitions than the source's. The status says so until it is copied anew.
async fn delete_surplus_partitions(pair: &Pair) {
    let topic = "surplus";
    create_topic(&pair.a, topic, 1, &[]).await;
    create_topic(&pair.b, topic, 2, &[]).await;
    write(&pair.b, topic, 1, 4, 10, &[]).await;
    let case = Case::start(pair, topic.to_owned(), Gaps::Refuse);
    let is_told = |s: &MirrorStatus| finding(s, "2 partitions instead of 1").is_some();
    until(&case.mirror, "the partitions are named", is_told).await;
    assert_eq!(case.recopy(pair).await, [(1, 0, 4)]);
    until(&case.mirror, "nothing differs", |s| !is_told(s)).await;
    case.until_equal(pair).await;
    assert_eq!(partitions(&pair.b, topic).await, 1);
}

/// The records that a compacted topic keeps, without the fillers. Offsets may differ.
async fn contents(cluster: &KafkaCluster, topic: &str) -> Vec<ConsumedRecord> {
    let is_kept =
        |seen: &ConsumedRecord| seen.key.as_deref().is_some_and(|key| !key.starts_with(b"primacy-filler"));
    let seen = read(cluster, topic, 0).await.into_iter();
    seen.filter(is_kept).map(|seen| ConsumedRecord { offset: 0, ..seen }).collect()
}

async fn write_keyed(cluster: &KafkaCluster, topic: &str) {
    let producer: FutureProducer = client(cluster).create().unwrap();
    producer.send(FutureRecord::to(topic).key("k").payload("value").partition(0), DEADLINE).await.unwrap();
}

/// Writes a record that is small only while it is compressed.
async fn write_large(cluster: &KafkaCluster, topic: &str) {
    let mut config = client(cluster);
    config.set("message.max.bytes", "200000000").set("compression.type", "zstd");
    let producer: FutureProducer = config.create().unwrap();
    let value = vec![0; 101 << 20];
    let record = FutureRecord::<str, [u8]>::to(topic).payload(&value).partition(0);
    producer.send(record, DEADLINE).await.unwrap();
}

async fn delete_before(cluster: &KafkaCluster, topic: &str, offset: Offset) {
    let mut before = TopicPartitionList::new();
    before.add_partition_offset(topic, 0, offset).unwrap();
    admin(cluster).delete_records(&before, &AdminOptions::new()).await.unwrap();
}

/// Changes the log of a topic on the broker's disk. `seal` corrects the checksum of its first batch.
fn change_log(cluster: &KafkaCluster, topic: &str, seal: bool, change: impl Fn(&mut [u8])) {
    let path = cluster.brokers()[0].data().join(format!("{topic}-0/00000000000000000000.log"));
    let mut log = std::fs::read(&path).unwrap();
    change(&mut log);
    if seal {
        let sum = crc32c::crc32c(&log[21..first_batch_bytes(&log)]);
        log[17..21].copy_from_slice(&sum.to_be_bytes());
    }
    std::fs::OpenOptions::new().write(true).open(path).unwrap().write_all(&log).unwrap();
}

fn first_batch_bytes(log: &[u8]) -> usize {
    primacy_kafka::batch::first(log).unwrap().unwrap().size
}
