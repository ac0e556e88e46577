//! One act: a deployment from its start to its end. It runs rounds of faults. After each round the deployment
//! comes to rest, and all checks run.

use std::fmt::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use primacy_testbed::{Ledger, RedisGroup};
use primacy_wan::{Wan, WanOptions};

use crate::calls::CallLog;
use crate::check::applications::{Excuses, Findings, Observations};
use crate::check::leaks::{self, ResourceUsage};
use crate::check::liveness::{self, Outage};
use crate::check::loss::LossAccount;
use crate::check::reads::{self, Allowance, Evidence, MissingWrites};
use crate::check::routes::Routes;
use crate::check::{self, Violation, converges, one_writer, reloads};
use crate::clients::applications::{self, Applications};
use crate::clients::{Clients, levels};
use crate::fault::{Fault, SITES, SiteSelector};
use crate::history::STALE_MAX;
use crate::nemesis::Nemesis;
use crate::outage;
use crate::record::{Freshness, Record, RecordContent};
use crate::schedule::{self, Entrance, RoundPlan, Setting, Step, Topology};
use crate::shards::{self, ShardClients};
use crate::world::World;

/// The act begins after this many writes.
const WARM_UP: u64 = 100;

/// The parameters of an act.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ActOptions<'a> {
    /// The program under test.
    pub(crate) binary: &'a Path,
    /// The program of the release before it.
    pub(crate) old_binary: Option<&'a Path>,
    /// How the clients reach a Redis group.
    pub(crate) entrance: Entrance,
    /// What the Redis servers form.
    pub(crate) topology: Topology,
    /// The seed of the whole run.
    pub(crate) seed: u64,
    /// The number of the act in the run.
    pub(crate) number: u64,
    /// No round begins after this moment.
    pub(crate) until: Instant,
    /// The directory for the evidence.
    pub(crate) report: &'a Path,
}

/// The times of a round.
#[derive(Clone, Debug)]
pub(crate) struct Round {
    /// When the round began.
    pub(crate) began: Instant,
    /// When the last fault ended.
    pub(crate) healed: Instant,
    /// When all checks had passed; none if one failed.
    pub(crate) settled: Option<Instant>,
    /// The outage of each kind of client, if the round was judged against a forecast.
    pub(crate) outages: Vec<Outage>,
}

/// The setting and the results of an act.
#[derive(Debug)]
pub(crate) struct Act {
    /// The number of the act in the run.
    pub(crate) number: u64,
    /// The setting of the act.
    pub(crate) setting: Setting,
    /// When all processes and clients ran.
    pub(crate) began: Instant,
    /// The rounds of the act.
    pub(crate) rounds: Vec<Round>,
    /// The violations that the checks found.
    pub(crate) violations: Vec<Violation>,
    /// The faults, and what the clients of the Directory and of each level of `reads` saw.
    pub(crate) recorded: RecordContent,
    /// The ledgers of the writers: direct, and through the gates.
    pub(crate) ledgers: (Ledger, Ledger),
    /// Lost records and transitions.
    pub(crate) account: LossAccount,
    /// The writes, losses and transitions of each other shard, in words.
    pub(crate) shards: Vec<String>,
    /// The writes of the history that are missing.
    pub(crate) missing: MissingWrites,
    /// What the applications saw.
    pub(crate) calls: CallLog,
    /// What the checks of the applications found.
    pub(crate) findings: Findings,
    /// The reads that standbys answered, and the shared requests.
    pub(crate) routes: Routes,
    /// The resources of the processes, before the first fault and after the last check.
    pub(crate) held: (Vec<ResourceUsage>, Vec<ResourceUsage>),
    /// How many acknowledgements of frozen servers were excluded.
    pub(crate) set_aside: u64,
    /// How many faults were skipped.
    pub(crate) skipped: u64,
}

/// Runs one act on a network of its own.
///
/// # Errors
/// When something could not be started or controlled. Then there is no verdict.
pub(crate) fn run(options: ActOptions<'_>) -> Result<Act> {
    let mut setting =
        schedule::setting(options.seed, options.number).with(options.entrance, options.topology);
    setting.upgraded_first = options.old_binary.and(setting.upgraded_first);
    let mut wan_options = WanOptions::with_rtt(Duration::from_millis(setting.rtt_ms));
    wan_options.seed = options.seed;
    let mut act = Wan::run(&wan_options, async |wan| perform(wan, options, setting).await)??;
    act.violations.extend(leaks::left_behind(&mark(options)));
    Ok(act)
}

fn mark(options: ActOptions<'_>) -> String {
    format!("{}-{}-{}", std::process::id(), options.seed, options.number)
}

async fn perform(wan: Wan, options: ActOptions<'_>, setting: Setting) -> Result<Act> {
    let mut world = World::start(options, wan, setting, mark(options)).await?;
    let record = Record::default();
    let clients = Clients::start(&world, &record)?;
    let shards =
        world.shards().iter().map(|shard| ShardClients::start(&world, shard)).collect::<Result<_>>()?;
    warm_up(&clients, &record).await?;
    let mut act_run = ActRun {
        began: Instant::now(),
        before: leaks::look(&world).await?,
        after: Vec::new(),
        nemesis: Nemesis::new(record.clone()),
        account: LossAccount::default(),
        missing: MissingWrites::default(),
        applications: None,
        findings: Findings::default(),
        routes: Routes::default(),
        rounds: Vec::new(),
        violations: Vec::new(),
        set_aside: 0,
        shards,
        record,
    };
    lag_standby(&world, &act_run.record).await?;
    // The transition that set the group up must not count as a loss.
    act_run.run_checks(&world, &clients, &[]).await?;
    while act_run.violations.is_empty() && Instant::now() < options.until {
        act_run.start_applications(&world).await?;
        let number = act_run.rounds.len() as u64;
        let plan = setting.round(options.seed, options.number, number);
        say!("act {} round {number}: {} faults", options.number, plan.steps().len());
        if let Err(error) = act_run.round(&mut world, &clients, &plan).await {
            world.keep_logs(&options.report.join("logs"))?;
            return Err(error.context(format!("act {} round {number} could not be driven", options.number)));
        }
    }
    // A wrong reply to an application or a late recovery spoils no later round, so neither ends the act.
    act_run.violations.extend(act_run.findings.reported());
    act_run
        .violations
        .extend(act_run.rounds.iter().flat_map(|round| &round.outages).filter_map(liveness::check));
    if !act_run.violations.is_empty() {
        keep(&world, options.report).await?;
    }
    let calls = act_run.applications.take().map_or_default(|applications| applications.log());
    let ledgers = clients.stop().await;
    let recorded = std::mem::take(&mut *act_run.record.recorded());
    Ok(Act {
        number: options.number,
        setting,
        began: act_run.began,
        rounds: act_run.rounds,
        violations: act_run.violations,
        recorded,
        ledgers,
        account: act_run.account,
        shards: act_run.shards.iter().map(ShardClients::summary).collect(),
        missing: act_run.missing,
        calls,
        findings: act_run.findings,
        routes: act_run.routes,
        held: (act_run.before, act_run.after),
        set_aside: act_run.set_aside,
        skipped: act_run.nemesis.skipped,
    })
}

async fn warm_up(clients: &Clients, record: &Record) -> Result<()> {
    for (load, _) in clients.loads() {
        load.wait_acked(WARM_UP, Duration::from_mins(1)).await?;
    }
    converges::gates_serve(record, Duration::from_mins(1)).await
}

/// A standby normally has a write before the clients beside it have the reply, and few faults change that. So
/// each act begins with a standby that falls behind by more than `stale_max`.
async fn lag_standby(world: &World, record: &Record) -> Result<()> {
    let primary = world.d.primary().await?.member;
    let site = (0..SITES.len()).rfind(|site| Some(World::member(*site)) != primary).context("no standby")?;
    let mark = record.begin("lagging standby", Some(site), "redis: applies nothing");
    levels::hold_back(world.d.group.member(&World::member(site))?.address(), STALE_MAX * 3 / 2).await?;
    record.end(mark);
    Ok(())
}

/// An act in progress.
struct ActRun {
    began: Instant,
    before: Vec<ResourceUsage>,
    after: Vec<ResourceUsage>,
    nemesis: Nemesis,
    record: Record,
    shards: Vec<ShardClients>,
    account: LossAccount,
    missing: MissingWrites,
    applications: Option<Applications>,
    findings: Findings,
    routes: Routes,
    rounds: Vec<Round>,
    violations: Vec<Violation>,
    set_aside: u64,
}

impl ActRun {
    /// Starts the applications, unless they run already.
    async fn start_applications(&mut self, world: &World) -> Result<()> {
        if self.applications.is_some() {
            return Ok(());
        }
        let without = leaks::look(world).await?;
        self.applications = Some(Applications::start(world, &self.record).await?);
        self.wait_for_applications().await;
        // The connections of the applications are not a leak.
        leaks::allow_growth(&mut self.before, &without, &leaks::look(world).await?);
        Ok(())
    }

    async fn wait_for_applications(&mut self) {
        if let Some(applications) = &self.applications
            && let Err(error) = applications.wait_for_progress(converges::BOUND).await
        {
            self.violations.push(Violation::new("applications_go_on", format!("{error:#}")));
        }
    }

    async fn round(&mut self, world: &mut World, clients: &Clients, plan: &RoundPlan) -> Result<()> {
        let began = Instant::now();
        let mark = self.record.begin("round", None, format!("round {}", self.rounds.len()));
        let mut outages = Vec::new();
        match plan {
            RoundPlan::Faults(steps) => self.nemesis.round(world, steps).await?,
            RoundPlan::Outage(step) => {
                outages = outage::measure(world, &mut self.nemesis, clients, &self.record, step).await?;
                // The fault still lasts.
                for (clients, shard) in self.shards.iter().zip(world.shards()).filter(|_| !outages.is_empty())
                {
                    let stopped = clients.go_on(shard).await.err();
                    self.violations
                        .extend(stopped.map(|error| Violation::new("shards_go_on", format!("{error:#}"))));
                }
            }
            RoundPlan::Reshard(from) => {
                self.record.note("reshard", None, "operator: redis-cli --cluster reshard");
                let failed = shards::reshard(world, *from).await.err();
                self.violations.extend(failed.map(|error| Violation::new("reshards", format!("{error:#}"))));
            }
        }
        let healed = Instant::now();
        let undone = self.nemesis.heal(world).await;
        let mut settled = None;
        if let Err(error) = undone {
            self.violations.push(Violation::new("converges", format!("{error:#}")));
        } else {
            self.run_checks(world, clients, plan.steps()).await?;
            settled = self.violations.is_empty().then(Instant::now);
        }
        self.record.end(mark);
        self.rounds.push(Round { began, healed, settled, outages });
        Ok(())
    }

    /// Waits until the deployment is at rest, then runs all checks.
    async fn run_checks(&mut self, world: &World, clients: &Clients, steps: &[Step]) -> Result<()> {
        match converges::check(world, clients, &self.record).await {
            Err(violation) => self.violations.push(violation),
            Ok(primary) => {
                let member = primary.member.context("a primary without a name")?;
                let spared = gates_lose_nothing(steps, world.setting);
                if let Err(error) = self.check_shards(world, spared).await {
                    self.violations.push(Violation::new("converges", format!("{error:#}")));
                }
                self.wait_for_applications().await;
                let ((direct, gated), known) = (clients.ledgers(), self.account.transitions.len());
                let (lost, mut allowance) = self
                    .account
                    .check(&world.d.cluster.cli(), &world.d.group, &member, &direct, &gated, spared)
                    .await?;
                self.violations.extend(lost);
                let failovers =
                    self.account.transitions[known..].iter().filter(|t| t["planned"] == false).count();
                let faults = steps.iter().filter(|step| !step.fault.is_planned()).count();
                let excuses = Excuses { lost_bytes: allowance.lost_bytes, interruptions: failovers + faults };
                let lost_bytes = self.check_applications(world, &member, excuses).await?;
                allowance.lost_bytes = allowance.lost_bytes.saturating_sub(lost_bytes);
                self.check_history(world, &member, allowance).await?;
                self.violations.extend(self.routes.check(world, &member).await);
                self.violations.extend(reloads::check(world).await);
                match leaks::check(world, &self.before).await {
                    Ok(held) => self.after = held,
                    Err(violation) => self.violations.push(violation),
                }
            }
        }
        let (direct, mut gated) = clients.ledgers();
        if world.setting.entrance == Entrance::Gate {
            gated = gated.by_run_id();
            if let Err(error) = world.d.wait_fenced_by_gates(converges::BOUND).await {
                self.violations.push(Violation::new("converges", format!("{error:#}")));
            }
        }
        let recorded = self.record.recorded();
        let (overlaps, set_aside) = one_writer::check(direct, &gated, &recorded);
        self.set_aside = set_aside;
        self.violations.extend(overlaps);
        self.violations.extend(check::directory(&recorded));
        Ok(())
    }

    async fn check_shards(&mut self, world: &World, gates_lose_nothing: bool) -> Result<()> {
        let Some(cluster) = &world.other_shards else { return Ok(()) };
        for (clients, shard) in self.shards.iter_mut().zip(&cluster.shards) {
            self.violations.extend(clients.check(world, shard, &self.record, gates_lose_nothing).await?);
        }
        cluster.wait_whole(converges::BOUND).await
    }

    /// Returns how many bytes of the reported loss were writes of the applications.
    async fn check_applications(&mut self, world: &World, primary: &str, excuses: Excuses) -> Result<u64> {
        // The log comes first, so that the journal has all that its replies name.
        let Some(log) = self.applications.as_ref().map(Applications::log) else { return Ok(0) };
        let journal = applications::read_journal(world.d.group.member(primary)?.address()).await?;
        let mut reads: Vec<_> = self
            .record
            .recorded()
            .reads
            .iter()
            .filter(|read| read.freshness == Freshness::Local)
            .cloned()
            .collect();
        reads.sort_by_key(|read| read.answered);
        let lost_bytes =
            self.findings.check(Observations { log: &log, journal: &journal, reads: &reads }, excuses);
        if !self.findings.violations.is_empty() {
            say!("violated so far: {:?}", self.findings.violations.keys());
        }
        Ok(lost_bytes)
    }

    async fn check_history(&mut self, world: &World, primary: &str, allowance: Allowance) -> Result<()> {
        // The history comes first, so that the stream has all that its replies name.
        let operations = self.record.recorded().history.clone();
        let stream = levels::read_stream(world.d.group.member(primary)?.address()).await?;
        let resends = world.setting.durability != "async" && world.setting.topology == Topology::Group;
        let evidence = Evidence { operations: &operations, stream: &stream, stale_max: STALE_MAX, resends };
        self.violations.extend(reads::check(evidence, allowance, &mut self.missing));
        Ok(())
    }
}

/// Whether the gates must have kept all writes that they acknowledged. They must if every witness survived
/// and no operator allowed a loss. With `durability = "site"` they must also if only the primary's site was
/// lost, and with `entrance = "gate"` however that site fell silent.
fn gates_lose_nothing(steps: &[Step], setting: Setting) -> bool {
    use SiteSelector::Primary;
    let is_silenced = matches!(
        steps,
        [Step { fault: Fault::Mute(Primary) | Fault::Deafen(Primary) | Fault::FreezeBoth(Primary), .. }]
    );
    let site_lost = steps.len() == 1 && steps[0].fault.takes_primary_site();
    let spared = steps.iter().all(|step| step.fault.spares_witnesses() && !allows_loss(step.fault));
    spared
        || (setting.durability == "site" && site_lost)
        || (setting.entrance == Entrance::Gate && is_silenced)
}

/// Whether an operator allowed any loss.
fn allows_loss(fault: Fault) -> bool {
    fault == Fault::Operator(crate::fault::Command::FailoverAtAnyPrice)
}

/// Saves what can be read only from the running deployment.
async fn keep(world: &World, report: &Path) -> Result<()> {
    world.keep_logs(&report.join("logs"))?;
    // Writing to a string cannot fail.
    let mut text = String::new();
    let histories = world
        .groups()
        .flat_map(|group| ["", " -o json"].map(|form| format!("history {} --last 100{form}", group.name())));
    for words in ["status", "cluster status"].map(str::to_owned).into_iter().chain(histories) {
        let said = world.d.cli(["--timeout", "5s"].into_iter().chain(words.split(' '))).await;
        let said = said.map_or_else(|error| format!("{error:#}"), |output| output.stdout + &output.stderr);
        let _ = write!(text, "$ primacy {words}\n{said}\n");
    }
    for server in world.groups().flat_map(RedisGroup::servers) {
        let info = server.info().await.map_or_else(|error| format!("{error:#}"), |info| format!("{info:#?}"));
        let _ = write!(text, "INFO of {} at {}\n{info}\n", server.name(), server.address());
        text += &server.query::<String>("CLUSTER NODES").await.unwrap_or_default();
    }
    Ok(std::fs::write(report.join("at-the-end.txt"), text)?)
}
