//! The loop that keeps a witness attached: connect, read the stream and acknowledge until the connection
//! ends, and begin again.

use super::Shared;
use super::attach::{self, Begin};
use super::socket::Socket;
use super::tail::Tail;
use super::wire::Wire;
use crate::link::pace::Writes;
use crate::link::{DialError, Link, Quiet};
use futures::FutureExt;
use futures::future::{FusedFuture, OptionFuture};
use primacy_core::view::LinkEnd;
use primacy_runtime::{Backoff, now, sleep, sleep_until};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::io::AsyncWrite;

/// Makes the witness count as a replica. With offset 0 it never satisfies a client's WAIT.
const ACK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n$1\r\n0\r\n";
const ACK_EVERY: Duration = Duration::from_millis(100);
/// The time between acknowledgements while no client writes. The primary counts a replica for at least a
/// second after one.
const ACK_IDLE_EVERY: Duration = Duration::from_millis(500);
const CONNECT_WITHIN: Duration = Duration::from_secs(1);
const LOOK_WITHIN: Duration = Duration::from_secs(2);
/// The primary answers only when it has finished a copy for other replicas.
const ASK_WITHIN: Duration = Duration::from_secs(20);
const COPY_SILENCE_MAX: Duration = Duration::from_mins(1);
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// The primary forks for each full copy.
const PAUSE_AFTER_COPY: Duration = Duration::from_secs(5);
/// After a stream that lasted this long the next attempt follows at once.
const LASTING: Duration = Duration::from_secs(1);

/// Why the witness has no stream.
struct Off {
    detail: String,
    /// How much longer than usual the next attempt waits.
    wait: Duration,
}

impl From<String> for Off {
    fn from(detail: String) -> Self {
        Off { detail, wait: Duration::ZERO }
    }
}

pub(super) const OVER: &str = "its lease is over";

/// Runs until the time of the witness is over, then closes it.
pub(super) async fn keep_attached(shared: Arc<Shared>, link: Arc<Link>) {
    tokio::select! {
        biased;
        () = over(&shared.socket) => shared.close(OVER),
        () = attach_for_ever(&shared, &link) => {}
    }
}

async fn over(socket: &Socket) {
    loop {
        let until = socket.until();
        if now() >= until {
            return;
        }
        sleep_until(until).await;
    }
}

async fn attach_for_ever(shared: &Shared, link: &Link) {
    let mut failures = 0_u32;
    loop {
        let began = now();
        let outcome = attach_and_stream(shared, link).await;
        shared.socket.hang_up();
        match outcome {
            Ok(end) => {
                shared.ended(end);
                if now().since(began) >= LASTING {
                    failures = 0;
                }
            }
            Err(Off { detail, wait }) => {
                shared.failed(detail);
                if !wait.is_zero() {
                    sleep(wait).await;
                }
            }
        }
        if failures > 0 {
            sleep(Backoff::new(PAUSE_MIN, PAUSE_MAX).pause_after(failures)).await;
        }
        failures = failures.saturating_add(1);
    }
}

async fn attach_and_stream(shared: &Shared, link: &Link) -> Result<LinkEnd, Off> {
    let options = &shared.options;
    let opened = link.open_raw(CONNECT_WITHIN).await.map_err(|e| Off {
        detail: format!("{e}; {}", e.remedy()),
        wait: if e == DialError::Refused { link.redials.refused.take(now()) } else { Duration::ZERO },
    })?;
    if !shared.socket.install(opened) {
        return Err(closed());
    }
    let mut wire = Wire::new(shared.socket.clone(), LOOK_WITHIN);
    let found = attach::look(&mut wire, link, options).await?;
    shared.met(found.run_id());
    found.check(options)?;
    wire.be_patient_for(ASK_WITHIN);
    let held = shared.socket.tail();
    let begin = found.ask(&mut wire, held.as_ref(), options).await?;
    let tail = tail_for(begin.clone(), held, options.tail_max_bytes);
    if matches!(begin, Begin::Copy { .. }) {
        shared.copying();
        wire.be_patient_for(COPY_SILENCE_MAX);
        let copied = attach::discard_copy(&mut wire).await;
        copied
            .map_err(|e| Off { detail: format!("a full copy was cut off: {e}"), wait: PAUSE_AFTER_COPY })?;
    }
    tail.append(tail.end(), &wire.rest()).map_err(|_| closed())?;
    if !shared.socket.pour_into(tail.clone()) {
        return Err(closed());
    }
    Ok(stream_into(shared, link, &tail, found.silence_max()).await)
}

fn closed() -> Off {
    "closed".to_owned().into()
}

/// The tail that takes the stream: the present one if the stream continues at its end, otherwise a new one.
fn tail_for(begin: Begin, held: Option<Tail>, bytes_max: u64) -> Tail {
    let (replid, from) = match begin {
        Begin::Continue { asked, replid, from } => {
            match held.as_ref().filter(|held| held.end() == from && held.replid() == asked) {
                Some(held) if replid == asked => return held.clone(),
                Some(held) => return held.continued_as(replid),
                None => (replid, from),
            }
        }
        Begin::Copy { replid, from } => (replid, from),
    };
    // No stream continues the old tail.
    if let Some(held) = held {
        held.seal();
    }
    Tail::new(replid, from, bytes_max)
}

/// After this time without a byte, nothing more is on its way to this node.
const ARRIVES_WITHIN: Duration = Duration::from_millis(300);
/// The shortest time between two quiet connections.
const QUIET_EVERY: Duration = Duration::from_secs(1);

/// Reads the stream until it ends. A silent primary may be saving its data before it exits, or executing one
/// long command. Only the end of the connection proves that it sent nothing more, so the connection is kept.
/// The stream is given up if the primary answers on its control connection and still sends nothing.
async fn stream_into(shared: &Shared, link: &Link, tail: &Tail, silence_max: Duration) -> LinkEnd {
    let socket = &shared.socket;
    let mut abandoned = OptionFuture::default();
    let mut acks = Acks { socket: socket.clone(), left: ACK };
    let mut tick = sleep(Duration::ZERO);
    let (began, mut writes) = (now(), Writes::default());
    let mut heard = (tail.end(), began);
    let mut quiet = (link.open_quiet(CONNECT_WITHIN), now());
    loop {
        tokio::select! {
            // The acknowledgement first: a primary at full speed always has more to read.
            biased;
            () = &mut tick => {
                acks.send().await;
                socket.look();
                let (end, at) = (tail.end(), now());
                let silent = at.since(heard.1) >= silence_max;
                if end != heard.0 {
                    (heard, abandoned) = ((end, at), OptionFuture::default());
                } else if silent && abandoned.is_terminated() {
                    abandoned = Some(Box::pin(sends_nothing(link, silence_max / 2).fuse())).into();
                }
                if quiet.0.ended().is_some() && at.since(quiet.1) >= QUIET_EVERY {
                    quiet = (link.open_quiet(CONNECT_WITHIN), at);
                }
                shared.attached(tail, silent);
                writes.note(at, end);
                let is_idle = !writes.are_fresh(at) && at.since(began) >= LASTING;
                let every = if is_idle { ACK_IDLE_EVERY } else { ACK_EVERY };
                tick = sleep_until(link.ticks.next(&shared.options.group, at, every));
            }
            Some(()) = &mut abandoned => return LinkEnd::Unanswered,
            read = poll_fn(|cx| socket.poll_fill(cx)) => match read {
                Ok(1..) => {}
                read => {
                    let end = if read.is_ok() { LinkEnd::Eof } else { LinkEnd::Reset };
                    let end = socket.ended().unwrap_or(end);
                    let all_arrived = tail.end() == heard.0 && now().since(heard.1) >= ARRIVES_WITHIN;
                    return if end == LinkEnd::Reset && all_arrived { judged(&quiet.0).await } else { end };
                }
            }
        }
    }
}

/// How a stream ended that was reset after a silence. A process that exits with unread acknowledgements
/// resets the stream, and ends a quiet connection with an EOF at the same moment. Then the primary sent
/// nothing more. A firewall, or a host that lost its power, sends no EOF.
async fn judged(quiet: &Quiet) -> LinkEnd {
    if quiet.ended().is_some_and(|end| end != LinkEnd::Eof) {
        return LinkEnd::Reset;
    }
    let ended = primacy_runtime::timeout(ARRIVES_WITHIN, quiet.wait_end()).await;
    if ended == Ok(LinkEnd::Eof) { LinkEnd::Eof } else { LinkEnd::Reset }
}

/// Waits until the primary answers on its control connection, and then for `patience`.
async fn sends_nothing(link: &Link, patience: Duration) {
    let mut question = redis::pipe();
    question.cmd("PING");
    loop {
        if let Ok(session) = link.session(CONNECT_WITHIN).await
            && session.ask_until(&question, now().after(LOOK_WITHIN)).await.is_ok()
        {
            return sleep(patience).await;
        }
        sleep(PAUSE_MAX).await;
    }
}

/// Sends acknowledgements without waiting: more of them are useless to a primary that does not read.
struct Acks {
    socket: Socket,
    left: &'static [u8],
}

impl Acks {
    async fn send(&mut self) {
        poll_fn(|cx| {
            let mut socket = Pin::new(&mut self.socket);
            // The reader finds out about an error.
            if let Poll::Ready(Ok(n)) = socket.as_mut().poll_write(cx, self.left) {
                self.left = &self.left[n..];
            }
            let _ = socket.poll_flush(cx);
            Poll::Ready(())
        })
        .await;
        if self.left.is_empty() {
            self.left = ACK;
        }
    }
}
