//! Subscribers. They never close their connection, because that would hide a subscription that has fallen silent.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::time::sleep;

use super::publisher::CHANNEL;
use super::{Application, Session};
use crate::calls::Subscription;
use crate::history::encode;

/// Each message repeats the pattern that it matches. So a long pattern makes large messages, and adds nothing to the
/// replication stream.
const PATTERN_BYTES: usize = 8 << 10;
/// 12 MiB: more than the gate and its socket keep, and less than the server allows.
const FILLER_MESSAGES: usize = 1_536;
const FILLER_CHANNEL: &str = "filler";
const BUSY_FOR: Duration = Duration::from_secs(8);
/// The slow subscriber reads for at least this long before it is busy again.
const READS_FOR: Duration = Duration::from_secs(5);

pub(super) async fn run(client: &Application) -> Result<()> {
    let (mut session, subscription) = subscribe(client).await?;
    loop {
        receive(client, &mut session, subscription).await?;
    }
}

/// Stops reading after a switchover, so that many messages wait for it in the next ones.
pub(super) async fn run_slowly(client: &Application) -> Result<()> {
    let (mut session, subscription) = subscribe(client).await?;
    let pattern = format!("{FILLER_CHANNEL}{}", "*".repeat(PATTERN_BYTES));
    session.connection.send(&encode(&["PSUBSCRIBE", &pattern])).await?;
    let mut rested = Instant::now();
    loop {
        while client.last_switchover() < Some(rested) {
            receive(client, &mut session, subscription).await?;
        }
        // Without the filler the subscriber is only less far behind.
        drop(publish_filler(client).await);
        sleep(BUSY_FOR).await;
        rested = Instant::now() + READS_FOR;
    }
}

/// Returns the connection, and the index of its subscription in the log.
async fn subscribe(client: &Application) -> Result<(Session, usize)> {
    let mut session = client.connect(client.site).await?;
    let subscribe = client.channel_word("subscribe");
    let reply = session.connection.ask(&[&subscribe, CHANNEL]).await?;
    ensure!(reply == [subscribe.as_str(), CHANNEL, ":1"], "not subscribed: {reply:?}");
    let subscriptions = &mut client.log.lock().subscriptions;
    let (node, confirmed) = (session.node, Instant::now());
    subscriptions.push(Subscription { client: client.number, node, confirmed, messages: Vec::new() });
    Ok((session, subscriptions.len() - 1))
}

async fn receive(client: &Application, session: &mut Session, subscription: usize) -> Result<()> {
    session.connection.readable().await?;
    if let [kind, _, number] = &session.connection.receive().await?[..]
        && *kind == client.channel_word("message")
    {
        // A damaged message shows as a gap.
        client.log.lock().subscriptions[subscription].messages.extend(number.trim_end().parse::<usize>());
    }
    Ok(())
}

async fn publish_filler(client: &Application) -> Result<()> {
    let mut connection = client.connect(client.site).await?.connection;
    connection.send(&encode(&["PUBLISH", FILLER_CHANNEL, ""]).repeat(FILLER_MESSAGES)).await?;
    for _ in 0..FILLER_MESSAGES {
        connection.receive().await?;
    }
    Ok(())
}
