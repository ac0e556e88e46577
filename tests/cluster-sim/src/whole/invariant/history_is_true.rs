//! `history_is_true`: the recorded time without writes agrees with the gaps of the luckiest client, within a margin.
//! Time that no leader has watched may be either.

use super::SECOND_US;
use crate::executor::WALL_START_US;
use crate::whole::Scene;
use primacy_core::{Period, Transition, WallTime};
use primacy_rules::report::record::{Availability, Outage};
use primacy_runtime::sleep;
use std::time::Duration;

/// So much of a gap may be recorded as time with writes. A client needs up to a second to come back, its gate tells the
/// leader after two, and the leader looks once a second.
const UNRECORDED_MAX_US: u64 = 4 * SECOND_US;
/// Each further leader in a gap adds this: the record does not call an ordinary election unwatched.
const ELECTION_US: u64 = 2 * SECOND_US;
/// So long after the begin of a recorded outage a write may be acknowledged: a site that is cut off serves until its lease ends.
const AFTER_BEGIN_US: u64 = 5 * SECOND_US;
/// So long before its end a write may be acknowledged.
const BEFORE_END_US: u64 = 5 * SECOND_US / 2;

/// Writes in so many seconds between two faults may be recorded as part of one outage, because no leader has looked then.
const BETWEEN_FAULTS_S: usize = 3;

/// A new leader needs some seconds to collect what the nodes have found without one.
const WRITTEN_WITHIN_S: u32 = 6;

pub(in crate::whole) async fn check(scene: &Scene) {
    for _ in 0..WRITTEN_WITHIN_S {
        if compare(scene).await.is_ok() {
            return;
        }
        sleep(Duration::from_secs(1)).await;
    }
    if let Err(text) = compare(scene).await {
        scene.violate("history_is_true", text);
    }
}

async fn compare(scene: &Scene) -> Result<(), String> {
    let records = scene.records().await.map_err(|why| format!("the record cannot be read: {why:?}"))?;
    let transitions =
        records.iter().filter_map(|record| Transition::try_from(record.transition.clone()?).ok());
    let periods = records.iter().filter_map(|record| Period::try_from(record.period.clone()?).ok());
    let (transitions, periods): (Vec<_>, Vec<_>) = (transitions.collect(), periods.collect());
    untruth(scene, &transitions.iter().collect::<Vec<_>>(), &periods.iter().collect::<Vec<_>>()).map_or(
        Ok(()),
        |text| {
            let spans = periods.iter().map(|it| (it.kind, seconds(it.from), it.to.map(seconds), &it.detail));
            Err(format!("{text}\n   {:?}", spans.collect::<Vec<_>>()))
        },
    )
}

fn untruth(scene: &Scene, transitions: &[&Transition], periods: &[&Period]) -> Option<String> {
    let (wall, now_us) = (|us: u64| WallTime(WALL_START_US + us), scene.now_us());
    let mut checker = scene.cluster.checker();
    for gap in
        checker.truth.history.gaps().filter(|gap| gap.end - gap.start > UNRECORDED_MAX_US).collect::<Vec<_>>()
    {
        checker.count("gaps_compared");
        let span = wall(gap.start)..wall(gap.end);
        let recorded = Availability::of(&span, transitions, periods);
        let leaders = checker.truth.elections.iter().filter(|(at_us, _)| gap.contains(at_us)).count() as u64;
        if recorded.up_us > UNRECORDED_MAX_US + leaders.saturating_sub(1) * ELECTION_US {
            return Some(format!(
                "no client wrote from {} to {} s: {recorded:?}",
                seconds(span.start),
                seconds(span.end)
            ));
        }
    }
    let transitions: Vec<_> = transitions.iter().map(|transition| (*transition, None)).collect();
    Outage::all(&(wall(0)..wall(now_us)), &transitions, periods).into_iter().find_map(
        |Outage { span, reasons, .. }| {
            let inner = span.start.0 - WALL_START_US + AFTER_BEGIN_US
                ..(span.end.0 - WALL_START_US).saturating_sub(BEFORE_END_US);
            let writes = checker.truth.history.within(&inner);
            let write = writes
                .chunk_by(|one, next| one.at_us / SECOND_US == next.at_us / SECOND_US)
                .nth(BETWEEN_FAULTS_S)?[0];
            Some(format!(
                "{write:?} lies in the outage from {} to {} s: {reasons:?}",
                seconds(span.start),
                seconds(span.end)
            ))
        },
    )
}

fn seconds(at: WallTime) -> f64 {
    ((at.0 - WALL_START_US) / 1_000) as f64 / 1e3
}
