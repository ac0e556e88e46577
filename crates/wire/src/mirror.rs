//! Converts a node's reports about Kafka clusters and mirrors for the leader. They hold ages instead of
//! times: see [`crate::sighting`].

use crate::convert::{chosen, mirror, parsed};
use crate::v1::server_status::{self, Cluster, Partitions};
use crate::{WireError, v1};
use primacy_core::view::{
    Alignment, ClusterStatus, MirrorEnding, MirrorItem, MirrorLag, MirrorMode, MirrorPeriod, MirrorReport,
    MirrorWork, OrphanExport, PartitionList, Reset, SyncReport,
};
use primacy_core::{CollectOrdered, Epoch, GroupName, MemberName, Moment, Revision};
use std::time::Duration;

mirror!(MirrorMode { Connecting, Full, Incremental, Live });
mirror!(MirrorWork { Full, Incremental, Live, SourceUnreachable, TargetUnreachable });

impl From<&PartitionList> for Partitions {
    fn from(list: &PartitionList) -> Self {
        Self { count: list.count, first: list.first.clone() }
    }
}

impl From<Partitions> for PartitionList {
    fn from(list: Partitions) -> Self {
        Self { count: list.count, first: list.first }
    }
}

impl From<&ClusterStatus> for Cluster {
    fn from(status: &ClusterStatus) -> Self {
        Self {
            brokers: status.brokers,
            controller: status.controller,
            topics: status.topics,
            partitions: status.partitions,
            end_records: status.end_records,
            leaderless: Some((&status.leaderless).into()),
            under_replicated: Some((&status.under_replicated).into()),
            unavailable_ms: status.unavailable_ms,
            problems: status.problems.clone(),
            reset: status.reset.clone().map(|Reset { is_other_cluster, reason, age_ms, epoch }| {
                server_status::Reset {
                    other_cluster: is_other_cluster,
                    reason,
                    age_ms,
                    epoch: epoch.map(|epoch| epoch.0),
                }
            }),
        }
    }
}

impl From<Cluster> for ClusterStatus {
    fn from(cluster: Cluster) -> Self {
        Self {
            brokers: cluster.brokers,
            controller: cluster.controller,
            topics: cluster.topics,
            partitions: cluster.partitions,
            end_records: cluster.end_records,
            leaderless: cluster.leaderless.map_or_default(Into::into),
            under_replicated: cluster.under_replicated.map_or_default(Into::into),
            unavailable_ms: cluster.unavailable_ms,
            problems: cluster.problems,
            reset: cluster.reset.map(|server_status::Reset { other_cluster, reason, age_ms, epoch }| Reset {
                epoch: epoch.map(Epoch),
                is_other_cluster: other_cluster,
                reason,
                age_ms,
            }),
        }
    }
}

impl From<MirrorLag> for v1::MirrorLag {
    fn from(lag: MirrorLag) -> Self {
        Self { records: lag.records, bytes: lag.bytes, ms: lag.ms }
    }
}

impl From<v1::MirrorLag> for MirrorLag {
    fn from(lag: v1::MirrorLag) -> Self {
        Self { records: lag.records, bytes: lag.bytes, ms: lag.ms }
    }
}

impl From<&MirrorItem> for v1::MirrorItem {
    fn from(item: &MirrorItem) -> Self {
        Self {
            name: item.name.clone(),
            partitions: item.partitions,
            lag: Some(item.lag.into()),
            problem: item.problem.clone(),
            state: item.state.as_ref().map_or("", Alignment::word).to_owned(),
        }
    }
}

impl From<v1::MirrorItem> for MirrorItem {
    fn from(item: v1::MirrorItem) -> Self {
        Self {
            name: item.name,
            partitions: item.partitions,
            lag: item.lag.map_or_default(Into::into),
            problem: item.problem,
            state: Alignment::from_word(&item.state),
        }
    }
}

impl From<&OrphanExport> for v1::MirrorExport {
    fn from(e: &OrphanExport) -> Self {
        let OrphanExport { records, bytes, diverged_topics, anew_records, uncommitted_records, .. } = *e;
        let partitions = e.partitions.iter().map(Into::into).collect();
        Self {
            records,
            bytes,
            partitions,
            diverged_topics,
            anew_records,
            uncommitted_records,
            incomplete: e.is_incomplete,
        }
    }
}

impl From<v1::MirrorExport> for OrphanExport {
    fn from(e: v1::MirrorExport) -> Self {
        let v1::MirrorExport { records, bytes, diverged_topics, anew_records, uncommitted_records, .. } = e;
        let partitions = e.partitions.into_iter().map(Into::into).collect();
        Self {
            records,
            bytes,
            partitions,
            diverged_topics,
            anew_records,
            uncommitted_records,
            is_incomplete: e.incomplete,
        }
    }
}

/// Makes the message for a period, sent at `now` by this node's clock.
pub fn period_to_wire(period: &MirrorPeriod, now: Moment) -> v1::MirrorPeriod {
    let age_us = |at: Moment| now.since(at).as_micros() as u64;
    v1::MirrorPeriod {
        work: v1::MirrorWork::from(period.work).into(),
        started_age_us: age_us(period.started_at),
        ended_age_us: period.ended_at.map(age_us),
        lag_max: Some(period.lag_max.into()),
    }
}

fn period_from_wire(period: v1::MirrorPeriod, sent: Moment) -> Result<MirrorPeriod, WireError> {
    let at = |age_us: u64| sent.before(Duration::from_micros(age_us));
    Ok(MirrorPeriod {
        work: chosen::<v1::MirrorWork, _>(period.work, "work")?,
        started_at: at(period.started_age_us),
        ended_at: period.ended_age_us.map(at),
        lag_max: period.lag_max.map_or_default(Into::into),
    })
}

impl v1::MirrorLag {
    /// The size in bytes; none when the size of the missing records is unknown, because none was copied yet.
    pub fn known_bytes(&self) -> Option<u64> {
        (self.bytes > 0 || self.records == 0).then_some(self.bytes)
    }
}

impl v1::MirrorReport {
    /// For how many milliseconds the mirror has done `work`; none when it does something else.
    pub fn lasting_ms(&self, work: v1::MirrorWork) -> Option<u64> {
        let last = self.periods.last()?;
        (last.work() == work && last.ended_age_us.is_none()).then_some(last.started_age_us / 1_000)
    }
}

/// Makes the message for a report that this node sends at `now`, by its own clock.
pub fn to_wire(
    group: &GroupName,
    member: &MemberName,
    report: &MirrorReport,
    now: Moment,
) -> v1::MirrorReport {
    let age_us = |at: Moment| now.since(at).as_micros() as u64;
    v1::MirrorReport {
        group: group.as_str().to_owned(),
        member: member.as_str().to_owned(),
        epoch: report.epoch.0,
        age_us: age_us(report.at),
        running: report.running,
        mode: v1::MirrorMode::from(report.mode).into(),
        done_records: report.done_records,
        total_records: report.total_records,
        eta_ms: report.eta_ms,
        records_per_second: report.records_per_second,
        bytes_per_second: report.bytes_per_second,
        lag: Some(report.lag.into()),
        sampled_age_us: report.sampled_at.map(age_us),
        settings_age_us: report.settings_compared_at.map(age_us),
        sampled_records_per_second: report.sampled_records_per_second,
        lag_since_sample_ms: report.lag_since_sample_ms,
        backlog_ms: report.backlog_ms,
        missing_rights: report.missing_rights.clone(),
        differences: report.differences.clone(),
        notes: report.notes.clone(),
        sync: report.sync.as_ref().map(|sync| sync_to_wire(sync, age_us)),
        ending: report.ending.clone().map(|e| v1::MirrorEnding {
            epoch: e.epoch.0,
            failure: e.failure,
            aborted: Some(v1::TransactionalIds { ids: e.aborted }),
        }),
        exported: report.exported.as_ref().map(Into::into),
        left_out_records: report.left_out_records,
        waiting_groups: report.waiting_groups,
        trouble: report.trouble.clone(),
        writes_as: report.writes_as.clone(),
        topics: report.topics.iter().map(Into::into).collect(),
        topic_count: report.topic_count,
        groups: report.groups.iter().map(Into::into).collect(),
        group_count: report.group_count,
        periods: report.periods.iter().map(|period| period_to_wire(period, now)).collect(),
    }
}

/// Reads a report that was sent at `sent`, by this node's clock.
///
/// # Errors
/// Names the field that is impossible.
pub fn from_wire(
    report: v1::MirrorReport,
    sent: Moment,
) -> Result<(GroupName, MemberName, MirrorReport), WireError> {
    let at = |age_us: u64| sent.before(Duration::from_micros(age_us));
    let (group, member) = (parsed(&report.group, "group")?, parsed(&report.member, "member")?);
    let periods = report.periods.into_iter().map(|period| period_from_wire(period, sent));
    let report = MirrorReport {
        at: at(report.age_us),
        epoch: Epoch(report.epoch),
        running: report.running,
        mode: chosen::<v1::MirrorMode, _>(report.mode, "mode")?,
        done_records: report.done_records,
        total_records: report.total_records,
        eta_ms: report.eta_ms,
        records_per_second: report.records_per_second,
        bytes_per_second: report.bytes_per_second,
        lag: report.lag.map_or_default(Into::into),
        sampled_at: report.sampled_age_us.map(at),
        settings_compared_at: report.settings_age_us.map(at),
        sampled_records_per_second: report.sampled_records_per_second,
        lag_since_sample_ms: report.lag_since_sample_ms,
        backlog_ms: report.backlog_ms,
        missing_rights: report.missing_rights,
        differences: report.differences,
        notes: report.notes,
        sync: report.sync.map(|sync| sync_from_wire(sync, at)),
        ending: report.ending.map(|e| MirrorEnding {
            epoch: Epoch(e.epoch),
            failure: e.failure,
            aborted: e.aborted.unwrap_or_default().ids,
        }),
        exported: report.exported.map(Into::into),
        left_out_records: report.left_out_records,
        waiting_groups: report.waiting_groups,
        trouble: report.trouble,
        writes_as: report.writes_as,
        topics: report.topics.into_iter().map(Into::into).collect(),
        topic_count: report.topic_count,
        groups: report.groups.into_iter().map(Into::into).collect(),
        group_count: report.group_count,
        periods: periods.collect::<Result<_, _>>()?,
    };
    Ok((group, member, report))
}

fn sync_to_wire(sync: &SyncReport, age_us: impl Fn(Moment) -> u64) -> v1::SyncReport {
    let troubles = sync.troubles.iter().map(|(topic, reason)| v1::TopicTrouble {
        topic: topic.clone(),
        reason: reason.clone(),
        is_needed: sync.needed.contains(topic),
    });
    v1::SyncReport {
        current_age_us: sync.current_at.map(&age_us),
        complete_for_revision: sync.complete_for.map(|since| since.0),
        has_lost: sync.has_lost,
        obstacle: sync.obstacle.clone(),
        working_age_us: sync.working_at.map(age_us),
        troubles: troubles.collect(),
        copies_nothing: sync.copies_nothing,
        is_unready: sync.is_unready,
        recovered_topics: sync.recovered.iter().cloned().collect(),
    }
}

fn sync_from_wire(sync: v1::SyncReport, at: impl Fn(u64) -> Moment) -> SyncReport {
    SyncReport {
        current_at: sync.current_age_us.map(&at),
        complete_for: sync.complete_for_revision.map(Revision),
        has_lost: sync.has_lost,
        obstacle: sync.obstacle,
        working_at: sync.working_age_us.map(at),
        needed: sync.troubles.iter().filter(|t| t.is_needed).map(|t| t.topic.clone()).collect_ordered(),
        troubles: sync.troubles.into_iter().map(|t| (t.topic, t.reason)).collect_ordered(),
        copies_nothing: sync.copies_nothing,
        is_unready: sync.is_unready,
        recovered: sync.recovered_topics.into_iter().collect_ordered(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn a_report_survives_a_round_trip_and_an_unknown_mode_is_refused() {
        let now = Moment(9_000_000);
        let (group, member) = (GroupName::new("events").unwrap(), MemberName::new("west").unwrap());
        let lag = MirrorLag { records: 3, bytes: 300, ms: 12 };
        let item = MirrorItem {
            name: "orders".to_owned(),
            partitions: 6,
            lag,
            problem: Some("why; remedy".to_owned()),
            state: Some(Alignment::Unaligned),
        };
        let report = MirrorReport {
            differences: vec!["a quota differs".to_owned()],
            notes: vec!["a topic stays behind".to_owned()],
            at: Moment(8_000_000),
            epoch: Epoch(7),
            running: true,
            mode: MirrorMode::Incremental,
            done_records: 10,
            total_records: 40,
            eta_ms: Some(5_000),
            records_per_second: 6,
            bytes_per_second: 600,
            lag,
            sampled_at: Some(Moment(7_500_000)),
            settings_compared_at: Some(Moment(6_000_000)),
            sampled_records_per_second: 7,
            lag_since_sample_ms: 8,
            backlog_ms: 11,
            missing_rights: Some("Write on topic orders".into()),
            sync: Some(SyncReport {
                complete_for: Some(Revision(7)),
                has_lost: true,
                troubles: ["idle", "orders"].map(|topic| (topic.into(), "why".into())).into(),
                needed: ["orders".into()].into(),
                copies_nothing: true,
                recovered: ["clicks".into()].into(),
                ..SyncReport::default()
            }),
            ending: Some(MirrorEnding {
                epoch: Epoch(9),
                failure: Some("why".into()),
                aborted: vec!["job".into()],
            }),
            exported: Some(OrphanExport {
                records: 4,
                bytes: 400,
                anew_records: 7,
                uncommitted_records: 2,
                ..OrphanExport::default()
            }),
            left_out_records: 3,
            waiting_groups: 4,
            trouble: None,
            writes_as: Some("primacy-mirror-2".into()),
            topics: vec![item.clone()],
            topic_count: 1,
            groups: vec![item],
            group_count: 1,
            periods: vec![
                MirrorPeriod {
                    ended_at: Some(Moment(7_000_000)),
                    ..MirrorPeriod::new(MirrorWork::SourceUnreachable, Moment(6_000_000), lag)
                },
                MirrorPeriod::new(MirrorWork::Live, Moment(7_000_000), lag),
            ],
        };
        assert_eq!(report.done_permille(), 250);
        let sent = to_wire(&group, &member, &report, now);
        let lasting = [v1::MirrorWork::Live, v1::MirrorWork::SourceUnreachable].map(|w| sent.lasting_ms(w));
        assert_eq!(lasting, [Some(2_000), None]);
        let sizes =
            [(3, 300), (3, 0), (0, 0)].map(|(records, bytes)| v1::MirrorLag { records, bytes, ms: 0 });
        assert_eq!(sizes.map(|lag| lag.known_bytes()), [Some(300), None, Some(0)]);
        assert_eq!(from_wire(sent.clone(), now).unwrap(), (group, member, report));
        assert_eq!(from_wire(v1::MirrorReport { mode: 9, ..sent }, now).unwrap_err().field, "mode");
    }

    #[test]
    fn the_state_of_a_topic_keeps_its_word_even_if_it_is_unknown() {
        for word in ["", "verifying", "aligned", "translated", "unaligned", "of_a_newer_node"] {
            let sent = v1::MirrorItem { state: word.to_owned(), ..v1::MirrorItem::default() };
            assert_eq!(v1::MirrorItem::from(&MirrorItem::from(sent)).state, word);
        }
    }

    #[test]
    fn a_cluster_status_survives_a_round_trip() {
        let mut leaderless = PartitionList::default();
        leaderless.push("orders", 3);
        let status = ClusterStatus {
            reset: Some(primacy_core::view::Reset {
                is_other_cluster: true,
                reason: "has another id".to_owned(),
                age_ms: 9,
                epoch: Some(Epoch(7)),
            }),
            brokers: 3,
            controller: Some(1),
            topics: 2,
            partitions: 12,
            end_records: 99,
            leaderless,
            under_replicated: PartitionList::default(),
            unavailable_ms: 8,
            problems: vec!["no right".to_owned()],
        };
        assert_eq!(ClusterStatus::from(Cluster::from(&status)), status);
    }
}
