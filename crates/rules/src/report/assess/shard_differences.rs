//! Shards that lack what applications find at another shard of their Redis Cluster.

use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::Facts;
use primacy_core::view::compare::{self, Difference, Harm, Setting};
use primacy_core::{Group, GroupName, MemberName};
use std::collections::BTreeSet;

pub(super) fn findings(facts: &Facts<'_>, group: &Group) -> Vec<Finding> {
    let gaps = gaps(facts, group);
    let (mut all, mut told) = (Vec::new(), Vec::new());
    for gap in &gaps {
        let new: Vec<_> = gap.differences.iter().filter(|difference| !told.contains(difference)).collect();
        told.extend(&new);
        let (copied, others): (Vec<_>, Vec<_>) = new.into_iter().partition(|one| gap.repair(one).is_none());
        all.extend(gap.finding(&copied).map(|finding| finding.remedies(gap.copies(&copied))));
        all.extend(others.into_iter().filter_map(|one| Some(gap.finding(&[one])?.remedies(gap.repair(one)))));
    }
    let name = &group.spec.name;
    let is_read = compare::current_comparison(group, facts.view).is_some();
    if is_read && shards(facts, group).nth(1).is_some() && !gaps.iter().any(|gap| gap.is_complete) {
        let detail = format!(
            "It is unknown whether {name} has the users, functions and modules of the other shards: not all were read in the last minute"
        );
        all.push(Finding::new(FindingKind::Unproven, detail));
    }
    all
}

/// The one command for a new host, at which the standbys of several shards lack users. None unless the primaries are
/// known to be right and equal, because it gives all servers the users of one.
pub(super) fn copy_to_host(facts: &Facts<'_>, group: &Group, standby: &MemberName) -> Option<Remedy> {
    let (cluster, host) = (&group.spec.shard()?.cluster, &group.spec.member(standby)?.address.host);
    let lacks_users = |shard: &&Group| {
        let mut at_host = shard.spec.members.iter().filter(|member| member.address.host == *host);
        at_host.any(|member| !compare::at_least(Harm::LocksOut, shard, facts.view, &member.name).is_empty())
    };
    let is_right = |shard: &Group| {
        let gaps = gaps(facts, shard);
        compare::current_comparison(shard, facts.view).is_some_and(|own| own.locked_out.is_empty())
            && !gaps.is_empty()
            && gaps
                .iter()
                .all(|gap| gap.is_complete && gap.differences.iter().all(|one| gap.repair(one).is_some()))
    };
    shards(facts, group).filter(lacks_users).nth(1).filter(|_| shards(facts, group).all(is_right))?;
    let source = &shards(facts, group).find(|shard| has_slots(facts, shard))?.spec.name;
    Some(Remedy::run(format!("for all servers on {host}"), format!("users {cluster} --from {source}")))
}

/// How a shard falls short of one other shard.
struct Gap<'a> {
    group: &'a Group,
    has_slots: bool,
    source: &'a GroupName,
    differences: &'a [Difference],
    is_complete: bool,
}

/// All shards of the group's Redis Cluster; none for a plain group.
fn shards<'a>(
    &Facts { state, .. }: &Facts<'a>,
    group: &'a Group,
) -> impl Iterator<Item = &'a Group> + use<'a> {
    group.spec.shard().into_iter().flat_map(move |shard| state.shards_of(&shard.cluster))
}

fn has_slots(facts: &Facts<'_>, group: &Group) -> bool {
    facts.view.claims.get(&group.spec.name).is_none_or(|claim| !claim.status.slots.is_empty())
}

/// One for each current comparison in which the shard takes part.
fn gaps<'a>(facts: &Facts<'a>, group: &'a Group) -> Vec<Gap<'a>> {
    let gap = |shard: &'a Group| {
        let compared = compare::current_comparison(shard, facts.view)?.shards.as_ref()?;
        let (source, differences) = if shard.spec.name == group.spec.name {
            (&compared.other, &compared.lacks)
        } else if compared.other == group.spec.name {
            (&shard.spec.name, &compared.other_lacks)
        } else {
            return None;
        };
        let (has_slots, is_complete) = (has_slots(facts, group), compared.is_complete);
        compared.is_current(facts.now).then_some(Gap { group, has_slots, source, differences, is_complete })
    };
    shards(facts, group).filter_map(gap).collect()
}

impl Gap<'_> {
    fn finding(&self, differences: &[&Difference]) -> Option<Finding> {
        let (name, worst) = (&self.group.spec.name, differences.first()?);
        // Shards may have different sizes on purpose.
        let is_minor = worst.harm() < Harm::Felt
            || matches!(worst, Difference::Setting { setting: Setting::MaxMemory, .. });
        let (kind, effect) = match (is_minor, self.has_slots) {
            (true, _) => (FindingKind::MinorDifference, format!("Keys fare differently at {name}")),
            (false, true) => (
                FindingKind::ShardDiffers,
                format!("Clients can get errors or other answers for the keys of {name}"),
            ),
            (false, false) => (
                FindingKind::ShardDiffers,
                format!(
                    "Move no slots to {name} yet, or clients can get errors or other answers for their keys"
                ),
            ),
        };
        let cause = compare::describe(differences.iter().copied(), name, self.source);
        Some(Finding::new(kind, format!("{effect}: {cause}")))
    }

    /// The remedy for a difference that `primacy users` does not end.
    fn repair(&self, difference: &Difference) -> Option<Remedy> {
        let (name, source) = (&self.group.spec.name, self.source);
        let set = |option: &str| {
            Remedy::run(
                format!("run as root on each of {}", self.hosts()),
                format!("redis-set {name} {option}"),
            )
        };
        match difference {
            Difference::MissingModule(_) | Difference::OlderModule(_) => Some(Remedy::repair(format!(
                "give the servers of {name} on {} the module of {source} and its line `loadmodule`, and restart one after the other",
                self.hosts()
            ))),
            Difference::Setting { setting: Setting::AppendOnly, .. } => Some(set("--appendonly")),
            Difference::Setting { setting: Setting::MaxMemory, wanted, .. } => {
                Some(set(&format!("--maxmemory {wanted}")))
            }
            Difference::Setting { setting, wanted, .. } => Some(Remedy::repair(format!(
                "give the servers of {name} `{} {wanted}`, by CONFIG SET and in redis.conf on {}",
                setting.name(),
                self.hosts()
            ))),
            Difference::MissingUser(_)
            | Difference::ExtraUser(_)
            | Difference::User { .. }
            | Difference::MissingLibrary(_)
            | Difference::OtherLibrary(_)
            | Difference::RefusesReplica(_)
            | Difference::HostMemory { .. }
            | Difference::Clock { .. } => None,
        }
    }

    /// Only the operator knows which shard is right: a user may have been withdrawn from this one on purpose.
    fn copies(&self, differences: &[&Difference]) -> Vec<Remedy> {
        let (name, source) = (&self.group.spec.name, self.source);
        if !self.is_complete {
            return vec![Remedy::repair(format!(
                "repeat the ACL SETUSER or FUNCTION LOAD of {source} at the servers of {name} on {}",
                self.hosts()
            ))];
        }
        let copy = |from: &GroupName, to: &GroupName, flags: &str| {
            Remedy::run(format!("if {from} is right"), format!("users {to} --from {from}{flags}"))
        };
        let lacks_user = differences.iter().any(|one| matches!(one, Difference::MissingUser(_)));
        // No command deletes a library.
        let lacks_library = differences.iter().any(|one| matches!(one, Difference::MissingLibrary(_)));
        let reverse = (self.has_slots && !lacks_library)
            .then(|| copy(name, source, if lacks_user { " --prune" } else { "" }));
        [copy(source, name, "")].into_iter().chain(reverse).collect()
    }

    fn hosts(&self) -> String {
        let hosts: BTreeSet<_> =
            self.group.spec.members.iter().map(|member| member.address.host.as_str()).collect();
        Vec::from_iter(hosts).join(", ")
    }
}
