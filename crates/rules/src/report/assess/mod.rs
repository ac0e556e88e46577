//! Whether things are well: the one judgement behind `status`, the page, metrics, alerts and the report.
//!
//! The problem: displays that judge for themselves disagree, most of all in an incident. The idea: [`assess`] says
//! whether clients can write, what the loss of each site would do, and what is wrong. Displays only choose words.
//!
//! No rule that acts may depend on this module's results.

mod access_and_files;
mod alone;
mod backup;
mod cluster;
mod differences;
mod entrance;
mod fence;
mod gates;
mod group;
mod kafka;
mod objectives;
mod orphans;
mod own_view;
mod refusals;
mod restarts;
mod restore;
mod schedule;
mod servers;
mod shard;
mod shard_differences;
mod site_loss;
mod standbys;
mod surroundings;
mod unstable;
mod writes;

pub use cluster::{Assessment, assess, cluster_findings, without_forecasts};
pub use group::GroupAssessment;
pub use orphans::{OrphanFile, OrphanFileState};
pub use restarts::boot_fence;
pub(crate) use shard::unserved_by_shard;
pub use shard::{MovingSlots, ShardAssessment};
pub use site_loss::{SiteEffect, SiteLoss};
pub use surroundings::{GateObstacle, HookFailure, NodeFacts, Source, Surroundings};
pub use writes::{WriteAccess, committed_reason};

use primacy_core::Group;
use primacy_core::state::findings::Finding;
use primacy_core::view::Facts;

/// The rules that need only the facts. Each runs for groups of every kind, also on a node without a leader.
const GROUP_RULES: &[fn(&Facts<'_>, &Group) -> Vec<Finding>] = &[
    // One file for each.
    alone::findings,
    differences::findings,
    fence::findings,
    refusals::findings,
    restore::findings,
    shard_differences::findings,
    unstable::member_findings,
];

/// The rules about the cluster as a whole.
const CLUSTER_RULES: &[fn(&Facts<'_>, &Surroundings) -> Vec<Finding>] = &[
    // One file for each.
    cluster::findings,
    unstable::site_findings,
    schedule::findings,
    access_and_files::findings,
];
