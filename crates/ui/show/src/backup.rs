//! How far the backup of a group reaches, and its last restore test.

use crate::recovery::date;
use crate::remark::Remark;
use crate::screen::units::{bytes, millis, plural};
use crate::vocabulary::TestOutcome;
use crate::{Stamp, ms, printable};
use primacy_wire::v1;
use primacy_wire::v1::restore_test::Outcome;
use serde::Serialize;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct BackupStatusReport {
    pub store: String,
    pub retention_ms: u64,
    pub test_every_ms: Option<u64>,
    pub node: Option<u64>,
    pub source: Option<String>,
    pub lag_ms: Option<f64>,
    pub windows: Vec<RestorableTimeReport>,
    pub stored_bytes: Option<u64>,
    pub last_test: Option<RestoreTestReport>,
    pub proven: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RestorableTimeReport {
    pub from: Stamp,
    pub until: Stamp,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RestoreTestReport {
    pub at: Stamp,
    pub node: u64,
    pub outcome: TestOutcome,
    pub keys: Option<u64>,
    pub took_ms: Option<f64>,
    pub reason: Option<String>,
}

impl BackupStatusReport {
    /// None for a group without a backup.
    pub fn of(group: &v1::GroupStatus) -> Option<BackupStatusReport> {
        let (spec, status) = (group.spec.as_ref()?.backup.clone()?, group.backup.clone().unwrap_or_default());
        let window = |one: &v1::BackupWindow| RestorableTimeReport {
            from: Stamp(one.from_us),
            until: Stamp(one.until_us),
        };
        Some(BackupStatusReport {
            store: spec.store,
            retention_ms: spec.retention_ms,
            test_every_ms: spec.test_every_ms,
            node: status.node_id,
            source: status.source,
            lag_ms: status.lag_us.map(ms),
            windows: status.windows.iter().map(window).collect(),
            stored_bytes: status.stored_bytes,
            last_test: status.last_test.map(Into::into),
            proven: status.proven,
        })
    }

    pub(crate) fn lines(&self) -> [Remark; 3] {
        let mut recorder = match (self.node, &self.source) {
            (Some(node), Some(source)) => format!("n{node} records {source} into the store {}", self.store),
            (Some(node), None) => format!("n{node} reads no standby now"),
            (None, _) => "no node is known to record".to_owned(),
        };
        recorder.extend(self.lag_ms.map(|ms| format!(", about {} behind", millis(ms))));
        recorder.extend(self.stored_bytes.map(|size| format!(", {} stored", bytes(size))));
        [
            Remark::new("backup", recorder),
            Remark::new("restorable", self.window_words()),
            Remark::new("restore test", self.test_words()),
        ]
    }

    pub(crate) fn window_words(&self) -> String {
        let Some((first, last)) = self.windows.first().zip(self.windows.last()) else {
            return "no moment is known".to_owned();
        };
        // Both times can be given to `primacy restore --at` as they are printed.
        let mut words = format!("{} to {}", first.from, last.until);
        let gaps = self.windows.len() as u64 - 1;
        words.extend((gaps > 0).then(|| format!(", with {}", plural(gaps, "gap"))));
        words
    }

    pub(crate) fn test_words(&self) -> String {
        match &self.last_test {
            _ if self.test_every_ms.is_none() => "off".to_owned(),
            None => "none yet".to_owned(),
            Some(test) => {
                let figures = test
                    .keys
                    .zip(test.took_ms)
                    .map(|(keys, ms)| format!(", {} in {}", plural(keys, "key"), millis(ms)));
                format!("{} at {} UTC{}", test.outcome, date(test.at), figures.unwrap_or_default())
            }
        }
    }

    /// Removes the numbers that change all the time.
    pub(crate) fn rest(&mut self) {
        (self.lag_ms, self.stored_bytes) = (None, None);
        self.windows.pop();
    }
}

impl From<v1::RestoreTest> for RestoreTestReport {
    fn from(test: v1::RestoreTest) -> Self {
        let (outcome, passed, reason) = match test.outcome {
            Some(Outcome::Passed(passed)) => (TestOutcome::Passed, Some(passed), None),
            Some(Outcome::Failed(why)) => (TestOutcome::Failed, None, Some(printable(&why))),
            Some(Outcome::Unproven(why)) => (TestOutcome::Unproven, None, Some(printable(&why))),
            None => (TestOutcome::Unproven, None, None),
        };
        let (keys, took_ms) = passed.map(|passed| (passed.keys, ms(passed.took_us))).unzip();
        RestoreTestReport { at: Stamp(test.at_us), node: test.node_id, outcome, keys, took_ms, reason }
    }
}
