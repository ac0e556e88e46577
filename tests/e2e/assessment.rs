//! `status` says what a client finds, and the commands that it prints end what it has found.

use crate::harness::{
    GROUP, at_rest, deployment, eventually, let_lead, ok, options, place_leader, wait_leader, with_gates,
};
use crate::remedy;
use anyhow::ensure;
use primacy_testbed::Deployment;
use serde_json::Value;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Waits until `status --check` exits with `code` and prints `words`, and returns what it prints.
async fn checked(d: &Deployment, code: i32, words: &str) -> String {
    eventually(&format!("exit code {code} with {words:?}"), async || {
        let output = d.cli(["status", GROUP, "--check"]).await?;
        ensure!(
            output.status == Some(code) && output.stdout.contains(words),
            "{}{}",
            output.stdout,
            output.stderr
        );
        Ok(output.stdout)
    })
    .await
}

async fn status(d: &Deployment) -> Value {
    d.cli(["status", "-o", "json"]).await.unwrap().success().unwrap().json().unwrap()
}

async fn write(gate: &str) -> anyhow::Result<()> {
    let (mut connection, mut reply) = (tokio::net::TcpStream::connect(gate).await?, [0; 3]);
    connection.write_all(b"SET k v\r\n").await?;
    tokio::time::timeout(Duration::from_secs(2), connection.read_exact(&mut reply)).await??;
    ensure!(&reply == b"+OK", "{reply:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn journey_status_agrees_with_a_client_while_the_sites_are_lost_in_turn() {
    let mut d = Deployment::start_serving(with_gates()).await.unwrap();
    let gate = d.cluster.node(2).unwrap().gate(GROUP).unwrap().to_owned();
    place_leader(&d).await;
    checked(&d, 0, "if east is lost: a standby takes over\n").await;

    d.cluster.node(3).unwrap().kill().unwrap();
    let text = checked(&d, 6, "The loss of east or north would end the majority").await;
    assert!(
        text.contains("if east is lost: writes stop") && text.contains("site lost needs an operator"),
        "{text}"
    );

    // All standbys stand in for the lease.
    d.cluster.node(1).unwrap().kill().unwrap();
    let text = checked(&d, 6, "no leader").await;
    assert!(text.contains("serving  2/2") && text.contains("no majority"), "{text}");
    eventually("a write", async || write(&gate).await).await;

    d.group.member("west-a").unwrap().kill().unwrap();
    checked(&d, 7, "blocked  1/2").await;
    eventually("a write to fail", async || write(&gate).await.err().ok_or(anyhow::anyhow!("it passes")))
        .await;
    d.group.member("east-a").unwrap().kill().unwrap();
    // After its restart the survivor may be a copy, so it asks no server.
    for (code, words) in [(7, "\noutage: no writes"), (6, "opens no gate until another node has reached it")]
    {
        let text = format!("\n{}", checked(&d, code, "blocked  0/2").await);
        let (first, _) = text.split_once("\n\n").unwrap();
        assert!(first.contains(words) && first.contains("    primacy cluster refound"), "{text}");
        let status = status(&d).await;
        assert_eq!((&status["leader"], &status["own_view_of"]), (&Value::Null, &2.into()));
        assert!(!status.to_string().contains("\"serving\""), "{status}");
        d.cluster.node_mut(2).unwrap().respawn().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_command_of_status_works_as_printed_and_a_block_keeps_its_begin() {
    let mut d = deployment().await;
    at_rest(&d).await;
    ok(&d, "evacuate west").await;
    remedy::follow(&d, "evacuated").await;
    ok(&d, &format!("pause {GROUP}")).await;
    remedy::follow(&d, "paused").await;

    ok(&d, &format!("pause {GROUP}")).await;
    d.group.member("east-a").unwrap().kill().unwrap();
    remedy::follow(&d, "no_writes").await;
    d.group.member_mut("east-a").unwrap().restart().await.unwrap();
    at_rest(&d).await;
    checked(&d, 0, "serving  2/2").await;

    let mut east = d.group.member("east-a").unwrap().connection().await.unwrap();
    let (_, dir): (String, String) =
        redis::cmd("CONFIG").arg(&["GET", "dir"]).query_async(&mut east).await.unwrap();
    let primary = d.primary().await.unwrap().member.unwrap();
    let standbys = ["east-a", "north-a", "west-a"].into_iter().filter(|member| *member != primary);
    for member in standbys.chain([primary.as_str()]) {
        d.group.member(member).unwrap().kill().unwrap();
    }
    checked(&d, 7, "(no_candidate)").await;
    let before = status(&d).await["groups"][0]["blocked"].clone();
    let_lead(&d, wait_leader(&d, None).await % 3 + 1).await;
    // Without its snapshot the server has nothing of the lineage.
    std::fs::remove_file(format!("{dir}/dump.rdb")).ok();
    d.group.member_mut("east-a").unwrap().restart().await.unwrap();
    let command = remedy::command(&d, "no_writes").await;
    assert_eq!(command, format!("primacy failover {GROUP} --to east-a --allow-data-loss"));
    let after = status(&d).await["groups"][0]["blocked"].clone();
    assert!(after["reason"] != before["reason"] && after["since"] == before["since"], "{before} {after}");
    remedy::follow(&d, "no_writes").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_for_a_token_and_for_the_file_of_a_server_work_as_printed() {
    let mut options = options();
    options.cluster.tls = true;
    let mut d = Deployment::start_serving(options).await.unwrap();
    let mut west = d.group.member("west-a").unwrap().connection().await.unwrap();
    let info: redis::InfoDict = redis::cmd("INFO").query_async(&mut west).await.unwrap();
    let file: String = info.get("config_file").unwrap();
    let is_ours =
        |line: &&str| ["include ", "user ", "master", "min-replicas"].iter().any(|key| line.starts_with(key));
    let before = std::fs::read_to_string(&file).unwrap();
    let bare = before.lines().filter(|line| !is_ours(line)).collect::<Vec<_>>().join("\n") + "\n";
    std::fs::write(&file, &bare).unwrap();

    ok(&d, "access token spare viewer --valid 9d").await;
    remedy::follow(&d, "token_ends").await;

    let lines =
        remedy::run_as_printed(&d, &remedy::command(&d, "wrong_restart").await).await.success().unwrap();
    std::fs::write(&file, bare + &lines.stdout).unwrap();
    d.group.member_mut("west-a").unwrap().restart().await.unwrap();
    remedy::gone(&d, "wrong_restart").await;
    checked(&d, 0, "serving  2/2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_answers_in_time_while_its_leader_and_the_third_node_are_silent() {
    let d = deployment().await;
    place_leader(&d).await;
    for id in [1, 2] {
        d.cluster.node(id).unwrap().freeze().unwrap();
    }
    checked(&d, 6, "no majority").await;
    assert!(ok(&d, "status --timeout 2s").await.contains("as n3 alone sees it"));
}
