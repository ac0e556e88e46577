//! A write of the journal carries only what has changed.
#![allow(clippy::unwrap_used)]

use primacy_core::{
    AdminCommand, Command, DrillTimes, GroupName, Journal, JournalChange, KeptItems, KeptProgress, NodeId,
    Period, PeriodKind, Progress, WallTime,
};
use primacy_wire::{decode_command, encode_command};
use proptest::collection::vec;
use proptest::proptest;
use std::sync::Arc;

/// The progress of these groups, each with a value that may change.
fn progress(groups: impl IntoIterator<Item = (u64, u64)>) -> Arc<Progress> {
    let mut progress = Progress::default();
    for (number, value) in groups {
        let group = GroupName::new(format!("group-{number}")).unwrap();
        let at = WallTime(1_800_000_000_000_000 + value);
        progress.open.push(Period::new(PeriodKind::Managed, Some(group.clone()), at, String::new()));
        progress.gate_nodes.insert(group.clone(), [NodeId(1 + value)].into());
        progress.canary_losses.insert((group.clone(), NodeId(1), "gate".to_owned()), 1);
        progress.drills.insert(group, DrillTimes { passed_at: Some(at), ..DrillTimes::default() });
    }
    Arc::new(progress)
}

/// Checks that the difference leads from `before` to `after`. Returns the bytes of the whole write and of the difference.
fn write(before: Arc<Progress>, after: &Arc<Progress>) -> [usize; 2] {
    let mut journal = Journal { progress: before, ..Journal::default() };
    let whole = JournalChange { version: 0, records: vec![], progress: after.clone(), kept: None };
    let mut short = whole.clone();
    journal.shorten(&mut short);
    assert!(journal.apply(&short));
    assert_eq!(&journal.progress, after);
    [whole, short].map(|change| {
        let command = Command::from(AdminCommand::Write(change));
        let bytes = encode_command(&command);
        assert_eq!(decode_command(&bytes).unwrap(), command);
        bytes.len()
    })
}

#[test]
fn a_change_of_one_group_in_a_thousand_is_small() {
    let with = |value| progress((0..1_000).map(|number| (number, if number == 500 { value } else { 0 })));
    let [whole, short] = write(with(0), &with(1));
    assert!(whole > 60_000 && short < 200, "{whole} and {short} bytes");
}

#[test]
fn a_difference_that_does_not_fit_changes_nothing() {
    let before = Journal { progress: progress([(1, 0), (2, 0)]), ..Journal::default() };
    for (at, from, count) in [(0, 1, 1), (2, 1, 1), (1, 0, 1), (1, 1, usize::MAX), (1, usize::MAX, 1)] {
        let open = vec![KeptItems { at: 0, from: 0, count: 1 }, KeptItems { at, from, count }];
        let (mut journal, kept) = (before.clone(), Some(KeptProgress { open, ..KeptProgress::default() }));
        assert!(!journal.apply(&JournalChange {
            version: 0,
            records: vec![],
            progress: Arc::default(),
            kept
        }));
        assert_eq!(journal, before);
    }
}

proptest! {
    #[test]
    fn a_difference_gives_the_whole_progress(
        before in vec((0..8_u64, 0..2_u64), 0..12),
        after in vec((0..8_u64, 0..2_u64), 0..12),
    ) {
        write(progress(before), &progress(after));
    }
}
