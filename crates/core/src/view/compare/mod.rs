//! What applications would find changed if a standby became the primary.
//!
//! The problem: Redis replicates data, but no users, modules or settings. A standby in sync may still lock an
//! application out. The idea: each node reads a [`Profile`] of every member, and [`Readings`] turns them into
//! [`Difference`]s. Only those enter the view, so no plan waits for a comparison, and no hash leaves its node.
//!
//! What a server does not tell is unknown, and never a difference.

mod difference;
mod profile;
mod readings;
mod rights;
mod settings;
mod shards;
mod users;

pub use difference::{Difference, Harm, describe};
pub use profile::{Extent, Libraries, Login, PasswordHash, Profile, Profiles, User, Users};
pub use readings::{Comparison, LockedOut, Readings, StandbyComparison};
pub use rights::CommandTable;
pub use settings::Setting;
pub use shards::{ShardComparison, ShardPair, ShardReadings};
pub use users::{UserDifference, is_of_applications, user_differences};

use crate::view::{MemberRole, View};
use crate::{Group, MemberName};

/// The comparison with the present primary of a group.
pub fn current_comparison<'a>(group: &Group, view: &'a View) -> Option<&'a Comparison> {
    let comparison = view.comparisons.get(&group.spec.name)?;
    (comparison.primary == group.primary.as_ref()?.member).then_some(&**comparison)
}

/// None unless the process that answers now was compared with the present primary.
pub fn of<'a>(group: &Group, view: &'a View, standby: &MemberName) -> Option<&'a StandbyComparison> {
    let compared = current_comparison(group, view)?.standbys.get(standby)?;
    (view.freshest(&group.spec.name, standby)?.1.run_id == compared.run_id).then_some(compared)
}

/// The differences of a standby that do at least this harm, the worst first.
pub fn at_least<'a>(least: Harm, group: &Group, view: &'a View, standby: &MemberName) -> &'a [Difference] {
    let all = of(group, view, standby).map_or(&[][..], |compared| &compared.differences);
    &all[..all.partition_point(|difference| difference.harm() >= least)]
}

/// Orders standbys with equal data, the best first: by the worst harm, then by how many differences do it.
pub fn rank(group: &Group, view: &View, standby: &MemberName) -> Option<(Harm, usize)> {
    let worst = at_least(Harm::Weakens, group, view, standby).first()?.harm();
    Some((worst, at_least(worst, group, view, standby).len()))
}

/// Orders standbys for a switchover: like `rank`, but a standby whose link is down comes last.
pub fn switchover_rank(group: &Group, view: &View, standby: &MemberName) -> impl Ord + use<> {
    let role = view.freshest(&group.spec.name, standby).map(|(_, status)| &status.role);
    (matches!(role, Some(MemberRole::Replica { link_up: false, .. })), rank(group, view, standby))
}

/// What an operator is told about a transition to `standby` that goes on.
pub fn warning(group: &Group, view: &View, standby: &MemberName) -> Option<String> {
    let found = &of(group, view, standby)?.differences;
    let primary = &group.primary.as_ref()?.member;
    (!found.is_empty()).then(|| describe(found, standby, primary))
}
