//! Simulated servers without nodes, for the scripts of `tests/conformance`.

use super::process::Process;
use super::{DiskData, Server};
use crate::executor::{Clock, Executor, Pace};
use crate::net::{LinkQuality, Net, Socket};
use bytes::{Buf, Bytes};
use futures::FutureExt;
use parking_lot::Mutex;
use primacy_sim::Dice;
use primacy_sim::conformance::{Connection, Machines, PATIENCE};
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

const CLIENT_HOST: u64 = 99;

/// Servers in a world of their own. Its time passes only while the caller waits.
pub struct ServersAlone {
    net: Net,
    /// The `redis.conf` and the last process of each server.
    servers: Vec<(String, Option<Arc<Mutex<Server>>>)>,
}

fn host(at: usize) -> u64 {
    at as u64 + 1
}

/// Runs the world until `look` finds something, or until the time is over.
fn run_until<T>(net: &Net, within: Duration, mut look: impl FnMut(&mut Context<'_>) -> Poll<T>) -> Option<T> {
    let (executor, mut cx) = (net.executor(), Context::from_waker(Waker::noop()));
    let mut over = executor.sleep_until_us(executor.now_us() + within.as_micros() as u64);
    while over.poll_unpin(&mut cx).is_pending() {
        if let Poll::Ready(found) = look(&mut cx) {
            return Some(found);
        }
        executor.step();
    }
    None
}

impl Machines for ServersAlone {
    type Connection = BlockingSocket;

    fn boot(confs: Vec<String>) -> ServersAlone {
        let executor = Executor::new(1, Pace { in_order: true, step_us: 1 });
        let link_quality = LinkQuality { delay_min_us: 50, delay_max_us: 100, loss_percent: 0 };
        let servers = confs.into_iter().map(|conf| (conf, None)).collect();
        let mut all = ServersAlone { net: Net::new(executor, 1, link_quality, None), servers };
        (0..all.servers.len()).for_each(|at| all.set_running(at, true));
        all
    }

    fn address(&self, at: usize) -> String {
        format!("198.51.100.{}:6379", host(at))
    }

    fn dial(&self, at: usize) -> Option<BlockingSocket> {
        let mut dialing = self.net.dial(CLIENT_HOST, &self.address(at));
        let socket = run_until(&self.net, PATIENCE, |cx| dialing.poll_unpin(cx))?.ok()?;
        Some(BlockingSocket { net: self.net.clone(), socket, unread: Bytes::new() })
    }

    fn wait(&self, time: Duration) {
        run_until(&self.net, time, |_| Poll::<()>::Pending);
    }

    fn elapsed(&self) -> Duration {
        Duration::from_micros(self.net.executor().now_us())
    }

    fn set_running(&mut self, at: usize, runs: bool) {
        let (net, executor, host, address) = (&self.net, self.net.executor(), host(at), self.address(at));
        if !runs {
            net.gone(host, false);
            return executor.kill(host);
        }
        let ((conf, process), now_us) = (&mut self.servers[at], executor.now_us());
        let dump = process.take().map_or_else(DiskData::default, |ended| ended.lock().files.dump.clone());
        let server = Arc::new(Mutex::new(Server::boot(conf, dump, Dice::new(now_us, host), now_us, None)));
        *process = Some(server.clone());
        let running =
            Process::new(net.clone(), host, server, net.accept_at(&address, host), Dice::new(2, host));
        executor.spawn_at(executor.begin(host, Clock::default()), running.run());
    }

    fn set_frozen(&mut self, at: usize, is_frozen: bool) {
        if is_frozen {
            return self.net.executor().freeze(host(at));
        }
        self.servers[at].1.iter().for_each(|server| server.lock().thawed());
        self.net.executor().thaw(host(at));
    }
}

impl Drop for ServersAlone {
    fn drop(&mut self) {
        self.net.executor().end();
        self.net.end();
    }
}

/// A connection whose reads let the world run.
pub struct BlockingSocket {
    net: Net,
    socket: Socket,
    unread: Bytes,
}

impl Read for BlockingSocket {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.unread.is_empty() {
            let taken = run_until(&self.net, PATIENCE, |cx| self.socket.poll_take(cx));
            self.unread = taken.ok_or(io::ErrorKind::TimedOut)?.unwrap_or_default();
        }
        (&mut self.unread).reader().read(to)
    }
}

impl Write for BlockingSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.socket.put(Bytes::copy_from_slice(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Connection for BlockingSocket {
    fn discard_input(&mut self) {
        let _ = self.socket.poll_take(&mut Context::from_waker(Waker::noop()));
    }
}
