//! What backups add to the record: the times in which they were behind, their gaps, and their tests.

use super::lease::CLOCKS_DIFFER_MAX;
use super::{GroupBackup, Pace};
use primacy_core::view::Facts;
use primacy_core::{
    AlertStatus, BackupNotes, CollectOrdered, Draft, GroupName, Journal, Period, PeriodKind, Record,
    TestOutcome, WallTime,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// Records new gaps and tests. Returns the periods that hold now.
pub(crate) fn record(facts: &Facts<'_>, draft: &mut Draft) -> BTreeMap<(GroupName, PeriodKind), Period> {
    let (mut present, mut before) = (BTreeMap::new(), std::mem::take(&mut draft.progress.backups));
    let open = draft.progress.open.iter().filter(|period| period.kind == PeriodKind::Backup);
    let open: BTreeSet<GroupName> = open.filter_map(|period| period.group.clone()).collect_ordered();
    for (name, group) in &facts.state.groups {
        let Some(backup) = GroupBackup::of(facts, group) else { continue };
        let store = backup.spec.store.clone();
        let known = before.remove(name).filter(|notes| notes.store == store);
        let mut notes = known.unwrap_or(BackupNotes {
            store,
            since: facts.wall,
            failed_at: None,
            begins_at: None,
            last_gap: facts.wall..facts.wall,
            last_test: None,
        });
        record_gaps(name, &backup, &mut notes, draft);
        record_test(name, &backup, &mut notes, draft);
        draft.progress.backups.insert(name.clone(), notes);
        let detail = match backup.pace() {
            Pace::Behind { detail, .. } => detail,
            Pace::Unknown | Pace::Begins if open.contains(name) => String::new(),
            Pace::Unknown | Pace::Begins | Pace::KeepsUp => continue,
        };
        let period = Period::new(PeriodKind::Backup, Some(name.clone()), facts.wall, detail);
        present.insert((name.clone(), PeriodKind::Backup), period);
    }
    present
}

fn record_gaps(name: &GroupName, backup: &GroupBackup<'_>, notes: &mut BackupNotes, draft: &mut Draft) {
    let Some((_, recording)) = backup.recorder else { return };
    let begins_at = recording.windows.first().map(|window| window.start);
    // A store that was emptied or replaced has no gap. Its first window begins later than pruning explains.
    let needed_from =
        draft.at.before(Duration::from_millis(backup.spec.retention_ms)).after(CLOCKS_DIFFER_MAX);
    let lost = notes.begins_at.zip(begins_at).map(|(before, now)| before.max(needed_from)..now);
    let lost = lost.filter(|lost| !lost.is_empty() && lost.end > notes.last_gap.end);
    notes.begins_at = notes.begins_at.max(begins_at);
    notes.failed_at.take_if(|at| Some(*at) <= begins_at);
    notes.last_test.take_if(|_| lost.is_some());
    for gap in lost.into_iter().chain(recording.gaps()) {
        if gap.end > notes.last_gap.end {
            notes.last_gap = gap.clone();
            let detail = format!("the backup cannot restore the time from {} to {}", gap.start, gap.end);
            note(name, "backup_gap", "warning", gap, detail, draft);
        }
    }
}

/// A node reports its test until it finds it in the journal.
fn record_test(name: &GroupName, backup: &GroupBackup<'_>, notes: &mut BackupNotes, draft: &mut Draft) {
    let is_reported = |test| backup.reports.iter().any(|(_, report)| report.test.as_ref() == Some(test));
    let tests = backup.reports.iter().filter_map(|(_, report)| report.test.as_ref());
    let Some(test) = tests.max_by_key(|test| test.at) else { return };
    // A test that lies in the future had a wrong clock.
    if notes
        .last_test
        .as_ref()
        .is_some_and(|last| test.at <= last.at && (last.at <= draft.at || is_reported(last)))
    {
        return;
    }
    let before = notes.last_test.replace(test.clone());
    let (alert, severity, detail) = match &test.outcome {
        TestOutcome::Failed(why) => {
            notes.failed_at = Some(test.at);
            ("restore_test_failed", "critical", format!("has failed: {why}"))
        }
        TestOutcome::Unproven(why) if before.is_none_or(|before| before.outcome != test.outcome) => {
            ("restore_unproven", "warning", format!("has proven nothing: {why}"))
        }
        TestOutcome::Unproven(_) | TestOutcome::Passed { .. } => return,
    };
    note(
        name,
        alert,
        severity,
        test.at..test.at,
        format!("the restore test on n{} {detail}", test.node),
        draft,
    );
}

fn note(
    group: &GroupName,
    alert: &str,
    severity: &str,
    time: Range<WallTime>,
    detail: String,
    draft: &mut Draft,
) {
    draft.alert(alert, Some(group), severity, AlertStatus::Event, detail.clone());
    let period = Period::new(PeriodKind::Backup, Some(group.clone()), time.start, detail);
    let key = Journal::key_of_number(draft.next_number());
    draft.put(key, time.end, Record::Period(Period { to: Some(time.end), ..period }));
}
