//! Watches a mirror that is not part of Primacy. Reads its offsets and reports them like those of our own
//! mirrors.

use parking_lot::Mutex;
use primacy_core::view::{MirrorItem, MirrorLag, MirrorMode, MirrorPeriod, MirrorReport, MirrorWork};
use primacy_core::{Epoch, Moment};
use primacy_kafka::LinkError;
use primacy_kafka_mirror::external::{External, ExternalPlan, ExternalStatus};
use primacy_runtime::{Task, now, sleep, spawn};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_secs(1);

/// What was read last.
#[derive(Default)]
struct LastSample {
    status: ExternalStatus,
    at: Option<Moment>,
    trouble: Option<String>,
}

/// The task that reads the mirror's offsets. Dropping this ends it.
pub(super) struct ExternalMonitor {
    seen: Arc<Mutex<LastSample>>,
    _looking: Task<()>,
}

impl ExternalMonitor {
    pub(super) fn start(plan: ExternalPlan) -> Arc<ExternalMonitor> {
        let seen = Arc::new(Mutex::new(LastSample::default()));
        let looking = spawn(look(plan, seen.clone()));
        Arc::new(ExternalMonitor { seen, _looking: looking })
    }

    pub(super) fn report(&self, epoch: Epoch, leased: bool, at: Moment) -> MirrorReport {
        let seen = self.seen.lock();
        report_of(&seen, epoch, leased, at)
    }
}

/// After an error, connects again and reads everything anew.
async fn look(plan: ExternalPlan, seen: Arc<Mutex<LastSample>>) {
    let fails = |error: &LinkError| {
        let words = format!("{error}; {}", error.remedy());
        seen.lock().trouble = Some(words);
    };
    loop {
        let mut external = match External::new(plan.clone()) {
            Ok(external) => external,
            Err(error) => return fails(&error),
        };
        loop {
            let at = now();
            match external.look().await {
                Ok(status) => {
                    let fresh = LastSample { status: status.clone(), at: Some(at), trouble: None };
                    *seen.lock() = fresh;
                }
                Err(error) => {
                    fails(&error);
                    break;
                }
            }
            sleep(LOOK_EVERY).await;
        }
        sleep(LOOK_EVERY).await;
    }
}

/// The lag is an upper bound: the external mirror writes down its offsets only now and then.
fn report_of(seen: &LastSample, epoch: Epoch, leased: bool, at: Moment) -> MirrorReport {
    let mut topics: BTreeMap<&str, MirrorItem> = BTreeMap::new();
    for ((topic, _), partition) in &seen.status.partitions {
        let item = topics.entry(topic).or_default();
        item.name.clone_from(topic);
        item.partitions += 1;
        item.lag.records += partition.lag_records_max;
    }
    let records = topics.values().map(|item| item.lag.records).sum();
    let topic_count = topics.len() as u64;
    let mut topics: Vec<MirrorItem> = topics.into_values().collect();
    topics.sort_by_key(|item| Reverse(item.lag.records));
    topics.truncate(MirrorReport::ITEMS_MAX);
    let group = |(name, places): (&String, &BTreeMap<_, _>)| MirrorItem {
        name: name.clone(),
        partitions: places.len() as u64,
        ..MirrorItem::default()
    };
    let groups = seen.status.groups.iter().map(group).take(MirrorReport::ITEMS_MAX);
    let lag = MirrorLag { records, ..MirrorLag::default() };
    let live = seen.at.filter(|_| seen.trouble.is_none());
    MirrorReport {
        running: leased,
        mode: if live.is_some() { MirrorMode::Live } else { MirrorMode::Connecting },
        lag,
        sampled_at: seen.at,
        trouble: seen.trouble.clone(),
        topics,
        topic_count,
        groups: groups.collect(),
        group_count: seen.status.groups.len() as u64,
        periods: live.map(|_| MirrorPeriod::new(MirrorWork::Live, at, lag)).into_iter().collect(),
        ..MirrorReport::nothing(at, epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use primacy_kafka_mirror::external::ExternalPartition;

    #[test]
    fn partitions_are_summed_into_topics_with_the_largest_lag_first() {
        let partition = |lag_records_max| ExternalPartition { source_end: 90, synced: None, lag_records_max };
        let of = [(("a", 0), 0), (("b", 0), 5), (("b", 1), 4)];
        let partitions = of.map(|((topic, n), lag)| ((topic.to_owned(), n), partition(lag)));
        let status = ExternalStatus { partitions: partitions.into(), ..ExternalStatus::default() };
        let seen = LastSample { status, at: Some(Moment(5)), trouble: None };
        let report = report_of(&seen, Epoch(7), true, Moment(9));
        let told: Vec<_> =
            report.topics.iter().map(|t| (t.name.as_str(), t.partitions, t.lag.records)).collect();
        assert_eq!(told, [("b", 2, 9), ("a", 1, 0)]);
        assert_eq!((report.lag.records, report.mode), (9, MirrorMode::Live));
        assert_eq!(report.sampled_at, Some(Moment(5)));
        let seen = LastSample { trouble: Some("no answer; start it".to_owned()), ..seen };
        let silent = report_of(&seen, Epoch(7), true, Moment(9));
        assert_eq!((silent.mode, silent.sampled_at), (MirrorMode::Connecting, Some(Moment(5))));
        let nothing = report_of(&LastSample::default(), Epoch(7), true, Moment(9));
        assert_eq!((nothing.mode, nothing.sampled_at), (MirrorMode::Connecting, None));
    }
}
