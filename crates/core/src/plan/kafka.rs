//! Plans for groups of Kafka clusters: one cluster is active, and mirrors copy it to the others.
//!
//! The first active cluster is the one with the highest priority that answers. This version cannot lead
//! clients to another cluster, so it never replaces the active one. If that is silent, the group waits for it
//! and says so.

use super::fail_over::{block, unblock};
use super::{Context, Step};
use crate::detect::{self, Health};
use crate::{BlockReason, Command, MemberName, Primary, StandbyLag};

pub(super) fn steps(c: &Context<'_>) -> Vec<Step> {
    super::endpoint::steps_of(c, watch)
}

/// Reports when the active cluster has fallen silent, and when it answers again.
fn watch(c: &Context<'_>, primary: &Primary) -> Option<(&'static str, Command)> {
    let command = match detect::verdict(c.group, &primary.member, c.view, c.now).health {
        Health::Up => unblock(c),
        Health::Suspected | Health::Unseen => None,
        Health::Silent | Health::Busy | Health::Dead | Health::Restarted | Health::Demoted => {
            down(c, primary)
        }
    };
    Some(("watch_cluster", command?))
}

/// Reports it once, with the lag of the standbys at that time. `primacy status` shows the present lag.
fn down(c: &Context<'_>, primary: &Primary) -> Option<Command> {
    let said = c.group.blocked.as_ref().map(|blocked| &blocked.reason);
    if matches!(said, Some(BlockReason::ClusterDown { member, .. }) if *member == primary.member) {
        return None;
    }
    let others = c.group.spec.members.iter().filter(|m| m.name != primary.member);
    let standbys = others.filter_map(|m| lag(c, primary, &m.name)).collect();
    block(c, BlockReason::ClusterDown { member: primary.member.clone(), standbys })
}

/// The lag that the node reports which runs the mirror into the standby; without such a node, the latest one
/// reported.
fn lag(c: &Context<'_>, primary: &Primary, member: &MemberName) -> Option<StandbyLag> {
    let reports = c.view.mirrors.get(&(c.group.spec.name.clone(), member.clone()))?;
    let of_epoch = reports.values().filter(|report| report.epoch == primary.epoch);
    let report = of_epoch.max_by_key(|report| (report.running, report.sampled_at, report.at))?;
    let age = c.now.since(report.sampled_at?);
    Some(StandbyLag {
        member: member.clone(),
        records: report.lag.records,
        sample_age_ms: u64::try_from(age.as_millis()).unwrap_or(u64::MAX),
    })
}
