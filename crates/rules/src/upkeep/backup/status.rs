//! How far a backup reaches, and when it is tested.

use primacy_core::view::{BackupReport, Facts, Recording, StoreAccess, Trouble, View};
use primacy_core::{
    BackupNotes, BackupSpec, Group, MemberName, Moment, NodeId, RestoreTest, State, WallTime,
};
use std::ops::Range;
use std::time::Duration;

/// A backup that is further behind is a finding. Another node takes over in a third of this time.
const LAG_MAX: Duration = Duration::from_secs(15);
/// A recorder needs so long to find its place in the store and in the stream.
const RESUMES_WITHIN: Duration = Duration::from_secs(5);
/// A first base that takes longer is a finding, even if nothing fails.
const BEGINS_WITHIN: Duration = Duration::from_mins(30);
/// A test that has not passed is repeated after this time at the latest. A test may also be late by so much.
const TEST_AGAIN: Duration = Duration::from_hours(1);

/// What the displays show of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupStatus {
    /// The node that records.
    pub node: Option<NodeId>,
    /// The standby that it reads.
    pub source: Option<MemberName>,
    /// How far the backup is behind the primary, as an estimate; none if that is unknown.
    pub lag: Option<Duration>,
    /// The times that are known to be restorable, the oldest first.
    pub windows: Vec<Range<WallTime>>,
    /// The size of all objects; none if that is unknown.
    pub stored_bytes: Option<u64>,
    /// The last restore test.
    pub last_test: Option<RestoreTest>,
    /// Whether the backup keeps up, no damage is known, and its last test has passed and is not overdue.
    pub is_proven: bool,
}

/// The reports about one backup.
pub(crate) struct GroupBackup<'a> {
    pub(crate) group: &'a Group,
    pub(crate) spec: &'a BackupSpec,
    /// The reports that still count, and that are about the present store and key.
    pub(crate) reports: Vec<(NodeId, &'a BackupReport)>,
    pub(crate) recorder: Option<(NodeId, &'a Recording)>,
    pub(crate) last_test: Option<&'a RestoreTest>,
    pub(crate) failed_at: Option<WallTime>,
    pub(crate) last_gap: Option<Range<WallTime>>,
    /// How far the clock of each node that could record is ahead, in milliseconds.
    pub(crate) clocks: Vec<(NodeId, i64)>,
    lag: Option<Duration>,
    is_complete: bool,
}

/// Whether a backup keeps up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// The leader or the recorder is new.
    Unknown,
    /// The first base is under way.
    Begins,
    KeepsUp,
    Behind {
        cause: Option<Trouble>,
        detail: String,
    },
}

/// The last test of the group's present store.
pub fn last_test<'a>(state: &'a State, group: &Group) -> Option<&'a RestoreTest> {
    notes(state, group)?.last_test.as_ref()
}

/// A cluster that was installed anew finds the only copy of the data in the store, and its own group is empty. So it
/// deletes nothing during its first retention. A restore in place may be reading the oldest objects.
pub fn may_prune(state: &State, group: &Group, at: WallTime) -> bool {
    let known = notes(state, group).zip(group.spec.backup());
    state.admin.journal.progress.restores_under_way().all(|restore| restore.request.group != group.spec.name)
        && known
            .is_some_and(|(notes, spec)| at.since(notes.since) >= Duration::from_millis(spec.retention_ms))
}

fn notes<'a>(state: &'a State, group: &Group) -> Option<&'a BackupNotes> {
    let spec = group.spec.backup()?;
    state.admin.journal.progress.backups.get(&group.spec.name).filter(|notes| notes.store == spec.store)
}

/// Whether the node with the lease begins a test. It repeats one that has not passed when it has read its node.toml again.
pub fn is_test_due(spec: &BackupSpec, last: Option<&RestoreTest>, loaded_at: WallTime, at: WallTime) -> bool {
    let Some(every) = spec.test_every_ms.map(Duration::from_millis) else { return false };
    last.is_none_or(|last| {
        // A clock that was far ahead must not end the tests.
        let age = at.since(last.at).max(last.at.since(at));
        age >= every || (!last.has_passed() && (age >= TEST_AGAIN || (last.at..=at).contains(&loaded_at)))
    })
}

/// The time since the primary last had no more than is stored. Unlike the recorder's own figure, it leaves out no delay
/// of the standby or of the report. None unless the primary answers, and the recorder stores its history.
fn unstored_for(group: &Group, recording: &Recording, view: &View, now: Moment) -> Option<Duration> {
    let (_, status) = view.answer(&group.spec.name, &group.primary.as_ref()?.member, now)?;
    let stored = recording.stored.as_ref().filter(|stored| stored.replid == status.replid)?;
    let growth = view.growth_of_primary(group)?;
    let level_at = growth.last_within(stored.offset_bytes).or(growth.offsets().first().map(|(at, _)| *at))?;
    Some(now.since(level_at))
}

impl<'a> GroupBackup<'a> {
    pub(crate) fn of(&Facts { state, view, now, .. }: &Facts<'a>, group: &'a Group) -> Option<Self> {
        let (spec, known) = (group.spec.backup()?, view.backups.get(&group.spec.name));
        let (reports, outdated): (Vec<_>, Vec<_>) = known
            .into_iter()
            .flat_map(|known| known.reporting(view, now))
            .partition(|(_, report)| (&report.spec.store, &report.spec.key) == (&spec.store, &spec.key));
        let chosen = known.and_then(|known| known.chosen);
        let recorders = reports.iter().filter_map(|&(node, report)| Some((node, report.recording.as_ref()?)));
        let recorder = recorders.max_by_key(|(node, recording)| {
            (recording.is_current(), recording.lag.is_some(), Some(*node) == chosen)
        });
        let lag = recorder.and_then(|(node, recording)| {
            let of_standby = recording.source.as_ref().and_then(|source| {
                let (at, status) = view.freshest(&group.spec.name, source)?;
                let growth = view.growth_of_primary(group)?;
                let (&(first_at, _), &(_, end_bytes)) =
                    growth.offsets().first().zip(growth.offsets().last())?;
                let was_level_at = growth.last_within(status.offset_bytes).unwrap_or(first_at);
                (status.offset_bytes < end_bytes).then(|| at.since(was_level_at))
            });
            let age = now.since(known?.reports.get(&node)?.0);
            let reported = recording.lag?.saturating_add(age + of_standby.unwrap_or_default());
            Some(reported.max(unstored_for(group, recording, view, now).unwrap_or_default()))
        });
        let is_complete = outdated.is_empty()
            && !reports.is_empty()
            && known.is_some_and(|known| known.is_complete(view, now));
        // An operator may have copied an object or a key back.
        let windows = || recorder.iter().flat_map(|(_, recording)| &recording.windows);
        let recorded = notes(state, group)
            .map(|notes| notes.last_gap.clone())
            .filter(|gap| !gap.is_empty() && !windows().any(|it| it.start <= gap.start && gap.end <= it.end));
        let last_gap = recorder
            .iter()
            .flat_map(|(_, recording)| recording.gaps())
            .chain(recorded)
            .max_by_key(|gap| gap.end);
        let able = reports.iter().filter(|(_, report)| report.store().is_some());
        let clocks = able
            .filter_map(|(node, _)| Some((*node, super::clock::ahead_ms(known?, *node, view, now)?)))
            .collect();
        Some(GroupBackup {
            clocks,
            group,
            spec,
            reports,
            recorder,
            last_test: last_test(state, group),
            failed_at: notes(state, group).and_then(|notes| notes.failed_at),
            last_gap,
            lag,
            is_complete,
        })
    }

    pub(crate) fn pace(&self) -> Pace {
        let Some((node, recording)) = self.recorder else { return self.without_recorder() };
        let trouble = recording.troubles.iter().find(|(trouble, _)| **trouble != Trouble::Prune);
        let what = match self.lag {
            Some(lag) if lag <= LAG_MAX => return Pace::KeepsUp,
            _ if recording.age < RESUMES_WITHIN => return Pace::Unknown,
            None if recording.age < trouble.map_or(BEGINS_WITHIN, |_| LAG_MAX) => return Pace::Begins,
            None => "has no known moment to restore".to_owned(),
            Some(lag) => {
                format!("is {} behind", humantime::format_duration(Duration::from_secs(lag.as_secs())))
            }
        };
        let why = trouble.map_or_default(|(_, why)| format!(": {why}"));
        Pace::Behind {
            cause: trouble.map(|(trouble, _)| *trouble),
            detail: format!("A restore may lack the latest writes: the backup on n{node} {what}{why}"),
        }
    }

    fn without_recorder(&self) -> Pace {
        if !self.is_complete || self.reports.iter().any(|(_, report)| report.store().is_some()) {
            return Pace::Unknown;
        }
        let why = self.failures().next().map_or_else(
            || format!("no node that answers has [backup.stores.{}]", self.spec.store),
            |(node, why)| format!("n{node}: {why}"),
        );
        Pace::Behind {
            cause: Some(Trouble::Store),
            detail: format!("New writes cannot be restored, because no node records the backup: {why}"),
        }
    }

    /// The nodes that name the store and cannot record.
    pub(crate) fn failures(&self) -> impl Iterator<Item = (NodeId, &str)> {
        self.reports.iter().filter_map(|(node, report)| match &report.access {
            StoreAccess::Fails(why) => Some((*node, why.as_str())),
            StoreAccess::Unnamed | StoreAccess::Open(_) => None,
        })
    }

    /// Which objects the recorder cannot use.
    pub(crate) fn damage(&self) -> Option<&str> {
        self.recorder?.1.troubles.get(&Trouble::Damage).map(String::as_str)
    }

    pub(crate) fn is_test_overdue(&self, at: WallTime) -> bool {
        let began_at = self.recorder.and_then(|(_, recording)| Some(recording.windows.first()?.start));
        let since = self.last_test.map(|test| test.at).or(began_at);
        let times = since.zip(self.spec.test_every_ms);
        times.is_some_and(|(since, every_ms)| at.since(since) > Duration::from_millis(every_ms) + TEST_AGAIN)
    }

    pub(crate) fn status(&self, at: WallTime) -> BackupStatus {
        let (node, recording) = self.recorder.unzip();
        let is_tested =
            self.spec.test_every_ms.is_some() && self.last_test.is_some_and(RestoreTest::has_passed);
        BackupStatus {
            node,
            source: recording.and_then(|recording| recording.source.clone()),
            lag: self.lag,
            windows: recording.map_or_default(|recording| recording.windows.clone()),
            stored_bytes: recording.map(|recording| recording.stored_bytes),
            last_test: self.last_test.cloned(),
            is_proven: is_tested
                && self.failed_at.is_none()
                && self.damage().is_none()
                && !self.is_test_overdue(at)
                && self.pace() == Pace::KeepsUp,
        }
    }
}
