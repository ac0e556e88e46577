//! A server that starts with `appendonly yes` loads its newest data.

use primacy_core::Execution;
use primacy_redis::keep_snapshot;
use primacy_testbed::{RedisOptions, RedisServer, Workdir, wait_for};
use std::fs::{self, File};
use std::time::{Duration, SystemTime};

async fn count(server: &RedisServer) -> u64 {
    redis::cmd("INCR").arg("starts").query_async(&mut server.connection().await.unwrap()).await.unwrap()
}

async fn save(server: &RedisServer) {
    redis::cmd("SAVE").exec_async(&mut server.connection().await.unwrap()).await.unwrap();
}

/// The append-only file looks an hour old by then, as after a step of the clock.
async fn restart(server: &mut RedisServer, appendonly: &str) {
    server.kill().unwrap();
    let conf = server.log().with_file_name("redis.conf");
    let lines = format!("\nappendonly {appendonly}\nappendfsync always\n");
    fs::write(&conf, fs::read_to_string(&conf).unwrap() + &lines).unwrap();
    for part in fs::read_dir(conf.with_file_name("appendonlydir")).into_iter().flatten() {
        File::open(part.unwrap().path())
            .unwrap()
            .set_modified(SystemTime::now() - Duration::from_hours(1))
            .unwrap();
    }
    let foreseen = keep_snapshot(&conf, Execution::DryRun).unwrap();
    assert_eq!(keep_snapshot(&conf, Execution::Real).unwrap().len(), foreseen.len(), "{foreseen:?}");
    server.restart().await.unwrap();
    wait_for("the data to be loaded", Duration::from_secs(30), async || {
        anyhow::ensure!(server.info_field("loading").await? == "0");
        Ok(())
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn a_snapshot_replaces_a_missing_or_outdated_log_and_no_other() {
    let dir = Workdir::create().unwrap();
    let mut server = RedisServer::start(RedisOptions::new("a", dir.subdir("a").unwrap())).await.unwrap();
    count(&server).await;
    save(&server).await;
    restart(&mut server, "yes").await;
    assert_eq!(count(&server).await, 2, "from the snapshot");

    let conf = server.log().with_file_name("redis.conf");
    fs::remove_file(conf.with_file_name("primacy-appendonly")).unwrap();
    assert!(
        keep_snapshot(&conf, Execution::Real).unwrap().is_empty(),
        "a log from before an upgrade is newer than the snapshot"
    );
    restart(&mut server, "yes").await;
    assert_eq!(count(&server).await, 3, "from the log");

    save(&server).await;
    restart(&mut server, "no").await;
    assert_eq!(count(&server).await, 4);
    save(&server).await;
    restart(&mut server, "yes").await;
    assert_eq!(count(&server).await, 5, "from the snapshot again");

    let parts = || fs::read_dir(conf.with_file_name("appendonlydir")).unwrap().count();
    let mut kept = Vec::new();
    for expected in [7, 9] {
        let mut connection = server.connection().await.unwrap();
        redis::cmd("CONFIG").arg(&["SET", "appendonly", "no"]).exec_async(&mut connection).await.unwrap();
        count(&server).await;
        save(&server).await;
        restart(&mut server, "yes").await;
        assert_eq!(count(&server).await, expected, "the log was switched off");
        kept.push(parts());
    }
    assert_eq!(kept[0], kept[1], "restarts do not fill the disk");

    save(&server).await;
    count(&server).await;
    let snapshot = File::open(conf.with_file_name("dump.rdb")).unwrap();
    snapshot.set_modified(SystemTime::now() + Duration::from_hours(1)).unwrap();
    restart(&mut server, "yes").await;
    assert_eq!(count(&server).await, 11, "the clock has stepped back since the snapshot");
}
