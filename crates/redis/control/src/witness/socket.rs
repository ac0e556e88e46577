//! The witness's connection, which can be closed in one step.
//!
//! The problem: a witness whose lease ended must not send another acknowledgement, and every byte that it
//! received counts. But the task that reads and acknowledges runs on another thread. The idea: one lock
//! protects the connection and the tail that it fills, and is held for one read or one write at a time. After
//! a caller has removed the connection, nothing more is sent, and all bytes that were read are in the tail.
//! Each write checks the clock first, because the timers of a process that was frozen may fire late.
//!
//! Bytes that have reached this node's kernel survive the death of the primary. So they stay there until
//! there are many, a reader waits for them, the next regular look is due, or the connection ends (ADR 0031).

use super::awaited::AwaitedOffsets;
use super::tail::Tail;
use crate::link::{Ending, Raw};
use parking_lot::{Mutex, MutexGuard};
use primacy_core::Moment;
use primacy_core::view::LinkEnd;
use primacy_runtime::{Inbox, Stream, now};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The largest number of reads of arrived bytes when the connection is closed.
const DRAIN_READS_MAX: u32 = 64;

/// The present connection, if there is one, and the tail. Cheap to clone.
#[derive(Clone)]
pub(super) struct Socket(Arc<Mutex<Slot>>);

struct Slot {
    /// Nothing is sent after this moment.
    until: Moment,
    stream: Option<Box<dyn Stream>>,
    /// Gives access to the bytes that this connection has received.
    inbox: Option<Inbox>,
    awaited: AwaitedOffsets,
    /// The last wake-up threshold that the inbox was given.
    wakes_at: u64,
    /// How the last connection ended.
    ending: Arc<Ending>,
    tail: Option<Tail>,
    /// Whether arriving bytes belong to the tail.
    pouring: bool,
    shut: bool,
}

impl Socket {
    /// A socket without a connection. Its connections may send until `until`. The first one continues `tail`
    /// if it can.
    pub(super) fn open_until(until: Moment, tail: Option<Tail>) -> Self {
        Socket(Arc::new(Mutex::new(Slot {
            until,
            stream: None,
            inbox: None,
            awaited: AwaitedOffsets::default(),
            wakes_at: 1,
            ending: Arc::default(),
            tail,
            pouring: false,
            shut: false,
        })))
    }

    /// Extends the time of the socket, if `until` is later. Returns false if its time is over.
    pub(super) fn keep_until(&self, until: Moment) -> bool {
        let mut slot = self.slot();
        let over = slot.is_over();
        if !over {
            slot.until = slot.until.max(until);
        }
        !over
    }

    /// When the socket's time is over.
    pub(super) fn until(&self) -> Moment {
        self.slot().until
    }

    /// Makes `opened` the connection. Returns false if the socket was shut.
    pub(super) fn install(&self, opened: Raw) -> bool {
        let mut slot = self.slot();
        if !slot.shut {
            slot.pouring = false;
            slot.wakes_at = 1;
            slot.ending = opened.ending;
            (slot.stream, slot.inbox) = (Some(opened.stream), opened.inbox);
        }
        !slot.shut
    }

    /// Makes `tail` the present tail: bytes that arrive from now on belong to it. Returns false if the socket
    /// was shut.
    pub(super) fn pour_into(&self, tail: Tail) -> bool {
        let mut slot = self.slot();
        if !slot.shut {
            let socket = Arc::downgrade(&self.0);
            tail.fed_by(move |offset| {
                if let Some(socket) = socket.upgrade() {
                    Socket(socket).want(offset);
                }
            });
            slot.pouring = true;
            slot.tail = Some(tail);
            slot.set_wake_up();
        }
        !slot.shut
    }

    /// The tail of the present history.
    pub(super) fn tail(&self) -> Option<Tail> {
        self.slot().tail.clone()
    }

    /// Reads once into the tail; 0 means the end of the stream.
    pub(super) fn poll_fill(&self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut slot = self.slot();
        let polled = slot.poll_fill(cx);
        slot.set_wake_up();
        polled
    }

    /// Moves arrived bytes into the tail, also if there were too few to wake the reader.
    pub(super) fn look(&self) {
        let mut slot = self.slot();
        slot.take_in();
        slot.set_wake_up();
    }

    /// Fills the tail up to `offset` as soon as the primary has sent that byte.
    fn want(&self, offset: u64) {
        let mut slot = self.slot();
        slot.awaited.add(offset);
        slot.take_in();
        slot.set_wake_up();
    }

    /// How the last connection ended; none while it is open.
    pub(super) fn ended(&self) -> Option<LinkEnd> {
        self.slot().ending.get()
    }

    /// Drops the connection, after moving all arrived bytes into the tail. Another connection may be
    /// installed.
    pub(super) fn hang_up(&self) {
        let mut slot = self.slot();
        slot.drain();
        let gone = (slot.stream.take(), slot.inbox.take());
        drop(slot);
        drop(gone);
    }

    /// Closes the connection for good. When this returns, the connection is closed, nothing more is sent, and
    /// all arrived bytes are in the tail. Returns how the connection had ended, if it had.
    pub(super) fn shut(&self) -> Option<LinkEnd> {
        let mut slot = self.slot();
        slot.shut = true;
        // Before the connection is dropped: otherwise the end that this node causes would look like the
        // primary's.
        slot.drain();
        let ended = slot.ending.get();
        (slot.stream, slot.inbox) = (None, None);
        slot.pouring = false;
        ended
    }

    fn slot(&self) -> MutexGuard<'_, Slot> {
        self.0.lock()
    }
}

impl Slot {
    fn is_over(&self) -> bool {
        self.shut || now() >= self.until
    }

    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        match (&mut self.stream, &self.tail) {
            (Some(stream), Some(tail)) if self.pouring => tail.poll_fill(cx, stream),
            _ => Poll::Ready(Err(gone())),
        }
    }

    /// Reads everything that has arrived.
    fn drain(&mut self) {
        for _ in 0..DRAIN_READS_MAX {
            let more = match self.inbox {
                Some(_) => self.take_in(),
                None => matches!(self.poll_fill(&mut noop_context()), Poll::Ready(Ok(1..))),
            };
            if !more {
                break;
            }
        }
    }

    /// Reads once from the inbox into the tail. The task that reads the stream keeps waiting. Returns whether
    /// there was anything to read.
    fn take_in(&mut self) -> bool {
        let (Some(inbox), Some(tail), true) = (&self.inbox, &self.tail, self.pouring) else { return false };
        match tail.fill(|room| inbox.read(room)) {
            Ok(1..) => return true,
            Ok(0) => self.ending.record(LinkEnd::Eof),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock || tail.sealed() => {}
            // The kernel reports a reset once, and EOF to later reads.
            Err(_) => self.ending.record(LinkEnd::Reset),
        }
        false
    }

    /// Sets how many bytes must arrive before the reader of the stream is woken. Otherwise a primary at full
    /// speed would wake it thousands of times a second.
    fn set_wake_up(&mut self) {
        let (Some(inbox), Some(tail), true) = (&self.inbox, &self.tail, self.pouring) else { return };
        let wake_at = self.awaited.worth_waking(tail.end());
        // This fails on a closed connection, which wakes the reader anyway.
        if wake_at != self.wakes_at && inbox.wake_at(wake_at as usize).is_ok() {
            self.wakes_at = wake_at;
        }
    }
}

/// A context without a task to wake: the caller does not wait for bytes.
fn noop_context() -> Context<'static> {
    Context::from_waker(Waker::noop())
}

fn gone() -> io::Error {
    io::Error::new(io::ErrorKind::NotConnected, "the connection was given up")
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut self.slot().stream {
            Some(stream) => Pin::new(stream).poll_read(cx, buffer),
            None => Poll::Ready(Err(gone())),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut slot = self.slot();
        let over = slot.is_over();
        match &mut slot.stream {
            Some(stream) if !over => Pin::new(stream).poll_write(cx, bytes),
            _ => Poll::Ready(Err(gone())),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.slot().stream {
            Some(stream) => Pin::new(stream).poll_flush(cx),
            None => Poll::Ready(Err(gone())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.slot().stream {
            Some(stream) => Pin::new(stream).poll_shutdown(cx),
            None => Poll::Ready(Err(gone())),
        }
    }
}

#[cfg(test)]
mod tests;
