//! Writes the groups of a cluster as a groups.toml.

use super::{TableText, quoted, tables};
use crate::{FileSettings, GroupsFile};
use primacy_core::{
    Address, BackupSpec, DrillPlan, FailoverMode, FencePolicy, GroupKind, GroupName, GroupPattern, GroupSpec,
    KafkaSpec, LossBudget, MemberSpec, MirrorSpec, OnNoSite, Policy, Probe, RedisSpec, Settings,
};
use std::fmt::Display;
use std::time::Duration;

/// Keys with their values in TOML. A key without a value is left out.
pub(super) type Keys = Vec<(&'static str, Option<String>)>;

/// A file that changes nothing in a cluster with these groups and settings. It keeps what is in force of the file `before`.
/// None if a group has a setting that no file gives.
pub fn groups(before: &str, groups: &[GroupSpec], settings: &Settings) -> Option<String> {
    let tables = tables(before);
    let named = |name| tables.iter().filter(move |table| table.name == name).map(|table| table.text.clone());
    let mut parts = Vec::new();
    let (mut groups, mut last_head) = (Vec::from_iter(groups), String::new());
    // The shards of a Redis Cluster share one table.
    for run in groups.chunk_by_mut(|a, b| a.service_name() == b.service_name()) {
        run.sort_by_key(|spec| spec.shard().map(|shard| shard.number));
    }
    for spec in groups {
        let members = members(spec);
        let fits = |head: &String| {
            GroupsFile::parse(&format!("{head}{members}"))
                .is_ok_and(|read| read == std::slice::from_ref(spec))
        };
        if spec.shard().is_some() && fits(&last_head) {
            parts.push(members);
            continue;
        }
        let kept =
            named(spec.kind.word()).filter(|head| head.contains(spec.service_name().as_str())).find(fits);
        last_head = kept.or_else(|| shortest_head(spec, fits))?;
        parts.push(format!("{last_head}{members}"));
    }
    let is_granted = |text: &String| {
        settings_in(text)
            .and_then(|file| file.grants)
            .is_some_and(|grants| grants.iter().all(|grant| settings.grants.contains(grant)))
    };
    parts.extend(named("grant").filter(is_granted));
    for plan in &settings.drills {
        let fits = |text: &String| {
            settings_in(text).and_then(|file| file.drills).is_some_and(|plans| plans.contains(plan))
        };
        parts.push(named("drill").find(fits).unwrap_or_else(|| drill(plan)));
    }
    Some(parts.iter().map(|part| part.trim_start()).collect::<Vec<_>>().join("\n"))
}

/// The file `before` with one more shard, behind the others of its Redis Cluster. All lines stay.
pub fn with_shard(before: &str, cluster: &GroupName, number: u16, members: &[MemberSpec]) -> String {
    let (tables, new) = (tables(before), shard(number, members));
    let Some(head) = head_of(&tables, cluster) else {
        return [before, &table("redis", &vec![word("name", cluster)]), &new].concat();
    };
    let below = tables[head + 1..].iter().take_while(|table| table.name.starts_with("redis.")).count();
    let mut lines: Vec<&str> = before.split_inclusive('\n').collect();
    lines.insert(tables[..=head + below].iter().map(|table| table.text.lines().count()).sum(), &new);
    lines.concat()
}

/// The file `before` with one more line of keys for a Redis group or a Redis Cluster. None if it has no `[[redis]]` for that.
pub fn with_line(before: &str, name: &GroupName, line: &str) -> Option<String> {
    let tables = tables(before);
    let end = tables[..=head_of(&tables, name)?].iter().map(|table| table.text.lines().count()).sum();
    let mut lines: Vec<&str> = before.split_inclusive('\n').collect();
    let has_end = lines[..end].last()?.ends_with('\n');
    lines.splice(end..end, [if has_end { "" } else { "\n" }, line]);
    Some(lines.concat())
}

fn head_of(tables: &[TableText<'_>], name: &GroupName) -> Option<usize> {
    let is_head = |text: &str| {
        let head = text.parse::<toml::Table>().ok()?;
        Some(head.get("redis")?.get(0)?.get("name")?.as_str()? == name.as_str())
    };
    tables.iter().rposition(|table| is_head(&table.text) == Some(true))
}

fn settings_in(text: &str) -> Option<FileSettings> {
    GroupsFile::from_table(&text.parse().ok()?).ok().map(|(_, settings)| settings)
}

/// Leaves out each key that has its default. Only the parser knows the defaults, and some depend on other keys.
fn shortest_head(spec: &GroupSpec, fits: impl Fn(&String) -> bool) -> Option<String> {
    let (name, mut keys) = (spec.kind.word(), keys(spec));
    for n in (0..keys.len()).rev() {
        let value = keys[n].1.take();
        if !fits(&table(name, &keys)) {
            keys[n].1 = value;
        }
    }
    Some(table(name, &keys)).filter(fits)
}

/// The patterns name every field, so that a new one cannot be forgotten.
pub(super) fn keys(spec: &GroupSpec) -> Keys {
    let GroupSpec { name: _, kind, failover, down_after_ms, policy, members: _ } = spec;
    let Policy { needs_approval, rto_ms, rpo, after, priority, failback_ms, canary } = policy;
    let failover = match failover {
        FailoverMode::Automatic => "automatic",
        FailoverMode::Manual => "manual",
    };
    let mut keys = vec![
        word("name", spec.service_name()),
        word("failover", failover),
        ("down_after", Some(time(*down_after_ms))),
        ("approvals", needs_approval.then(|| "2".to_owned())),
        ("rto", rto_ms.map(time)),
        ("rpo", rpo.map(quoted)),
        ("after", list(after)),
        ("priority", Some(priority.to_string())),
        ("failback", failback_ms.map(time)),
        ("canary", spec.has_data().then(|| quoted(canary.word()))),
    ];
    keys.extend(match kind {
        GroupKind::Redis(redis) => redis_keys(redis),
        GroupKind::Kafka(kafka) => kafka_keys(kafka),
        GroupKind::Endpoint => vec![],
    });
    keys
}

fn redis_keys(redis: &RedisSpec) -> Keys {
    let RedisSpec {
        max_loss,
        fence,
        tail_max_bytes,
        may_kill,
        rewinds,
        busy_max_ms,
        durability,
        on_no_site,
        entrance,
        announced: _,
        shard: _,
        sentinel_name,
        users,
        backup,
    } = redis;
    let fence = match fence {
        FencePolicy::Witness => "witness",
        FencePolicy::None => "none",
    };
    let mut keys = vec![
        word("max_loss", max_loss),
        word("fence", fence),
        word("tail_max", LossBudget::Bytes(*tail_max_bytes)),
        ("may_kill", Some(may_kill.to_string())),
        ("rewind", Some(rewinds.to_string())),
        ("busy_max", Some(time(*busy_max_ms))),
        word("durability", durability.word()),
        word("on_no_site", answer(*on_no_site)),
        word("entrance", entrance.word()),
        ("sentinel_name", sentinel_name.as_ref().map(quoted)),
        word("users", users.word()),
    ];
    if let Some(BackupSpec { store, key, retention_ms, test_every_ms }) = backup {
        keys.extend([
            word("backup_store", store),
            word("backup_key", key),
            ("backup_retention", Some(time(*retention_ms))),
            ("backup_test", Some(test_every_ms.map_or_else(|| quoted("off"), time))),
        ]);
    }
    keys
}

fn kafka_keys(kafka: &KafkaSpec) -> Keys {
    let KafkaSpec {
        durability,
        mirror,
        site_topics,
        on_no_site,
        enforce_lag,
        transaction_wait_ms,
        drain_timeout_ms,
    } = kafka;
    let MirrorSpec {
        engine,
        topics,
        exclude_topics,
        groups,
        rate_max_bytes,
        gaps,
        max_lag,
        entrance,
        rejoin,
        delete_after_ms,
    } = mirror;
    vec![
        ("topics", list(topics)),
        ("exclude_topics", list(exclude_topics)),
        ("groups", list(groups)),
        word("durability", durability.word()),
        ("site_topics", list(site_topics)),
        word("on_no_site", answer(*on_no_site)),
        ("enforce_lag", Some(enforce_lag.to_string())),
        word("mirror", engine.word()),
        ("mirror_rate", rate_max_bytes.map(|rate| format!("\"{}/s\"", LossBudget::Bytes(rate)))),
        word("entrance", entrance.word()),
        word("gaps", gaps.word()),
        word("max_lag", max_lag),
        word("rejoin", rejoin.word()),
        ("delete_after", Some(time(*delete_after_ms))),
        ("transaction_wait", Some(time(*transaction_wait_ms))),
        ("drain_timeout", Some(time(*drain_timeout_ms))),
    ]
}

pub(super) fn members(spec: &GroupSpec) -> String {
    if let Some(of) = spec.shard() {
        return shard(of.number, &spec.members);
    }
    let announced = |m: &MemberSpec| spec.redis().and_then(|redis| redis.announced.get(&m.name));
    spec.members.iter().map(|m| member(spec.kind.word(), m, announced(m))).collect()
}

fn shard(number: u16, members: &[MemberSpec]) -> String {
    let mut text = table("redis.shard", &vec![("number", Some(number.to_string()))]);
    text.extend(members.iter().map(|m| member("redis.shard", m, None)));
    text
}

fn member(parent: &str, member: &MemberSpec, announced: Option<&Address>) -> String {
    let MemberSpec { name, site, address, priority, probe } = member;
    let mut keys = vec![word("name", name), word("site", site)];
    match probe {
        Probe::Native | Probe::Tcp => keys.push(word("address", address)),
        Probe::Http { path } => {
            keys.extend([word("address", address), word("probe", format!("http:{path}"))]);
        }
        Probe::Cluster { bootstrap } => keys.push(("bootstrap", list(bootstrap))),
    }
    keys.extend([("announce", announced.map(quoted)), ("priority", Some(priority.to_string()))]);
    table(&format!("{parent}.member"), &keys)
}

fn drill(DrillPlan { groups, every_ms, notice_ms, window }: &DrillPlan) -> String {
    let keys = vec![
        ("groups", list(groups.iter().map(GroupPattern::as_str))),
        ("every", Some(time(*every_ms))),
        ("notice", Some(time(*notice_ms))),
        ("window", window.as_ref().map(quoted)),
    ];
    table("drill", &keys)
}

pub(super) fn table(name: &str, keys: &Keys) -> String {
    let given = || keys.iter().filter_map(|(key, value)| Some((key, value.as_ref()?)));
    let width = given().map(|(key, _)| key.len()).max().unwrap_or(0);
    let lines: Vec<String> = given().map(|(key, value)| format!("{key:width$} = {value}\n")).collect();
    format!("\n[[{name}]]\n{}", lines.concat())
}

fn word(key: &'static str, value: impl Display) -> (&'static str, Option<String>) {
    (key, Some(quoted(value)))
}

fn time(ms: u64) -> String {
    quoted(humantime::format_duration(Duration::from_millis(ms)))
}

fn list(items: impl IntoIterator<Item: Display>) -> Option<String> {
    let items: Vec<String> = items.into_iter().map(quoted).collect();
    (!items.is_empty()).then(|| format!("[{}]", items.join(", ")))
}

fn answer(on_no_site: OnNoSite) -> &'static str {
    match on_no_site {
        OnNoSite::Refuse => "refuse",
        OnNoSite::Degrade => "degrade",
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const FILE: &str = r#"
# Ours.
[[redis]]
name = "features"
max_loss = "1500ms"
approvals = 2
failback = "90s"
backup_store = "vault"
backup_retention = "45d"
backup_test = "off"
sentinel_name = "shop:cache"
[[redis.member]]
name = "a"
site = "east"
address = "rediss://[::1]:1"
announce = "localhost:9"
[[redis.member]]
name = "b"
site = "west"
address = "rediss://[::1]:2"
priority = 0
[[kafka]]
name = "events"
topics = ['a\..*']
durability = "site"
failover = "manual"
mirror_rate = "5 MiB/s"
member = [{ name = "a", site = "east", bootstrap = ["localhost:3", "localhost:4"] }, { name = "b", site = "west", bootstrap = ["localhost:5"] }]
[[endpoint]]
name = "model"
after = ["features"]
member = [{ name = "a", site = "east", address = "localhost:6", probe = "http:/up" }, { name = "b", site = "west", address = "localhost:7" }]
[[grant]]
identity = "revoked"
role = "admin"
[[drill]]
groups = ["*"]
every = "45d"
"#;

    #[test]
    fn a_rewritten_file_has_what_is_in_force_and_keeps_comments() {
        let (specs, drills) = (GroupsFile::parse(FILE).unwrap(), settings_in(FILE).unwrap().drills);
        let settings = Settings { drills: drills.clone().unwrap(), ..Settings::default() };
        for before in ["", FILE, &FILE.replace("1500ms", "2s")] {
            let text = groups(before, &specs, &settings).unwrap();
            assert_eq!(GroupsFile::parse(&text).unwrap(), specs);
            assert_eq!(settings_in(&text).unwrap(), FileSettings { grants: None, drills: drills.clone() });
            assert_eq!(text.contains("# Ours."), before == FILE, "{text}");
            assert!(!text.contains("tail_max"), "{text}");
        }
    }
}
