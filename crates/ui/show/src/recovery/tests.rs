//! Reports of recorded histories whose answers are known.
#![allow(clippy::unwrap_used, clippy::float_cmp)]

use super::*;
use crate::primary::tests::PLAIN;
use primacy_core::Loss;
use primacy_wire::v1::PeriodKind;

const HOUR: u64 = 3_600_000_000;
/// 2028-02-27T00:00:00Z.
const BEGIN: u64 = 1_835_222_400_000_000;

fn period(kind: PeriodKind, from: u64, to: Option<u64>) -> v1::RecoveryRecord {
    let group = if kind == PeriodKind::Unwatched { "" } else { "g" }.to_owned();
    let (from_us, to_us) = (BEGIN + from * HOUR, to.map(|to| BEGIN + to * HOUR));
    let period = v1::RecordedPeriod {
        kind: kind.into(),
        group,
        from_us,
        to_us,
        detail: "<b>".into(),
        rto_ms: Some(HOUR / 1_000),
        ..Default::default()
    };
    v1::RecoveryRecord { period: Some(period), ..Default::default() }
}

fn change(planned: bool, from: u64, to: u64, lost: Loss) -> v1::RecoveryRecord {
    let [from, to] = [from, to].map(|hour| BEGIN + hour * HOUR);
    let transition = v1::Transition {
        group: "g".into(),
        from: Some("a".into()),
        to: "b".into(),
        cause: if planned { v1::Cause::Operator } else { v1::Cause::Death }.into(),
        phase: v1::Phase::Settle.into(),
        planned,
        detected_at_us: from,
        started_at_us: from,
        closed_at_us: Some(from),
        opened_at_us: Some(to),
        lost: Some((&lost).into()),
        ..Default::default()
    };
    let objectives =
        v1::Policy { rto_ms: Some(HOUR / 1_000), rpo: Some("1 KiB".into()), ..Default::default() };
    v1::RecoveryRecord { transition: Some(transition), objectives: Some(objectives), ..Default::default() }
}

fn report(since: u64, until: u64, mut records: Vec<v1::RecoveryRecord>) -> RecoveryReport {
    records.push(period(PeriodKind::Managed, 0, None));
    let all = v1::RecordsResponse { records, now_us: BEGIN + until * HOUR, ..Default::default() };
    RecoveryReport::new(
        all,
        v1::StatusResponse::default(),
        WallTime(BEGIN + since * HOUR),
        &[],
        Prices::default(),
    )
    .unwrap()
}

/// Up, down, planned and unknown, and the number of failures.
fn hours(report: &RecoveryReport) -> ([f64; 4], usize) {
    let a = &report.groups[0].availability;
    ([a.up_ms, a.down_ms, a.planned_ms, a.unknown_ms].map(|ms| ms / 3.6e6), a.failures)
}

#[test]
fn one_hour_in_101_over_a_leap_day_is_0_9901() {
    let report =
        report(0, 101, vec![change(false, 60, 61, Loss::Exact(0)), period(PeriodKind::Outage, 60, Some(61))]);
    assert_eq!(hours(&report), ([100.0, 1.0, 0.0, 0.0], 1));
    let text = text(&report, PLAIN);
    assert!(
        ["99.0099 %", "2028-02-29 12:00:00", "to 2028-03-02 05:00:00"].iter().all(|part| text.contains(part)),
        "{text}"
    );
    assert!(html(&report).contains("&lt;b&gt;") && !html(&report).contains("<script"));
}

#[test]
fn planned_and_unwatched_time_stand_apart_and_nothing_counts_twice() {
    let records = || {
        let unwatched = period(PeriodKind::Unwatched, 20, Some(30));
        vec![
            change(true, 10, 12, Loss::Exact(0)),
            unwatched,
            period(PeriodKind::Outage, 28, Some(33)),
            period(PeriodKind::Outage, 99, None),
        ]
    };
    let whole = report(0, 100, records());
    assert_eq!(hours(&whole), ([84.0, 6.0, 2.0, 8.0], 2));
    assert_eq!(whole.groups[0].availability.ratio_with_planned, Some(84.0 / 92.0));
    assert_eq!(hours(&report(32, 100, records())), ([66.0, 2.0, 0.0, 0.0], 2));
}

#[test]
fn a_clock_that_steps_back_and_an_empty_history_give_no_false_figure() {
    assert_eq!(
        hours(&report(
            0,
            10,
            vec![period(PeriodKind::Outage, 5, Some(4)), change(false, 7, 6, Loss::Exact(0))]
        ))
        .0[0],
        10.0
    );
    assert_eq!(
        report(0, 10, vec![period(PeriodKind::Unwatched, 0, Some(10))]).groups[0].availability.ratio,
        None
    );
    let empty = RecoveryReport::new(
        v1::RecordsResponse::default(),
        v1::StatusResponse::default(),
        WallTime(5),
        &[],
        Prices::default(),
    );
    assert!(text(&empty.unwrap(), PLAIN).contains("there is no record yet"));
}

#[test]
fn an_objective_is_not_met_if_unwatched_time_could_hide_a_miss() {
    let met = |from, to| {
        let records = vec![change(true, 1, 2, Loss::Exact(0)), period(PeriodKind::Unwatched, from, Some(to))];
        let group = &report(0, 10, records).groups[0];
        (group.rto_met, group.rpo_met)
    };
    assert_eq!(
        [met(4, 5), met(4, 6), met(0, 10)],
        [(Some(true), Some(true)), (None, Some(true)), (None, None)]
    );
}

#[test]
fn an_objective_is_missed_only_by_what_is_known() {
    let changes = [
        (1, Loss::Measured(1_024)),
        (2, Loss::Exact(2_000)),
        (1, Loss::Measured(2_000)),
        (1, Loss::Unknown),
        (1, Loss::AboutBytes(0)),
        (1, Loss::AboutRecords(0)),
    ];
    let verdicts = changes.map(|(hours, lost)| {
        let one = &report(0, 10, vec![change(false, 1, 1 + hours, lost)]).groups[0].incidents[0];
        (one.rto_met.unwrap(), one.rpo_met)
    });
    assert_eq!(
        verdicts,
        [(true, Some(true)), (false, Some(false)), (true, None), (true, None), (true, None), (true, None)]
    );
}

#[test]
fn no_rpo_is_met_while_an_outage_lasts_or_by_a_first_primary_that_follows_others() {
    let first = |hour| {
        let mut record = change(false, hour, hour, Loss::Exact(0));
        let t = record.transition.as_mut().unwrap();
        (t.from, t.cause) = (None, v1::Cause::Initial.into());
        record
    };
    let met = |last| report(0, 10, vec![change(true, 1, 2, Loss::Exact(0)), last]).groups[0].rpo_met;
    assert_eq!([first(0), first(5), period(PeriodKind::Outage, 9, None)].map(met), [Some(true), None, None]);
}

#[test]
fn a_transition_that_is_given_up_counts_in_full() {
    for planned in [false, true] {
        for is_replaced in [false, true] {
            let mut record = change(planned, 1, 3, Loss::Exact(0));
            let t = record.transition.as_mut().unwrap();
            (t.closed_at_us, t.outcome) = (None, Some(v1::TransitionOutcome::RolledBack.into()));
            t.opened_at_us.take_if(|_| is_replaced);
            t.phases = vec![v1::PhaseRecord {
                phase: v1::Phase::Fence.into(),
                started_at_us: BEGIN + HOUR,
                us: 2 * HOUR,
                note: String::new(),
            }];
            let report = report(0, 10, vec![record]);
            assert_eq!(
                (hours(&report).0[0], report.groups[0].incidents[0].transition.outage_ms),
                (8.0, Some(7.2e6))
            );
        }
    }
}

#[test]
fn failovers_and_periods_that_touch_are_one_outage_that_is_judged_whole() {
    let records = vec![
        change(false, 1, 2, Loss::Exact(0)),
        period(PeriodKind::Outage, 2, Some(3)),
        period(PeriodKind::Outage, 5, Some(6)),
        period(PeriodKind::Outage, 9, None),
    ];
    let group = &report(0, 10, records).groups[0];
    let outages: Vec<_> =
        group.outages.iter().map(|one| (one.ms / 3.6e6, one.epochs.len(), one.rto_met)).collect();
    assert_eq!(outages, [(2.0, 1, Some(false)), (1.0, 0, Some(true)), (1.0, 0, None)]);
    assert_eq!(
        (group.availability.failures, group.incidents[0].rto_met, group.rto_met),
        (3, Some(false), Some(false))
    );
}

#[test]
fn a_loss_is_judged_for_clients_of_gates_and_for_direct_ones_in_bytes_and_in_time() {
    let verdicts = |rpo: &str, gates_lose_nothing| {
        let mut record = change(false, 1, 2, Loss::AboutBytes(2_000));
        let time =
            v1::LossTime { lag_ms: 500, window_ms: 4_000, gates_lose_nothing, has_only_gate_clients: false };
        record.transition.as_mut().unwrap().lost_time = Some(time);
        record.objectives.as_mut().unwrap().rpo = Some(rpo.to_owned());
        let incident = &report(0, 10, vec![record]).groups[0].incidents[0];
        assert_eq!(incident.direct.lost_ms, Some(4_500));
        (incident.gates.rpo_met, incident.direct.rpo_met)
    };
    for rpo in ["0 bytes", "1s", "2 KiB"] {
        assert_eq!(
            [true, false].map(|is_proven| verdicts(rpo, is_proven)),
            [(Some(true), None), (None, None)]
        );
    }
    assert_eq!(verdicts("4s 500ms", false), (Some(true), Some(true)));
}

#[test]
fn the_period_is_no_longer_than_the_record_and_a_run_without_steps_has_not_passed() {
    let run = v1::Run { id: 1, ended_at_us: Some(BEGIN), passed: true, ..Default::default() };
    let records = vec![
        period(PeriodKind::Managed, 4, None),
        v1::RecoveryRecord { run: Some(run), ..Default::default() },
    ];
    let all = v1::RecordsResponse { records, now_us: BEGIN + 5 * HOUR, ..Default::default() };
    let report =
        RecoveryReport::new(all, v1::StatusResponse::default(), WallTime(0), &[], Prices::default()).unwrap();
    assert_eq!(report.since, Stamp(BEGIN + 4 * HOUR));
    assert_eq!((report.runs[0].passed, report.runs[0].verdict()), (false, "nothing to move".to_owned()));
}
