//! The demo of three active sites: what it starts, the cut, and the way back.

mod report;

use super::page::{Remains, announce};
use super::password;
use super::timeline::Timeline;
use crate::show::away::away_words;
use crate::show::transition::TransitionReport;
use anyhow::{Context, Result, ensure};
use primacy_client::Client;
use primacy_core::Transition;
use primacy_testbed::load::StaticLocate;
use primacy_testbed::session_client::{SessionClient, lost_keys};
use primacy_testbed::{
    ClusterOptions, Credentials, Load, LoadOptions, RedisGroup, SpreadDeployment, wait_for,
};
use primacy_wire::v1;
use report::{ActiveActiveDemoReport, ClientRecord, GroupRecord, Phase};
use std::time::{Duration, Instant};

const SITES: [&str; 3] = ["east", "north", "west"];
/// The position of the site that is cut off, and of its group.
const CUT: usize = 0;
const RTT: Duration = Duration::from_millis(40);
const FAILBACK: &str = "5s";
/// How long a steady state is measured.
const CALM: Duration = Duration::from_secs(4);
/// The time limit of each step.
const PATIENCE: Duration = Duration::from_secs(40);

fn group_of(site: usize) -> String {
    format!("users-{}", SITES[site])
}

/// Everything that runs during the demo. Dropping it stops everything.
struct Stage<'a> {
    timeline: &'a Timeline,
    /// A client that asks only the nodes that are not cut off.
    client: Client,
    /// (site, group, client).
    applications: Vec<(usize, usize, SessionClient)>,
    /// For each group, a writer at each member that does not pass a gate.
    direct: Vec<Load>,
    phases: Vec<(Phase, Instant)>,
    deployment: SpreadDeployment,
}

/// Runs the whole demo.
pub(super) async fn run(timeline: &Timeline) -> Result<(ActiveActiveDemoReport, Remains)> {
    let mut stage = Stage::set(timeline).await?;
    let page = announce(&stage.deployment.cluster, timeline)?;
    stage.measure(Phase::AtHome).await;
    stage.cut_off().await?;
    stage.measure(Phase::CutOff).await;
    stage.heal().await?;
    stage.measure(Phase::HomeAgain).await;
    stage.finish(page).await
}

impl<'a> Stage<'a> {
    async fn set(timeline: &'a Timeline) -> Result<Self> {
        let binary = std::env::current_exe().context("cannot find out where this program is")?;
        let options = ClusterOptions {
            name: "demo".to_owned(),
            sites: SITES.map(str::to_owned).to_vec(),
            profile: "continent".to_owned(),
            redis: Some(Credentials { username: "primacy".to_owned(), password: password() }),
            gates: (0..SITES.len()).map(group_of).collect(),
            gate_lines: vec!["reads = \"session\"".to_owned(); SITES.len()],
            ..ClusterOptions::new(binary)
        };
        timeline.say("starting a node and three redis-servers at each of the sites east, north and west");
        timeline.say(&format!(
            "the distance is simulated: a relay on loopback adds {} ms to each round trip between two sites",
            RTT.as_millis()
        ));
        let settings = [format!("failback = \"{FAILBACK}\"")];
        let deployment = SpreadDeployment::start(options, RTT, &settings).await?;
        let mut endpoints = deployment.cluster.endpoints();
        endpoints.remove(CUT);
        let client = Client::builder(endpoints).deadline(PATIENCE).build()?;
        let mut stage =
            Stage { timeline, client, applications: vec![], direct: vec![], phases: vec![], deployment };
        for group in 0..SITES.len() {
            stage.wait_at_home(group).await?;
        }
        stage.start_clients()?;
        stage.writes_go_on(|_| true).await?;
        timeline.say(&format!("each site is the home of one group, with failback = \"{FAILBACK}\""));
        timeline.say(
            "at each site, an application writes to every group and reads back, with reads = \"session\"",
        );
        Ok(stage)
    }

    fn start_clients(&mut self) -> Result<()> {
        for (site, node) in self.deployment.cluster.nodes().iter().enumerate() {
            for (group, gate) in node.gates().enumerate() {
                self.applications.push((site, group, SessionClient::start(gate, node.site())));
            }
        }
        for group in &self.deployment.groups {
            let options = LoadOptions {
                writers: 0,
                duration_max: Duration::from_mins(3),
                strays: group.targets(),
                stray_pace: Duration::from_millis(20),
                ..LoadOptions::default()
            };
            self.direct.push(Load::start(options, StaticLocate::new([]))?);
        }
        Ok(())
    }

    fn begin(&mut self, phase: Phase) {
        self.phases.push((phase, Instant::now()));
    }

    async fn measure(&mut self, phase: Phase) {
        self.begin(phase);
        tokio::time::sleep(CALM).await;
    }

    async fn cut_off(&mut self) -> Result<()> {
        let (site, group) = (SITES[CUT], group_of(CUT));
        self.timeline.fault(&format!("{site} is cut off: the relay passes no byte to or from it"));
        self.begin(Phase::Failover);
        self.deployment.distance.cut_off(site);
        let has_left = |status: &v1::GroupStatus| status.away.clone().filter(|_| status.transition.is_none());
        let away = self.wait_until(CUT, "a failover", has_left).await?;
        self.writes_go_on(|at| at != CUT).await?;
        let failover = self.history(CUT).await?.pop().context("the history is empty")?;
        self.timeline.effect(&failover.conclusion(None));
        self.timeline.effect(&format!("{group} is {}", away_words(&away, &group)));
        Ok(())
    }

    async fn heal(&mut self) -> Result<()> {
        let (site, group) = (SITES[CUT], group_of(CUT));
        self.timeline.fault(&format!("{site} is connected again"));
        self.begin(Phase::Healing);
        self.deployment.distance.heal();
        self.writes_go_on(|_| true).await?;
        self.timeline.effect(&format!("the application at {site} writes again"));
        let counts_down = |status: &v1::GroupStatus| match &status.away {
            Some(away) => away.returns_in_ms.map(|_| Some(away.clone())),
            None => Some(None),
        };
        if let Some(away) = self.wait_until(CUT, "a healthy home", counts_down).await? {
            self.timeline.effect(&format!("{group} is {}", away_words(&away, &group)));
        }
        self.begin(Phase::Failback);
        self.wait_at_home(CUT).await?;
        self.writes_go_on(|_| true).await?;
        let back = self.history(CUT).await?.pop().context("the history is empty")?;
        self.timeline.effect(&format!(
            "{}; {}",
            back.reason.clone().unwrap_or_default(),
            back.conclusion(None)
        ));
        Ok(())
    }

    /// Stops the clients, and looks for every acknowledged write.
    async fn finish(mut self, page: String) -> Result<(ActiveActiveDemoReport, Remains)> {
        self.timeline.say("stopping the applications, and reading every key back");
        let stop = |(site, group, client): (_, _, SessionClient)| (site, group, client.stop());
        let (stopped, end): (Vec<_>, _) = (self.applications.drain(..).map(stop).collect(), Instant::now());
        let (mut clients, mut groups) = (Vec::new(), Vec::new());
        for (site, group, exchanges) in stopped {
            let primary = self.history(group).await?.pop().context("the history is empty")?.to;
            let lost =
                lost_keys(&exchanges, self.deployment.groups[group].member(&primary)?.address()).await?;
            clients.push(ClientRecord { site, group, exchanges, lost });
        }
        for (group, load) in std::mem::take(&mut self.direct).into_iter().enumerate() {
            let ledger = load.stop().await;
            let accepted =
                |site: &str| ledger.stray_acks(&RedisGroup::member_name(site)).into_iter().map(|ack| ack.1);
            let mut failovers = self.history(group).await?;
            failovers.retain(|t| t.from.is_some() && !t.planned);
            groups.push(GroupRecord {
                accepted_at: SITES.map(|site| accepted(site).collect()),
                has_overlap: !ledger.overlaps().is_empty(),
                reported: failovers.last().map(|failover| failover.lost),
            });
        }
        Ok((
            ActiveActiveDemoReport::of(&self.phases, end, &clients, &groups),
            Remains::new(page, self.deployment),
        ))
    }

    /// Waits until the home serves, with all standbys in its fence quorum.
    async fn wait_at_home(&self, group: usize) -> Result<()> {
        let is_whole = |status: &v1::GroupStatus| {
            let fence = status.fence.as_ref()?;
            let is_fenced = fence.min_replicas == 2 && fence.attached == Some(SITES.len() as u64);
            (status.away.is_none() && status.transition.is_none() && is_fenced).then_some(())
        };
        self.wait_until(group, "its home to serve", is_whole).await
    }

    async fn wait_until<T>(
        &self,
        group: usize,
        what: &str,
        found: impl Fn(&v1::GroupStatus) -> Option<T>,
    ) -> Result<T> {
        let name = group_of(group);
        wait_for(&format!("{name}: {what}"), PATIENCE, async || {
            let request = v1::StatusRequest { group: Some(name.clone()) };
            let status =
                self.client.admin().status(request).await?.groups.pop().context("it has no status")?;
            let reason = status.summary.as_ref().and_then(|summary| summary.reason.as_ref());
            found(&status).with_context(|| {
                format!("{reason:?}, {:?}, {:?}, {:?}", status.wait, status.away, status.notes)
            })
        })
        .await
    }

    /// Waits until each client at these sites has written anew.
    async fn writes_go_on(&self, is_meant: impl Fn(usize) -> bool) -> Result<()> {
        let since = Instant::now();
        wait_for("the applications to write", PATIENCE, async || {
            for (site, group, client) in self.applications.iter().filter(|(site, ..)| is_meant(*site)) {
                ensure!(
                    client.has_written_since(since),
                    "{} cannot write to {}",
                    SITES[*site],
                    group_of(*group)
                );
            }
            Ok(())
        })
        .await
    }

    /// The transitions whose new primary has served, the oldest first.
    async fn history(&self, group: usize) -> Result<Vec<TransitionReport>> {
        let answer =
            self.client.admin().history(v1::HistoryRequest { group: group_of(group), last: 20 }).await?;
        let report = |t| Ok(TransitionReport::from(&Transition::try_from(t)?));
        let all: Vec<TransitionReport> = answer.transitions.into_iter().map(report).collect::<Result<_>>()?;
        Ok(all.into_iter().filter(TransitionReport::serves).collect())
    }
}
