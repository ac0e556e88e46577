//! The stream of a client, with TLS or without.

use crate::route::GateTls;
use futures::future::BoxFuture;
use primacy_runtime::{Socket, Stream, timeout};
use primacy_tls::explained;
use rustls::ServerConfig;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio_rustls::TlsAcceptor;

const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// The first byte of a TLS handshake. No request of Redis begins with it.
const HANDSHAKE: u8 = 22;

/// Returns at once, unless every client must speak TLS.
pub(crate) async fn open(mut socket: Socket, tls: GateTls) -> io::Result<Box<dyn Stream>> {
    let Some(config) = tls.clients else { return Ok(Box::new(socket)) };
    if !tls.admits_plain_clients {
        return accept_tls(socket, config, &[]).await;
    }
    Ok(Box::new(EitherKind::Unknown(Box::pin(async move {
        match socket.read_u8().await? {
            HANDSHAKE => Ok((accept_tls(socket, config, &[HANDSHAKE]).await?, None)),
            first => Ok((Box::new(socket) as Box<dyn Stream>, Some(first))),
        }
    }))))
}

/// `read` is the beginning of the handshake.
async fn accept_tls(
    socket: Socket,
    config: Arc<ServerConfig>,
    mut read: &[u8],
) -> io::Result<Box<dyn Stream>> {
    let accepting = TlsAcceptor::from(config).accept_with(socket, |connection| {
        // An empty buffer takes one byte. To read none would mean the end of the stream.
        if !read.is_empty() {
            let _ = connection.read_tls(&mut read);
        }
    });
    let accepted = timeout(HANDSHAKE_WITHIN, explained(accepting)).await;
    let accepted = accepted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    Ok(Box::new(accepted.inspect_err(|error| tracing::debug!(%error, "a TLS handshake at a gate failed"))?))
}

/// A stream, and its first byte if that is taken from it already.
type Begun = (Box<dyn Stream>, Option<u8>);

/// A stream whose first byte tells whether it has TLS. A client may stay silent for long, and counts as connected meanwhile.
enum EitherKind {
    Unknown(BoxFuture<'static, io::Result<Begun>>),
    Known(Begun),
    Failed,
}

impl EitherKind {
    fn poll_known(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<&mut Begun>> {
        if let EitherKind::Unknown(beginning) = self {
            *self = ready!(beginning.as_mut().poll(cx)).map_or(EitherKind::Failed, EitherKind::Known);
        }
        Poll::Ready(match self {
            EitherKind::Known(begun) => Ok(begun),
            EitherKind::Unknown(_) | EitherKind::Failed => Err(io::ErrorKind::NotConnected.into()),
        })
    }
}

impl AsyncRead for EitherKind {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (stream, first) = ready!(self.get_mut().poll_known(cx))?;
        let Some(first) = first.take() else { return Pin::new(stream).poll_read(cx, into) };
        into.put_slice(&[first]);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for EitherKind {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut ready!(self.get_mut().poll_known(cx))?.0).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut ready!(self.get_mut().poll_known(cx))?.0).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut ready!(self.get_mut().poll_known(cx))?.0).poll_shutdown(cx)
    }
}
