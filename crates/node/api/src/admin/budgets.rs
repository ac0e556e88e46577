//! What `apply` says about loss budgets.

use primacy_config::{NodeConfig, Problem};
use primacy_consensus::Consensus;
use primacy_core::view::SafetyTimes;
use primacy_core::{Group, GroupName, GroupSpec};
use primacy_node::observe::ClusterView;
use primacy_rules::decide::check::{self, forecast};
use primacy_rules::decide::sync_standby;
use primacy_runtime::now;

/// For each group whose budget can block the failover of a lost host: that it would now, or from which load.
pub(super) fn notes(
    config: &NodeConfig,
    consensus: &Consensus,
    cluster_view: &ClusterView,
    groups: &[GroupSpec],
) -> Vec<(GroupName, String)> {
    let timings = &config.cluster.timings;
    let now_blocks = |spec: &GroupSpec| {
        let known = consensus.read(|state| state.groups.get(&spec.name).cloned())?;
        let site = &spec.member(&known.primary.as_ref()?.member)?.site;
        let election = forecast::election(timings, *site == config.node.site);
        let group = Group { spec: spec.clone(), ..known };
        cluster_view.read(|view| check::lost_host(&group, view, election, now()))?
    };
    let note = |spec: &GroupSpec| {
        let under_load = check::blocks_under_load(spec, &SafetyTimes::of(timings.lease_ttl))?;
        let note = now_blocks(spec).map_or(under_load, |would_block| would_block.to_string());
        Some((spec.name.clone(), format!("note: {note}")))
    };
    let stops = |spec: &GroupSpec| {
        let of_redis = check::stops_with_one_site(spec).map(|finding| finding.to_string());
        Some((spec.name.clone(), format!("note: {}", of_redis.or(sync_standby::stops_after_failover(spec))?)))
    };
    groups.iter().filter_map(note).chain(groups.iter().filter_map(stops)).collect()
}

/// Refuses to make gates wait for a standby while none answers.
pub(super) fn check_standby(
    consensus: &Consensus,
    cluster_view: &ClusterView,
    spec: &GroupSpec,
) -> Option<Problem> {
    let known =
        consensus.read(|state| state.groups.get(&spec.name).filter(|_| spec.has_sync_standby()).cloned())?;
    cluster_view.read(|view| sync_standby::would_stop_producers(&known, spec, view, now()))?.then(|| {
        Problem {
            key: format!("{}.{}", spec.kind, spec.name),
            reason: "no standby at another site answers, so the gates would refuse producers at once"
                .to_owned(),
            remedy: "bring a standby back first, or set on_no_site = \"degrade\"".to_owned(),
        }
    })
}
