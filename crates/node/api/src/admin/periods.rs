//! The recent activity of the mirrors of a Kafka group, as reported by the nodes that run them.

use primacy_core::view::{MirrorPeriod, View};
use primacy_core::{GroupName, Moment};
use primacy_wire::{mirror, v1};
use std::time::Duration;

/// After this long without a report, the node's mirror counts as stopped.
const SILENT_AFTER: Duration = Duration::from_secs(3);

/// The history of each member's mirror on each node that the view still has.
pub(super) fn histories(view: &View, group: &GroupName, at: Moment) -> Vec<v1::MirrorHistory> {
    let of_group = view.mirrors.iter().filter(|((name, _), _)| name == group);
    let reports = of_group.flat_map(|((_, member), reports)| reports.iter().map(move |r| (member, r)));
    let told = reports.filter(|(_, (_, report))| !report.periods.is_empty());
    let history = told.map(|(member, (node, report))| {
        let silent = at.since(report.at) > SILENT_AFTER;
        let period = |period: &MirrorPeriod| {
            let ended_at = period.ended_at.or(silent.then_some(report.at));
            mirror::period_to_wire(&MirrorPeriod { ended_at, ..*period }, at)
        };
        let periods = report.periods.iter().map(period).collect();
        v1::MirrorHistory { member: member.to_string(), node_id: node.0, periods }
    });
    history.collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use primacy_core::view::{MirrorLag, MirrorReport, MirrorWork};
    use primacy_core::{Epoch, MemberName, NodeId};

    #[test]
    fn the_period_of_a_silent_node_ends_at_its_last_report() {
        let (events, west) = (GroupName::new("events").unwrap(), MemberName::new("west").unwrap());
        let live = |at| MirrorPeriod::new(MirrorWork::Live, Moment(at), MirrorLag::default());
        let report = |at: u64| MirrorReport {
            running: true,
            periods: vec![live(1_000_000)],
            ..MirrorReport::nothing(Moment(at), Epoch(7))
        };
        let mut view = View::default();
        let reports = [(NodeId(2), report(2_000_000)), (NodeId(3), report(8_000_000))];
        view.mirrors.insert((events.clone(), west), reports.into());
        let told = histories(&view, &events, Moment(9_000_000));
        let ended: Vec<_> = told.iter().map(|h| (h.node_id, h.periods[0].ended_age_us)).collect();
        assert_eq!(ended, [(2, Some(7_000_000)), (3, None)]);
        assert_eq!(histories(&view, &GroupName::new("other").unwrap(), Moment(9_000_000)), []);
    }
}
