//! Copies bytes between two sockets.
//!
//! The problem: there are many connections. Most of them are idle, and each must be fast when it is not. The
//! idea: one task for both directions, and one buffer for each thread, filled and emptied within one poll.
//! Only what a slow reader leaves is kept, and nothing more is read until that is gone. ADR 0012 says why
//! splice(2) is not used.
//!
//! If replies are held, a replaced or lost target does not end its connections at once: see [`Stage`].

use crate::drain::{Drain, Reads};
use crate::queue::Replies;
use crate::scanner::Scanner;
use crate::session::{Stage, UpstreamSession};
use crate::stats::add;
use bytes::{Buf, Bytes};
use primacy_runtime::{ReadHalf, Sleep, Socket, Unsent, sleep, timeout};
use std::cell::RefCell;
use std::error::Error;
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::mem::take;
use std::pin::Pin;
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
    client: Socket,
    mut target: Socket,
    session: Arc<UpstreamSession>,
    left_open_max: Duration,
) -> io::Result<()> {
    let mut client = ClientSocket::new(client, &session);
    let mut requests = Direction::default();
    let counters = session.counters();
    let (sent, received) = (&counters.sent_bytes, &counters.received_bytes);
    let mut left_open = HalfClosedTimer { max: left_open_max, timer: None };
    let (mut follower, mut drain) = (session.follow(), Drain::default());
    let ended = poll_fn(|cx| {
        let stage = follower.stage(cx);
        let (forth, back) = match &mut client {
            ClientSocket::Plain { stream, replies } => (
                if drain.takes_requests() {
                    requests.poll(cx, stream, &mut target, &session, sent)?
                } else {
                    Poll::Pending
                },
                replies.poll(cx, &mut target, stream, &session, received)?,
            ),
            ClientSocket::Held { .. } if stage == Stage::Closing => {
                return Poll::Ready(Ok(ExitReason::Replaced));
            }
            ClientSocket::Held { from, replies } => {
                let forth = match stage {
                    Stage::Serving if drain.takes_requests() => {
                        requests.poll_held(cx, from, &mut target, &session, sent)?
                    }
                    Stage::Serving | Stage::Draining | Stage::Closing => Poll::Pending,
                    Stage::Finishing => requests.poll_end(cx, &mut target),
                };
                (forth, replies.poll(cx, &mut target, stage)?)
            }
        };
        let read = Reads { request: take(&mut requests.has_read), reply: client.take_has_read() };
        if let Some(hold) = session.hold().filter(|_| read.request) {
            hold.expect_replies();
        }
        match (forth, back) {
            _ if drain.is_done(cx, read, session.quiet()) && client.has_room() => {
                Poll::Ready(Ok(ExitReason::Drained))
            }
            (_, Poll::Ready(())) if stage == Stage::Finishing => Poll::Ready(Ok(ExitReason::Replaced)),
            (Poll::Ready(()), Poll::Ready(())) => Poll::Ready(io::Result::Ok(ExitReason::ByBoth)),
            (Poll::Pending, Poll::Ready(())) => left_open.poll(cx).map(|()| Ok(ExitReason::ByBoth)),
            (_, Poll::Pending) => Poll::Pending,
        }
    })
    .await?;
    match ended {
        ExitReason::ByBoth if session.is_open() => target.set_unsent(Unsent::Delivered)?,
        ExitReason::ByBoth => {}
        ExitReason::Replaced => {
            drop(target);
            client.finish().await?;
        }
        ExitReason::Drained => {
            drop(target);
            client.close(session.quiet().unwrap_or_default()).await?;
        }
    }
    Ok(())
}

/// Why the relay ended.
enum ExitReason {
    /// Both sides closed their streams.
    ByBoth,
    /// The target is no longer the primary.
    Replaced,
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

/// The client's socket. If replies are held, the queue owns its write half.
enum ClientSocket {
    Plain { stream: Socket, replies: Direction },
    Held { from: ReadHalf, replies: Replies },
}

impl ClientSocket {
    fn new(stream: Socket, session: &Arc<UpstreamSession>) -> ClientSocket {
        let Some(hold) = session.hold() else {
            return ClientSocket::Plain {
                stream,
                replies: Direction { scanner: session.scanner(), ..Direction::default() },
            };
        };
        let (from, to) = stream.into_split();
        ClientSocket::Held { from, replies: Replies::new(to, hold.clone(), session.clone()) }
    }

    fn take_has_read(&mut self) -> bool {
        match self {
            ClientSocket::Plain { replies, .. } => take(&mut replies.has_read),
            ClientSocket::Held { replies, .. } => take(&mut replies.has_read),
        }
    }

    /// False while replies wait for the client or for their barrier. The target may have more of them then.
    fn has_room(&self) -> bool {
        match self {
            ClientSocket::Plain { replies, .. } => replies.rest.is_empty(),
            ClientSocket::Held { replies, .. } => replies.is_empty(),
        }
    }

    /// As [`ClientSocket::finish`], but waits for the client at most for `within`: a pool leaves its connections open.
    async fn close(self, within: Duration) -> io::Result<()> {
        let mut from = match self {
            ClientSocket::Plain { stream, .. } => stream.into_split().0,
            ClientSocket::Held { from, mut replies } => {
                poll_fn(|cx| replies.poll_rest(cx)).await.map(|()| from)?
            }
        };
        timeout(within, discard(&mut from)).await.unwrap_or(Ok(()))
    }

    /// Passes on the last replies and takes no further request. What the client still sends is read and
    /// discarded: otherwise the kernel would answer it with a reset, which may overtake the replies.
    async fn finish(self) -> io::Result<()> {
        let ClientSocket::Held { mut from, mut replies } = self else { return Ok(()) };
        poll_fn(|cx| replies.poll_rest(cx)).await?;
        discard(&mut from).await
    }
}

async fn discard(from: &mut ReadHalf) -> io::Result<()> {
    while poll_fn(|cx| poll_read(cx, from, READ_BYTES_MAX, |_, read| !read.is_empty())).await? {}
    Ok(())
}

/// Reads at most `bytes_max` into this thread's buffer and gives the bytes to `take`; an empty slice at the
/// end of stream.
pub(crate) fn poll_read<T>(
    cx: &mut Context<'_>,
    from: &mut (impl AsyncRead + Unpin),
    bytes_max: usize,
    take: impl FnOnce(&mut Context<'_>, &[u8]) -> T,
) -> Poll<io::Result<T>> {
    SCRATCH.with_borrow_mut(|scratch| {
        let mut into = ReadBuf::new(&mut scratch[..bytes_max.min(READ_BYTES_MAX)]);
        ready!(Pin::new(from).poll_read(cx, &mut into))?;
        Poll::Ready(Ok(take(cx, into.filled())))
    })
}

/// An error of the side that is written to, not of the side that is read.
#[derive(Debug)]
struct WriteError(io::Error);

impl fmt::Display for WriteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Error for WriteError {}

fn takes_no_more(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), WriteError(error))
}

/// One direction of a relay.
#[derive(Default)]
struct Direction {
    /// Bytes that were read and that the other side has not taken yet.
    rest: Bytes,
    scanner: Scanner,
    /// Whether bytes were read since the relay last reset this.
    has_read: bool,
    at_end: bool,
    done: bool,
}

impl Direction {
    /// [`Direction::poll`] for a connection whose replies are held. When the target takes no more requests, only
    /// this direction ends: the target may still have answered earlier ones.
    fn poll_held(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut ReadHalf,
        to: &mut (impl AsyncWrite + Unpin),
        session: &UpstreamSession,
        counter: &AtomicU64,
    ) -> Poll<io::Result<()>> {
        let polled = self.poll(cx, from, to, session, counter);
        if let Poll::Ready(Err(error)) = &polled
            && error.get_ref().is_some_and(<dyn std::error::Error + Send + Sync>::is::<WriteError>)
        {
            self.done = true;
            return Poll::Ready(Ok(()));
        }
        polled
    }

    /// Closes the stream to the target, and drops requests that were not passed on yet.
    fn poll_end(&mut self, cx: &mut Context<'_>, to: &mut (impl AsyncWrite + Unpin)) -> Poll<()> {
        if !self.done {
            // Fails only if the target is gone already.
            let _ = ready!(Pin::new(to).poll_shutdown(cx));
            self.done = true;
        }
        Poll::Ready(())
    }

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
                ready!(Pin::new(&mut *to).poll_shutdown(cx)).map_err(takes_no_more)?;
                self.done = true;
                break;
            }
            self.rest = ready!(poll_read(cx, from, READ_BYTES_MAX, |cx, read| {
                self.has_read |= !read.is_empty();
                let redirect = self.scanner.scan(read).redirect;
                self.at_end = read.is_empty() || redirect.is_some();
                write_now(cx, &read[..redirect.unwrap_or(read.len())], to, session, counter)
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
            let written = ready!(Pin::new(&mut *to).poll_write(cx, &self.rest)).map_err(takes_no_more)?;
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
        Poll::Ready(written) => written.map_err(takes_no_more)?,
        Poll::Pending => 0,
    };
    add(counter, written);
    Ok(Bytes::copy_from_slice(&bytes[written..]))
}
