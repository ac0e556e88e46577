//! The passwords that the files of one node name. Each server keeps them as the key pattern of a user that is off.

use crate::view::compare::{PasswordHash, Profile};
use crate::{CollectOrdered, DECLARATION_USER_PREFIX, NodeId};
use std::collections::{BTreeMap, BTreeSet};

const FORMAT: &str = "~passwords1;";
/// Marks a withdrawn password in the list of former ones.
const WITHDRAWN: char = '-';

/// What the files of a node say about the users of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Declaration {
    /// The declared users, by name.
    pub users: BTreeMap<String, DeclaredUser>,
}

/// What the files of a node say about one user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeclaredUser {
    /// The passwords that the files name.
    pub valid: BTreeSet<PasswordHash>,
    /// The passwords that the files have named before.
    pub former: BTreeSet<PasswordHash>,
    /// The former ones that this node has seen no node name. Older files do not bring them back.
    pub withdrawn: BTreeSet<PasswordHash>,
    /// The rights of the user, as arguments of `ACL SETUSER`; empty if the user is defined elsewhere.
    pub rules: Vec<String>,
}

impl DeclaredUser {
    /// Stands for a user that the files no longer name, until it is deleted. node.toml refuses this rule.
    pub(super) fn removed() -> DeclaredUser {
        DeclaredUser { rules: vec!["reset".to_owned()], ..DeclaredUser::default() }
    }

    pub(super) fn knows(&self, hash: &PasswordHash) -> bool {
        self.valid.contains(hash) || self.former.contains(hash)
    }
}

impl Declaration {
    /// The user that holds the declaration of `node`.
    pub fn user(node: NodeId) -> String {
        format!("{DECLARATION_USER_PREFIX}{}", node.0)
    }

    /// The one rule of that user.
    pub fn rule(&self) -> String {
        let hashes = |all: &BTreeSet<PasswordHash>| list(all.iter().map(PasswordHash::expose));
        let users = self.users.iter().map(|(name, DeclaredUser { valid, former, withdrawn, rules })| {
            let marks =
                withdrawn.iter().map(|hash| PasswordHash::new(format!("{WITHDRAWN}{}", hash.expose())));
            let former = marks.chain(former.iter().cloned()).collect_ordered();
            [list([name.as_str()]), hashes(valid), hashes(&former), list(rules.iter().map(String::as_str))]
                .join(";")
        });
        format!("{FORMAT}{}", users.collect::<Vec<_>>().join(";"))
    }

    /// The declarations that a server has, each with its node.
    pub(super) fn all(profile: &Profile) -> impl Iterator<Item = (NodeId, Declaration)> {
        profile.users.by_name.iter().filter_map(|(name, user)| {
            let node = NodeId(name.strip_prefix(DECLARATION_USER_PREFIX)?.parse().ok()?);
            Some((node, Declaration::parse(user.rules.first()?)?))
        })
    }

    pub(super) fn names(&self, user: &str, hash: &PasswordHash) -> bool {
        self.users.get(user).is_some_and(|user| user.valid.contains(hash))
    }

    fn parse(rule: &str) -> Option<Declaration> {
        let fields: Vec<&str> = rule.strip_prefix(FORMAT)?.split(';').collect();
        let mut users = BTreeMap::new();
        for fields in fields.chunks(4) {
            let [name, valid, former, rules] = *fields else { return None };
            let withdrawn =
                items(former).filter_map(|item| item.strip_prefix(WITHDRAWN).map(PasswordHash::new));
            let former = items(former).filter(|item| !item.starts_with(WITHDRAWN));
            let user = DeclaredUser {
                valid: items(valid).map(PasswordHash::new).collect_ordered(),
                former: former.map(PasswordHash::new).collect_ordered(),
                withdrawn: withdrawn.collect_ordered(),
                rules: items(rules).collect(),
            };
            users.insert(items(name).next()?, user);
        }
        Some(Declaration { users })
    }
}

fn list<'a>(items: impl IntoIterator<Item = &'a str>) -> String {
    let escaped =
        items.into_iter().map(|item| item.replace('%', "%25").replace(',', "%2c").replace(';', "%3b"));
    escaped.collect::<Vec<_>>().join(",")
}

fn items(list: &str) -> impl Iterator<Item = String> {
    list.split_terminator(',').map(|item| item.replace("%3b", ";").replace("%2c", ",").replace("%25", "%"))
}
