//! Real servers on this machine.

use super::{Connection, Machines, PATIENCE};
use primacy_testbed::{RedisOptions, RedisServer, Workdir};
use std::io::Read;
use std::net::TcpStream;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

pub(super) struct Real {
    runtime: Runtime,
    begun: Instant,
    servers: Vec<RedisServer>,
    _dir: Workdir,
}

impl Machines for Real {
    type Connection = TcpStream;

    fn boot(confs: Vec<String>) -> Real {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let dir = Workdir::create().unwrap();
        let start = |(at, conf): (usize, String)| {
            let name = format!("server-{at}");
            let mut options = RedisOptions::new(&name, dir.subdir(&name).unwrap());
            options.config = vec![conf];
            runtime.block_on(RedisServer::start(options)).unwrap()
        };
        let servers = confs.into_iter().enumerate().map(start).collect();
        Real { runtime, begun: Instant::now(), servers, _dir: dir }
    }

    fn address(&self, at: usize) -> String {
        self.servers[at].address().to_owned()
    }

    fn dial(&self, at: usize) -> Option<TcpStream> {
        let stream = TcpStream::connect(self.address(at)).ok()?;
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        Some(stream)
    }

    fn wait(&self, time: Duration) {
        std::thread::sleep(time);
    }

    fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }

    fn set_running(&mut self, at: usize, runs: bool) {
        let server = &mut self.servers[at];
        if runs { self.runtime.block_on(server.restart()).unwrap() } else { server.kill().unwrap() }
    }

    fn set_frozen(&mut self, at: usize, is_frozen: bool) {
        if is_frozen { self.servers[at].freeze() } else { self.servers[at].thaw() }.unwrap();
    }
}

impl Connection for TcpStream {
    fn discard_input(&mut self) {
        self.set_nonblocking(true).unwrap();
        while self.read(&mut [0; 4096]).is_ok_and(|length| length > 0) {}
    }
}
