//! One end of a connection: of this machine's kernel, or of the installed backend.

use crate::{Inbox, Stream};
use rustix::net::sockopt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// When a silent peer is probed, how often, and how many unanswered probes close the connection. Some firewalls and
/// load balancers forget a connection after four idle minutes.
const KEEPALIVE_AFTER: Duration = Duration::from_mins(3);
const KEEPALIVE_EVERY: Duration = Duration::from_secs(100);
const KEEPALIVE_PROBES: u32 = 3;

/// What happens to data that was written but has not arrived when a connection is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsent {
    /// The kernel keeps sending it, for minutes if necessary, and then closes the connection.
    Delivered,
    /// The kernel discards it and resets the connection, so that no command takes effect after its sender has
    /// given up.
    Forgotten,
}

/// One end of a connection.
pub struct Socket(Carrier<TcpStream, BackendSocket>);

/// The half of a [`Socket`] that reads.
pub struct ReadHalf(Carrier<OwnedReadHalf, tokio::io::ReadHalf<Box<dyn Stream>>>);

/// The half of a [`Socket`] that writes. Dropping it sends the end of the stream.
pub struct WriteHalf(Carrier<OwnedWriteHalf, BackendWriter>);

/// A [`Socket`] on its way to another thread.
pub struct DetachedSocket(Carrier<std::net::TcpStream, BackendSocket>);

enum Carrier<K, B> {
    Kernel(K),
    Backend(B),
}

/// A connection of the installed backend. Its writes never wait.
pub struct BackendSocket {
    /// The bytes in both directions.
    pub stream: Box<dyn Stream>,
    /// The address of this end.
    pub local: SocketAddr,
    /// The address of the other end.
    pub peer: SocketAddr,
    /// Tells the backend that the owner has chosen [`Unsent::Forgotten`].
    pub forgets_unsent: Arc<AtomicBool>,
}

struct BackendWriter(Option<tokio::io::WriteHalf<Box<dyn Stream>>>);

impl From<TcpStream> for Socket {
    fn from(stream: TcpStream) -> Socket {
        Socket(Carrier::Kernel(stream))
    }
}

impl From<BackendSocket> for Socket {
    fn from(socket: BackendSocket) -> Socket {
        Socket(Carrier::Backend(socket))
    }
}

impl Socket {
    /// The address of this end.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Carrier::Kernel(stream) => stream.local_addr(),
            Carrier::Backend(socket) => Ok(socket.local),
        }
    }

    /// The address of the other end. Fails if that end has reset the connection.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Carrier::Kernel(stream) => stream.peer_addr(),
            Carrier::Backend(socket) => Ok(socket.peer),
        }
    }

    /// Makes the socket send at once, and notice a peer that is gone.
    pub fn keep_alive(&self) -> io::Result<()> {
        let Carrier::Kernel(stream) = &self.0 else { return Ok(()) };
        stream.set_nodelay(true)?;
        sockopt::set_socket_keepalive(stream, true)?;
        sockopt::set_tcp_keepidle(stream, KEEPALIVE_AFTER)?;
        sockopt::set_tcp_keepintvl(stream, KEEPALIVE_EVERY)?;
        Ok(sockopt::set_tcp_keepcnt(stream, KEEPALIVE_PROBES)?)
    }

    /// Chooses what a drop does. A new socket has [`Unsent::Delivered`].
    pub fn set_unsent(&self, unsent: Unsent) -> io::Result<()> {
        let forgets = unsent == Unsent::Forgotten;
        match &self.0 {
            Carrier::Kernel(stream) => sockopt::set_socket_linger(stream, forgets.then_some(Duration::ZERO))?,
            Carrier::Backend(socket) => socket.forgets_unsent.store(forgets, Ordering::Relaxed),
        }
        Ok(())
    }

    /// The inbox of the connection, if this machine's kernel carries it.
    pub fn inbox(&self) -> io::Result<Option<Inbox>> {
        match &self.0 {
            Carrier::Kernel(stream) => Inbox::of(stream).map(Some),
            Carrier::Backend(_) => Ok(None),
        }
    }

    /// Two halves for different tasks. The connection closes when both are dropped.
    pub fn into_split(self) -> (ReadHalf, WriteHalf) {
        match self.0 {
            Carrier::Kernel(stream) => {
                let (from, to) = stream.into_split();
                (ReadHalf(Carrier::Kernel(from)), WriteHalf(Carrier::Kernel(to)))
            }
            Carrier::Backend(socket) => {
                let (from, to) = tokio::io::split(socket.stream);
                (ReadHalf(Carrier::Backend(from)), WriteHalf(Carrier::Backend(BackendWriter(Some(to)))))
            }
        }
    }

    /// Takes the socket from the event loop of this thread.
    pub fn detach(self) -> io::Result<DetachedSocket> {
        Ok(DetachedSocket(match self.0 {
            Carrier::Kernel(stream) => Carrier::Kernel(stream.into_std()?),
            Carrier::Backend(socket) => Carrier::Backend(socket),
        }))
    }
}

impl DetachedSocket {
    /// Gives the socket to the event loop of this thread.
    pub fn attach(self) -> io::Result<Socket> {
        match self.0 {
            Carrier::Kernel(stream) => TcpStream::from_std(stream).map(Socket::from),
            Carrier::Backend(socket) => Ok(socket.into()),
        }
    }
}

impl WriteHalf {
    /// Writes what the socket takes at once. Fails with [`io::ErrorKind::WouldBlock`] if that is nothing.
    pub fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.0 {
            Carrier::Kernel(to) => to.try_write(bytes),
            Carrier::Backend(to) => to.at_once(|to, cx| to.poll_write(cx, bytes)),
        }
    }

    /// Ready when the socket may take more bytes.
    pub fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &self.0 {
            Carrier::Kernel(to) => to.as_ref().poll_write_ready(cx),
            Carrier::Backend(_) => Poll::Ready(Ok(())),
        }
    }

    /// Drops this half without sending the end of the stream.
    pub fn forget(self) {
        match self.0 {
            Carrier::Kernel(to) => to.forget(),
            Carrier::Backend(mut to) => to.0 = None,
        }
    }
}

impl BackendWriter {
    fn at_once<T>(
        &mut self,
        poll: impl FnOnce(Pin<&mut (dyn AsyncWrite + Unpin)>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> io::Result<T> {
        let to = self.0.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        match poll(Pin::new(to), &mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => result,
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    }
}

impl Drop for BackendWriter {
    fn drop(&mut self) {
        // The connection may have ended already.
        #[expect(
            clippy::redundant_closure,
            reason = "the method alone is not general over the lifetime of the writer"
        )]
        let _ = self.at_once(|to, cx| AsyncWrite::poll_shutdown(to, cx));
    }
}

impl AsyncRead for ReadHalf {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().0 {
            Carrier::Kernel(from) => Pin::new(from).poll_read(cx, into),
            Carrier::Backend(from) => Pin::new(from).poll_read(cx, into),
        }
    }
}

/// Calls a method of the stream, whichever it is.
macro_rules! on_stream {
    ($socket:ident.$method:ident($($argument:expr),*)) => {
        match &mut $socket.get_mut().0 {
            Carrier::Kernel(stream) => Pin::new(stream).$method($($argument),*),
            Carrier::Backend(socket) => Pin::new(&mut socket.stream).$method($($argument),*),
        }
    };
}

impl AsyncRead for Socket {
    #[inline]
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        on_stream!(self.poll_read(cx, into))
    }
}

impl AsyncWrite for Socket {
    #[inline]
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        on_stream!(self.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        on_stream!(self.poll_write_vectored(cx, parts))
    }

    fn is_write_vectored(&self) -> bool {
        matches!(self.0, Carrier::Kernel(_))
    }

    #[inline]
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_stream!(self.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_stream!(self.poll_shutdown(cx))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[tokio::test]
    async fn an_idle_connection_is_probed_before_a_firewall_forgets_it() {
        let listener = crate::listen(([127, 0, 0, 1], 0).into()).await.unwrap();
        let socket = crate::open_socket(&listener.local_addr().unwrap().to_string(), Unsent::Delivered).await;
        let Carrier::Kernel(stream) = socket.unwrap().0 else { panic!("no backend is installed") };
        assert!(sockopt::socket_keepalive(&stream).unwrap());
        assert!(sockopt::tcp_keepidle(&stream).unwrap() < Duration::from_mins(4));
    }
}
