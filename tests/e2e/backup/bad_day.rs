//! What an operator meets when the backup is needed: damage, one flushed database, and writes that a power cut has lost.

use super::upkeep::files;
use super::{BackedUp, windows};
use crate::harness::{self, GROUP, PATIENCE, eventually};
use crate::remedy;
use primacy_testbed::RedisAddress;
use std::fs;

#[tokio::test(flavor = "multi_thread")]
async fn verify_cuts_the_window_and_one_database_comes_back_from_the_new_base() {
    let b = BackedUp::start().await;
    let d = &b.deployment;
    b.wait("a proven backup", |backup| backup["proven"] == true).await;
    for step in 1..=3 {
        b.write(&format!("SET step {step}")).await;
        b.wait_stored().await;
    }
    let mut segments = files(&b.store().join(GROUP).join("stream"));
    segments.sort();
    let file = &segments[segments.len() - 2];
    let intact = fs::read(file).unwrap();
    fs::write(file, "damaged").unwrap();
    assert!(d.cli(["backup", "verify", GROUP]).await.unwrap().success().is_err());
    b.wait("a second window", |backup| windows(backup).len() == 2 && backup["proven"] == false).await;
    assert!(harness::ok(d, &format!("backup list {GROUP}")).await.contains("is damaged"));
    // Any listing tries the object again, so the finding may end as soon as the file is whole.
    let try_again = remedy::command(d, "backup_damaged").await;
    fs::write(file, intact).unwrap();
    remedy::run_as_printed(d, &try_again).await.success().unwrap();
    remedy::gone(d, "backup_damaged").await;
    b.wait("one window", |backup| windows(backup).len() == 1 && backup["proven"] == true).await;
    remedy::gone(d, "backup_gap").await;

    let script = |lua: &str| format!("EVAL redis.call('SELECT',1)return(redis.call({lua})) 0");
    b.write(&script("'SET','cart','book'")).await;
    assert!(harness::ok(d, &format!("backup base {GROUP}")).await.contains("has stored a base"));
    b.write(&script("'FLUSHDB'")).await;
    b.write("SET step 4").await;
    let said = harness::ok(d, &format!("restore {GROUP} --before FLUSHDB --db 1 --in-place")).await;
    let primary = RedisAddress::new(d.primary().await.unwrap().address.unwrap());
    let both = async || {
        let cart: Option<String> = primary.query_once(&script("'GET','cart'")).await.unwrap();
        (cart, primary.query_once::<u32>("GET step").await.unwrap())
    };
    assert_eq!(both().await, (Some("book".to_owned()), 4));
    b.write("SET step 5").await;
    harness::ok(d, said.rsplit_once("to undo it: primacy ").unwrap().1.trim()).await;
    assert_eq!(both().await, (None, 5));
}

#[tokio::test(flavor = "multi_thread")]
async fn status_names_the_restore_that_has_the_writes_which_a_power_cut_has_lost() {
    let mut b = BackedUp::start().await;
    // The base for the restore test lets a standby save its data.
    b.wait("a proven backup", |backup| backup["proven"] == true).await;
    b.write("SET orders 100").await;
    b.wait_stored().await;
    for server in b.deployment.group.servers() {
        RedisAddress::new(server.address()).query_once::<()>("SAVE").await.unwrap();
    }
    b.write("SET orders 300").await;
    b.wait_stored().await;
    let names: Vec<String> = b.deployment.group.servers().map(|server| server.name().to_owned()).collect();
    // A node that lived on would give the last write back.
    for node in b.deployment.cluster.nodes() {
        node.kill().unwrap();
    }
    for name in &names {
        b.deployment.group.member(name).unwrap().kill().unwrap();
    }
    for name in &names {
        b.deployment.group.member_mut(name).unwrap().restart().await.unwrap();
    }
    for id in 1..=3 {
        b.deployment.cluster.node_mut(id).unwrap().respawn().unwrap();
    }
    let d = &b.deployment;
    d.wait_settled(PATIENCE).await.unwrap();
    let found = remedy::finding(d, "loss_in_backup").await;
    let dry_run = found["remedies"][1]["command"].as_str().unwrap();
    harness::ok(d, dry_run.trim_start_matches("primacy ").trim_end_matches(" --dry-run")).await;
    let orders =
        async || RedisAddress::new(d.primary().await?.address.unwrap()).query_once::<u32>("GET orders").await;
    assert_eq!(eventually("the primary", orders).await, 300);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_passes_over_a_node_without_the_store_and_one_without_a_scratch_server() {
    let b = BackedUp::start().await;
    for words in ["SET orders 100", "FLUSHALL"] {
        b.write(words).await;
    }
    b.edit_node(1, "/store'", "/unmounted'").await;
    b.edit_node(2, "[backup.keys.", "[backup.scratch]\nprogram = 'false'\n[backup.keys.").await;
    b.wait_stored().await;
    let said = harness::ok(&b.deployment, &format!("restore {GROUP} --before FLUSHALL --in-place")).await;
    assert!(said.contains("runs on n3"), "{said}");
}
