//! The assessment as metrics. It is made at the scrape, so no verdict outlasts its leader.

use super::Api;
use parking_lot::Mutex;
use primacy_core::state::findings::{Finding, FindingKind};
use primacy_core::{GroupName, GroupState, State, TestOutcome};
use primacy_node::telemetry::Gauges;
use primacy_rules::report::assess::{Assessment, GroupAssessment, Source, Surroundings, WriteAccess, assess};
use primacy_rules::upkeep::backup::BackupStatus;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// One for the process, like the recorder of the metrics.
static GAUGES: LazyLock<Mutex<Gauges>> = LazyLock::new(Mutex::default);

type Labels = Vec<(&'static str, String)>;

/// The value of each series.
#[derive(Default)]
struct Counts(BTreeMap<(&'static str, Labels), u32>);

pub(super) fn record(api: &Api) {
    let trends = api.recovery.trends();
    let (assessment, around) =
        api.with_facts(|facts, around| (assess(facts, around, &trends, None), around.clone()));
    let is_kafka = |name: &GroupName| {
        api.consensus.read(|state| state.groups.get(name).is_some_and(|g| g.spec.is_kafka()))
    };
    let mut counts = Counts::of(&assessment, &around);
    for (name, group) in assessment.groups.iter().filter(|(_, group)| group.outlook.is_some()) {
        let outage = group.outlook.as_ref().and_then(|outlook| outlook.outage.as_ref());
        for (metric, is_set) in [
            ("primacy_objective_at_risk", group.has(FindingKind::WouldMiss)),
            ("primacy_failover_would_block", group.has(FindingKind::WouldBlock)),
            ("primacy_drill_overdue", group.has(FindingKind::DrillOverdue)),
            ("primacy_kafka_degraded", group.has(FindingKind::Degraded) && is_kafka(name)),
            ("primacy_kafka_problem", group.has(FindingKind::KafkaProblem)),
            ("primacy_outage_above_rto", outage.is_some_and(|outage| outage.rto_missed)),
        ] {
            counts.add(metric, &[("group", name.as_str())], is_set.into());
        }
    }
    if assessment.source == Source::Leader || !around.has_leader {
        api.consensus.read(|state| counts.add_shards(state, &assessment));
    }
    let mut gauges = GAUGES.lock();
    for ((name, labels), value) in counts.0 {
        gauges.set(name, &labels, value.into());
    }
    for (name, group) in assessment.groups.iter().filter(|_| assessment.source == Source::Leader) {
        for (metric, value) in group.backup.iter().flat_map(backup_gauges) {
            gauges.set(metric, &[("group", name.to_string())], value.unwrap_or(f64::NAN));
        }
    }
    gauges.end();
}

fn backup_gauges(backup: &BackupStatus) -> [(&'static str, Option<f64>); 6] {
    let (test, window) = (backup.last_test.as_ref(), backup.windows.last());
    let took = test.and_then(|test| match test.outcome {
        TestOutcome::Passed { took, .. } => Some(took.as_secs_f64()),
        TestOutcome::Failed(_) | TestOutcome::Unproven(_) => None,
    });
    [
        ("primacy_backup_lag_seconds", backup.lag.map(|lag| lag.as_secs_f64())),
        ("primacy_backup_window_seconds", window.map(|window| window.end.since(window.start).as_secs_f64())),
        ("primacy_backup_stored_bytes", backup.stored_bytes.map(|bytes| bytes as f64)),
        ("primacy_backup_proven", Some(u8::from(backup.is_proven).into())),
        ("primacy_backup_test_timestamp_seconds", test.map(|test| test.at.0 as f64 / 1e6)),
        ("primacy_backup_test_duration_seconds", took),
    ]
}

impl Counts {
    fn of(assessment: &Assessment, around: &Surroundings) -> Counts {
        use GroupState::{Blocked, Paused, Serving, Switching, Unassigned};
        let mut counts = Counts::default();
        counts.add("primacy_node_leaderless", &[], (!around.has_leader).into());
        for state in [Unassigned, Serving, Switching, Blocked, Paused] {
            let groups = assessment.groups.values().filter(|group| group.state == state);
            counts.add("primacy_groups", &[("state", state.word())], groups.count() as u32);
        }
        let is_out = |group: &GroupAssessment| {
            group.has(FindingKind::NoWrites) || group.has(FindingKind::SlotsUnserved)
        };
        for (name, group) in assessment.groups.iter().filter(|(_, group)| is_out(group)) {
            counts.add("primacy_group_outage", &[("group", name.as_str()), ("state", group.state.word())], 1);
        }
        // A follower knows less than its leader, and must not contradict it.
        if assessment.source == Source::Leader || !around.has_leader {
            counts.add_findings(&[], &assessment.findings);
            for (name, group) in &assessment.groups {
                counts.add_group(name, group);
            }
        }
        counts
    }

    fn add_group(&mut self, name: &GroupName, group: &GroupAssessment) {
        let label = ("group", name.as_str());
        self.add_findings(&[label], &group.findings);
        self.add("primacy_group_writes", &[label, ("writes", group.writes.word())], 1);
        self.add("primacy_standbys_ready", &[label], group.standbys_ready);
        for loss in &group.site_losses {
            self.add(
                "primacy_site_loss_groups",
                &[("site", loss.site.as_str()), ("effect", loss.effect.word())],
                1,
            );
        }
    }

    fn add_shards(&mut self, state: &State, assessment: &Assessment) {
        for (name, assessed) in &assessment.groups {
            let Some(group) = state.groups.get(name) else { continue };
            let Some((shard, found)) = group.spec.shard().zip(assessed.shard.as_ref()) else { continue };
            let labels = [("redis_cluster", shard.cluster.as_str()), ("group", name.as_str())];
            let slots = found.slots.as_ref().map(|slots| u32::from(slots.count()));
            let served = slots.filter(|_| assessed.writes == WriteAccess::Pass).unwrap_or(0);
            self.add("primacy_redis_cluster_slots_served", &labels[..1], served);
            self.add(
                "primacy_shard_slots_moving",
                &labels,
                found.moves.iter().map(|one| u32::from(one.slots.count())).sum(),
            );
            if let Some(slots) = slots {
                self.add("primacy_shard_slots", &labels, slots);
            }
        }
    }

    fn add_findings(&mut self, of: &[(&'static str, &str)], findings: &[Finding]) {
        for finding in findings {
            let own = [("code", finding.kind.word()), ("severity", finding.severity().word())];
            self.add("primacy_finding", &[of, &own].concat(), 1);
        }
    }

    fn add(&mut self, name: &'static str, labels: &[(&'static str, &str)], value: u32) {
        let labels = labels.iter().map(|(key, value)| (*key, (*value).to_owned())).collect();
        *self.0.entry((name, labels)).or_default() += value;
    }
}
