//! Outgoing connections.

use crate::{Inbox, Socket, Unsent, backend, names, timeout};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// A connection of any kind.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Like [`open_socket`], with a time limit.
///
/// # Errors
/// Fails with the error of the operating system, or with [`io::ErrorKind::TimedOut`] after `within`.
pub async fn connect(authority: &str, within: Duration, unsent: Unsent) -> io::Result<Box<dyn Stream>> {
    Ok(Box::new(open_within(authority, within, unsent).await?))
}

/// Like [`connect`]. Also returns the inbox of the connection if this machine's kernel carries it.
///
/// # Errors
/// As [`connect`].
pub async fn connect_with_inbox(
    authority: &str,
    within: Duration,
    unsent: Unsent,
) -> io::Result<(Box<dyn Stream>, Option<Inbox>)> {
    let socket = open_within(authority, within, unsent).await?;
    let inbox = socket.inbox()?;
    Ok((Box::new(socket), inbox))
}

/// Connects to `authority` (`host:port`) with [`Socket::keep_alive`], and without a time limit. Uses the last addresses
/// of a name when the name service does not answer or reports none.
///
/// # Errors
/// Fails with the error of the operating system. The message says so if the addresses were not current.
pub async fn open_socket(authority: &str, unsent: Unsent) -> io::Result<Socket> {
    let socket = match backend::with(|installed| installed.map(|backend| backend.connect(authority))) {
        Some(opening) => opening.await?,
        None => connect_tcp(authority).await?.into(),
    };
    socket.keep_alive()?;
    if unsent == Unsent::Forgotten {
        socket.set_unsent(unsent)?;
    }
    Ok(socket)
}

async fn open_within(authority: &str, within: Duration, unsent: Unsent) -> io::Result<Socket> {
    timeout(within, open_socket(authority, unsent)).await.unwrap_or_else(|_| {
        Err(io::Error::new(io::ErrorKind::TimedOut, format!("{authority} did not answer within {within:?}")))
    })
}

async fn connect_tcp(authority: &str) -> io::Result<TcpStream> {
    let found = names::resolve(authority).await?;
    let stream = TcpStream::connect(&found.addresses[..]).await.map_err(|error| {
        if found.current {
            return error;
        }
        let last = found.addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let words = format!("{error} (at {last}, its last address: the name service has no answer now)");
        io::Error::new(error.kind(), words)
    })?;
    if let Ok(peer) = stream.peer_addr() {
        names::note_reached(authority, peer);
    }
    Ok(stream)
}
