//! Keeps the values of stored groups that no person has asked to change.
//!
//! A missing key stands for its default, and a release may change a default. Only `primacy apply` lists what it changes, so
//! only that command brings a new default to a stored group.

use super::{failure_of, rejoin, understood};
use crate::exit::Failure;
use primacy_client::Client;
use primacy_config::GroupsFile;
use primacy_config::rewrite::{NamedKeys, keeping, same_value};
use primacy_core::{GroupName, GroupSpec, Version};
use primacy_wire::v1;
use std::collections::BTreeMap;
use std::path::Path;

/// The keys of `[[redis]]` that have another default for the nodes of the previous release.
const NEW_DEFAULTS: [&str; 3] = ["durability", "users", "rewind"];

/// The groups of the cluster.
pub(super) async fn stored(client: &Client) -> Result<BTreeMap<GroupName, GroupSpec>, Failure> {
    let status = client.admin().status(v1::StatusRequest { group: None }).await;
    let specs = status.map_err(|error| failure_of(&error))?.groups.into_iter().filter_map(|group| group.spec);
    specs.map(|spec| understood(GroupSpec::try_from(spec)).map(|spec| (spec.name.clone(), spec))).collect()
}

/// Holds the new defaults back until the cluster version has risen. Older nodes would take them back with their `groups_file`.
pub(super) async fn until_upgraded(
    file: &Path,
    groups: &mut [GroupSpec],
    client: &Client,
) -> Result<(), Failure> {
    let version = Version::parse(&rejoin::status(client).await?.cluster_version).unwrap_or_default();
    if version <= Version::OLDEST_PEER {
        without_new_defaults(file, groups, &stored(client).await?);
    }
    Ok(())
}

pub(super) fn without_new_defaults(
    file: &Path,
    groups: &mut [GroupSpec],
    stored: &BTreeMap<GroupName, GroupSpec>,
) {
    let named = NamedKeys::load(file);
    keep(groups, stored, |spec, key| {
        spec.is_redis() && NEW_DEFAULTS.contains(&key) && named.get(spec, key).is_none()
    });
}

/// Keeps each key that is in `file` as it was in `former`. A default that follows another key changes with that one.
pub(super) async fn where_unedited(
    [former, file]: [&Path; 2],
    groups: &mut [GroupSpec],
    client: &Client,
) -> Result<(), Failure> {
    let (were, are) = (NamedKeys::load(former), NamedKeys::load(file));
    let before: BTreeMap<_, _> = GroupsFile::load(former)
        .unwrap_or_default()
        .into_iter()
        .map(|spec| (spec.name.clone(), spec))
        .collect();
    keep(groups, &stored(client).await?, |spec, key| {
        let is_unedited = |key| were.get(spec, key) == are.get(spec, key);
        // The default of `durability` also follows the members, and an edit of those must not lower it.
        let has_same_default =
            |before| same_value(before, spec, key) || (key == "durability" && is_unedited("fence"));
        is_unedited(key) && before.get(&spec.name).is_some_and(has_same_default)
    });
    Ok(())
}

/// Stored values that exclude what the file says give way to it.
fn keep(
    groups: &mut [GroupSpec],
    stored: &BTreeMap<GroupName, GroupSpec>,
    keeps: impl Fn(&GroupSpec, &str) -> bool,
) {
    for spec in groups {
        if let Some(kept) =
            stored.get(&spec.name).and_then(|stored| keeping(spec, stored, |key| keeps(spec, key)))
        {
            *spec = kept;
        }
    }
}
