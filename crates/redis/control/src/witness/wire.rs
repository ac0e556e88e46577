//! Reads what a primary sends before the stream begins: lines and counted bytes, with an upper bound for
//! each.

use super::socket::Socket;
use crate::link::replies;
use bytes::{Buf, BytesMut};
use primacy_resp::{self as resp, Decoder, Limits};
use redis::Value;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const LIMITS: Limits = Limits {
    is_lenient: true,
    depth_max: 4,
    items_max: 64,
    line_bytes_max: 4 << 10,
    bulk_bytes_max: 4 << 20,
    ..Limits::REPLIES
};
const READ_BYTES: usize = 64 * 1024;

/// A connection, and the bytes that were read ahead.
pub(super) struct Wire {
    socket: Socket,
    buffer: BytesMut,
    patience: Duration,
}

impl Wire {
    /// Reads fail when no byte arrives for `patience`.
    pub(super) fn new(socket: Socket, patience: Duration) -> Self {
        Wire { socket, buffer: BytesMut::new(), patience }
    }

    pub(super) fn be_patient_for(&mut self, patience: Duration) {
        self.patience = patience;
    }

    pub(super) async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.write_all(bytes).await?;
        self.socket.flush().await
    }

    /// The next line that is not empty, without its end. A server sends empty lines to keep a waiting
    /// replica's connection alive.
    pub(super) async fn line(&mut self) -> io::Result<String> {
        loop {
            if let Some(n) = self.buffer.iter().position(|b| *b == b'\n') {
                let line = self.buffer.split_to(n + 1);
                let text = String::from_utf8_lossy(&line).trim().to_owned();
                if !text.is_empty() {
                    return Ok(text);
                }
            } else if self.buffer.len() > LIMITS.line_bytes_max {
                return Err(garbled("a line without an end"));
            } else {
                self.more().await?;
            }
        }
    }

    /// One reply.
    pub(super) async fn reply(&mut self) -> io::Result<Value> {
        let mut decoder = Decoder::new(&LIMITS);
        loop {
            let mut rest = &self.buffer[..];
            let reply = decoder.value(&mut rest).map_err(|e| garbled(&e.to_string()))?;
            self.buffer.advance(self.buffer.len() - rest.len());
            match reply {
                Some(reply) if has_nil(&reply) => return Err(garbled("nil")),
                Some(reply) => return replies::convert(reply).map_err(|e| garbled(&e.to_string())),
                None => self.more().await?,
            }
        }
    }

    /// Discards `n` bytes.
    pub(super) async fn skip(&mut self, n: u64) -> io::Result<()> {
        let mut left = n;
        loop {
            let here = left.min(self.buffer.len() as u64);
            self.buffer.advance(here as usize);
            left -= here;
            if left == 0 {
                return Ok(());
            }
            self.more().await?;
        }
    }

    /// Discards everything up to the end of `mark`. The peer sends nothing after it until it gets an answer.
    pub(super) async fn skip_past(&mut self, mark: &[u8]) -> io::Result<()> {
        while !self.buffer.ends_with(mark) {
            let keep = self.buffer.len().min(mark.len());
            self.buffer.advance(self.buffer.len() - keep);
            self.more().await?;
        }
        self.buffer.clear();
        Ok(())
    }

    async fn more(&mut self) -> io::Result<()> {
        self.buffer.reserve(READ_BYTES);
        let read = primacy_runtime::timeout(self.patience, self.socket.read_buf(&mut self.buffer)).await;
        match read.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "it answers nothing"))?? {
            0 => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it closed the connection")),
            _ => Ok(()),
        }
    }

    /// The bytes that were read ahead.
    pub(super) fn rest(self) -> BytesMut {
        self.buffer
    }
}

/// No command of a witness is answered with nil.
fn has_nil(reply: &resp::Value) -> bool {
    matches!(reply, resp::Value::Nil | resp::Value::NilArray)
        || matches!(reply, resp::Value::Array(items) if items.iter().any(has_nil))
}

fn garbled(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("no answer of Redis: {what:?}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::link::Raw;
    use primacy_core::Moment;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use std::sync::Arc;

    /// Reads replies from these bytes until the end or the first invalid one.
    fn replies(bytes: &[u8]) -> (Vec<Value>, io::ErrorKind) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let socket = Socket::open_until(Moment(u64::MAX), None);
            let (ours, mut theirs) = tokio::io::duplex(bytes.len().max(1));
            theirs.write_all(bytes).await.unwrap();
            drop(theirs);
            assert!(socket.install(Raw { stream: Box::new(ours), inbox: None, ending: Arc::default() }));
            let mut wire = Wire::new(socket, Duration::from_secs(5));
            let mut replies = Vec::new();
            loop {
                match wire.reply().await {
                    Ok(reply) => replies.push(reply),
                    Err(error) => return (replies, error.kind()),
                }
            }
        })
    }

    proptest! {
        #[test]
        fn any_bytes_end_in_an_eof_or_an_invalid_reply(
            bytes in prop_oneof![
                vec(any::<u8>(), 0..2_000),
                "([*$+:-][0-9a-zA-Z -]{0,12}\r\n|[a-z]{0,8}\r\n){0,60}".prop_map(String::into_bytes),
            ],
        ) {
            let sent = bytes.len();
            let (replies, end) = replies(&bytes);
            prop_assert!(replies.len() <= sent);
            prop_assert!(matches!(end, io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData), "{end}");
        }
    }

    #[test]
    fn replies_above_the_limits_are_refused() {
        assert_eq!(replies(&b"+".repeat(1 << 20)).1, io::ErrorKind::InvalidData);
        assert_eq!(replies(b"$99999999999\r\n").1, io::ErrorKind::InvalidData);
        assert_eq!(replies(b"*1\r\n$-1\r\n").1, io::ErrorKind::InvalidData);
        assert_eq!(replies(b"*65\r\n").1, io::ErrorKind::InvalidData);
        assert_eq!(replies(&b"*1\r\n".repeat(100)).1, io::ErrorKind::InvalidData);
    }
}
