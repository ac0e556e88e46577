//! The vouches that this node makes for the members of one group, and those on which it relies.

use super::{WatchedGroup, Watcher};
use crate::observe::vouches::NamedVouch;
use crate::observe::{ClusterView, endpoint};
use primacy_core::view::PROBE_EVERY;
use primacy_core::{GroupName, Moment, SiteName};
use std::time::Duration;

impl WatchedGroup {
    /// Adds a vouch for each new answer of a member at `site`, which is this node's.
    pub(in crate::observe) fn vouch(
        &mut self,
        group: &GroupName,
        site: &SiteName,
        at: Moment,
        vouches: &mut Vec<NamedVouch>,
    ) {
        // The path from the site of an overdue replica may be broken, so that site must probe.
        if self.vouched_pause.is_none() || self.pace.has_overdue_replica {
            return;
        }
        for (name, member) in self.members.iter_mut().filter(|(_, member)| member.site == *site) {
            let vouch = match &member.prober {
                // Each site tries a write of its own, which takes time.
                Watcher::Redis(prober) if prober.is_unsure(at) => None,
                Watcher::Redis(prober) => member.watch.next_vouch(PROBE_EVERY, |at| prober.confirmed(at)),
                Watcher::Endpoint(_) => member.watch.next_vouch(endpoint::every(&member.probe), |_| None),
                Watcher::Kafka(..) => None,
            };
            vouches.extend(vouch.map(|vouch| (group.clone(), name.clone(), vouch)));
        }
    }

    /// Takes in a vouch of a node at the site `from`. Returns whether it shows that clients have begun to write.
    pub(in crate::observe) fn rely(
        &mut self,
        cluster_view: &ClusterView,
        (from, (group, name, vouch)): (&SiteName, &NamedVouch),
        active: Option<usize>,
        at: Moment,
    ) -> bool {
        let Some(pause) = self.relying_pause(at) else { return false };
        let Some(member) = self.members.get_mut(name).filter(|member| member.site == *from) else {
            return false;
        };
        let (relied, mut is_written) = (member.watch.relies_until().is_some(), false);
        if let Some(seen) = member.watch.rely(vouch, self.pace.every_max(name), pause, at)
            && let Some(status) = seen.status()
        {
            cluster_view.note_vouched(group, name, seen);
            member.growth.record(seen.at, status);
            is_written = self.pace.is_primary(name) && self.pace.note_offset(seen.at, status.offset_bytes);
        }
        if relied != member.watch.relies_until().is_some() {
            self.set_pace(active, at);
        }
        is_written
    }

    /// Probes the members whose vouches are late. Returns when that of each other member will be.
    pub(in crate::observe) fn check_vouches(
        &mut self,
        active: Option<usize>,
        at: Moment,
    ) -> impl Iterator<Item = Moment> {
        let mut is_late = false;
        for member in self.members.values_mut() {
            if member.watch.relies_until().is_some_and(|until| until <= at) {
                member.watch.stop_relying();
                is_late = true;
            }
        }
        if is_late {
            self.set_pace(active, at);
        }
        self.members.values().filter_map(|member| member.watch.relies_until())
    }

    /// The pause for a member with vouches; none while this node must probe every member itself.
    pub(super) fn relying_pause(&self, at: Moment) -> Option<Duration> {
        self.vouched_pause.filter(|_| self.pace.is_calm(at) && !self.has_detached())
    }
}
