//! The recorder on real servers. Each test restores the backup, and compares its digest with that of the primary.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod group;
mod stalled_base;

use group::{Group, PATIENCE, run, until};
use primacy_backup_recorder::{Source, Trouble};
use primacy_backup_store::{Backup, Error, Keys, Search, Store, Subject, Versions, stamp};
use primacy_base::Execution;
use primacy_runtime::wall;
use primacy_testbed::{Minio, Tool, wait_for};
use std::path::PathBuf;
use std::time::Duration;

const EXPIRING_FIELD: &str = "HSET h f 1; HEXPIRE h 9000 FIELDS 1 f";

mod long_a_server_is_recorded_through_promotions_and_changes_of_node {
    use super::{EXPIRING_FIELD, Tool, promotions_and_changes_of_node};

    #[tokio::test]
    async fn installed() {
        promotions_and_changes_of_node(None, "HSET h f 1", "redis").await;
    }

    #[tokio::test]
    async fn redis_8() {
        let data = format!("{EXPIRING_FIELD}; VADD v VALUES 2 1 2 a");
        promotions_and_changes_of_node(Some(Tool::Redis8.require()), &data, "redis").await;
    }

    #[tokio::test]
    async fn valkey() {
        promotions_and_changes_of_node(Some(Tool::Valkey.require()), EXPIRING_FIELD, "valkey").await;
    }
}

async fn promotions_and_changes_of_node(program: Option<PathBuf>, data: &str, server: &str) {
    let mut group = Group::start(program).await;
    group.write(&format!("{data}; SELECT 5; XADD s * a 1; XGROUP CREATE s g 0")).await;
    let forks = group.primary().info_field("total_forks").await.unwrap();
    let recorder = group.record(&[1]).await;
    assert_eq!(group.primary().info_field("total_forks").await.unwrap(), forks);
    // The stream does not name this database again.
    group.write("SELECT 5; INCR n; MULTI; INCR n; SADD set a; EXEC").await;
    let mut moments = vec![group.moment(&recorder).await];

    // The backup gets ahead of the next primary.
    group.detach(2).await;
    group.write("SET lost 1").await;
    moments.push(group.moment(&recorder).await);
    group.detach(1).await;
    group.promote(2, &[3]).await;
    group.write("SELECT 5; SET new longer-than-the-lost-write-with-its-select").await;
    recorder.follow(group.source(&[1, 2, 3]));
    moments.push(group.moment(&recorder).await);
    assert_eq!(recorder.status().reading.unwrap().as_str(), "m3");

    // No node records during two promotions, after which the servers have forgotten the id of the backup.
    drop(recorder);
    for (primary, standby) in [(3, 2), (2, 3)] {
        group.write("INCR unseen").await;
        group.promote(primary, &[standby]).await;
    }
    let unseen = wall();
    let (recorder, twin) = (group.record(&[3]).await, group.record(&[3]).await);
    group.write("SELECT 2; RPUSH list a b").await;
    moments.push(group.moment(&recorder).await);
    group.write("SELECT 5; MULTI; INCR n; FLUSHDB; EXEC").await;
    group.moment(&twin).await;
    twin.stop().await;
    let catalogue = group.backup.catalogue().await.unwrap();
    assert_eq!((catalogue.windows().len(), catalogue.bases().len()), (1, 1));
    assert!(catalogue.branches()[0].abandoned_bytes > 0);
    assert!(group.backup.at(&catalogue, unseen, None).await.unwrap().untimed_from.is_some());
    for (time, digest) in &moments {
        assert_eq!(group.digest_at(*time).await, *digest, "at {time}");
    }
    let search = Search { subject: Subject::Destructive, since: None, until: None, limit: 9 };
    let [flush] = &group.backup.find(&catalogue, &search).await.unwrap().found[..] else { panic!() };
    assert_eq!(
        (flush.database, &group.digest_of(&catalogue.plan(&flush.before).unwrap()).await),
        (Some(5), &moments[3].1)
    );
    let info = group.backup.base_info(&catalogue.bases()[0]).await.unwrap();
    assert_eq!(
        (&*info.server, info.database, info.databases, info.used_databases),
        (server, 5, 16, vec![0, 5])
    );

    run(&group.servers[3], "CONFIG SET repl-diskless-sync yes").await;
    recorder.take_base();
    until(&recorder, "a second base", |status| status.last_base > Some(unseen)).await;
    let (digest, catalogue) = (group.moment(&recorder).await.1, group.backup.catalogue().await.unwrap());
    let (replayed, base) = catalogue.proof().unwrap();
    for plan in [replayed, catalogue.plan(&base.point()).unwrap()] {
        assert_eq!(group.digest_of(&plan).await, digest);
    }
}

#[tokio::test]
async fn long_values_transactions_and_bases_may_be_larger_than_an_object() {
    let group = Group::start(None).await;
    let recorder = group.record(&[1]).await;
    // More than the sockets hold.
    let (mut time, end) = group.write_in_a_stall(200, &"v".repeat(100_000));
    let (last, catalogue) = (group.moment(&recorder).await.0, group.backup.catalogue().await.unwrap());
    loop {
        time = time.after(Duration::from_millis(11)).min(last);
        let point = group.backup.at(&catalogue, time, None).await.unwrap();
        if point.position.offset_bytes >= end {
            break;
        }
        assert!(point.untimed_from.is_some() && time < last, "{point:?} lacks writes up to {end}");
    }

    let value = "v".repeat(3 << 20);
    group.write(&format!("SET a {value}{value}; MULTI; SET b {value}; SELECT 1; SET c {value}; EXEC")).await;
    let (time, digest) = group.moment(&recorder).await;
    assert_eq!(group.digest_at(time).await, digest);
    for diskless in ["no", "yes"] {
        run(
            &group.servers[1],
            &format!("CONFIG SET rdbcompression no save  appendonly no repl-diskless-sync {diskless}"),
        )
        .await;
        let before = recorder.status().last_base;
        recorder.take_base();
        let base = until(&recorder, "a base", |status| status.last_base > before).await.last_base;
        assert_eq!(group.digest_at(base.unwrap()).await, digest);
    }
}

#[tokio::test]
async fn long_a_store_that_fails_causes_a_gap_only_when_no_backlog_reaches_back() {
    let group = Group::start(None).await;
    let recorder = group.record(&[1, 2]).await;
    let (store, away) = (group.store(), group.store().with_extension("away"));
    let write = format!("SET a {}; INCR n", "v".repeat(1 << 20));
    for (small_backlog, windows) in [(1, 1), (2, 2)] {
        run(&group.servers[small_backlog], "CONFIG SET repl-backlog-size 16kb").await;
        std::fs::rename(&store, &away).unwrap();
        for _ in 0..20 {
            group.write(&write).await;
        }
        let status = until(&recorder, "the recorder to let go", |status| {
            status.reading.is_none()
                && status.troubles.get(&Trouble::Store).is_some_and(|why| why.contains("does not exist"))
        });
        let (status, during) = (status.await, wall());
        group.trim_backlog(small_backlog).await;
        assert_eq!(recorder.status().complete_until, status.complete_until);
        std::fs::rename(&away, &store).unwrap();
        until(&recorder, "the backup to go on", |status| {
            status.complete_until > Some(during) && status.troubles.is_empty()
        })
        .await;
        let (time, digest) = group.moment(&recorder).await;
        assert_eq!(group.digest_at(time).await, digest);
        let catalogue = group.backup.catalogue().await.unwrap();
        assert_eq!((catalogue.windows().len(), catalogue.bases().len()), (windows, windows));
        let point = group.backup.at(&catalogue, during, None).await;
        assert_eq!(matches!(point, Err(Error::Unreachable { .. })), windows == 2, "{point:?}");
    }
}

#[tokio::test]
async fn long_pings_are_not_uploaded_a_stall_is_noted_a_primary_is_not_read_and_an_emptied_store_is_filled_again()
 {
    let group = Group::start(None).await;
    let recorder = group.record(&[1]).await;
    group.write("SET a 1").await;
    // A server that stalls makes the recorder connect again, and store what it has.
    let only_pings = async || {
        let idle = group.moment(&recorder).await.1;
        let (bytes, later) = (recorder.status().stored_bytes, wall().after(Duration::from_secs(3)));
        let status = until(&recorder, "pings", |status| status.complete_until > Some(later)).await;
        anyhow::ensure!(status.stored_bytes == bytes, "pings were uploaded");
        Ok((idle, later))
    };
    let (idle, later) = wait_for("three seconds without an upload", PATIENCE, only_pings).await.unwrap();

    let (written, _) = group.write_in_a_stall(1, "the first after a pause");
    let (digest, catalogue) = (group.moment(&recorder).await.1, group.backup.catalogue().await.unwrap());
    let at = async |time| group.backup.at(&catalogue, time, None).await.unwrap();
    let stalled = at(written.after(Duration::from_millis(11))).await;
    assert!(stalled.untimed_from.is_some_and(|from| later < from && from <= stamp(written)), "{stalled:?}");
    assert_eq!(group.digest_at(later).await, idle);

    let attached = group.primary().command_count("psync", "calls").await.unwrap();
    for (source, trouble, words) in [
        (group.source(&[0]), Trouble::Standby, "m0: it is no standby"),
        (Source { replid: "f".repeat(40), ..group.source(&[1]) }, Trouble::Standby, "history"),
        (group.source(&[]), Trouble::NoStandby, "no standby"),
    ] {
        recorder.follow(source);
        until(&recorder, words, |status| {
            status.troubles.get(&trouble).is_some_and(|why| why.contains(words))
        })
        .await;
    }
    assert_eq!(group.primary().command_count("psync", "calls").await.unwrap(), attached);

    std::fs::rename(group.store().join("features"), group.store().join("removed")).unwrap();
    recorder.survey(Vec::new());
    recorder.follow(group.source(&[2]));
    let latest = wait_for("a new base", PATIENCE, async || Ok(group.backup.catalogue().await?.latest()?))
        .await
        .unwrap();
    assert_eq!(group.digest_at(latest.time).await, digest);
    recorder.follow(group.source(&[1, 2]));
    until(&recorder, "the best standby", |status| {
        status.reading.as_ref().is_some_and(|name| name.as_str() == "m1")
    })
    .await;
}

#[tokio::test]
async fn long_an_idle_backup_stays_current_when_the_base_of_another_recorder_replaces_its_own() {
    let group = Group::start(None).await;
    let (recorder, other) = (group.record(&[1]).await, group.record(&[2]).await);
    let before = other.status();
    let offset_bytes = group.primary().replication().await.unwrap().offset_bytes;
    until(&other, "a ping", |status| status.stored.as_ref().is_some_and(|at| at.offset_bytes > offset_bytes))
        .await;
    other.take_base();
    let newest = until(&other, "a base", |status| status.last_base > before.last_base).await.last_base;
    other.stop().await;
    let pruned = group.backup.prune(Duration::ZERO, wall(), Execution::Real).await.unwrap();
    assert!(pruned.bases > 0);
    recorder.survey(Vec::new());
    until(&recorder, "the listing", |status| status.last_base == newest).await;
    let listed_at = wall();
    until(&recorder, "a current backup", |status| status.complete_until > Some(listed_at)).await;
}

#[tokio::test]
async fn long_a_bucket_is_filled_and_a_time_without_rights_is_bridged() {
    let minio = Minio::start().await.unwrap();
    let (mut group, file) = (Group::start(None).await, minio.dir.path().join("s3.toml"));
    let log_in = |secret| std::fs::write(&file, minio.login(secret)).unwrap();
    log_in(Minio::SECRET);
    let store = Store::open(&"s3://plain".parse().unwrap(), Some(&file), Versions::Current).unwrap();
    group.backup = Backup::new(store, group.backup.group().clone(), Keys::parse(&"a".repeat(64)).unwrap());
    let recorder = group.record(&[1]).await;
    log_in("withdrawn");
    group.write(&format!("SET a {}; INCR n", "v".repeat(5 << 20))).await;
    until(&recorder, "the refusal", |status| {
        status.troubles.get(&Trouble::Store).is_some_and(|why| why.contains("SignatureDoesNotMatch"))
    })
    .await;
    log_in(Minio::SECRET);
    let (time, digest) = group.moment(&recorder).await;
    assert_eq!(group.digest_at(time).await, digest);
    let verified = group.backup.verify(&|_, _| {}).await.unwrap();
    assert_eq!((verified.bases, verified.windows.len(), verified.faults), (1, 1, vec![]));
}
