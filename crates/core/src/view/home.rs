//! Since when the home of a group that is away has been a healthy standby.
//!
//! An answer that shows a fault ends that time at once. Silence ends it only after `down_after`, or else one late
//! report in ten minutes would keep the group away.

use super::View;
use crate::detect::{self, HomeFault};
use crate::{Epoch, Group, MemberName, Moment};
use std::time::Duration;

/// An unbroken time of health.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthyHome {
    since: Moment,
    silent_since: Option<Moment>,
    /// The time begins anew if one of these changes.
    member: MemberName,
    run_id: String,
    epoch: Epoch,
}

impl View {
    /// Follows the health of `member`, if the group is to return to it.
    pub(super) fn note_home(&mut self, group: &Group, member: &MemberName, seen_at: Moment) {
        let name = &group.spec.name;
        let home = group.spec.policy.failback_ms.and_then(|_| group.away_from());
        let Some(home) = home.filter(|_| group.transition.is_none()) else {
            self.homes.remove(name);
            return;
        };
        if home.name != *member {
            return;
        }
        let (now, epoch) = (seen_at.max(self.heard_at(self.me)), group.epoch_last());
        let down_after = Duration::from_millis(group.spec.down_after_ms);
        let known = self.homes.remove(name).filter(|known| {
            (&known.member, known.epoch) == (member, epoch)
                && known.silent_since.is_none_or(|since| now.since(since) < down_after)
        });
        let next = match detect::home_fault(group, home, self, now) {
            Some(HomeFault::Unfit(_)) => None,
            Some(HomeFault::Silent(_)) => {
                known.map(|known| HealthyHome { silent_since: known.silent_since.or(Some(now)), ..known })
            }
            None => self.freshest(name, member).map(|(_, status)| {
                let since =
                    known.filter(|known| known.run_id == status.run_id).map_or(now, |known| known.since);
                let (member, run_id) = (member.clone(), status.run_id.clone());
                HealthyHome { since, silent_since: None, member, run_id, epoch }
            }),
        };
        self.homes.extend(next.map(|next| (name.clone(), next)));
    }

    /// Since when `home` has been healthy without a break, and the group has had no transition.
    pub(crate) fn home_healthy_since(&self, group: &Group, home: &MemberName) -> Option<Moment> {
        let known = self.homes.get(&group.spec.name)?;
        ((&known.member, known.epoch) == (home, group.epoch_last())).then_some(known.since)
    }
}
