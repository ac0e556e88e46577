//! The two mirrors as processes.

use anyhow::{Context, Result};
use primacy_testbed::kafka::{Jvm, java};
use primacy_testbed::process::ProcessSpec;
use primacy_testbed::{Host, KafkaCluster, KafkaVersion, Process};
use std::path::Path;

use super::Clusters;

/// A running mirror.
pub(crate) struct MirrorProcess {
    pub(crate) process: Process,
    /// The name of the copied topic on the target.
    pub(crate) topic: String,
}

impl MirrorProcess {
    /// Starts the mirror of Primacy.
    pub(crate) fn primacy(clusters: &Clusters, topic: &str) -> Result<Self> {
        let dir = clusters.dir.path();
        let args = ["--mirror", &clusters.a.bootstrap().join(","), &clusters.b.bootstrap().join(","), topic];
        let program = std::env::current_exe().context("cannot find the path of this program")?;
        let spec = ProcessSpec::new("mirror", program, args, dir);
        let process = Process::start_at(clusters.mirrors_at.as_ref(), &spec)?;
        Ok(Self { process, topic: topic.to_owned() })
    }

    /// Every start uses a different alias, so that MirrorMaker 2 copies from the beginning.
    pub(crate) fn mirror_maker(clusters: &Clusters, topic: &str, round: usize) -> Result<Self> {
        let (host, dir) = (clusters.mirrors_at.as_ref(), clusters.dir.path());
        Self::mirror_maker_between([&clusters.a, &clusters.b], host, dir, topic, round)
    }

    /// Starts MirrorMaker 2 with the settings that its documentation recommends: larger fetches and batches, short
    /// refresh intervals and enough tasks.
    pub(crate) fn mirror_maker_between(
        [a, b]: [&KafkaCluster; 2],
        host: Option<&Host>,
        dir: &Path,
        topic: &str,
        round: usize,
    ) -> Result<Self> {
        let alias = format!("m{round}-{topic}");
        let properties = format!(
            "clusters = {alias}, b\n\
             {alias}.bootstrap.servers = {}\n\
             b.bootstrap.servers = {}\n\
             {alias}->b.enabled = true\n\
             {alias}->b.topics = {topic}\n\
             b->{alias}.enabled = false\n\
             replication.factor = 1\n\
             checkpoints.topic.replication.factor = 1\n\
             heartbeats.topic.replication.factor = 1\n\
             offset-syncs.topic.replication.factor = 1\n\
             offset.storage.replication.factor = 1\n\
             status.storage.replication.factor = 1\n\
             config.storage.replication.factor = 1\n\
             emit.heartbeats.enabled = false\n\
             sync.group.offsets.enabled = true\n\
             sync.group.offsets.interval.seconds = 1\n\
             emit.checkpoints.interval.seconds = 1\n\
             refresh.groups.interval.seconds = 1\n\
             tasks.max = 6\n\
             {alias}.consumer.auto.offset.reset = earliest\n\
             {alias}.consumer.max.poll.records = 5000\n\
             {alias}.consumer.fetch.min.bytes = 1\n\
             {alias}.consumer.max.partition.fetch.bytes = 4194304\n\
             b.producer.batch.size = 262144\n\
             b.producer.linger.ms = 5\n",
            a.bootstrap().join(","),
            b.bootstrap().join(","),
        );
        let file = dir.join(format!("{alias}.properties"));
        std::fs::write(&file, properties).with_context(|| format!("cannot write {}", file.display()))?;
        let log = dir.join(format!("{alias}.log"));
        let class = "org.apache.kafka.connect.mirror.MirrorMaker";
        let spec = java(KafkaVersion::V4_4, &Jvm::fast(1024), class, vec![file.into()], dir, &log)?;
        let process = Process::start_at(host, &spec)?;
        Ok(Self { process, topic: format!("{alias}.{topic}") })
    }
}
