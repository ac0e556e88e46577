//! Sends the requests of several callers over one connection, and gives each caller its replies.
//!
//! The problem: a node probes thousands of servers, and each task that a probe passes costs time. The idea: the
//! caller writes its request itself. One task for each connection reads, and writes what the socket did not take.

use super::replies;
use bytes::{Buf, Bytes};
use futures::channel::oneshot;
use parking_lot::Mutex;
use primacy_resp::{Decoder, Limits};
use primacy_runtime::{Stream, Task, spawn};
use redis::Value;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const READ_BYTES: usize = 16 << 10;

/// Commands as they are sent, at least one.
#[derive(Clone, Debug)]
pub(crate) struct PackedCommands {
    bytes: Bytes,
    commands: usize,
}

impl PackedCommands {
    /// Commands of which the server answers only one.
    pub(crate) fn with_one_reply(pipeline: &redis::Pipeline) -> PackedCommands {
        PackedCommands { commands: 1, ..pipeline.into() }
    }

    /// These commands and then `more`, as one request.
    pub(crate) fn followed_by(&self, more: &PackedCommands) -> PackedCommands {
        PackedCommands {
            bytes: [&self.bytes[..], &more.bytes[..]].concat().into(),
            commands: self.commands + more.commands,
        }
    }
}

impl From<&redis::Pipeline> for PackedCommands {
    fn from(pipeline: &redis::Pipeline) -> PackedCommands {
        PackedCommands { bytes: pipeline.get_packed_pipeline().into(), commands: pipeline.len() }
    }
}

/// The replies to a request. It is cancelled if the connection ends first.
pub(crate) type Answer = oneshot::Receiver<Vec<Value>>;

/// Dropping it closes the connection.
pub(super) struct Requests {
    /// `None` once the connection has ended.
    open: Arc<Mutex<Option<Open>>>,
    _reader: Task<()>,
}

struct Open {
    stream: Box<dyn Stream>,
    /// Wakes the reading task. The stream is always polled with it.
    waker: Waker,
    /// Requests of which no byte is written.
    unsent: VecDeque<(PackedCommands, oneshot::Sender<Vec<Value>>)>,
    /// The rest of the request that is being written.
    writing: Bytes,
    is_flushed: bool,
    /// The number of replies to each request that was begun, and its caller.
    waiting: VecDeque<(usize, oneshot::Sender<Vec<Value>>)>,
    /// The replies to the first of them, and the begin of its next reply.
    replies: Vec<Value>,
    decoder: Decoder,
}

impl Requests {
    pub(super) fn over(stream: Box<dyn Stream>) -> Requests {
        let open = Arc::new(Mutex::new(Some(Open {
            stream,
            waker: Waker::noop().clone(),
            unsent: VecDeque::new(),
            writing: Bytes::new(),
            is_flushed: true,
            waiting: VecDeque::new(),
            replies: Vec::new(),
            decoder: Decoder::new(&Limits::REPLIES),
        })));
        let shared = open.clone();
        let reader = spawn(poll_fn(move |cx| {
            let mut slot = shared.lock();
            if slot.as_mut().is_some_and(|open| open.poll(cx).is_pending()) {
                return Poll::Pending;
            }
            *slot = None;
            Poll::Ready(())
        }));
        Requests { open, _reader: reader }
    }

    /// Writes the request now, if the socket has room. Otherwise it is written later, unless its answer is dropped
    /// before.
    pub(super) fn send(&self, request: PackedCommands) -> Answer {
        let (caller, answer) = oneshot::channel();
        let mut slot = self.open.lock();
        if let Some(open) = slot.as_mut() {
            open.unsent.push_back((request, caller));
            let waker = open.waker.clone();
            if matches!(open.write(&mut Context::from_waker(&waker)), Poll::Ready(Err(_))) {
                *slot = None;
            }
        }
        answer
    }

    /// When this returns, the connection is closed and nothing more is written.
    pub(super) fn close(&self) {
        *self.open.lock() = None;
    }
}

impl Drop for Requests {
    fn drop(&mut self) {
        self.close();
    }
}

impl fmt::Debug for Requests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Requests").finish_non_exhaustive()
    }
}

impl Open {
    /// Ready when the connection has ended.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.waker.clone_from(cx.waker());
        if matches!(self.write(cx), Poll::Ready(Err(_))) {
            return Poll::Ready(());
        }
        let mut room = [MaybeUninit::uninit(); READ_BYTES];
        loop {
            let mut buffer = ReadBuf::uninit(&mut room);
            let read = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer));
            if read.is_err() || buffer.filled().is_empty() || self.take_in(buffer.filled()).is_err() {
                return Poll::Ready(());
            }
        }
    }

    fn write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            if !self.writing.is_empty() {
                let written = ready!(self.write_some(self.writing.clone(), cx))?;
                self.writing.advance(written);
            } else if let Some((request, caller)) = self.unsent.pop_front() {
                if caller.is_canceled() {
                    continue;
                }
                let Poll::Ready(written) = self.write_some(request.bytes.clone(), cx)? else {
                    self.unsent.push_front((request, caller));
                    return Poll::Pending;
                };
                self.writing = request.bytes.slice(written..);
                self.waiting.push_back((request.commands, caller));
            } else {
                break;
            }
        }
        if !self.is_flushed {
            ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
            self.is_flushed = true;
        }
        Poll::Ready(Ok(()))
    }

    fn write_some(&mut self, bytes: impl AsRef<[u8]>, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        self.is_flushed = false;
        match ready!(Pin::new(&mut self.stream).poll_write(cx, bytes.as_ref()))? {
            0 => Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            written => Poll::Ready(Ok(written)),
        }
    }

    /// Answers the callers whose replies are complete.
    fn take_in(&mut self, mut arrived: &[u8]) -> Result<(), primacy_resp::Error> {
        while let Some(reply) = replies::next(&mut self.decoder, &mut arrived)? {
            // A server may say why it closes the connection.
            let Some((commands, _)) = self.waiting.front() else { continue };
            self.replies.push(reply);
            if self.replies.len() == *commands
                && let Some((_, caller)) = self.waiting.pop_front()
            {
                // Fails if the caller no longer waits.
                let _ = caller.send(std::mem::take(&mut self.replies));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

    fn connection(room_bytes: usize) -> (Requests, DuplexStream) {
        let (ours, theirs) = tokio::io::duplex(room_bytes);
        (Requests::over(Box::new(ours)), theirs)
    }

    fn request(text: &'static str, commands: usize) -> PackedCommands {
        PackedCommands { bytes: text.into(), commands }
    }

    #[tokio::test]
    async fn each_caller_gets_its_replies_also_after_one_that_gave_up() {
        let (requests, mut server) = connection(3);
        let [first, gone, last] =
            [("a", 2), ("b", 1), ("c", 1)].map(|(text, n)| requests.send(request(text, n)));
        drop(gone);
        server.write_all(b":1\r\n$2\r\nab\r\n:3\r\n:4\r\n").await.unwrap();
        assert_eq!(first.await.unwrap(), [Value::Int(1), Value::BulkString(b"ab".to_vec())]);
        assert_eq!(last.await.unwrap(), [Value::Int(4)]);
    }

    #[tokio::test]
    async fn a_request_that_was_given_up_is_written_whole_or_not_at_all() {
        let (requests, mut server) = connection(2);
        let [begun, unsent, _kept] =
            ["begun ", "unsent ", "kept"].map(|text| requests.send(request(text, 1)));
        drop((begun, unsent));
        let mut received = [0; 10];
        server.read_exact(&mut received).await.unwrap();
        assert_eq!(&received, b"begun kept");
    }

    #[tokio::test]
    async fn nothing_is_written_after_the_close() {
        let (requests, mut server) = connection(2);
        let answer = requests.send(request("promote", 1));
        requests.close();
        let mut received = Vec::new();
        server.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, b"pr");
        assert!(answer.await.is_err() && requests.send(request("x", 1)).await.is_err());
    }

    #[tokio::test]
    async fn bytes_that_are_no_reply_end_the_connection() {
        let (requests, mut server) = connection(64);
        let answer = requests.send(request("a", 1));
        server.write_all(b"HTTP/1.1 400\r\n").await.unwrap();
        assert!(answer.await.is_err());
    }
}
