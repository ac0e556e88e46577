//! The scheduled restore tests of one group: a new base, then a turn at the scratch server.

use super::take_result;
use primacy_backup_recorder::Recorder;
use primacy_backup_restore::{Check, Error, Proof, Scratch, prove};
use primacy_backup_store::Backup;
use primacy_core::{BackupSpec, GroupName, Moment, NodeId, RestoreTest, TestOutcome, WallTime};
use primacy_rules::upkeep::backup::is_test_due;
use primacy_runtime::{Task, now, spawn, wall};
use std::time::Duration;
use tracing::{info, warn};

/// The pause when a restore has the scratch server, or when that server or the store does not answer.
const BUSY_PAUSE: Duration = Duration::from_secs(10);
/// After so many such attempts without an answer, the test has proven nothing.
const INTERRUPTIONS_MAX: u32 = 18;
/// A test compares two bases. After a gap both must be new.
const OWN_BASES_MAX: u32 = 2;

pub(super) struct Tests {
    me: NodeId,
    /// The last test of this node, until it is in the journal.
    pub(super) last: Option<RestoreTest>,
    loaded_at: WallTime,
    stage: Stage,
    /// How many bases were requested for the present test.
    own_bases: u32,
    interruptions: u32,
    running: Option<Task<Result<Option<Proof>, Error>>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Idle,
    /// The test waits for a newer base than the one of this time.
    Base(Option<WallTime>),
    /// The test is ready from this time on, and runs when it has its turn.
    Turn(Moment),
}

impl Tests {
    pub(super) fn new(me: NodeId) -> Tests {
        Tests {
            me,
            last: None,
            loaded_at: wall(),
            stage: Stage::Idle,
            own_bases: 0,
            interruptions: 0,
            running: None,
        }
    }

    pub(super) fn note_reload(&mut self) {
        self.loaded_at = wall();
    }

    pub(super) fn cancel(&mut self) {
        (self.stage, self.own_bases, self.interruptions, self.running) = (Stage::Idle, 0, 0, None);
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Whether a test runs, or has its bases and waits.
    pub(super) fn needs_bases(&self) -> bool {
        matches!(self.stage, Stage::Turn(_))
    }

    /// Since when a test waits for its turn.
    pub(super) fn ready_since(&self) -> Option<Moment> {
        match self.stage {
            Stage::Turn(from) => Some(from).filter(|from| *from <= now()),
            Stage::Idle | Stage::Base(_) => None,
        }
    }

    /// Begins a test that is due. `recorded` is the last one in the journal.
    pub(super) fn plan(&mut self, spec: &BackupSpec, recorded: Option<RestoreTest>, recorder: &Recorder) {
        if self.stage != Stage::Idle
            || self.last.is_some()
            || !is_test_due(spec, recorded.as_ref(), self.loaded_at, wall())
        {
            return;
        }
        // A base costs the standby a fork. One is enough that no test has compared yet.
        let is_untested = |base: WallTime| {
            recorded.is_none_or(|test| base > test.at || matches!(test.outcome, TestOutcome::Unproven(_)))
        };
        if recorder.status().last_base.is_some_and(is_untested) {
            self.stage = Stage::Turn(now());
        } else {
            self.request_base(recorder);
        }
    }

    pub(super) fn start(&mut self, backup: Backup, unusable: Vec<String>, scratch: Scratch) {
        self.running = Some(spawn(async move { prove(&backup, &unusable, &scratch).await }));
    }

    /// Takes in a new base, or the end of a test.
    pub(super) fn take_in(&mut self, group: &GroupName, recorder: &Recorder) {
        if matches!(self.stage, Stage::Base(before) if recorder.status().last_base != before) {
            self.stage = Stage::Turn(now());
        }
        let Some(ended) = take_result(&mut self.running) else { return };
        // Two bases from before a gap say nothing about the present backup.
        let begin = recorder.status().windows.last().map(|window| window.from);
        let outcome = match ended {
            Ok(Ok(Some(Proof { at, keys, took, .. }))) if Some(at) >= begin => {
                TestOutcome::Passed { keys, took }
            }
            Ok(Ok(_)) if self.own_bases < OWN_BASES_MAX => return self.request_base(recorder),
            Ok(Ok(_)) => TestOutcome::Unproven("the stream does not join the last two bases".to_owned()),
            Ok(Err(Error::Refused { check: Check::Busy, .. })) => {
                self.stage = Stage::Turn(now().after(BUSY_PAUSE));
                return;
            }
            Ok(Err(error)) if error.may_pass() && self.interruptions < INTERRUPTIONS_MAX => {
                info!(%group, %error, "the restore test will be repeated");
                (self.stage, self.interruptions) =
                    (Stage::Turn(now().after(BUSY_PAUSE)), self.interruptions + 1);
                return;
            }
            Ok(Err(error)) if error.is_of_the_backup() => {
                if let Error::Backup(cause) = &error {
                    recorder.survey(cause.object().map(str::to_owned).into_iter().collect());
                }
                TestOutcome::Failed(error.to_string())
            }
            Ok(Err(error)) => TestOutcome::Unproven(error.to_string()),
            Err(cancelled) => TestOutcome::Unproven(cancelled.to_string()),
        };
        match &outcome {
            TestOutcome::Passed { keys, took } => info!(%group, keys, ?took, "the restore test has passed"),
            TestOutcome::Failed(why) | TestOutcome::Unproven(why) => {
                warn!(%group, why, "the restore test has not passed");
            }
        }
        self.last = Some(RestoreTest { at: wall(), node: self.me, outcome });
        self.cancel();
    }

    fn request_base(&mut self, recorder: &Recorder) {
        self.stage = Stage::Base(recorder.status().last_base);
        self.own_bases += 1;
        recorder.take_base();
    }
}
