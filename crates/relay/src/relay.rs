//! Copies bytes between two sockets.
//!
//! The problem: there are many connections. Most of them are idle, and each must be fast when it is not. The
//! idea: one task for both directions, and one buffer for each thread, filled and emptied within one poll.
//! Only what a slow reader leaves is kept, and nothing more is read until that is gone. ADR 0012 says why
//! splice(2) is not used.

use crate::drain::{Drain, Reads};
use crate::session::UpstreamSession;
use crate::stats::add;
use bytes::{Buf, Bytes};
use futures::FutureExt;
use primacy_runtime::{ReadHalf, Sleep, Socket, Unsent, sleep, timeout};
use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::mem::take;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The most bytes that one read takes, and so the most that is buffered for each direction.
const READ_BYTES_MAX: usize = 64 * 1024;

thread_local! {
    static SCRATCH: RefCell<Box<[u8]>> = RefCell::new(vec![0; READ_BYTES_MAX].into_boxed_slice());
}

/// Relays until both directions have ended, one fails, or the session ends. After the target's end of stream,
/// a client that sends nothing loses its connection after `left_open_max`. Only a relay that ends in order lets the
/// kernel deliver what it still buffers for the target.
///
/// # Errors
/// The first error of either side.
pub(crate) async fn run(
    mut client: Socket,
    mut target: Socket,
    session: Arc<UpstreamSession>,
    left_open_max: Duration,
) -> io::Result<()> {
    let (mut requests, mut replies) = (Direction::default(), Direction::default());
    let counters = session.counters();
    let (sent, received) = (&counters.sent_bytes, &counters.received_bytes);
    let mut left_open = HalfClosedTimer { max: left_open_max, timer: None };
    let (mut stopping, mut drain) = (pin!(session.stopping().fuse()), Drain::default());
    let ended = poll_fn(|cx| {
        // An idle connection must wake when the gate stops.
        let _ = stopping.as_mut().poll(cx);
        let forth = if drain.takes_requests() {
            requests.poll(cx, &mut client, &mut target, &session, sent)?
        } else {
            Poll::Pending
        };
        let back = replies.poll(cx, &mut target, &mut client, &session, received)?;
        let read = Reads { request: take(&mut requests.has_read), reply: take(&mut replies.has_read) };
        match (forth, back) {
            // While replies wait for the client, the target may have more of them.
            _ if drain.is_done(cx, read, session.quiet()) && replies.rest.is_empty() => {
                Poll::Ready(Ok(ExitReason::Drained))
            }
            (Poll::Ready(()), Poll::Ready(())) => Poll::Ready(io::Result::Ok(ExitReason::ByBoth)),
            (Poll::Pending, Poll::Ready(())) => left_open.poll(cx).map(|()| Ok(ExitReason::ByBoth)),
            (_, Poll::Pending) => Poll::Pending,
        }
    })
    .await?;
    match ended {
        ExitReason::ByBoth if session.is_open() => target.set_unsent(Unsent::Delivered),
        ExitReason::ByBoth => Ok(()),
        ExitReason::Drained => {
            drop(target);
            let mut from = client.into_split().0;
            // A pool leaves its connections open.
            timeout(session.quiet().unwrap_or_default(), discard(&mut from)).await.unwrap_or(Ok(()))
        }
    }
}

/// Why the relay ended.
enum ExitReason {
    /// Both sides closed their streams.
    ByBoth,
    /// The gate stops, and the client has its replies.
    Drained,
}

/// How long the client has sent nothing since the target closed its stream.
struct HalfClosedTimer {
    max: Duration,
    timer: Option<Sleep>,
}

impl HalfClosedTimer {
    /// Ready when `max` has passed. Any other event that wakes the relay restarts the timer.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.timer.as_mut().is_some_and(|timer| Pin::new(timer).poll(cx).is_ready()) {
            return Poll::Ready(());
        }
        Pin::new(self.timer.insert(sleep(self.max))).poll(cx)
    }
}

/// Reads what the client still sends. Otherwise the kernel would answer it with a reset, which may overtake the replies.
async fn discard(from: &mut ReadHalf) -> io::Result<()> {
    while poll_fn(|cx| poll_read(cx, from, |_, read| !read.is_empty())).await? {}
    Ok(())
}

/// Reads into this thread's buffer and gives the bytes to `take`; an empty slice at the end of stream.
fn poll_read<T>(
    cx: &mut Context<'_>,
    from: &mut (impl AsyncRead + Unpin),
    take: impl FnOnce(&mut Context<'_>, &[u8]) -> T,
) -> Poll<io::Result<T>> {
    SCRATCH.with_borrow_mut(|scratch| {
        let mut into = ReadBuf::new(scratch);
        ready!(Pin::new(from).poll_read(cx, &mut into))?;
        Poll::Ready(Ok(take(cx, into.filled())))
    })
}

/// One direction of a relay.
#[derive(Default)]
struct Direction {
    /// Bytes that were read and that the other side has not taken yet.
    rest: Bytes,
    /// Whether bytes were read since the relay last reset this.
    has_read: bool,
    at_end: bool,
    done: bool,
}

impl Direction {
    /// Copies available bytes. Ready when the end of stream has been passed on.
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut (impl AsyncRead + Unpin),
        to: &mut (impl AsyncWrite + Unpin),
        session: &UpstreamSession,
        counter: &AtomicU64,
    ) -> Poll<io::Result<()>> {
        while !self.done {
            ready!(self.poll_rest(cx, to, session, counter))?;
            if self.at_end {
                ready!(Pin::new(&mut *to).poll_shutdown(cx))?;
                self.done = true;
                break;
            }
            self.rest = ready!(poll_read(cx, from, |cx, read| {
                self.has_read |= !read.is_empty();
                self.at_end = read.is_empty();
                write_now(cx, read, to, session, counter)
            }))??;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_rest(
        &mut self,
        cx: &mut Context<'_>,
        to: &mut (impl AsyncWrite + Unpin),
        session: &UpstreamSession,
        counter: &AtomicU64,
    ) -> Poll<io::Result<()>> {
        if self.rest.is_empty() {
            return Poll::Ready(Ok(()));
        }
        while !self.rest.is_empty() {
            session.check()?;
            let written = ready!(Pin::new(&mut *to).poll_write(cx, &self.rest))?;
            add(counter, written);
            self.rest.advance(written);
        }
        // An emptied `Bytes` would keep its memory.
        self.rest = Bytes::new();
        Poll::Ready(Ok(()))
    }
}

/// Writes what the socket takes at once and returns a copy of the rest.
fn write_now(
    cx: &mut Context<'_>,
    bytes: &[u8],
    to: &mut (impl AsyncWrite + Unpin),
    session: &UpstreamSession,
    counter: &AtomicU64,
) -> io::Result<Bytes> {
    if bytes.is_empty() {
        return Ok(Bytes::new());
    }
    session.check()?;
    let written = match Pin::new(to).poll_write(cx, bytes) {
        Poll::Ready(written) => written?,
        Poll::Pending => 0,
    };
    add(counter, written);
    Ok(Bytes::copy_from_slice(&bytes[written..]))
}
