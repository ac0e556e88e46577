//! Which member has the right version of one user.
//!
//! No member is known to be right, until the user next changes on the primary, if:
//!
//! - all servers have restarted;
//! - only a standby had the user when copying began, or when that member was added;
//! - a member has restarted with other rights, or with the first password of a user that had none;
//! - a member has restarted with an unknown password, and the leader has not seen its start before;
//! - a restarted member was promoted while the group was paused, or more than 30 s before the leader read it;
//! - the user was changed on a standby right before a failover to it.

use super::ledger::{Digest, Entry, Ledger, Stamp, Version};
use super::round::{Participant, Round};
use super::{Declaration, Origin, Takeover, UserChange, fitted, is_equal, is_same};
use crate::view::compare::{PasswordHash, Profile, User};

/// What a user is to be on all members.
pub(super) struct Decision<'a> {
    pub(super) key: Digest,
    pub(super) name: Option<&'a str>,
    pub(super) version: Version,
    /// None if it is not to exist. It means nothing unless the version is decided.
    user: Option<User>,
    /// The server that has printed its rights.
    source: &'a Profile,
}

impl Decision<'_> {
    /// None if the server keeps what it has.
    pub(super) fn change(&self, holding: &Holding<'_>) -> Option<UserChange> {
        let name = self.name.filter(|_| self.version.is_decided && holding.version() != self.version)?;
        let user = self.user.as_ref().map(|user| fitted(name, user, self.source, holding.server.profile));
        (holding.user != user.as_ref()).then(|| UserChange {
            name: name.to_owned(),
            user,
            version: self.version,
        })
    }
}

/// What one server has of a user.
pub(super) struct Holding<'a> {
    server: &'a Participant<'a>,
    pub(super) user: Option<&'a User>,
    entry: Entry,
    /// Whether the user is no longer what the server's ledger says.
    is_changed: bool,
}

impl<'a> Holding<'a> {
    pub(super) fn of(server: &'a Participant<'a>, key: Digest, name: Option<&str>) -> Holding<'a> {
        let user = name.and_then(|name| server.profile.users.by_name.get(name));
        let entry =
            server.ledger.as_ref().and_then(|ledger| ledger.entries.get(&key)).copied().unwrap_or_default();
        Holding {
            server,
            user,
            entry,
            is_changed: server.ledger.is_some() && entry.content != Digest::from_user(user),
        }
    }

    /// A change that a primary took after its last reading is the last one of its epoch.
    fn version(&self) -> Version {
        match &self.server.ledger {
            _ if !self.is_changed => self.entry.version,
            Some(ledger) if ledger.is_of_primary() => {
                Version { stamp: Stamp { count: u64::MAX, ..ledger.stamp }, is_decided: true }
            }
            Some(_) | None => Version::default(),
        }
    }

    fn hashes(&self) -> impl Iterator<Item = &PasswordHash> {
        self.user.into_iter().flat_map(|user| &user.hashes)
    }
}

enum Ruling {
    /// The newest version stays, whether it is decided or not.
    Newest,
    /// What the primary has becomes a new version.
    Primary,
    /// The configured user becomes a new version.
    Configured(User),
    /// The members stay as they are.
    Undecided,
}

/// One user in one round.
struct UserCase<'a> {
    round: &'a Round<'a>,
    name: &'a str,
    all: &'a [Holding<'a>],
    primary: &'a Holding<'a>,
    newest: &'a Holding<'a>,
}

impl Round<'_> {
    pub(super) fn decide<'a>(&'a self, key: Digest, name: Option<&'a str>) -> Decision<'a> {
        let all: Vec<_> = self.servers.iter().map(|server| Holding::of(server, key, name)).collect();
        let primary = &all[0];
        let newest = all.iter().rev().max_by_key(|holding| holding.version()).unwrap_or(primary);
        let case = UserCase { round: self, name: name.unwrap_or_default(), all: &all, primary, newest };
        let next = Version { stamp: self.next, is_decided: true };
        let ruling = case.rule();
        let source = if matches!(ruling, Ruling::Primary) { primary } else { newest }.server.profile;
        let (version, user) = match ruling {
            Ruling::Newest => (newest.version(), newest.user.cloned()),
            Ruling::Primary => (next, primary.user.cloned()),
            Ruling::Configured(user) => (next, Some(user)),
            Ruling::Undecided => (Version { is_decided: false, ..next }, None),
        };
        Decision { key, name, version, user, source }
    }
}

impl UserCase<'_> {
    fn rule(&self) -> Ruling {
        let of_primary = match self.round.last {
            None => self.at_the_beginning(),
            Some(_) if self.round.is_established() => self.under_the_same_primary(),
            Some(_) => self.after_a_takeover(),
        };
        of_primary.or_else(|| self.after_a_restart()).unwrap_or_else(|| self.otherwise())
    }

    /// The beginning deletes no user.
    fn at_the_beginning(&self) -> Option<Ruling> {
        (self.round.of.origin != Origin::Restart && self.primary.user.is_some()).then_some(Ruling::Primary)
    }

    fn under_the_same_primary(&self) -> Option<Ruling> {
        // The primary gets each ledger first. If it lacks the newest, `ACL LOAD` has replaced all its users.
        let is_reloaded = self.primary.server.ledger.as_ref().map(|ledger| ledger.stamp) != self.round.last;
        let counts =
            self.newest.version().is_decided || self.all[1..].iter().all(|holding| holding.user.is_none());
        (self.primary.is_changed || is_reloaded && counts).then_some(Ruling::Primary)
    }

    /// A change that is found now may have been made on a standby.
    fn after_a_takeover(&self) -> Option<Ruling> {
        let UserCase { round, primary, newest, .. } = self;
        let was_primary = primary.server.ledger.as_ref().is_some_and(Ledger::is_of_primary);
        if primary.is_changed && !was_primary {
            let version = newest.version();
            let is_new = primary.entry == Entry::default() && version == Version::default();
            let was_equal = primary.entry.version.is_decided && primary.entry.version >= version;
            let only_adds = primary.user.is_some_and(|user| {
                !self.has_withdrawn_password(primary)
                    && newest.user.is_none_or(|right| user.on == right.on && user.rules == right.rules)
            });
            let counts = is_new || was_equal && (round.of.takeover == Takeover::Planned || only_adds);
            return Some(if counts { Ruling::Primary } else { Ruling::Undecided });
        }
        let lacks_ledger = primary.server.ledger.is_none();
        let is_in_doubt = match round.of.takeover {
            Takeover::Unwatched => lacks_ledger || newest.is_changed,
            Takeover::Planned | Takeover::Sudden => {
                lacks_ledger
                    && round.former_start(primary.server).is_none()
                    && primary.hashes().any(|hash| !self.is_known(hash))
            }
        };
        (is_in_doubt && !is_equal(self.name, primary.server.profile, newest.server.profile))
            .then_some(Ruling::Undecided)
    }

    /// The files of a member may have something new. A password is added, so that applications can change over. The one
    /// that it replaces is withdrawn when no member has started with it.
    fn after_a_restart(&self) -> Option<Ruling> {
        let (round, version) = (self.round, self.newest.version());
        if !version.is_decided && self.all.iter().any(|holding| holding.entry.content != Digest::default()) {
            return None;
        }
        let right = self.newest.user.filter(|_| version.is_decided);
        let mut wanted = right.cloned();
        for holding in self.all {
            let Some((former, user)) = round.former_start(holding.server).zip(holding.user) else { continue };
            let added: Vec<_> = user.hashes.iter().filter(|hash| !self.is_known(hash)).cloned().collect();
            // A first password would lock out the clients that send none.
            let cannot_add = !former.is_covered || right.is_some_and(|right| right.nopass);
            if self.has_new_rights(holding, user) || cannot_add && !added.is_empty() {
                return Some(Ruling::Undecided);
            }
            if !added.is_empty() {
                wanted.get_or_insert_with(|| User { hashes: [].into(), ..user.clone() }).hashes.extend(added);
            }
            if let Some(wanted) = wanted.as_mut().filter(|wanted| !wanted.hashes.is_disjoint(&user.hashes)) {
                wanted.hashes.retain(|hash| {
                    let digest = Digest::from_password(self.name, hash);
                    !former.configured.contains(&digest)
                        || self.may_be_configured(digest)
                        || self.is_declared(hash)
                });
            }
        }
        wanted.filter(|wanted| Some(wanted) != right).map(Ruling::Configured)
    }

    fn otherwise(&self) -> Ruling {
        if self.newest.version().is_decided {
            return Ruling::Newest;
        }
        let agrees =
            |holding: &Holding<'_>| is_equal(self.name, self.primary.server.profile, holding.server.profile);
        let all_agree = self.all.len() == self.round.of.members.len() && self.all.iter().all(agrees);
        let was_created_on_a_standby = self.all.iter().all(|holding| {
            holding.entry == Entry::default() && (holding.user.is_none() || holding.is_changed)
        });
        let exists = self.all.iter().any(|holding| holding.user.is_some());
        if all_agree || exists && was_created_on_a_standby { Ruling::Primary } else { Ruling::Newest }
    }

    fn is_known(&self, hash: &PasswordHash) -> bool {
        self.round.before.known.contains(&Digest::from_password(self.name, hash))
    }

    fn has_withdrawn_password(&self, holding: &Holding<'_>) -> bool {
        let is_open = |holding: &Holding<'_>| holding.user.is_some_and(|user| user.nopass);
        is_open(holding) && !is_open(self.newest)
            || holding
                .hashes()
                .any(|hash| self.is_known(hash) && self.newest.hashes().all(|right| right != hash))
    }

    /// Whether a file that is not outdated gives the user rights that no member has had. A copy would undo that edit.
    fn has_new_rights(&self, holding: &Holding<'_>, user: &User) -> bool {
        let Some(right) = self.newest.user else { return false };
        let rights = User { nopass: right.nopass, hashes: right.hashes.clone(), ..user.clone() };
        !(self.round.before.known.contains(&Digest::from_rights(self.name, user))
            || self.has_withdrawn_password(holding)
            || is_same(self.name, right, self.newest.server.profile, &rights, holding.server.profile))
    }

    fn is_declared(&self, hash: &PasswordHash) -> bool {
        let mut all = self.round.servers.iter().flat_map(|server| Declaration::all(server.profile));
        all.any(|(_, declaration)| declaration.names(self.name, hash))
    }

    fn may_be_configured(&self, password: Digest) -> bool {
        self.round.of.members.keys().any(|member| {
            let start = self.round.after.starts.get(*member);
            start.is_none_or(|start| start.configured.is_empty() || start.configured.contains(&password))
        })
    }
}
