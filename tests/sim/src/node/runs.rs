//! The leader's part in drills, evacuations and returns. `primacy_rules::report::run` decides.

use crate::coverage::Mark;
use crate::defect::Defect;
use crate::incident::Incident;
use crate::setup::member_number;
use crate::world::World;
use primacy_core::view::Facts;
use primacy_core::{AdminCommand, Command, Draft, Moment, RunKind, RunRequest};
use primacy_rules::report::run::{self, Effect, Runner};
use std::time::Duration;

/// A write of the journal that is not committed after this time counts as lost.
const WRITE_WITHIN: Duration = Duration::from_secs(2);

/// What one leader remembers of runs.
#[derive(Default)]
pub(crate) struct RunDriver {
    runner: Runner,
    next_at: Moment,
    /// The version of the journal that a write is about to replace, and until when it may take.
    writing: Option<(u64, Moment)>,
}

impl World {
    /// An operator requests a run. Returns whether it was proposed.
    pub(crate) fn request_run(&mut self, n: usize, request: RunRequest) -> bool {
        let (now, wall, node) = (self.clock(n), self.wall(), &self.nodes[n]);
        let Some(leader_state) = &node.leader_state else { return false };
        let facts = Facts { state: &node.state, view: &leader_state.view, now, wall };
        let mut draft = Draft::new(&node.state.admin.journal, wall);
        let planned = run::plan(&facts, request, Duration::ZERO).ok();
        let planned = planned.filter(|run| run.may_start() || run.request.kind == RunKind::Drill);
        planned.is_some_and(|run| run::start(run, &mut draft).is_ok()) && self.write_journal(n, draft)
    }

    pub(crate) fn run_tick(&mut self, n: usize) {
        let journal = &self.nodes[n].state.admin.journal;
        let version = journal.version;
        if journal.progress.run.is_none() || !self.has_authority(n) {
            return;
        }
        let (now, wall, is_early) = (self.clock(n), self.wall(), self.has(Defect::StepBeforeCommit));
        let node = &mut self.nodes[n];
        let Some(leader_state) = node.leader_state.as_mut() else { return };
        let driver = &mut leader_state.run_driver;
        if now < driver.next_at || driver.writing.is_some_and(|(of, until)| of == version && now < until) {
            return;
        }
        driver.next_at = now.after(Runner::EVERY);
        let facts = Facts { state: &node.state, view: &leader_state.view, now, wall };
        let mut draft = Draft::new(&node.state.admin.journal, wall);
        let mut effects = driver.runner.advance(&facts, &mut draft);
        if is_early && effects.is_empty() {
            effects = driver.runner.advance(&facts, &mut draft);
        }
        for effect in effects {
            self.perform_for_run(n, effect);
        }
        self.write_journal(n, draft);
    }

    /// The recorder's part in a run with a site that keeps failing.
    pub(crate) fn record_failures(&mut self, n: usize) {
        if !matches!(self.setup.incident, Some(Incident::Flapping(_)))
            || self.has(Defect::FailuresNotRecorded)
        {
            return;
        }
        let (now, wall, node) = (self.clock(n), self.wall(), &mut self.nodes[n]);
        let Some(leader_state) = node.leader_state.as_mut().filter(|s| now >= s.run_driver.next_at) else {
            return;
        };
        leader_state.run_driver.next_at = now.after(primacy_rules::report::record::Recorder::EVERY);
        let mut draft = Draft::new(&node.state.admin.journal, wall);
        primacy_core::view::failing_sites::record(&leader_state.view, &mut draft.progress);
        self.write_journal(n, draft);
    }

    fn perform_for_run(&mut self, n: usize, effect: Effect) {
        let Some(leader_state) = self.nodes[n].leader_state.as_mut() else { return };
        match effect {
            Effect::Start(start) if leader_state.pending.is_none() && !leader_state.uncertain => {
                self.coverage.mark(Mark::RunStepStarted);
                self.propose(n, Command::StartTransition(start));
            }
            Effect::Start(_) => {}
            Effect::Try(trial) => {
                let server = &self.servers[member_number(&trial.member.name)];
                let result = (server.runs() && server.accepts_writes()).then_some(());
                leader_state
                    .run_driver
                    .runner
                    .tried(&trial, result.ok_or_else(|| "it refuses writes".to_owned()));
            }
        }
    }

    fn write_journal(&mut self, n: usize, draft: Draft) -> bool {
        let (until, coverage) = (self.clock(n).after(WRITE_WITHIN), &mut self.coverage);
        let count = |record: &primacy_core::Record| {
            if let primacy_core::Record::Run(run) = record {
                coverage.count(run.request.kind.word(), if run.passed { "passed" } else { "failed" });
            }
            vec![]
        };
        let Some(change) = draft.finish([], count) else { return false };
        if let Some(leader_state) = self.nodes[n].leader_state.as_mut() {
            leader_state.run_driver.writing = Some((change.version, until));
        }
        self.propose_aside(n, AdminCommand::Write(change).into());
        true
    }
}
