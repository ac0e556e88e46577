//! Faults of processes and of the network between sites, under load. Some clients reach Redis directly,
//! others through the gates.
//!
//! Each test ends with the same checks. No acknowledged write is missing beyond what the history reports. No
//! write that a gate acknowledged is missing if only the primary was killed. Two members never accepted
//! writes at once. All other members follow one primary, and all nodes agree on it.

mod asked;
mod clocks;
mod coordinators;
mod cut_off;
mod dead_host;
mod figures;
mod firewall;
mod flapping;
mod frozen;
mod host_off;
mod killed;
mod returning;
mod rewind;
mod versions;
pub(crate) mod vouches;

use crate::harness::{self, BINARY, GROUP, PATIENCE, eventually, start_at_rest, transitions, with_gates};
use anyhow::{anyhow, ensure};
use primacy_testbed::load::StaticLocate;
use primacy_testbed::{
    Cli, Deployment, DeploymentOptions, Load, LoadOptions, PrimaryAnswer, RedisAddress, Target,
};
use primacy_wan::{Wan, WanOptions};
use serde_json::Value;
use std::time::{Duration, Instant};

const SITES: [&str; 3] = ["east", "north", "west"];
/// Lets gates go on when only one site is left.
const DEGRADE: &str = "on_no_site = \"degrade\"";
/// The round trip time between any two sites.
const RTT: Duration = Duration::from_millis(50);
/// Each outage must end within this time. The tests only print how long it lasts: on a busy machine an
/// election alone may take seconds.
const OUTAGE_MAX: Duration = PATIENCE;

/// Which writes of the gates' clients may be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ByGate {
    /// None: the witness of the primary survived, so its tail was rescued.
    Nothing,
    /// At most what the history reports.
    WithinReport,
}

/// A deployment under load.
struct Scene {
    d: Deployment,
    direct: Load,
    gated: Load,
    /// How many transitions the test has seen in the history.
    transitions: usize,
}

/// Three sites with [`RTT`] between them.
fn far_apart(wan: &Wan) -> DeploymentOptions {
    let mut options = with_gates();
    "wan".clone_into(&mut options.cluster.profile);
    options.cluster.hosts = wan.hosts().to_vec();
    options
}

/// Runs a test at three sites that are [`RTT`] apart.
fn over_a_wan(hosts: &[&str], test: impl AsyncFnOnce(Wan) + Send) {
    let mut options = WanOptions::with_rtt(RTT);
    options.hosts = hosts.iter().map(|&host| host.to_owned()).collect();
    Wan::run(&options, test).unwrap();
}

impl Scene {
    /// Starts everything. Returns when the group serves, all checks pass and both loads write at full speed.
    async fn start(options: DeploymentOptions) -> Scene {
        let d = start_at_rest(options).await;
        let direct = harness::load(&d);
        let gated = gated(&d);
        let scene = Scene { transitions: transitions(&d, 1).await.len(), d, direct, gated };
        scene.in_full_swing().await;
        scene
    }

    async fn in_full_swing(&self) {
        harness::writes_go_on(&self.direct, 1_000).await;
        harness::writes_go_on(&self.gated, 500).await;
        // The quorum is one less than the number of standbys and witness.
        fence_is_whole(&self.d, self.d.group.servers().count() as u64 - 1).await;
    }

    async fn writes_go_on(&self, more: u64) {
        harness::writes_go_on(&self.direct, more).await;
        harness::writes_go_on(&self.gated, more).await;
    }

    /// Waits until clients write to another member than `old`, and returns its name.
    async fn written_elsewhere(&self, old: &str) -> String {
        eventually(&format!("writes to another member than {old}"), async || {
            let last = self.direct.progress().last_ack.map(|(_, member)| member);
            last.filter(|member| member != old).ok_or_else(|| anyhow!("{:?}", self.direct.progress()))
        })
        .await
    }

    /// The present primary.
    async fn primary(&self) -> String {
        self.d.wait_settled(PATIENCE).await.unwrap().member.unwrap()
    }

    async fn at_rest(&self) {
        harness::at_rest(&self.d).await;
    }

    /// Waits until the group is at rest, and then until its fence of `min_replicas` is whole.
    async fn at_rest_with_fence(&self, min_replicas: u64) {
        self.at_rest().await;
        fence_is_whole(&self.d, min_replicas).await;
    }

    /// Waits until `more` transitions have ended since the last call, and returns the last one.
    async fn next_transition(&mut self, more: usize) -> Value {
        let all = transitions(&self.d, self.transitions + more).await;
        self.transitions = all.len();
        all.last().unwrap().clone()
    }

    /// Checks that the history has no transition that the test has not seen.
    async fn assert_no_transition(&self) {
        let all = transitions(&self.d, self.transitions).await;
        assert_eq!(all.len(), self.transitions, "{:?}", all.last());
    }

    /// The longest time without an acknowledgement since `fault`, for direct clients and through the gates.
    fn outage(&self, fault: Instant) -> Outage {
        let gap = |load: &Load| load.ledger().longest_gap(fault..Instant::now()).length();
        Outage { direct: gap(&self.direct), gated: gap(&self.gated) }
    }

    /// Waits until `old` is replaced and both loads write again, and returns the outage since `fault`.
    async fn outage_until_replaced(&self, old: &str, fault: Instant) -> Outage {
        self.written_elsewhere(old).await;
        self.writes_go_on(50).await;
        self.outage(fault)
    }

    /// Checks that no write that a gate has acknowledged is missing.
    async fn nothing_lost_by_gate(&self) {
        let primary = self.primary().await;
        let address = RedisAddress::new(self.d.group.member(&primary).unwrap().address());
        let lost = self.gated.ledger().lost(&address).await.unwrap();
        assert_eq!(lost.count(), 0, "{:?}", lost.records);
    }

    /// Stops the writers and runs the final checks.
    async fn reckon(self, what: &str, by_gate: ByGate) {
        let Scene { d, direct, gated, .. } = self;
        let (direct, gated) = (direct.stop().await, gated.stop().await);
        let primary = d.wait_settled(PATIENCE).await.unwrap();
        let all = transitions(&d, 1).await;
        let reported: u64 = all
            .iter()
            .skip(1)
            .map(|t| crate::harness::reported_bytes(t).unwrap_or(u64::MAX))
            .fold(0, u64::saturating_add);
        let server = d.group.member(primary.member.as_deref().unwrap()).unwrap();
        let address = RedisAddress::new(server.address());
        let lost = direct.lost(&address).await.unwrap();
        let lost_by_gate = gated.lost(&address).await.unwrap();
        eprintln!(
            "FIGURE {what}: direct {} acked {} lost ({} bytes), gates {} acked {} lost ({} bytes), {reported} bytes reported",
            direct.acked(),
            lost.count(),
            lost.bytes(),
            gated.acked(),
            lost_by_gate.count(),
            lost_by_gate.bytes(),
        );
        let history = || d.cli(["history", GROUP, "-o", "json"]);
        let bytes = lost.bytes() + lost_by_gate.bytes();
        assert!(
            bytes <= reported,
            "{bytes} bytes are missing, {reported} reported; by gate {:?}\n{}",
            lost_by_gate.records,
            history().await.unwrap().stdout
        );
        if by_gate == ByGate::Nothing {
            assert_eq!(
                lost_by_gate.count(),
                0,
                "{:?}\n{}",
                lost_by_gate.records,
                history().await.unwrap().stdout
            );
        }
        assert!(direct.acked() > 0 && gated.acked() > 0, "nothing was written, so nothing was shown");
        let overlaps = direct.joined(&gated).overlaps();
        assert!(
            overlaps.is_empty(),
            "two members wrote at once: {overlaps:?}\n{}",
            history().await.unwrap().stdout
        );
        all_nodes_agree(&d, &primary).await;
    }
}

/// The longest time without an acknowledgement.
#[derive(Clone, Copy, Debug)]
struct Outage {
    direct: Duration,
    gated: Duration,
}

impl Outage {
    fn print_and_check(&self, what: &str, t: &Value) {
        eprintln!(
            "FIGURE {what}: no write for {:?} directly, {:?} through the gates; {} {} {}, detected {} ms, outage {} ms, lost {}, rescued {}",
            self.direct,
            self.gated,
            t["cause"],
            t["proof"],
            t["outcome"],
            t["detected_ms"],
            t["outage_ms"],
            t["lost"],
            t["rescued_bytes"],
        );
        assert!(self.direct < OUTAGE_MAX && self.gated < OUTAGE_MAX, "{what}: {self:?} {t}");
    }
}

/// Writers that try the gates in turn, as clients with a list of addresses do.
fn gated(d: &Deployment) -> Load {
    let targets = d.cluster.nodes().iter().map(|node| Target::new("gate", node.gate(GROUP).unwrap()));
    let options = LoadOptions {
        writers: 4,
        pace: Some(Duration::from_millis(1)),
        duration_max: Duration::from_mins(3),
        key_prefix: "gated".to_owned(),
        through_gate: true,
        // A gate at another site sends each write over the WAN, and each reply waits for the witness.
        response_timeout: Duration::from_secs(2),
        retry_pause: Duration::from_millis(5),
        ..LoadOptions::default()
    };
    Load::start(options, StaticLocate::new(targets)).unwrap()
}

/// Waits until the fence quorum is `min_replicas`, and that many replicas and witnesses are attached.
async fn fence_is_whole(d: &Deployment, min_replicas: u64) {
    eventually(&format!("a fence of {min_replicas}"), async || d.fence_is_whole(min_replicas).await).await;
}

/// Waits until each node names the same primary and epoch in a local read.
async fn all_nodes_agree(d: &Deployment, primary: &PrimaryAnswer) {
    for node in d.cluster.nodes() {
        let cli = Cli { binary: BINARY.into(), endpoints: vec![node.address().to_owned()], login: vec![] };
        eventually(&format!("n{} to agree", node.id()), async || {
            let output =
                cli.run(["primary", GROUP, "--consistency", "local", "-o", "json"]).await?.success()?;
            let answer: PrimaryAnswer = output.json()?;
            ensure!((&answer.member, answer.epoch) == (&primary.member, primary.epoch), "{answer:?}");
            Ok(())
        })
        .await;
    }
}

fn site(member: &str) -> &str {
    member.strip_suffix("-a").unwrap()
}

fn node_at(d: &Deployment, site: &str) -> u64 {
    d.cluster.node_at(site).unwrap().id()
}

/// The node at the site of a member.
fn node_beside(d: &Deployment, member: &str) -> u64 {
    node_at(d, site(member))
}
