//! One round over the members that answer: their ledgers before, and their changes and ledgers after.

use super::decide::{Decision, Holding};
use super::ledger::{Digest, Entry, Ledger, ServerStart, Stamp, UserHistory, Version};
use super::{Circumstances, MemberChanges, Origin, Takeover, participant};
use crate::view::compare::{Profile, Profiles, User, is_of_applications};
use crate::{CollectOrdered, MemberName};
use std::collections::{BTreeMap, BTreeSet};

/// How many deleted users a ledger remembers. If a file brings an older one back, that is only reported.
const DELETED_MAX: usize = 256;
/// How many passwords and rights a ledger remembers that no member has any more.
const WITHDRAWN_MAX: usize = 2_048;

/// A member that answers.
pub(super) struct Participant<'a> {
    pub(super) member: &'a MemberName,
    pub(super) profile: &'a Profile,
    pub(super) ledger: Option<Ledger>,
}

pub(super) struct Round<'a> {
    pub(super) of: &'a Circumstances<'a>,
    /// The primary is the first.
    pub(super) servers: Vec<Participant<'a>>,
    /// The stamp of the newest ledger; none if no server has a ledger.
    pub(super) last: Option<Stamp>,
    /// The stamp of what this round decides.
    pub(super) next: Stamp,
    pub(super) before: UserHistory,
    pub(super) after: UserHistory,
}

/// What keeps the users of applications equal. If the primary has changes, they come first, and the others must not
/// be made without them.
pub fn copy(of: &Circumstances<'_>, profiles: &Profiles) -> Vec<MemberChanges> {
    let Some(round) = Round::begin(of, profiles) else { return vec![] };
    let mut decisions: Vec<Decision<'_>> =
        round.names().into_iter().map(|(key, name)| round.decide(key, name)).collect();
    decisions.sort_by_key(|decision| std::cmp::Reverse(decision.version));
    let mut deleted = 0;
    decisions.retain(|decision| {
        deleted += usize::from(decision.name.is_none());
        decision.name.is_some() || deleted <= DELETED_MAX
    });
    let is_news =
        round.after != round.before || decisions.iter().any(|decision| decision.version.stamp == round.next);
    let stamp = round.last.filter(|_| round.is_established() && !is_news).unwrap_or(round.next);
    round.servers.iter().filter_map(|server| round.changes(server, &decisions, stamp)).collect()
}

impl<'a> Round<'a> {
    fn begin(of: &'a Circumstances<'a>, profiles: &'a Profiles) -> Option<Round<'a>> {
        participant(profiles, of.primary).ok().filter(|primary| primary.run_id == of.run_id)?;
        let mut servers = Vec::new();
        for member in of.members.keys().copied() {
            let Ok(profile) = participant(profiles, member) else { continue };
            // A later epoch is one of another cluster.
            let ledger = Ledger::of(profile).filter(|ledger| ledger.stamp.epoch <= of.epoch.0);
            servers.push(Participant { member, profile, ledger });
        }
        servers.sort_by_key(|server| server.member != of.primary);
        let newest = servers
            .iter()
            .rev()
            .filter_map(|server| server.ledger.as_ref())
            .max_by_key(|ledger| ledger.stamp);
        let (last, before) = newest.map(|ledger| (ledger.stamp, ledger.history.clone())).unzip();
        let mut before =
            before.unwrap_or_else(|| UserHistory { since: of.epoch.0, ..UserHistory::default() });
        // The files of a host that is set up again may be older than this history.
        before.starts.retain(|member, start| of.members.get(member) == Some(&start.nodes));
        for server in &mut servers {
            server.ledger.take_if(|ledger| ledger.history.since != before.since);
        }
        let next = Stamp { epoch: of.epoch.0, count: last.unwrap_or_default().count.saturating_add(1) };
        let mut round = Round { of, servers, last, next, before, after: UserHistory::default() };
        round.after = round.history();
        Some(round)
    }

    /// Whether an earlier round has seen this primary in its role.
    pub(super) fn is_established(&self) -> bool {
        self.last.is_some_and(|last| last.epoch == self.next.epoch)
    }

    /// The start before, if this round is the first to see a member after a restart.
    pub(super) fn former_start(&self, server: &Participant<'_>) -> Option<&ServerStart> {
        let run_id = Digest::of(&[&server.profile.run_id]);
        self.before
            .starts
            .get(server.member)
            .filter(|start| start.run_id != run_id && server.ledger.is_none())
    }

    fn history(&self) -> UserHistory {
        let mut history = UserHistory { primary: Digest::of(&[self.of.run_id]), ..self.before.clone() };
        let are_fresh = self.last.is_none()
            && self.of.origin != Origin::ServersInUse
            && self.of.takeover != Takeover::Unwatched;
        let mut present = BTreeSet::new();
        for server in &self.servers {
            let mut digests = BTreeSet::new();
            for (name, user) in self.users(server) {
                digests.extend(user.hashes.iter().map(|hash| Digest::from_password(name, hash)));
                digests.insert(Digest::from_rights(name, user));
            }
            present.extend(digests.iter().copied());
            let run_id = Digest::of(&[&server.profile.run_id]);
            if history.starts.get(server.member).is_none_or(|start| start.run_id != run_id) {
                let is_covered = are_fresh || self.former_start(server).is_some();
                let configured = if is_covered { digests } else { BTreeSet::new() };
                history.starts.insert(
                    server.member.clone(),
                    ServerStart { run_id, nodes: self.of.members[server.member], configured, is_covered },
                );
            }
        }
        if history.known.len() > present.len() + WITHDRAWN_MAX {
            // A file may have a password that is forgotten now, so the next start proves nothing to be new.
            history.known.clear();
            for start in history.starts.values_mut() {
                history.known.extend(&start.configured);
                start.is_covered = false;
            }
        }
        history.known.append(&mut present);
        history
    }

    fn users(&self, server: &Participant<'a>) -> Vec<(&'a String, &'a User)> {
        let all = server.profile.users.by_name.iter();
        all.filter(|(name, _)| is_of_applications(name, Some(self.of.control_user))).collect()
    }

    /// A user that no server has any more has only the digest of its name.
    fn names(&self) -> BTreeMap<Digest, Option<&'a str>> {
        let listed =
            self.servers.iter().flat_map(|server| &server.ledger).flat_map(|ledger| ledger.entries.keys());
        let present = self.servers.iter().flat_map(|server| self.users(server));
        listed
            .map(|key| (*key, None))
            .chain(present.map(|(name, _)| (Digest::of(&[name]), Some(name.as_str()))))
            .collect_ordered()
    }

    fn changes(
        &self,
        server: &Participant<'_>,
        decisions: &[Decision<'_>],
        stamp: Stamp,
    ) -> Option<MemberChanges> {
        let (mut changes, mut entries) = (Vec::new(), BTreeMap::new());
        for decision in decisions {
            let holding = Holding::of(server, decision.key, decision.name);
            let change = decision.change(&holding);
            let version = if change.is_some() { Version::default() } else { decision.version };
            changes.extend(change);
            entries.insert(decision.key, Entry { version, content: Digest::from_user(holding.user) });
        }
        let ledger = Some(Ledger {
            run_id: server.profile.run_id.clone(),
            stamp,
            entries,
            history: self.after.clone(),
        });
        (!changes.is_empty() || ledger != server.ledger).then(|| MemberChanges {
            member: server.member.clone(),
            changes,
            ledger,
        })
    }
}
