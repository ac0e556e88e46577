//! What stands in the way of an adoption, and the undo after a failure. The servers have an aclfile and named
//! users, and are Valkey where that is installed.

use super::{GROUP, Site, ask, login, says};
use crate::harness::{BINARY, PATIENCE, eventually};
use anyhow::ensure;
use primacy_testbed::{Process, ProcessSpec, Signal, Tool};
use std::path::Path;

const USERS: &str = "user default off\nuser ops on >s3cret ~* &* +@all\nuser app on >s3cret ~* +@all -@dangerous\n\
    user copy on >s3cret-copy +psync +replconf +ping\n";

/// A copy of node.toml with these passwords, the first one first.
fn node_toml_with(site: &Site, passwords: &[&str]) -> std::path::PathBuf {
    let file = |password: &&str| {
        std::fs::write(site.file(password), password).unwrap();
        site.file(password)
    };
    let files = format!("{:?}", passwords.iter().map(file).collect::<Vec<_>>());
    let text = std::fs::read_to_string(site.node_toml()).unwrap().replace("\"redis.password\"", &files);
    std::fs::write(site.file("node.toml"), text).unwrap();
    site.file("node.toml").into()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_changes_nothing_and_a_failure_is_undone() {
    let valkey = Tool::Valkey.require();
    let mut site = Site::start(2, login("ops", "s3cret"), |options| {
        let acl = options.dir.join("users.acl");
        std::fs::write(&acl, USERS).unwrap();
        options.program = Some(valkey.clone());
        options
            .config
            .push(format!("aclfile {}\nmasteruser copy\nmasterauth s3cret-copy\nhz 20", acl.display()));
    })
    .await;
    site.write_group(&["east", "west"]);
    let stranger = site.servers.pop().unwrap();
    let before = site.state().await;
    says(&site.command("adopt").await, 3, &["no member", stranger.address()]);
    drop(stranger);
    let adopt = site.words("adopt", &site.node_toml());
    says(&site.run(&adopt.replace("--user ops", "--user app")).await, 3, &["the user app lacks a right"]);
    says(
        &site.run(&adopt.replace("--user ops", "--user nobody")).await,
        3,
        &["cannot log in", "--password-file"],
    );
    site.servers[1].kill().unwrap();
    says(&site.run(&adopt).await, 3, &["west", "start the server"]);
    site.servers[1].restart().await.unwrap();
    site.settled().await;

    // The nodes have another password than this file, so the last step fails.
    let wrong = site.words("adopt", &node_toml_with(&site, &["other"]));
    site.edit_files(&wrong).await;
    says(
        &site.run(&wrong).await,
        1,
        &["has undone its work", "does not accept our user", "only two sites can take over"],
    );
    site.assert_state(&before).await;
    site.settled().await;
    interrupt(&site, &wrong).await;
    site.assert_state(&before).await;
    site.settled().await;

    site.edit_files(&adopt).await;
    says(&site.run(&adopt).await, 0, &["cache is adopted"]);
    assert!(std::fs::read_to_string(site.file("groups.toml")).unwrap().contains("on_no_site = \"degrade\""));

    // A new password: the servers must accept the old one for as long as nodes use it.
    let at_once = site.words("adopt", &node_toml_with(&site, &["next"]));
    says(&site.run(&at_once).await, 3, &["name both files"]);
    let both = site.words("adopt", &node_toml_with(&site, &["next", "secret"]));
    site.edit_files(&both).await;
    says(&site.run(&both).await, 0, &["set masterauth"]);
    ask::<()>(site.servers[0].address(), Some(&login("primacy", "next")), "PING").await.unwrap();
    // The nodes kept the old one, so this time it is the new one that goes.
    site.edit_files(&adopt).await;
    says(&site.run(&adopt).await, 0, &["set up the users primacy"]);
    ask::<()>(site.servers[0].address(), Some(&login("primacy", "next")), "PING").await.unwrap_err();
    site.servers[1].restart().await.unwrap();
    assert_eq!(site.settled().await, 0);

    // A release needs all servers, and a login for the replicas.
    site.servers[1].kill().unwrap();
    says(&site.command("release").await, 3, &["west", "nothing was changed"]);
    site.servers[1].restart().await.unwrap();
    site.settled().await;
    ask::<()>(site.servers[0].address(), Some(&site.login), "ACL SETUSER copy -ping -replconf -psync")
        .await
        .unwrap();
    says(
        &site.run(&site.words("release", &site.node_toml()).replace("--user ops", "--user app")).await,
        3,
        &["no login"],
    );
    ask::<()>(site.servers[0].address(), Some(&site.login), "ACL LOAD").await.unwrap();

    // A server refuses this value after the group is removed.
    let record = std::fs::read_to_string(site.file("cache.before-primacy")).unwrap();
    std::fs::write(site.file("cache.before-primacy"), record.replace(" hz 20", " hz fast")).unwrap();
    says(&site.command("release").await, 1, &["has undone its work", "CONFIG SET hz is refused"]);
    eventually("the group to serve again", async || {
        site.run(&format!("switchover {GROUP} --dry-run")).await.success()
    })
    .await;

    // Without the record, the earlier settings come from the files.
    std::fs::remove_file(site.file("cache.before-primacy")).unwrap();
    site.settled().await;
    says(&site.command("release").await, 0, &["masteruser copy", "hz 20"]);
    site.assert_state(&before).await;
    site.edit_files(&site.words("release", &site.node_toml())).await;
    site.restart_each().await;
    site.assert_state(&before).await;
}

/// Sends SIGINT to an adoption that has begun and cannot succeed.
async fn interrupt(site: &Site, words: &str) {
    let args = format!("{words} --endpoints {}", site.cluster.endpoints().join(","));
    let spec = ProcessSpec::new("adopt", BINARY, args.split(' '), site.dir.path());
    let adopt = Process::start(&spec).unwrap();
    let record = site.file("cache.before-primacy");
    let begun = async || {
        ensure!(Path::new(&record).exists() || !adopt.is_running(), "not yet");
        Ok(())
    };
    eventually("the adoption to begin", begun).await;
    // The adoption may have failed already, without the signal.
    let _ = adopt.signal(Signal::SIGINT);
    assert_eq!(adopt.wait_exit(PATIENCE).await.unwrap().code(), Some(1), "{}", adopt.log_tail(20));
    assert!(adopt.log_tail(20).contains("has undone its work") && !Path::new(&record).exists());
}
