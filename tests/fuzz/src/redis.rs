//! Any bytes in place of Redis' replies, or of a replica's commands, are an answer or end the connection.

use futures::future::{BoxFuture, FutureExt};
use primacy_core::{Address, GroupName, Lineage, MemberName, Moment, Position, WallTime};
use primacy_redis::{Access, Links, Tail, TailAccess, TailServer, Witness, WitnessOptions, inspect};
use primacy_runtime::{Backend, BackendSocket, Job, Socket, Stream, install};
use std::io::{self, Cursor};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PATIENCE: Duration = Duration::from_secs(5);

/// A simulated clock that advances when all tasks wait, and servers that all send the same bytes.
struct Hostile {
    began: Instant,
    said: Vec<u8>,
}

impl Backend for Hostile {
    fn now(&self) -> Moment {
        Moment(0).after(self.began.elapsed())
    }

    fn wall(&self) -> WallTime {
        WallTime(0)
    }

    fn random_u64(&self) -> u64 {
        7
    }

    fn spawn(&self, job: Job) {
        tokio::spawn(job);
    }

    fn sleep_until(&self, at: Moment) -> BoxFuture<'static, ()> {
        tokio::time::sleep_until(self.began + at.since(Moment(0))).boxed()
    }

    fn connect(&self, _: &str) -> BoxFuture<'static, io::Result<Socket>> {
        let (stream, address) = (Box::new(says(self.said.clone())), ([10, 0, 0, 1], 6379).into());
        let socket = BackendSocket { stream, local: address, peer: address, forgets_unsent: Arc::default() };
        async move { Ok(socket.into()) }.boxed()
    }
}

/// A stream that returns these bytes and then ends. It accepts all writes.
fn says(bytes: Vec<u8>) -> impl Stream {
    tokio::io::join(Cursor::new(bytes), tokio::io::sink())
}

async fn listen_to(said: Vec<u8>) {
    let (Ok(group), Ok(member)) = (GroupName::new("g"), MemberName::new("m")) else { return };
    let address = Address { host: "10.0.0.1".to_owned(), port: 6379, tls: false };
    let _ = inspect(&address, &Access::default(), &[], &TailAccess::any_client(), PATIENCE).await;

    let server = TailServer::new();
    let tail = Tail::new("h".repeat(40), 100, 1 << 16);
    let _ = tail.append(100, b"*1\r\n$4\r\nPING\r\n");
    tail.seal();
    let _offered = server.offer(&group, tail, TailAccess::any_client());
    let _ = tokio::time::timeout(PATIENCE, server.answer(says(said), "replica")).await;

    let start = Position { replid: "h".repeat(40), offset_bytes: 0 };
    let options = WitnessOptions {
        group,
        member,
        address,
        announce: ("10.0.0.2".to_owned(), 7102),
        tail_max_bytes: 1 << 16,
        lineage: Lineage { run_id: "r".repeat(40), start, previous: None },
        standbys: 0,
        kept: None,
        until: primacy_runtime::now().after(PATIENCE),
    };
    let witness = Witness::attach(&Links::new(|_| Access::default()), options);
    primacy_runtime::sleep(PATIENCE).await;
    let status = witness.seal();
    assert!(status.start_bytes <= status.end_bytes, "{status:?}");
}

/// Gives the bytes to each function that reads from a Redis server or a replica.
///
/// # Panics
/// When the tail of a witness ends before its start.
pub fn redis(said: &[u8]) {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()
    else {
        return;
    };
    runtime.block_on(async {
        let _installed = install(Arc::new(Hostile { began: Instant::now(), said: said.to_vec() }));
        listen_to(said.to_vec()).await;
    });
}
