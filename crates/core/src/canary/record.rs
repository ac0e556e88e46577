//! What a canary that runs all the time adds to the record.
//!
//! Its periods are no outages: a wrong password of the canary stops no application.

use super::{GroupReports, place};
use crate::view::Facts;
use crate::{CanaryMode, Draft, GroupName, Journal, NodeId, Period, PeriodKind, Record};
use std::collections::BTreeMap;

/// What the leader remembers of the canaries between its rounds.
#[derive(Debug, Default)]
pub(crate) struct CanaryRecorder {
    /// The lost writes of each path at the last round. An earlier leader has recorded those of a path's first report.
    lost: BTreeMap<(GroupName, NodeId, String), u64>,
}

impl CanaryRecorder {
    /// Records new losses. Returns the periods that hold now.
    pub(crate) fn record(
        &mut self,
        facts: &Facts<'_>,
        draft: &mut Draft,
    ) -> BTreeMap<(GroupName, PeriodKind), Period> {
        let mut present = BTreeMap::new();
        let is_watched = |name: &GroupName| {
            facts.state.groups.get(name).is_some_and(|group| group.spec.policy.canary == CanaryMode::Always)
        };
        self.lost.retain(|(group, ..), _| is_watched(group));
        let watched = facts.state.groups.iter().filter(|(_, g)| g.spec.policy.canary == CanaryMode::Always);
        for (name, _) in watched {
            let reports = GroupReports::of(facts, name, |_| true);
            self.record_losses(name, &reports, draft);
            let is_this =
                |open: &Period| open.kind == PeriodKind::Canary && open.group.as_ref() == Some(name);
            let is_unknown = reports.awaited.is_some() && draft.progress.open.iter().any(is_this);
            if let Some(detail) = reports.failure().or_else(|| is_unknown.then(String::new)) {
                let after = reports.paths().filter_map(|(_, path)| Some(path.failure.as_ref()?.after)).max();
                let from = facts.wall.before(after.unwrap_or_default());
                let period = Period::new(PeriodKind::Canary, Some(name.clone()), from, detail);
                present.insert((name.clone(), PeriodKind::Canary), period);
            }
        }
        present
    }

    fn record_losses(&mut self, group: &GroupName, reports: &GroupReports<'_>, draft: &mut Draft) {
        let mut losses = Vec::new();
        for (node, path) in reports.paths() {
            let before = self.lost.insert((group.clone(), node, path.name.clone()), path.lost_total);
            if let lost @ 1.. = path.lost_total.saturating_sub(before.unwrap_or(path.lost_total)) {
                losses.push(format!("{lost} at {}", place(node, path)));
            }
        }
        if losses.is_empty() {
            return;
        }
        let (at, detail) =
            (draft.at, format!("the canary has lost acknowledged writes: {}", losses.join(", ")));
        draft.alert("canary_lost", Some(group), ("warning", "event"), detail.clone());
        let period =
            Period { to: Some(at), ..Period::new(PeriodKind::Canary, Some(group.clone()), at, detail) };
        let key = Journal::key_of_number(draft.next_number());
        draft.put(key, at, Record::Period(period));
    }
}
