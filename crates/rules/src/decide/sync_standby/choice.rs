//! Which standby is appointed, for which topics, and at which stage.
//!
//! A standby is given up only for what concerns all of it. A partition that cannot be copied refuses its own
//! producers, or its topic is released if the group may degrade.

use super::{RECENT, active_serves, eligible, is_other_cluster, report};
use crate::decide::detect::{self, Health, kafka};
use primacy_core::view::{SyncReport, View};
use primacy_core::{Command, Group, MemberName, Moment, SyncStage, SyncStandby, WallTime};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a standby in trouble has for its proof before another one takes over. Both may have the same trouble.
const PROVEN_WITHIN: Duration = Duration::from_mins(1);

/// The change that is due.
pub(crate) fn change(group: &Group, view: &View, now: Moment, at: WallTime) -> Option<Command> {
    let choice = Choice { group, view, now };
    let standby = match group.sync_standby() {
        Some(standby) if !choice.is_lost(standby) => {
            Some(choice.after_trouble(standby).or_else(|| choice.next_stage(standby))?)
        }
        Some(_) => choice.best(),
        None => Some(choice.best()?),
    };
    let node = standby.as_ref().and_then(|standby| Some(kafka::mirror(group, &standby.member, view)?.0));
    Some(Command::SetSyncStandby {
        group: group.spec.name.clone(),
        revision: group.revision,
        standby,
        node,
        at,
    })
}

struct Choice<'a> {
    group: &'a Group,
    view: &'a View,
    now: Moment,
}

impl Choice<'_> {
    /// No standby keeps up with an active cluster that fails. Giving it up then would give up the proof for the failover.
    fn is_lost(&self, standby: &SyncStandby) -> bool {
        let Choice { group, view, now } = *self;
        let reports = kafka::reports(group, &standby.member, view).filter_map(|(_, r)| r.sync.as_ref());
        let useful_at = reports.filter_map(|r| if self.can_confine(r) { r.working_at } else { r.current_at });
        let stalled_for = now.since(useful_at.fold(self.known_since(), Moment::max));
        // Another node needs the end of a lease, and some time of its own, to take the mirror over.
        let patience = Duration::from_millis(group.spec.down_after_ms) + 2 * view.times.lease_ttl;
        let is_silent = detect::verdict(group, &standby.member, view, now).health == Health::Silent;
        is_other_cluster(group, standby, view)
            || report(group, &standby.member, view).is_some_and(|r| r.has_lost && r.working_at.is_none())
            || (active_serves(group, view, now) && (is_silent || stalled_for > patience))
    }

    /// Whether the trouble in this report can stay with its partitions.
    fn can_confine(&self, report: &SyncReport) -> bool {
        report.working_at.is_some()
            && (!self.group.spec.may_degrade() || report.needed.len() < SyncReport::TROUBLES_MAX)
    }

    /// A new appointment: of a standby without this trouble, or of the same one with other topics or without its proof.
    fn after_trouble(&self, standby: &SyncStandby) -> Option<SyncStandby> {
        let Choice { group, view, now } = *self;
        let report = report(group, &standby.member, view)?;
        let is_complete = standby.stage == SyncStage::Complete;
        let is_void = is_complete && report.has_lost;
        let is_sound =
            self.can_confine(report) && self.is_recent(report.working_at) && active_serves(group, view, now);
        if !is_void && !is_sound {
            return None;
        }
        let has_had_time = is_complete || now.since(self.known_since()) >= PROVEN_WITHIN;
        let is_better = |other: &SyncReport| {
            self.keeps_up(other) && !report.needed.iter().any(|topic| other.troubles.contains_key(topic))
        };
        if has_had_time
            && (report.has_lost || !report.needed.is_empty())
            && let Some(other) = self.first(is_better)
        {
            return Some(other);
        }
        let mut next = self.appointed(&standby.member, report);
        next.released.extend(standby.released.difference(&report.recovered).cloned());
        (is_void || next.released != standby.released).then_some(next)
    }

    fn next_stage(&self, standby: &SyncStandby) -> Option<SyncStandby> {
        let Choice { group, view, now } = *self;
        match standby.stage {
            SyncStage::Appointed => (standby.released.is_empty()
                && now >= view.times.lease_over(self.known_since()))
            .then(|| SyncStandby { stage: SyncStage::Awaited, ..standby.clone() }),
            SyncStage::Awaited => {
                report(group, &standby.member, view)
                    .filter(|report| report.complete_for == Some(standby.since) && !report.has_lost)
                    // This stage ends an outage, and empty topics are complete before their mirror can write.
                    .filter(|report| !report.is_unready || group.unacknowledged_transition().is_none())?;
                let cluster_id = view.freshest(&group.spec.name, &standby.member)?.1.run_id.clone();
                Some(SyncStandby { stage: SyncStage::Complete, cluster_id, ..standby.clone() })
            }
            // A site that is evacuated or keeps failing may be gone at any moment.
            SyncStage::Complete => {
                let is_avoided =
                    |name: &MemberName| group.spec.member(name).is_some_and(|m| view.avoids_member(group, m));
                let leaves = is_avoided(&standby.member) && active_serves(group, view, now);
                self.first(|report| self.keeps_up(report)).filter(|next| leaves && !is_avoided(&next.member))
            }
        }
    }

    /// A standby that keeps up; else one that does so but for the partitions in trouble.
    fn best(&self) -> Option<SyncStandby> {
        let copies_some = |r: &SyncReport| {
            self.can_confine(r) && self.is_recent(r.working_at) && !r.needed.is_empty() && !r.copies_nothing
        };
        // Such a standby lacks only a hidden topic, for which no version of the gates acknowledges writes.
        let copies_all_it_sees = |r: &SyncReport| r.working_at.is_some() && self.is_recent(r.current_at);
        self.first(|report| self.keeps_up(report))
            .or_else(|| self.first(|r| copies_some(r) || copies_all_it_sees(r)))
    }

    /// The best standby that answers and whose report `fits`: one that is not avoided, then by highest priority.
    fn first(&self, fits: impl Fn(&SyncReport) -> bool) -> Option<SyncStandby> {
        let Choice { group, view, now } = *self;
        let up = eligible(group).filter(|m| detect::verdict(group, &m.name, view, now).health == Health::Up);
        let fitting =
            up.filter_map(|m| Some((m, report(group, &m.name, view).filter(|report| fits(report))?)));
        let (member, report) =
            fitting.min_by_key(|(m, _)| (view.avoids_member(group, m), Reverse(m.priority)))?;
        Some(self.appointed(&member.name, report))
    }

    fn appointed(&self, member: &MemberName, report: &SyncReport) -> SyncStandby {
        let released = if self.group.spec.may_degrade() && self.can_confine(report) {
            report.needed.clone()
        } else {
            BTreeSet::new()
        };
        SyncStandby { released, ..SyncStandby::appointed(member.clone(), self.group.revision) }
    }

    fn keeps_up(&self, report: &SyncReport) -> bool {
        self.is_recent(report.current_at) && !report.has_lost && report.needed.is_empty()
    }

    fn is_recent(&self, at: Option<Moment>) -> bool {
        at.is_some_and(|at| self.now.since(at) <= RECENT)
    }

    /// Since when this leader knows the present appointment.
    fn known_since(&self) -> Moment {
        let since = self.view.copy_node_since.get(&self.group.spec.name);
        since.copied().unwrap_or(self.now).max(self.view.leading_since)
    }
}
