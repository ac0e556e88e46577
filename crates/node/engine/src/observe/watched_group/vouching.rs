//! The vouches that this node makes for the members of one group, and those on which it relies.

use super::{Member, WatchedGroup, Watcher};
use crate::observe::ClusterView;
use crate::observe::vouches::NamedVouch;
use primacy_core::view::vouch::FULL_PACE_GROUPS;
use primacy_core::view::{IDLE_EVERY, PROBE_EVERY};
use primacy_core::{GroupName, Moment, SiteName};
use std::time::Duration;

impl WatchedGroup {
    /// Adds a vouch for each new answer of a member at this site.
    pub(in crate::observe) fn vouch(
        &mut self,
        group: &GroupName,
        active: usize,
        at: Moment,
        vouches: &mut Vec<NamedVouch>,
    ) {
        // The path from the site of an overdue replica may be broken, so that site must probe.
        if !self.may_have_answer || self.reliance.is_none() || self.pace.has_overdue_replica {
            return;
        }
        let (mut has_begun, mut has_primary) = (false, false);
        for (name, member) in self.members.iter_mut().filter(|(_, member)| member.other_site.is_none()) {
            let was_vouched_for = member.watch.vouched_until().is_some();
            let vouch = match &member.prober {
                // Each site tries a write of its own, which takes time.
                Watcher::Redis(prober) if prober.is_unsure(at) => None,
                Watcher::Redis(prober) => member.watch.next_vouch(PROBE_EVERY, |at| prober.confirmed(at)),
                Watcher::Endpoint(prober) | Watcher::Kafka(prober, _) => {
                    member.watch.next_vouch(prober.every(), |_| None)
                }
            };
            has_begun |= !was_vouched_for && vouch.is_some();
            has_primary |= self.pace.is_primary(name);
            // A standby that the primary covers is probed too seldom for another node to rely on that.
            let vouch = vouch.filter(|vouch| vouch.every <= IDLE_EVERY);
            vouches.extend(vouch.map(|vouch| (group.clone(), name.clone(), vouch)));
        }
        // A short probe of a primary gives no sighting.
        self.may_have_answer = has_primary;
        self.follow_vouches(has_begun, active, at);
    }

    /// Takes in a vouch of a node at the site `from`. Returns whether it shows that clients have begun to write.
    pub(in crate::observe) fn rely(
        &mut self,
        cluster_view: &ClusterView,
        from: &SiteName,
        (group, name, vouch): &NamedVouch,
        active: usize,
        at: Moment,
    ) -> bool {
        let Some(pause) = self.relying_pause(active, at) else { return false };
        let member = self.members.get_mut(name).filter(|member| member.other_site.as_ref() == Some(from));
        let Some(member) = member else { return false };
        let (was_vouched_for, mut is_written) = (member.watch.vouched_until().is_some(), false);
        if let Some(seen) = member.watch.rely(vouch, self.pace.every_max(name), pause, at.before(self.grace))
            && let Some(status) = seen.status()
        {
            cluster_view.note_vouched(group, name, seen);
            member.growth.record(seen.at, status);
            is_written = self.pace.is_primary(name) && self.pace.note_offset(seen.at, status.offset_bytes);
        }
        let has_changed = was_vouched_for != member.watch.vouched_until().is_some();
        self.follow_vouches(has_changed, active, at);
        is_written
    }

    /// Ends the vouches that are late, and sets the pace if one has begun or ended.
    fn follow_vouches(&mut self, has_changed: bool, active: usize, at: Moment) {
        if has_changed || self.late_at.is_some_and(|late_at| late_at <= at) {
            self.expire_vouches(active, at);
        } else {
            self.set_late_at();
        }
    }

    /// Drops the vouches that are late, and sets the pace anew.
    pub(in crate::observe) fn expire_vouches(&mut self, active: usize, at: Moment) {
        self.members.values_mut().for_each(|member| member.watch.expire(at.before(self.grace)));
        self.set_pace(active, at);
        self.set_late_at();
    }

    fn set_late_at(&mut self) {
        let first = self.members.values().filter_map(|member| member.watch.vouched_until()).min();
        self.late_at = first.map(|until| until.after(self.grace));
    }

    /// The pause for a member with vouches; none while this node must probe every member itself. After an event that
    /// is so for a while, unless many groups have one: their probes would take the CPU from their failovers.
    pub(super) fn relying_pause(&self, active: usize, at: Moment) -> Option<Duration> {
        let may_rely = self.pace.is_calm(at) || active > FULL_PACE_GROUPS;
        self.reliance?.pause.filter(|_| may_rely && !self.has_detached())
    }

    /// Whether another node vouches for a member, or the primary of an idle group has its acknowledgements.
    pub(super) fn is_vouched_for(&self, member: &Member, at: Moment) -> bool {
        let may_cover =
            self.reliance.is_some_and(|reliance| reliance.covers_standbys) && self.pace.is_idle(at);
        let primary = self.pace.primary().filter(|_| may_cover).and_then(|primary| self.members.get(primary));
        (member.other_site.is_some() && member.watch.vouched_until().is_some())
            || primary.is_some_and(|primary| primary.watch.covers(&member.watch, &member.address))
    }
}
