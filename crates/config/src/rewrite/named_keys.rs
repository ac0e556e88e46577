//! Applies only a part of a groups.toml to a stored group.

use super::groups::{keys, members, table};
use crate::{GroupsFile, section};
use primacy_core::GroupSpec;
use std::collections::BTreeMap;
use std::path::Path;
use toml::{Table, Value};

/// The keys that a groups.toml names itself, by the kind and the name of their table. Its other keys have their defaults.
#[derive(Debug, Default)]
pub struct NamedKeys(BTreeMap<(String, String), Table>);

impl NamedKeys {
    /// A file that cannot be read names no key.
    pub fn load(path: &Path) -> NamedKeys {
        let mut named = NamedKeys::default();
        for (kind, tables) in section::read(path).unwrap_or_default() {
            for table in tables.as_array().into_iter().flatten().filter_map(Value::as_table) {
                let name = table.get("name").and_then(Value::as_str).unwrap_or_default();
                named.0.insert((kind.clone(), name.to_owned()), table.clone());
            }
        }
        named
    }

    /// The value as the file has it for this group.
    pub fn get(&self, spec: &GroupSpec, key: &str) -> Option<&Value> {
        self.0.get(&(spec.kind.word().to_owned(), spec.service_name().to_string()))?.get(key)
    }
}

/// Whether a key has one value in both groups, be that its default.
pub fn same_value(a: &GroupSpec, b: &GroupSpec, key: &str) -> bool {
    let value = |spec| keys(spec).into_iter().find(|(name, _)| *name == key).and_then(|(_, value)| value);
    value(a) == value(b)
}

/// `listed` with the values of `stored` for the keys that `keeps` chooses. None if those do not fit its other keys.
pub fn keeping(listed: &GroupSpec, stored: &GroupSpec, keeps: impl Fn(&str) -> bool) -> Option<GroupSpec> {
    if listed == stored || listed.kind.word() != stored.kind.word() {
        return Some(listed.clone());
    }
    let mut chosen = keys(listed);
    chosen.retain(|(key, _)| !keeps(key));
    chosen.extend(keys(stored).into_iter().filter(|(key, _)| keeps(key)));
    GroupsFile::parse(&(table(listed.kind.word(), &chosen) + &members(listed))).ok()?.pop()
}
