//! The last profile of each member of one group, and the comparison that follows from them.

use super::{Difference, Extent, Harm, Profile, Profiles, ShardComparison, settings, users};
use crate::{CollectOrdered, Group, MemberName, Moment};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// For how long the users are named that a change of the primary has locked out. They may no longer be needed.
const LOCKED_OUT_SHOWN: Duration = Duration::from_hours(1);
const SHORT_STAY: Duration = Duration::from_mins(5);

/// The standbys of a group, compared with its primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison {
    /// The member that they were compared with.
    pub primary: MemberName,
    /// The comparison of each standby that was read.
    pub standbys: BTreeMap<MemberName, StandbyComparison>,
    /// The members that do not show all their users and commands.
    pub unlisted: Vec<MemberName>,
    /// The unlisted members that have too many users for their version.
    pub names_only: Vec<MemberName>,
    /// The users that a former primary admitted, and this one does not.
    pub locked_out: Vec<LockedOut>,
    /// In a Redis Cluster: the primary, compared with that of another shard.
    pub shards: Option<ShardComparison>,
}

/// One standby, compared with its primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandbyComparison {
    /// The process that was read.
    pub run_id: String,
    /// When both were last read together.
    pub at: Option<Moment>,
    /// The worst comes first.
    pub differences: Vec<Difference>,
}

/// What a change of the primary has done to users. All members that still run may be equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockedOut {
    /// The former primary.
    pub former: MemberName,
    /// How the present primary differs from it.
    pub differences: Vec<Difference>,
    /// The members that still admit these users.
    pub admitted_by: Vec<MemberName>,
}

/// What one node remembers of a group.
#[derive(Clone, Debug, Default)]
pub struct Readings {
    last: Profiles,
    /// When each member was last read together with a primary.
    compared_at: BTreeMap<MemberName, Moment>,
    /// The last profile of a promoted process. It outlasts that process, because a failover needs it.
    primary: Option<(MemberName, Arc<Profile>)>,
    formers: Vec<FormerPrimary>,
    /// The primary that the present one has replaced, what the present one admitted beyond it then, and that moment.
    surplus: Option<(MemberName, Vec<Difference>, Moment)>,
}

#[derive(Clone, Debug)]
struct FormerPrimary {
    member: MemberName,
    profile: Arc<Profile>,
    /// The lockouts from the change of primary that still exist. A later lockout is taken as intended by the operator.
    lockouts: Vec<Difference>,
    until: Moment,
}

impl Readings {
    /// The last profile of each member.
    pub fn last(&self) -> &Profiles {
        &self.last
    }

    /// An operator has decided which users are right, so those of former primaries no longer count.
    pub fn forget_former_primaries(&mut self) {
        self.formers.clear();
    }

    /// Takes in the profiles of the members that have answered. None while the present primary was never read.
    pub fn take_in(
        &mut self,
        group: &Group,
        fresh: Profiles,
        control_user: Option<&str>,
        now: Moment,
    ) -> Option<Comparison> {
        if group.primary.as_ref().is_some_and(|primary| {
            fresh.get(&primary.member).is_some_and(|read| read.run_id == primary.lineage.run_id)
        }) {
            self.compared_at.extend(fresh.keys().map(|member| (member.clone(), now)));
        }
        self.compared_at.retain(|member, _| group.spec.member(member).is_some());
        self.last.extend(fresh);
        self.last.retain(|member, _| group.spec.member(member).is_some());
        let committed = group.primary.as_ref()?;
        if let Some(profile) =
            self.last.get(&committed.member).filter(|read| read.run_id == committed.lineage.run_id).cloned()
        {
            self.note_primary(&committed.member, &profile, control_user, now);
        }
        let (name, primary) = self.primary.as_ref().filter(|(name, _)| *name == committed.member)?;
        let standbys = self.last.iter().filter(|(member, _)| *member != name);
        let unlisted =
            self.last.iter().filter(|(_, read)| read.users.extent != Extent::All || read.commands.is_none());
        Some(Comparison {
            primary: name.clone(),
            standbys: standbys
                .map(|(member, standby)| {
                    (member.clone(), self.compare(primary, member, standby, control_user))
                })
                .collect_ordered(),
            unlisted: unlisted.map(|(member, _)| member.clone()).collect(),
            names_only: self
                .last
                .iter()
                .filter(|(_, read)| !read.names_only.is_empty())
                .map(|(member, _)| member.clone())
                .collect(),
            locked_out: self.formers.iter().map(|former| self.locked_out(former, control_user)).collect(),
            shards: None,
        })
    }

    fn note_primary(
        &mut self,
        name: &MemberName,
        present: &Arc<Profile>,
        control_user: Option<&str>,
        now: Moment,
    ) {
        let latest = |member: &MemberName, earlier: &Arc<Profile>| {
            self.last.get(member).filter(|read| read.run_id == earlier.run_id).unwrap_or(earlier).clone()
        };
        let before = self.primary.replace((name.clone(), present.clone()));
        if let Some((member, profile)) = before.filter(|(_, before)| before.run_id != present.run_id) {
            // A follower may not have read a user that was created a moment before the switchover.
            let profile = latest(&member, &profile);
            let mut surplus = lockouts(present, &profile, control_user);
            surplus.retain(|user| !self.formers.iter().any(|former| former.lockouts.contains(user)));
            let mut lockouts = lockouts(&profile, present, control_user);
            // After a short stay, such as a drill, no application needs a user that only the standby has had.
            if let Some((home, unused, since)) = self.surplus.replace((member.clone(), surplus, now))
                && home == *name
                && now.since(since) < SHORT_STAY
            {
                lockouts.retain(|lockout| !unused.contains(lockout));
            }
            self.formers.push(FormerPrimary {
                member,
                profile,
                lockouts,
                until: now.after(LOCKED_OUT_SHOWN),
            });
        }
        self.formers.retain_mut(|former| {
            // What that process itself no longer admits was withdrawn on purpose.
            former.profile = latest(&former.member, &former.profile);
            let still = lockouts(&former.profile, present, control_user);
            former.lockouts.retain(|lockout| still.contains(lockout));
            !former.lockouts.is_empty() && now < former.until
        });
    }

    fn compare(
        &self,
        primary: &Profile,
        name: &MemberName,
        standby: &Profile,
        control_user: Option<&str>,
    ) -> StandbyComparison {
        let mut differences = Vec::new();
        for (member, other) in self.last.iter().filter(|(member, _)| *member != name) {
            if other
                .replicates_as
                .as_ref()
                .is_some_and(|login| users::refuses_replica(primary, standby, login))
            {
                differences.push(Difference::RefusesReplica(member.clone()));
            }
        }
        differences.extend(users::application_differences(primary, standby, control_user));
        differences.extend(settings::differences(primary, standby));
        differences.sort_by_key(|difference| Reverse(difference.harm()));
        StandbyComparison {
            run_id: standby.run_id.clone(),
            at: self.compared_at.get(name).copied(),
            differences,
        }
    }

    fn locked_out(&self, former: &FormerPrimary, control_user: Option<&str>) -> LockedOut {
        let admitting = self.last.iter().filter(|(_, read)| {
            read.users.extent == Extent::All && lockouts(&former.profile, read, control_user).is_empty()
        });
        LockedOut {
            former: former.member.clone(),
            differences: former.lockouts.clone(),
            admitted_by: admitting.map(|(member, _)| member.clone()).collect(),
        }
    }
}

fn lockouts(wanted: &Profile, found: &Profile, control_user: Option<&str>) -> Vec<Difference> {
    let mut all = users::application_differences(wanted, found, control_user);
    all.retain(|difference| difference.harm() == Harm::LocksOut);
    all
}
