//! Bytes on their way into and out of sockets.

use primacy_runtime::Stream;
use std::cell::RefCell;
use std::io;
use std::ops::Deref;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::ReadBuf;

const READ_BYTES_MAX: usize = 64 << 10;
/// An empty buffer keeps this much memory.
const IDLE_BYTES_MAX: usize = 4 << 10;

thread_local! {
    static SCRATCH: RefCell<Box<[u8]>> = RefCell::new(vec![0; READ_BYTES_MAX].into_boxed_slice());
}

/// Reads into this thread's buffer. `take` gets no bytes at the end of the stream, and after an error.
pub(crate) fn poll_read<T>(
    cx: &mut Context<'_>,
    from: &mut dyn Stream,
    take: impl FnOnce(&[u8]) -> T,
) -> Poll<T> {
    SCRATCH.with_borrow_mut(|scratch| {
        let mut into = ReadBuf::new(scratch);
        let read = ready!(Pin::new(from).poll_read(cx, &mut into));
        Poll::Ready(take(if read.is_ok() { into.filled() } else { &[] }))
    })
}

/// Bytes that are appended at the back, and written from the front.
#[derive(Default)]
pub(crate) struct Buffer {
    bytes: Vec<u8>,
    written: usize,
    /// Whether the stream may still keep bytes that were written, as TLS does.
    needs_flush: bool,
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[self.written..]
    }
}

impl Buffer {
    pub(crate) fn append(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(crate) fn drop_last(&mut self, count: usize) {
        debug_assert!(count <= self.len(), "written bytes are taken back");
        self.bytes.truncate(self.bytes.len() - count);
    }

    /// Writes the first `count` bytes, and takes off `count` what the stream has accepted.
    pub(crate) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        to: &mut dyn Stream,
        count: &mut usize,
    ) -> Poll<io::Result<()>> {
        while *count > 0 {
            let written = ready!(Pin::new(&mut *to).poll_write(cx, &self[..*count]))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            *count -= written;
            self.advance(written);
        }
        if self.needs_flush {
            ready!(Pin::new(to).poll_flush(cx))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(()))
    }

    fn advance(&mut self, count: usize) {
        self.written += count;
        self.needs_flush = true;
        if self.written >= self.bytes.len() / 2 {
            self.bytes.drain(..std::mem::take(&mut self.written));
        }
        if self.bytes.is_empty() && self.bytes.capacity() > IDLE_BYTES_MAX {
            self.bytes = Vec::new();
        }
    }
}
