//! Two servers with the users of `redis_conf`. The test takes the place of the leader and of the witness.

use super::load;
use crate::common::{self, DEADLINE, address, group, name};
use crate::conf::{Group, PASSWORD, start_program};
use crate::witness::rescue::{Served, serve};
use anyhow::ensure;
use futures::StreamExt;
use futures::stream::BoxStream;
use primacy_core::{ActionKind, Epoch, NodeId, Position, RewindEnd, RewindOrder};
use primacy_redis::{ActionExecutor, Links, RewindFeed, TailAccess, TailServer};
use primacy_testbed::{RedisServer, wait_for};
use std::path::PathBuf;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

const LINES: [&str; 4] = [
    "enable-debug-command local",
    "repl-backlog-size 32mb",
    "repl-diskless-sync no",
    "repl-ping-replica-period 1",
];

pub(super) struct Scene {
    pub(super) group: Group,
    tails: Served,
}

impl Scene {
    /// The first server is the primary, and the second follows it.
    pub(super) async fn start(program: Option<PathBuf>, lines: &[&str]) -> Scene {
        let group = start_program(program, &[&LINES, lines].concat()).await;
        let scene = Scene { group, tails: serve(TailServer::new()).await };
        open(scene.primary()).await;
        scene.follow().await;
        scene
    }

    pub(super) fn primary(&self) -> &RedisServer {
        &self.group.servers[0]
    }

    pub(super) fn member(&self) -> &RedisServer {
        &self.group.servers[1]
    }

    /// Promotes the standby. The former primary is the member then, and still accepts writes.
    pub(super) async fn fork(&mut self) {
        self.wait_equal().await;
        open(self.member()).await;
        self.group.servers.reverse();
    }

    /// Lets the member follow the primary, which admits it. Returns whether that took a full copy.
    pub(super) async fn follow(&self) -> bool {
        let before = self.primary().info_field("sync_full").await.unwrap();
        tell(self.primary(), &format!("ACL SETUSER primacy-repl-{} on", self.member().name())).await;
        tell(self.member(), &format!("REPLICAOF 127.0.0.1 {}", self.primary().port())).await;
        common::linked(self.member()).await;
        self.primary().info_field("sync_full").await.unwrap() != before
    }

    /// Keys that expire keep both apart for a moment.
    pub(super) async fn wait_equal(&self) {
        let equal = async || {
            let (ours, theirs) = (load::digest(self.member()).await?, load::digest(self.primary()).await?);
            ensure!(ours == theirs, "{:?}", ours.iter().zip(&theirs).find(|(ours, theirs)| ours != theirs));
            Ok(())
        };
        wait_for("equal data", DEADLINE, equal).await.unwrap();
    }

    /// Rewinds the member. `goes_on` is asked before each step.
    pub(super) async fn rewind(&self, goes_on: impl Fn() -> bool + Send + Sync + 'static) -> RewindEnd {
        let (member, primary) = (self.member(), self.primary());
        tell(member, "REPLICAOF 127.0.0.1 1").await;
        let info = primary.info().await.unwrap();
        let offset_bytes = info["second_repl_offset"].parse::<u64>().unwrap() - 1;
        let order = RewindOrder {
            by: NodeId(1),
            of: Epoch(7),
            diverged: info["master_replid2"].clone(),
            fork: Position { replid: info["master_replid2"].clone(), offset_bytes },
            primary: name(primary.name()),
            primary_address: address(primary),
            replid: info["master_replid"].clone(),
            witness: NodeId(1),
            members: vec![name("a"), name("b")],
        };
        let access = self.group.access.clone();
        let executor =
            ActionExecutor::new(Links::new(move |_| access.clone())).permitted_by(move |_| goes_on());
        let feed = RewindFeed {
            tails: &self.tails.server,
            address: format!("127.0.0.1:{}", self.tails.port).parse().unwrap(),
            access: TailAccess::members(&group(), &order.members, PASSWORD),
        };
        let action = common::action(member, ActionKind::Rewind(Box::new(order.clone())));
        executor
            .rewind(&action, &order, feed, stream(primary, offset_bytes).await)
            .await
            .unwrap_or_else(RewindEnd::GivenUp)
    }
}

/// The stream of a server after an offset.
pub(super) async fn stream(
    server: &RedisServer,
    from: u64,
) -> BoxStream<'static, Result<bytes::Bytes, String>> {
    let mut socket = BufReader::new(TcpStream::connect(server.address()).await.unwrap());
    let request = format!("PSYNC {} {}\r\n", server.info_field("master_replid").await.unwrap(), from + 1);
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut line = String::new();
    socket.read_line(&mut line).await.unwrap();
    assert!(line.starts_with("+CONTINUE"), "{line}");
    let chunks = futures::stream::unfold(socket, async |mut socket| {
        let mut chunk = Vec::with_capacity(5_000);
        socket.read_buf(&mut chunk).await.is_ok_and(|count| count > 0).then(|| (Ok(chunk.into()), socket))
    });
    futures::stream::iter([Ok(bytes::Bytes::new())]).chain(chunks).boxed()
}

pub(super) async fn tell(server: &RedisServer, words: &str) {
    let _: redis::Value = server.query(words).await.unwrap();
}

/// The test's own reader acknowledges nothing, so the primary must not close it.
async fn open(server: &RedisServer) {
    tell(server, "REPLICAOF NO ONE").await;
    tell(server, "CONFIG SET min-replicas-to-write 0 repl-timeout 60").await;
}
