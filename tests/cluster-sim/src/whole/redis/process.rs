//! The event loop around a [`Server`]. It runs the commands that have arrived, writes the replies,
//! and then sends the stream.
//!
//! If the process dies between the last two steps, a client has an answer for a write
//! that no replica receives.

use super::Server;
use crate::executor::Executor;
use crate::net::{Accepted, Net, Socket};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use primacy_redis_model::Stage;
use primacy_sim::Dice;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

/// The longest duration of a turn in microseconds.
const TURN_MAX_US: u64 = 2_000;

/// The percentage of turns that wait before they send the stream.
const LONG_TURNS_PERCENT: u64 = 20;

/// A process with its connections.
pub(crate) struct Process {
    executor: Executor,
    net: Net,
    host: u64,
    server: Arc<Mutex<Server>>,
    accepted: Accepted,
    dice: Dice,
    sockets: BTreeMap<u64, Socket>,
    opened: u64,
    dialing: Option<(u64, BoxFuture<'static, io::Result<Socket>>)>,
    link: Option<(u64, Socket)>,
}

impl Process {
    /// The process of `server` on `host`, which listens at `accepted`.
    pub(crate) fn new(
        net: Net,
        host: u64,
        server: Arc<Mutex<Server>>,
        accepted: Accepted,
        dice: Dice,
    ) -> Process {
        let executor = net.executor().clone();
        let (sockets, opened) = (BTreeMap::new(), 0);
        Process { executor, net, host, server, accepted, dice, sockets, opened, dialing: None, link: None }
    }

    fn server(&self) -> MutexGuard<'_, Server> {
        self.server.lock()
    }

    /// Runs until the process is killed, or ends by itself.
    pub(crate) async fn run(mut self) {
        while !self.server().has_panicked {
            let timer_us = self.server().next_timer_us();
            let mut timer = self.executor.sleep_until_us(timer_us);
            poll_fn(|cx| {
                let arrived = self.take_in(cx);
                let due = timer.poll_unpin(cx).is_ready();
                if arrived || due { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
            let to_dial = {
                let now_us = self.executor.now_us();
                let mut server = self.server();
                server.at(now_us);
                server.run_timers();
                server.dial().map(|(host, port)| format!("{host}:{port}"))
            };
            self.tend_link(to_dial);
            self.answer();
            self.stream().await;
        }
    }

    /// Runs what has arrived, in the order of the connections. Returns false if nothing has arrived.
    fn take_in(&mut self, cx: &mut Context<'_>) -> bool {
        let server = self.server.clone();
        let mut server = server.lock();
        server.at(self.executor.now_us());
        let mut any = false;
        while let Poll::Ready(Some(socket)) = self.accepted.poll_recv(cx) {
            any = true;
            self.opened += 1;
            server.connected(self.opened, socket.peer.to_string());
            self.sockets.insert(self.opened, socket);
        }
        self.sockets
            .iter()
            .filter(|(_, socket)| socket.is_reset())
            .for_each(|(id, _)| server.note_reset(*id));
        self.sockets.retain(|id, socket| {
            while let Poll::Ready(read) = socket.poll_take(cx) {
                any = true;
                let Some(bytes) = read else {
                    server.hung_up(*id);
                    return false;
                };
                server.received(*id, &bytes);
            }
            true
        });
        any | self.take_in_link(&mut server, cx)
    }

    fn take_in_link(&mut self, server: &mut Server, cx: &mut Context<'_>) -> bool {
        let mut any = false;
        if let Some((number, dialing)) = &mut self.dialing
            && let Poll::Ready(dialed) = dialing.poll_unpin(cx)
        {
            any = true;
            let wanted = *number == server.link.number && server.model.stage == Stage::Dialing;
            match dialed {
                Ok(socket) if wanted => {
                    self.link = Some((*number, socket));
                    server.link_opened();
                }
                Err(_) if wanted => server.drop_link(),
                Ok(_) | Err(_) => {}
            }
            self.dialing = None;
        }
        while let Some((number, socket)) = &mut self.link
            && *number == server.link.number
            && let Poll::Ready(read) = socket.poll_take(cx)
        {
            any = true;
            if let Some(bytes) = read {
                server.link_received(&bytes);
            } else {
                server.drop_link();
                self.link = None;
            }
        }
        any
    }

    /// Opens or closes the connection to the source, as the server requires.
    fn tend_link(&mut self, to_dial: Option<String>) {
        let (number, stage) = {
            let server = self.server();
            (server.link.number, server.model.stage)
        };
        if stage == Stage::Down || self.link.as_ref().is_some_and(|(held, _)| *held != number) {
            self.link = None;
        }
        if let Some(address) = to_dial {
            let dialed = self.net.dial(self.host, &address);
            self.dialing = Some((number, dialed));
        }
    }

    /// Writes the replies, and closes connections that the server has given up.
    fn answer(&mut self) {
        let server = self.server.clone();
        let mut server = server.lock();
        for id in std::mem::take(&mut server.closed) {
            self.sockets.remove(&id);
        }
        for (id, client) in &mut server.clients {
            if let Some(socket) = self.sockets.get_mut(id).filter(|_| !client.output.is_empty()) {
                socket.put(client.output.split().freeze());
            }
        }
        if let Some((_, socket)) = self.link.as_mut().filter(|_| !server.link.output.is_empty()) {
            socket.put(server.link.output.split().freeze());
        }
    }

    /// Sends the new part of the stream to the replicas.
    async fn stream(&mut self) {
        let due = self.server().take_streams();
        for (id, bytes) in due {
            if self.dice.chance(LONG_TURNS_PERCENT) {
                let until_us = self.executor.now_us() + self.dice.below(TURN_MAX_US);
                self.executor.sleep_until_us(until_us).await;
            }
            if let Some(socket) = self.sockets.get_mut(&id) {
                socket.put(bytes);
            }
        }
    }
}
