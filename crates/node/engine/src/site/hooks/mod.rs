//! Runs the programs of `[[hook]]` after a change of primary.
//!
//! The problem: a floating address must end up at the present primary, also after two quick changes, and on a node
//! that has missed a change. The idea: a hook follows the state, not the events. It is due while the primary has
//! another epoch than that of its last success. It runs once at a time for a group, and only while this node is in
//! touch with the leader. So a replay of the log runs nothing, and no run starts for a primary that is known to be old.
//!
//! Nothing else in the node waits for this module.

mod change;
mod program;
mod record;

use super::SiteServices;
use crate::observe::Neighbours;
use change::Change;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use metrics::{counter, gauge};
use primacy_config::Hook;
use primacy_core::{Group, GroupName, Moment, State};
use primacy_runtime::{Backoff, blocking, interval, now, sleep_until, wall};
use primacy_wire::v1;
use program::Failure;
use record::{Record, Success};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

/// How often retries, the record and the status are seen to.
const TICK: Duration = Duration::from_millis(100);
/// After a look at all groups the task rests so many times as long, which leaves the CPU to a failover of many.
const REST_PER_WORK: u32 = 20;
/// The first pause before a retry. It doubles up to the second value.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_mins(1);
/// The most groups for which one hook runs at once.
const RUNNING_MAX: usize = 16;
/// A node tells the others of so many runs each second.
const REPORTED_MAX: usize = 500;

/// Runs until it is dropped, which kills the programs that run.
pub(crate) async fn run(services: Arc<SiteServices>, neighbours: Arc<Neighbours>) {
    let mut reloads = services.latest.clone();
    if reloads.wait_for(|config| !config.hooks.is_empty()).await.is_err() {
        return;
    }
    let hooks = reloads.borrow_and_update().hooks.clone();
    let data_dir = services.config.node.data_dir.clone();
    let record = blocking(move || Record::load(&data_dir)).await.unwrap_or_default();
    let mut runner = Runner { services: &services, hooks, record, runs: BTreeMap::new(), is_stored: true };
    let (mut revisions, mut ticks) = (services.consensus.revision_watch(), interval(TICK));
    let (mut running, mut has_news, mut rest_until) = (FuturesUnordered::new(), true, now());
    let mut is_published = false;
    loop {
        let began = now();
        if began >= rest_until && (has_news || runner.has_retry_due()) && runner.is_in_touch() {
            let starts = services.consensus.read(|state| runner.start(state));
            running.extend(starts.into_iter().map(|start| attempt(&services, start)));
            (has_news, is_published) = (false, false);
            rest_until = now().after((REST_PER_WORK * now().since(began)).min(TICK));
        }
        tokio::select! {
            biased;
            Some((hook, group, change, result)) = running.next() => {
                runner.conclude(&hook, &group, change, result);
                (has_news, is_published) = (true, false);
            }
            Ok(()) = reloads.changed() => {
                runner.reload(&reloads.borrow().hooks);
                (has_news, is_published) = (true, false);
            }
            changed = revisions.changed() => if changed.is_ok() { has_news = true } else { return },
            () = sleep_until(rest_until), if has_news && began < rest_until => {}
            () = ticks.tick() => {
                runner.store().await;
                if !std::mem::replace(&mut is_published, true) {
                    neighbours.note_hooks(runner.statuses());
                }
            }
        }
    }
}

/// The name of a hook, and a group.
type Key = (String, GroupName);

/// The attempts of a hook for one change, until one succeeds.
struct Run {
    epoch: u64,
    member: String,
    stage: Stage,
    since_us: u64,
    attempts: u32,
    error: Option<String>,
    /// Whether this node led at an attempt. A script that acts only on the leader must also do so in a retry.
    leads: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Running,
    RetryAt(Moment),
    Failed,
}

struct Runner<'a> {
    services: &'a SiteServices,
    hooks: Vec<Hook>,
    record: Record,
    runs: BTreeMap<Key, Run>,
    is_stored: bool,
}

/// A run that is due: the hook, the group, the change, and whether this node counts as the leader.
type Start = (Hook, GroupName, Change, bool);

async fn attempt(
    services: &SiteServices,
    (hook, group, change, leads): Start,
) -> (Hook, GroupName, Change, Result<(), Failure>) {
    let environment = change.environment(&services.config.node, leads);
    let result = program::run(&hook, change.arguments(&hook, leads), environment).await;
    (hook, group, change, result)
}

impl Runner<'_> {
    fn is_in_touch(&self) -> bool {
        let timings = self.services.config.cluster.timings;
        self.services.consensus.staleness().is_some_and(|age| age <= timings.election_max + timings.rtt)
    }

    /// Programs that run go on. A hook that has failed is tried again at once, because it may be mended.
    fn reload(&mut self, hooks: &[Hook]) {
        for hook in std::mem::replace(&mut self.hooks, hooks.to_vec()) {
            gauge!("primacy_hook_failing", "hook" => hook.name).set(0.0);
        }
        self.runs.retain(|(name, _), _| hooks.iter().any(|hook| hook.name == *name));
        for run in self.runs.values_mut().filter(|run| run.stage != Stage::Running) {
            (run.stage, run.attempts) = (Stage::RetryAt(now()), 0);
        }
    }

    fn has_retry_due(&self) -> bool {
        let at = now();
        self.runs.values().any(|run| matches!(run.stage, Stage::RetryAt(due) if due <= at))
    }

    /// Marks the runs that are due as running. Groups with a higher priority come first.
    fn start(&mut self, state: &State) -> Vec<Start> {
        self.forget_removed(state);
        let mut starts = Vec::new();
        for hook in &self.hooks.clone() {
            let running =
                self.runs.iter().filter(|((of, _), run)| *of == hook.name && run.stage == Stage::Running);
            let free = RUNNING_MAX.saturating_sub(running.count());
            let mut due: Vec<&Group> = state
                .groups
                .values()
                .filter(|g| hook.covers(&g.spec) && self.is_due(&hook.name, g))
                .collect();
            due.sort_by_key(|group| Reverse(group.spec.policy.priority));
            starts.extend(due.into_iter().filter_map(|group| self.begin(hook, group)).take(free));
        }
        starts
    }

    fn forget_removed(&mut self, state: &State) {
        self.runs.retain(|(_, group), run| run.stage == Stage::Running || state.groups.contains_key(group));
        let hooks = &self.hooks;
        self.record.successes.retain(|key, _| {
            key.split_once('/').is_some_and(|(name, group)| {
                let group = GroupName::new(group).ok().and_then(|group| state.groups.get(&group));
                group.is_some_and(|group| {
                    hooks.iter().any(|hook| hook.name == name && hook.covers(&group.spec))
                })
            })
        });
    }

    fn is_due(&self, hook: &str, group: &Group) -> bool {
        let Some(epoch) = Change::epoch_of(group) else { return false };
        match self
            .runs
            .get(&(hook.to_owned(), group.spec.name.clone()))
            .map(|run| (run.stage, run.epoch == epoch))
        {
            Some((Stage::Running, _) | (Stage::Failed, true)) => false,
            Some((Stage::RetryAt(due), true)) => due <= now(),
            Some((Stage::RetryAt(_) | Stage::Failed, false)) => true,
            None => self.success(hook, &group.spec.name).is_none_or(|success| success.epoch != Some(epoch)),
        }
    }

    fn begin(&mut self, hook: &Hook, group: &Group) -> Option<Start> {
        let key = (hook.name.clone(), group.spec.name.clone());
        let change = Change::of(group, self.success(&hook.name, &key.1).map(|success| &success.primary))?;
        let before = self.runs.remove(&key).filter(|run| run.epoch == change.epoch);
        if hook.is_for_sentinel && change.from.is_none() {
            // Sentinel runs its script only when the address changes.
            self.note_success(&key, change, 0);
            return None;
        }
        let leads =
            before.as_ref().is_some_and(|run| run.leads) || self.services.cluster_view.read(|_| ()).is_some();
        let (attempts, error) = before.map_or((1, None), |run| (run.attempts + 1, run.error));
        let (epoch, member) = (change.epoch, change.to.member.clone());
        let run = Run { epoch, member, stage: Stage::Running, since_us: wall().0, attempts, error, leads };
        self.runs.insert(key.clone(), run);
        Some((hook.clone(), key.1, change, leads))
    }

    fn conclude(&mut self, hook: &Hook, group: &GroupName, change: Change, result: Result<(), Failure>) {
        let key = &(hook.name.clone(), group.clone());
        let Some(mut run) = self.runs.remove(key) else { return };
        let Run { epoch, attempts, .. } = &run;
        let word = if result.is_ok() { "ok" } else { "failed" };
        counter!("primacy_hook_runs_total", "hook" => hook.name.clone(), "result" => word).increment(1);
        let Err(Failure { reason, code }) = result else {
            info!(hook = hook.name, %group, primary = run.member, epoch, "the hook succeeded");
            return self.note_success(key, change, run.attempts);
        };
        // A script for Sentinel asks for a retry with 1, and declines one with a higher status.
        let retries = *attempts <= hook.retries && !(hook.is_for_sentinel && code > Some(1));
        warn!(hook = hook.name, %group, primary = run.member, epoch, attempts, retries, "the hook failed: {reason}");
        let pause = Backoff::new(PAUSE_MIN, PAUSE_MAX).pause_after(*attempts);
        run.stage = if retries { Stage::RetryAt(now().after(pause)) } else { Stage::Failed };
        (run.since_us, run.error) = (wall().0, Some(reason));
        self.runs.insert(key.clone(), run);
    }

    fn note_success(&mut self, (hook, group): &Key, change: Change, attempts: u32) {
        let success = Success { epoch: Some(change.epoch), primary: change.to, attempts, at_us: wall().0 };
        self.record.successes.insert(format!("{hook}/{group}"), success);
        self.is_stored = false;
    }

    fn success(&self, hook: &str, group: &GroupName) -> Option<&Success> {
        self.record.successes.get(&format!("{hook}/{group}"))
    }

    async fn store(&mut self) {
        if std::mem::replace(&mut self.is_stored, true) {
            return;
        }
        let (record, data_dir) = (self.record.clone(), self.services.config.node.data_dir.clone());
        if let Ok(Err(error)) = blocking(move || record.store(&data_dir)).await {
            warn!(%error, "hooks.json cannot be written, so hooks run again when this node restarts");
        }
    }

    /// The last runs: first those that fail, then the newest. Also sets the metrics.
    fn statuses(&self) -> Vec<v1::HookStatus> {
        let (node, mut all) = (self.services.me.0, BTreeMap::new());
        for (key, Success { epoch, primary, attempts, at_us }) in &self.record.successes {
            let Some(((name, group), epoch)) = key.split_once('/').zip(*epoch).filter(|_| *attempts > 0)
            else {
                continue;
            };
            let (member, state) = (primary.member.clone(), "succeeded".to_owned());
            let status = v1::HookStatus {
                member,
                epoch,
                state,
                attempts: *attempts,
                since_us: *at_us,
                ..Default::default()
            };
            all.insert((name, group), status);
        }
        for ((hook, group), run) in &self.runs {
            all.insert((hook.as_str(), group.as_str()), run.status());
        }
        let named = |((name, group), status): ((&str, &str), _)| v1::HookStatus {
            name: name.to_owned(),
            group: group.to_owned(),
            node,
            ..status
        };
        let mut all: Vec<v1::HookStatus> = all.into_iter().map(named).collect();
        for hook in &self.hooks {
            let failing = all.iter().filter(|status| status.name == hook.name && status.error.is_some());
            gauge!("primacy_hook_failing", "hook" => hook.name.clone()).set(failing.count() as f64);
        }
        all.sort_by_key(|status| (status.error.is_none(), Reverse(status.since_us)));
        all.truncate(REPORTED_MAX);
        all
    }
}

impl Run {
    fn status(&self) -> v1::HookStatus {
        let state = match self.stage {
            Stage::Running => "running",
            Stage::RetryAt(_) => "retrying",
            Stage::Failed => "failed",
        };
        v1::HookStatus {
            member: self.member.clone(),
            epoch: self.epoch,
            state: state.to_owned(),
            attempts: self.attempts,
            since_us: self.since_us,
            error: self.error.clone(),
            ..Default::default()
        }
    }
}
