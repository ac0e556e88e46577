//! Remembers the ACLs that both clusters had, so that the mirror can tell a revoked one from one of the standby's own.
//!
//! The memory must last as long as the ACLs, and need no further right. So it is kept in ACLs of the standby: their
//! principals are lists of fingerprints, and they are about a group that does not exist. An active cluster still has
//! them from its time as a standby, which tells what was revoked while the other cluster was away.

use crate::context::Context;
use primacy_kafka::calls::{Acl, create_acls, delete_acls};
use primacy_kafka::link::LinkError;
use std::collections::{BTreeMap, BTreeSet};

const PRINCIPAL: &str = "User:primacy-copied-";

/// The most fingerprints in one of the 16 lists. A list is a name, which has at most 32,767 characters.
const FINGERPRINTS_MAX: usize = 1_900;

pub(super) struct AclHistory<'a> {
    group: String,
    /// The fingerprints on both clusters.
    known: BTreeSet<&'a str>,
    /// The ACLs that hold them on the standby.
    stored: Vec<&'a Acl>,
}

impl<'a> AclHistory<'a> {
    pub(super) fn of(
        context: &Context,
        source: &'a BTreeSet<Acl>,
        target: &'a BTreeSet<Acl>,
    ) -> AclHistory<'a> {
        let group = format!("{}:acls", context.own_name());
        let is_memory =
            |acl: &&Acl| acl.pattern.literal() == Some(&group) && acl.principal.starts_with(PRINCIPAL);
        let lists =
            source.iter().chain(target).filter(is_memory).map(|acl| &acl.principal[PRINCIPAL.len()..]);
        let known = lists.flat_map(|list| list.split('-')).collect();
        AclHistory { known, stored: target.iter().filter(is_memory).collect(), group }
    }

    /// Whether both clusters had this ACL.
    pub(super) fn has(&self, acl: &Acl) -> bool {
        self.known.contains(acl.fingerprint().as_str())
    }

    /// Makes the standby remember these ACLs, and no others.
    pub(super) async fn replace(self, context: &Context, common: &[&Acl]) -> Result<(), LinkError> {
        let note = |list| Acl::note(&self.group, format!("{PRINCIPAL}{list}"));
        let wanted: Vec<Acl> = lists(common.iter().map(|acl| acl.fingerprint())).map(note).collect();
        let new: Vec<&Acl> = wanted.iter().filter(|acl| !self.stored.contains(acl)).collect();
        let old: Vec<&Acl> = self.stored.iter().copied().filter(|acl| !wanted.contains(acl)).collect();
        context.may_write()?;
        create_acls(&context.target, &new).await?;
        delete_acls(&context.target, &old).await
    }
}

/// Joins fingerprints by `-` into a few texts. Adding or removing one fingerprint changes only one text.
pub(super) fn lists(fingerprints: impl Iterator<Item = String>) -> impl Iterator<Item = String> {
    let mut by_first_digit: BTreeMap<Option<char>, BTreeSet<String>> = BTreeMap::new();
    for fingerprint in fingerprints {
        by_first_digit.entry(fingerprint.chars().next()).or_default().insert(fingerprint);
    }
    by_first_digit
        .into_values()
        .map(|list| list.into_iter().take(FINGERPRINTS_MAX).collect::<Vec<_>>().join("-"))
}
