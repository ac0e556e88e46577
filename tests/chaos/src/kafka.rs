//! Acts with a Kafka group: a cluster at each site, and `durability = "site"` with its defaults.
//!
//! After each round, every record that an application had acknowledged or has read must be at its offset. While only
//! one site fails, the applications must go on without an operator.
//!
//! In an act with two versions the old release founds the cluster, and one node is upgraded before the first fault. A
//! killed node comes back upgraded, unless it is the last old one.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use primacy_testbed::kafka::{Application, GROUP, KafkaDeployment, KafkaDeploymentOptions};
use primacy_testbed::{KafkaCluster, Node};
use primacy_wan::{Wan, WanOptions};
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::time::sleep;

use crate::act::ActOptions;
use crate::check::converges::BOUND;
use crate::fault::SITES;
use crate::schedule;

const TOPIC: &str = "orders";

/// The applications end by themselves after ten minutes.
const ACT_MAX: Duration = Duration::from_mins(6);

#[derive(Clone, Copy, Debug)]
enum KafkaFault {
    KillCluster,
    FreezeCluster,
    KillNode,
    FreezeNode,
    LoseSite,
    Isolate,
    /// No packet passes between the site and the next one.
    Cut,
    Switchover,
}

const FAULTS: [KafkaFault; 8] = {
    use KafkaFault::{Cut, FreezeCluster, FreezeNode, Isolate, KillCluster, KillNode, LoseSite, Switchover};
    [KillCluster, FreezeCluster, KillNode, FreezeNode, LoseSite, Isolate, Cut, Switchover]
};

struct KafkaWorld {
    applications: Vec<Application>,
    north: KafkaCluster,
    d: KafkaDeployment,
    wan: Wan,
    /// The sites whose cluster was killed in this round.
    killed: Vec<usize>,
}

/// Runs acts until their time is over. Returns false if a promise was broken.
pub(crate) fn run(mut options: ActOptions<'_>) -> Result<bool> {
    let (mut lines, mut is_kept) = (Vec::new(), true);
    while is_kept && Instant::now() < options.until {
        let rtt = Duration::from_millis(schedule::setting(options.seed, options.number).rtt_ms);
        let mut note = |line: String| {
            say!("{line}");
            lines.push(line + "\n");
        };
        note(format!("act {}: {rtt:?} between sites", options.number));
        is_kept = Wan::run(&WanOptions::with_rtt(rtt), async |wan| act(wan, options, &mut note).await)??;
        options.number += 1;
    }
    std::fs::write(options.report.join("report.txt"), lines.concat())?;
    say!("chaos: report in {}", options.report.display());
    Ok(is_kept)
}

async fn act(wan: Wan, options: ActOptions<'_>, note: &mut impl FnMut(String)) -> Result<bool> {
    let until = options.until.min(Instant::now() + ACT_MAX);
    let mut world = KafkaWorld::start(wan, options).await?;
    for round in (0..=u64::MAX).take_while(|_| Instant::now() < until) {
        let old = world.old_nodes();
        if !old.is_empty() {
            note(format!("  nodes of the old release: {old:?}"));
        }
        if let Err(violation) =
            world.round(&mut schedule::generator(options.seed, options.number, round), note).await
        {
            note(format!("VIOLATION in round {round}: {violation:#}"));
            note(world.d.nodes.cli().run(["status", GROUP]).await?.stdout);
            world.keep_logs(options.report)?;
            return Ok(false);
        }
    }
    Ok(true)
}

impl KafkaWorld {
    async fn start(wan: Wan, options: ActOptions<'_>) -> Result<KafkaWorld> {
        let setting = schedule::setting(options.seed, options.number);
        let (binary, mixed) = (options.binary, options.old_binary.zip(setting.upgraded_first));
        let mut options = KafkaDeploymentOptions::new(mixed.map_or(binary, |(old, _)| old))?;
        setting.configure(&mut options.nodes);
        options.place_at(wan.hosts());
        options.group.push_str("\ndurability = \"site\"");
        let north = options.start_north().await?;
        let mut d = KafkaDeployment::start(options).await?;
        if let Some((_, site)) = mixed {
            d.nodes.set_binary(binary);
            let node = d.nodes.node_mut(site as u64 + 1)?;
            node.process().terminate(BOUND).await?;
            node.set_binary(binary);
            node.respawn()?;
            node.wait_ready(BOUND).await?;
        }
        let gates = d.gates(&[1, 2, 3])?;
        let start = |library| Application::start(library, d.dir.path(), &gates, TOPIC, 20);
        let applications = vec![start("java-4.4")?, start("librdkafka")?];
        let world = KafkaWorld { applications, north, d, wan, killed: Vec::new() };
        world.clients_go_on().await?;
        Ok(world)
    }

    async fn round(&mut self, random: &mut SmallRng, note: &mut impl FnMut(String)) -> Result<()> {
        let roles = self.d.wait_sync_standby().await?;
        let faults = random.random_range(1..=3);
        for _ in 0..faults {
            let name = [&roles[0], &roles[0], &roles[1], SITES[random.random_range(0..3)]]
                [random.random_range(0..4)];
            let fault = FAULTS[random.random_range(0..FAULTS.len())];
            note(format!("  {fault:?} at {name}; {} was active and waited for {}", roles[0], roles[1]));
            self.inject(fault, SITES.iter().position(|site| *site == name).context("an unknown site")?)
                .await?;
            sleep(Duration::from_millis(random.random_range(0..9_000))).await;
        }
        if faults == 1 {
            self.clients_go_on().await.context("the applications stop for one fault")?;
        }
        self.heal().await?;
        self.clients_go_on().await?;
        let mut seen = Vec::new();
        for application in &self.applications {
            seen.extend(application.written()?.into_iter().chain(application.read()?));
        }
        let count = seen.len();
        let lost = self.d.missing(TOPIC, seen).await?;
        ensure!(lost.is_empty(), "{} records that clients saw are lost, such as {:?}", lost.len(), lost[0]);
        let [active, _] = self.d.wait_sync_standby().await?;
        try_join_all(SITES.iter().filter(|site| **site != active).map(|site| self.d.wait_checks(site)))
            .await?;
        note(format!(
            "  at rest: {count} acknowledgements and reads, none lost; {} transitions",
            self.d.history().await?.len()
        ));
        Ok(())
    }

    async fn inject(&mut self, fault: KafkaFault, site: usize) -> Result<()> {
        let node = self.d.nodes.node(site as u64 + 1)?;
        if matches!(fault, KafkaFault::LoseSite) {
            self.wan.isolate(SITES[site])?;
            node.kill()?;
        }
        match fault {
            KafkaFault::FreezeCluster if self.killed.contains(&site) => Ok(()),
            KafkaFault::FreezeNode if !node.process().is_running() => Ok(()),
            KafkaFault::KillCluster | KafkaFault::LoseSite => {
                self.killed.push(site);
                self.cluster(site).kill()
            }
            KafkaFault::FreezeCluster => self.cluster(site).freeze(),
            KafkaFault::KillNode => node.kill(),
            KafkaFault::FreezeNode => node.freeze(),
            KafkaFault::Isolate => self.wan.isolate(SITES[site]),
            KafkaFault::Cut => self.wan.cut(SITES[site], SITES[(site + 1) % SITES.len()]),
            // The switchover may be refused.
            KafkaFault::Switchover => {
                self.d.nodes.cli().run(["--timeout", "5s", "switchover", GROUP]).await.map(drop)
            }
        }
    }

    async fn heal(&mut self) -> Result<()> {
        self.wan.heal_all();
        let killed = std::mem::take(&mut self.killed);
        for site in 0..SITES.len() {
            let (binary, may_upgrade) = (self.d.nodes.cli().binary, self.old_nodes().len() > 1);
            let node = self.d.nodes.node_mut(site as u64 + 1)?;
            if may_upgrade && !node.process().is_running() {
                node.set_binary(&binary);
            }
            if node.process().is_running() { node.thaw() } else { node.respawn() }?;
            if killed.contains(&site) {
                self.cluster(site).restart().await
            } else {
                self.cluster(site).thaw()
            }?;
        }
        Ok(())
    }

    fn keep_logs(&self, report: &Path) -> Result<()> {
        for node in self.d.nodes.nodes() {
            std::fs::copy(node.process().log(), report.join(format!("node-{}.log", node.id())))?;
        }
        for Application { library, .. } in &self.applications {
            for file in std::fs::read_dir(self.d.dir.path().join(library))? {
                let file = file?;
                if file.path().extension().is_some_and(|extension| extension == "log") {
                    std::fs::copy(
                        file.path(),
                        report.join(format!("{library}-{}", file.file_name().display())),
                    )?;
                }
            }
        }
        Ok(())
    }

    fn old_nodes(&self) -> Vec<u64> {
        let new = self.d.nodes.cli().binary;
        self.d.nodes.nodes().iter().filter(|node| node.binary() != new).map(Node::id).collect()
    }

    async fn clients_go_on(&self) -> Result<()> {
        try_join_all(self.applications.iter().map(|application| application.goes_on(BOUND))).await.map(drop)
    }

    fn cluster(&mut self, site: usize) -> &mut KafkaCluster {
        match site {
            0 => &mut self.d.east,
            1 => &mut self.north,
            _ => &mut self.d.west,
        }
    }
}
