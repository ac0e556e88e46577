//! Estimates when the writes were accepted that a failover would lose: the lag and the window.

use super::{busy, fence};
use primacy_core::view::{MemberStatus, View};
use primacy_core::{Group, LossTime, Moment};
use std::time::Duration;

/// The time of the loss if a candidate takes over whose data reaches `reach_bytes`. The primary accepts writes until
/// `end`, and for one more `turn` of its event loop. None if no node knows when the stream was at that offset.
pub(super) fn of(
    group: &Group,
    view: &View,
    reach_bytes: u64,
    end: Moment,
    turn: Duration,
) -> Option<LossTime> {
    let (heard_at, last) = view.last_of_primary(group)?;
    let lag = if reach_bytes >= last.offset_bytes {
        Duration::ZERO
    } else {
        heard_at.since(view.growth_of_primary(group)?.last_within(reach_bytes)?)
    };
    let window = end.since(heard_at).saturating_sub(busy::served_no_client_for(group, view, heard_at));
    // A primary can serve for hours while it refuses the nodes. What exceeds the longest window is then a lag.
    let ahead_at = ahead_at(group, view, reach_bytes.max(last.offset_bytes)).unwrap_or(heard_at);
    let unheard =
        window.min(ahead_at.since(heard_at)).saturating_sub(fence::window_max(&group.spec, &view.times));
    Some(LossTime::new(lag + unheard, window.saturating_sub(unheard) + turn))
}

/// The last time at which a member or the witness may have received the stream beyond `bytes`.
fn ahead_at(group: &Group, view: &View, bytes: u64) -> Option<Moment> {
    let replid = &group.primary.as_ref()?.lineage.start.replid;
    let is_ahead = |status: &MemberStatus| status.replid == *replid && status.reach_bytes() > bytes;
    let seen = group.spec.members.iter().flat_map(|m| view.of(&group.spec.name, &m.name));
    let members = seen.filter_map(|(_, _, seen)| seen.last_answer()).filter(|(_, status)| is_ahead(status));
    let witness =
        view.witness(group).filter(|(_, r)| r.replid.as_ref() == Some(replid) && r.end_bytes > bytes);
    members.map(|(at, _)| at).chain(witness.map(|(_, report)| report.heard_at)).max()
}
