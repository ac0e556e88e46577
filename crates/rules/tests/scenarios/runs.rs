//! Drills, evacuations, returns and the record, as the leader carries them out.

use crate::scenarios::world::World;
use primacy_core::view::Facts;
use primacy_core::{
    AdminCommand, Command, Draft, DrillPlan, GroupPattern, MemberName, Profile, Record, Run, RunKind,
    RunRequest, StepState, Timings,
};
use primacy_rules::report::record::{ClusterTimes, Contact, Recorder, Trends};
use primacy_rules::report::run::{self, Effect, Runner};
use std::cell::RefCell;
use std::time::Duration;

thread_local! {
    /// All records that were written. The bytes of a record are its position here.
    static RECORDS: RefCell<Vec<Record>> = const { RefCell::new(vec![]) };
}

#[derive(Default)]
pub struct Runs {
    /// Whether the leader keeps the record.
    pub is_recorded: bool,
    /// How far the wall clock has stepped forward.
    pub clock_ahead_us: u64,
    runner: Runner,
    recorder: Option<(Recorder, Contact, Trends)>,
}

impl Runs {
    /// Another node leads.
    pub fn forget(&mut self) {
        (self.runner, self.recorder) = Default::default();
    }
}

impl World {
    pub fn request_run(&mut self, kind: RunKind, subject: &str, args: &[&str]) {
        let request = RunRequest {
            ungraceful: args.contains(&"--ungraceful"),
            allow_unprotected: args.contains(&"--allow-unprotected"),
            ..RunRequest::new(kind, subject, "ops")
        };
        let facts = Facts { state: &self.state, view: &self.view, now: self.now, wall: self.wall() };
        let mut draft = Draft::new(&self.state.admin.journal, facts.wall);
        let started = run::plan(&facts, request, Duration::ZERO).and_then(|run| {
            if run.may_start() || kind == RunKind::Drill { run::start(run, &mut draft) } else { Ok(run) }
        });
        match started {
            Ok(run) => {
                for check in run.checks.iter().filter(|check| !check.passed) {
                    self.say(format!("    NO {}: {}", check.name, check.detail));
                }
                self.write_journal(draft);
            }
            Err(refusal) => self.say(format!("    refused ({}): {refusal}", refusal.code)),
        }
    }

    pub fn schedule_drills(&mut self, every: Duration, notice: Duration) {
        let [every_ms, notice_ms] = [every, notice].map(|time| time.as_millis() as u64);
        let plan = DrillPlan { groups: vec![GroupPattern::all()], every_ms, notice_ms, window: None };
        self.state.admin.settings.drills = vec![plan];
        self.runs.is_recorded = true;
    }

    pub fn advance_run(&mut self) {
        self.view.follow_leadership(&self.state);
        let facts = Facts { state: &self.state, view: &self.view, now: self.now, wall: self.wall() };
        let mut draft = Draft::new(&self.state.admin.journal, facts.wall);
        if self.runs.is_recorded {
            let decode = |bytes: &[u8]| RECORDS.with_borrow(|all| all.get(usize::from(bytes[0])).cloned());
            let new = || (Recorder::new(decode), Contact::default(), Trends::new());
            let (recorder, contact, trends) = self.runs.recorder.get_or_insert_with(new);
            let site = self.view.nodes[&self.view.me].clone();
            let times = ClusterTimes { timings: Timings::of(Profile::Lan), site, delays: vec![] };
            recorder.record(&facts, &times, contact, trends, &mut draft);
        }
        let effects = self.runs.runner.advance(&facts, &mut draft);
        self.write_journal(draft);
        for effect in effects {
            match effect {
                Effect::Start(start) => {
                    let _ = self.propose(&Command::StartTransition(start));
                    self.settle();
                }
                Effect::Try(trial) => {
                    let is_open =
                        self.accepts_writes(trial.member.name.as_str()) && !self.failing.contains_key("try");
                    self.runs
                        .runner
                        .tried(&trial, if is_open { Ok(()) } else { Err("no write passes".to_owned()) });
                }
            }
        }
    }

    /// Says which steps have changed, and each new alert.
    fn write_journal(&mut self, draft: Draft) {
        let (before, mut ended) = (self.state.admin.journal.progress.clone(), vec![]);
        let encode = |record: &Record| {
            if let Record::Run(run) = record {
                ended.push(run.clone());
            }
            RECORDS.with_borrow_mut(|all| {
                all.push(record.clone());
                vec![u8::try_from(all.len() - 1).unwrap()]
            })
        };
        let Some(mut change) = draft.finish(["pager"], encode) else { return };
        let after = change.progress.clone();
        self.state.admin.journal.shorten(&mut change);
        self.propose(&AdminCommand::Write(change).into()).unwrap();
        assert_eq!(self.state.admin.journal.progress, after);
        for run in ended.iter().chain(&after.run) {
            self.say_steps(run, before.run.as_ref().filter(|known| known.id == run.id));
        }
        for alert in &after.alerts[before.alerts.len()..] {
            self.say(format!("    alert {} ({}): {}", alert.name, alert.status.word(), alert.summary));
        }
    }

    fn say_steps(&mut self, run: &Run, before: Option<&Run>) {
        let name =
            |member: &Option<MemberName>| member.as_ref().map_or("none".to_owned(), ToString::to_string);
        for (n, step) in run.steps.iter().enumerate() {
            if step.state
                != before.and_then(|run| run.steps.get(n)).map_or(StepState::Waiting, |step| step.state)
            {
                let (reason, from, to) = (run.reason_of_step(n), name(&step.from), name(&step.to));
                self.say(format!("    {reason}: {from} -> {to} {:?}: {}", step.state, step.note));
            }
        }
    }
}
