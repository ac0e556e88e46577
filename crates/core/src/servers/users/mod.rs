//! Which users the leader writes to the Redis servers of a group.
//!
//! The problem: Redis does not replicate users, and a server that restarts has those of its files again. So the
//! primary is not always right. It may lack a user that was created at run time, or have a withdrawn password. The
//! idea: each change on a primary gives that user a new version, and the newest version goes to every member. Each
//! server keeps its versions in a [`Ledger`] that ends with its process. Where no version is known to be right, the
//! members stay as they are, and [`crate::view::compare`] reports the difference (ADR 0095).
//!
//! [`copy`] is that rule, and [`copy_from`] the operator's decision. [`repairs`] is about Primacy's own users, and
//! [`PasswordRound`] about the passwords in the files of the nodes.

mod decide;
mod declaration;
mod ledger;
mod own;
mod passwords;
mod round;
#[cfg(test)]
mod tests;

pub use declaration::{Declaration, DeclaredUser};
pub use ledger::Ledger;
pub use own::{OwnPassword, OwnUsers, Repair, Sweep, UPKEEP_RIGHTS, repairs};
pub use passwords::PasswordRound;
pub use round::copy;

use crate::view::compare::{Extent, Profile, Profiles, User, is_of_applications, user_differences};
use crate::{CollectOrdered, Epoch, Group, MemberName, NodeId, SiteName, WallTime};
use ledger::{Digest, Version};
use std::collections::BTreeMap;
use std::time::Duration;

/// A primary that is first read later than this after its promotion may have been changed meanwhile.
const READ_WITHIN: Duration = Duration::from_secs(30);

/// What one member gets.
#[derive(Clone, Debug)]
pub struct MemberChanges {
    /// The member.
    pub member: MemberName,
    /// The changes to the users of the member.
    pub changes: Vec<UserChange>,
    /// To be written after the users, with what [`Ledger::record`] adds.
    pub ledger: Option<Ledger>,
}

/// One user is created, replaced or deleted.
#[derive(Clone, Debug)]
pub struct UserChange {
    /// The name.
    pub name: String,
    /// What the user becomes; none if it is deleted.
    pub user: Option<User>,
    version: Version,
}

/// What a node has seen of a group, and the state no longer shows.
#[derive(Clone, Copy, Debug, Default)]
pub struct GroupMemory {
    /// The last epoch in which the group did not copy users.
    without_copies: Option<Epoch>,
    /// The last epoch in which it was paused.
    paused: Option<Epoch>,
}

/// What [`copy`] must know of a group.
pub struct Circumstances<'a> {
    primary: &'a MemberName,
    run_id: &'a str,
    epoch: Epoch,
    /// Each with the digest of the nodes at its site.
    members: BTreeMap<&'a MemberName, Digest>,
    control_user: &'a str,
    takeover: Takeover,
    origin: Origin,
}

/// How the primary came by its role. It matters until the ledgers have its epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Takeover {
    /// The primary took over by a switchover, a moment ago.
    Planned,
    /// The primary took over by a failover, a moment ago.
    Sudden,
    /// While no leader kept the users.
    Unwatched,
}

/// Why no server has a ledger, if none has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// The group has begun on empty servers.
    NewServers,
    /// The copying begins on servers that were in use.
    ServersInUse,
    /// All servers have restarted, as far as this node knows.
    Restart,
}

impl GroupMemory {
    /// To be called with each reading, also on a follower.
    pub fn observe(&mut self, group: &Group) {
        let epoch = group.primary.as_ref().map(|primary| primary.epoch);
        if !group.spec.copies_users() {
            self.without_copies = epoch;
        }
        if group.paused.is_some() {
            self.paused = epoch;
        }
    }

    /// None while no users are copied in this group.
    pub fn circumstances<'a>(
        &self,
        group: &'a Group,
        nodes: &[(NodeId, SiteName)],
        control_user: &'a str,
        wall: WallTime,
    ) -> Option<Circumstances<'a>> {
        let primary = group.open_primary().filter(|_| group.spec.copies_users() && group.paused.is_none())?;
        let (epoch, promotion) = (primary.epoch, group.promotion());
        let takeover = if self.paused == Some(epoch) || wall.since(primary.since) > READ_WITHIN {
            Takeover::Unwatched
        } else if promotion.is_some_and(|t| t.planned) {
            Takeover::Planned
        } else {
            Takeover::Sudden
        };
        let is_first = promotion.is_some_and(|t| t.from.is_none())
            && group.history.iter().all(|t| t.epoch >= epoch || t.opened_at.is_none());
        let origin =
            if self.without_copies == Some(epoch) || is_first && primary.lineage.start.offset_bytes > 0 {
                Origin::ServersInUse
            } else if is_first {
                Origin::NewServers
            } else {
                Origin::Restart
            };
        let nodes_at = |site: &SiteName| {
            let ids: Vec<_> =
                nodes.iter().filter(|(_, at)| at == site).map(|(id, _)| id.to_string()).collect();
            Digest::of(&[&ids.join(" ")])
        };
        let members =
            group.spec.members.iter().map(|member| (&member.name, nodes_at(&member.site))).collect_ordered();
        Some(Circumstances {
            primary: &primary.member,
            run_id: &primary.lineage.run_id,
            epoch,
            members,
            control_user,
            takeover,
            origin,
        })
    }
}

/// Why the users of a member can be neither copied nor replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CopyObstacle {
    /// The users of the member could not be read.
    #[error("does not answer")]
    Silent,
    /// The member's list of users is incomplete.
    #[error("does not show the nodes all its users")]
    Unlisted,
    /// A change of that user could end its replication.
    #[error("replicates as a user that is not Primacy's")]
    ForeignLogin,
}

/// Whether the leader has kept the users of this process.
pub fn has_ledger(profile: &Profile) -> bool {
    Ledger::of(profile).is_some()
}

/// The profile of a member that takes part in copies.
pub fn participant<'a>(profiles: &'a Profiles, member: &MemberName) -> Result<&'a Profile, CopyObstacle> {
    let profile = profiles.get(member).ok_or(CopyObstacle::Silent)?;
    if profile.users.extent != Extent::All {
        return Err(CopyObstacle::Unlisted);
    }
    own::login(member, profile).map(|_| &**profile).ok_or(CopyObstacle::ForeignLogin)
}

/// The changes that give `target` the applications' users of `source`, deletions included.
pub fn copy_from(source: &Profile, target: &Profile, control_user: &str) -> Vec<UserChange> {
    let (wanted, found) = (&source.users.by_name, &target.users.by_name);
    let names = wanted.keys().chain(found.keys().filter(|name| !wanted.contains_key(*name)));
    names
        .filter(|name| is_of_applications(name, Some(control_user)) && !is_equal(name, source, target))
        .map(|name| UserChange {
            name: name.clone(),
            user: wanted.get(name).map(|user| fitted(name, user, source, target)),
            version: Version::default(),
        })
        .collect()
}

/// The user as `target` gets it. Another version keeps its own rules for the same rights: Redis 7.0 prints rules that
/// it has derived, and those mean something else for commands that it does not have.
fn fitted(name: &str, user: &User, source: &Profile, target: &Profile) -> User {
    let present = target.users.by_name.get(name).filter(|_| source.commands != target.commands);
    let kept = present.map(|present| User { rules: present.rules.clone(), ..user.clone() });
    kept.filter(|kept| is_same(name, user, source, kept, target)).unwrap_or_else(|| user.clone())
}

/// Whether two servers are known to agree on a user.
fn is_equal(name: &str, one: &Profile, other: &Profile) -> bool {
    match (one.users.by_name.get(name), other.users.by_name.get(name)) {
        (Some(a), Some(b)) => is_same(name, a, one, b, other),
        (a, b) => a == b,
    }
}

fn is_same(name: &str, one: &User, of_one: &Profile, other: &User, of_other: &Profile) -> bool {
    let has_commands = of_one.commands.is_some() && of_other.commands.is_some();
    one == other || has_commands && user_differences(name, one, of_one, other, of_other).is_empty()
}
