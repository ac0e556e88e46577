//! After each reading of a group, every node gives its servers the passwords of its files.

use super::withdrawn::WithdrawnPasswords;
use crate::observe::Neighbours;
use crate::site::SiteServices;
use primacy_core::servers::users::{Declaration, DeclaredUser, PasswordRound, Repair};
use primacy_core::view::compare::{PasswordHash, Profiles};
use primacy_core::{CollectOrdered, Group, GroupName, MemberName, Moment, NodeId};
use primacy_redis::UserWriter;
use primacy_runtime::now;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

/// Longer than the restart of a node.
const SILENT_AFTER: Duration = Duration::from_mins(1);

/// What the readings of all groups share with the rest of the node.
#[derive(Default)]
pub(in crate::site) struct PasswordUpkeep {
    /// The last answer of each other node, or else when this node learnt of it.
    heard_at: BTreeMap<NodeId, Moment>,
    /// The passwords of the nodes that the servers no longer use.
    unused: BTreeMap<GroupName, Vec<PasswordHash>>,
    /// Why the servers do not have the passwords of the files, and whether two readings in a row have found that.
    problems: BTreeMap<GroupName, (String, bool)>,
}

impl PasswordUpkeep {
    /// Learns which nodes answer, and lets `status` show a problem.
    pub(in crate::site) fn exchange(&mut self, neighbours: &Neighbours) {
        self.heard_at.extend(neighbours.answered_at());
        let lasting = self.problems.iter().find(|(_, (_, lasts))| *lasts);
        neighbours.note_file_problem(
            "passwords",
            lasting.map(|(group, (problem, _))| format!("{group}: {problem}")),
        );
    }

    pub(in crate::site) fn unused(&self, group: &GroupName) -> Vec<PasswordHash> {
        self.unused.get(group).cloned().unwrap_or_default()
    }

    pub(in crate::site) fn forget(&mut self, group: &GroupName) {
        self.unused.remove(group);
        self.problems.remove(group);
    }

    fn silent(&mut self, nodes: impl Iterator<Item = NodeId>) -> BTreeSet<NodeId> {
        let at = now();
        nodes
            .filter(|node| at.since(*self.heard_at.entry(*node).or_insert(at)) > SILENT_AFTER)
            .collect_ordered()
    }

    fn note(&mut self, group: &GroupName, problem: Option<String>) {
        let before = self.problems.remove(group);
        let Some(problem) = problem else { return };
        if before.as_ref().is_some_and(|(text, lasts)| !lasts || *text != problem) {
            warn!(%group, "{problem}");
        }
        self.problems.insert(group.clone(), (problem, before.is_some()));
    }
}

impl SiteServices {
    /// Returns whether a server has changed.
    pub(in crate::site) async fn keep_passwords(&self, group: &Group, profiles: &Profiles) -> bool {
        let (name, config, leads) = (&group.spec.name, self.latest(), self.consensus.has_authority());
        let is_current =
            move || Arc::ptr_eq(&config, &self.latest()) && self.consensus.has_authority() == leads;
        let writer = UserWriter { is_permitted: Box::new(is_current), ..self.user_writer(group, profiles) };
        let Some(own) = writer.own_users() else { return false };
        if group.primary.as_ref().is_some_and(|primary| profiles.contains_key(&primary.member)) {
            self.comparisons.passwords.lock().unused.insert(name.clone(), own.unused(profiles));
        }
        let (mut repairs, mut problem, declared) = self.with_password_round(group, profiles, |round| {
            (round.repairs(), mismatch(round), round.own.clone())
        });
        if let Err(error) = self.keep_withdrawn(name, &declared, &mut repairs).await {
            problem = Some(format!(
                "the list of withdrawn passwords cannot be kept in the data directory: {error}"
            ));
        }
        if group.paused.is_some() && !repairs.is_empty() {
            repairs.clear();
            problem = Some(
                "the servers get the passwords of the files when the group is no longer paused".to_owned(),
            );
        }
        let mut changes = Vec::new();
        for (member, repairs) in repairs {
            match writer.repair(member, repairs).await {
                Ok(report) => changes.extend(report.changes),
                Err(failure) => problem = Some(failure),
            }
        }
        for change in &changes {
            info!(group = %name, change, "a user was written");
        }
        self.comparisons.passwords.lock().note(name, problem);
        !changes.is_empty()
    }

    /// The file is read only when a server is to change. That includes each change of this node's declaration.
    async fn keep_withdrawn(
        &self,
        group: &GroupName,
        own: &Declaration,
        repairs: &mut Vec<(MemberName, Vec<Repair>)>,
    ) -> io::Result<()> {
        if repairs.is_empty() || own.users.is_empty() {
            return Ok(());
        }
        let data_dir = &self.config.node.data_dir;
        let before = WithdrawnPasswords::load(data_dir, group).await?;
        let mut withdrawn = before.clone();
        withdrawn.follow(own);
        repairs.retain_mut(|(_, repairs)| {
            withdrawn.exchange(repairs);
            !repairs.is_empty()
        });
        if withdrawn == before { Ok(()) } else { withdrawn.store(data_dir, group).await }
    }

    pub(super) fn with_password_round<R>(
        &self,
        group: &Group,
        profiles: &Profiles,
        decide: impl FnOnce(&PasswordRound<'_>) -> R,
    ) -> R {
        let (config, mut own) = (self.latest(), Declaration::default());
        if let Some((control, section)) = config.passwords_of(&group.spec.name) {
            for user in &section.unreadable {
                own.users.insert(
                    user.name.clone(),
                    DeclaredUser { rules: user.rules.clone(), ..DeclaredUser::default() },
                );
            }
            own.users.extend(
                section.users.iter().chain([&control]).map(|user| (user.name.clone(), user.declared())),
            );
        }
        let nodes: BTreeSet<NodeId> = self.consensus.membership().nodes.into_keys().collect_ordered();
        let silent =
            self.comparisons.passwords.lock().silent(nodes.iter().copied().filter(|node| *node != self.me));
        decide(&PasswordRound {
            me: self.me,
            own: &own,
            leader: self.consensus.has_authority().then_some(self.me),
            nodes: &nodes,
            silent: &silent,
            control_user: config.redis.of(&group.spec.name).username.as_deref().unwrap_or_default(),
            primary: group.primary.as_ref().map(|primary| &primary.member),
            profiles,
        })
    }
}

fn mismatch(round: &PasswordRound<'_>) -> Option<String> {
    if let Some(user) = round.replaced() {
        return Some(format!(
            "the password of the user {user} was replaced on the primary; write the new one into its password_file"
        ));
    }
    if let Some((node, user)) = round.outdated() {
        return Some(format!(
            "the files of n{node} name a withdrawn password of the user {user}, which stays invalid; give all nodes the \
             same password files"
        ));
    }
    let (user, nodes) = round.awaited().pop_first()?;
    let nodes: Vec<_> = nodes.iter().map(|node| format!("n{}", node.0)).collect();
    Some(format!(
        "an old password of the user {user} is still valid, for {}; give all nodes the same password files and [passwords]",
        nodes.join(" and ")
    ))
}
