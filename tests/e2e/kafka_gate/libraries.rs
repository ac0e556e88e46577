//! Each client library, with its default settings, through a switchover and the death of the active cluster.

use super::*;
use futures::future::try_join_all;
use primacy_testbed::Tool;

#[tokio::test(flavor = "multi_thread")]
async fn alone_every_library_follows_a_switchover_and_a_failover() {
    Tool::Clients.require();
    Tool::Kafka3.require();
    let automatic = "topics = [\".*\"]\nfailover = \"automatic\"";
    let mut d = deployment(|options| automatic.clone_into(&mut options.group)).await;
    let (gates, mut applications) = (d.gates(&[1, 3]).unwrap(), Vec::new());
    // Java 4.4 has tests of its own.
    for library in LIBRARIES.into_iter().filter(|library| !library.starts_with("java-4")) {
        create(&gates, library).await;
        applications.push(Application::start(library, d.dir.path(), &gates, library, 20).unwrap());
    }
    let all_go_on = async || try_join_all(applications.iter().map(|a| a.goes_on(PATIENCE))).await.unwrap();
    all_go_on().await;

    d.switch_to("west").await.unwrap();
    all_go_on().await;
    for application in &applications {
        let (library, written) = (application.library, application.written().unwrap());
        assert_eq!(missing(&written, &records(&d.west, library).await), Vec::<&Seen>::new(), "{library}");
    }

    d.wait_checks("east").await.unwrap();
    d.west.kill().unwrap();
    d.wait_active("east").await.unwrap();
    all_go_on().await;
    d.west.restart().await.unwrap();
    d.wait_checks("west").await.unwrap();
    let failover = d.history().await.unwrap().pop().unwrap();
    for application in &applications {
        let (library, written) = (application.library, application.written().unwrap());
        let kept = records(&d.east, library).await;
        let reported =
            failover["orphaned_partitions"].as_array().unwrap().iter().filter(|p| p["topic"] == library);
        let reported: u64 = reported.map(|partition| partition["records"].as_u64().unwrap()).sum();
        let lost = missing(&written, &kept);
        assert!(lost.len() as u64 <= reported, "{library} lost {lost:?}: {failover}");
        eventually(&format!("{library} to read every record"), async || {
            let read: BTreeSet<String> = application.read()?.into_iter().map(|seen| seen.value).collect();
            let unread: Vec<_> = kept.values().filter(|value| !read.contains(*value)).collect();
            // New records take the offsets of lost ones that the consumer may have read.
            ensure!(unread.len() as u64 <= reported, "{unread:?}");
            Ok(())
        })
        .await;
        application.stop().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn alone_every_library_reads_a_transactional_and_compacted_topic_through_a_switchover() {
    Tool::Clients.require();
    Tool::Kafka3.require();
    let d = with_compacted_topic("table").await;
    let gates = d.gates(&[1, 3]).unwrap();
    let write = async |site: &str| {
        let producer = transactional(&client(&gates), "ledger");
        for (round, count) in [1, 9, 1, 30].into_iter().enumerate() {
            transaction(&producer, "table", &format!("{site}-{round}"), count, round != 1).await;
        }
    };
    write("east").await;
    d.switch_to("west").await.unwrap();
    let start = |library| Application::start_reading(library, d.dir.path(), &gates, "table").unwrap();
    let applications: Vec<Application> = LIBRARIES.into_iter().map(start).collect();
    let all_have_read = async || {
        let records = read_all(&gates, "table").await;
        for application in &applications {
            eventually(&format!("{} to read every record", application.library), async || {
                let read =
                    application.read()?.into_iter().map(|seen| ((seen.partition, seen.offset), seen.value));
                let read: Records = read.collect();
                assert!(!read.values().any(String::is_empty), "{} got a filler", application.library);
                let unread: Vec<_> =
                    records.iter().filter(|(at, value)| read.get(at) != Some(value)).collect();
                ensure!(unread.is_empty(), "{unread:?}");
                Ok(())
            })
            .await;
        }
        records
    };
    let committed = all_have_read().await;
    for application in &applications {
        let group: BaseConsumer = client(&gates).set("group.id", application.library).create().unwrap();
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_range("table", 0, PARTITIONS - 1);
        eventually(&format!("{} to commit", application.library), async || {
            let offsets = group.committed_offsets(partitions.clone(), PATIENCE)?;
            let next = |partition| offsets.find_partition("table", partition)?.offset().to_raw();
            ensure!(
                committed.keys().all(|(partition, offset)| next(*partition) > Some(*offset)),
                "{offsets:?}"
            );
            Ok(())
        })
        .await;
    }

    write("west").await;
    d.switch_to("east").await.unwrap();
    write("east-again").await;
    all_have_read().await;
    for application in &applications {
        let read = application.read().unwrap();
        let of_committed = read.iter().filter(|seen| committed.contains_key(&(seen.partition, seen.offset)));
        assert_eq!(
            of_committed.count(),
            committed.len(),
            "{} read committed records again",
            application.library
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn alone_every_library_leaves_a_gate_that_is_lost() {
    Tool::Clients.require();
    Tool::Kafka3.require();
    let d = deployment(|_| {}).await;
    let (gate, mut applications) = (d.gates(&[2]).unwrap(), Vec::new());
    peers::announced_by(&gate).await;
    for library in LIBRARIES {
        create(&gate, library).await;
        let application = Application::start(library, d.dir.path(), &gate, library, 5).unwrap();
        application.goes_on(PATIENCE).await.unwrap();
        applications.push(application);
    }
    d.nodes.node(2).unwrap().kill().unwrap();
    let killed_at = Instant::now();
    let moving = applications.iter().map(async |application| {
        application.goes_on(2 * PATIENCE).await.unwrap();
        let (library, given_up) = (application.library, application.given_up().unwrap());
        eprintln!(
            "{library} writes and reads after {:.1?}, and gave up {given_up} records",
            killed_at.elapsed()
        );
    });
    futures::future::join_all(moving).await;
}
