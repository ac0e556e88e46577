//! A standby that was away for longer than the backlog reaches gets the stream from the backup.

use super::BackedUp;
use crate::harness::{GROUP, PATIENCE, eventually};
use anyhow::ensure;
use primacy_testbed::RedisAddress;

const MEMBERS: [&str; 3] = ["east-a", "north-a", "west-a"];
/// The leader leaves a backlog alone whose size is no whole number of MiB.
const BACKLOG: &str = "repl-backlog-size 500000";

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_catches_up_across_a_switchover_without_a_full_copy() {
    let b = BackedUp::start_with(|options| options.member_lines.push(BACKLOG.to_owned())).await;
    let d = &b.deployment;
    b.write("SETRANGE bulk 12000000 x").await;
    b.wait("the last base", |backup| backup["proven"] == true).await;
    let primary = d.wait_settled(PATIENCE).await.unwrap().member.unwrap();
    let [away, next] = MEMBERS.into_iter().filter(|name| *name != primary).collect::<Vec<_>>()[..] else {
        panic!("{primary} is no member")
    };
    let server = |name: &str| d.group.member(name).unwrap();
    let write = async |key: &str| {
        for offset in (0..1_000_000).step_by(100_000) {
            b.write(&format!("SETRANGE {key} {offset} {}", "x".repeat(100_000))).await;
        }
    };

    server(away).process().stop().unwrap();
    eventually("the primary to refuse the standby", async || {
        let status: serde_json::Value = d.cli(["status", GROUP, "-o", "json"]).await?.success()?.json()?;
        ensure!(status["groups"][0]["fence"]["replicas"] == serde_json::json!([next]), "{status}");
        Ok(())
    })
    .await;
    write("before").await;
    b.wait_stored().await;
    eventually("the switchover", async || d.cli(["switchover", GROUP, "--to", next]).await?.success()).await;
    write("after").await;
    b.wait_stored().await;
    server(away).process().cont().unwrap();
    d.wait_settled(PATIENCE).await.unwrap();

    eventually("both keys at the standby", async || {
        let values: Vec<String> =
            RedisAddress::new(server(away).address()).query_once("MGET before after").await?;
        ensure!(values == ["x".repeat(1_000_000), "x".repeat(1_000_000)], "they differ");
        Ok(())
    })
    .await;
    let log = std::fs::read_to_string(server(away).process().log()).unwrap();
    assert_eq!(log.matches("Full resync from").count(), 1, "{log}");
}
