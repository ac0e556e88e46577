//! When the cluster version rises (ADR 0126).

use primacy_core::Version;
use primacy_core::view::Facts;

/// The version that the leader, which runs `own`, commits now: the oldest one of all nodes, if that is above the
/// cluster version. A node that is silent may have gone back to an earlier release, so it keeps the version down.
pub fn next(&Facts { state, view, now, .. }: &Facts<'_>, own: Version) -> Option<Version> {
    // A leader that has just begun has not filled in the nodes yet.
    view.nodes.get(&view.me)?;
    let mut others = view.nodes.keys().chain(view.learners.keys()).filter(|node| **node != view.me);
    let oldest = others.try_fold(own, |oldest, node| {
        view.versions.get(node).filter(|_| view.is_heard(*node, now)).map(|version| oldest.min(*version))
    })?;
    (oldest > state.version).then_some(oldest)
}
