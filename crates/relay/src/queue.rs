//! The held replies of one connection.
//!
//! The problem: the connection's task reads replies and the gate's task releases them, and one release must
//! not wake a thousand connections. The idea: a queue under a lock. The connection's task reads into it, and
//! the gate's task writes from it straight to the client. It wakes the connection's task only when that has
//! something to do: a slow client to serve, an end of stream to pass on, or room to read again.

use crate::held_replies::HeldReplies;
use crate::relay::poll_read;
use crate::scanner::Scanner;
use crate::session::{Stage, UpstreamSession};
use crate::stats::add;
use bytes::{Buf, BytesMut};
use parking_lot::{Mutex, MutexGuard};
use primacy_runtime::WriteHalf;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use tokio::io::AsyncRead;

/// The part of a connection that the gate's task sees.
pub(crate) struct Queue {
    content: Mutex<QueueState>,
}

#[derive(Default)]
struct QueueState {
    /// `None` once nothing more is sent to the client.
    to: Option<WriteHalf>,
    bytes: BytesMut,
    /// How many bytes at the front of `bytes` are released.
    released: usize,
    /// The bytes behind the released ones, in order.
    parts: VecDeque<Chunk>,
    /// The last generation in which this queue was registered.
    enlisted: Option<u64>,
    /// The error that ended writing to the client.
    broken: Option<io::Error>,
    /// The waker of the connection's task, and whether that task waits for the gate's task.
    waker: Option<Waker>,
    parked: bool,
}

/// Bytes that were read in one generation.
struct Chunk {
    generation: u64,
    bytes: usize,
    /// Where in these bytes the first refusal begins.
    refusal: Option<usize>,
}

impl Queue {
    /// Releases what was read up to `generation`, and writes as much as the client takes at once.
    pub(crate) fn release(&self, generation: u64, hold: &HeldReplies, session: &UpstreamSession) {
        let mut content = self.content();
        while let Some(part) = content.parts.pop_front_if(|part| part.generation <= generation) {
            content.released += part.bytes;
        }
        content.write(hold, session);
        if (content.parked || content.released > 0 || content.broken.is_some())
            && let Some(waker) = content.waker.clone()
        {
            drop(content);
            waker.wake();
        }
    }

    fn content(&self) -> MutexGuard<'_, QueueState> {
        self.content.lock()
    }
}

impl QueueState {
    /// Registers the task of `cx` as the one that this queue wakes.
    fn follow(&mut self, cx: &Context<'_>) {
        if !self.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            self.waker = Some(cx.waker().clone());
        }
        self.parked = false;
    }

    /// Releases everything that is held.
    fn release_all(&mut self) {
        self.released = self.bytes.len();
        self.parts.clear();
    }

    /// Where in `bytes` the first held refusal begins.
    fn first_refusal(&self) -> Option<usize> {
        let mut start = self.released;
        self.parts.iter().find_map(|part| {
            let found = part.refusal.map(|at| start + at);
            start += part.bytes;
            found
        })
    }

    /// Drops the held bytes from `at` on. Returns how many.
    fn truncate(&mut self, at: usize) -> usize {
        let dropped = self.bytes.len() - at;
        let mut left = dropped;
        while left > 0
            && let Some(last) = self.parts.back_mut()
        {
            let of_last = last.bytes.min(left);
            last.bytes -= of_last;
            last.refusal = last.refusal.filter(|at| *at < last.bytes);
            left -= of_last;
            if last.bytes == 0 {
                self.parts.pop_back();
            }
        }
        self.bytes.truncate(at);
        dropped
    }

    /// Writes released bytes until the client takes no more. Checks the session before each write.
    fn write(&mut self, hold: &HeldReplies, session: &UpstreamSession) {
        while self.released > 0
            && self.broken.is_none()
            && let Some(to) = &mut self.to
        {
            debug_assert!(self.released <= self.bytes.len(), "more bytes are released than were read");
            let outcome = session.check().and_then(|()| to.try_write(&self.bytes[..self.released]));
            match outcome {
                Ok(written) => {
                    self.bytes.advance(written);
                    self.released -= written;
                    add(&session.counters().received_bytes, written);
                    hold.forget(written);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => self.broken = Some(error),
            }
        }
        if self.bytes.is_empty() {
            // Idle connections keep no buffer.
            self.bytes = BytesMut::new();
        }
    }
}

/// The end of the queue that the connection's task owns. Dropping it drops the held replies.
pub(crate) struct Replies {
    queue: Arc<Queue>,
    hold: Arc<HeldReplies>,
    session: Arc<UpstreamSession>,
    scanner: Scanner,
    /// How the stream from the target ended: `Ok` when the target closed it.
    target_end: Option<io::Result<()>>,
    /// Whether the held replies were searched for refusals of a target that is being replaced.
    searched: bool,
    /// Whether bytes were read since the relay last reset this.
    pub(crate) has_read: bool,
}

impl Replies {
    pub(crate) fn new(to: WriteHalf, hold: Arc<HeldReplies>, session: Arc<UpstreamSession>) -> Self {
        let content = QueueState { to: Some(to), ..QueueState::default() };
        let queue = Arc::new(Queue { content: Mutex::new(content) });
        Self {
            queue,
            hold,
            scanner: session.scanner(),
            session,
            target_end: None,
            searched: false,
            has_read: false,
        }
    }

    /// Reads available bytes into the queue while there is room. Ready when the target's end of stream has
    /// been passed on, which does not happen while the target is being replaced.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut (impl AsyncRead + Unpin),
        stage: Stage,
    ) -> Poll<io::Result<()>> {
        match stage {
            Stage::Draining if !self.searched => self.drop_refusals(),
            Stage::Finishing => self.queue.content().release_all(),
            Stage::Serving => self.searched = false,
            Stage::Draining | Stage::Closing => {}
        }
        loop {
            let room = ready!(self.poll_room(cx, stage))?;
            if room == 0 {
                return Poll::Ready(Ok(()));
            }
            let read = ready!(poll_read(cx, from, room, |_, read| self.take_in(read, stage)));
            match read {
                Ok(ReadOutcome::Some) => {}
                Ok(ReadOutcome::End) => self.target_end = Some(Ok(())),
                // Replies that were read before may still become durable.
                Err(error) => self.target_end = Some(Err(error)),
            }
        }
    }

    /// Whether no reply is held. Otherwise the task is woken when replies are released.
    pub(crate) fn is_empty(&self) -> bool {
        let mut content = self.queue.content();
        content.parked |= !content.bytes.is_empty();
        content.bytes.is_empty()
    }

    fn take_in(&mut self, read: &[u8], stage: Stage) -> ReadOutcome {
        if read.is_empty() {
            return ReadOutcome::End;
        }
        self.has_read = true;
        let found = self.scanner.scan(read);
        let end = found.refusal.filter(|_| stage == Stage::Draining).into_iter().chain(found.redirect).min();
        let said = &read[..end.unwrap_or(read.len())];
        if !said.is_empty() {
            self.append(said, found.refusal.filter(|at| *at < said.len()), stage);
        }
        if end.is_some() { ReadOutcome::End } else { ReadOutcome::Some }
    }

    fn append(&self, said: &[u8], refusal: Option<usize>, stage: Stage) {
        let mut content = self.queue.content();
        content.bytes.extend_from_slice(said);
        self.hold.remember(said.len());
        if stage == Stage::Finishing || (content.parts.is_empty() && self.hold.protocol().needs_none(said)) {
            content.release_all();
            content.write(&self.hold, &self.session);
            return;
        }
        // Registered after the read: the barrier of this generation is sent after the generation ends, so it
        // covers this read.
        let generation = self.hold.enlist(&self.queue, content.enlisted);
        content.enlisted = Some(generation);
        match content.parts.back_mut() {
            Some(part) if part.generation == generation => {
                part.refusal = part.refusal.or(refusal.map(|at| part.bytes + at));
                part.bytes += said.len();
            }
            _ => content.parts.push_back(Chunk { generation, bytes: said.len(), refusal }),
        }
    }

    /// Drops the refusals of a target that is being replaced, and what follows them. The client asks the next
    /// target.
    fn drop_refusals(&mut self) {
        self.searched = true;
        let mut content = self.queue.content();
        if let Some(at) = content.first_refusal() {
            self.hold.forget(content.truncate(at));
            self.target_end = Some(Ok(()));
        }
    }

    /// Passes on the held replies that may still become durable, when nothing more is read. Then closes the
    /// stream to the client.
    pub(crate) fn poll_rest(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let mut content = self.queue.content();
            content.follow(cx);
            content.write(&self.hold, &self.session);
            if let Some(error) = content.broken.take() {
                return Poll::Ready(Err(error));
            }
            let awaited = content.parts.front().is_some_and(|part| self.hold.awaits(part.generation));
            match &content.to {
                Some(to) if content.released > 0 => ready!(to.poll_write_ready(cx))?,
                Some(_) if awaited => {
                    content.parked = true;
                    return Poll::Pending;
                }
                Some(_) | None => {
                    content.to = None;
                    return Poll::Ready(Ok(()));
                }
            }
        }
    }

    /// Writes to a slow client first, then returns how many bytes may be read; 0 when the end of stream has
    /// been passed on.
    fn poll_room(&mut self, cx: &mut Context<'_>, stage: Stage) -> Poll<io::Result<usize>> {
        let mut content = self.queue.content();
        content.follow(cx);
        while content.released > 0
            && content.broken.is_none()
            && let Some(to) = &content.to
        {
            ready!(to.poll_write_ready(cx))?;
            content.write(&self.hold, &self.session);
        }
        if let Some(error) = content.broken.take() {
            return Poll::Ready(Err(error));
        }
        if self.target_end.is_some() {
            if content.bytes.is_empty() && stage != Stage::Draining {
                // Dropping this half closes the stream to the client.
                content.to = None;
                return Poll::Ready(self.target_end.replace(Ok(())).unwrap_or(Ok(())).map(|()| 0));
            }
        } else {
            let room = self.hold.room(content.bytes.len());
            if room > 0 {
                return Poll::Ready(Ok(room));
            }
        }
        content.parked = true;
        Poll::Pending
    }
}

/// The result of a read.
enum ReadOutcome {
    Some,
    End,
}

impl Drop for Replies {
    fn drop(&mut self) {
        let left = std::mem::take(&mut *self.queue.content());
        self.hold.forget(left.bytes.len());
        if let Some(to) = left.to {
            // Dropping the read half closes the socket. A shutdown here would be a second system call for
            // each of thousands of connections.
            to.forget();
        }
    }
}
