//! What a node reports of a mirror that it runs, or would run.

use super::period::follow;
use super::{Alignment, MirrorLag, MirrorMode, MirrorPeriod, OrphanExport};
use crate::{Epoch, GapPolicy, GroupName, Moment, Revision};
use std::collections::{BTreeMap, BTreeSet};

/// A topic, or a consumer group, of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorItem {
    /// The name of the topic or consumer group.
    pub name: String,
    /// The number of partitions of the topic or consumer group.
    pub partitions: u64,
    /// The lag of the item. For a consumer group, that is the records that its consumers would read again.
    pub lag: MirrorLag,
    /// Why the item is not copied, with the remedy.
    pub problem: Option<String>,
    /// None for a consumer group, and for a topic of an external mirror.
    pub state: Option<Alignment>,
}

impl MirrorItem {
    /// Whether the item is a topic of which this node cannot tell if it is copied.
    pub fn is_unverified(&self) -> bool {
        self.state.as_ref().is_some_and(Alignment::is_unverified)
    }
}

/// How a mirror stopped for a transition to its standby. It writes nothing more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorEnding {
    /// The epoch of the transition.
    pub epoch: Epoch,
    /// Why the standby may lack something. None if it has every record and the offsets of every group.
    pub failure: Option<String>,
    /// The ids of the transactions that it has aborted, at most [`MirrorEnding::ABORTED_MAX`].
    pub aborted: Vec<String>,
}

impl MirrorEnding {
    /// How many aborted transactions it names. The log of its node names all.
    pub const ABORTED_MAX: usize = 100;
}

/// Whether gates can wait for the standby of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SyncReport {
    /// When the standby last kept up in every topic that gates hold. Records behind an open transaction do not count.
    pub current_at: Option<Moment>,
    /// The appointment for which the mirror has copied everything, after the standby was awaited.
    pub complete_for: Option<Revision>,
    /// Whether the standby lacks records that gates may have acknowledged.
    pub has_lost: bool,
    /// What keeps producers waiting.
    pub obstacle: Option<String>,
    /// When the mirror last reached both clusters.
    pub working_at: Option<Moment>,
    /// The held topics with partitions that cannot be copied, each with these partitions and the reason.
    pub troubles: BTreeMap<String, String>,
    /// The topics of `troubles` in which the standby lacks records, or a producer was refused. Only these
    /// affect decisions.
    pub needed: BTreeSet<String>,
    /// Whether no held partition can be copied.
    pub copies_nothing: bool,
    /// The released topics that keep up again.
    pub recovered: BTreeSet<String>,
    /// Whether the mirror confirms no write, because it starts or drains.
    pub is_unready: bool,
}

impl SyncReport {
    /// How many topics in trouble a report names at most. The needed ones come first.
    pub const TROUBLES_MAX: usize = 100;
}

/// A mirror into one member at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorReport {
    /// When the report was made, by the leader's clock.
    pub at: Moment,
    /// The epoch of the primary from which it copies.
    pub epoch: Epoch,
    /// Whether the mirror may write: its lease is valid.
    pub running: bool,
    /// The kind of work that the mirror does.
    pub mode: MirrorMode,
    /// Records copied since the copy began.
    pub done_records: u64,
    /// Records to copy, including the copied ones.
    pub total_records: u64,
    /// Milliseconds until the copy is complete, at the rate of the last seconds.
    pub eta_ms: Option<u64>,
    /// The rate of the last seconds.
    pub records_per_second: u64,
    /// The rate of the last seconds.
    pub bytes_per_second: u64,
    /// The lag over all topics.
    pub lag: MirrorLag,
    /// When the active cluster last answered. The lag is of that time.
    pub sampled_at: Option<Moment>,
    /// The rate at that time.
    pub sampled_records_per_second: u64,
    /// By how many milliseconds the lag has grown since then, at most.
    pub lag_since_sample_ms: u64,
    /// The milliseconds of the lag, without the partitions that wait for the end of a transaction.
    pub backlog_ms: u64,
    /// The ACLs in which the standby differs for clients, with the remedy.
    pub missing_rights: Option<String>,
    /// What clients would find changed after a switchover, each with its remedy.
    pub differences: Vec<String>,
    /// Findings that refuse no switchover, such as what does not move with the clients, or is not compared.
    pub notes: Vec<String>,
    /// Set in a group whose gates wait for a standby.
    pub sync: Option<SyncReport>,
    /// Set once it has stopped for a transition.
    pub ending: Option<MirrorEnding>,
    /// Set once every partition of the standby is compared with the active cluster, after a change of that.
    pub exported: Option<OrphanExport>,
    /// Old records that the active cluster still has, and that `rejoin = "recent"` has left out.
    pub left_out_records: u64,
    /// The consumer groups that wait for the first copy of their offsets by this mirror, or for their deletion.
    pub waiting_groups: u64,
    /// Since when the settings of every topic have been compared. None if there are so few that a drain compares all.
    pub settings_compared_at: Option<Moment>,
    /// The Kafka user as which it writes, if brokers refuse the writes of earlier owners by their users; else
    /// none.
    pub writes_as: Option<String>,
    /// Why the mirror does not write although it could, or which cluster does not answer.
    pub trouble: Option<String>,
    /// The most important topics, at most [`MirrorReport::ITEMS_MAX`]: those with trouble or lag come first.
    pub topics: Vec<MirrorItem>,
    /// How many topics there are.
    pub topic_count: u64,
    /// The most important consumer groups, in the same way.
    pub groups: Vec<MirrorItem>,
    /// How many consumer groups there are.
    pub group_count: u64,
    /// What the mirror did recently, oldest first. A new report contains only what it does now.
    pub periods: Vec<MirrorPeriod>,
}

impl MirrorReport {
    /// How many topics and how many groups a report names at most.
    pub const ITEMS_MAX: usize = 20;

    /// The report of a mirror that has done nothing yet.
    pub fn nothing(at: Moment, epoch: Epoch) -> MirrorReport {
        MirrorReport {
            at,
            epoch,
            running: false,
            mode: MirrorMode::Connecting,
            done_records: 0,
            total_records: 0,
            eta_ms: None,
            records_per_second: 0,
            bytes_per_second: 0,
            lag: MirrorLag::default(),
            sampled_at: None,
            sampled_records_per_second: 0,
            lag_since_sample_ms: 0,
            backlog_ms: 0,
            missing_rights: None,
            differences: Vec::new(),
            notes: Vec::new(),
            sync: None,
            ending: None,
            exported: None,
            left_out_records: 0,
            waiting_groups: 0,
            settings_compared_at: None,
            writes_as: None,
            trouble: None,
            topics: Vec::new(),
            topic_count: 0,
            groups: Vec::new(),
            group_count: 0,
            periods: Vec::new(),
        }
    }

    /// This report, with the periods of the reports before it. A mirror that has started anew and has no sample yet
    /// keeps the last one, and the findings of that time: its source may be lost.
    pub fn following(mut self, before: Option<&MirrorReport>) -> MirrorReport {
        let known = before.map_or(&[][..], |before| &before.periods);
        self.periods = follow(known, self.periods.pop().filter(|_| self.running), self.at);
        if let Some(before) = before.filter(|before| self.sampled_at.is_none() && before.epoch == self.epoch)
        {
            (self.sampled_at, self.lag) = (before.sampled_at, before.lag);
            self.sampled_records_per_second = before.sampled_records_per_second;
            self.lag_since_sample_ms = before.lag_since_sample_ms;
            self.left_out_records = before.left_out_records;
            if before.sampled_at.is_some() {
                self.missing_rights.clone_from(&before.missing_rights);
                (self.differences, self.notes) = (before.differences.clone(), before.notes.clone());
            }
            if self.topics.is_empty() {
                (self.topics, self.topic_count) = (before.topics.clone(), before.topic_count);
            }
        }
        self
    }

    /// Whether an operator would want to know of the difference.
    pub fn is_news_after(&self, before: &MirrorReport) -> bool {
        let character =
            |r: &MirrorReport| (r.epoch, r.running, r.mode, r.writes_as.clone(), r.trouble.clone());
        character(before) != character(self) || self.is_awaited_after(before)
    }

    /// Whether the leader may have waited for the difference.
    pub fn is_awaited_after(&self, before: &MirrorReport) -> bool {
        let sync = |r: &MirrorReport| {
            r.sync.as_ref().map(|s| {
                (
                    s.current_at.is_some(),
                    s.complete_for,
                    s.has_lost,
                    s.is_unready,
                    s.needed.len(),
                    s.recovered.len(),
                )
            })
        };
        (&self.ending, &self.exported, sync(self)) != (&before.ending, &before.exported, sync(before))
    }

    /// The topics whose records have other offsets on the standby, with the remedy. None without any.
    pub fn translated(&self, group: &GroupName, gaps: GapPolicy) -> Option<String> {
        let topics = self.topics.iter().filter(|topic| topic.state == Some(Alignment::Translated));
        let names: Vec<&str> = topics.map(|topic| topic.name.as_str()).collect();
        let first = match gaps {
            GapPolicy::Fill => "",
            GapPolicy::Translate | GapPolicy::Refuse => "apply the group with gaps = \"fill\", and then ",
        };
        (!names.is_empty()).then(|| {
            format!(
                "records of {} have other offsets there, so clients that keep offsets would miss some; {first}have \
                 them copied anew, on the host of a node: primacy kafka recopy {group}",
                names.join(", ")
            )
        })
    }

    /// How much of the copy is done, in thousandths; all of it when nothing is left.
    pub fn done_permille(&self) -> u64 {
        match self.total_records {
            0 => 1_000,
            total => (u128::from(self.done_records.min(total)) * 1_000 / u128::from(total)) as u64,
        }
    }
}
