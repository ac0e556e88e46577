//! Waits until the candidate has received the sharded messages of a fenced primary.
//!
//! The problem: these messages take the bus, which may be slower than the replication stream. A subscriber that has moved
//! would get a late one for the second time. The idea: a link of the bus keeps its order. So the primary publishes a
//! last message, on a channel to which only this node subscribes.

use super::gossip;
use crate::actions::settings::{Answers, Commands};
use crate::actions::{Attempt, Fault, fence};
use crate::link::{greet, open_unwatched};
use crate::{Link, info, reply};
use primacy_core::Slots;
use primacy_runtime::{Stream, timeout, wall};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};

const NAME: &str = "primacy-bus";
/// A server drops the message while it has no link.
const REPEAT_AFTER: Duration = Duration::from_millis(250);

type Subscription = Lines<BufReader<Box<dyn Stream>>>;

pub(super) async fn drain(attempt: &Attempt<'_>, found: &Answers, candidate: &Link) -> Result<(), Fault> {
    let stats = reply::text(found.raw("INFO stats")).unwrap_or_default();
    let slots = gossip::topology(found)?.myself.slots;
    if info::field(stats, "pubsubshard_channels") == Some("0") || slots.is_empty() {
        return Ok(());
    }
    let channel = channel_in(&slots);
    let passing = async {
        let mut subscription = subscribe(attempt, candidate, &channel).await?;
        loop {
            // The server serves no other client between these commands.
            let mut commands = Commands::default();
            commands.add(&["CLIENT", "UNPAUSE"]).add(&["SPUBLISH", &channel, ""]);
            fence::pause(attempt, &mut commands);
            attempt.exchange(&commands).await?.all_accepted("")?;
            if let Ok(read) = timeout(REPEAT_AFTER, read_until(&mut subscription, "smessage")).await {
                return read.map_err(|error| failed(&error));
            }
        }
    };
    timeout(attempt.remaining(), passing)
        .await
        .unwrap_or_else(|_| Err(failed(&io::ErrorKind::TimedOut.into())))
}

/// A channel that no earlier attempt has used.
fn channel_in(slots: &Slots) -> String {
    let time = wall().0;
    let mut names = (0..u32::MAX).map(|number| format!("primacy:bus:{time}:{number}"));
    names.find(|name| slots.contains(primacy_resp::slot(name.as_bytes()))).unwrap_or_default()
}

async fn subscribe(attempt: &Attempt<'_>, candidate: &Link, channel: &str) -> Result<Subscription, Fault> {
    let access = candidate.access();
    let mut stream = open_unwatched(candidate.address(), &access, attempt.remaining()).await?;
    greet(&mut *stream, &access, NAME).await?;
    let subscribed = async {
        stream.write_all(&primacy_resp::command(&["SSUBSCRIBE", channel])).await?;
        stream.flush().await?;
        let mut subscription = BufReader::new(stream).lines();
        read_until(&mut subscription, "ssubscribe").await.map(|()| subscription)
    };
    subscribed.await.map_err(|error| failed(&error))
}

async fn read_until(subscription: &mut Subscription, kind: &str) -> io::Result<()> {
    loop {
        let line = subscription.next_line().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        if let Some(refusal) = line.strip_prefix('-') {
            return Err(io::Error::other(refusal));
        }
        if line == kind {
            return Ok(());
        }
    }
}

fn failed(error: &io::Error) -> Fault {
    Fault::permanent(
        format!("the candidate did not get its last sharded message: {error}"),
        "check the cluster bus between the two servers, and switch over again",
    )
}
