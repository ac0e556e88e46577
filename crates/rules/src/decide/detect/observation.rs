//! Takes an observation into the view. The time for which a home has been healthy depends on a verdict.

use super::{HomeFault, home_fault};
use primacy_core::view::{HealthyHome, Observation, View};
use primacy_core::{Group, MemberName, Moment, NodeId};
use std::time::Duration;

/// Takes in what a node saw of a member of `group`.
pub fn observe(view: &mut View, group: &Group, member: &MemberName, node: NodeId, observation: Observation) {
    let seen_at = observation.at;
    view.store_observation(group, member, node, observation);
    note_home(view, group, member, seen_at);
}

/// Follows the health of `member`, if the group is to return to it.
fn note_home(view: &mut View, group: &Group, member: &MemberName, seen_at: Moment) {
    let name = &group.spec.name;
    let home = group.spec.policy.failback_ms.and_then(|_| group.away_from());
    let Some(home) = home.filter(|_| group.transition.is_none()) else {
        view.homes.remove(name);
        return;
    };
    if home.name != *member {
        return;
    }
    let (now, epoch) = (seen_at.max(view.heard_at(view.me)), group.epoch_last());
    let down_after = Duration::from_millis(group.spec.down_after_ms);
    let known = view.homes.remove(name).filter(|known| {
        (&known.member, known.epoch) == (member, epoch)
            && known.silent_since.is_none_or(|since| now.since(since) < down_after)
    });
    let next = match home_fault(group, home, view, now) {
        Some(HomeFault::Unfit(_)) => None,
        Some(HomeFault::Silent(_)) => {
            known.map(|known| HealthyHome { silent_since: known.silent_since.or(Some(now)), ..known })
        }
        None => view.freshest(name, member).map(|(_, status)| {
            let since = known.filter(|known| known.run_id == status.run_id).map_or(now, |known| known.since);
            let (member, run_id) = (member.clone(), status.run_id.clone());
            HealthyHome { since, silent_since: None, member, run_id, epoch }
        }),
    };
    view.homes.extend(next.map(|next| (name.clone(), next)));
}
