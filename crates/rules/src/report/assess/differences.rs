//! Standbys that differ from their primary, and users whom a change of the primary has locked out.

use super::shard_differences::copy_to_host;
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::Facts;
use primacy_core::view::compare::{self, Comparison, Difference, Harm, LockedOut, Setting};
use primacy_core::{Group, GroupName, MemberName};

pub(super) fn findings(facts: &Facts<'_>, group: &Group) -> Vec<Finding> {
    let Some(comparison) = compare::current_comparison(group, facts.view) else { return vec![] };
    let name = &group.spec.name;
    let answers = |member: &MemberName| facts.view.answer(name, member, facts.now).is_some();
    let mut all = Vec::new();
    for member in comparison.standbys.keys() {
        let (host, for_host) = (member_host(group, member), &|| copy_to_host(facts, group, member));
        let standby = Standby { group: name, comparison, member, host, answers: &answers, for_host };
        all.extend(standby.findings(compare::at_least(Harm::Admits, group, facts.view, member)));
    }
    all.extend(
        comparison.locked_out.iter().map(|users| locked_out(group, &comparison.primary, users, &answers)),
    );
    for member in comparison.unlisted.iter().filter(|member| answers(member)) {
        if comparison.names_only.contains(member) {
            let detail = format!(
                "Users may differ unnoticed: a list of all users would block {member}, so only their names are compared, and none is copied"
            );
            let remedy = Remedy::repair(format!(
                "upgrade {member} to Redis 7.2 or later on {}",
                member_host(group, member)
            ));
            all.push(Finding::new(FindingKind::MinorDifference, detail).about(member).remedy(remedy));
            continue;
        }
        let detail = format!(
            "Primacy cannot read all users and rights of {member}, so it is unknown whether they differ"
        );
        all.push(Finding::new(FindingKind::Unproven, detail).about(member).remedy(apply_lines(name)));
    }
    all
}

type Answers<'a> = &'a dyn Fn(&MemberName) -> bool;

/// The host of a member, as a remedy names it.
pub(super) fn member_host<'a>(group: &'a Group, member: &'a MemberName) -> &'a str {
    group.spec.member(member).map_or(member.as_str(), |spec| spec.address.host.as_str())
}

fn locked_out(group: &Group, primary: &MemberName, users: &LockedOut, answers: Answers<'_>) -> Finding {
    let (host, group) = (member_host(group, primary), &group.spec.name);
    let detail = format!(
        "A user is locked out since the primary has changed: {}",
        compare::describe(&users.differences, primary, &users.former)
    );
    let remedies = match users.admitted_by.iter().find(|member| answers(member)) {
        Some(source) => [copy_users(group, source, ""), copy_users(group, primary, " --prune")],
        None => [
            Remedy::repair(format!("run ACL SETUSER for that user on {primary} at {host}")),
            copy_users(group, primary, ""),
        ],
    };
    Finding::new(FindingKind::UserLockedOut, detail).about(primary).remedies(remedies)
}

fn apply_lines(group: &GroupName) -> Remedy {
    Remedy::run("on the host of a node", format!("redis-conf --group {group} --apply"))
}

fn copy_users(group: &GroupName, source: &MemberName, flags: &str) -> Remedy {
    Remedy::run(
        format!("if the users of {source} are right"),
        format!("users {group} --from {source}{flags}"),
    )
}

struct Standby<'a> {
    group: &'a GroupName,
    comparison: &'a Comparison,
    member: &'a MemberName,
    host: &'a str,
    answers: Answers<'a>,
    /// The remedy for the standbys of all shards on that host.
    for_host: &'a dyn Fn() -> Option<Remedy>,
}

impl Standby<'_> {
    /// Differences that one remedy ends are one finding.
    fn findings(&self, differences: &[Difference]) -> Vec<Finding> {
        let (member, host, primary) = (self.member, self.host, &self.comparison.primary);
        let (mut users, mut replicas, mut all) = (Vec::new(), Vec::new(), Vec::new());
        for difference in differences {
            let mut repair =
                |work: String| all.extend(self.finding(&[difference], || vec![Remedy::repair(work)]));
            match difference {
                Difference::MissingUser(_) | Difference::ExtraUser(_) | Difference::User { .. } => {
                    users.push(difference);
                }
                Difference::RefusesReplica(_) => replicas.push(difference),
                Difference::MissingModule(_) | Difference::OlderModule(_) => {
                    repair(format!(
                        "give {member} the module of {primary} and its line `loadmodule` on {host}, and restart it"
                    ));
                }
                // After that line and a restart it would ignore its snapshot.
                Difference::Setting { setting: Setting::AppendOnly, .. } => {
                    let purpose = format!("run as root on the host of {member}");
                    let command = format!("redis-set {} --appendonly", self.group);
                    all.extend(self.finding(&[difference], || vec![Remedy::run(&purpose, &command)]));
                }
                Difference::Setting { setting, wanted, .. } => {
                    // Redis lowers the setting to what its limit of open files allows.
                    let files = if *setting == Setting::MaxClients {
                        " with a higher limit of open files than that"
                    } else {
                        ""
                    };
                    repair(format!(
                        "append `{} {wanted}` to the redis.conf of {member} on {host}, and restart it{files}",
                        setting.name()
                    ));
                }
                // Replication copies functions.
                Difference::MissingLibrary(_) | Difference::OtherLibrary(_) => {}
                Difference::HostMemory { .. } => repair(format!("give the host {host} more memory")),
                Difference::Clock { .. } => {
                    repair(format!("synchronise the clocks of {host} and of the host of {primary}"));
                }
            }
        }
        all.extend(self.finding(&users, || self.remedies_for_users(&users)));
        all.extend(self.finding(&replicas, || vec![apply_lines(self.group)]));
        all
    }

    fn finding(
        &self,
        differences: &[&Difference],
        remedies: impl FnOnce() -> Vec<Remedy>,
    ) -> Option<Finding> {
        let (kind, effect) = match differences.first()?.harm() {
            Harm::LocksOut => (FindingKind::WouldLockOut, "could lock out a user"),
            Harm::Felt => (FindingKind::StandbyDiffers, "could affect clients"),
            Harm::Weakens | Harm::Admits => (FindingKind::MinorDifference, "would bring a minor change"),
        };
        let cause = compare::describe(differences.iter().copied(), self.member, &self.comparison.primary);
        let detail = format!("A failover to {} {effect}: {cause}", self.member);
        Some(Finding::new(kind, detail).about(self.member).remedies(remedies()))
    }

    /// Only the operator knows which member is right. The first remedy locks no user out, where one does so.
    fn remedies_for_users(&self, differences: &[&Difference]) -> Vec<Remedy> {
        let primary = &self.comparison.primary;
        if !(self.answers)(primary) || !self.comparison.names_only.is_empty() {
            return vec![Remedy::repair(format!(
                "run ACL SETUSER for that user on {} at {}",
                self.member, self.host
            ))];
        }
        let has_extra = differences.iter().any(|found| matches!(found, Difference::ExtraUser(_)));
        let lacks = differences.iter().any(|found| found.harm() > Harm::Admits);
        // Copying comes before deleting: the finding that remains then offers `--prune`.
        let prunes = has_extra && !lacks;
        let from_primary = copy_users(self.group, primary, if prunes { " --prune" } else { "" });
        let from_standby = copy_users(self.group, self.member, "");
        if prunes || self.comparison.locked_out.iter().any(|users| users.admitted_by.contains(self.member)) {
            vec![from_standby, from_primary]
        } else if differences.iter().all(|found| matches!(found, Difference::User { .. })) {
            vec![from_primary, from_standby]
        } else {
            (self.for_host)().into_iter().chain([from_primary]).collect()
        }
    }
}
