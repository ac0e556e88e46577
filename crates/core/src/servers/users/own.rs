//! Repairs Primacy's own users.
//!
//! The fence switches the user of a member off, so no repair switches a user on: the leader admits members by other
//! actions. A repair adds only passwords that go with one that the primary accepts from the nodes, and withdraws none
//! before all nodes agree. So a leader with an outdated node.toml brings no password back, and locks no other node out.

use super::Declaration;
use crate::view::compare::{PasswordHash, Profile, Profiles, User};
use crate::{Group, LEDGER_USER, MemberName, NodeId, Primary, REPLICATION_USER_PREFIX};
use std::collections::{BTreeMap, BTreeSet};

/// The rights with which the control user compares and copies users. The lines of earlier versions lack some.
pub const UPKEEP_RIGHTS: [(&str, &[&str]); 4] = [
    ("acl|list", ADMIN),
    ("acl|users", ADMIN),
    ("acl|deluser", ADMIN),
    ("command", &["@connection", "@slow"]),
];
const ADMIN: &[&str] = &["@admin", "@dangerous", "@slow"];

/// Primacy's users by the node.toml of this node.
#[derive(Clone, Debug)]
pub struct OwnUsers {
    /// The user of the nodes.
    pub control_user: String,
    /// The preferred one first.
    pub passwords: Vec<OwnPassword>,
    /// The preferred password, if all nodes are known to name it.
    pub agreed: Option<PasswordHash>,
}

impl OwnUsers {
    /// The passwords that no server accepts from the nodes, and that no member replicates with.
    pub fn unused(&self, profiles: &Profiles) -> Vec<PasswordHash> {
        let is_used = |password: &OwnPassword| {
            profiles.iter().any(|(member, profile)| {
                profile.users.by_name.get(&self.control_user).is_none_or(|user| accepts(user, &password.hash))
                    || login(member, profile) == password.derived.get(member)
            })
        };
        self.passwords
            .iter()
            .filter(|password| !is_used(password))
            .map(|password| password.hash.clone())
            .collect()
    }
}

/// A password of the nodes.
#[derive(Clone, Debug)]
pub struct OwnPassword {
    /// The hash of the password.
    pub hash: PasswordHash,
    /// The hashes of the members' passwords that are derived from it.
    pub derived: BTreeMap<MemberName, PasswordHash>,
}

/// One repair on one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Repair {
    /// The control user gets [`UPKEEP_RIGHTS`].
    GrantRights,
    /// The named user gets this password too.
    AddPassword(String, PasswordHash),
    /// The named user loses this password.
    WithdrawPassword(String, PasswordHash),
    /// A user of node.toml is created or replaced.
    DefineUser {
        /// The name.
        name: String,
        /// The hashes of the user's passwords.
        hashes: BTreeSet<PasswordHash>,
        /// The rights of the user.
        rules: Vec<String>,
    },
    /// A node declares its passwords, but only if the repairs before this one have succeeded.
    Declare(NodeId, Declaration),
    /// The user of that member gets its rights, and this password too. A new user is off.
    SetUpReplicationUser(MemberName, PasswordHash),
    /// The server replicates with the password that is derived from this one of the nodes.
    SetLogin(PasswordHash),
    /// The user of a server that is no member is switched off, and loses its connection.
    SwitchOff(MemberName),
    /// The named user is deleted.
    DeleteUser(String),
}

/// Where the users of servers that are no members are switched off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sweep {
    /// On every member, once for each primary and fence quorum.
    Everywhere,
    /// Only on standbys, because a server that is being adopted replicates from the primary before it is a member.
    Standbys,
}

/// The repairs of each member that needs any, those of the primary first.
pub fn repairs(
    group: &Group,
    profiles: &Profiles,
    own: &OwnUsers,
    sweep: Sweep,
) -> Vec<(MemberName, Vec<Repair>)> {
    let Some(rule) = RepairRule::of(group, profiles, own, sweep) else { return vec![] };
    let mut all: Vec<_> =
        profiles.iter().map(|(member, profile)| (member.clone(), rule.on(member, profile))).collect();
    all.retain(|(_, repairs)| !repairs.is_empty());
    all.sort_by_key(|(member, _)| *member != rule.primary.member);
    all
}

/// The password with which a member replicates, if it does so as its own user.
pub(super) fn login<'a>(member: &MemberName, profile: &'a Profile) -> Option<&'a PasswordHash> {
    let login = profile.replicates_as.as_ref()?;
    (login.user.strip_prefix(REPLICATION_USER_PREFIX)? == member.as_str()).then_some(&login.hash)
}

struct RepairRule<'a> {
    group: &'a Group,
    primary: &'a Primary,
    of_primary: &'a Profile,
    profiles: &'a Profiles,
    control_user: &'a str,
    password: &'a OwnPassword,
    is_agreed: bool,
    sweep: Sweep,
}

impl<'a> RepairRule<'a> {
    fn of(
        group: &'a Group,
        profiles: &'a Profiles,
        own: &'a OwnUsers,
        sweep: Sweep,
    ) -> Option<RepairRule<'a>> {
        let primary = group.open_primary().filter(|_| group.paused.is_none())?;
        let of_primary =
            profiles.get(&primary.member).filter(|profile| profile.run_id == primary.lineage.run_id)?;
        login(&primary.member, of_primary)?;
        let control = of_primary.users.by_name.get(&own.control_user)?;
        let password = own.passwords.iter().find(|password| control.hashes.contains(&password.hash))?;
        Some(RepairRule {
            group,
            primary,
            of_primary,
            profiles,
            control_user: &own.control_user,
            password,
            is_agreed: own.agreed.as_ref() == Some(&password.hash),
            sweep,
        })
    }

    fn on(&self, member: &MemberName, profile: &Profile) -> Vec<Repair> {
        let users = &profile.users.by_name;
        let control = users.get(self.control_user).filter(|user| user.may_run("acl|setuser", ADMIN));
        let Some((control, present)) = control.zip(login(member, profile)) else { return vec![] };
        let mut all = Vec::new();
        if !UPKEEP_RIGHTS.iter().all(|(command, categories)| control.may_run(command, categories)) {
            all.push(Repair::GrantRights);
        }
        if !accepts(control, &self.password.hash) {
            all.push(Repair::AddPassword(self.control_user.to_owned(), self.password.hash.clone()));
        }
        for other in self.group.spec.members.iter().map(|other| &other.name) {
            let Some(hash) = self.password_of(other) else { continue };
            if !user_of(other, profile).is_some_and(|user| accepts(user, hash) && may_replicate(user)) {
                all.push(Repair::SetUpReplicationUser(other.clone(), hash.clone()));
            }
            all.extend(self.renewals(other, hash, profile));
        }
        if self.password_of(member).is_some_and(|hash| hash != present)
            || self.may_change_login(member, present)
        {
            all.push(Repair::SetLogin(self.password.hash.clone()));
        }
        if self.sweep == Sweep::Everywhere || *member != self.primary.member {
            let on = users.iter().filter(|(_, user)| user.on);
            let named = on.filter_map(|(name, _)| {
                name.strip_prefix(REPLICATION_USER_PREFIX)?.parse::<MemberName>().ok()
            });
            let is_gone = |name: &MemberName| {
                self.group.spec.member(name).is_none() && !self.primary.fence.replicas.contains(name)
            };
            all.extend(named.filter(is_gone).map(Repair::SwitchOff));
        }
        // Without copies the ledger would become outdated.
        if users.contains_key(LEDGER_USER) && !self.group.spec.copies_users() {
            all.push(Repair::DeleteUser(LEDGER_USER.to_owned()));
        }
        all
    }

    /// Leaves the user of a member the agreed password, and the one that the member uses until it has that.
    fn renewals(&self, member: &MemberName, in_use: &PasswordHash, profile: &Profile) -> Vec<Repair> {
        let Some((agreed, user)) = self.agreed(member).zip(user_of(member, profile)) else { return vec![] };
        let name = format!("{REPLICATION_USER_PREFIX}{member}");
        let added = (agreed != in_use && !accepts(user, agreed))
            .then(|| Repair::AddPassword(name.clone(), agreed.clone()));
        let others = user.hashes.iter().filter(|hash| ![agreed, in_use].contains(hash));
        added
            .into_iter()
            .chain(others.map(|hash| Repair::WithdrawPassword(name.clone(), hash.clone())))
            .collect()
    }

    fn may_change_login(&self, member: &MemberName, present: &PasswordHash) -> bool {
        let agreed =
            self.agreed(member).filter(|agreed| *agreed != present && self.password_of(member).is_some());
        agreed.is_some_and(|agreed| {
            self.profiles
                .values()
                .all(|profile| user_of(member, profile).is_some_and(|user| accepts(user, agreed)))
        })
    }

    fn agreed(&self, member: &MemberName) -> Option<&'a PasswordHash> {
        self.password.derived.get(member).filter(|_| self.is_agreed)
    }

    /// The password with which a member is to replicate: its present one if the primary accepts that. None while a
    /// repair could let it count for the fence before the fence quorum has it.
    fn password_of(&self, member: &MemberName) -> Option<&'a PasswordHash> {
        let user = user_of(member, self.of_primary);
        let is_outside = *member != self.primary.member && !self.primary.fence.replicas.contains(member);
        if is_outside && user.is_some_and(|user| user.on) {
            return None;
        }
        let present = self.profiles.get(member).and_then(|profile| login(member, profile));
        present
            .filter(|hash| user.is_some_and(|user| accepts(user, hash)))
            .or(self.password.derived.get(member))
    }
}

fn user_of<'a>(member: &MemberName, profile: &'a Profile) -> Option<&'a User> {
    profile.users.by_name.get(&format!("{REPLICATION_USER_PREFIX}{member}"))
}

fn accepts(user: &User, hash: &PasswordHash) -> bool {
    user.nopass || user.hashes.contains(hash)
}

fn may_replicate(user: &User) -> bool {
    user.may_run("psync", ADMIN) && user.may_run("replconf", ADMIN)
}
