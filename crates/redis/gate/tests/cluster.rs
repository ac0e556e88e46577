//! A gate before a Redis Cluster of two shards. The keys `b`, `c` and `f` are in the first one, and `a` is in the second.

use crate::client::{CLOSED, Client, eventually};
use crate::scene::{SESSION, Setup, ask, route_to, wait_attached};
use primacy_core::Epoch;
use primacy_redis::{Access, Links, Server};
use primacy_redis_gate::{
    ClusterGate, ClusterGateOptions, GateTls, ReadReason, RedisGate, Route, SharedCount, Sharing, Stage,
};
use primacy_testbed::{RedisCluster, RedisClusterOptions, RedisServer, Tool};
use std::path::PathBuf;
use tokio::net::TcpListener;

const ROLE: &str = Server::PRIMARY_ROLE;
const FENCE: &str = "CONFIG SET min-replicas-to-write 1000; CLIENT PAUSE 60000 WRITE";
const LIFT: &str = "CONFIG SET min-replicas-to-write 0; CLIENT UNPAUSE";

struct Scene {
    /// The gate's addresses: for applications, for each shard, and a spare one. Clients are told `gate:1` and `gate:2`.
    addresses: Vec<String>,
    gates: Vec<RedisGate>,
    /// The route of the first shard.
    route: Route,
    redis: RedisCluster,
    _cluster: ClusterGate,
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_shard_looks_like_one_server_that_stays() {
    check(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_shard_of_the_newest_servers_does_too() {
    for program in [Tool::Redis8, Tool::Valkey].map(Tool::require) {
        check(Some(program)).await;
    }
}

async fn check(program: Option<PathBuf>) {
    let mut scene = Scene::start(program).await;
    let shown = scene.shows_only_gates().await;
    scene.shares_and_reads_at_the_standby().await;
    scene.moves_sessions().await;
    assert_eq!(scene.shows_only_gates().await, shown);
    scene.follows_a_slot_that_moves().await;
    scene.closes_a_subscriber_after_a_takeover_by_hand().await;
}

async fn route(primary: &RedisServer, standby: &RedisServer, epoch: u64) -> Route {
    let route = route_to(&Links::new(|_| Access::default()), primary, standby, Epoch(epoch)).await.0;
    Route { stage: Stage::Open(None), is_far: true, has_all: true, ..route }
}

impl Scene {
    async fn start(program: Option<PathBuf>) -> Scene {
        let lines = ["repl-ping-replica-period 3600", "user blind on >secret ~* &* +@all -cluster"];
        let redis = RedisCluster::start(RedisClusterOptions {
            sites: vec!["east".to_owned(), "west".to_owned()],
            homes: vec![0, 0],
            lines: lines.map(str::to_owned).to_vec(),
            program,
            ..RedisClusterOptions::default()
        });
        let (redis, mut listeners) = (Box::pin(redis).await.unwrap(), Vec::new());
        for _ in 0..4 {
            listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
        }
        let addresses = listeners.iter().map(|listener| listener.local_addr().unwrap().to_string()).collect();
        let options =
            ClusterGateOptions { name: "shop".to_owned(), ports: 1..=2, announce: Some("gate".to_owned()) };
        let cluster = ClusterGate::spawn(listeners.into_iter().map(Into::into).collect(), options);
        // Gossip knows the members by other addresses.
        let by_name = |of: &RedisServer| {
            let (links, address) = (Links::new(|_| Access::default()), format!("localhost:{}", of.port()));
            Server::new(
                &links,
                &"shop".parse().unwrap(),
                &of.name().parse().unwrap(),
                &address.parse().unwrap(),
            )
        };
        cluster.set_shards(
            redis.shards.iter().map(|it| (it.number, it.group.servers().map(by_name).collect())).collect(),
        );
        let (mut gates, mut routes) = (Vec::new(), Vec::new());
        for shard in &redis.shards {
            let options = Setup { sharing: Sharing::Always, ..SESSION }.options();
            let gate = cluster.spawn_shard(shard.number, options, GateTls::default());
            routes.push(route(shard.at("east").unwrap(), shard.at("west").unwrap(), 1).await);
            gate.lead(routes.last());
            gates.push(gate);
        }
        Scene { addresses, gates, route: routes.remove(0), redis, _cluster: cluster }
    }

    async fn client(&self, port: usize) -> Client {
        Client::connect(&self.addresses[port]).await
    }

    /// Returns the table of nodes.
    async fn shows_only_gates(&self) -> String {
        let (mut client, mut other) = (self.client(1).await, self.client(2).await);
        let (one, two) = (client.ask("CLUSTER MYID").await, other.ask("CLUSTER MYID").await);
        eventually("the members to answer", async || {
            client.ask("GET a").await == "-MOVED 15495 gate:2"
                && other.ask("GET b").await == "-MOVED 3300 gate:1"
        })
        .await;
        let slots = format!("[[0 8191 [gate 1 {one} []]] [8192 16383 [gate 2 {two} []]]]");
        for port in 0..self.addresses.len() {
            assert_eq!(self.client(port).await.ask("CLUSTER SLOTS").await, slots);
        }
        assert_eq!(client.ask("MULTI; CLUSTER SLOTS; EXEC").await, format!("OK; QUEUED; [{slots}]"));
        let shards = [("0 8191", &one, 1), ("8192 16383", &two, 2)].map(|(slots, id, port)| {
            let rest = format!("ip gate endpoint gate role {ROLE} replication-offset 0 health online");
            format!("[slots [{slots}] nodes [[id {id} port {port} tls-port {port} {rest}]]]")
        });
        assert_eq!(client.ask("CLUSTER SHARDS").await, format!("[{}]", shards.join(" ")));
        let nodes = format!(
            "{one} gate:1@1 myself,{ROLE} - 0 0 1 connected 0-8191\n{two} gate:2@2 {ROLE} - 0 0 2 connected 8192-16383\n"
        );
        for protocol in [2, 3] {
            client.ask(&format!("HELLO {protocol}")).await;
            assert_eq!(
                client.ask(&format!("CLUSTER NODES; CLUSTER REPLICAS {two}")).await,
                format!("{nodes}; []")
            );
            assert_eq!(client.ask("PUBSUB NUMSUB nothing; PUBSUB NUMPAT").await, "[nothing 0]; 0");
            assert!(client.ask("CLUSTER INFO").await.contains("cluster_known_nodes:2\r\n"));
            for command in ["SET a 1", "EVAL return~1 1 a", "SSUBSCRIBE a", "XREAD BLOCK 0 STREAMS a $"] {
                assert_eq!(client.ask(command).await, "-MOVED 15495 gate:2", "{command}");
            }
        }
        assert_eq!(client.ask("CLUSTER SHARDS").await, "[(map) (map)]");
        assert_eq!(
            client.ask("AUTH blind secret; CLUSTER SLOTS; CLUSTER MYID").await,
            "OK; -NOPERM; -NOPERM"
        );
        for command in ["GET a", "CLUSTER SLOTS"] {
            let mut unpaired = self.client(1).await;
            assert_eq!([unpaired.ask("CLIENT REPLY ON").await, unpaired.ask(command).await], ["OK", CLOSED]);
        }
        nodes
    }

    async fn shares_and_reads_at_the_standby(&self) {
        let (gate, mut client) = (&self.gates[0], self.client(1).await);
        let [primary, standby] = ["east", "west"].map(|site| self.redis.shards[0].at(site).unwrap());
        let shared = || gate.shared_total(SharedCount::Requests);
        eventually("a shared read at the standby", async || {
            let before = (
                shared(),
                standby.command_count("strlen", "calls").await.unwrap(),
                gate.reads_total(ReadReason::StandbyFailed),
            );
            assert_eq!(client.ask("STRLEN b").await, "0");
            shared() > before.0
                && standby.command_count("strlen", "calls").await.unwrap() > before.1
                && gate.reads_total(ReadReason::StandbyFailed) == before.2
        })
        .await;
        eventually("a shared write that the standby lacks", async || {
            standby.thaw().unwrap();
            assert_eq!(ask(primary, "SET b 1; WAIT 1 0").await, "OK; 1");
            standby.freeze().unwrap();
            let before = shared();
            assert_eq!(client.ask("SET b 1").await, "OK");
            shared() > before
        })
        .await;
        assert_eq!(client.ask("WAIT 1 20").await, "0");
        standby.thaw().unwrap();
        assert_eq!(client.ask("WAIT 1 0").await, "1");
    }

    async fn moves_sessions(&mut self) {
        let [old, new] = ["east", "west"].map(|site| self.redis.shards[0].at(site).unwrap());
        let (gate, mut clients) = (&self.gates[0], Vec::new());
        for begin in
            ["SSUBSCRIBE b; SSUBSCRIBE c", "HELLO 3; SSUBSCRIBE b", "SUBSCRIBE news", "MULTI; INCR b", "PING"]
        {
            let mut client = self.client(1).await;
            client.ask(begin).await;
            clients.push(client);
        }
        let [subscriber, in_resp3, global, queuing, popper] = &mut clients[..] else { unreachable!() };
        popper.send("BLPOP f 0").await;
        eventually("a blocked client", async || old.info_field("blocked_clients").await.unwrap() == "1")
            .await;
        let stage = Stage::Leaving { next: self.route.standbys[0].clone(), is_planned: true };
        gate.lead(Some(&Route { stage, ..self.route.clone() }));
        eventually("the last replies", async || gate.has_stopped()).await;
        ask(old, FENCE).await;
        wait_attached(old, new).await;
        assert_eq!(ask(new, &format!("{FENCE}; CLUSTER FAILOVER TAKEOVER")).await, "OK; OK; OK");
        eventually("the demotion", async || ask(old, "GET b").await.starts_with("-MOVED")).await;
        self.route = route(new, old, 2).await;
        gate.lead(Some(&Route { stage: Stage::Opening, ..self.route.clone() }));
        eventually("the subscribers to move", async || gate.is_closed()).await;
        ask(old, LIFT).await;
        ask(new, LIFT).await;
        gate.lead(Some(&self.route));

        assert_eq!(queuing.ask("EXEC; RPUSH f 1; SPUBLISH b 1; SPUBLISH c 2").await, "[2]; 1; 2; 1");
        assert_eq!(popper.reply().await, "[f 1]");
        assert_eq!(subscriber.replies(2).await, "[smessage b 1]; [smessage c 2]");
        assert_eq!(in_resp3.reply().await, "[smessage b 1]");
        assert_eq!(global.reply().await, CLOSED);
        self.redis.wait_whole(crate::client::SOON).await.unwrap();
    }

    async fn closes_a_subscriber_after_a_takeover_by_hand(&self) {
        let [old, new] = ["east", "west"].map(|site| self.redis.shards[1].at(site).unwrap());
        let mut subscriber = self.client(2).await;
        subscriber.ask("SSUBSCRIBE a").await;
        self.redis.wait_whole(crate::client::SOON).await.unwrap();
        assert_eq!(ask(new, "CLUSTER FAILOVER TAKEOVER").await, "OK");
        eventually("the demotion", async || ask(old, "GET a").await.starts_with("-MOVED")).await;
        // Not every server version ends the subscription.
        if ask(old, "PUBSUB SHARDNUMSUB a").await == "[a 0]" {
            assert_eq!(subscriber.reply().await, "[sunsubscribe a 0]");
            self.gates[1].lead(Some(&Route { has_all: false, ..route(new, old, 2).await }));
            assert_eq!(subscriber.reply().await, CLOSED);
        }
    }

    async fn follows_a_slot_that_moves(&self) {
        let [source, target] =
            [(0, "west"), (1, "east")].map(|(shard, site)| self.redis.shards[shard].at(site).unwrap());
        let (from, to) = (ask(source, "CLUSTER MYID").await, ask(target, "CLUSTER MYID").await);
        let (mut client, mut other) = (self.client(1).await, self.client(2).await);
        client.ask("HELLO 3; SSUBSCRIBE c; SSUBSCRIBE b").await;
        // Valkey waits for its standbys, and may give up.
        let set = async |server, state: String| {
            eventually(&state, async || ask(server, &format!("CLUSTER SETSLOT 7365 {state}")).await == "OK")
                .await;
        };
        set(target, format!("IMPORTING {from}")).await;
        set(source, format!("MIGRATING {to}")).await;
        assert_eq!(client.ask("INCR c").await, "-ASK 7365 gate:2");
        for (command, reply) in
            [("ASKING; INCR c", "OK; 1"), ("ASKING", "OK"), ("GET c", "1"), ("GET c", "-MOVED 7365 gate:1")]
        {
            assert_eq!(other.ask(command).await, reply);
        }
        client.send("BLPOP f 0").await;
        set(target, format!("NODE {to}")).await;
        set(source, format!("NODE {to}")).await;
        ask(source, "RPUSH f 2").await;
        assert_eq!(client.replies(2).await, "[sunsubscribe c 1]; [f 2]");
        assert_eq!(client.ask("SUNSUBSCRIBE; GET c").await, "[sunsubscribe b 0]; -MOVED 7365 gate:2");
        assert!(client.ask("CLUSTER NODES").await.ends_with(" 7365 8192-16383\n"));
    }
}
