//! Restore tests, pruning and faults of the store, as an operator sees them.

use super::{BackedUp, wall, windows};
use crate::harness::{self, GROUP, PATIENCE, eventually};
use crate::remedy;
use crate::security::metric;
use anyhow::ensure;
use primacy_testbed::{Deployment, http, on_path};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};

async fn apply(d: &Deployment, lines: &str) {
    let file = d.cluster.dir().join("changed.toml");
    fs::write(&file, d.group.toml(&[lines.to_owned()])).unwrap();
    harness::ok(d, &format!("apply -f {}", file.display())).await;
}

pub(super) fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_test_finds_a_missing_server_and_damage() {
    let b = BackedUp::start_with(|options| {
        options.cluster.node_toml += "[backup.scratch]\nprogram = './scratch-server'\n";
    })
    .await;
    let d = &b.deployment;
    b.write("MSET a 1 b 2").await;
    let unproven = remedy::finding(d, "restore_unproven").await;
    assert!(unproven["detail"].as_str().unwrap().contains("scratch-server"), "{unproven}");
    b.wait_says("report", "backup not proven").await;

    for node in d.cluster.nodes() {
        std::os::unix::fs::symlink(on_path("redis-server").unwrap(), node.dir().join("scratch-server"))
            .unwrap();
    }
    let intact: Vec<_> = files(&b.store().join(GROUP).join("parts"))
        .into_iter()
        .map(|file| (fs::read(&file).unwrap(), file))
        .collect();
    for (bytes, file) in &intact {
        fs::write(file, &bytes[..bytes.len() - 1]).unwrap();
    }
    remedy::follow(d, "restore_unproven").await;
    remedy::finding(d, "restore_test_failed").await;
    for (bytes, file) in &intact {
        fs::write(file, bytes).unwrap();
    }
    remedy::follow(d, "restore_test_failed").await;
    let backup = b.wait("a test that passes", |backup| backup["last_test"]["outcome"] == "passed").await;
    assert_eq!(backup["last_test"]["keys"], 2);
    remedy::finding(d, "backup_damaged").await;

    b.wait_says("status features", "restore test: passed at").await;
    b.wait_says("report", "features not proven").await;
    b.wait_says("report", "is damaged").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_directory_a_lost_store_and_old_objects_are_noticed() {
    let b = BackedUp::start().await;
    let d = &b.deployment;
    let recorder =
        b.wait("a proven backup", |backup| backup["proven"] == true).await["node"].as_u64().unwrap();
    let (other, copy) = (recorder % 3 + 1, b.dir.subdir("copy").unwrap().join(GROUP));
    fs::create_dir(&copy).unwrap();
    fs::copy(b.store().join(GROUP).join("store-id"), copy.join("store-id")).unwrap();
    b.edit_node(other, "/store'", "/copy'").await;
    let differs = remedy::finding(d, "backup_nodes_differ").await;
    assert!(differs["detail"].as_str().unwrap().starts_with(&format!("n{other} does not see")), "{differs}");
    b.edit_node(other, "/copy'", "/store'").await;
    remedy::gone(d, "backup_nodes_differ").await;

    // The new base also restores the moments since the last write, so its window may begin before the store returns.
    let lost_at = wall().to_string();
    fs::rename(b.store(), b.dir.path().join("unmounted")).unwrap();
    b.write("SET meanwhile 1").await;
    remedy::finding(d, "backup_behind").await;
    fs::create_dir(b.store()).unwrap();
    remedy::finding(d, "backup_gap").await;
    let begins_after =
        |backup: &Value, at: &str| windows(backup).first().and_then(|one| one["from"].as_str()) > Some(at);
    b.wait("a new backup, and its test", |backup| {
        begins_after(backup, &lost_at) && backup["proven"] == true && backup["last_test"]["keys"] == 1
    })
    .await;
    b.wait_says("report", "cannot restore the time").await;
    b.wait_says("report", "features proven").await;
    eventually("the page and the metrics", async || {
        let leader = d.cluster.leader().await?;
        let page = http::get(d.cluster.node(leader)?.http(), "/group?name=features", PATIENCE).await?.body;
        ensure!(page.contains("restorable") && page.contains("1 key in"), "{page}");
        for name in ["proven", "lag_seconds", "window_seconds", "stored_bytes", "test_duration_seconds"] {
            ensure!(metric(&d.cluster, leader, &format!("primacy_backup_{name}")).await? > 0.0, "{name}");
        }
        Ok(())
    })
    .await;

    apply(d, "backup_store = 'default'\nbackup_retention = '2s'\nbackup_test = '3s'").await;
    let shortened_at = wall().to_string();
    b.wait("the old bases to go", |backup| begins_after(backup, &shortened_at) && backup["proven"] == true)
        .await;

    apply(d, "").await;
    b.wait_says("report", "features none").await;
    eventually("the reader to leave", async || {
        for server in d.group.servers() {
            ensure!(!super::fence::has_reader(server).await, "{} has it", server.name());
        }
        Ok(())
    })
    .await;
}
