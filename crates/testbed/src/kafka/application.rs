//! An application that writes a topic and reads it, with one client library and its default settings.

use std::collections::HashSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{Client, KafkaVersion, Seen};
use crate::programs::{self, now_ms};
use crate::wait_for;

/// The client libraries. `java-4.4-848` uses the group protocol of KIP-848.
pub const LIBRARIES: [&str; 9] = [
    "java-4.4",
    "java-4.4-848",
    "java-3.9",
    "librdkafka",
    "franz-go",
    "sarama",
    "kafkajs",
    "aiokafka",
    "python",
];

/// When a consumer commits its offsets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Commits {
    /// The consumer commits as its library does by default: mostly every 5 s.
    ByDefault,
    /// Right after it has read records.
    Promptly,
}

/// The processes of an application. Dropping it kills them.
#[derive(Debug)]
pub struct Application {
    /// One of [`LIBRARIES`]. It is the name of the consumer group too.
    pub library: &'static str,
    clients: Vec<Client>,
}

impl Application {
    /// Whether `scripts/setup` has installed what the library needs.
    pub fn is_installed(library: &str) -> bool {
        java(library)
            .map_or_else(|| programs::is_installed(&format!("kafka-{library}")), KafkaVersion::is_installed)
    }

    /// Starts reading a topic that may be compacted. A library that cannot do without writes one record a second.
    pub fn start_reading(library: &'static str, dir: &Path, bootstrap: &str, topic: &str) -> Result<Self> {
        Self::start(library, dir, bootstrap, topic, u32::from(java(library).is_none()))
    }

    /// Starts writing and reading a topic that exists.
    pub fn start(
        library: &'static str,
        dir: &Path,
        bootstrap: &str,
        topic: &str,
        per_second: u32,
    ) -> Result<Self> {
        Self::start_with(library, dir, bootstrap, topic, per_second, Commits::ByDefault)
    }

    /// Like `start`, with a consumer that commits promptly, and prints its commits. Only for Java and librdkafka.
    pub fn start_committing(
        library: &'static str,
        dir: &Path,
        bootstrap: &str,
        topic: &str,
        per_second: u32,
    ) -> Result<Self> {
        Self::start_with(library, dir, bootstrap, topic, per_second, Commits::Promptly)
    }

    fn start_with(
        library: &'static str,
        dir: &Path,
        bootstrap: &str,
        topic: &str,
        per_second: u32,
        commits: Commits,
    ) -> Result<Self> {
        let dir = dir.join(library);
        std::fs::create_dir_all(&dir)?;
        let specs = if let Some(version) = java(library) {
            let protocol = if library.ends_with("848") { "consumer" } else { "classic" };
            let timer = if commits == Commits::ByDefault { "--enable-autocommit" } else { "" };
            let more = format!("--group-protocol {protocol} {timer}");
            let producer =
                (per_second > 0).then(|| Client::producer(version, &dir, bootstrap, topic, 1, per_second));
            let consumer = Client::consumer(version, &dir, bootstrap, topic, library, &more);
            producer.into_iter().chain([consumer]).collect::<Result<_>>()?
        } else {
            let args = [bootstrap, topic, library, library, &per_second.to_string()];
            let mut spec = programs::spec(&format!("kafka-{library}"), &args, &dir)?;
            if commits == Commits::Promptly {
                spec.env.push(("COMMIT_EVERY_MS".to_owned(), "100".to_owned()));
            }
            vec![spec]
        };
        Ok(Self { library, clients: specs.iter().map(Client::start).collect::<Result<_>>()? })
    }

    /// The records that were acknowledged so far.
    pub fn written(&self) -> Result<Vec<Seen>> {
        self.records("producer_send_success")
    }

    /// The records that were read so far.
    pub fn read(&self) -> Result<Vec<Seen>> {
        self.records("record_data")
    }

    /// The result of [`Client::read_after_commit`] for the application's consumer.
    pub fn read_after_commit(&self) -> Result<Vec<Seen>> {
        self.clients.last().context("the application has no consumer")?.read_after_commit()
    }

    /// How many records the producer has given up.
    pub fn given_up(&self) -> Result<usize> {
        self.clients.iter().map(|client| Ok(client.failures()?.len())).sum()
    }

    /// Waits until it has read a record that was acknowledged after this call.
    pub async fn goes_on(&self, deadline: Duration) -> Result<()> {
        let since_ms = now_ms();
        wait_for(&format!("{} to write and read", self.library), deadline, async || {
            let (written, read) = (self.written()?, self.read()?);
            let read: HashSet<&str> = read.iter().map(|seen| seen.value.as_str()).collect();
            let mut new = written.iter().filter(|seen| seen.at_ms > since_ms);
            let is_read = new.any(|seen| read.contains(seen.value.as_str()));
            ensure!(
                is_read,
                "{}",
                self.clients.iter().map(|client| client.0.log_tail(5)).collect::<String>()
            );
            Ok(())
        })
        .await
    }

    /// Kills it. What it has seen stays.
    pub fn stop(&self) -> Result<()> {
        self.clients.iter().try_for_each(|client| client.0.kill())
    }

    fn records(&self, name: &str) -> Result<Vec<Seen>> {
        Ok(self.clients.iter().map(|client| client.records(&[name])).collect::<Result<Vec<_>>>()?.concat())
    }
}

fn java(library: &str) -> Option<KafkaVersion> {
    library
        .strip_prefix("java-")
        .map(|rest| if rest == "3.9" { KafkaVersion::V3_9 } else { KafkaVersion::V4_4 })
}
