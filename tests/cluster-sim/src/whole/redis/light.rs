//! The event loop of a [`Server`] on real sockets and in real time. One process can run thousands of these light
//! servers, where as many processes of Redis would use all the CPU of a small machine.

use super::{DiskData, Server};
use bytes::{Buf, BytesMut};
use futures::FutureExt;
use futures::future::BoxFuture;
use primacy_core::Moment;
use primacy_redis_model::Stage;
use primacy_runtime::{now, random_u64, sleep_until};
use primacy_sim::Dice;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};

/// Answers at `listener` as a Redis server with the configuration `conf` does. Never returns.
pub async fn serve_light(listener: TcpListener, conf: String) {
    let server = Server::boot(&conf, DiskData::default(), Dice::new(random_u64(), 0), now().0, None);
    let mut light =
        Light { server, listener, sockets: BTreeMap::new(), opened: 0, dialing: None, link: None };
    loop {
        let mut timer = sleep_until(Moment(light.server.next_timer_us()));
        poll_fn(|cx| {
            light.server.at(now().0);
            light.send(cx);
            if light.take_in(cx) || timer.poll_unpin(cx).is_ready() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        light.server.run_timers();
        light.server.take_accepted();
        light.tend_link();
    }
}

struct Light {
    server: Server,
    listener: TcpListener,
    sockets: BTreeMap<u64, TcpStream>,
    opened: u64,
    /// The connection to the source, or the attempt to open it, each with the number of its link.
    link: Option<(u64, TcpStream)>,
    dialing: Option<(u64, BoxFuture<'static, io::Result<TcpStream>>)>,
}

impl Light {
    /// Runs what has arrived. Returns false if nothing has.
    fn take_in(&mut self, cx: &mut Context<'_>) -> bool {
        let (server, mut any) = (&mut self.server, false);
        while let Poll::Ready(Ok((socket, _))) = self.listener.poll_accept(cx) {
            // Fails only on a connection that has ended, which the first read shows.
            let _ = socket.set_nodelay(true);
            self.opened += 1;
            self.sockets.insert(self.opened, socket);
            server.connected(self.opened, "127.0.0.1:0".to_owned());
        }
        self.sockets.retain(|id, socket| {
            let is_open = read(socket, cx, &mut any, |bytes| server.received(*id, bytes));
            if !is_open {
                server.hung_up(*id);
            }
            is_open
        });
        if let Some((number, dialing)) = &mut self.dialing
            && let Poll::Ready(dialed) = dialing.poll_unpin(cx)
        {
            if *number == server.link.number && server.model.stage == Stage::Dialing {
                self.link = dialed.ok().map(|socket| (*number, socket));
                if self.link.is_some() { server.link_opened() } else { server.drop_link() }
            }
            (self.dialing, any) = (None, true);
        }
        if let Some((_, socket)) = self.link.as_mut().filter(|(number, _)| *number == server.link.number)
            && !read(socket, cx, &mut any, |bytes| server.link_received(bytes))
        {
            server.drop_link();
            self.link = None;
        }
        any
    }

    /// Opens or closes the connection to the source, as the server requires.
    fn tend_link(&mut self) {
        let to = self.server.dial();
        let (link, stage) = (&self.server.link, self.server.model.stage);
        self.link.take_if(|(number, _)| stage == Stage::Down || *number != link.number);
        if let Some(to) = to {
            let dial =
                async move { TcpStream::connect(to).await.and_then(|s| s.set_nodelay(true).map(|()| s)) };
            self.dialing = Some((link.number, dial.boxed()));
        }
    }

    /// Writes replies and streams, and closes connections that the server has given up.
    fn send(&mut self, cx: &mut Context<'_>) {
        for id in std::mem::take(&mut self.server.closed) {
            self.sockets.remove(&id);
        }
        for (id, bytes) in self.server.take_streams() {
            self.server.clients.entry(id).and_modify(|client| client.output.extend_from_slice(&bytes));
        }
        for (id, client) in &mut self.server.clients {
            if let Some(socket) = self.sockets.get_mut(id) {
                write(socket, cx, &mut client.output);
            }
        }
        if let Some((_, socket)) = &mut self.link {
            write(socket, cx, &mut self.server.link.output);
        }
    }
}

/// Reads once, and sets `any` if something has arrived. Returns false if the connection has ended.
fn read(socket: &mut TcpStream, cx: &mut Context<'_>, any: &mut bool, received: impl FnOnce(&[u8])) -> bool {
    let mut room = [std::mem::MaybeUninit::uninit(); 4_096];
    let mut buffer = ReadBuf::uninit(&mut room);
    if Pin::new(socket).poll_read(cx, &mut buffer).is_pending() {
        return true;
    }
    *any = true;
    let is_open = !buffer.filled().is_empty();
    if is_open {
        received(buffer.filled());
    }
    is_open
}

/// Writes as much as the socket takes. A read finds out about an error.
fn write(socket: &mut TcpStream, cx: &mut Context<'_>, bytes: &mut BytesMut) {
    while !bytes.is_empty()
        && let Poll::Ready(Ok(written @ 1..)) = Pin::new(&mut *socket).poll_write(cx, bytes)
    {
        bytes.advance(written);
    }
}
