//! One connection of a gate to a member, for one client.

use crate::buffer::Buffer;
use crate::request::Request;
use crate::session::{Greeting, Session};
use crate::shared::Shared;
use futures::future::BoxFuture;
use primacy_core::Address;
use primacy_resp::Scanner;
use primacy_runtime::{Stream, connect_tcp, now, timeout};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsConnector;

/// How long connecting may take: two lost packets, which TCP sends again after one second and three.
const CONNECT_WITHIN: Duration = Duration::from_secs(4);

/// The stream, and what connecting took.
type Opened = Result<(Box<dyn Stream>, Duration), OpenError>;

pub(crate) struct Link {
    pub(crate) address: Address,
    /// The version of the session that the server has.
    pub(crate) version: u64,
    opening: Option<BoxFuture<'static, Opened>>,
    /// None while it connects.
    pub(crate) stream: Option<Box<dyn Stream>>,
    pub(crate) unsent: Buffer,
    /// What connecting took.
    pub(crate) round_trip: Duration,
    /// What is sent before the next request of the client.
    pub(crate) restoration: VecDeque<Request>,
}

#[derive(Debug)]
pub(crate) enum OpenError {
    /// Another attempt may work.
    Unreachable(io::Error),
    /// The server refuses the login, the protocol or the database of the session.
    Refused(String),
}

impl From<io::Error> for OpenError {
    fn from(error: io::Error) -> OpenError {
        OpenError::Unreachable(error)
    }
}

impl Link {
    pub(crate) fn open(address: &Address, session: &Session, shared: &Shared) -> Link {
        let (to, tls, greeting) = (address.clone(), shared.tls.lock().members.clone(), session.greeting());
        let opening = async move {
            let opened = timeout(CONNECT_WITHIN, open(&to, tls, &greeting)).await;
            opened.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()))
        };
        Link {
            address: address.clone(),
            version: session.version,
            opening: Some(Box::pin(opening)),
            stream: None,
            unsent: Buffer::default(),
            round_trip: Duration::ZERO,
            restoration: VecDeque::new(),
        }
    }

    /// Ready once the server has accepted the greeting. After an error the link must be dropped.
    pub(crate) fn poll_open(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), OpenError>> {
        if let Some(opening) = &mut self.opening {
            let (stream, round_trip) = ready!(opening.as_mut().poll(cx))?;
            (self.opening, self.stream, self.round_trip) = (None, Some(stream), round_trip);
        }
        Poll::Ready(Ok(()))
    }

    /// Whether a link on which nothing is expected has failed or ended.
    pub(crate) fn has_failed(&mut self, cx: &mut Context<'_>) -> bool {
        matches!(self.poll_open(cx), Poll::Ready(Err(_)))
            || self
                .stream
                .as_mut()
                .is_some_and(|from| crate::buffer::poll_read(cx, &mut **from, |_| ()).is_ready())
    }

    /// Writes what the socket takes, and returns how much. An error shows in the next read.
    pub(crate) fn flush(&mut self, cx: &mut Context<'_>) -> usize {
        let Some(stream) = &mut self.stream else { return 0 };
        let (before, mut left) = (self.unsent.len(), self.unsent.len());
        let _ = self.unsent.poll_write(cx, &mut **stream, &mut left);
        before - left
    }
}

async fn open(address: &Address, tls: Option<Arc<ClientConfig>>, greeting: &Greeting) -> Opened {
    let began = now();
    let socket = connect_tcp(&address.authority()).await?;
    let round_trip = now().since(began);
    // Requests that the kernel has not sent must not arrive after the gate has given the connection up.
    socket.set_zero_linger()?;
    let mut stream: Box<dyn Stream> = if address.tls {
        let tls =
            tls.ok_or_else(|| OpenError::Refused("node.toml has no ca_file for the group".to_owned()))?;
        let name = ServerName::try_from(address.host.clone()).map_err(io::Error::other)?;
        Box::new(primacy_tls::explained(TlsConnector::from(tls).connect(name, socket)).await?)
    } else {
        Box::new(socket)
    };
    stream.write_all(&greeting.bytes).await?;
    stream.flush().await?;
    let (mut scanner, mut read, mut at) = (Scanner::default(), Vec::new(), 0);
    for command in 0..greeting.commands {
        let begin = at;
        loop {
            let end = scanner.scan(&read[at..], |_| ()).map_err(io::Error::other)?;
            at = end.map_or(read.len(), |length| at + length);
            if end.is_some() {
                break;
            }
            if stream.read_buf(&mut read).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
        if read[begin] == b'-' && command < greeting.required {
            // Only the code: the rest of an error may quote a password.
            let code = read[begin + 1..at].split(u8::is_ascii_whitespace).next().unwrap_or_default();
            let code = String::from_utf8_lossy(code).into_owned();
            return Err(if code == "BUSY" {
                io::Error::other(code).into()
            } else {
                OpenError::Refused(code)
            });
        }
    }
    Ok((stream, round_trip))
}
