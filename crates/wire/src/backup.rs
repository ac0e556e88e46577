//! Converts the keys of a backup, and the reports of nodes about it.

use crate::convert::{optional, optional_parsed, parsed};
use crate::v1::backup_report::Access;
use crate::v1::restore_test::Outcome;
use crate::{WireError, v1};
use primacy_core::view::{AbandonedBranch, BackupReport, Recording, StoreAccess, StoreView, Trouble};
use primacy_core::{BackupNotes, BackupSpec, GroupName, NodeId, RestoreTest, TestOutcome, WallTime};
use std::ops::Range;
use std::time::Duration;

/// Makes the message for a report.
pub fn to_wire(group: &GroupName, report: BackupReport) -> v1::BackupReport {
    let access = match report.access {
        StoreAccess::Unnamed => None,
        StoreAccess::Fails(why) => Some(Access::Fails(why)),
        StoreAccess::Open(StoreView { mark, marks, key_id }) => {
            Some(Access::Open(v1::BackupStoreView { mark, marks, key_id }))
        }
    };
    v1::BackupReport {
        group: group.to_string(),
        spec: Some(report.spec.into()),
        at_us: report.at.0,
        access,
        recording: report.recording.map(Into::into),
        test: report.test.map(Into::into),
    }
}

/// Reads a report.
///
/// # Errors
/// Names the field that is impossible.
pub fn from_wire(report: v1::BackupReport) -> Result<(GroupName, BackupReport), WireError> {
    let access = match report.access {
        None => StoreAccess::Unnamed,
        Some(Access::Fails(why)) => StoreAccess::Fails(why),
        Some(Access::Open(v1::BackupStoreView { mark, marks, key_id })) => {
            StoreAccess::Open(StoreView { mark, marks, key_id })
        }
    };
    let spec = report.spec.ok_or_else(|| WireError::missing("spec"))?.into();
    let (recording, test) = (optional(report.recording, "recording")?, optional(report.test, "test")?);
    Ok((
        parsed(&report.group, "group")?,
        BackupReport { spec, at: WallTime(report.at_us), access, recording, test },
    ))
}

pub(crate) fn notes_to(group: &GroupName, notes: &BackupNotes) -> v1::BackupNotes {
    let BackupNotes { store, since, failed_at, begins_at, last_gap, last_test } = notes.clone();
    v1::BackupNotes {
        group: group.to_string(),
        store,
        since_us: since.0,
        failed_at_us: failed_at.map(|at| at.0),
        begins_at_us: begins_at.map(|at| at.0),
        last_gap: Some(window(&last_gap)),
        last_test: last_test.map(Into::into),
    }
}

pub(crate) fn notes_from(notes: v1::BackupNotes) -> Result<(GroupName, BackupNotes), WireError> {
    let read = BackupNotes {
        store: notes.store,
        since: WallTime(notes.since_us),
        failed_at: notes.failed_at_us.map(WallTime),
        begins_at: notes.begins_at_us.map(WallTime),
        last_gap: time(notes.last_gap.unwrap_or_default()),
        last_test: optional(notes.last_test, "backups.last_test")?,
    };
    Ok((parsed(&notes.group, "backups.group")?, read))
}

impl From<BackupSpec> for v1::BackupSpec {
    fn from(BackupSpec { store, key, retention_ms, test_every_ms }: BackupSpec) -> Self {
        Self { store, key, retention_ms, test_every_ms }
    }
}

impl From<v1::BackupSpec> for BackupSpec {
    fn from(v1::BackupSpec { store, key, retention_ms, test_every_ms }: v1::BackupSpec) -> Self {
        Self { store, key, retention_ms, test_every_ms }
    }
}

impl From<Recording> for v1::BackupRecording {
    fn from(
        Recording { age, source, lag, stored, windows, stored_bytes, has_rival, mut troubles, abandoned }: Recording,
    ) -> Self {
        Self {
            age_us: us(age),
            source: source.map(|member| member.to_string()),
            lag_us: lag.map(us),
            stored: stored.as_ref().map(Into::into),
            windows: windows.iter().map(window).collect(),
            stored_bytes,
            has_rival,
            store_trouble: troubles.remove(&Trouble::Store),
            standby_trouble: troubles.remove(&Trouble::Standby),
            base_trouble: troubles.remove(&Trouble::Base),
            prune_trouble: troubles.remove(&Trouble::Prune),
            damage_trouble: troubles.remove(&Trouble::Damage),
            abandoned: abandoned
                .into_iter()
                .map(|AbandonedBranch { replid, until, bytes }| v1::AbandonedBranch {
                    replid,
                    until_us: until.0,
                    bytes,
                })
                .collect(),
        }
    }
}

impl TryFrom<v1::BackupRecording> for Recording {
    type Error = WireError;

    fn try_from(sent: v1::BackupRecording) -> Result<Self, WireError> {
        let troubles = [
            (Trouble::Store, sent.store_trouble),
            (Trouble::Standby, sent.standby_trouble),
            (Trouble::Base, sent.base_trouble),
            (Trouble::Prune, sent.prune_trouble),
            (Trouble::Damage, sent.damage_trouble),
        ];
        let branch = |v1::AbandonedBranch { replid, until_us, bytes }| AbandonedBranch {
            replid,
            until: WallTime(until_us),
            bytes,
        };
        Ok(Self {
            age: Duration::from_micros(sent.age_us),
            source: optional_parsed(sent.source.as_deref(), "source")?,
            lag: sent.lag_us.map(Duration::from_micros),
            stored: optional(sent.stored, "stored")?,
            windows: sent.windows.into_iter().map(time).collect(),
            stored_bytes: sent.stored_bytes,
            has_rival: sent.has_rival,
            abandoned: sent.abandoned.into_iter().map(branch).collect(),
            troubles: troubles.into_iter().filter_map(|(trouble, why)| Some((trouble, why?))).collect(),
        })
    }
}

impl From<RestoreTest> for v1::RestoreTest {
    fn from(RestoreTest { at, node, outcome }: RestoreTest) -> Self {
        let outcome = match outcome {
            TestOutcome::Passed { keys, took } => {
                Outcome::Passed(v1::PassedRestore { keys, took_us: us(took) })
            }
            TestOutcome::Failed(why) => Outcome::Failed(why),
            TestOutcome::Unproven(why) => Outcome::Unproven(why),
        };
        Self { at_us: at.0, node_id: node.0, outcome: Some(outcome) }
    }
}

impl TryFrom<v1::RestoreTest> for RestoreTest {
    type Error = WireError;

    fn try_from(test: v1::RestoreTest) -> Result<Self, WireError> {
        let outcome = match test.outcome.ok_or_else(|| WireError::missing("outcome"))? {
            Outcome::Passed(v1::PassedRestore { keys, took_us }) => {
                TestOutcome::Passed { keys, took: Duration::from_micros(took_us) }
            }
            Outcome::Failed(why) => TestOutcome::Failed(why),
            Outcome::Unproven(why) => TestOutcome::Unproven(why),
        };
        Ok(Self { at: WallTime(test.at_us), node: NodeId(test.node_id), outcome })
    }
}

/// Makes the message for a time that can be restored.
pub fn window(time: &Range<WallTime>) -> v1::BackupWindow {
    v1::BackupWindow { from_us: time.start.0, until_us: time.end.0 }
}

fn time(window: v1::BackupWindow) -> Range<WallTime> {
    WallTime(window.from_us)..WallTime(window.until_us)
}

fn us(time: Duration) -> u64 {
    time.as_micros() as u64
}
