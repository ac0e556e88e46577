//! Runs the canary against the gates and the Sentinel port of this node, and reports what it sees.
//!
//! The problem: a gate may listen on loopback, so only its own host can try it. The idea: each node runs one
//! `primacy-canary` for all its groups, and only while one of them needs it. The targets follow the committed state,
//! which also has the drill under way. So no request starts or stops a canary, and a new leader finds it running.
//!
//! Nothing else in the node waits for this module.

mod paths;
mod program;

pub use program::find;

use super::SiteServices;
use crate::telemetry::{Gauges, count_rise};
use futures::future::OptionFuture;
use primacy_canary_protocol::{Mark, PathId, Reading, Target};
use primacy_core::view::{CanaryFailure, CanaryMeasure, CanaryPath, CanaryReport};
use primacy_core::{CanaryMode, Epoch, GroupName, GroupSpec, Moment, Slots};
use primacy_rules::report::canary;
use primacy_runtime::{Task, blocking, interval, now, spawn, watch};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tracing::warn;

/// How often the state is looked at while a group has a canary. A step of a drill changes no revision.
const TICK: Duration = Duration::from_millis(100);
/// How long after a failure the program is started again, and how often a missing one is looked for.
const AGAIN_AFTER: Duration = Duration::from_secs(2);

/// Runs until it is dropped, which kills the program.
pub(crate) async fn run(services: Arc<SiteServices>) {
    let (mut revisions, mut reloads) = (services.consensus.revision_watch(), services.latest.clone());
    let (sender, mut readings) = mpsc::channel(1);
    let mut canaries = Canaries {
        services: &services,
        groups: BTreeMap::new(),
        slots: BTreeMap::new(),
        step: None,
        targets: watch::channel(Vec::new()).0,
        readings: BTreeMap::new(),
        problem: None,
        gauges: Gauges::default(),
    };
    let (mut ticks, mut has_news, mut again_at) = (interval(TICK), true, Moment(0));
    let mut running: Option<Task<String>> = None;
    loop {
        tokio::select! {
            biased;
            () = ticks.tick(), if has_news || !canaries.groups.is_empty() => {
                let step = services.consensus.read(canary::step_of);
                if std::mem::take(&mut has_news) || step != canaries.step || canaries.have_slots_moved() {
                    canaries.follow(step);
                }
                let is_needed = !canaries.targets.borrow().is_empty();
                running = running.filter(|_| is_needed);
                if running.is_none() && is_needed && (canaries.problem.is_none() || now() >= again_at) {
                    running = Some(spawn(program::run(canaries.targets.subscribe(), sender.clone())));
                } else if !is_needed && now() >= again_at {
                    canaries.note_problem(blocking(find).await.ok().and_then(Result::err));
                    again_at = now().after(AGAIN_AFTER);
                }
            }
            Some(read) = readings.recv() => canaries.take_in(read),
            Some(ended) = OptionFuture::from(running.as_mut()) => {
                (running, again_at) = (None, now().after(AGAIN_AFTER));
                canaries.readings.values_mut().for_each(|reading| *reading = Reading::default());
                canaries.note_problem(Some(ended.unwrap_or_else(|cancelled| cancelled.to_string())));
            }
            Ok(()) = reloads.changed() => has_news = true,
            changed = revisions.changed(), if !has_news => if changed.is_ok() { has_news = true } else { return },
        }
    }
}

struct Canaries<'a> {
    services: &'a SiteServices,
    /// The names of the paths of each group that has a canary, running or not.
    groups: BTreeMap<GroupName, Vec<String>>,
    /// The slots for which the key of each shard was chosen.
    slots: BTreeMap<GroupName, Slots>,
    step: Option<canary::DrillStep>,
    targets: watch::Sender<Vec<Target>>,
    /// The last reading of each target.
    readings: BTreeMap<PathId, Reading>,
    /// Why the program does not run.
    problem: Option<String>,
    gauges: Gauges,
}

impl Canaries<'_> {
    fn follow(&mut self, step: Option<canary::DrillStep>) {
        self.step = step;
        let specs: Vec<(GroupSpec, Option<Epoch>)> = self.services.consensus.read(|state| {
            let groups = state.groups.values().filter(|group| group.spec.policy.canary != CanaryMode::Off);
            groups.map(|group| (group.spec.clone(), group.primary.as_ref().map(|p| p.epoch))).collect()
        });
        let (config, mut targets) = (self.services.latest(), Vec::new());
        self.groups.clear();
        self.slots.clear();
        for (spec, epoch) in specs {
            let slots = self.services.links.slots_of(&spec.name);
            let (paths, step) = (paths::of(&config, &spec, &slots), self.step_of(&spec.name));
            self.slots.extend(spec.shard().map(|_| (spec.name.clone(), slots)));
            self.groups.insert(spec.name.clone(), paths.iter().map(|(name, _)| name.clone()).collect());
            if let Some(epoch) = epoch.filter(|_| step.is_some() || spec.policy.canary == CanaryMode::Always)
            {
                let mark = Mark { epoch: epoch.0, step };
                let target =
                    |(name, route)| Target { id: (spec.name.to_string(), name), route, mark: mark.clone() };
                targets.extend(paths.into_iter().map(target));
            }
        }
        let mut before = std::mem::take(&mut self.readings);
        let reading = |target: &Target| (target.id.clone(), before.remove(&target.id).unwrap_or_default());
        self.readings = targets.iter().map(reading).collect();
        if *self.targets.borrow() != targets {
            self.targets.send(targets);
        }
        self.services.cluster_view.keep_canaries(|group| self.groups.contains_key(group));
        self.report();
    }

    fn have_slots_moved(&self) -> bool {
        self.slots.iter().any(|(shard, slots)| self.services.links.slots_of(shard) != *slots)
    }

    fn step_of(&self, group: &GroupName) -> Option<String> {
        self.step.as_ref().filter(|step| step.group == *group).map(|step| step.name.clone())
    }

    fn take_in(&mut self, readings: Vec<Reading>) {
        for reading in readings {
            // The program may not know yet that a target is gone.
            let Some(before) = self.readings.get_mut(&reading.id) else { continue };
            let labels = [("group", reading.id.0.clone()), ("path", reading.id.1.clone())];
            for (name, total, before) in [
                ("primacy_canary_writes_total", reading.writes_total, before.writes_total),
                ("primacy_canary_errors_total", reading.errors_total, before.errors_total),
                ("primacy_canary_lost_writes_total", reading.lost_total, before.lost_total),
            ] {
                count_rise(name, &labels, before, total);
            }
            *before = reading;
        }
        self.note_problem(None);
    }

    fn note_problem(&mut self, problem: Option<String>) {
        let has_paths = self.groups.values().any(|paths| !paths.is_empty());
        if let Some(reason) = problem.as_ref().filter(|_| has_paths && problem != self.problem) {
            warn!(reason, "the canary cannot run");
        }
        self.problem = problem;
        self.report();
    }

    fn report(&mut self) {
        for (group, names) in &self.groups {
            let (step, mut paths) = (self.step_of(group), Vec::new());
            for name in names {
                let reading = self.readings.get(&(group.to_string(), name.clone()));
                let mut path = path_of(name, reading.unwrap_or(&Reading::default()), step.as_deref());
                if let Some(reason) = self.problem.clone() {
                    path.failure = Some(CanaryFailure { after: Duration::ZERO, reason });
                }
                let labels = [("group", group.to_string()), ("path", name.clone())];
                let waited = Duration::from_micros(reading.map_or(0, |reading| reading.waited_total_us));
                self.gauges.set(
                    "primacy_canary_failing",
                    &labels,
                    f64::from(u8::from(path.failure.is_some())),
                );
                self.gauges.set("primacy_canary_waited_seconds", &labels, waited.as_secs_f64());
                paths.push(path);
            }
            self.services.cluster_view.note_canary(group, CanaryReport { step, paths });
        }
        self.gauges.end();
    }
}

/// A measure of another step is left out.
fn path_of(name: &str, reading: &Reading, step: Option<&str>) -> CanaryPath {
    let failure = reading.failure.clone();
    CanaryPath {
        name: name.to_owned(),
        failure: failure.map(|(ms, reason)| CanaryFailure { after: Duration::from_millis(ms), reason }),
        lost_total: reading.lost_total,
        measure: reading.measure.filter(|_| reading.step.as_deref() == step).map(|measure| CanaryMeasure {
            first_epoch: Epoch(measure.first_epoch),
            last_epoch: Epoch(measure.last_epoch),
            outage: Duration::from_micros(measure.outage_us),
            read_delay: Duration::from_micros(measure.read_delay_us),
            lost_writes: measure.lost_writes,
        }),
    }
}
