//! Drives one [`Connection`] with real sockets and the clock.

use crate::connection::{Connection, Link, LinkId, Next};
use crate::shared::Shared;
use futures::future::BoxFuture;
use primacy_core::{Address, Moment};
use primacy_relay::ConnectionSlot;
use primacy_runtime::{Sleep, Stream, connect_tcp, keep_alive, now, sleep_until, timeout};
use primacy_tls::explained;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

const READ_BYTES_MAX: usize = 64 << 10;
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// How long the gate reads on after its last reply. Unread bytes would cause a reset, which may overtake that reply.
const LINGER: Duration = Duration::from_millis(200);

thread_local! {
    static SCRATCH: RefCell<Box<[u8]>> = RefCell::new(vec![0; READ_BYTES_MAX].into_boxed_slice());
}

/// Serves a client until either side ends the connection.
pub(crate) async fn serve(socket: TcpStream, shared: Arc<Shared>, id: u64, _slot: ConnectionSlot) {
    let Ok(from) = keep_alive(&socket).and_then(|()| socket.peer_addr()) else { return };
    let tls = shared.tls.lock().clients.clone();
    let mut client = Socket::new(match tls {
        None => Box::new(socket),
        Some(tls) => {
            match timeout(HANDSHAKE_WITHIN, explained(TlsAcceptor::from(tls).accept(socket))).await {
                Ok(Ok(stream)) => Box::new(stream),
                Ok(Err(error)) => {
                    return tracing::debug!(gate = shared.options.name, %error, "a TLS handshake failed");
                }
                Err(_) => return,
            }
        }
    });
    let waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
    let connection = Connection::new(shared.clone(), id, from, waker, now());
    let mut driver = Driver { connection, shared, members: Vec::new(), alarm: None };
    poll_fn(|cx| driver.poll(cx, &mut client)).await;
    drop(driver);
    let linger = async {
        if client.stream.shutdown().await.is_ok() {
            while poll_fn(|cx| client.poll_read(cx, |read| !read.is_empty())).await {}
        }
    };
    // A pool leaves its connections open.
    let _ = timeout(LINGER, linger).await;
}

struct Driver {
    connection: Connection,
    shared: Arc<Shared>,
    members: Vec<(LinkId, MemberSocket)>,
    alarm: Option<(Moment, Sleep)>,
}

enum MemberSocket {
    Connecting(BoxFuture<'static, io::Result<(Socket, SocketAddr)>>),
    Open(Socket),
}

impl Driver {
    fn poll(&mut self, cx: &mut Context<'_>, client: &mut Socket) -> Poll<()> {
        loop {
            // To its end, so that the connection knows of a client that has left before it sends a waiting request.
            while self.connection.wants_requests()
                && client.poll_read(cx, |read| self.connection.take_requests(read)).is_ready()
                && self.connection.is_stalled()
            {}
            self.connection.begin_turn(now());
            self.read_members(cx);
            self.connection.advance();
            let has_new_socket = self.write_members(cx);
            if let written @ 1.. = client.write(cx, self.connection.released()) {
                self.connection.note_delivered(written);
            }
            match self.connection.end_turn() {
                Next::Close if client.sending == Sending::Unflushed && !self.shared.view().is_ended => {
                    self.members.clear();
                    return Poll::Pending;
                }
                Next::Close => return Poll::Ready(()),
                Next::Wait(until) if !has_new_socket => ready!(self.poll_alarm(cx, until)),
                Next::Wait(_) | Next::Turn => {}
            }
        }
    }

    fn read_members(&mut self, cx: &mut Context<'_>) {
        let connection = &mut self.connection;
        for (id, member) in &mut self.members {
            if let MemberSocket::Connecting(connecting) = member {
                match connecting.as_mut().poll(cx) {
                    Poll::Ready(Ok((socket, source))) => {
                        *member = MemberSocket::Open(socket);
                        connection.note_connected(*id, source);
                    }
                    Poll::Ready(Err(error)) => {
                        tracing::debug!(gate = self.shared.options.name, %error, "the gate cannot reach a member");
                        connection.take_replies(*id, &[]);
                    }
                    Poll::Pending => {}
                }
            }
            if let MemberSocket::Open(socket) = member
                && connection.wants_replies(*id)
            {
                let _ = socket.poll_read(cx, |read| connection.take_replies(*id, read));
            }
        }
    }

    /// Returns whether it has begun to open a socket, which the next turn must poll.
    fn write_members(&mut self, cx: &mut Context<'_>) -> bool {
        let connection = &mut self.connection;
        self.members.retain_mut(|(id, member)| {
            let Some(link) = connection.link(*id) else { return false };
            if let MemberSocket::Open(socket) = member {
                let written = socket.write(cx, &link.unsent);
                if link.is_finished() && written == link.unsent.len() {
                    socket.finish(cx);
                }
                if written > 0 {
                    connection.note_sent(*id, written);
                }
            }
            true
        });
        let known = self.members.len();
        for Link { id, address, .. } in connection.links() {
            if self.members.iter().all(|(open, _)| open != id) {
                let connecting = connect(address.clone(), self.shared.tls.lock().members.clone());
                self.members.push((*id, MemberSocket::Connecting(Box::pin(connecting))));
            }
        }
        self.members.len() > known
    }

    /// A timer that is too early only causes a turn. So most requests set none.
    fn poll_alarm(&mut self, cx: &mut Context<'_>, until: Option<Moment>) -> Poll<()> {
        let Some(at) = until else { return Poll::Pending };
        self.alarm.take_if(|(set, _)| *set > at);
        let (_, timer) = self.alarm.get_or_insert_with(|| (at, sleep_until(at)));
        Pin::new(timer).poll(cx).map(|()| self.alarm = None)
    }
}

struct Socket {
    stream: Box<dyn Stream>,
    sending: Sending,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sending {
    Flushed,
    /// The stream may still keep bytes that were written, as TLS does.
    Unflushed,
    /// Further bytes are discarded. An error shows in the next read.
    Ended,
}

impl Socket {
    fn new(stream: Box<dyn Stream>) -> Socket {
        Socket { stream, sending: Sending::Flushed }
    }

    /// Reads into this thread's buffer. `take` gets no bytes at the end of the stream, and after an error.
    fn poll_read<T>(&mut self, cx: &mut Context<'_>, take: impl FnOnce(&[u8]) -> T) -> Poll<T> {
        SCRATCH.with_borrow_mut(|scratch| {
            let mut into = ReadBuf::new(scratch);
            let read = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut into));
            Poll::Ready(take(if read.is_ok() { into.filled() } else { &[] }))
        })
    }

    /// Returns how many bytes it has taken.
    fn write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> usize {
        let mut taken = 0;
        while taken < bytes.len() && self.sending != Sending::Ended {
            match Pin::new(&mut self.stream).poll_write(cx, &bytes[taken..]) {
                Poll::Ready(Ok(count @ 1..)) => (taken, self.sending) = (taken + count, Sending::Unflushed),
                Poll::Ready(_) => self.sending = Sending::Ended,
                Poll::Pending => return taken,
            }
        }
        if self.sending == Sending::Unflushed
            && let Poll::Ready(flushed) = Pin::new(&mut self.stream).poll_flush(cx)
        {
            self.sending = if flushed.is_ok() { Sending::Flushed } else { Sending::Ended };
        }
        bytes.len()
    }

    fn finish(&mut self, cx: &mut Context<'_>) {
        if self.sending != Sending::Ended && Pin::new(&mut self.stream).poll_shutdown(cx).is_ready() {
            self.sending = Sending::Ended;
        }
    }
}

/// Returns the address of the gate's end too.
async fn connect(address: Address, tls: Option<Arc<ClientConfig>>) -> io::Result<(Socket, SocketAddr)> {
    let socket = connect_tcp(&address.authority()).await?;
    // Requests that the kernel has not sent must not arrive after the gate has given the connection up.
    socket.set_zero_linger()?;
    let source = socket.local_addr()?;
    if !address.tls {
        return Ok((Socket::new(Box::new(socket)), source));
    }
    let tls = tls.ok_or_else(|| io::Error::other("node.toml has no ca_file for the group"))?;
    let name = ServerName::try_from(address.host).map_err(io::Error::other)?;
    Ok((Socket::new(Box::new(explained(TlsConnector::from(tls).connect(name, socket)).await?)), source))
}
