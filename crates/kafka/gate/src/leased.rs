//! A stream that refuses writes once its session is over.
//!
//! It lies below TLS and checks right before each write to the socket, because the process can freeze at any
//! other point.

use crate::session::Session;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The peer of a stream.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Peer {
    Client,
    Broker,
}

pub(crate) struct LeasedStream<S> {
    pub(crate) stream: S,
    pub(crate) peer: Peer,
    pub(crate) session: Arc<Session>,
}

impl<S: AsyncRead + Unpin> AsyncRead for LeasedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LeasedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if !self.session.is_open() {
            return Poll::Ready(Err(io::Error::other("the gate's session has ended")));
        }
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))?;
        let counters = &self.session.counters;
        let counter = match self.peer {
            Peer::Client => &counters.received_bytes,
            Peer::Broker => &counters.sent_bytes,
        };
        primacy_relay::add(counter, written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
