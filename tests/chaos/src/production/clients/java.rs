//! The producer of Java 4, in a process of its own. Unlike librdkafka it does not announce the partitions and groups of
//! a transaction (KIP-890), so gates know less about its commits.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::{UnixListener, UnixStream};

use anyhow::{Context, Result};
use primacy_testbed::kafka::{APP_USER, PASSWORD, java};
use primacy_testbed::programs::now_ms;
use primacy_testbed::{KafkaVersion, Process, Workdir, wait_for};
use rdkafka::consumer::BaseConsumer;

use super::Environment;
use super::processor::TransactionalProducer;
use crate::check::converges::BOUND;
use crate::production::ledger::{INPUT, Partition, Payload, Processor, Receipt};
use crate::production::world::jvm;

const SOURCE: &str = include_str!("../../../../support/clients/java/RemoteProducer.java");
const FILE: &str = "RemoteProducer.java";

pub(super) struct JavaProducer {
    socket: BufReader<UnixStream>,
    _process: Process,
    _dir: Workdir,
}

impl JavaProducer {
    /// Runs it from its source, with the libraries of the brokers.
    pub(super) async fn start(environment: &Environment, name: &str) -> Result<Self> {
        let dir = Workdir::create()?;
        std::fs::write(dir.path().join(FILE), SOURCE)?;
        let path = dir.path().join("socket");
        let listener = UnixListener::bind(&path)?;
        listener.set_nonblocking(true)?;
        let login = format!(
            "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
             username={APP_USER:?} password={PASSWORD:?};"
        );
        let mut args: Vec<OsString> =
            vec![path.into(), login.into(), format!("transactional.id={name}").into()];
        for key in ["bootstrap.servers", "security.protocol", "sasl.mechanism"] {
            args.push(format!("{key}={}", environment.config.get(key).context(key)?).into());
        }
        let log = environment.journal.dir.join(format!("{name}.log"));
        let process = Process::start(&java(KafkaVersion::V4_4, &jvm(), FILE, args, dir.path(), &log)?)?;
        let (socket, _) = wait_for(&format!("{name} to start"), BOUND, async || {
            listener.accept().with_context(|| process.log_tail(5))
        })
        .await?;
        Ok(Self { socket: BufReader::new(socket), _process: process, _dir: dir })
    }

    fn ask(&mut self, command: &str) -> Result<String> {
        writeln!(self.socket.get_mut(), "{command}")?;
        let mut answer = String::new();
        self.socket.read_line(&mut answer)?;
        answer.strip_prefix("ok ").map(str::to_owned).with_context(|| format!("Java answers {answer:?}"))
    }
}

impl TransactionalProducer for JavaProducer {
    fn renew(&mut self) -> Result<()> {
        self.ask("renew").map(drop)
    }

    fn begin(&mut self, records: Vec<(Partition, Payload)>) -> Result<Vec<Receipt>> {
        let mut command = "begin".to_owned();
        for (Partition { topic, index }, payload) in &records {
            write!(command, " {topic} {index} {}", serde_json::to_string(payload)?)?;
        }
        let (offsets, at_ms) = (self.ask(&command)?, now_ms());
        let written = records.into_iter().zip(offsets.split_whitespace());
        written
            .map(|((partition, payload), offset)| {
                Ok(Receipt { partition, offset: offset.parse()?, payload, at_ms })
            })
            .collect()
    }

    fn send_offset(&mut self, processor: Processor, _: &BaseConsumer, offset: i64) -> Result<()> {
        self.ask(&format!("offset {} {INPUT} {} {offset}", processor.group, processor.partition)).map(drop)
    }

    fn commit(&mut self) -> Result<()> {
        self.ask("commit").map(drop)
    }

    fn abort(&mut self) -> Result<()> {
        self.ask("abort").map(drop)
    }
}
