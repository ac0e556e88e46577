//! What a failover would lose if the host of the primary were lost now.
//!
//! The functions that estimate a real failover do the work, so a forecast cannot differ from the decision. Only the
//! moment of the fault is made up: the primary and the node beside it fall silent now.

use super::{candidates, fence, kafka, loss, rescue, seal};
use crate::view::View;
use crate::{CollectOrdered, Estimate, Group, GroupKind, MemberName, Moment};
use std::collections::BTreeSet;
use std::time::Duration;

/// The standby that would take over, and the loss. None if no standby could. `election` is the time without a
/// leader that the same fault causes.
pub fn if_host_is_lost<'a>(
    group: &'a Group,
    view: &View,
    election: Duration,
    now: Moment,
) -> Option<(&'a MemberName, Estimate)> {
    let candidates = candidates(group, view, now);
    let best = candidates.first()?;
    let (name, window) = (&best.member.name, election + window(group, view, now));
    match group.spec.kind {
        GroupKind::Redis(_) => {
            let Some((heard_at, last)) = view.last_of_primary(group) else {
                return Some((name, Estimate::UNKNOWN));
            };
            let (answered_at, _) = view.freshest(&group.spec.name, name)?;
            // The standby has read on since its answer.
            let then_bytes = view.offset_beside(&group.spec.name, answered_at, last.offset_bytes);
            let reach_bytes = best.reach_bytes.saturating_add(last.offset_bytes - then_bytes);
            let copied_bytes = rescue::copy(group, view, name, now).map_or(0, |(_, end_bytes)| end_bytes);
            Some((name, loss::estimate(group, view, reach_bytes.max(copied_bytes), heard_at.after(window))))
        }
        GroupKind::Kafka(_) => {
            let sampled = |to| kafka::estimate_until(group, to, view, now, Some(now.after(window)));
            let estimate = |to| (to, crate::decide::sync_standby::bounded(group, to, view, sampled(to)));
            let all = candidates.iter().map(|candidate| estimate(&candidate.member.name));
            all.min_by_key(|(to, estimate)| kafka::rank(group, to, view, *estimate))
        }
        GroupKind::Endpoint => Some((name, Estimate::NOTHING)),
    }
}

/// Whether the nodes would be certain of it if the process of a Redis primary ended now. Otherwise they wait it out.
pub(crate) fn would_see_death(group: &Group, view: &View, now: Moment) -> bool {
    let Some(primary) = group.primary_member() else { return false };
    let answered =
        view.current(&group.spec.name, &primary.name, now).filter(|(_, _, seen)| seen.status().is_some());
    let sites: BTreeSet<_> = answered.map(|(_, site, _)| site).collect_ordered();
    sites.len() >= view.site_quorum() || seal::is_watched(group, primary, view, now)
}

/// For how long the primary could go on accepting writes if its host were lost now.
fn window(group: &Group, view: &View, now: Moment) -> Duration {
    match group.spec.kind {
        GroupKind::Redis(_) => fence::shut_if_lost(group, view, now).since(now),
        GroupKind::Kafka(_) | GroupKind::Endpoint => view.times.lease_over(now).since(now),
    }
}
