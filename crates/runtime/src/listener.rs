//! Ports that accept connections: of this machine's kernel, or of the installed backend.

use crate::{Socket, backend};
use rustix::fd::AsFd;
use rustix::net::{SocketFlags, accept_with};
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::net::{TcpListener, TcpStream};

/// A port of the installed backend. Dropping it closes the port, and resets the connections in its queue.
pub trait BackendListener: Send + Sync {
    /// The next connection. Wakes only the task that has called last.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<Socket>;
    /// The address of the port.
    fn local_addr(&self) -> SocketAddr;
}

/// An open port.
pub struct Listener(Carrier);

enum Carrier {
    Kernel(TcpListener),
    Backend(Arc<dyn BackendListener>),
}

/// Opens a port. The port 0 stands for any free one.
pub async fn listen(address: SocketAddr) -> io::Result<Listener> {
    match backend::with(|installed| installed.map(|backend| backend.listen(address))) {
        Some(opened) => opened,
        None => TcpListener::bind(address).await.map(Listener::from),
    }
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Listener {
        Listener(Carrier::Kernel(listener))
    }
}

impl From<Arc<dyn BackendListener>> for Listener {
    fn from(listener: Arc<dyn BackendListener>) -> Listener {
        Listener(Carrier::Backend(listener))
    }
}

impl Listener {
    /// The next connection, with the address of its other end.
    pub async fn accept(&self) -> io::Result<(Socket, SocketAddr)> {
        poll_fn(|cx| self.poll_accept(cx)).await
    }

    /// Like [`Listener::accept`].
    pub fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Socket, SocketAddr)>> {
        match &self.0 {
            Carrier::Kernel(listener) => {
                listener.poll_accept(cx).map_ok(|(stream, peer)| (stream.into(), peer))
            }
            Carrier::Backend(listener) => {
                listener.poll_accept(cx).map(|socket| socket.peer_addr().map(|peer| (socket, peer)))
            }
        }
    }

    /// A connection that is in the queue now, even if the event loop has not heard of it. No task may wait for this port.
    pub fn take_queued(&self) -> Option<Socket> {
        match &self.0 {
            Carrier::Kernel(listener) => {
                let accepted = accept_with(listener, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC).ok()?;
                TcpStream::from_std(accepted.into()).map(Socket::from).ok()
            }
            Carrier::Backend(listener) => match listener.poll_accept(&mut Context::from_waker(Waker::noop()))
            {
                Poll::Ready(socket) => Some(socket),
                Poll::Pending => None,
            },
        }
    }

    /// Another handle of the same port and its queue. The port closes with the last handle.
    pub fn try_clone(&self) -> io::Result<Listener> {
        match &self.0 {
            Carrier::Kernel(listener) => {
                TcpListener::from_std(listener.as_fd().try_clone_to_owned()?.into()).map(Listener::from)
            }
            Carrier::Backend(listener) => Ok(listener.clone().into()),
        }
    }

    /// The address of the port.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Carrier::Kernel(listener) => listener.local_addr(),
            Carrier::Backend(listener) => Ok(listener.local_addr()),
        }
    }
}
