//! What leaves the state for the archive, and what leaves the archive.

use crate::rules::scene::{member, redis};
use primacy_core::state::apply::archive::{digest, horizon};
use primacy_core::{
    Act, ActOutcome, AdminCommand, ArchiveCommand, ArchiveSeries, Cause, Epoch, Journal, JournalChange,
    JournalRecord, Phase, Seal, State, Transition, WallTime,
};
use primacy_rules::upkeep::archive::{DueVolume, due_volume, first_clock, next_clock};
use std::sync::Arc;
use std::time::Duration;

fn day(number: u64) -> WallTime {
    WallTime(number * 86_400_000_000)
}

fn apply(state: &mut State, command: ArchiveCommand) -> bool {
    state.apply(1, &AdminCommand::Archive(command).into()).is_ok()
}

fn request(state: &mut State, at: WallTime, emergency: Option<&str>) {
    let act = Act {
        at,
        by: "alice".into(),
        proven: true,
        via: None,
        action: "pause".into(),
        groups: vec![],
        detail: "x".repeat(20_000),
        outcome: ActOutcome::Done,
        approved_by: None,
        emergency: emergency.map(Into::into),
    };
    state.apply(1, &AdminCommand::Audit { act, ends: None, effect: None }.into()).unwrap();
}

fn write(state: &mut State, key: u64, at: WallTime, bytes: Vec<u8>) {
    let (version, records) = (state.admin.journal.version, vec![(key, JournalRecord { at, bytes })]);
    state
        .apply(
            1,
            &AdminCommand::Write(JournalChange { version, records, progress: Arc::default(), kept: None })
                .into(),
        )
        .unwrap();
}

fn seal(state: &State, series: ArchiveSeries, wall: WallTime) -> Option<ArchiveCommand> {
    let keys = due_volume(state, series, wall)?.keys;
    let number = state.admin.archive.as_ref()?.head(series).last + 1;
    let digest = digest(&state.admin, series, &keys).unwrap();
    Some(ArchiveCommand::Seal(Seal { series, number, hash: format!("hash {number}"), keys, digest }))
}

#[test]
fn long_the_bounds_of_earlier_versions_hold_until_the_archive_begins_and_then_nothing_is_dropped() {
    let mut state = State::default();
    state.admin.settings.retention.bytes = 1 << 20;
    let fill = |state: &mut State, keys: std::ops::Range<u64>| {
        for key in keys {
            request(state, day(1), (key == 70).then_some("alone"));
            write(state, key, WallTime(key), vec![0; 300_000]);
        }
        (state.admin.audit.entries().len(), state.admin.journal.records.len())
    };
    let (entries, records) = fill(&mut state, 0..60);
    assert!(entries < 60 && records < 60 && seal(&state, ArchiveSeries::Audit, day(100)).is_none());
    assert!(apply(&mut state, ArchiveCommand::AdvanceClock(day(1))));
    assert_eq!(fill(&mut state, 60..120), (entries + 60, records + 60));

    for series in ArchiveSeries::ALL {
        assert!(due_volume(&state, series, day(1)).unwrap().is_urgent);
        while let Some(command) = seal(&state, series, day(100)) {
            assert!(apply(&mut state, command.clone()) && !apply(&mut state, command));
        }
    }
    assert_eq!((state.admin.audit.entries()[0].number, state.admin.journal.records.len()), (120, 0));
    assert!(state.admin.archive.unwrap().emergency.is_some(), "many requests must not hide an emergency");
}

#[test]
fn a_volume_waits_for_all_nodes_unless_it_is_urgent_and_always_for_a_majority() {
    let is_durable = |is_urgent, stored: [bool; 4]| {
        let nodes: Vec<_> = [true, true, true, false].into_iter().zip(stored).collect();
        DueVolume { keys: vec![1], is_urgent }.is_durable(&nodes)
    };
    assert!(is_durable(false, [true; 4]) && !is_durable(false, [true, true, false, true]));
    assert!(is_durable(true, [true, true, false, false]) && !is_durable(true, [true, false, false, true]));
}

#[test]
fn a_transition_stays_while_its_loss_may_be_counted_and_a_replaced_record_is_not_sealed() {
    let mut scene = redis();
    let template = scene.in_phase(Phase::Settle, Cause::Death).clone();
    scene.group.transition = None;
    for (epoch, from) in [(1, "west"), (2, "east"), (3, "north"), (4, "east"), (7, "north")] {
        scene.group.history.push_back(Transition {
            epoch: Epoch(epoch),
            from: Some(member(from)),
            ..template.clone()
        });
    }
    let mut state = scene.state();
    apply(&mut state, ArchiveCommand::AdvanceClock(day(1)));
    for epoch in [1, 2, 3, 4] {
        write(&mut state, Journal::key_of_epoch(Epoch(epoch)), day(1), vec![1]);
    }
    assert_eq!(seal(&state, ArchiveSeries::Records, day(7)), None);
    let outdated = seal(&state, ArchiveSeries::Records, day(8)).unwrap();
    write(&mut state, Journal::key_of_epoch(Epoch(2)), day(1), vec![2]);
    let fresh = seal(&state, ArchiveSeries::Records, day(8)).unwrap();
    assert!(!apply(&mut state, outdated) && apply(&mut state, fresh));
    let archived = [1, 2, 3, 4, 7].map(|epoch| state.admin.journal.has_archived(&scene.group, Epoch(epoch)));
    assert_eq!(archived, [false, true, true, false, false]);
}

#[test]
fn a_clock_that_jumps_by_years_ages_the_archive_by_hours() {
    let (mut state, hour) = (State::default(), Duration::from_hours(1));
    request(&mut state, day(2_000), None);
    request(&mut state, day(2_399), None);
    let (wrong, clock) = (day(9_000), |state: &State| state.admin.archive.clone().unwrap());
    let first = first_clock(&state.admin, wrong);
    apply(&mut state, ArchiveCommand::AdvanceClock(first));
    let command = seal(&state, ArchiveSeries::Audit, wrong).unwrap();
    apply(&mut state, command);
    assert_eq!(next_clock(&clock(&state), hour, wrong), Some(day(2_399).after(2 * hour)));
    assert_eq!(next_clock(&clock(&state), hour, day(0)), None);
    assert_eq!(next_clock(&clock(&state), 60 * hour, day(2_401)), Some(day(2_401)));

    let expire = || ArchiveCommand::Expire { series: ArchiveSeries::Audit, number: 1, until: day(2_000) };
    assert!(!apply(&mut state, expire()));
    apply(&mut state, ArchiveCommand::AdvanceClock(day(2_401)));
    assert!(apply(&mut state, expire()) && clock(&state).audit.volumes().is_empty());
    assert_eq!(ArchiveSeries::ALL.map(|series| horizon(&state.admin, series)), [day(2_001), day(1_301)]);
}
