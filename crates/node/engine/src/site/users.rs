//! While this node leads, it writes the users of Redis servers: after each reading of a group, and on request.
//!
//! [`primacy_core::servers::users`] has the rules. The lock of the group's readings lets one write run at a time.

mod passwords;
mod saved;
mod withdrawn;

pub(super) use passwords::PasswordUpkeep;
pub use saved::users_file;

use super::SiteServices;
use super::comparisons::{count_users, work_on_users};
use crate::credentials::access_for;
use futures::future::{BoxFuture, join_all};
use primacy_core::servers::users::{self, CopyObstacle, GroupMemory, MemberChanges, Sweep};
use primacy_core::view::compare::{Profile, Profiles};
use primacy_core::{Epoch, Execution, Group, MemberName, Primary};
use primacy_redis::{UserWriter, WriteReport};
use primacy_runtime::{blocking, wall};
use primacy_wire::{Refusal, v1};
use std::collections::BTreeSet;
use tracing::{info, warn};

const NO_OWN_USER: &str = "no user is copied, because node.toml gives the nodes no user of their own";

/// What a node keeps between two readings of a group.
#[derive(Default)]
pub(super) struct UserUpkeep {
    memory: GroupMemory,
    /// The epoch and the fence quorum of the last [`Sweep::Everywhere`] that found nothing to repair.
    swept: Option<(Epoch, BTreeSet<MemberName>)>,
    /// The problems of the last round. Each is logged when it begins.
    problems: Vec<String>,
    saved: saved::SavedUsers,
}

type MemberWrite<'a> = (MemberName, BoxFuture<'a, Result<WriteReport, String>>);

impl SiteServices {
    /// Gives all members the applications' users of the member `from` of `source`, also while the group is paused. If
    /// `source` is another shard, the group gets its functions too.
    ///
    /// # Errors
    /// When `from` or the primary cannot take part. Nothing was changed then.
    pub fn copy_users<'a>(
        &'a self,
        group: &'a Group,
        (source, from): (&'a Group, &'a MemberName),
        request: &'a v1::CopyUsersRequest,
    ) -> BoxFuture<'a, Result<v1::CopyUsersResponse, Refusal>> {
        Box::pin(async move {
            let readings = self.comparisons.groups.lock().entry(group.spec.name.clone()).or_default().clone();
            let mut locked = readings.lock().await;
            // Without earlier profiles the functions are read anew too.
            let profiles = self.read_profiles(group, &Profiles::new()).await;
            let of_other_shard = if source.spec.name == group.spec.name {
                None
            } else {
                Some(self.read_profiles(source, &Profiles::new()).await)
            };
            let writer = self.user_writer(group, &profiles);
            let answer = async {
                let of_source = match &of_other_shard {
                    Some(profiles) => promoted(source, profiles)?,
                    None => participant(group, &profiles, from)?,
                };
                let mut answer = copy_from(&writer, group, of_source, request).await?;
                if let Some(primary) = group.open_primary().filter(|_| of_other_shard.is_some()) {
                    let execution = if request.dry_run { Execution::DryRun } else { Execution::Real };
                    let report = writer.copy_libraries(&primary.member, of_source, execution).await;
                    answer.changes.extend(report.changes);
                    answer.problems.extend(report.problems);
                }
                Ok::<_, String>(answer)
            };
            let answer = answer.await;
            if !request.dry_run
                && answer.is_ok()
                && source.primary.as_ref().is_some_and(|primary| primary.member == *from)
            {
                locked.0.forget_former_primaries();
            }
            drop(locked);
            self.compare_now(vec![group.spec.name.clone()]).await;
            if of_other_shard.is_some() {
                self.compare_now(vec![source.spec.name.clone()]).await;
            }
            answer.map_err(|why| Refusal::rule("users", format!("{why}; nothing was changed")))
        })
    }

    /// Returns whether a user has changed.
    pub(super) async fn keep_users(
        &self,
        group: &Group,
        profiles: &Profiles,
        upkeep: &mut UserUpkeep,
    ) -> bool {
        upkeep.memory.observe(group);
        self.save_users(group, profiles, &mut upkeep.saved).await;
        let Some(primary) =
            group.open_primary().filter(|_| self.consensus.has_authority() && group.paused.is_none())
        else {
            return false;
        };
        let (writer, mut report) = (self.user_writer(group, profiles), WriteReport::default());
        if let Some(mut own) = writer.own_users() {
            self.with_password_round(group, profiles, |round| round.choose_password(&mut own));
            let fence = Some((primary.epoch, primary.fence.replicas.clone()));
            let sweep = if upkeep.swept == fence { Sweep::Standbys } else { Sweep::Everywhere };
            let repairs = users::repairs(group, profiles, &own, sweep);
            if repairs.is_empty() && profiles.contains_key(&primary.member) {
                upkeep.swept = fence;
            }
            let writes = repairs
                .into_iter()
                .map(|(member, all)| (member.clone(), writer.repair(member, all)))
                .collect();
            primary_first(&primary.member, writes, &mut report).await;
            if group.spec.copies_users() {
                let changes = self.plan_copies(group, profiles, upkeep.memory, own.control_user).await;
                primary_first(&primary.member, copies(&writer, changes), &mut report).await;
            }
        } else if group.spec.copies_users() {
            report.problems.push(NO_OWN_USER.to_owned());
        }
        for change in &report.changes {
            info!(group = %group.spec.name, change, "a user was written");
        }
        for problem in report.problems.iter().filter(|problem| !upkeep.problems.contains(problem)) {
            warn!(group = %group.spec.name, problem, "users were not written");
        }
        upkeep.problems = report.problems;
        !report.changes.is_empty()
    }

    async fn plan_copies(
        &self,
        group: &Group,
        profiles: &Profiles,
        memory: GroupMemory,
        control_user: String,
    ) -> Vec<MemberChanges> {
        let nodes: Vec<_> =
            self.consensus.membership().nodes.into_iter().map(|(id, node)| (id, node.site)).collect();
        let count = count_users(profiles);
        let (group, profiles, at) = (group.clone(), profiles.clone(), wall());
        let plan =
            move || Some(users::copy(&memory.circumstances(&group, &nodes, &control_user, at)?, &profiles));
        work_on_users(count, plan).await.flatten().unwrap_or_default()
    }

    /// A writer that may act while this node holds the quorum lease, and the group is as it was before the reading.
    fn user_writer<'a>(&'a self, group: &'a Group, profiles: &'a Profiles) -> UserWriter<'a> {
        let epoch = |group: &Group| group.open_primary().map(|primary| primary.epoch);
        let is_same = move |now: &Group| {
            epoch(now) == epoch(group) && now.paused == group.paused && now.spec == group.spec
        };
        UserWriter {
            links: &self.links,
            access: access_for(&self.latest().redis, &group.spec.name),
            spec: &group.spec,
            profiles,
            is_permitted: Box::new(move || {
                self.consensus.has_authority()
                    && self.consensus.read(|state| state.groups.get(&group.spec.name).is_some_and(is_same))
            }),
        }
    }
}

/// The profile of a member that can take part in a copy, or else why it cannot.
fn participant<'a>(
    group: &Group,
    profiles: &'a Profiles,
    member: &MemberName,
) -> Result<&'a Profile, String> {
    let name = &group.spec.name;
    users::participant(profiles, member).map_err(|obstacle| match obstacle {
        CopyObstacle::Silent => format!("{member} {obstacle}"),
        CopyObstacle::Unlisted => format!("{member} {obstacle}: `primacy status {name}` has the remedy"),
        CopyObstacle::ForeignLogin => format!("{member} {obstacle}: run `primacy adopt {name}`"),
    })
}

/// The profile of the primary of another shard. A process that has restarted has only the users of its files.
fn promoted<'a>(shard: &Group, profiles: &'a Profiles) -> Result<&'a Profile, String> {
    let (name, primary) = (&shard.spec.name, serving_primary(shard)?);
    let profile = participant(shard, profiles, &primary.member).map_err(|why| format!("in {name}, {why}"))?;
    (profile.run_id == primary.lineage.run_id)
        .then_some(profile)
        .ok_or_else(|| format!("the primary of {name} has restarted"))
}

fn serving_primary(group: &Group) -> Result<&Primary, String> {
    group.open_primary().ok_or_else(|| format!("{} has no primary that serves", group.spec.name))
}

async fn copy_from(
    writer: &UserWriter<'_>,
    group: &Group,
    source: &Profile,
    request: &v1::CopyUsersRequest,
) -> Result<v1::CopyUsersResponse, String> {
    let own = writer.own_users().ok_or(NO_OWN_USER)?;
    let primary = &serving_primary(group)?.member;
    let profile = |member: &MemberName| participant(group, writer.profiles, member);
    profile(primary)?;
    let (mut report, mut kept, mut all) = (WriteReport::default(), BTreeSet::new(), Vec::new());
    for member in group.spec.members.iter().map(|member| &member.name) {
        match profile(member) {
            Ok(target) => {
                let (source, target, control_user) =
                    (source.clone(), target.clone(), own.control_user.clone());
                let changes = blocking(move || users::copy_from(&source, &target, &control_user)).await;
                let mut changes = changes.map_err(|cancelled| cancelled.to_string())?;
                kept.extend(
                    changes
                        .extract_if(.., |change| change.user.is_none() && !request.prune)
                        .map(|change| change.name),
                );
                all.extend((!changes.is_empty()).then(|| MemberChanges {
                    member: member.clone(),
                    changes,
                    ledger: None,
                }));
            }
            Err(problem) => report.problems.push(problem),
        }
    }
    all.sort_by_key(|changes| changes.member != *primary);
    if request.dry_run {
        for MemberChanges { member, changes, .. } in &all {
            report.changes.extend(changes.iter().map(|change| writer.describe(member, change)));
        }
    } else {
        primary_first(primary, copies(writer, all), &mut report).await;
    }
    Ok(v1::CopyUsersResponse {
        changes: report.changes,
        problems: report.problems,
        kept: kept.into_iter().collect(),
    })
}

fn copies<'a>(writer: &'a UserWriter<'_>, all: Vec<MemberChanges>) -> Vec<MemberWrite<'a>> {
    all.into_iter().map(|changes| (changes.member.clone(), writer.copy(changes))).collect()
}

/// The standbys are written at the same time, and not at all if the primary fails.
async fn primary_first(primary: &MemberName, writes: Vec<MemberWrite<'_>>, report: &mut WriteReport) {
    let (mut results, mut standbys) = (Vec::new(), Vec::new());
    for (member, write) in writes {
        if member == *primary {
            results.push(write.await);
        } else {
            standbys.push(write);
        }
    }
    if results.iter().all(Result::is_ok) {
        results.extend(join_all(standbys).await);
    }
    for result in results {
        let WriteReport { changes, problems } =
            result.unwrap_or_else(|problem| WriteReport { changes: vec![], problems: vec![problem] });
        report.changes.extend(changes);
        report.problems.extend(problems);
    }
}
