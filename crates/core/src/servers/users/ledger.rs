//! Which version of each user a server has, and what the group has had before.
//!
//! A server keeps its ledger as the key pattern of a user that cannot log in. So a new leader finds it, and nothing
//! derived from a password enters the log. It names its process, because `ACL SAVE` would let it outlive that.

use super::UserChange;
use crate::view::compare::{PasswordHash, Profile, User};
use crate::{LEDGER_USER, MemberName};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

const FORMAT: &str = "~ledger1";

/// The ledger of one process.
#[derive(Clone, PartialEq, Eq)]
pub struct Ledger {
    pub(super) run_id: String,
    /// The last change in the group that it knows of.
    pub(super) stamp: Stamp,
    /// By the digest of the user's name. A deleted user has an entry too.
    pub(super) entries: BTreeMap<Digest, Entry>,
    pub(super) history: UserHistory,
}

/// The part of a ledger that is the same on all members.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct UserHistory {
    /// The epoch in which it began. Versions from another history cannot be compared with these.
    pub(super) since: u64,
    /// The run id of the primary.
    pub(super) primary: Digest,
    /// The passwords and rights that any member has had.
    pub(super) known: BTreeSet<Digest>,
    pub(super) starts: BTreeMap<MemberName, ServerStart>,
}

/// The last start of a member.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct ServerStart {
    pub(super) run_id: Digest,
    /// The nodes at its site.
    pub(super) nodes: Digest,
    /// The passwords and rights of its files; empty if it was not seen as it started.
    pub(super) configured: BTreeSet<Digest>,
    /// Whether the history has every password that its files had then, and that the group has had since.
    pub(super) is_covered: bool,
}

/// One user on one server.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) version: Version,
    /// The user as this server printed it then. Another version of Redis prints the same user differently.
    pub(super) content: Digest,
}

/// Orders the changes in a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stamp {
    pub(super) epoch: u64,
    pub(super) count: u64,
}

/// The default is the version of a user that comes from a file, or was changed on a standby.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version {
    pub(super) stamp: Stamp,
    /// False if nothing shows which member has the right definition of the user.
    pub(super) is_decided: bool,
}

/// The first bytes of a SHA-256. The default stands for a user that does not exist.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Digest(u64);

impl Digest {
    pub(super) fn of(words: &[&str]) -> Digest {
        Digest(
            Sha256::digest(words.join(" ")).iter().take(8).fold(0, |all, byte| all << 8 | u64::from(*byte)),
        )
    }

    pub(super) fn from_user(user: Option<&User>) -> Digest {
        user.map_or_else(Digest::default, |user| {
            Digest::of(&[&user.login_rules().join(" "), &user.rules.join(" ")])
        })
    }

    pub(super) fn from_password(name: &str, hash: &PasswordHash) -> Digest {
        Digest::of(&[name, hash.expose()])
    }

    pub(super) fn from_rights(name: &str, user: &User) -> Digest {
        Digest::of(&[name, if user.on { "on" } else { "off" }, &user.rules.join(" ")])
    }
}

impl User {
    /// The arguments of `ACL SETUSER` that give a user this login, and leave its rights alone.
    pub fn login_rules(&self) -> Vec<String> {
        let flags = [if self.on { "on" } else { "off" }, if self.nopass { "nopass" } else { "resetpass" }];
        flags
            .into_iter()
            .map(str::to_owned)
            .chain(self.hashes.iter().map(|hash| format!("#{}", hash.expose())))
            .collect()
    }
}

impl Ledger {
    /// Notes a change that the server has accepted, and the user as the server prints it now.
    pub fn record(&mut self, change: &UserChange, found: Option<&User>) {
        self.entries.insert(
            Digest::of(&[&change.name]),
            Entry { version: change.version, content: Digest::from_user(found) },
        );
    }

    /// Notes a change that the server has refused, wholly or in part. The change is tried again.
    pub fn record_refusal(&mut self, change: &UserChange, found: Option<&User>) {
        self.record(&UserChange { version: Version::default(), ..change.clone() }, found);
    }

    /// The one rule of [`LEDGER_USER`].
    pub fn rule(&self) -> String {
        let UserHistory { since, primary, known, starts } = &self.history;
        let mut parts = vec![
            FORMAT.to_owned(),
            self.run_id.clone(),
            text([self.stamp.epoch, self.stamp.count, *since, primary.0]),
            text(known.iter().map(|digest| digest.0)),
            text(self.entries.iter().flat_map(|(name, Entry { version, content })| {
                [name.0, version.stamp.epoch, version.stamp.count, u64::from(version.is_decided), content.0]
            })),
        ];
        for (member, start) in starts {
            let head = [start.run_id.0, start.nodes.0, u64::from(start.is_covered)];
            let configured = start.configured.iter().map(|digest| digest.0);
            parts.push(format!("{member}={}", text(head.into_iter().chain(configured))));
        }
        parts.join(";")
    }

    /// None unless the process that answers has a ledger of its own.
    pub(super) fn of(profile: &Profile) -> Option<Ledger> {
        let parts: Vec<&str> = profile.users.by_name.get(LEDGER_USER)?.rules.first()?.split(';').collect();
        let [FORMAT, run_id, head, known, entries, ref starts @ ..] = parts[..] else { return None };
        let [epoch, count, since, primary] = numbers(head)?[..] else { return None };
        let history = UserHistory { since, primary: Digest(primary), ..UserHistory::default() };
        let mut ledger = Ledger {
            run_id: run_id.to_owned(),
            stamp: Stamp { epoch, count },
            entries: BTreeMap::new(),
            history,
        };
        ledger.history.known.extend(numbers(known)?.into_iter().map(Digest));
        for entry in numbers(entries)?.chunks(5) {
            let [name, epoch, count, decided, content] = *entry else { return None };
            let version = Version { stamp: Stamp { epoch, count }, is_decided: decided == 1 };
            ledger.entries.insert(Digest(name), Entry { version, content: Digest(content) });
        }
        for start in starts {
            let (member, digests) = start.split_once('=')?;
            let digests = numbers(digests)?;
            let [run_id, nodes, covered, ref configured @ ..] = digests[..] else { return None };
            let configured = configured.iter().copied().map(Digest).collect();
            let start = ServerStart {
                run_id: Digest(run_id),
                nodes: Digest(nodes),
                configured,
                is_covered: covered == 1,
            };
            ledger.history.starts.insert(member.parse().ok()?, start);
        }
        (ledger.run_id == profile.run_id).then_some(ledger)
    }

    /// Whether the server was the primary when the ledger was written.
    pub(super) fn is_of_primary(&self) -> bool {
        self.history.primary == Digest::of(&[&self.run_id])
    }
}

impl fmt::Debug for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ledger").field("stamp", &self.stamp).finish_non_exhaustive()
    }
}

fn text(numbers: impl IntoIterator<Item = u64>) -> String {
    numbers.into_iter().map(|number| format!("{number:x}")).collect::<Vec<_>>().join(",")
}

fn numbers(text: &str) -> Option<Vec<u64>> {
    text.split_terminator(',').map(|number| u64::from_str_radix(number, 16).ok()).collect()
}
