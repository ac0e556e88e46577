//! The lag of a real MirrorMaker 2, computed from its own topics.

use crate::common::{DEADLINE, Pair, access, consume, create_topic, write};
use primacy_kafka::Patterns;
use primacy_kafka_mirror::external::{External, ExternalPlan, ExternalStatus};
use primacy_testbed::kafka::{Jvm, java};
use primacy_testbed::{KafkaCluster, KafkaOptions, KafkaVersion, Process, Workdir, wait_for};
use std::time::{Duration, Instant};

/// Copies from the first cluster to the two others.
fn mirror_maker(pair: &Pair, other: &KafkaCluster, dir: &Workdir) -> Process {
    let properties = format!(
        "clusters = a, b, c\na.bootstrap.servers = {}\nb.bootstrap.servers = {}\nc.bootstrap.servers = {}\n\
         a->b.enabled = true\na->c.enabled = true\na->b.emit.heartbeats.enabled = true\n\
         a->c.emit.heartbeats.enabled = true\nemit.heartbeats.enabled = false\ntopics = x-.*\ngroups = x-.*\nreplication.factor = 1\n\
         checkpoints.topic.replication.factor = 1\noffset-syncs.topic.replication.factor = 1\n\
         heartbeats.topic.replication.factor = 1\noffset.storage.replication.factor = 1\n\
         status.storage.replication.factor = 1\nconfig.storage.replication.factor = 1\n\
         emit.heartbeats.interval.seconds = 1\nemit.checkpoints.interval.seconds = 1\n\
         refresh.groups.interval.seconds = 1\na.consumer.auto.offset.reset = earliest\n",
        pair.a.bootstrap().join(","),
        pair.b.bootstrap().join(","),
        other.bootstrap().join(","),
    );
    let file = dir.path().join("mm2.properties");
    std::fs::write(&file, properties).unwrap();
    let class = "org.apache.kafka.connect.mirror.MirrorMaker";
    let log = dir.path().join("mm2.log");
    Process::start(
        &java(KafkaVersion::V4_4, &Jvm::small(), class, vec![file.into()], dir.path(), &log).unwrap(),
    )
    .unwrap()
}

async fn until(external: &mut External, what: &str, holds: impl Fn(&ExternalStatus) -> bool) {
    let until = Instant::now() + DEADLINE;
    let mut last = String::new();
    while Instant::now() < until {
        match external.look().await {
            Ok(status) if holds(status) => return,
            other => last = format!("{other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    panic!("never {what}: {last}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lag_of_mirror_maker_is_an_upper_bound() {
    let (dir, north) = (Workdir::create().unwrap(), Workdir::create().unwrap());
    let other = KafkaCluster::start(KafkaOptions::new("north", north.path()));
    let (pair, other) = tokio::join!(Pair::start(), other);
    let other = other.unwrap();
    create_topic(&pair.a, "x-orders", 1, &[]).await;
    write(&pair.a, "x-orders", 0, 500, 50, &[]).await;
    consume(&pair.a, "x-orders", "x-group", "classic", 100).await;
    let plan = ExternalPlan {
        source: access(&pair.a),
        target: access(&pair.b),
        topics: Patterns::new(["x-.*"]).unwrap(),
        source_name: "east".into(),
        target_name: "west".into(),
    };
    let to_other = ExternalPlan { target: access(&other), target_name: "north".into(), ..plan.clone() };
    let by_alias = ExternalPlan { target_name: "b".into(), ..plan.clone() };
    let mut external = External::new(plan).unwrap();
    let error = external.look().await.unwrap_err().to_string();
    assert!(error.contains("MirrorMaker 2 does not run"), "{error}");

    // Without heartbeats, the only topic of offset syncs is not taken for that of a standby that has no copies.
    create_topic(&pair.a, "mm2-offset-syncs.b.internal", 1, &[("cleanup.policy", "compact")]).await;
    wait_for("the topic to be doubted", DEADLINE, async || {
        match External::new(to_other.clone())?.look().await {
            Err(e) if e.to_string().contains("name the member like its alias") => Ok(()),
            other => anyhow::bail!("{other:?}"),
        }
    })
    .await
    .unwrap();
    let mut named = External::new(by_alias).unwrap();
    until(&mut named, "the name is enough", |status| !status.partitions.is_empty()).await;

    let maker = mirror_maker(&pair, &other, &dir);
    let orders = ("x-orders".to_owned(), 0);
    until(&mut external, "a sync and a checkpoint", |status| {
        let synced =
            status.partitions.get(&orders).is_some_and(|p| p.synced.is_some() && p.lag_records_max <= 500);
        synced && status.groups.get("x-group").is_some_and(|group| !group.is_empty())
    })
    .await;

    // MirrorMaker 2 has other names for the clusters, and a topic of offset syncs for each standby.
    let mut beside = External::new(to_other).unwrap();
    until(&mut beside, "a sync to the other standby", |status| {
        status.partitions.get(&orders).is_some_and(|p| p.synced.is_some())
    })
    .await;

    // MirrorMaker is frozen, so the target lacks all records that are written now.
    maker.stop().unwrap();
    write(&pair.a, "x-orders", 0, 1_000, 50, &[]).await;
    until(&mut external, "a lag", |status| {
        status.partitions.get(&orders).is_some_and(|p| p.source_end == 1_500 && p.lag_records_max >= 1_000)
    })
    .await;
    maker.cont().unwrap();
    until(&mut external, "it catches up", |status| {
        status.partitions.get(&orders).is_some_and(|p| p.lag_records_max < 500)
    })
    .await;
}
