//! Connections that carry bytes like TCP, between the nodes and the Redis servers.
//!
//! The kernels at both ends continue while the processes are frozen: data arrives and waits, and a kernel
//! accepts a connection before its process knows of it. When a process ends, its kernel closes the
//! connections by EOF, or by a reset if there is unread data. A host without power sends nothing. Once it
//! has power again, it answers segments of unknown connections with a reset. Data that was sent into a
//! cut arrives after the cut ends; the longer the cut, the later, because TCP increases its
//! retransmission interval.

use super::Net;
use bytes::{Buf, Bytes, BytesMut};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use primacy_runtime::BackendSocket;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

/// Receives the connections to a port.
pub(crate) type Accepted = UnboundedReceiver<Socket>;

enum Segment {
    Bytes(Bytes),
    End,
    Reset,
}

/// The state of one end in its kernel.
#[derive(Default)]
struct End {
    received: BytesMut,
    ended: bool,
    reset: bool,
    /// The process has closed it.
    closed: bool,
    /// The kernel repeats no lost segment any more: the host lost power, or the process has chosen so.
    forgets: bool,
    reader: Option<Waker>,
}

impl End {
    fn wake(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

/// One end of a connection, as its process sees it.
pub(crate) struct Socket {
    net: Net,
    from: u64,
    to: u64,
    /// How often the host had lost power when the connection was made.
    outages: u64,
    local: SocketAddr,
    pub(crate) peer: SocketAddr,
    forgets_unsent: Arc<AtomicBool>,
    end: Arc<Mutex<End>>,
    sent: UnboundedSender<(u64, Segment)>,
    last_us: u64,
}

impl Net {
    /// Both ends of a new connection to `authority`, first that of `from`.
    fn connection(&self, from: u64, to: u64, authority: &str) -> Option<(Socket, Socket)> {
        let addresses = [SocketAddr::new(super::ip_of(from), self.free_port()), authority.parse().ok()?];
        let (hosts, ends) = ([from, to], [Arc::<Mutex<End>>::default(), Arc::<Mutex<End>>::default()]);
        let socket = |own: usize, other: usize| {
            let ((sent, segments), from, to) = (mpsc::unbounded_channel(), hosts[own], hosts[other]);
            let (near, far, authority) = (ends[own].clone(), ends[other].clone(), authority.to_owned());
            drop(self.in_the_world(
                Direction { net: self.clone(), from, to, authority, near, far }.carry(segments),
            ));
            Socket {
                net: self.clone(),
                from,
                to,
                outages: self.outages(from),
                local: addresses[own],
                peer: addresses[other],
                forgets_unsent: Arc::default(),
                end: ends[own].clone(),
                sent,
                last_us: 0,
            }
        };
        Some((socket(0, 1), socket(1, 0)))
    }

    /// Connects `from` to the process that listens at `authority`. The caller sets the time limit.
    pub(crate) fn dial(&self, from: u64, authority: &str) -> BoxFuture<'static, io::Result<Socket>> {
        let (net, authority) = (self.clone(), authority.to_owned());
        let refused = || io::Error::new(io::ErrorKind::ConnectionRefused, "no process listens there");
        let dialed = self.in_the_world(async move {
            // An unknown address belongs to the caller's own host, where no process listens on it.
            let Some(to) = net.host_of(&authority) else { return Err(refused()) };
            net.carry_across(from, to).await;
            if net.has_no_power(to) || net.inner().deaf_ports.contains(&authority) {
                std::future::pending::<()>().await;
            }
            let acceptor = net.acceptor(&authority).filter(|_| !net.refuses_site(from, to, &authority));
            let connected = acceptor.and_then(|acceptor| {
                let (near, far) = net.connection(from, to, &authority)?;
                acceptor.send(far).is_ok().then_some(near)
            });
            net.carry_across(to, from).await;
            connected.ok_or_else(refused)
        });
        dialed.map(move |dialed| dialed.unwrap_or_else(|| Err(refused()))).boxed()
    }

    /// Carries one segment from `from` to `to`, however long that takes.
    async fn carry_across(&self, from: u64, to: u64) {
        let due_us = self.arrival_us(from, to);
        self.carry_until(from, to, due_us).await;
    }

    /// Returns whether the segment was lost in a cut, and was sent again.
    async fn carry_until(&self, from: u64, to: u64, due_us: u64) -> bool {
        self.executor().sleep_until_us(due_us).await;
        if !self.is_cut(from, to) {
            return false;
        }
        let began_us = self.executor().now_us();
        let mut changed = self.0.changed.subscribe();
        // The network outlives everything that runs on it.
        let _ = changed.wait_for(|_| !self.is_cut(from, to)).await;
        let mended_us = self.executor().now_us();
        let again_us = self.inner().dice.below(mended_us - began_us + 1);
        self.executor().sleep_until_us(mended_us + again_us).await;
        true
    }
}

/// One direction of a connection.
struct Direction {
    net: Net,
    from: u64,
    to: u64,
    /// The port that has accepted the connection.
    authority: String,
    near: Arc<Mutex<End>>,
    far: Arc<Mutex<End>>,
}

impl Direction {
    async fn carry(self, mut segments: UnboundedReceiver<(u64, Segment)>) {
        while let Some((due_us, segment)) = segments.recv().await {
            if self.net.carry_until(self.from, self.to, due_us).await && self.near.lock().forgets {
                // The next segment of the other end gets a reset.
                return;
            }
            if self.net.refuses_site(self.from, self.to, &self.authority) || !self.arrives(segment) {
                // The other host does not know the connection.
                self.net.carry_across(self.to, self.from).await;
                let mut near = self.near.lock();
                near.reset = true;
                near.wake();
                return;
            }
        }
    }

    /// Delivers a segment. Returns false if the host answers that it does not know the connection.
    fn arrives(&self, segment: Segment) -> bool {
        let mut far = self.far.lock();
        if far.closed {
            let silent = matches!(segment, Segment::End | Segment::Reset) || self.net.has_no_power(self.to);
            return silent;
        }
        match segment {
            Segment::Bytes(bytes) => far.received.extend_from_slice(&bytes),
            Segment::End => far.ended = true,
            Segment::Reset => far.reset = true,
        }
        far.wake();
        true
    }
}

impl Socket {
    fn send(&mut self, segment: Segment) {
        self.last_us = self.last_us.max(self.net.arrival_us(self.from, self.to));
        // If the carrying task has ended, the connection is reset, and the reader notices that.
        let _ = self.sent.send((self.last_us, segment));
    }

    /// Sends bytes. The sender learns only later whether they arrive.
    pub(crate) fn put(&mut self, bytes: Bytes) {
        self.send(Segment::Bytes(bytes));
    }

    /// Whether the kernel knows of a reset that the process has not read yet.
    pub(crate) fn is_reset(&self) -> bool {
        self.end.lock().reset
    }

    /// Takes the bytes that have arrived. None after an EOF or a reset.
    pub(crate) fn poll_take(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let mut end = self.end.lock();
        if !end.received.is_empty() {
            return Poll::Ready(Some(end.received.split().freeze()));
        }
        if end.ended || end.reset {
            return Poll::Ready(None);
        }
        end.reader = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl From<Socket> for primacy_runtime::Socket {
    fn from(socket: Socket) -> primacy_runtime::Socket {
        let (local, peer, forgets_unsent) = (socket.local, socket.peer, socket.forgets_unsent.clone());
        BackendSocket { stream: Box::new(socket), local, peer, forgets_unsent }.into()
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let power_lost = self.net.has_no_power(self.from) || self.net.outages(self.from) != self.outages;
        let forgets = self.forgets_unsent.load(Ordering::Relaxed);
        let (unread, over) = {
            let mut end = self.end.lock();
            (end.closed, end.forgets) = (true, forgets || power_lost);
            (!end.received.is_empty(), end.reset)
        };
        if !power_lost && !over {
            self.send(if unread || forgets { Segment::Reset } else { Segment::End });
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut end = self.end.lock();
        if !end.received.is_empty() {
            let length = end.received.len().min(buffer.remaining());
            buffer.put_slice(&end.received[..length]);
            end.received.advance(length);
            return Poll::Ready(Ok(()));
        }
        if end.ended {
            return Poll::Ready(Ok(()));
        }
        if end.reset {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        end.reader = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let (reset, ended) = {
            let end = self.end.lock();
            (end.reset, end.ended)
        };
        if reset {
            let kind = if ended { io::ErrorKind::BrokenPipe } else { io::ErrorKind::ConnectionReset };
            return Poll::Ready(Err(kind.into()));
        }
        self.put(Bytes::copy_from_slice(bytes));
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.send(Segment::End);
        Poll::Ready(Ok(()))
    }
}
