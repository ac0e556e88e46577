//! Groups return to their homes by themselves.

use crate::harness::{
    self, BINARY, GROUP, PATIENCE, eventually, last_transition, load, lost_bytes, ok, reckon, writes_go_on,
};
use anyhow::ensure;
use primacy_testbed::Deployment;
use serde_json::Value;
use std::time::{Duration, Instant};

/// Waits until the group is away from east-a, and stays away for that reason.
async fn waits_because(d: &Deployment, why: &str) {
    eventually(why, async || {
        let away = &d.status().await?["away"];
        ensure!(
            away["home"] == "east-a" && away["waits_because"].as_str().is_some_and(|said| said.contains(why)),
            "{away}"
        );
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_returns_to_its_home_when_that_has_been_healthy_for_long_enough() {
    let mut options = harness::options();
    options.group_settings.push("failback = \"3s\"".to_owned());
    let mut d = Deployment::start_serving(options).await.unwrap();
    let load = load(&d);
    writes_go_on(&load, 200).await;
    harness::loss_is_known(&d).await;
    assert!(!ok(&d, "status").await.contains("away"));

    d.group.member("east-a").unwrap().kill().unwrap();
    harness::wait_other(&d, "east-a").await;
    let failover = last_transition(&d, 2).await;
    waits_because(&d, "east-a ").await;
    let table = ok(&d, "status").await;
    assert!(table.contains("away from east-a; cannot return yet: east-a "), "{table}");

    ok(&d, &format!("pause {GROUP}")).await;
    waits_because(&d, "paused").await;
    ok(&d, &format!("resume {GROUP}")).await;
    let restarted = Instant::now();
    d.group.member_mut("east-a").unwrap().restart().await.unwrap();
    d.wait_primary("east-a", 2 * PATIENCE).await.unwrap();
    assert!(restarted.elapsed() >= Duration::from_secs(3));

    writes_go_on(&load, 200).await;
    let t = last_transition(&d, 3).await;
    assert!(t["cause"] == "failback" && t["planned"] == true && t["requested_by"].is_null(), "{t}");
    assert!(t["reason"].as_str().unwrap().starts_with("automatic failback") && lost_bytes(&t) == 0, "{t}");
    assert!(!ok(&d, "audit").await.contains("failback"), "no user has requested it");
    reckon(&d, load, lost_bytes(&failover)).await;

    let file = d.groups_toml().unwrap();
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace("\"3s\"", "\"off\"")).unwrap();
    let said = ok(&d, &format!("apply -f {}", file.display())).await;
    assert!(said.contains("failback: 3s -> off"), "{said}");
}

#[tokio::test]
async fn alone_the_demo_of_active_sites_keeps_its_promises_at_a_distance() {
    let mut demo = tokio::process::Command::new(BINARY);
    let demo = demo.args(["demo", "--active-active", "-o", "json"]).kill_on_drop(true).output();
    let output = tokio::time::timeout(Duration::from_mins(4), demo).await.unwrap().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let row = |phase: &str, site: &str| {
        report["sites"]
            .as_array()
            .unwrap()
            .iter()
            .find(|row| row["phase"] == phase && row["site"] == site)
            .unwrap()
    };
    for (phase, site) in
        ["at home", "home again"].into_iter().flat_map(|p| ["east", "north", "west"].map(|s| (p, s)))
    {
        let row = row(phase, site);
        assert_eq!(row["writer_of"], serde_json::json!([format!("users-{site}")]));
        let [own, other] = ["own_write_ms", "other_write_ms"].map(|key| row[key].as_f64().unwrap());
        assert!(other >= 40.0 && other - own < 70.0, "one round trip of 40 ms: {row}");
    }
    let cut_off = row("cut off", "east");
    assert!(cut_off["writer_of"] == serde_json::json!([]) && cut_off["own_write_ms"].is_null(), "{cut_off}");
    assert!(report["groups"][0]["reported"].is_object(), "{report}");
}
