//! Blocks in `XREAD ... $`, and adds entries through any gate, if possible during a switch.
//!
//! `$` is the end of the stream when the server runs the command, which may be long after it was sent. So the client
//! adds the first entry only after `CLIENT LIST` has shown the reader as blocked.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use tokio::time::{sleep, timeout};

use super::{Application, failure};
use crate::calls::{Outcome, Request};
use crate::clients::connection::Connection;
use crate::history::encode;
use crate::record::{WatchContent, WatchEvent, WatchLine};

const TRIES_MAX: usize = 20;
const LOOK_PAUSE: Duration = Duration::from_millis(20);
/// How long the client waits for a switch.
const BLOCKED_FOR: Duration = Duration::from_millis(800);
const WAKES_WITHIN: Duration = Duration::from_millis(300);
const PAUSE_MS_MAX: u64 = 60;

pub(super) async fn run(client: &mut Application) -> Result<()> {
    let (mut reader, mut writer) =
        (client.connect(client.site).await?, client.connect_anywhere().await?.connection);
    let call = client.begin(&mut reader, Request::StreamRead);
    let (key, name) = (format!("{{b}}feed:{}", client.number), format!("reader-{call}"));
    reader.connection.ask(&["CLIENT", "SETNAME", &name]).await?;
    reader.connection.send(&encode(&["XREAD", "COUNT", "1", "BLOCK", "0", "STREAMS", &key, "$"])).await?;
    wait_until_blocked(&mut writer, &name).await?;
    let blocked = Instant::now();
    while blocked.elapsed() < BLOCKED_FOR && !has_switch_begun(client, blocked) {
        sleep(LOOK_PAUSE).await;
    }
    client.pause(PAUSE_MS_MAX).await;
    for sequence in 1..=TRIES_MAX {
        writer.ask(&["XADD", &key, "MAXLEN", "100", &format!("{call}-{sequence}"), "field", ""]).await?;
        if timeout(WAKES_WITHIN, reader.connection.readable()).await.is_ok() {
            let outcome = match &reader.connection.receive().await?[..] {
                [_, id, _, _] => {
                    // An entry that was refused, or lost in a failover, is not in the stream.
                    let earlier =
                        writer.ask(&["XRANGE", &key, &format!("{call}-0"), &format!("({id}")]).await?;
                    Outcome::Woken { missed: earlier.len() / 3 }
                }
                words => failure(words),
            };
            client.end(call, outcome);
            break;
        }
    }
    Ok(())
}

async fn wait_until_blocked(connection: &mut Connection, name: &str) -> Result<()> {
    let field = format!(" name={name} ");
    for _ in 0..TRIES_MAX {
        sleep(LOOK_PAUSE).await;
        let clients = connection.ask(&["CLIENT", "LIST"]).await?.concat();
        if clients
            .lines()
            .any(|line| [&field, " flags=b ", " cmd=xread "].iter().all(|part| line.contains(part)))
        {
            return Ok(());
        }
    }
    bail!("{name} is not blocked at the primary")
}

fn has_switch_begun(client: &Application, since: Instant) -> bool {
    let begins = |line: &WatchLine| match &line.seen {
        WatchContent::Batch { events, .. } => {
            events.iter().any(|event| matches!(event, WatchEvent::Started { .. }))
        }
        WatchContent::Progress | WatchContent::Compacted => false,
    };
    client.record.recorded().watched.iter().rev().take_while(|line| line.at > since).any(begins)
}
