//! Remembers what `status` would say on this node while it knows no leader, and offers that to the next one.

use crate::Api;
use primacy_core::view::UNWATCHED_AFTER;
use primacy_rules::report::assess;
use primacy_rules::report::record::OwnRecord;
use primacy_runtime::{now, sleep, sleep_until, slot_within, wall};
use std::sync::Arc;
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(1);
const OFFERED_FOR: Duration = Duration::from_secs(15);
/// With thousands of groups an assessment could delay an election. The next one waits so many times as long.
const REST_PER_WORK: u32 = 20;

/// Runs until it is dropped.
pub(crate) async fn keep_record(api: Arc<Api>) {
    let (mut record, mut assessed_at) = (OwnRecord::default(), now());
    loop {
        sleep_until(slot_within(EVERY)).await;
        if api.consensus.staleness().is_some_and(|age| age <= UNWATCHED_AFTER) {
            if now().since(assessed_at) > OFFERED_FOR {
                record = OwnRecord::default();
            }
            record.note(wall(), vec![]);
            api.neighbours.records.offer_leaderless(api.config.node.id, record.periods());
            continue;
        }
        assessed_at = now();
        let verdicts = api.with_facts(|facts, around| {
            let all = facts.state.groups.keys().cloned().zip(assess::without_forecasts(facts, around));
            all.map(|(group, one)| (group, one.writes, one.reason.unwrap_or_default())).collect()
        });
        record.note(wall(), verdicts);
        sleep(now().since(assessed_at) * REST_PER_WORK).await;
    }
}
