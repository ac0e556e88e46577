//! A node as a service: it reloads, drains, applies its groups_file, and rejoins after the loss of its data.

mod alone;
mod drain;
mod groups_file;
mod limits;
mod refound;
mod rejoin;
mod reload;
mod restart;
mod tls_change;

use crate::harness::{self, GROUP, PATIENCE, eventually, with_gates};
use anyhow::ensure;
use primacy_testbed::{Deployment, Node, Signal};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

fn edit(node: &Node, change: impl FnOnce(String) -> String) {
    let file = node.dir().join("node.toml");
    std::fs::write(&file, change(std::fs::read_to_string(&file).unwrap())).unwrap();
}

fn reload(node: &Node, change: impl FnOnce(String) -> String) {
    edit(node, change);
    node.process().signal(Signal::SIGHUP).unwrap();
}

/// Sends an inline command, and returns the reply. That is empty if the connection ends.
async fn ask(connection: &mut TcpStream, command: &str) -> anyhow::Result<String> {
    connection.write_all(format!("{command}\r\n").as_bytes()).await?;
    let mut reply = [0; 256];
    let read = tokio::time::timeout(Duration::from_secs(10), connection.read(&mut reply)).await??;
    Ok(String::from_utf8_lossy(&reply[..read]).into_owned())
}

/// A connection on which a write has passed.
async fn writer(gate: &str) -> TcpStream {
    eventually("a write through the gate", async || {
        let mut connection = TcpStream::connect(gate).await?;
        let reply = ask(&mut connection, "SET k v").await?;
        ensure!(reply == "+OK\r\n", "{reply:?}");
        Ok(connection)
    })
    .await
}

/// Waits until the status has these words, or no longer has them.
async fn status_says(d: &Deployment, words: &str, is_wanted: bool) -> String {
    eventually(words, async || {
        let status = d.cli(["status", "-o", "json"]).await?.success()?.stdout;
        ensure!(status.contains(words) == is_wanted, "{status}");
        Ok(status)
    })
    .await
}
