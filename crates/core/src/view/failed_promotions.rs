//! Promotions that have failed in transitions that were then rolled back.
//!
//! A standby can look ready and still refuse its promotion, as after a change to the rights of the nodes. Without this
//! memory each failover would choose that standby again, at once and for ever.

use super::{Failure, View, group_entries, retain_in_group};
use crate::{ActionKey, ActionVerb, Group, MemberName, Moment};
use std::time::Duration;

/// How long a failed promotion counts against its member.
const COUNTS_FOR: Duration = Duration::from_mins(1);
/// The failed promotions of so many transitions are kept.
const TRANSITIONS_MAX: usize = 32;

impl View {
    /// Forgets the results of the actions whose epoch is over, except the last failed promotions under the present primary.
    pub fn forget_old_actions(&mut self, group: &Group) {
        let primary = group.primary.as_ref().map(|primary| primary.epoch);
        let live = [primary, group.transition.as_ref().map(|t| t.epoch)];
        let is_live = |key: &ActionKey| live.contains(&Some(key.epoch));
        let is_recent_promotion = |key: &ActionKey| {
            key.verb == ActionVerb::Promote
                && Some(key.epoch) > primary
                && group.newest_first().take(TRANSITIONS_MAX).any(|t| t.epoch == key.epoch)
        };
        retain_in_group(&mut self.failures, &group.spec.name, |key| is_live(key) || is_recent_promotion(key));
        retain_in_group(&mut self.done, &group.spec.name, is_live);
    }

    /// How many failed promotions count against a member. One that only took too long does not: it may hold more data.
    pub fn refused_promotions(&self, group: &Group, member: &MemberName, now: Moment) -> usize {
        match self.failed_promotions(group, member, now).collect::<Vec<_>>()[..] {
            [only] if !only.permanent => 0,
            ref all => all.len(),
        }
    }

    /// The recent failed promotions of a member in transitions that are over, the oldest first.
    pub fn failed_promotions<'a>(
        &'a self,
        group: &'a Group,
        member: &'a MemberName,
        now: Moment,
    ) -> impl Iterator<Item = &'a Failure> {
        let of_member = group_entries(&self.failures, &group.spec.name).filter(move |(key, _)| {
            (key.verb, &key.member) == (ActionVerb::Promote, member) && !group.authorises(key.epoch)
        });
        of_member.map(|(_, failure)| failure).filter(move |failure| now.since(failure.at) < COUNTS_FOR)
    }
}
