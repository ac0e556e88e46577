//! What a canary that runs all the time adds to the record.
//!
//! Its periods are no outages: a wrong password of the canary stops no application.

use super::{GroupReports, place};
use primacy_core::view::Facts;
use primacy_core::{AlertStatus, CanaryMode, Draft, GroupName, Journal, Period, PeriodKind, Record};
use std::collections::BTreeMap;

/// Records new losses. Returns the periods that hold now.
pub(crate) fn record(facts: &Facts<'_>, draft: &mut Draft) -> BTreeMap<(GroupName, PeriodKind), Period> {
    let mut present = BTreeMap::new();
    let is_watched = |name: &GroupName| {
        facts.state.groups.get(name).is_some_and(|group| group.spec.policy.canary == CanaryMode::Always)
    };
    let is_member = |node: &_| facts.view.nodes.contains_key(node) || facts.view.learners.contains_key(node);
    draft.progress.canary_losses.retain(|(group, node, name), _| {
        let report = facts.view.canaries.get(&(group.clone(), *node));
        let has_path = report.is_none_or(|report| report.paths.iter().any(|path| path.name == *name));
        is_watched(group) && is_member(node) && has_path
    });
    let watched = facts.state.groups.iter().filter(|(_, g)| g.spec.policy.canary == CanaryMode::Always);
    for (name, _) in watched {
        let reports = GroupReports::of(facts, name, |_| true);
        record_losses(name, &reports, draft);
        let is_this = |open: &Period| open.kind == PeriodKind::Canary && open.group.as_ref() == Some(name);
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

fn record_losses(group: &GroupName, reports: &GroupReports<'_>, draft: &mut Draft) {
    let mut losses = Vec::new();
    for (node, path) in reports.paths() {
        let (key, recorded) = ((group.clone(), node, path.name.clone()), &mut draft.progress.canary_losses);
        let before =
            if path.lost_total == 0 { recorded.remove(&key) } else { recorded.insert(key, path.lost_total) };
        // A total that falls belongs to new clients.
        if let lost @ 1.. = path.lost_total.checked_sub(before.unwrap_or(0)).unwrap_or(path.lost_total) {
            losses.push(format!("{lost} at {}", place(node, path)));
        }
    }
    if losses.is_empty() {
        return;
    }
    let (at, detail) = (draft.at, format!("the canary has lost acknowledged writes: {}", losses.join(", ")));
    draft.alert("canary_lost", Some(group), "warning", AlertStatus::Event, detail.clone());
    let period = Period { to: Some(at), ..Period::new(PeriodKind::Canary, Some(group.clone()), at, detail) };
    let key = Journal::key_of_number(draft.next_number());
    draft.put(key, at, Record::Period(period));
}
