//! Drills, and what the record and the webhooks say about a group.

use super::{items, json, report_when};
use crate::harness::{self, PATIENCE, eventually, start_with_placed_leader};
use crate::remedy;
use anyhow::ensure;
use primacy_testbed::{Deployment, Workdir, ports, wait_for};
use ring::hmac;
use serde_json::Value;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

/// Schedules drills in a window that has just ended, until one was due in it.
async fn miss_a_drill(d: &Deployment) {
    let file = d.cluster.dir().join("drills.toml");
    eventually("a drill to be overdue", async || {
        let [from, to] = [60, 0].map(|ago| {
            humantime::format_rfc3339(SystemTime::now() - Duration::from_secs(ago)).to_string()[11..19]
                .to_owned()
        });
        let plan = format!("groups = ['*']\nevery = '30d'\nnotice = '1s'\nwindow = 'daily {from}-{to} UTC'");
        std::fs::write(&file, format!("[[drill]]\n{plan}\n"))?;
        d.cli(["apply", "-f", file.to_str().unwrap()]).await?.success()?;
        let status = d.cli(["status", "features"]).await?.stdout;
        ensure!(status.contains("A drill is overdue"), "{status}");
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_goes_away_and_back_by_hand_and_by_schedule_and_changes_nothing_beside_a_broken_standby() {
    let mut options = harness::options();
    options.group_settings = vec!["rto = \"20s\"".to_owned()];
    let mut d = start_with_placed_leader(options).await;
    let (cli, load) = (d.cluster.cli(), harness::load(&d));
    miss_a_drill(&d).await;
    eventually("a rehearsal to pass", || json(&cli, "drill features --rehearse")).await;
    assert_eq!(harness::transitions(&d, 1).await.len(), 1);
    let command = remedy::command(&d, "drill_overdue").await;
    let drill = remedy::run_as_printed(&d, &command).await.success().unwrap().stdout;
    remedy::gone(&d, "drill_overdue").await;
    assert!(
        drill.contains("2 of 2 steps done") && drill.matches("answers a read and a write").count() == 2,
        "{drill}"
    );
    let home = d.wait_primary("east-a", PATIENCE).await.unwrap();

    d.group.member("west-a").unwrap().kill().unwrap();
    eventually("a rehearsal to fail", async || {
        json(&cli, "drill features --rehearse").await.err().ok_or(anyhow::anyhow!("it passes"))
    })
    .await;
    assert!(harness::refused(&d, "drill features", 3).await.contains("west-a"));
    assert_eq!(d.primary().await.unwrap().epoch, home.epoch);

    d.group.member_mut("west-a").unwrap().restart().await.unwrap();
    harness::at_rest(&d).await;
    eventually("a rehearsal to pass", || json(&cli, "drill features --rehearse")).await;
    harness::ok(&d, "drill features").await;
    let file = d.groups_toml().unwrap();
    let groups = std::fs::read_to_string(&file).unwrap();
    std::fs::write(
        &file,
        format!("{groups}\n[[drill]]\ngroups = [\"feat*\"]\nevery = \"4s\"\nnotice = \"4s\"\n"),
    )
    .unwrap();
    assert!(
        harness::ok(&d, &format!("apply -f {}", file.display())).await.contains("scheduled: drills of feat*")
    );
    report_when(&cli, "the notice", |report| report["groups"][0]["outlook"]["drill_planned_at"].is_string())
        .await;
    let report =
        report_when(&cli, "a scheduled drill", |report| report["runs"][3]["ended_at"].is_string()).await;
    std::fs::write(&file, format!("drill = []\n{groups}")).unwrap();
    assert!(harness::ok(&d, &format!("apply -f {}", file.display())).await.contains("removed: drills"));
    let verdicts: Vec<_> = items(&report["runs"])[..4]
        .iter()
        .map(|run| (run["passed"] == true, run["requested_by"] == "schedule"))
        .collect();
    assert_eq!(verdicts, [(true, false), (false, false), (true, false), (true, true)]);
    assert_eq!(report["groups"][0]["availability"]["failures"], 0, "{report}");
    report_when(&cli, "the last drill to end", |report| {
        items(&report["runs"]).iter().all(|run| run["ended_at"].is_string())
    })
    .await;
    harness::reckon(&d, load, 0).await;
}

/// Takes the alerts of requests with the right signature.
async fn receive(address: String, alerts: Arc<Mutex<Vec<Value>>>) {
    let take = async move |headers: axum::http::HeaderMap, body: String| {
        let (time, signature) =
            headers["primacy-signature"].to_str().unwrap()[2..].split_once(",v1=").unwrap();
        let signature: Vec<u8> =
            (0..32).map(|n| u8::from_str_radix(&signature[2 * n..2 * n + 2], 16).unwrap()).collect();
        hmac::verify(
            &hmac::Key::new(hmac::HMAC_SHA256, b"sesame"),
            format!("{time}.{body}").as_bytes(),
            &signature,
        )
        .unwrap();
        let body: Value = serde_json::from_str(&body).unwrap();
        alerts.lock().unwrap().extend(items(body.get("alerts").unwrap_or(&body)).iter().cloned());
    };
    let listener = tokio::net::TcpListener::bind(address).await.unwrap();
    axum::serve(listener, axum::Router::new().fallback(take)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn journey_the_record_and_the_alerts_of_a_failover_outlast_the_loss_of_all_nodes() {
    let (dir, receiver, mut options) =
        (Workdir::create().unwrap(), format!("127.0.0.1:{}", ports::free().unwrap()), harness::options());
    std::fs::write(dir.path().join("secret"), "sesame").unwrap();
    let webhook = |format| {
        format!(
            "[[webhook]]\nname = \"{format}\"\nformat = \"{format}\"\nurl = \"http://{receiver}/a\"\nheartbeat = \"1s\"\nsecret_file = \"{}/secret\"\n",
            dir.path().display()
        )
    };
    options.cluster.node_toml = webhook("json") + &webhook("alertmanager");
    options.group_settings = vec!["rto = \"3s\"\nrpo = \"0 bytes\"".to_owned()];
    let mut d = Deployment::start_serving(options).await.unwrap();
    let cli = d.cluster.cli();
    report_when(&cli, "the record to begin", |report| report["groups"][0]["availability"]["ratio"] == 1.0)
        .await;
    // A new group has no forecast for a frozen primary before its fence is in force.
    eventually("both remedies", async || {
        let problems = json(&cli, "status").await?["groups"][0]["outlook"]["problems"].to_string();
        ensure!(problems.contains("Set may_kill = true") && problems.contains("set entrance"), "{problems}");
        Ok(())
    })
    .await;

    harness::at_rest(&d).await;
    harness::loss_is_known(&d).await;
    d.group.member("east-a").unwrap().kill().unwrap();
    let before =
        report_when(&cli, "the failover", |report| report["groups"][0]["incidents"][0].is_object()).await;
    harness::ok(&d, "cluster snapshot").await;
    d.cluster.nodes().iter().try_for_each(primacy_testbed::Node::kill).unwrap();
    (1..=3).try_for_each(|id| d.cluster.node_mut(id)?.respawn()).unwrap();
    let after = report_when(&cli, "the unwatched time", |report| {
        report["groups"][0]["availability"]["unknown_ms"].as_f64() > Some(0.0)
    })
    .await;
    let group = &after["groups"][0];
    assert_eq!(group["incidents"][0]["recovery_ms"], before["groups"][0]["incidents"][0]["recovery_ms"]);
    // Without its witness and with one standby, the primary also refuses writes until the nodes are back.
    let failovers = items(&group["outages"]).iter().filter(|outage| !items(&outage["epochs"]).is_empty());
    assert_eq!(
        (failovers.count(), &group["incidents"][0]["transition"]["cause"]),
        (1, &"death".into()),
        "{after}"
    );
    assert!(harness::ok(&d, "report --price-memory 4").await.contains("SHARE 78"));
    assert!(harness::ok(&d, "report -o html").await.contains("<svg"));

    let alerts = Arc::new(Mutex::new(vec![]));
    let mut receiving = tokio::task::JoinSet::new();
    receiving.spawn(receive(receiver, alerts.clone()));
    wait_for("the alerts", 2 * PATIENCE, async || {
        let alerts = alerts.lock().unwrap();
        let has = |name: &str| {
            alerts.iter().any(|a| a["name"] == name)
                && alerts.iter().any(|a| a["labels"]["alertname"] == format!("primacy_{name}"))
        };
        ensure!(["failover", "unwatched", "heartbeat"].into_iter().all(has), "{alerts:?}");
        Ok(())
    })
    .await
    .unwrap();
}
