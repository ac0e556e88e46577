//! The seven ways in which a replay gives other data than the group had, and the proof by digests.

use crate::common::{Kind, PATIENCE, Recorded, library, on_each, refusal};
use primacy_backup_restore::{
    Check, Error, Existing, IntoOptions, KeyCount, Progress, Scratch, Selection, prove, rehearse,
};
use primacy_testbed::wait_for;

fn overwriting() -> IntoOptions {
    IntoOptions { existing: Existing::Overwrite, ..IntoOptions::default() }
}

/// The first trap is a replay by today's clock. The second is a key that has expired since, and still counts.
#[tokio::test]
async fn long_keys_keep_their_last_lifetime_and_those_that_have_expired_are_counted() {
    on_each(&Kind::ALL, async |group| {
        // Within a transaction no key expires, however slow the machine is.
        let writes = "DEBUG SET-ACTIVE-EXPIRE 0; MULTI; SET kept 5 PX 400; SET longer 5 PX 400; SET counter 5 PX 400; \
                      PERSIST kept; PEXPIREAT longer 9000000000000; INCR counter; EXEC; DEL kept";
        group.primary.run(writes).await;
        group.primary.until("GET counter", "nil").await;
        let recipe = group.before("DEL kept").await;
        for server in group.in_all_ways(&recipe).await {
            server.expect("MGET kept longer counter; TTL kept; PEXPIRETIME longer", "5 5 nil -1 9000000000000").await;
        }
        let count = rehearse(&recipe, &group.scratch(), &Selection::ALL, &Progress::default()).await;
        assert_eq!(count.unwrap(), KeyCount { restored: 2, expired: 1 }, "{:?}", group.kind);
        assert_eq!(group.kind.server(&[]).await.restore(&recipe, &IntoOptions::default()).await.unwrap(), 2);
    })
    .await;
}

/// Redis 7.0 has no such fields.
#[tokio::test]
async fn long_hash_fields_outlive_a_lifetime_that_was_taken_back() {
    on_each(&[Kind::Redis8, Kind::Valkey9], async |group| {
        group.primary.run(&library("f", 1)).await;
        for (change, wanted) in [
            ("HSETEX KEY PX 300 FIELDS 1 a 4; HPERSIST KEY FIELDS 1 a; HGETEX KEY PERSIST FIELDS 1 b", "4 2 nil -1 nil"),
            ("HINCRBY KEY a 2; HPEXPIREAT KEY 9000000000000 FIELDS 1 a", "3 nil nil 9000000000000 nil"),
            ("HSETEX KEY FXX FIELDS 1 a 9", "9 nil nil -1 nil"),
            ("RPUSH KEY:l KEY; SORT KEY:l BY nosort GET *->b STORE KEY:l", "nil nil nil -2 2"),
        ] {
            // Each change is alone in its stream.
            group.base().await;
            for (key, filler) in [("small", "x".to_owned()), ("large", "x".repeat(1_000))] {
                let writes = format!(
                    "MULTI; HSET KEY a 1 b 2 gone 4 filler {filler}; HPEXPIRE KEY 300 FIELDS 3 a b gone; {change}; EXEC"
                );
                group.primary.run(&writes.replace("KEY", key)).await;
            }
            group.primary.until("HGET large gone", "nil").await;
            for server in group.in_all_ways(&group.latest().await).await {
                for key in ["small", "large"] {
                    let questions = "FCALL f 0; HMGET KEY a b gone; HPEXPIRETIME KEY FIELDS 1 a; LINDEX KEY:l 0";
                    server.expect(&questions.replace("KEY", key), &format!("1 {wanted}")).await;
                }
            }
        }
    })
    .await;
}

#[tokio::test]
async fn long_a_server_that_would_skip_commands_keeps_its_own_data_or_none() {
    on_each(&Kind::ALL, async |group| {
        group.primary.run("SET a 1; LPUSH list 1; SELECT 9; SET b 2").await;
        let recipe = group.latest().await;
        for (line, check) in
            [("databases 4", Check::Databases), ("rename-command LPUSH \"\"", Check::Modules)]
        {
            let server = group.kind.server(&[line]).await;
            server.restore(&recipe, &IntoOptions::default()).await.unwrap_err();
            server.expect("DBSIZE; SET mine 1", "0 OK").await;
            refusal(server.restore(&recipe, &overwriting()).await, check);
            server.expect("KEYS *", "mine").await;
            let loaded = group.kind.server_of_files(&recipe, line).await;
            assert!(loaded.is_err(), "{:?} starts with {line}", group.kind);
        }
    })
    .await;
}

#[tokio::test]
async fn long_functions_groups_vectors_and_databases_come_back_and_are_proven() {
    on_each(&Kind::ALL, async |group| {
        let scratch = group.scratch();
        assert_eq!(prove(&group.backup, &[], &scratch).await.unwrap(), None);
        let mut questions = "SELECT 3; FCALL f1 0; FCALL f2 0; XPENDING x g; ZRANGE z 0 -1".to_owned();
        for n in [1, 2] {
            let writes =
                format!("SELECT 3; {}; XADD x {n} a 1; ZADD z 0.{n} m{n}", library(&format!("f{n}"), n));
            group.primary.run(&writes).await;
            group.primary.ask("SELECT 3; XGROUP CREATE x g 0; XREADGROUP GROUP g c STREAMS x >").await;
            if group.kind == Kind::Redis8 {
                group.primary.run(&format!("SELECT 3; VADD v VALUES 2 {n} 1 e{n}")).await;
                questions += "; VSIM v ELE e1; VEMB v e2";
            }
            if n == 1 {
                group.base().await;
            }
        }
        let wanted = group.primary.ask(&questions).await;
        assert!(wanted.starts_with("OK 1 2 2 1-0 2-0 c 2 m1 m2"), "{wanted}");
        for server in group.in_all_ways(&group.latest().await).await {
            server.expect(&questions, &wanted).await;
        }
        if group.kind != Kind::Redis7 {
            // Some fields expire between the two digests.
            let fields = "for~i=1,3000~do~redis.call('HSETEX','h','PX',3*i,'FIELDS',1,i,1)end";
            group.primary.run(&format!("EVAL {fields} 0")).await;
        }
        group.base().await;
        group.latest().await;
        let named = group.kind.server(&[]).await;
        for scratch in [&scratch, &Scratch::Server(named.endpoint())] {
            assert!(prove(&group.backup, &[], scratch).await.unwrap().unwrap().keys >= 2);
        }
        named.expect("SELECT 3; DBSIZE; SET writable 1", "OK 0 OK").await;
        refusal(prove(&group.backup, &[], &Scratch::Server(named.endpoint())).await, Check::NotEmpty);

        group.primary.run("PFADD visitors ann bob; WAIT 1 0").await;
        group.standby.expect("PFCOUNT visitors", "2").await;
        group.base().await;
        group.latest().await;
        prove(&group.backup, &[], &scratch).await.unwrap().unwrap();

        group
            .standby
            .run("CONFIG SET replica-read-only no; SET not-in-the-stream 1 EX 60; PFADD visitors eve")
            .await;
        group.base().await;
        group.latest().await;
        let Err(Error::WrongData(said)) = prove(&group.backup, &[], &scratch).await else {
            panic!("it passes")
        };
        assert!(said.contains("not-in-the-stream in database 0, visitors in database 0"), "{said}");
        let Scratch::Program { directory, .. } = &scratch else { unreachable!() };
        let erased = wait_for("the scratch servers to be erased", PATIENCE, async || {
            anyhow::ensure!(std::fs::read_dir(directory)?.count() == 0);
            Ok(())
        });
        erased.await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn long_a_server_is_never_fed_a_foreign_format() {
    on_each(&Kind::ALL, async |group| {
        group.primary.run("SADD restored a").await;
        let recipe = group.latest().await;
        for kind in Kind::ALL {
            let server = kind.server(&[]).await;
            server.run("SET mine 1").await;
            let result = server.restore(&recipe, &overwriting()).await;
            if [kind, Kind::Redis7].contains(&group.kind) {
                assert_eq!(result.unwrap(), 1);
                server.expect("KEYS *", "restored").await;
            } else {
                refusal(result, Check::Format);
                server.expect("KEYS *", "mine").await;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn long_a_restored_server_shares_no_history_with_the_old_primary() {
    on_each(&Kind::ALL, async |group| {
        group.primary.run("SET good 1; EVAL redis.call('SET','half',1)redis.call('FLUSHALL') 0").await;
        let old = group.primary.inner.replication().await.unwrap().replid;
        for server in group.in_all_ways(&group.before("FLUSHALL").await).await {
            server.expect("KEYS *", "good").await;
            assert!(!server.ask("INFO replication").await.contains(&old), "{:?}", group.kind);
        }
    })
    .await;
}

#[tokio::test]
async fn long_a_moment_needs_the_version_of_the_primary_that_wrote_its_stream() {
    let mut group = Recorded::start(Kind::Redis7).await;
    group.primary.run("SET token a").await;
    let (old, upgraded) = (group.latest().await, Kind::Redis8.server(&[]).await);
    upgraded.follow(&group.primary).await;
    group.primary.run("CONFIG SET repl-ping-replica-period 3600; SET barrier 1; WAIT 2 0").await;
    upgraded.run("REPLICAOF NO ONE").await;
    group.standby.follow(&upgraded).await;
    group.primary = upgraded;
    group.recorder.follow(Recorded::source(&group.primary, &group.standby).await);
    group.primary.run("SET token b IFEQ a").await;
    let (new, server) = (group.latest().await, Kind::Redis7.server(&[]).await);
    assert!(new.plan.base == old.plan.base && new.base.version.starts_with("8."), "{:?}", new.base);
    refusal(server.restore(&new, &overwriting()).await, Check::Format);
    server.restore(&old, &overwriting()).await.unwrap();
}

#[tokio::test]
async fn long_a_scratch_server_that_is_not_up_is_no_fault_of_the_backup() {
    let group = Recorded::start(Kind::Redis7).await;
    group.base().await;
    group.latest().await;
    let server = group.kind.server(&[]).await;
    let scratch = Scratch::Server(server.endpoint());
    scratch.check().await.unwrap();
    server.inner.process().kill().unwrap();
    assert!(scratch.check().await.unwrap_err().contains("is not up"));
    let error = prove(&group.backup, &[], &scratch).await.unwrap_err();
    assert!(error.may_pass() && !error.is_of_the_backup(), "{error}");
}
