//! Standbys that differ from their primary: findings, remedies, refusals, and the choice of the next primary.

use crate::harness::{
    GROUP, at_rest, can_go_to, eventually, let_lead, manual_placement, ok, options, refused, run,
    start_at_rest, wait_other,
};
use crate::redis_gate::{self, connect, gate};
use crate::remedy;
use anyhow::ensure;
use primacy_testbed::{Credentials, Deployment, DeploymentOptions, RedisAddress};
use redis::AsyncTypedCommands;
use serde_json::Value;
use std::io::Write;

const CREATE_ORDERS: &str = "ACL SETUSER orders on >s ~* +@all -@admin";
/// The start of the SHA-256 of that password.
const HASH: &str = "043a718774c572bd";

fn comparing() -> DeploymentOptions {
    DeploymentOptions { group_settings: vec!["users = \"compare\"".to_owned()], ..options() }
}

async fn run_at(d: &Deployment, member: &str, line: &str) {
    d.group.member(member).unwrap().query::<()>(line).await.unwrap();
}

async fn admits_orders(d: &Deployment, member: &str) -> bool {
    let credentials = Some(Credentials { username: "orders".into(), password: "s".into() });
    RedisAddress { address: d.group.member(member).unwrap().address().to_owned(), credentials }
        .connect()
        .await
        .is_ok()
}

async fn restart_with(d: &mut Deployment, member: &str, lines: &[&str]) {
    let server = d.group.member_mut(member).unwrap();
    let mut file =
        std::fs::File::options().append(true).open(server.log().with_file_name("redis.conf")).unwrap();
    writeln!(file, "{}", lines.join("\n")).unwrap();
    server.restart().await.unwrap();
    can_go_to(d, member).await;
}

async fn status_says(d: &Deployment, words: &str) {
    eventually(words, async || {
        let status = d.cli(["status", GROUP, "-o", "json"]).await?.stdout;
        ensure!(status.contains(words), "{status}");
        Ok(())
    })
    .await;
}

/// Without the line breaks of tables.
fn says(text: &str, words: &str) {
    assert!(
        text.split_whitespace().collect::<Vec<_>>().join(" ").contains(words),
        "no {words:?} in:\n{text}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_user_refuses_a_switchover_and_a_drill_but_no_stop_or_evacuation() {
    let d = start_at_rest(comparing()).await;
    run_at(&d, "east-a", CREATE_ORDERS).await;
    let refusal = refused(&d, &format!("switchover {GROUP} --to west-a"), 3).await;
    says(&refusal, "unlike east-a, west-a lacks the user orders");
    says(&refused(&d, &format!("drill {GROUP}"), 3).await, "lacks the user orders");
    says(&ok(&d, "evacuate east --dry-run").await, "lacks the user orders");
    says(&run(&d, &format!("failover {GROUP} --dry-run")).await.stdout, "lacks the user orders");
    let mut shown = ok(&d, &format!("status {GROUP} -o json")).await;

    let accept = format!("switchover {GROUP} --to west-a --allow-differences");
    says(&refusal, &format!("primacy {accept}"));
    says(&ok(&d, &accept).await, "west-a lacks the user orders");
    assert!(!admits_orders(&d, "west-a").await);
    remedy::follow(&d, "user_locked_out").await;
    assert!(admits_orders(&d, "west-a").await && admits_orders(&d, "north-a").await);

    run_at(&d, "north-a", "ACL SETUSER orders resetpass >withdrawn").await;
    status_says(&d, "north-a refuses a password of the user orders").await;
    remedy::follow(&d, "would_lock_out").await;
    assert!(admits_orders(&d, "north-a").await);

    run_at(&d, "north-a", "ACL SETUSER left on >s +ping").await;
    status_says(&d, "north-a has the user left").await;
    // A user that only the standby has must not keep the group from coming back.
    run_at(&d, "east-a", "ACL SETUSER left on >s +ping").await;
    at_rest(&d).await;
    ok(&d, &format!("drill {GROUP}")).await;
    remedy::gone(&d, "user_locked_out").await;
    let prune = remedy::finding(&d, "minor_difference").await["remedies"][1]["command"].clone();
    remedy::run_as_printed(&d, prune.as_str().unwrap()).await.success().unwrap();
    remedy::gone(&d, "minor_difference").await;

    at_rest(&d).await;
    run_at(&d, "west-a", "ACL SETUSER billing on >s +ping").await;
    says(&ok(&d, &format!("switchover {GROUP} --from west-a")).await, "lacks the user billing");
    let settle = remedy::finding(&d, "user_locked_out").await["remedies"][1]["command"].clone();
    remedy::run_as_printed(&d, settle.as_str().unwrap()).await.success().unwrap();
    remedy::gone(&d, "user_locked_out").await;

    shown += &ok(&d, "audit -o json").await;
    says(&shown, "to west-a, with --allow-differences");
    shown.extend(d.cluster.nodes().iter().map(|node| node.process().log_tail(10_000)));
    assert!(!shown.contains(HASH) && !refusal.contains(HASH));
}

#[tokio::test(flavor = "multi_thread")]
async fn lower_settings_of_a_standby_are_findings_whose_lines_end_them() {
    let mut options = options();
    options.member_lines = ["maxmemory 400mb", "maxclients 500", "appendonly yes"].map(str::to_owned).into();
    let mut d = Deployment::start_serving(options).await.unwrap();
    let lower =
        ["databases 4", "maxmemory 300mb", "maxmemory-policy allkeys-lru", "maxclients 400", "appendonly no"];
    restart_with(&mut d, "north-a", &lower).await;
    status_says(&d, "north-a has databases 4 instead of 16").await;
    says(&ok(&d, &format!("switchover {GROUP} --dry-run")).await, "west-a can be promoted");

    let status: Value = serde_json::from_str(&ok(&d, &format!("status {GROUP} -o json")).await).unwrap();
    let findings = status["groups"][0]["assessment"]["findings"].as_array().unwrap().iter();
    let remedies = findings.filter_map(|finding| finding["remedies"][0]["text"].as_str());
    let lines: Vec<&str> =
        remedies.filter_map(|text| text.strip_prefix("append `")?.split('`').next()).collect();
    assert_eq!(lines.len(), lower.len() - 1, "the append-only file has a command: {status}");
    let command = remedy::command(&d, "minor_difference").await;
    let on_host = format!("cd {} && {command}", d.cluster.nodes()[0].dir().display());
    remedy::run_as_printed(&d, &on_host).await.success().unwrap();
    remedy::gone(&d, "minor_difference").await;
    restart_with(&mut d, "north-a", &lines).await;
    let checks = ok(&d, &format!("switchover {GROUP} --dry-run")).await;
    says(&checks, "every user of east-a is admitted by north-a");
    assert!(!checks.contains("warning"), "{checks}");

    // In a paused group the leader repairs no user.
    ok(&d, &format!("pause {GROUP}")).await;
    run_at(&d, "west-a", "ACL SETUSER primacy-repl-north-a resetpass").await;
    status_says(&d, "west-a refuses the user with which north-a replicates").await;
    let command = remedy::command(&d, "would_lock_out").await;
    let on_host = format!("cd {} && {command}", d.cluster.nodes()[0].dir().display());
    remedy::run_as_printed(&d, &on_host).await.success().unwrap();
    remedy::gone(&d, "would_lock_out").await;

    run_at(&d, "west-a", "ACL SETUSER primacy -acl|list").await;
    run_at(&d, "east-a", CREATE_ORDERS).await;
    let checks = ok(&d, &format!("switchover {GROUP} --to west-a --dry-run")).await;
    says(&checks, "unknown: Primacy cannot read all users and rights of west-a");
    assert!(!checks.contains("warning"), "{checks}");
    status_says(&d, &command).await;
    remedy::run_as_printed(&d, &on_host).await.success().unwrap();
    status_says(&d, "west-a lacks the user orders").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_prefers_the_standby_with_the_users_of_the_dead_primary() {
    let d = Deployment::start_serving(manual_placement(comparing())).await.unwrap();
    for member in ["east-a", "west-a"] {
        run_at(&d, member, CREATE_ORDERS).await;
    }
    let_lead(&d, 1).await;
    at_rest(&d).await;
    for follower in [2, 3] {
        let name = "primacy_rule_calls_total{kind=\"comparison\"}";
        let readings = async || crate::security::metric(&d.cluster, follower, name).await;
        let before = readings().await.unwrap();
        // The next reading may have begun before the user was created.
        eventually("a follower to read the primary too", async || {
            ensure!(readings().await? >= before + 2.0);
            Ok(())
        })
        .await;
    }
    d.cluster.node(1).unwrap().kill().unwrap();
    d.group.member("east-a").unwrap().kill().unwrap();
    assert_eq!(wait_other(&d, "east-a").await, "west-a");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_with_local_readers_needs_no_more_maxclients_than_its_primary() {
    let d = redis_gate::deployment(|options| {
        options.member_lines = vec!["maxclients 150".to_owned()];
        options.cluster.gate_lines = vec!["reads = \"session\"".to_owned()];
    })
    .await;
    let (north, mut pool) = (d.group.member("north-a").unwrap(), Vec::new());
    for _ in 0..90 {
        pool.push(connect(gate(&d, 1)).await);
    }
    eventually("each client to read at the standby", async || {
        for mut client in pool.clone() {
            client.get("k").await?;
        }
        ensure!(north.info_field("connected_clients").await?.parse::<usize>()? > pool.len());
        Ok(())
    })
    .await;
    redis_gate::switch_over(&d, 0).await;
    for client in &mut pool {
        client.set("k", 1).await.unwrap();
    }
    assert_eq!(north.info_field("rejected_connections").await.unwrap(), "0");
}
