//! `groups.toml`: the groups, the same file for every node.

mod kafka;
mod shards;

pub(crate) use kafka::how_to_mirror;

use super::section::{
    self, Findings, Section, ValueError, boolean, duration, integer, parsed, plain_address, string, word,
};
use super::{FileSettings, Problem, Problems, settings};
use primacy_core::state::apply::{Unlisted, check_groups};
use primacy_core::{
    Address, CanaryMode, CollectOrdered, Durability, Entrance, FailoverMode, FencePolicy, GroupKind,
    GroupName, GroupSpec, LossBudget, MemberName, MemberSpec, OnNoSite, Policy, Probe, RedisSpec, Rejected,
    SiteName, State, UserPolicy,
};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use toml::{Table, Value};

const DOWN_AFTER: Duration = Duration::from_secs(1);
const PRIORITY: u64 = 100;
const REDIS_MEMBER: MemberKeys =
    MemberKeys { example: "east-a", addresses: one_address, probe: |_, _| Probe::Native };

/// The file with the groups.
pub struct GroupsFile;

impl GroupsFile {
    /// Reads and checks a `groups.toml`.
    ///
    /// # Errors
    /// All problems of the file at once.
    pub fn load(path: &Path) -> Result<Vec<GroupSpec>, Problems> {
        GroupsFile::load_all(path).map(|(groups, _)| groups)
    }

    /// Reads and checks a `groups.toml`. Returns the groups, and the settings that belong to no group.
    ///
    /// # Errors
    /// As [`GroupsFile::load`].
    pub fn load_all(path: &Path) -> Result<(Vec<GroupSpec>, FileSettings), Problems> {
        GroupsFile::from_table(&section::read(path)?)
    }

    /// Checks the text of a `groups.toml`.
    ///
    /// # Errors
    /// As [`GroupsFile::load`].
    pub fn parse(text: &str) -> Result<Vec<GroupSpec>, Problems> {
        let table = section::parse(text).map_err(|wrong| wrong.of("groups.toml"))?;
        GroupsFile::from_table(&table).map(|(groups, _)| groups)
    }

    pub(crate) fn from_table(table: &Table) -> Result<(Vec<GroupSpec>, FileSettings), Problems> {
        let findings = Findings::default();
        let root = Section::new("", table, &findings);
        let listed: [(Reader, Vec<Section<'_>>); 3] = [
            (read_redis, root.sections(Kind::Redis.key())),
            (|section| kafka::read(section).map(|group| vec![group]), root.sections(Kind::Kafka.key())),
            (|section| read_endpoint(section).map(|group| vec![group]), root.sections(Kind::Endpoint.key())),
        ];
        let settings = settings::read(&root);
        root.finish();
        let mut whole = true;
        let mut groups = Vec::new();
        for (read, section) in
            listed.into_iter().flat_map(|(read, all)| all.into_iter().map(move |s| (read, s)))
        {
            match read(section) {
                Some(read) => groups.extend(read),
                None => whole = false,
            }
        }
        shards::expand_after(&mut groups);
        let mut problems = findings.into_vec();
        problems.extend(check(&groups).into_iter().chain(circles(&groups)));
        if whole && problems.is_empty() { Ok((groups, settings)) } else { Err(Problems(problems)) }
    }
}

type Reader = fn(Section<'_>) -> Option<Vec<GroupSpec>>;

/// The kind of the group that a table describes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Redis,
    Kafka,
    Endpoint,
}

impl Kind {
    fn key(self) -> &'static str {
        match self {
            Kind::Redis => "redis",
            Kind::Kafka => "kafka",
            Kind::Endpoint => "endpoint",
        }
    }
}

/// The settings that groups of every kind have.
struct Common {
    name: Option<GroupName>,
    failover: FailoverMode,
    down_after_ms: u64,
    policy: Policy,
}

impl Common {
    fn into_spec(self, kind: GroupKind, members: Vec<MemberSpec>) -> Option<GroupSpec> {
        let Common { name, failover, down_after_ms, policy } = self;
        Some(GroupSpec { name: name?, kind, failover, down_after_ms, policy, members })
    }
}

fn read_common(section: &mut Section<'_>, kind: Kind, failover: FailoverMode) -> Common {
    let name = section.required("name", "name = \"features\"", |v| {
        parsed::<GroupName>(v, "a group's name", "\"features\"")
    });
    if let Some(name) = &name {
        section.rename(format!("{}.{name}", kind.key()));
    }
    let modes = [("automatic", FailoverMode::Automatic), ("manual", FailoverMode::Manual)];
    let failover = section.optional("failover", |v| word(v, &modes)).unwrap_or(failover);
    let down_after = section.optional("down_after", |v| duration(v, "\"1s\"")).unwrap_or(DOWN_AFTER);
    let policy = Policy {
        needs_approval: section.optional("approvals", |v| integer(v, 1, 2)) == Some(2),
        rto_ms: section.optional("rto", |v| duration(v, "\"5s\"")).map(|rto| rto.as_millis() as u64),
        rpo: section.optional("rpo", |v| rpo(v, kind)),
        after: section.optional("after", names).unwrap_or_default(),
        priority: section.optional("priority", |v| integer(v, 0, u64::from(u32::MAX))).unwrap_or(0) as u32,
        failback_ms: section.optional("failback", failback).flatten(),
        // The canary has no client for endpoints.
        canary: if kind == Kind::Endpoint { CanaryMode::Off } else { super::canary::read_mode(section) },
    };
    Common { name, failover, down_after_ms: down_after.as_millis().max(1) as u64, policy }
}

fn failback(value: &Value) -> Result<Option<u64>, ValueError> {
    if value.as_str() == Some("off") {
        return Ok(None);
    }
    match duration(value, "\"10m\"")?.as_millis() as u64 {
        ..1_000 => {
            Err(ValueError::new("it is shorter than a second", "write a longer time, such as \"10m\""))
        }
        ms => Ok(Some(ms)),
    }
}

fn rpo(value: &Value, kind: Kind) -> Result<primacy_core::Rpo, ValueError> {
    if value.as_integer() == Some(0) {
        return Ok(primacy_core::Rpo::Bytes(0));
    }
    match parsed(value, "a size, a duration or records", "\"0 bytes\"")? {
        primacy_core::Rpo::Records(1..) if kind != Kind::Kafka => {
            Err(ValueError::new("only Kafka counts records", "write a size or a duration, such as \"1s\""))
        }
        rpo => Ok(rpo),
    }
}

pub(super) fn names(value: &Value) -> Result<Vec<GroupName>, ValueError> {
    let texts = texts(value, "groups", "[\"features\"]")?;
    texts.into_iter().map(|text| parsed(&Value::from(text), "a group's name", "\"features\"")).collect()
}

/// The groups that wait for themselves by `after`, or for such a group.
fn circles(groups: &[GroupSpec]) -> Option<Problem> {
    let mut waiting: Vec<&GroupSpec> = groups.iter().collect();
    loop {
        let names: BTreeSet<&GroupName> = waiting.iter().map(|group| &group.name).collect_ordered();
        let before = waiting.len();
        waiting.retain(|group| group.policy.after.iter().any(|other| names.contains(other)));
        if waiting.len() == before {
            let reason = format!(
                "these groups wait for each other: {}",
                names.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ")
            );
            let key = waiting.first().map(|group| format!("{}.{}.after", group.kind, group.name))?;
            return Some(Problem { key, reason, remedy: "remove one of them from `after`".to_owned() });
        }
    }
}

/// One group, or one for each shard.
fn read_redis(mut section: Section<'_>) -> Option<Vec<GroupSpec>> {
    let common = read_common(&mut section, Kind::Redis, FailoverMode::Automatic);
    let default = RedisSpec::default();
    let max_loss = section.optional("max_loss", |v| parsed(v, "a duration or a size", "\"15s\""));
    let fences = [("witness", FencePolicy::Witness), ("none", FencePolicy::None)];
    let fence = section.optional("fence", |v| word(v, &fences)).unwrap_or(default.fence);
    let durabilities =
        [("async", Durability::Async), ("local", Durability::Local), ("site", Durability::Site)];
    let policies = [UserPolicy::Compare, UserPolicy::Copy].map(|policy| (policy.word(), policy));
    let rewinds = default.rewinds && fence == FencePolicy::Witness && section.lists_none("shard");
    let durability = section.optional("durability", |v| word(v, &durabilities));
    let mut redis = RedisSpec {
        max_loss: max_loss.unwrap_or(default.max_loss),
        fence,
        tail_max_bytes: section.optional("tail_max", size).unwrap_or(default.tail_max_bytes),
        may_kill: section.optional("may_kill", boolean).unwrap_or(default.may_kill),
        rewinds: section.optional("rewind", boolean).unwrap_or(rewinds),
        busy_max_ms: section
            .optional("busy_max", |v| duration(v, "\"10s\""))
            .map_or(default.busy_max_ms, |max| max.as_millis().max(1) as u64),
        durability: durability.unwrap_or(default.durability),
        on_no_site: on_no_site(&section),
        entrance: entrance(&section).unwrap_or(default.entrance),
        sentinel_name: section
            .optional("sentinel_name", |v| string(v, "a name", "\"shop:cache\"").map(str::to_owned)),
        users: section.optional("users", |v| word(v, &policies)).unwrap_or(default.users),
        backup: super::backup::read_spec(&section),
        announced: default.announced,
        shard: None,
    };
    let members = read_members(&section, &REDIS_MEMBER, Some(&mut redis.announced));
    let shards = shards::read(&section, common.name.as_ref());
    section.finish();
    let (whole, shards) = (common.into_spec(GroupKind::Redis(redis), members?)?, shards?);
    let mut groups: Vec<GroupSpec> = shards.into_iter().map(|shard| shard.into_spec(&whole)).collect();
    if groups.is_empty() {
        groups.push(whole);
    }
    if durability.is_none() {
        fit_durability(&mut groups);
    }
    Some(groups)
}

/// Gives the groups of one table the safest durability that the other keys permit.
fn fit_durability(groups: &mut [GroupSpec]) {
    let has_second_site = |spec: &GroupSpec| {
        let mut candidates = spec.members.iter().filter(|member| member.priority > 0);
        candidates.next().is_some_and(|first| candidates.any(|other| other.site != first.site))
    };
    let can_wait_for_site = groups.iter().any(has_second_site);
    for group in groups {
        let GroupKind::Redis(redis) = &mut group.kind else { continue };
        redis.durability = match redis.fence {
            // There is no witness that replies could wait for.
            FencePolicy::None => Durability::Async,
            FencePolicy::Witness if can_wait_for_site => Durability::Site,
            FencePolicy::Witness => Durability::Local,
        };
    }
}

/// An endpoint has no data, so there is nothing to lose or to copy. Gates lead to it only under a lease.
fn read_endpoint(mut section: Section<'_>) -> Option<GroupSpec> {
    let common = read_common(&mut section, Kind::Endpoint, FailoverMode::Automatic);
    let probe = |member: &Section<'_>, _: &[Address]| member.optional("probe", probe).unwrap_or(Probe::Tcp);
    let members =
        read_members(&section, &MemberKeys { example: "east-a", addresses: endpoint_address, probe }, None);
    section.finish();
    common.into_spec(GroupKind::Endpoint, members?)
}

/// How the members of one kind are configured.
struct MemberKeys {
    /// A member's name, for messages.
    example: &'static str,
    /// Reads the addresses of a member. The first one identifies it.
    addresses: fn(&Section<'_>) -> Option<Vec<Address>>,
    probe: fn(&Section<'_>, &[Address]) -> Probe,
}

type AnnouncedAddresses = std::collections::BTreeMap<MemberName, Address>;

/// All members, or `None` if one cannot be read. With `announced`, members may have the key `announce`.
fn read_members(
    section: &Section<'_>,
    shape: &MemberKeys,
    mut announced: Option<&mut AnnouncedAddresses>,
) -> Option<Vec<MemberSpec>> {
    let listed = section.sections("member");
    let expected = listed.len();
    let read = |member| read_member(member, section.path(), shape, announced.as_deref_mut());
    let members: Vec<MemberSpec> = listed.into_iter().filter_map(read).collect();
    (members.len() == expected).then_some(members)
}

fn read_member(
    mut section: Section<'_>,
    group: &str,
    shape: &MemberKeys,
    announced: Option<&mut AnnouncedAddresses>,
) -> Option<MemberSpec> {
    let example = format!("{:?}", shape.example);
    let name = section.required("name", &format!("name = {example}"), |v| {
        parsed::<MemberName>(v, "a member's name", &example)
    });
    if let Some(name) = &name {
        section.rename(format!("{group}.member.{name}"));
    }
    let site =
        section.required("site", "site = \"east\"", |v| parsed::<SiteName>(v, "a site's name", "\"east\""));
    let addresses = (shape.addresses)(&section);
    let priority = section.optional("priority", |v| integer(v, 0, u64::from(u32::MAX))).unwrap_or(PRIORITY);
    let probe = (shape.probe)(&section, addresses.as_deref().unwrap_or_default());
    if let Some(announced) = announced {
        announced.extend(name.clone().zip(section.optional("announce", super::sentinel::announced)));
    }
    section.finish();
    let address = addresses?.into_iter().next()?;
    Some(MemberSpec { name: name?, site: site?, address, priority: priority as u32, probe })
}

fn one_address(section: &Section<'_>) -> Option<Vec<Address>> {
    section.required("address", "address = \"10.0.0.1:6379\"", |v| {
        parsed::<Address>(v, "an address", "\"10.0.0.1:6379\"").map(|address| vec![address])
    })
}

/// An address without TLS: a gate passes bytes on and cannot speak TLS itself.
fn endpoint_address(section: &Section<'_>) -> Option<Vec<Address>> {
    section.required("address", "address = \"10.0.0.1:8000\"", |v| {
        let text = string(v, "an address", "\"10.0.0.1:8000\"")?;
        plain_address(text, "write HOST:PORT").map(|address| vec![address])
    })
}

/// Reads a list of at least one string.
pub(super) fn texts<'v>(value: &'v Value, what: &str, example: &str) -> Result<Vec<&'v str>, ValueError> {
    let remedy = || format!("write a list of {what}, such as {example}");
    let items = value.as_array().ok_or_else(|| ValueError::new("it is not a list", remedy()))?;
    if items.is_empty() {
        return Err(ValueError::new("it is an empty list", remedy()));
    }
    let text = |item: &'v Value| {
        item.as_str().ok_or_else(|| ValueError::new(format!("{item} is not a string"), remedy()))
    };
    items.iter().map(text).collect()
}

/// Reads a size such as `"64 MiB"`.
fn size(value: &Value) -> Result<u64, ValueError> {
    const EXAMPLE: &str = "\"64 MiB\"";
    let text = string(value, "a size", EXAMPLE)?;
    match text.parse::<LossBudget>() {
        Ok(LossBudget::Bytes(bytes)) => Ok(bytes),
        Ok(LossBudget::Any) | Err(_) => {
            let remedy = format!("write a number with its unit, such as {EXAMPLE}");
            Err(ValueError::new(format!("{text:?} is not a size"), remedy))
        }
    }
}

/// Reads a probe: `"tcp"`, or `"http:"` with a path.
fn probe(value: &Value) -> Result<Probe, ValueError> {
    const KNOWN: &str = "\"tcp\" or \"http:/healthz\"";
    match string(value, "a probe", KNOWN)? {
        "tcp" => Ok(Probe::Tcp),
        "grpc" => Err(ValueError::new("this version has no gRPC probe", format!("write {KNOWN}"))),
        text => match text.strip_prefix("http:") {
            Some(path) => Ok(Probe::Http { path: path.to_owned() }),
            None => Err(ValueError::new(format!("{text:?} is not known"), format!("write {KNOWN}"))),
        },
    }
}

/// Checks the groups against the rules. Each is checked by itself first, so that one invalid group does not
/// hide another.
fn check(groups: &[GroupSpec]) -> Vec<Problem> {
    let nothing = State::default();
    let refused =
        |groups: &[GroupSpec]| check_groups(&nothing, groups, Unlisted::Pruned).err().map(problem_of);
    let mut problems: Vec<Problem> = groups.iter().filter_map(|g| refused(std::slice::from_ref(g))).collect();
    if problems.is_empty() {
        problems.extend(refused(groups));
        let prune = true;
        let shared =
            primacy_core::state::shared_clusters::check(&nothing, groups, prune, primacy_kafka::common_name);
        problems.extend(shared.err().map(problem_of));
    }
    let mut seen = BTreeSet::new();
    problems.retain(|p| seen.insert((p.key.clone(), p.reason.clone())));
    problems
}

/// Converts a rejected configuration into a problem of the file.
pub fn problem_of(rejected: Rejected) -> Problem {
    match rejected {
        Rejected::InvalidGroup { key, reason, remedy } => Problem { key, reason, remedy },
        Rejected::TransitionInProgress { ref group, .. } | Rejected::UnknownGroup { ref group } => Problem {
            key: group.to_string(),
            reason: rejected.to_string(),
            remedy:
                "try again when it has ended; if the group is blocked, `primacy status` says what ends it"
                    .to_owned(),
        },
        other => Problem {
            key: "redis".to_owned(),
            reason: other.to_string(),
            remedy: format!("see the rule {}", other.code()),
        },
    }
}

fn entrance(section: &Section<'_>) -> Option<Entrance> {
    section.optional("entrance", |v| word(v, &[("gate", Entrance::Gate), ("direct", Entrance::Direct)]))
}

fn on_no_site(section: &Section<'_>) -> OnNoSite {
    let answers = [("refuse", OnNoSite::Refuse), ("degrade", OnNoSite::Degrade)];
    section.optional("on_no_site", |v| word(v, &answers)).unwrap_or(OnNoSite::Refuse)
}
