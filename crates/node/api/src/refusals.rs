//! Metrics of the servers that refuse writes or nodes, and of the groups that have an outage.

use super::{Api, answer};
use parking_lot::Mutex;
use primacy_core::view::View;
use primacy_core::{GroupState, Moment, PeriodKind, State, hindered};
use primacy_node::telemetry::Gauges;
use primacy_runtime::now;
use std::sync::LazyLock;

/// One for the process, like the recorder of the metrics.
static GAUGES: LazyLock<Mutex<Gauges>> = LazyLock::new(Mutex::default);

/// Records what this node knows of the members of all Redis groups.
pub(super) fn record(api: &Api) {
    let at = now();
    let found = api.with_view(at, |view| {
        api.consensus.read(|state| {
            let groups = state.groups.values().filter(|group| group.spec.is_redis());
            let members = groups.flat_map(|group| group.spec.members.iter().map(move |m| (group, &m.name)));
            let figures = members.map(|(group, member)| {
                let status = view.freshest(&group.spec.name, member).map(|(_, status)| status);
                let refuses_writes = status.is_some_and(|status| hindered::obstacle(status).is_some());
                let refused = hindered::refused_nodes(group, member, view, at).count();
                let labels = [("group", group.spec.name.to_string()), ("member", member.to_string())];
                (labels, refuses_writes, refused)
            });
            figures.collect::<Vec<_>>()
        })
    });
    let outages = api.with_view(at, |view| api.consensus.read(|state| outages(state, view, at)));
    let mut gauges = GAUGES.lock();
    for labels in outages {
        gauges.set("primacy_group_outage", &labels, 1.0);
    }
    for (labels, refuses_writes, refused) in found {
        gauges.set("primacy_member_refuses_writes", &labels, f64::from(u8::from(refuses_writes)));
        gauges.set("primacy_member_refuses_nodes", &labels, refused as f64);
    }
    gauges.end();
}

/// The labels of each group for which the record has an open outage.
fn outages(state: &State, view: &View, at: Moment) -> Vec<[(&'static str, String); 2]> {
    let open = state.admin.journal.progress.open.iter().filter(|period| period.kind == PeriodKind::Outage);
    let labels = open.filter_map(|period| state.groups.get(period.group.as_ref()?)).map(|group| {
        let is_hindered = answer::hindrance(group, view, at).is_some();
        let state = if is_hindered { GroupState::Blocked } else { group.state() };
        [("group", group.spec.name.to_string()), ("state", state.word().to_owned())]
    });
    labels.collect()
}
