//! What `apply` says about loss budgets, and what it does with them while a node is too old for a budget in time.

use super::super::Shared;
use super::versions::WITHOUT_TIME_BUDGETS;
use crate::config::Problem;
use crate::forecast;
use primacy_core::view::SafetyTimes;
use primacy_core::{Group, GroupName, GroupSpec, LagBudget, MaxLoss, check};
use primacy_runtime::now;

impl Shared {
    /// An older node would store the former default in place of a budget in time. So `auto` becomes that default
    /// while such a node reports, and a duration is refused. Returns the notes and the problems.
    pub(super) fn fit_budgets_to_versions(
        &self,
        groups: &mut [GroupSpec],
    ) -> (Vec<(GroupName, String)>, Vec<Problem>) {
        let (mut notes, mut problems) = (Vec::new(), Vec::new());
        let Some(node) = self.old_node(&WITHOUT_TIME_BUDGETS, false) else { return (notes, problems) };
        for spec in groups {
            let name = spec.name.clone();
            let mut note = |key: &str, former: &dyn std::fmt::Display| {
                let note = format!(
                    "note: {key} is {former} until n{node} runs version 0.4.0; apply this file again then"
                );
                notes.push((name.clone(), note));
            };
            match spec.redis_mut().map(|redis| &mut redis.max_loss) {
                Some(max_loss @ MaxLoss::Auto) => {
                    *max_loss = MaxLoss::Bytes(MaxLoss::FORMER_DEFAULT_BYTES);
                    note("max_loss", max_loss);
                }
                Some(MaxLoss::Ms(_)) => problems.push(Problem {
                    key: format!("redis.{name}.max_loss"),
                    reason: format!("it is a duration, and n{node} runs a version before 0.4.0"),
                    remedy: "upgrade that node first".to_owned(),
                }),
                Some(MaxLoss::Bytes(_) | MaxLoss::Any) | None => {}
            }
            if let Some(mirror) = spec.mirror_mut().filter(|mirror| mirror.max_lag == LagBudget::Auto) {
                mirror.max_lag = LagBudget::Records(0);
                note("max_lag", &mirror.max_lag);
            }
        }
        (notes, problems)
    }

    /// For each group whose budget can block the failover of a lost host: that it would now, or from which load.
    pub(super) fn budget_notes(&self, groups: &[GroupSpec]) -> Vec<(GroupName, String)> {
        let timings = &self.config.cluster.timings;
        let now_blocks = |spec: &GroupSpec| {
            let known = self.consensus.read(|state| state.groups.get(&spec.name).cloned())?;
            let site = &spec.member(&known.primary.as_ref()?.member)?.site;
            let election = forecast::election(timings, *site == self.config.node.site);
            let group = Group { spec: spec.clone(), ..known };
            self.cluster_view.read(|view| check::lost_host(&group, view, election, now()))?
        };
        let note = |spec: &GroupSpec| {
            let under_load = check::blocks_under_load(spec, &SafetyTimes::of(timings.lease_ttl))?;
            let note = now_blocks(spec).map_or(under_load, |would_block| would_block.to_string());
            Some((spec.name.clone(), format!("note: {note}")))
        };
        groups.iter().filter_map(note).collect()
    }
}
