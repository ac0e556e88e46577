//! Kafka Streams, Apache Flink and Kafka Connect go through switchovers, with exact results.

use super::*;
use primacy_testbed::kafka::{Jvm, java};
use primacy_testbed::{KafkaVersion, Process, Tool, ports, programs};
use std::fmt::Write as _;
use std::io::Write as _;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Applications in Java start slowly, and wait for their sessions to end.
const SLOWLY: Duration = Duration::from_mins(3);

#[tokio::test(flavor = "multi_thread")]
async fn heavy_kafka_streams_counts_exactly_once_with_stores_on_disk() {
    Tool::Clients.require();
    let d = deployment(|_| {}).await;
    let gates = d.gates(&[1, 3]).unwrap();
    for topic in ["names", "visits", "counts"] {
        create(&gates, topic).await;
    }
    let name = async |id: &str, name: &str| {
        let producer = transactional(&client(&gates), "names");
        producer.begin_transaction().unwrap();
        producer.send(FutureRecord::to("names").key(id).payload(name), PATIENCE).await.unwrap();
        producer.commit_transaction(PATIENCE).unwrap();
    };
    let producer: FutureProducer = client(&gates).set("enable.idempotence", "true").create().unwrap();
    let visit = async |id: &str, times: usize| {
        for _ in 0..times {
            producer.send(FutureRecord::to("visits").key(id).payload(id), PATIENCE).await.unwrap();
        }
    };
    let start = |host| {
        Process::start(&programs::spec("kafka-streams", &[&gates, host], d.dir.path()).unwrap()).unwrap()
    };
    let counts_are = async |host: &Process, wanted: &[&str]| {
        wait_for(&format!("the counts {wanted:?}"), SLOWLY, async || {
            let records = read_all(&gates, "counts").await;
            let last: BTreeMap<_, _> =
                records.values().map(|count| (count.split('=').next(), count)).collect();
            ensure!(
                last.values().eq(wanted.iter().collect::<Vec<_>>().iter()),
                "{last:?}: {}",
                host.log_tail(10)
            );
            Ok(())
        })
        .await
        .unwrap();
    };

    // The first host stops cleanly. Its stores and the global table keep offsets of east.
    name("1", "alice").await;
    let first = start("first");
    visit("1", 20).await;
    counts_are(&first, &["alice=20"]).await;
    first.terminate(PATIENCE).await.unwrap();
    d.switch_to("west").await.unwrap();

    name("2", "bob").await;
    let second = start("second");
    tokio::join!(visit("1", 5), visit("2", 7));
    counts_are(&second, &["alice=25", "bob=7"]).await;
    // This one goes on through a switchover, in the middle of its transactions.
    d.wait_checks("east").await.unwrap();
    tokio::join!(visit("1", 300), d.switch_to("east")).1.unwrap();
    visit("2", 1).await;
    counts_are(&second, &["alice=325", "bob=8"]).await;
    second.terminate(PATIENCE).await.unwrap();

    let first = start("first");
    tokio::join!(visit("1", 1), visit("2", 1));
    counts_are(&first, &["alice=326", "bob=9"]).await;
}

/// The job always has a transaction open, cannot repeat one, and ends at its first error.
#[tokio::test(flavor = "multi_thread")]
async fn heavy_a_flink_job_has_one_result_for_each_input_after_a_switchover_and_back() {
    Tool::Clients.require();
    let d = deployment(|_| {}).await;
    let gates = d.gates(&[1, 3]).unwrap();
    create(&gates, "results").await;
    let spec = programs::spec("kafka-flink", &[&gates, TOPIC, "results"], d.dir.path()).unwrap();
    let (job, writer) = (Process::start(&spec).unwrap(), Writer::start(&gates));
    let has_results_of = async |inputs: &[Seen]| {
        wait_for("the results", SLOWLY, async || {
            assert!(job.is_running(), "{}", job.log_tail(40));
            let results: BTreeSet<_> = read_all(&gates, "results").await.into_values().collect();
            let lacking = inputs.iter().filter(|input| !results.contains(&input.value)).count();
            ensure!(lacking == 0, "{lacking} inputs have none: {}", job.log_tail(10));
            Ok(())
        })
        .await
        .unwrap();
    };
    for to in ["west", "east"] {
        writer.goes_on().await;
        let inputs = writer.acknowledged.lock().clone();
        has_results_of(&inputs).await;
        d.switch_to(to).await.unwrap();
    }
    writer.goes_on().await;
    has_results_of(&writer.stop().await).await;
    let sorted = async |topic| {
        let mut values: Vec<_> = read_all(&gates, topic).await.into_values().collect();
        values.sort();
        values
    };
    assert_eq!(sorted("results").await, sorted(TOPIC).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn heavy_a_connect_worker_keeps_its_connectors_and_their_offsets() {
    let d = deployment(|_| {}).await;
    let (gates, dir) = (d.gates(&[1, 3]).unwrap(), d.dir.path());
    let rest = format!("127.0.0.1:{}", ports::free().unwrap());
    let mut settings = format!("bootstrap.servers={gates}\ngroup.id=connect\nlisteners=http://{rest}\n");
    for part in ["key", "value"] {
        writeln!(settings, "{part}.converter=org.apache.kafka.connect.storage.StringConverter").unwrap();
    }
    for part in ["config", "offset", "status"] {
        writeln!(settings, "{part}.storage.topic=connect-{part}\n{part}.storage.replication.factor=1")
            .unwrap();
    }
    // The last setting skips a scan of every class.
    settings.push_str("exactly.once.source.support=enabled\nplugin.discovery=service_load\n");
    std::fs::write(dir.join("worker.properties"), settings).unwrap();
    let (class, log) = ("org.apache.kafka.connect.cli.ConnectDistributed", dir.join("worker.log"));
    let spec =
        java(KafkaVersion::V4_4, &Jvm::small(), class, vec!["worker.properties".into()], dir, &log).unwrap();
    let mut worker = Process::start(&spec).unwrap();
    for (name, config) in [
        ("source", r#"{"connector.class": "FileStreamSource", "file": "in.txt", "topic": "orders"}"#),
        ("sink", r#"{"connector.class": "FileStreamSink", "file": "out.txt", "topics": "orders"}"#),
    ] {
        let request = format!(
            "PUT /connectors/{name}/config HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{config}",
            config.len()
        );
        wait_for("the worker to take a connector", SLOWLY, async || {
            let (mut stream, mut answer) = (TcpStream::connect(&rest).await?, String::new());
            stream.write_all(request.as_bytes()).await?;
            stream.read_to_string(&mut answer).await?;
            ensure!(answer.starts_with("HTTP/1.1 20"), "{answer}: {}", worker.log_tail(10));
            Ok(())
        })
        .await
        .unwrap();
    }

    let mut input = std::fs::File::create(dir.join("in.txt")).unwrap();
    let mut lines = BTreeSet::new();
    for (round, to) in ["west", "east", ""].into_iter().enumerate() {
        for line in (0..50).map(|n| format!("{round}.{n}")) {
            writeln!(input, "{line}").unwrap();
            lines.insert(line);
        }
        wait_for("the lines to reach the sink", SLOWLY, async || {
            let output = std::fs::read_to_string(dir.join("out.txt"))?;
            ensure!(
                output.lines().map(str::to_owned).collect::<BTreeSet<_>>() == lines,
                "{}",
                worker.log_tail(10)
            );
            Ok(())
        })
        .await
        .unwrap();
        assert_eq!(read_all(&gates, TOPIC).await.len(), lines.len(), "the source has written a line twice");
        if !to.is_empty() {
            d.switch_to(to).await.unwrap();
            // A task with a transactional producer ends with its producer. The new worker has only the topics.
            worker.terminate(PATIENCE).await.unwrap();
            worker = Process::start(&spec).unwrap();
        }
    }
}
