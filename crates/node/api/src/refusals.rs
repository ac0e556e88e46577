//! Metrics of the servers that refuse writes or nodes.

use super::Api;
use parking_lot::Mutex;
use primacy_node::telemetry::Gauges;
use primacy_rules::decide::hindrances;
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
                let refuses_writes = status.is_some_and(|status| hindrances::obstacle(status).is_some());
                let refused = hindrances::refused_nodes(group, member, view, at).count();
                let labels = [("group", group.spec.name.to_string()), ("member", member.to_string())];
                (labels, refuses_writes, refused)
            });
            figures.collect::<Vec<_>>()
        })
    });
    let mut gauges = GAUGES.lock();
    for (labels, refuses_writes, refused) in found {
        gauges.set("primacy_member_refuses_writes", &labels, f64::from(u8::from(refuses_writes)));
        gauges.set("primacy_member_refuses_nodes", &labels, refused as f64);
    }
    gauges.end();
}
