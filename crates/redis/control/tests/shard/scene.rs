//! Three servers with the lines of `redis_conf` for a shard. The test takes the place of the leader.

use crate::common::{DEADLINE, OPEN, Watch, group, linked, name};
use crate::witness::tls::Party;
use anyhow::ensure;
use primacy_core::view::{MemberStatus, ShardStatus};
use primacy_core::{
    Action, ActionKind, Epoch, FailoverMode, GroupKind, GroupSpec, MemberSpec, Outcome, Policy, Probe,
    Promotion, RedisSpec, Shard, SiteName, Slots,
};
use primacy_redis::{Access, ActionError, ActionExecutor, ConfSecrets, Links, Topology, redis_conf};
use primacy_testbed::{RedisCluster, RedisOptions, RedisServer, Workdir, ports, wait_for};
use std::path::PathBuf;

pub(super) const PASSWORD: &str = "s3cret";
pub(super) const KEYS: u64 = 20;

pub(super) struct Scene {
    pub(super) spec: GroupSpec,
    pub(super) servers: Vec<RedisServer>,
    pub(super) access: Access,
    pub(super) links: Links,
    pub(super) executor: ActionExecutor,
    pub(super) tls: Option<Party>,
    epoch: Epoch,
    /// A node probes all the time.
    probes: [Option<Watch>; 3],
    _dir: Workdir,
}

impl Scene {
    /// The first server leads, and all have [`KEYS`] keys. Only actions introduce the servers to each other.
    pub(super) async fn start(program: Option<PathBuf>, tls: Option<Party>) -> Scene {
        let scheme = if tls.is_some() { "rediss://" } else { "" };
        let member = |member| MemberSpec {
            name: name(member),
            site: SiteName::new("east").unwrap(),
            address: format!("{scheme}127.0.0.1:{}", ports::free().unwrap()).parse().unwrap(),
            priority: 100,
            probe: Probe::Native,
        };
        let spec = GroupSpec {
            name: group(),
            kind: GroupKind::Redis(RedisSpec {
                shard: Some(Shard { cluster: group(), number: 1 }),
                rewinds: false,
                ..RedisSpec::default()
            }),
            failover: FailoverMode::Automatic,
            down_after_ms: 1_000,
            members: ["a", "b", "c"].map(member).into(),
            policy: Policy::default(),
        };
        let secrets = ConfSecrets { username: "primacy".into(), password: Some(PASSWORD.into()) };
        let (dir, mut servers) = (Workdir::create().unwrap(), Vec::new());
        for member in &spec.members {
            let mut options =
                RedisOptions::new(member.name.as_str(), dir.subdir(member.name.as_str()).unwrap());
            (options.program, options.credentials) = (program.clone(), Some(RedisCluster::operator()));
            if let Some(party) = &tls {
                options.config = party.lines(&options.dir, member.address.port);
                options.config.push("tls-cluster yes".to_owned());
            } else {
                options.port = Some(member.address.port);
            }
            options.config.push(format!("cluster-port {}", ports::free().unwrap()));
            options.config.push(redis_conf(&spec, &member.name, &secrets).unwrap());
            servers.push(RedisServer::start(options).await.unwrap());
        }
        let access = Access {
            username: Some(secrets.username),
            password: secrets.password,
            tls: tls.as_ref().map(Party::client),
        };
        let links = Links::new({
            let access = access.clone();
            move |_| access.clone()
        });
        links.set_group(&spec.name, Some(&spec));
        let executor = ActionExecutor::new(links.clone());
        let mut scene = Scene {
            spec,
            servers,
            access,
            links,
            executor,
            tls,
            epoch: Epoch(0),
            probes: Default::default(),
            _dir: dir,
        };
        (0..3).for_each(|member| scene.start_probe(member));
        scene.tell(0, "CLUSTER SET-CONFIG-EPOCH 1").await;
        scene.tell(0, "CLUSTER ADDSLOTSRANGE 0 16383").await;
        scene.promote(0).await;
        scene.open(0).await;
        for key in 0..KEYS {
            scene.tell(0, &format!("SET k{key} 1")).await;
        }
        scene.follow(&[1, 2], 0).await;
        scene
    }

    /// Repeats a command until it is accepted: a primary serves only two seconds after its start, and may be saving.
    pub(super) async fn tell(&self, member: usize, words: &str) {
        wait_for(words, DEADLINE, async || self.servers[member].query::<()>(words).await).await.unwrap();
    }

    pub(super) fn action(&self, member: usize, kind: ActionKind) -> Action {
        let MemberSpec { name, address, .. } = self.spec.members[member].clone();
        Action { group: group(), epoch: self.epoch, member: name, address, kind }
    }

    pub(super) async fn attempt(&self, member: usize, kind: ActionKind) -> Result<Outcome, ActionError> {
        self.executor.perform(&self.action(member, kind), DEADLINE).await
    }

    /// Performs an action twice, as a new leader may.
    pub(super) async fn perform(&self, member: usize, kind: ActionKind) -> [Outcome; 2] {
        [self.attempt(member, kind.clone()).await.unwrap(), self.attempt(member, kind).await.unwrap()]
    }

    pub(super) async fn promotion(&self, member: usize) -> Promotion {
        let status = self.status(member, |_, _| true).await;
        Promotion {
            expected: Some(status.replid),
            run_id: Some(status.run_id),
            admit: self.spec.members.iter().map(|member| member.name.clone()).collect(),
            refuse: vec![],
            witness: None,
            pause: None,
            // Valkey adds the slots that have keys and no owner.
            handover: None,
            slots: status
                .condition
                .shard
                .map(|shard| shard.slots.clone())
                .filter(|slots| *slots == Slots::all()),
        }
    }

    pub(super) async fn promote(&mut self, member: usize) {
        self.epoch.0 += 10;
        let [Outcome::Promoted(first), Outcome::Promoted(second)] =
            self.perform(member, ActionKind::Promote(self.promotion(member).await)).await
        else {
            panic!("it was not promoted");
        };
        assert_eq!(first.lineage.start.replid, second.lineage.start.replid);
        let table = self.table(member).await;
        assert!(table.others.is_empty() || table.myself.config_epoch > self.epoch.0 << 20, "{table:?}");
        self.status(member, |status, shard| status.is_primary() && status.is_fenced() && shard.is_promoted)
            .await;
    }

    pub(super) async fn open(&self, member: usize) {
        self.perform(member, OPEN).await;
        self.tell(member, "SET k0 1").await;
    }

    /// Returns when the members have all keys, and gossip with the primary.
    pub(super) async fn follow(&self, members: &[usize], primary: usize) {
        let address = &self.spec.members[primary].address;
        for &member in members {
            self.perform(
                member,
                ActionKind::Follow { primary: address.clone(), evict: true, keeps_data: false },
            )
            .await;
        }
        for &member in members {
            linked(&self.servers[member]).await;
            self.status(member, |status, _| status.role.follows(address)).await;
            wait_for("all keys", DEADLINE, async || {
                let keys: u64 = self.servers[member].query("DBSIZE").await?;
                ensure!(keys == KEYS, "{keys} keys");
                Ok(())
            })
            .await
            .unwrap();
        }
        for &member in members {
            let ids = [self.table(primary).await.myself.id, self.table(member).await.myself.id];
            wait_for("both connections on the bus", DEADLINE, async || {
                for (at, id) in [member, primary].into_iter().zip(&ids) {
                    let table = self.table(at).await;
                    ensure!(table.others.iter().any(|node| node.id == *id && node.is_connected), "{table:?}");
                }
                Ok(())
            })
            .await
            .unwrap();
        }
    }

    pub(super) fn fence(&self, candidate: usize) -> ActionKind {
        let MemberSpec { name, address, .. } = self.spec.members[candidate].clone();
        ActionKind::Fence { drain: Some((name, address)), within: DEADLINE }
    }

    pub(super) fn start_probe(&mut self, member: usize) {
        self.probes[member] = Some(self.watch(member));
    }

    pub(super) fn stop_probe(&mut self, member: usize) {
        self.probes[member] = None;
    }

    pub(super) fn watch(&self, member: usize) -> Watch {
        let MemberSpec { name, address, .. } = &self.spec.members[member];
        Watch::at(&self.links, name.as_str(), address)
    }

    pub(super) async fn status(
        &self,
        member: usize,
        wanted: impl Fn(&MemberStatus, &ShardStatus) -> bool,
    ) -> MemberStatus {
        let is_wanted = |status: &MemberStatus| {
            !status.loading && wanted(status, status.condition.shard.as_ref().unwrap())
        };
        self.watch(member).status("its status", is_wanted).await
    }

    pub(super) async fn table(&self, member: usize) -> Topology {
        Topology::parse(&self.servers[member].query::<String>("CLUSTER NODES").await.unwrap()).unwrap()
    }

    pub(super) async fn restart_without(&mut self, member: usize, file: &str) {
        self.tell(member, "SAVE").await;
        let server = &mut self.servers[member];
        server.kill().unwrap();
        std::fs::remove_file(server.dir().join(file)).unwrap();
        server.restart().await.unwrap();
    }
}
