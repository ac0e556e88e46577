//! Two servers behind a gate, and the steps by which a leader exchanges them.

use crate::client::{Client, SOON, eventually};
use futures::future::BoxFuture;
use primacy_core::{Epoch, Lineage, Position};
use primacy_redis::{Access, Links, Server, StreamOffset};
use primacy_redis_gate::{DurabilityTracker, StreamEnd};
use primacy_redis_gate::{
    GateTls, LocalReads, MissedMessages, ReadReason, RedisGate, RedisGateOptions, Route, Sharing, Stage,
};
use primacy_runtime::watch;
use primacy_testbed::{RedisOptions, RedisServer, Workdir};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;

/// A witness and standbys that do what the test says.
pub(crate) struct Tracker {
    offset: StreamOffset,
    pub(crate) covered: watch::Sender<u64>,
    pub(crate) covers: AtomicBool,
    pub(crate) is_leased: AtomicBool,
    pub(crate) confirms: AtomicBool,
}

impl DurabilityTracker for Tracker {
    fn barrier(&self) -> BoxFuture<'static, io::Result<StreamEnd>> {
        let offset = self.offset.clone();
        Box::pin(async move { offset.ask().await.map(StreamEnd::At) })
    }

    fn covered(&self) -> watch::Receiver<u64> {
        self.covered.subscribe()
    }

    fn is_leased(&self) -> bool {
        self.is_leased.load(Ordering::SeqCst)
    }

    fn confirm(&self, _: u64) -> BoxFuture<'static, io::Result<()>> {
        let confirms = self.confirms.load(Ordering::SeqCst);
        Box::pin(async move { if confirms { Ok(()) } else { Err(io::Error::other("a standby is away")) } })
    }

    fn want(&self, offset: u64) {
        if self.covers.load(Ordering::SeqCst) {
            self.covered.send_modify(|covered| *covered = offset.max(*covered));
        }
    }

    fn patience(&self) -> Duration {
        SOON
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Setup {
    pub(crate) is_far: bool,
    pub(crate) holds_replies: bool,
    pub(crate) local_reads: Option<LocalReads>,
    pub(crate) wait_max: Duration,
    pub(crate) on_missed_messages: MissedMessages,
    pub(crate) sharing: Sharing,
    pub(crate) threads: usize,
}

impl Setup {
    pub(crate) fn options(self) -> RedisGateOptions {
        let Setup { local_reads, wait_max, on_missed_messages, sharing, threads, .. } = self;
        RedisGateOptions {
            name: "shop".to_owned(),
            connections_max: 300,
            local_reads,
            wait_max,
            on_missed_messages,
            sharing,
            threads,
            standby_commands: Vec::new(),
        }
    }
}

pub(crate) const NEAR: Setup = Setup {
    is_far: false,
    holds_replies: true,
    local_reads: None,
    wait_max: SOON,
    on_missed_messages: MissedMessages::Ignore,
    sharing: Sharing::WhenBusy,
    threads: 1,
};
pub(crate) const FAR: Setup = Setup { is_far: true, ..NEAR };
pub(crate) const ASYNC: Setup = Setup { holds_replies: false, ..NEAR };
pub(crate) const SESSION: Setup =
    Setup { local_reads: Some(LocalReads { follows_all_connections: true, stale_max: SOON }), ..FAR };

pub(crate) struct Scene {
    pub(crate) gate: RedisGate,
    pub(crate) address: String,
    pub(crate) primary: RedisServer,
    pub(crate) standby: RedisServer,
    pub(crate) tracker: Arc<Tracker>,
    pub(crate) route: Route,
    links: Links,
    _workdir: Workdir,
}

pub(crate) async fn ask(server: &RedisServer, commands: &str) -> String {
    Client::connect(server.address()).await.ask(commands).await
}

pub(crate) async fn number(server: &RedisServer, field: &str) -> u64 {
    server.info_field(field).await.unwrap().parse().unwrap()
}

impl Scene {
    pub(crate) async fn start(setup: Setup) -> Scene {
        Scene::start_with(setup, None).await
    }

    /// `program` takes the place of the installed server.
    pub(crate) async fn start_with(setup: Setup, program: Option<PathBuf>) -> Scene {
        let workdir = Workdir::create().unwrap();
        let start = async |name| {
            let mut options = RedisOptions::new(name, workdir.subdir(name).unwrap());
            options.program.clone_from(&program);
            let lines = [
                "repl-ping-replica-period 3600",
                "repl-diskless-sync-delay 0",
                "user app on >secret ~* &* +@all",
            ];
            options.config = lines.map(str::to_owned).to_vec();
            options.config.push("user limited on >secret ~* &* +@all -@dangerous".to_owned());
            RedisServer::start(options).await.unwrap()
        };
        let (primary, standby) = tokio::join!(start("a"), start("b"));
        ask(&standby, &format!("REPLICAOF 127.0.0.1 {}", primary.port())).await;
        let links = Links::new(|_| Access::default());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let Setup { is_far, holds_replies, local_reads, .. } = setup;
        let gate = RedisGate::spawn(listener.into(), setup.options(), GateTls::default());
        wait_attached(&primary, &standby).await;
        let (route, tracker) = route_to(&links, &primary, &standby, Epoch(1)).await;
        let route = Route { is_far, holds_replies, ..route };
        let scene = Scene { gate, address, primary, standby, tracker, route, links, _workdir: workdir };
        scene.lead(Stage::Open(None));
        let known = if local_reads.is_some() { ReadReason::Fresh } else { ReadReason::Strong };
        let mut client = scene.client().await;
        eventually("the table of commands", async || {
            client.ask("GET a").await == "nil" && scene.gate.reads_total(known) > 0
        })
        .await;
        scene
    }

    pub(crate) async fn client(&self) -> Client {
        Client::connect(&self.address).await
    }

    pub(crate) fn lead(&self, stage: Stage) {
        self.gate.lead(Some(&Route { stage, ..self.route.clone() }));
    }

    /// Tells the gate that a transition has begun.
    pub(crate) fn announce(&self, is_planned: bool) {
        self.lead(Stage::Leaving { next: server(&self.links, &self.standby), is_planned });
    }

    /// Begins a switchover, and waits as the leader does before it fences.
    pub(crate) async fn stop(&self) {
        self.announce(true);
        eventually("the last replies", async || self.gate.has_stopped()).await;
    }

    pub(crate) async fn fence(&self) {
        assert_eq!(
            ask(&self.primary, "CONFIG SET min-replicas-to-write 1000; CLIENT PAUSE 60000 WRITE").await,
            "OK; OK"
        );
    }

    pub(crate) async fn lift(&self) {
        assert_eq!(ask(&self.primary, "CONFIG SET min-replicas-to-write 0; CLIENT UNPAUSE").await, "OK; OK");
    }

    pub(crate) async fn drain(&self) {
        wait_attached(&self.primary, &self.standby).await;
    }

    /// Gives the standby a write of which the gate knows nothing. A write that follows could be that one.
    pub(crate) async fn write_unseen(&self) {
        assert_eq!(ask(&self.primary, "SET unseen 1").await, "OK");
        self.drain().await;
    }

    /// Exchanges the roles. The gate hears of it with the next call of [`Scene::lead`].
    pub(crate) async fn promote(&mut self, has_all: bool) {
        assert_eq!(
            ask(&self.standby, "CONFIG SET min-replicas-to-write 1000; REPLICAOF NO ONE").await,
            "OK; OK"
        );
        std::mem::swap(&mut self.primary, &mut self.standby);
        let (route, tracker) =
            route_to(&self.links, &self.primary, &self.standby, Epoch(self.route.epoch.0 + 1)).await;
        let Route { is_far, holds_replies, .. } = self.route;
        (self.route, self.tracker) = (Route { has_all, is_far, holds_replies, ..route }, tracker);
    }

    /// Points the old primary at the new one, and closes its clients.
    pub(crate) async fn demote(&self) {
        let mut leader = Client::connect(self.standby.address()).await;
        leader.ask(&format!("REPLICAOF 127.0.0.1 {}; CLIENT UNPAUSE", self.primary.port())).await;
        leader.ask("CLIENT LIST").await;
        leader.ask("CLIENT KILL TYPE normal; CLIENT KILL TYPE pubsub").await;
    }

    pub(crate) async fn open(&self) {
        self.lift().await;
        self.lead(Stage::Open(None));
    }

    /// The steps of a switchover that follow the fence.
    pub(crate) async fn finish_switchover(&mut self) {
        self.announce(true);
        self.drain().await;
        self.promote(true).await;
        self.lead(Stage::Opening);
        eventually("subscribers and scripts to move", async || self.gate.is_closed()).await;
        self.demote().await;
        self.open().await;
    }

    pub(crate) async fn switch_over(&mut self) {
        self.drain().await;
        self.stop().await;
        self.fence().await;
        self.finish_switchover().await;
    }

    /// The steps of a failover, after the primary has died or frozen.
    pub(crate) async fn fail_over(&mut self) {
        self.announce(false);
        self.promote(false).await;
        self.lead(Stage::Opening);
        self.open().await;
    }

    pub(crate) async fn wait_blocked(&self, clients: u64) {
        eventually("blocked clients", async || number(&self.primary, "blocked_clients").await == clients)
            .await;
    }

    pub(crate) async fn wait_held(&self, bytes: u64) {
        eventually("held replies", async || self.gate.stats().held_bytes == bytes).await;
    }
}

pub(crate) async fn wait_attached(primary: &RedisServer, standby: &RedisServer) {
    eventually("the standby to have all", async || {
        // A primary streams to a new replica only after its first acknowledgement.
        let (sent, applied) = (primary.replication().await.unwrap(), standby.replication().await.unwrap());
        (sent.replid, sent.offset_bytes) == (applied.replid, applied.offset_bytes) && sent.has_online_replica
    })
    .await;
}

fn server(links: &Links, of: &RedisServer) -> Server {
    Server::new(links, &"shop".parse().unwrap(), &of.name().parse().unwrap(), &of.address().parse().unwrap())
}

pub(crate) async fn route_to(
    links: &Links,
    primary: &RedisServer,
    standby: &RedisServer,
    epoch: Epoch,
) -> (Route, Arc<Tracker>) {
    let info = primary.info().await.unwrap();
    let (run_id, address) = (info["run_id"].clone(), primary.address().parse().unwrap());
    let offset = StreamOffset::new(
        links,
        &"shop".parse().unwrap(),
        &primary.name().parse().unwrap(),
        &address,
        &run_id,
        SOON,
    );
    let [covers, is_leased, confirms] = [true, true, false].map(AtomicBool::new);
    let tracker = Arc::new(Tracker { offset, covered: watch::channel(0).0, covers, is_leased, confirms });
    let offset_bytes = info["second_repl_offset"].parse::<u64>().map_or(0, |next| next - 1);
    let stream = primary.replication().await.unwrap();
    let start = Position { replid: stream.replid, offset_bytes };
    let route = Route {
        epoch,
        lineage: Lineage { run_id, start, previous: Some(stream.previous_replid) },
        has_all: false,
        probed_bytes: 0,
        primary: server(links, primary),
        is_far: false,
        standbys: vec![server(links, standby)],
        local_standby: Some(server(links, standby)),
        tracker: Some(tracker.clone()),
        holds_replies: true,
        stage: Stage::Closed,
    };
    (route, tracker)
}
