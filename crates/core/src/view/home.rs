//! Since when the home of a group that is away has been a healthy standby.
//!
//! An answer that shows a fault ends that time at once. Silence ends it only after `down_after`, or else one late
//! report in ten minutes would keep the group away.

use super::View;
use crate::{Epoch, Group, MemberName, Moment};

/// An unbroken time of health.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthyHome {
    /// When the time began.
    pub since: Moment,
    /// Since when the home has not answered, if that is too short to end the time.
    pub silent_since: Option<Moment>,
    /// The home. The time begins anew if it changes, or its process, or the epoch.
    pub member: MemberName,
    /// The process of the home.
    pub run_id: String,
    /// The last epoch of the group.
    pub epoch: Epoch,
}

impl View {
    /// Since when `home` has been healthy without a break, and the group has had no transition.
    pub fn home_healthy_since(&self, group: &Group, home: &MemberName) -> Option<Moment> {
        let known = self.homes.get(&group.spec.name)?;
        ((&known.member, known.epoch) == (home, group.epoch_last())).then_some(known.since)
    }
}
