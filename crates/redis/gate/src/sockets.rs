//! Drives a [`Connection`] or a [`Multiplexer`] with sockets and the clock.

use crate::client_stream;
use crate::connection::{Connection, Next};
use crate::link::{Link, LinkId};
use crate::shared::Shared;
use crate::sharing::{Multiplexer, SharedLink};
use crate::traffic::OpenSource;
use futures::future::BoxFuture;
use primacy_core::{Address, Moment};
use primacy_relay::ConnectionSlot;
use primacy_runtime::{
    DetachedSocket, Sleep, Stream, Unsent, now, open_socket, sleep_until, timeout, yield_now,
};
use primacy_tls::explained;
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
use tokio_rustls::TlsConnector;

const READ_BYTES_MAX: usize = 64 << 10;
/// A connection with long values lets the others on its thread go on after so many turns, each with so much for its client.
const TURNS_MAX: usize = 4;
const WRITE_BYTES_MAX: usize = 128 << 10;
/// How long the gate reads on after its last reply. Unread bytes would cause a reset, which may overtake that reply.
const LINGER: Duration = Duration::from_millis(200);

thread_local! {
    static SCRATCH: RefCell<Box<[u8]>> = RefCell::new(vec![0; READ_BYTES_MAX].into_boxed_slice());
}

/// Serves a client until either side ends the connection.
pub(crate) async fn serve(socket: DetachedSocket, shared: Arc<Shared>, id: u64, _slot: ConnectionSlot) {
    let Ok(socket) = socket.attach() else { return };
    let Ok(from) = socket.keep_alive().and_then(|()| socket.peer_addr()) else { return };
    let Ok(via) = socket.local_addr() else { return };
    let tls = shared.tls.lock().clone();
    let Ok(mut client) = client_stream::open(socket, tls).await.map(Socket::new) else { return };
    let waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
    let connection = Connection::new(shared.clone(), id, [from, via], waker, now());
    let mut driver = Driver { connection, shared, members: Vec::new(), alarm: Alarm::default() };
    while poll_fn(|cx| driver.poll(cx, &mut client)).await == Next::Turn {
        yield_now().await;
    }
    drop(driver);
    let linger = async {
        if client.stream.shutdown().await.is_ok() {
            while poll_fn(|cx| client.poll_read(cx, |read| !read.is_empty())).await {}
        }
    };
    // A pool leaves its connections open.
    let _ = timeout(LINGER, linger).await;
}

/// Serves a shared link until its connection ends.
pub(crate) async fn multiplex(shared: Arc<Shared>, link: Arc<SharedLink>) {
    let connecting = connect(link.target.address().clone(), shared.clone());
    let waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
    let mut multiplexer = Multiplexer::new(shared, link, waker, now());
    let (mut member, mut alarm) = (MemberSocket::Connecting(Box::pin(connecting)), Alarm::default());
    poll_fn(|cx| {
        loop {
            match member.poll_connected(cx) {
                Poll::Ready(Ok(source)) => multiplexer.note_connected(source, now()),
                Poll::Ready(Err(_)) => multiplexer.take_replies(&[]),
                Poll::Pending => {}
            }
            while let MemberSocket::Open(socket) = &mut member
                && multiplexer.wants_replies()
                && socket.poll_read(cx, |read| multiplexer.take_replies(read)).is_ready()
            {}
            let Next::Wait(until) = multiplexer.advance(now()) else { return Poll::Ready(()) };
            if let MemberSocket::Open(socket) = &mut member
                && let written @ 1.. = socket.write(cx, &multiplexer.link.unsent)
            {
                multiplexer.note_sent(written);
            }
            ready!(alarm.poll(cx, until));
        }
    })
    .await;
    drop(member);
}

struct Driver {
    connection: Connection,
    shared: Arc<Shared>,
    members: Vec<(LinkId, MemberSocket)>,
    alarm: Alarm,
}

enum MemberSocket {
    Connecting(BoxFuture<'static, io::Result<(Socket, SocketAddr)>>),
    Open(Socket),
}

impl MemberSocket {
    /// Ready once, with the address of the gate's end.
    fn poll_connected(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<SocketAddr>> {
        let MemberSocket::Connecting(connecting) = self else { return Poll::Pending };
        let (socket, source) = ready!(connecting.as_mut().poll(cx))?;
        *self = MemberSocket::Open(socket);
        Poll::Ready(Ok(source))
    }
}

impl Driver {
    fn poll(&mut self, cx: &mut Context<'_>, client: &mut Socket) -> Poll<Next> {
        for _ in 0..TURNS_MAX {
            let has_read = self.read_client(cx, client);
            self.connection.begin_turn(now());
            self.read_members(cx);
            self.connection.advance();
            let has_new_socket = self.write_members(cx);
            let released = self.connection.released();
            let written = client.write(cx, &released[..released.len().min(WRITE_BYTES_MAX)]);
            if written > 0 {
                self.connection.note_delivered(written);
            }
            match self.connection.end_turn() {
                Next::Close if client.sending == Sending::Unflushed && !self.shared.view().is_ended => {
                    self.members.clear();
                    return Poll::Pending;
                }
                Next::Close => return Poll::Ready(Next::Close),
                Next::Wait(_) if has_read && self.read_client(cx, client) => {}
                Next::Wait(until) if !has_new_socket && written < WRITE_BYTES_MAX => {
                    ready!(self.alarm.poll(cx, until));
                }
                Next::Wait(_) | Next::Turn => {}
            }
        }
        Poll::Ready(Next::Turn)
    }

    /// Returns whether it has read.
    fn read_client(&mut self, cx: &mut Context<'_>, client: &mut Socket) -> bool {
        let mut has_read = false;
        // To its end, so that the connection knows of a client that has left before it sends a waiting request.
        while (!has_read || self.connection.is_stalled())
            && self.connection.wants_requests()
            && client.poll_read(cx, |read| self.connection.take_requests(read)).is_ready()
        {
            has_read = true;
        }
        has_read
    }

    fn read_members(&mut self, cx: &mut Context<'_>) {
        let connection = &mut self.connection;
        for (id, member) in &mut self.members {
            match member.poll_connected(cx) {
                Poll::Ready(Ok(source)) => connection.note_connected(*id, source),
                Poll::Ready(Err(error)) => {
                    tracing::debug!(gate = self.shared.options.name, %error, "the gate cannot reach a member");
                    connection.take_replies(*id, &[]);
                }
                Poll::Pending => {}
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
                let connecting = connect(address.clone(), self.shared.clone());
                self.members.push((*id, MemberSocket::Connecting(Box::pin(connecting))));
            }
        }
        self.members.len() > known
    }
}

#[derive(Default)]
struct Alarm(Option<(Moment, Sleep)>);

impl Alarm {
    /// A timer that is too early only causes a turn. So most requests set none.
    fn poll(&mut self, cx: &mut Context<'_>, until: Option<Moment>) -> Poll<()> {
        let Some(at) = until else { return Poll::Pending };
        self.0.take_if(|(set, _)| *set > at);
        let (_, timer) = self.0.get_or_insert_with(|| (at, sleep_until(at)));
        Pin::new(timer).poll(cx).map(|()| self.0 = None)
    }
}

struct Socket {
    stream: Box<dyn Stream>,
    sending: Sending,
    /// None for a client.
    _source: Option<OpenSource>,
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
        Socket { stream, sending: Sending::Flushed, _source: None }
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
async fn connect(address: Address, shared: Arc<Shared>) -> io::Result<(Socket, SocketAddr)> {
    // Requests that the kernel has not sent must not arrive after the gate has given the connection up.
    let socket = open_socket(&address.authority(), Unsent::Forgotten).await?;
    let source = socket.local_addr()?;
    let open = shared.traffic.open(&address, source);
    let stream: Box<dyn Stream> = if address.tls {
        let tls = shared.tls.lock().members.clone();
        let tls = tls.ok_or_else(|| io::Error::other("node.toml has no ca_file for the group"))?;
        let name = ServerName::try_from(address.host).map_err(io::Error::other)?;
        Box::new(explained(TlsConnector::from(tls).connect(name, socket)).await?)
    } else {
        Box::new(socket)
    };
    Ok((Socket { _source: Some(open), ..Socket::new(stream) }, source))
}
