//! Describes what an apply would change, in readable lines.

use primacy_core::{
    BackupSpec, CollectOrdered, FailoverMode, FencePolicy, Group, GroupKind, GroupName, GroupSpec,
    LossBudget, MemberSpec, MirrorSpec, OnNoSite, Probe, RedisSpec, State,
};
use primacy_wire::v1;
use std::collections::BTreeMap;
use std::time::Duration;

/// One change for each group that is named or removed.
pub(super) fn changes(state: &State, wanted: &[GroupSpec], prune: bool) -> Vec<v1::Change> {
    let mut all: Vec<v1::Change> =
        wanted.iter().map(|spec| one(state.groups.get(&spec.name), spec)).collect();
    if prune {
        let wanted = by_name(wanted);
        let gone = state.groups.values().filter(|g| !wanted.contains_key(&g.spec.name));
        all.extend(gone.map(removed));
    }
    all
}

pub(super) fn by_name(groups: &[GroupSpec]) -> BTreeMap<&GroupName, &GroupSpec> {
    groups.iter().map(|group| (&group.name, group)).collect_ordered()
}

fn change(spec: &GroupSpec, kind: v1::ChangeKind, lines: Vec<String>) -> v1::Change {
    v1::Change { group: spec.name.to_string(), kind: kind.into(), lines }
}

fn removed(group: &Group) -> v1::Change {
    let lines =
        group.primary.iter().map(|p| format!("{} stays the primary, but no node watches it", p.member));
    change(&group.spec, v1::ChangeKind::Removed, lines.collect())
}

fn one(known: Option<&Group>, wanted: &GroupSpec) -> v1::Change {
    let Some(known) = known else {
        let lines = wanted.members.iter().map(|m| format!("member {}: {}", m.name, describe(m)));
        let alias = wanted.redis().and_then(|redis| redis.sentinel_name.as_ref());
        let alias = alias.into_iter().map(|name| format!("sentinel_name: {name:?}"));
        return change(wanted, v1::ChangeKind::Created, alias.chain(lines).collect());
    };
    if known.spec == *wanted {
        return change(wanted, v1::ChangeKind::Unchanged, vec![]);
    }
    let mut lines = Vec::new();
    let pairs = settings(&known.spec).into_iter().zip(settings(wanted));
    lines.extend(changed(
        pairs.filter(|((key, _), (other, _))| key == other).map(|((key, a), (_, b))| (key, a, b)),
    ));
    let objectives = |spec: &GroupSpec| {
        let (policy, none) = (&spec.policy, || "none".to_owned());
        let after = policy.after.iter().map(ToString::to_string).reduce(|a, b| format!("{a} {b}"));
        [
            policy.rto_ms.map(time),
            policy.rpo.map(|rpo| rpo.to_string()),
            after,
            Some(policy.priority.to_string()),
            Some(policy.failback_ms.map_or_else(|| "off".to_owned(), time)),
        ]
        .map(|value| value.unwrap_or_else(none))
    };
    let values = objectives(&known.spec).into_iter().zip(objectives(wanted));
    lines.extend(changed(
        ["rto", "rpo", "after", "priority", "failback"]
            .into_iter()
            .zip(values)
            .map(|(key, (a, b))| (key, a, b)),
    ));
    let canary = |spec: &GroupSpec| spec.policy.canary.word().to_owned();
    lines.extend(changed([("canary", canary(&known.spec), canary(wanted))]));
    lines.extend(mirror_lines(known.spec.mirror(), wanted.mirror()));
    lines.extend(member_lines(&known.spec, wanted));
    if lines.is_empty() {
        lines.push("the order of the members".to_owned());
    }
    change(wanted, v1::ChangeKind::Changed, lines)
}

fn settings(spec: &GroupSpec) -> Vec<(&'static str, String)> {
    let approvals = ("approvals", (1 + u8::from(spec.policy.needs_approval)).to_string());
    let durability = ("durability", spec.durability().word().to_owned());
    let backup = |of: fn(&BackupSpec) -> Option<String>| {
        spec.backup().and_then(of).unwrap_or_else(|| "off".to_owned())
    };
    let of_kind = match &spec.kind {
        GroupKind::Redis(redis) => vec![
            ("max_loss", redis.max_loss.to_string()),
            ("fence", fence(redis.fence).to_owned()),
            ("tail_max", size(redis.tail_max_bytes)),
            ("may_kill", redis.may_kill.to_string()),
            ("rewind", redis.rewinds.to_string()),
            ("busy_max", time(redis.busy_max_ms)),
            durability,
            ("on_no_site", answer(redis.on_no_site).to_owned()),
            ("entrance", redis.entrance.word().to_owned()),
            approvals,
            ("users", redis.users.word().to_owned()),
            ("backup_store", backup(|backup| Some(backup.store.clone()))),
            ("backup_key", backup(|backup| Some(backup.key.clone()))),
            ("backup_retention", backup(|backup| Some(time(backup.retention_ms)))),
            ("backup_test", backup(|backup| backup.test_every_ms.map(time))),
            ("announce", announced(redis)),
            (
                "sentinel_name",
                redis.sentinel_name.as_ref().map_or_else(|| "none".to_owned(), |name| format!("{name:?}")),
            ),
        ],
        GroupKind::Endpoint => vec![approvals],
        GroupKind::Kafka(kafka) => vec![
            durability,
            (
                "site_topics",
                if kafka.site_topics.is_empty() { "all".to_owned() } else { kafka.site_topics.join(" ") },
            ),
            ("on_no_site", answer(kafka.on_no_site).to_owned()),
            ("enforce_lag", kafka.enforce_lag.to_string()),
            ("transaction_wait", time(kafka.transaction_wait_ms)),
            ("drain_timeout", time(kafka.drain_timeout_ms)),
            approvals,
        ],
    };
    [vec![("failover", mode(spec.failover).to_owned()), ("down_after", time(spec.down_after_ms))], of_kind]
        .concat()
}

fn mirror_lines(known: Option<&MirrorSpec>, wanted: Option<&MirrorSpec>) -> Vec<String> {
    let settings = |m: &MirrorSpec| {
        let rate = m.rate_max_bytes.map_or_else(|| "no limit".to_owned(), |rate| format!("{}/s", size(rate)));
        [
            ("mirror", m.engine.word().to_owned()),
            ("topics", m.topics.join(" ")),
            (
                "exclude_topics",
                if m.exclude_topics.is_empty() { "none".to_owned() } else { m.exclude_topics.join(" ") },
            ),
            ("groups", m.groups.join(" ")),
            ("mirror_rate", rate),
            ("gaps", m.gaps.word().to_owned()),
            ("max_lag", m.max_lag.to_string()),
            ("entrance", m.entrance.word().to_owned()),
            ("rejoin", m.rejoin.word().to_owned()),
            ("delete_after", time(m.delete_after_ms)),
        ]
    };
    let (Some(known), Some(wanted)) = (known, wanted) else { return vec![] };
    let pairs = settings(known).into_iter().zip(settings(wanted));
    changed(pairs.map(|((key, a), (_, b))| (key, a, b))).collect()
}

/// One line for each setting whose two values differ.
fn changed(
    settings: impl IntoIterator<Item = (&'static str, String, String)>,
) -> impl Iterator<Item = String> {
    let differ = settings.into_iter().filter(|(_, a, b)| a != b);
    differ.map(|(key, a, b)| format!("{key}: {a} -> {b}"))
}

fn member_lines(known: &GroupSpec, wanted: &GroupSpec) -> Vec<String> {
    let mut lines = Vec::new();
    for m in &wanted.members {
        match known.member(&m.name) {
            None => lines.push(format!("member {}: added, {}", m.name, describe(m))),
            Some(before) if before != m => {
                lines.push(format!("member {}: {} -> {}", m.name, describe(before), describe(m)));
            }
            Some(_) => {}
        }
    }
    let gone = known.members.iter().filter(|m| wanted.member(&m.name).is_none());
    lines.extend(gone.map(|m| format!("member {}: removed", m.name)));
    lines
}

fn describe(m: &MemberSpec) -> String {
    let probe = match &m.probe {
        Probe::Native => String::new(),
        Probe::Tcp => ", probe tcp".to_owned(),
        Probe::Http { path } => format!(", probe http:{path}"),
        Probe::Cluster { bootstrap } => match bootstrap.get(1..) {
            Some([]) | None => String::new(),
            Some(more) => {
                let more: Vec<String> = more.iter().map(ToString::to_string).collect();
                format!(" {}", more.join(" "))
            }
        },
    };
    format!("{} at {}, priority {}{probe}", m.site, m.address, m.priority)
}

fn mode(mode: FailoverMode) -> &'static str {
    match mode {
        FailoverMode::Automatic => "automatic",
        FailoverMode::Manual => "manual",
    }
}

fn fence(policy: FencePolicy) -> &'static str {
    match policy {
        FencePolicy::Witness => "witness",
        FencePolicy::None => "none",
    }
}

fn answer(on_no_site: OnNoSite) -> &'static str {
    match on_no_site {
        OnNoSite::Refuse => "refuse",
        OnNoSite::Degrade => "degrade",
    }
}

fn announced(redis: &RedisSpec) -> String {
    let all: Vec<String> = redis.announced.iter().map(|(member, at)| format!("{member} as {at}")).collect();
    if all.is_empty() { "none".to_owned() } else { all.join(", ") }
}

fn size(bytes: u64) -> String {
    LossBudget::Bytes(bytes).to_string()
}

fn time(ms: u64) -> String {
    humantime::format_duration(Duration::from_millis(ms)).to_string()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use primacy_config::GroupsFile;
    use primacy_core::{Command, WallTime};

    const FILE: &str = r#"
[[redis]]
name = "features"
[[redis.member]]
name = "east-a"
site = "east"
address = "10.0.0.1:6379"
[[redis.member]]
name = "west-a"
site = "west"
address = "10.0.0.2:6379"
"#;

    fn told(state: &State, file: &str) -> String {
        let wanted = GroupsFile::parse(file).unwrap();
        let tell = |c: v1::Change| format!("{} {}: {}", c.kind().as_str_name(), c.group, c.lines.join(" | "));
        changes(state, &wanted, true).into_iter().map(tell).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn changes_are_described_in_readable_lines() {
        let mut state = State::default();
        assert_eq!(
            told(&state, FILE),
            "CHANGE_KIND_CREATED features: member east-a: east at 10.0.0.1:6379, priority 100 | \
             member west-a: west at 10.0.0.2:6379, priority 100"
        );
        let groups = GroupsFile::parse(FILE).unwrap();
        let command = Command::ConfigureGroups { groups, prune: true, by: "t".into(), at: WallTime(1) };
        state.apply(1, &command).unwrap();
        assert_eq!(told(&state, FILE), "CHANGE_KIND_UNCHANGED features: ");
        let edited = FILE
            .replace(
                "name = \"features\"",
                "name = \"features\"\ndown_after = \"2s\"\nfailover = \"manual\"\ntail_max = \"1 GiB\"\ndurability = \"local\"",
            )
            .replace("10.0.0.2:6379", "10.0.0.3:6379");
        assert_eq!(
            told(&state, &edited),
            "CHANGE_KIND_CHANGED features: failover: automatic -> manual | down_after: 1s -> 2s | \
             tail_max: 64 MiB -> 1 GiB | durability: site -> local | \
             member west-a: west at 10.0.0.2:6379, priority 100 -> west at 10.0.0.3:6379, priority 100"
        );
        assert_eq!(told(&state, ""), "CHANGE_KIND_REMOVED features: ");
    }
}
