//! The part of the leader's loop that keeps the record and carries out runs, for one leadership.

use super::gauges::OutlookGauges;
use super::{Recovery, WRITE_WITHIN};
use crate::observe::ClusterView;
use futures::stream::{FuturesUnordered, StreamExt};
use primacy_core::{Command, Draft, GroupName, Moment, StartTransition};
use primacy_redis::Links;
use primacy_rules::report::record::Recorder;
use primacy_rules::report::run::{Effect, Runner, Trial};
use primacy_runtime::{Task, now, spawn, wall};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;

/// A round delays all plans, and takes long while many groups fail over. The next one waits so many times as long.
const REST_PER_WORK: u32 = 20;
const REST_MAX: Duration = Duration::from_secs(2);

pub(crate) struct RecoveryRounds<'a> {
    recovery: &'a Recovery,
    cluster_view: &'a ClusterView,
    links: &'a Links,
    recorder: Recorder,
    runner: Runner,
    gauges: BTreeMap<GroupName, OutlookGauges>,
    tasks: FuturesUnordered<Task<TaskResult>>,
    next_at: Moment,
}

enum TaskResult {
    Write { is_committed: bool },
    Trial(Trial, Result<(), String>),
}

impl<'a> RecoveryRounds<'a> {
    pub(crate) fn new(recovery: &'a Recovery, cluster_view: &'a ClusterView, links: &'a Links) -> Self {
        RecoveryRounds {
            recovery,
            cluster_view,
            links,
            recorder: Recorder::new(primacy_wire::decode_record),
            runner: Runner::default(),
            gauges: BTreeMap::new(),
            tasks: FuturesUnordered::new(),
            next_at: Moment(0),
        }
    }

    pub(crate) fn next_at(&self) -> Moment {
        self.next_at
    }

    /// Returns the transitions that a run needs.
    pub(crate) fn round_if_due(&mut self) -> Vec<StartTransition> {
        let at = now();
        if at < self.next_at {
            return vec![];
        }
        self.next_at = at.after(Recorder::EVERY);
        if !self.recovery.keeps_journal() {
            return vec![];
        }
        let Ok(writing) = self.recovery.writing.clone().try_lock_owned() else {
            self.next_at = at.after(Runner::EVERY);
            return vec![];
        };
        let Some((draft, effects)) = self.decide() else { return vec![] };
        // The recorder counts its pause from a later moment than `at`.
        let rest = (now().since(at) * REST_PER_WORK).min(REST_MAX).max(self.recorder.pause());
        self.next_at = now().after(if draft.progress.run.is_some() { Runner::EVERY } else { rest });
        if let Some(command) = self.recovery.command(draft) {
            self.write(command, writing);
        }
        effects.into_iter().filter_map(|effect| self.perform(effect)).collect()
    }

    /// Returns when a write or a trial has ended, or a run has started.
    pub(crate) async fn woken(&mut self) {
        tokio::select! {
            biased;
            Some(ended) = self.tasks.next() => match ended {
                Ok(TaskResult::Trial(trial, result)) => self.runner.tried(&trial, result),
                // The journal says which sites are evacuated, and its change is no new revision.
                Ok(TaskResult::Write { is_committed: true }) => self.cluster_view.follow(now(), &self.recovery.consensus),
                Ok(TaskResult::Write { is_committed: false }) | Err(_) => {
                    self.recorder = Recorder::new(primacy_wire::decode_record);
                }
            },
            () = self.recovery.run_started.notified() => self.next_at = Moment(0),
        }
    }

    fn decide(&mut self) -> Option<(Draft, Vec<Effect>)> {
        let (recovery, times) = (self.recovery, self.recovery.neighbours.times());
        self.cluster_view.read_facts(&recovery.consensus, now(), wall(), |facts| {
            let mut draft = Draft::new(&facts.state.admin.journal, facts.wall);
            let (mut contact, mut trends) = (recovery.contact.lock(), recovery.trends.lock());
            for (group, outlook) in self.recorder.record(facts, &times, &mut contact, &mut trends, &mut draft)
            {
                metrics::counter!("primacy_rule_calls_total", "kind" => "outlook").increment(1);
                let gates = recovery.neighbours.gates.of(group.as_str());
                let gate_us = gates.iter().filter_map(|gate| gate.latency_us).max();
                recovery.series.note(facts, &group, outlook.as_ref(), gate_us);
                match outlook {
                    Some(outlook) => self.gauges.entry(group.clone()).or_default().set(&group, &outlook),
                    None => drop(self.gauges.remove(&group)),
                }
            }
            self.gauges.retain(|group, _| facts.state.groups.contains_key(group));
            self.recorder.record_leaderless(facts, &|| recovery.neighbours.records.leaderless(), &mut draft);
            let effects = self.runner.advance(facts, &mut draft);
            (draft, effects)
        })
    }

    fn write(&mut self, command: Command, writing: OwnedMutexGuard<()>) {
        let consensus = self.recovery.consensus.clone();
        self.tasks.push(spawn(async move {
            let written = consensus.propose(command, WRITE_WITHIN).await;
            drop(writing);
            let written = written.inspect_err(|error| tracing::debug!(%error, "the journal was not written"));
            TaskResult::Write { is_committed: written.is_ok() }
        }));
    }

    /// Begins a trial. A transition is left to the caller.
    fn perform(&mut self, effect: Effect) -> Option<StartTransition> {
        let trial = match effect {
            Effect::Start(start) => return Some(*start),
            Effect::Try(trial) => trial,
        };
        let links = self.links.clone();
        self.tasks.push(spawn(async move {
            let result = links.try_read_and_write(&trial.group, &trial.member).await;
            TaskResult::Trial(trial, result)
        }));
        None
    }
}
