//! Which servers a recorder may read. Its own node decides that, so it needs no leader.

use primacy_core::{Group, Lineage, MemberName, MemberSpec, SiteName};

/// The standbys, the best first: one that answers, then one at the recorder's site, then the least likely to be promoted.
///
/// The primary is never among them, because it would count the reader for its fence. A node may learn of a promotion
/// late, so the reader also asks each server for its role.
pub fn sources<'a>(
    group: &'a Group,
    site: &SiteName,
    answers: &dyn Fn(&MemberName) -> bool,
) -> Vec<&'a MemberSpec> {
    let Some(primary) = &group.primary else { return Vec::new() };
    let mut standbys: Vec<_> =
        group.spec.members.iter().filter(|member| member.name != primary.member).collect();
    standbys.sort_by_cached_key(|member| (!answers(&member.name), member.site != *site, member.priority));
    standbys
}

/// The lineages of the present primary and of earlier ones. They tell where a backup that is ahead must branch.
pub fn lineages(group: &Group) -> Vec<Lineage> {
    let earlier = group.newest_first().filter_map(|t| t.replaced.as_ref());
    group.primary.iter().map(|primary| &primary.lineage).chain(earlier).cloned().collect()
}
