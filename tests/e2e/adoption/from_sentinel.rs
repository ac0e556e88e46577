//! The whole way from Redis Sentinel and back, with files that `CONFIG REWRITE` has written.

use super::{GROUP, Site, ask, login, says};
use crate::harness::{PATIENCE, eventually, writes_go_on};
use anyhow::ensure;
use primacy_config::GroupsFile;
use primacy_testbed::load::SentinelLocate;
use primacy_testbed::{Load, LoadOptions, RedisAddress, RedisSentinel, SentinelOptions};
use std::time::Duration;

const WATCHER: &str = "user watcher on >s3cret allchannels +multi +slaveof +ping +exec +subscribe +config|rewrite \
    +role +publish +info +client|setname +client|kill +script|kill";

async fn sentinel(site: &Site, name: &str, more: &[String]) -> RedisSentinel {
    let mut options = SentinelOptions::new(name, site.file(name), GROUP, site.servers[0].address());
    options.down_after = Duration::from_secs(30);
    options.lines =
        vec![format!("sentinel auth-user {GROUP} watcher"), format!("sentinel auth-pass {GROUP} s3cret")];
    options.lines.extend_from_slice(more);
    RedisSentinel::start(options).await.unwrap()
}

async fn site(last_line: &str) -> Site {
    let lines =
        ["requirepass s3cret", "masterauth s3cret", "repl-timeout 45", "repl-backlog-size 2mb", WATCHER];
    Site::start(2, login("default", "s3cret"), |options| {
        options.config.extend(lines.map(str::to_owned));
        options.config.extend((options.name == "server-2").then(|| last_line.to_owned()));
    })
    .await
}

/// The admin takes the right to rewrite the files of all servers, and does so.
async fn rewrite_by_force(addresses: &[String], primary: usize) {
    let admin = login("admin", "s3cret");
    for at in addresses {
        eventually("the rewrite", async || {
            for at in [&addresses[primary], at] {
                ask::<()>(at, Some(&admin), "ACL SETUSER admin +config|rewrite").await?;
            }
            ask::<()>(at, Some(&admin), "CONFIG REWRITE").await
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn journey_servers_move_from_sentinel_and_back_and_always_restart_right() {
    let mut site = site("").await;
    let (last, other) = tokio::join!(sentinel(&site, "a", &[]), sentinel(&site, "b", &[]));
    last.wait_discovered(2, 1, PATIENCE).await.unwrap();
    let addresses: Vec<String> = site.servers.iter().map(|server| server.address().to_owned()).collect();
    for at in &addresses {
        ask::<()>(at, Some(&login("default", "s3cret")), "CONFIG REWRITE").await.unwrap();
    }
    let imported =
        site.run(&format!("import-sentinel {} -c {}", last.address(), site.node_toml().display())).await;
    std::fs::write(site.file("groups.toml"), imported.success().unwrap().stdout).unwrap();
    let mut before = site.state().await;
    let adopt =
        format!("{} --admin-password-file {}", site.words("adopt", &site.node_toml()), site.file("password"));
    says(&site.run(&adopt).await, 3, &["2 Sentinels watch it", "must change", "nothing was changed"]);
    drop(other);
    site.edit_files(&adopt).await;
    site.assert_state(&before).await;

    let ports = [vec![last.address().to_owned()], site.cluster.sentinels()].concat();
    let credentials = Some(site.login.clone());
    let pace = Some(Duration::from_millis(2));
    let options = LoadOptions {
        pace,
        credentials: credentials.clone(),
        duration_max: PATIENCE * 3,
        ..LoadOptions::default()
    };
    let load = Load::start(options, SentinelLocate::new(GROUP, ports.clone())).unwrap();
    writes_go_on(&load, 100).await;
    let look_up = async |port: &str| {
        let found: Vec<String> =
            ask(port, None, &format!("SENTINEL GET-MASTER-ADDR-BY-NAME {GROUP}")).await.unwrap();
        assert_eq!(found.join(":"), addresses[0]);
    };
    let look_ups = async {
        for _ in 0..3_000 {
            look_up(&ports[0]).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        adopted = site.run(&adopt) => says(&adopted, 0, &["cache is adopted", "Sentinel's user watcher"]),
        () = look_ups => panic!("the adoption does not end"),
    }
    look_up(&ports[1]).await;
    let again = site.run(&adopt).await;
    assert!(again.status == Some(0) && !again.stdout.contains("done:"), "nothing is left to do");

    // The last Sentinel needs no majority for this.
    let forced = async || ask::<()>(&ports[0], None, &format!("SENTINEL FAILOVER {GROUP}")).await;
    eventually("the Sentinel to begin a failover", forced).await;
    eventually("a server to refuse the Sentinel", async || {
        let mut errors = String::new();
        for at in &addresses {
            errors += &ask::<String>(at, Some(&site.login), "INFO errorstats").await?;
        }
        ensure!(errors.contains("EXECABORT"), "{errors}");
        Ok(())
    })
    .await;
    assert_eq!(site.settled().await, 0);

    // An operator who goes step by step is told what Sentinel may do, and what a rewritten file does.
    std::fs::write(site.file("none.toml"), "").unwrap();
    site.run(&format!("apply -f {} --prune", site.file("none.toml"))).await.success().unwrap();
    let apply = format!("apply -f {}", site.file("groups.toml"));
    let refusal =
        ask::<()>(&addresses[0], Some(&login("admin", "s3cret")), "CONFIG REWRITE").await.unwrap_err();
    assert!(format!("{refusal:#}").contains("no permissions"), "{refusal:#}");
    rewrite_by_force(&addresses, 0).await;
    says(&site.run(&apply).await, 2, &["would not start: \"Duplicate user\"", "remove lines"]);
    site.edit_files(&adopt).await;
    ask::<()>(&addresses[0], Some(&login("admin", "s3cret")), "ACL SETUSER watcher +slaveof").await.unwrap();
    says(&site.run(&apply).await, 2, &["ACL SETUSER watcher -slaveof"]);
    says(&site.run(&adopt).await, 0, &["create the group"]);
    drop(last);
    writes_go_on(&load, 100).await;
    let ledger = load.stop().await;
    let lost = ledger.lost(&RedisAddress { address: addresses[0].clone(), credentials }).await.unwrap();
    assert!(lost.count() == 0 && ledger.overlaps().is_empty());

    site.restart_each().await;
    // The primary that remains was once a replica, and its file says so.
    eventually("a switchover", async || {
        site.run(&format!("switchover {GROUP} --from east-1")).await;
        ensure!(site.settled().await != 0, "not yet");
        Ok(())
    })
    .await;
    let primary = site.settled().await;
    rewrite_by_force(&addresses, primary).await;
    let release =
        format!("release {GROUP} -f {} -c {}", site.file("groups.toml"), site.node_toml().display());
    let released = eventually("the release", async || site.run(&release).await.success()).await;
    says(&released, 0, &["cache is released", "must change before a server restarts"]);
    site.edit_files(&site.words("release", &site.node_toml())).await;
    let admin = site.state().await[0].1[0].clone();
    assert!(admin.starts_with("user admin"), "{admin}");
    for (_, users) in &mut before {
        users.insert(0, admin.clone());
    }
    site.assert_state(&before).await;
    let libraries: Vec<redis::Value> =
        ask(&addresses[primary], Some(&site.login), "FUNCTION LIST").await.unwrap();
    assert!(libraries.is_empty(), "{libraries:?}");
    site.restart_each().await;
    assert_eq!(site.settled().await, primary);
    let again = site.command("release").await;
    assert!(
        again.status == Some(0) && !again.stdout.contains("done:") && !again.stdout.contains("must change")
    );
    site.assert_state(&before).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_import_takes_over_or_names_all_that_a_sentinel_knows() {
    let site = site("replica-announced no").await;
    let [gone, lonely, unreached] = [(); 3].map(|()| primacy_testbed::ports::free().unwrap());
    let lines = [
        format!("sentinel known-replica {GROUP} 127.0.0.1 {gone}"),
        format!("sentinel down-after-milliseconds {GROUP} 1000"),
        format!("sentinel notification-script {GROUP} /bin/true"),
        format!("sentinel client-reconfig-script {GROUP} /bin/true"),
        format!("sentinel rename-command {GROUP} SCRIPT s3cret"),
        format!("sentinel monitor lonely 127.0.0.1 {lonely} 2"),
        format!("sentinel monitor shop:eu 127.0.0.1 {unreached} 2"),
        format!("sentinel known-replica shop:eu 127.0.0.2 {unreached}"),
        "sentinel announce-port 7\nsentinel sentinel-pass s3cret\nuser reader on >s3cret +ping\nmaxclients 99".to_owned(),
    ];
    let sentinel = sentinel(&site, "a", &lines).await;
    let words = format!("import-sentinel {} --site 127.0.0.1=dc", sentinel.address());
    let imported = eventually("the Sentinel to know its replicas", async || {
        let imported = site.run(&words).await.success()?;
        ensure!(
            imported.stdout.contains("so it is left out") && imported.stdout.contains("hides this server")
        );
        Ok(imported)
    })
    .await;
    let named = [
        "quorum 2",
        "failover-timeout",
        "parallel-syncs",
        "notification-script /bin/true",
        "command = [\"/bin/true\"]",
        "auth-user watcher",
        "auth-pass",
        "rename-command SCRIPT",
        "announce-port 7",
        "sentinel-pass",
        "user reader",
        "maxclients",
        "\"lonely\"",
        "sentinel_name = \"shop:eu\"",
        &format!("127.0.0.1:{gone}"),
        "site = \"dc-2\"",
    ];
    says(&imported, 0, &named);
    let groups = GroupsFile::parse(&imported.stdout).unwrap();
    assert_eq!(groups.iter().map(|group| group.name.as_str()).collect::<Vec<_>>(), [GROUP, "shop-eu"]);
    let members: Vec<_> =
        groups[0].members.iter().map(|member| (member.address.port, member.priority)).collect();
    assert_eq!(
        members,
        site.servers.iter().map(primacy_testbed::RedisServer::port).zip([100, 100, 0]).collect::<Vec<_>>()
    );
    assert!(!imported.stdout.contains("max_loss"));
}
