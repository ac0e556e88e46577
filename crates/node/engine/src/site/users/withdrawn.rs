//! Keeps this node's marks of withdrawn passwords in its data directory (ADR 0099).
//!
//! The rules read the marks from the servers, which forget them when they stop. After a restart of all servers, a host
//! with older files would make its passwords valid again.

use super::saved::replace;
use primacy_core::servers::users::{Declaration, Repair};
use primacy_core::view::compare::PasswordHash;
use primacy_core::{CollectOrdered, GroupName};
use primacy_runtime::blocking;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// The withdrawn passwords of one group, each with its user.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct WithdrawnPasswords(BTreeSet<(String, PasswordHash)>);

impl WithdrawnPasswords {
    pub(super) async fn load(data_dir: &Path, group: &GroupName) -> io::Result<WithdrawnPasswords> {
        let file = file(data_dir, group);
        let text = match blocking(move || std::fs::read_to_string(file)).await.map_err(io::Error::other)? {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            read => read?,
        };
        let pairs = text.lines().filter_map(|line| line.split_once(' '));
        Ok(WithdrawnPasswords(
            pairs.map(|(user, hash)| (user.to_owned(), PasswordHash::new(hash))).collect_ordered(),
        ))
    }

    pub(super) async fn store(&self, data_dir: &Path, group: &GroupName) -> io::Result<()> {
        let lines: Vec<String> =
            self.0.iter().map(|(user, hash)| format!("{user} {}\n", hash.expose())).collect();
        let file = file(data_dir, group);
        blocking(move || replace(&file, &lines.concat())).await.map_err(io::Error::other)?
    }

    /// Forgets the passwords that the files of this node name again.
    pub(super) fn follow(&mut self, own: &Declaration) {
        self.0.retain(|(user, hash)| own.users.get(user).is_none_or(|named| !named.valid.contains(hash)));
    }

    /// Takes in the marks that `repairs` write, adds the earlier ones to them, and drops what would undo a mark.
    pub(super) fn exchange(&mut self, repairs: &mut Vec<Repair>) {
        repairs.retain(|repair| {
            !matches!(repair, Repair::AddPassword(user, hash) if self.0.contains(&(user.clone(), hash.clone())))
        });
        for repair in repairs {
            let Repair::Declare(_, own) = repair else { continue };
            for (name, user) in &mut own.users {
                self.0.extend(user.withdrawn.iter().map(|hash| (name.clone(), hash.clone())));
                let is_marked = |hash: &&PasswordHash| self.0.contains(&(name.clone(), (*hash).clone()));
                user.withdrawn = user.former.iter().filter(is_marked).cloned().collect_ordered();
            }
        }
    }
}

fn file(data_dir: &Path, group: &GroupName) -> PathBuf {
    data_dir.join("withdrawn").join(group.as_str())
}
