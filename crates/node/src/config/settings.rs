//! The sections of `groups.toml` that belong to no group.

use super::groups::texts;
use super::section::{Section, Wrong, parsed, word};
use primacy_core::{AccessRole, Grant, GroupPattern, Identity};
use toml::Value;

/// What a file says about the settings. What it does not mention stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileSettings {
    /// `[[grant]]`.
    pub grants: Option<Vec<Grant>>,
}

pub(super) fn read(root: &Section<'_>) -> FileSettings {
    let has = |key| root.names().any(|name| name == key);
    let grants = root.sections("grant").into_iter().filter_map(read_grant).flatten().collect();
    FileSettings { grants: has("grant").then_some(grants) }
}

fn read_grant(section: Section<'_>) -> Option<Vec<Grant>> {
    let identity = section
        .required("identity", "identity = \"alice\"", |v| parsed::<Identity>(v, "an identity", "\"alice\""));
    let roles = AccessRole::ALL.map(|role| (role.word(), role));
    let role = section.required("role", "role = \"operator\"", |v| word(v, &roles));
    let groups = section.optional("groups", patterns).unwrap_or_else(|| vec![GroupPattern::all()]);
    section.finish();
    let (identity, role) = (identity?, role?);
    Some(groups.into_iter().map(|groups| Grant { identity: identity.clone(), role, groups }).collect())
}

fn patterns(value: &Value) -> Result<Vec<GroupPattern>, Wrong> {
    let texts = texts(value, "patterns", "[\"features\", \"shop-*\"]")?;
    texts.into_iter().map(|text| parsed(&Value::from(text), "a pattern", "\"shop-*\"")).collect()
}
