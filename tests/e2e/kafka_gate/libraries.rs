//! Each client library, with its default settings, through a switchover and the death of the active cluster.

use super::*;
use futures::future::try_join_all;

#[tokio::test(flavor = "multi_thread")]
async fn every_library_follows_a_switchover_and_a_failover() {
    let automatic = "topics = [\".*\"]\nfailover = \"automatic\"";
    let mut d = deployment(|options| automatic.clone_into(&mut options.group)).await;
    let (gates, mut applications) = (d.gates(&[1, 3]).unwrap(), Vec::new());
    // Java 4.1 has tests of its own.
    for library in LIBRARIES.into_iter().filter(|library| !library.starts_with("java-4")) {
        if !Application::is_installed(library) && ["franz-go", "sarama", "java-3.9"].contains(&library) {
            eprintln!("skipped: {library} is not installed");
            continue;
        }
        create(&gates, library).await;
        applications.push(Application::start(library, d.dir.path(), (&gates, library), 20).unwrap());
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
        wait_for(&format!("{library} to read every record"), PATIENCE, async || {
            let read: BTreeSet<String> = application.read()?.into_iter().map(|seen| seen.value).collect();
            let unread: Vec<_> = kept.values().filter(|value| !read.contains(*value)).collect();
            // New records take the offsets of lost ones that the consumer may have read.
            ensure!(unread.len() as u64 <= reported, "{unread:?}");
            Ok(())
        })
        .await
        .unwrap();
        application.stop().unwrap();
    }
}
