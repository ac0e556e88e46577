//! Gives the servers the passwords that the files of the nodes name.
//!
//! The problem: the nodes get a new password one after the other, minutes or days apart, and no hash may enter the log.
//! The idea: each node declares on each server which passwords its files name, and which they have named before. Any
//! node adds a password, because it may be the only one that can log in. Only the leader withdraws one, when no node
//! names it any more. A password that no file has ever named is left alone (ADR 0099).
//!
//! A node that finds that no node names a former password marks it as withdrawn. It comes back only when every node
//! with that mark names it again. So a host with older files gives no server its passwords, and its own server loses them.
//!
//! A node that has been down for a minute keeps no password of applications valid. Its own stays valid until it
//! returns with the new one, or is removed. A server that restarts during a change accepts the old password of
//! `default` about a second later, because `requirepass` takes only one.

#[cfg(test)]
mod tests;

use super::declaration::{Declaration, DeclaredUser};
use super::{OwnUsers, Repair, participant};
use crate::view::compare::{PasswordHash, Profile, Profiles};
use crate::{CollectOrdered, MemberName, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// What one node knows of a group.
pub struct PasswordRound<'a> {
    /// This node.
    pub me: NodeId,
    /// What this node's files name; empty if it does not keep the passwords of this group.
    pub own: &'a Declaration,
    /// The node with the quorum lease, if that is known.
    pub leader: Option<NodeId>,
    /// All nodes of the cluster.
    pub nodes: &'a BTreeSet<NodeId>,
    /// The nodes that have been down for a while. They keep no password of applications valid.
    pub silent: &'a BTreeSet<NodeId>,
    /// The user of the nodes.
    pub control_user: &'a str,
    /// The last primary.
    pub primary: Option<&'a MemberName>,
    /// The members that this node has read.
    pub profiles: &'a Profiles,
}

/// The declarations that count.
type Declarations = BTreeMap<NodeId, Declaration>;

impl PasswordRound<'_> {
    /// The changes of each member that needs any, those of the primary first.
    pub fn repairs(&self) -> Vec<(MemberName, Vec<Repair>)> {
        let declared = self.declarations();
        let all =
            self.servers().into_iter().map(|(member, profile)| (member.clone(), self.on(profile, &declared)));
        all.filter(|(_, repairs)| !repairs.is_empty()).collect()
    }

    /// The nodes for whose sake a user still has a password that this node has dropped, by user.
    pub fn awaited(&self) -> BTreeMap<&str, BTreeSet<NodeId>> {
        let (declared, mut all) = (self.declarations(), BTreeMap::<&str, BTreeSet<NodeId>>::new());
        for (_, profile) in self.servers() {
            for (name, own) in &self.own.users {
                let Some(user) = profile.users.by_name.get(name) else { continue };
                for node in
                    own.former.intersection(&user.hashes).flat_map(|hash| self.needing(name, hash, &declared))
                {
                    all.entry(name).or_default().insert(node);
                }
            }
        }
        all
    }

    /// A user whose password an operator has replaced on the primary, and not in the files of this node.
    pub fn replaced(&self) -> Option<&str> {
        let (declared, primary) = (self.declarations(), self.primary_profile()?);
        let mut users = self.own.users.iter();
        users
            .find(|(name, own)| own.valid.iter().any(|hash| is_replaced(primary, name, hash, &declared)))
            .map(|(name, _)| name.as_str())
    }

    /// A node and a user for which the files of that node name a password that was withdrawn.
    pub fn outdated(&self) -> Option<(NodeId, String)> {
        let declared = self.declarations();
        let mut named =
            declared.iter().flat_map(|(node, own)| own.users.iter().map(move |user| (*node, user)));
        let found = named
            .find(|(_, (name, user))| user.valid.iter().any(|hash| self.is_withdrawn(name, hash, &declared)));
        found.map(|(node, (name, _))| (node, name.clone()))
    }

    /// Lets the members replicate with a password that all nodes know: any node may have to serve them a tail.
    pub fn choose_password(&self, own: &mut OwnUsers) {
        let declared = self.declarations();
        let of_nodes: Vec<Option<&DeclaredUser>> =
            self.nodes.iter().map(|node| declared.get(node)?.users.get(self.control_user)).collect();
        let is_named = |hash: &PasswordHash| {
            of_nodes.iter().all(|user| user.is_some_and(|user| user.valid.contains(hash)))
        };
        own.agreed = own.passwords.first().map(|first| first.hash.clone()).filter(is_named);
        own.passwords
            .sort_by_key(|password| of_nodes.iter().flatten().any(|user| !user.knows(&password.hash)));
    }

    fn primary_profile(&self) -> Option<&Profile> {
        participant(self.profiles, self.primary?).ok()
    }

    fn servers(&self) -> Vec<(&MemberName, &Profile)> {
        let mut all: Vec<_> = self
            .profiles
            .keys()
            .filter_map(|member| Some((member, participant(self.profiles, member).ok()?)))
            .collect();
        all.sort_by_key(|(member, _)| Some(*member) != self.primary);
        all
    }

    /// The primary has the last word, because a standby may return from a partition with outdated ones.
    fn declarations(&self) -> Declarations {
        let mut all = Declarations::new();
        for (_, profile) in self.servers().into_iter().rev() {
            all.extend(Declaration::all(profile).filter(|(node, _)| self.nodes.contains(node)));
        }
        let stored = all.clone();
        all.insert(self.me, self.own.clone());
        all.retain(|_, declaration| !declaration.users.is_empty());
        let mut own = self.own.clone();
        for (name, user) in &mut own.users {
            let is_gone = |hash: &&PasswordHash| {
                self.needing(name, hash, &all).is_empty() || self.is_withdrawn(name, hash, &stored)
            };
            user.withdrawn = user.former.iter().filter(is_gone).cloned().collect_ordered();
        }
        all.entry(self.me).and_modify(|declaration| *declaration = own);
        all
    }

    fn on(&self, profile: &Profile, declared: &Declarations) -> Vec<Repair> {
        let found: Declarations = Declaration::all(profile).collect_ordered();
        let before = found.get(&self.me).cloned().unwrap_or_default();
        let mut all = self.definitions(profile, &before, declared);
        let mut own = declared.get(&self.me).cloned().unwrap_or_default();
        for name in self.removed_users(profile, &before) {
            let mut named = declared.values().filter_map(|other| other.users.get(name));
            if named.all(|user| *user == DeclaredUser::removed()) {
                all.push(Repair::DeleteUser(name.clone()));
            } else if !own.users.is_empty() {
                // Two nodes may drop a user at the same time. Without this each would leave it to the other.
                own.users.insert(name.clone(), DeclaredUser::removed());
            }
        }
        all.extend(self.additions(profile, declared));
        if before != own {
            all.push(if own.users.is_empty() {
                Repair::DeleteUser(Declaration::user(self.me))
            } else {
                Repair::Declare(self.me, own)
            });
        }
        if self.leader == Some(self.me) {
            all.extend(self.withdrawals(profile, declared));
            let gone = found.keys().filter(|node| !self.nodes.contains(node));
            all.extend(gone.map(|node| Repair::DeleteUser(Declaration::user(*node))));
        }
        all
    }

    /// A node writes rules once, when its file has changed. So two nodes with different files do not take turns.
    fn definitions(&self, profile: &Profile, before: &Declaration, declared: &Declarations) -> Vec<Repair> {
        let mut all = Vec::new();
        for (name, own) in self.own.users.iter().filter(|(_, own)| !own.rules.is_empty()) {
            let present = profile.users.by_name.get(name);
            let is_changed =
                !before.users.is_empty() && before.users.get(name).is_none_or(|user| user.rules != own.rules);
            // A user that the other nodes no longer name does not come back with the older files of one host.
            let naming = declared
                .values()
                .filter(|other| other.users.get(name).is_some_and(|user| !user.valid.is_empty()));
            let is_due = if present.is_some() { is_changed } else { 2 * naming.count() >= declared.len() };
            if is_due {
                let hashes = present
                    .into_iter()
                    .flat_map(|user| &user.hashes)
                    .chain(&own.valid)
                    .cloned()
                    .collect_ordered();
                all.push(Repair::DefineUser { name: name.clone(), hashes, rules: own.rules.clone() });
            }
        }
        all
    }

    /// The users of a server that this node has defined, and no longer names.
    fn removed_users<'a>(&self, profile: &Profile, before: &'a Declaration) -> Vec<&'a String> {
        let defined = before.users.iter().filter(|(_, user)| !user.rules.is_empty()).map(|(name, _)| name);
        defined
            .filter(|name| !self.own.users.contains_key(*name) && profile.users.by_name.contains_key(*name))
            .collect()
    }

    fn additions(&self, profile: &Profile, declared: &Declarations) -> Vec<Repair> {
        let (mut missing, primary) = (BTreeSet::new(), self.primary_profile());
        for (node, declaration) in declared {
            for (name, named) in &declaration.users {
                let is_ours = *node == self.me
                    || name == self.control_user
                    || self.leader == Some(self.me) && !self.silent.contains(node);
                // A first password would lock out the clients that send none.
                if let Some(user) = profile.users.by_name.get(name).filter(|user| is_ours && !user.nopass) {
                    let is_wanted = |hash: &&PasswordHash| {
                        !primary.into_iter().chain([profile]).any(|on| is_replaced(on, name, hash, declared))
                            && !self.is_withdrawn(name, hash, declared)
                    };
                    missing.extend(
                        named.valid.difference(&user.hashes).filter(is_wanted).map(|hash| (name, hash)),
                    );
                }
            }
        }
        missing.into_iter().map(|(name, hash)| Repair::AddPassword(name.clone(), hash.clone())).collect()
    }

    fn withdrawals(&self, profile: &Profile, declared: &Declarations) -> Vec<Repair> {
        let mut dropped = BTreeSet::new();
        for (name, named) in declared.values().flat_map(|declaration| &declaration.users) {
            let Some(user) = profile.users.by_name.get(name) else { continue };
            dropped.extend(named.former.intersection(&user.hashes).map(|hash| (name, hash)));
        }
        dropped.retain(|(name, hash)| {
            self.needing(name, hash, declared).is_empty() || self.is_withdrawn(name, hash, declared)
        });
        dropped.into_iter().map(|(name, hash)| Repair::WithdrawPassword(name.clone(), hash.clone())).collect()
    }

    fn is_withdrawn(&self, name: &str, hash: &PasswordHash, declared: &Declarations) -> bool {
        let counting = declared.iter().filter(|(node, _)| self.counts(**node, name));
        counting
            .filter_map(|(_, declaration)| declaration.users.get(name))
            .any(|user| user.withdrawn.contains(hash))
    }

    /// Whether the files of a node have a say in the passwords of a user.
    fn counts(&self, node: NodeId, name: &str) -> bool {
        name == self.control_user || !self.silent.contains(&node)
    }

    /// The nodes that name a password, or have not said that they do not.
    fn needing(&self, name: &str, hash: &PasswordHash, declared: &Declarations) -> Vec<NodeId> {
        let counting = self.nodes.iter().filter(|node| self.counts(**node, name));
        counting
            .filter(|node| declared.get(node).is_none_or(|declaration| declaration.names(name, hash)))
            .copied()
            .collect()
    }
}

/// Whether a server has had this password, and now has one instead that no file has named. It may have leaked.
fn is_replaced(server: &Profile, name: &str, hash: &PasswordHash, declared: &Declarations) -> bool {
    let is_foreign = |other: &PasswordHash| {
        let mut named = declared.values().filter_map(|declaration| declaration.users.get(name));
        !named.any(|user| user.knows(other))
    };
    server
        .users
        .by_name
        .get(name)
        .is_some_and(|user| !user.hashes.contains(hash) && user.hashes.iter().any(is_foreign))
        && Declaration::all(server).any(|(_, declaration)| declaration.names(name, hash))
}
