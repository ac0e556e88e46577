//! The sections of `groups.toml` that belong to no group.

use super::groups::texts;
use super::section::{Section, ValueError, parsed, string, word};
use primacy_core::Window;
use primacy_core::{AccessRole, DrillPlan, Grant, GroupPattern, Identity};
use toml::Value;

/// What a file says about the settings. What it does not mention stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileSettings {
    /// `[[grant]]`.
    pub grants: Option<Vec<Grant>>,
    /// `[[drill]]`.
    pub drills: Option<Vec<DrillPlan>>,
}

pub(super) fn read(root: &Section<'_>) -> FileSettings {
    let has = |key| root.names().any(|name| name == key);
    let grants = root.sections("grant").into_iter().filter_map(read_grant).flatten().collect();
    let drills = root.sections("drill").into_iter().filter_map(read_drill).collect();
    FileSettings { grants: has("grant").then_some(grants), drills: has("drill").then_some(drills) }
}

fn read_drill(section: Section<'_>) -> Option<DrillPlan> {
    let long = |value: &Value| {
        let text = string(value, "a duration", "\"30d\"")?;
        let time = humantime::parse_duration(text)
            .ok()
            .filter(|time| (1..=3_660 * 86_400).contains(&time.as_secs()));
        let wrong = || {
            ValueError::new(format!("{text:?} is no duration from 1s to 3660d"), "write one such as \"30d\"")
        };
        time.map(|time| time.as_millis() as u64).ok_or_else(wrong)
    };
    let groups = section.required("groups", "groups = [\"*\"]", patterns);
    let (every_ms, notice_ms) =
        (section.required("every", "every = \"30d\"", long), section.optional("notice", long));
    let window = section.optional("window", |v| {
        const EXAMPLE: &str = "\"Sun 03:00-05:00 Europe/Berlin\"";
        parsed::<Window>(v, "a window", EXAMPLE).and(string(v, "a window", EXAMPLE)).map(str::to_owned)
    });
    section.finish();
    Some(DrillPlan {
        groups: groups?,
        every_ms: every_ms?,
        notice_ms: notice_ms.unwrap_or(86_400_000),
        window,
    })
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

fn patterns(value: &Value) -> Result<Vec<GroupPattern>, ValueError> {
    let texts = texts(value, "patterns", "[\"features\", \"shop-*\"]")?;
    texts.into_iter().map(|text| parsed(&Value::from(text), "a pattern", "\"shop-*\"")).collect()
}
