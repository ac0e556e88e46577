//! Publishes in pipelines.
//!
//! A server runs a small pipeline in one step, so no fence falls into it. Large pipelines cost much CPU time. So the
//! client sends them only when a switchover begins, and on new connections, which need several round trips for each.

use std::time::Duration;

use anyhow::Result;
use rand::RngExt;

use super::{Application, Session, failure, integer};
use crate::calls::{Outcome, Request};
use crate::history::encode;

pub(super) const CHANNEL: &str = "{b}news";
const PIPELINE_MAX: usize = 8;
const PAUSE_MS_MAX: u64 = 120;
const LARGE_PIPELINE: usize = 48;
const LARGE_MESSAGE_BYTES: usize = 1_000;
/// From the command of an operator until its fence, on a busy machine.
const LARGE_FOR: Duration = Duration::from_millis(700);

pub(super) async fn run(client: &mut Application) -> Result<()> {
    let mut session = client.connect(client.site).await?;
    while client.last_switchover().is_none_or(|at| at.elapsed() > LARGE_FOR) {
        let length = client.rng.random_range(1..=PIPELINE_MAX);
        publish(client, &mut session, length, 0).await?;
        client.pause(PAUSE_MS_MAX).await;
    }
    publish(client, &mut session, LARGE_PIPELINE, LARGE_MESSAGE_BYTES).await?;
    client.pause(PAUSE_MS_MAX / 2).await;
    Ok(())
}

/// Each message is its number, with spaces behind it up to `bytes`.
async fn publish(client: &mut Application, session: &mut Session, length: usize, bytes: usize) -> Result<()> {
    let calls: Vec<_> = (0..length).map(|_| client.begin(session, Request::Publish)).collect();
    let publish = client.channel_word("publish");
    let command = |call| encode(&[&publish, CHANNEL, &format!("{call:<bytes$}")]);
    session.connection.send(&calls.iter().map(command).collect::<String>()).await?;
    for call in calls {
        let outcome = match &session.connection.receive().await?[..] {
            [receivers] if integer(receivers).is_some() => Outcome::Published,
            words => failure(words),
        };
        client.end(call, outcome);
    }
    Ok(())
}
