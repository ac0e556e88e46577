//! Settings of Redis that no failover makes up for, because the fault hits all members together: a power cut, and
//! data that outgrows the memory.

use super::Surroundings;
use primacy_core::servers::tuning::{MIB, maxmemory_for};
use primacy_core::state::findings::{Finding, FindingKind, Remedy, shell_word};
use primacy_core::view::{Condition, Facts, LocalFacts, LogAtStart, Persistence};
use primacy_core::{Group, MemberSpec};

/// A `maxmemory` above this share of a container's limit leaves no room for buffers and a fork.
const CONTAINER_PERCENT_MAX: u64 = 80;

/// A member that answers, and has loaded its data.
struct LoadedServer<'a> {
    member: &'a MemberSpec,
    condition: &'a Condition,
    local: LocalFacts,
    /// The node.toml of a node that sees its process.
    node_file: Option<String>,
}

pub(super) fn findings(
    &Facts { view, now, .. }: &Facts<'_>,
    around: &Surroundings,
    group: &Group,
) -> Vec<Finding> {
    let name = &group.spec.name;
    let members = group.spec.members.iter().filter(|_| group.spec.is_redis());
    let servers = members.filter_map(|member| {
        let (_, status) = view.answer(name, &member.name, now)?;
        let beside = view.of(name, &member.name).find(|(_, site, seen)| {
            **site == member.site && seen.status().is_some_and(|status| !status.condition.process_unseen)
        });
        // A full copy suspends the append-only file.
        (!status.loading && !status.condition.syncing).then(|| LoadedServer {
            member,
            condition: &status.condition,
            local: view.local_facts(name, &member.name, status),
            node_file: beside.map(|(node, ..)| around.config_file(node)),
        })
    });
    let servers: Vec<LoadedServer<'_>> = servers.collect();
    [without_log, ignored_snapshot, ignored_log, unsaved_users, memory]
        .iter()
        .filter_map(|rule| rule(group, &servers))
        .collect()
}

/// Standbys that persist less than their primary are a difference. A primary that saves nothing is a cache by choice.
fn without_log(group: &Group, servers: &[LoadedServer<'_>]) -> Option<Finding> {
    let primary = &group.primary.as_ref()?.member;
    let (kind, lost) =
        match servers.iter().find(|server| server.member.name == *primary)?.condition.persistence {
            Persistence::Snapshots => (FindingKind::PowerCutLoses, "every write since the last snapshot"),
            Persistence::Nothing => (FindingKind::WeakSetting, "the data"),
            Persistence::Unknown | Persistence::Log | Persistence::EveryWrite => return None,
        };
    let affected = ServerSet::of(servers, LoadedServer::lacks_log)?;
    let detail =
        format!("A power cut at all sites would lose {lost}: appendonly is off at {}", affected.names);
    let finding = Finding::new(kind, detail).remedy(affected.switch_log_on(group));
    Some(finding.remedy(Remedy::repair("with the Helm chart, set redis.appendonly=true")))
}

fn ignored_snapshot(group: &Group, servers: &[LoadedServer<'_>]) -> Option<Finding> {
    let affected = ServerSet::of(servers, |server| {
        server.local.log_at_start == Some(LogAtStart::SwitchedOn) && server.lacks_log()
    })?;
    let detail = format!(
        "{} would ignore the snapshot at the next start: appendonly is on in redis.conf, but not in force",
        affected.names
    );
    Some(Finding::new(FindingKind::WrongRestart, detail).remedy(affected.switch_log_on(group)))
}

fn ignored_log(group: &Group, servers: &[LoadedServer<'_>]) -> Option<Finding> {
    let affected =
        ServerSet::of(servers, |server| server.local.log_at_start == Some(LogAtStart::SwitchedOff))?;
    let detail = format!(
        "{} would ignore the append-only file after a power cut: appendonly is in force, but not in redis.conf",
        affected.names
    );
    Some(Finding::new(FindingKind::PowerCutLoses, detail).remedy(affected.switch_log_on(group)))
}

/// A server that restarts alone may get its users from the others, but after a power cut each has those of its files.
fn unsaved_users(group: &Group, servers: &[LoadedServer<'_>]) -> Option<Finding> {
    let unsaved = || servers.iter().filter_map(|server| Some((server, server.local.unsaved_users.as_ref()?)));
    let members: Vec<&str> = unsaved().map(|(server, _)| server.member.name.as_str()).collect();
    let detail = format!(
        "The files of {} lack changes of the users {}, so a restart of all servers would undo those. Each of these hosts must save them",
        members.join(", "),
        unsaved().next()?.1.words()
    );
    let save = unsaved().filter_map(|(server, users)| {
        let (name, node_file, file) =
            (&group.spec.name, server.node_file.as_ref()?, shell_word(&users.config_file));
        let purpose = format!("to keep them, run as root on the host of {}", server.member.name);
        Some(Remedy::run(purpose, format!("redis-conf -c {node_file} --group {name} --save-users {file}")))
    });
    let in_chart = Remedy::repair("with the Helm chart, name the users in auth.aclUsers");
    Some(Finding::new(FindingKind::UsersUnsaved, detail).remedies(save.chain([in_chart])))
}

/// All members get the size that fits the smallest, because a standby with less than its primary could not lead.
fn memory(group: &Group, servers: &[LoadedServer<'_>]) -> Option<Finding> {
    let memory_bytes = servers.iter().filter_map(LoadedServer::memory_at_risk).min()?;
    let affected = ServerSet::of(servers, |server| server.memory_at_risk().is_some())?;
    let detail = format!(
        "No maxmemory keeps {} well below the memory limit of {} MiB, at which a server is killed",
        affected.names,
        memory_bytes / MIB
    );
    let finding = Finding::new(FindingKind::MemoryUnbounded, detail);
    let fitting_bytes = maxmemory_for(memory_bytes);
    let data_bytes =
        servers.iter().filter_map(|server| Some(server.condition.resources?.data_bytes())).max()?;
    if data_bytes >= fitting_bytes {
        let work = format!(
            "raise that limit well above {} MiB for {}, and set maxmemory to half of it",
            data_bytes / MIB * 2,
            affected.locate(group)
        );
        return Some(finding.remedy(Remedy::repair(work)));
    }
    let setting = format!("maxmemory {}mb", fitting_bytes / MIB);
    let all = ServerSet::of(servers, |_| true)?;
    let by_hand =
        || Remedy::repair(format!("give {} `{setting}`, by CONFIG SET and in redis.conf", all.locate(group)));
    let finding = finding.remedy(all.command(group, &setting, &affected).unwrap_or_else(by_hand));
    Some(finding.remedy(Remedy::repair("with the Helm chart, set redis.maxmemory=auto")))
}

impl LoadedServer<'_> {
    fn lacks_log(&self) -> bool {
        matches!(self.condition.persistence, Persistence::Nothing | Persistence::Snapshots)
    }

    /// The memory that it could outgrow. That of a whole host counts once the data fills a quarter.
    fn memory_at_risk(&self) -> Option<u64> {
        let resources = self.condition.resources?;
        match self
            .local
            .container_bytes
            .filter(|bytes| !resources.unbounded || *bytes < resources.limit_bytes)
        {
            Some(bytes) => (resources.limit_bytes / CONTAINER_PERCENT_MAX > bytes / 100).then_some(bytes),
            None => (resources.unbounded && resources.data_bytes() > resources.limit_bytes / 4)
                .then_some(resources.limit_bytes),
        }
    }
}

/// One server or more.
struct ServerSet<'a> {
    servers: Vec<&'a LoadedServer<'a>>,
    names: String,
}

impl<'a> ServerSet<'a> {
    fn of(
        servers: impl IntoIterator<Item = &'a LoadedServer<'a>>,
        is: impl Fn(&LoadedServer<'a>) -> bool,
    ) -> Option<Self> {
        let servers: Vec<_> = servers.into_iter().filter(|server| is(server)).collect();
        let names: Vec<_> = servers.iter().map(|server| server.member.name.as_str()).collect();
        let names = names.join(", ");
        (!servers.is_empty()).then_some(ServerSet { servers, names })
    }

    fn locate(&self, group: &Group) -> String {
        let all: Vec<String> =
            self.servers.iter().map(|server| group.spec.locate(&server.member.name)).collect();
        all.join(", ")
    }

    /// For the hosts that have node.toml where the first of `affected` has it. The others are named when these are done.
    fn command(&self, group: &Group, setting: &str, affected: &ServerSet<'_>) -> Option<Remedy> {
        let file = affected.servers.first()?.node_file.as_ref()?;
        let alike =
            ServerSet::of(self.servers.iter().copied(), |server| server.node_file.as_ref() == Some(file))?;
        let command = format!("redis-set {} --{setting} -c {file}", group.spec.name);
        Some(Remedy::run(format!("on hosts, run as root beside {}", alike.names), command))
    }

    fn switch_log_on(&self, group: &Group) -> Remedy {
        self.command(group, "appendonly", self).unwrap_or_else(|| {
            Remedy::repair(format!(
                "send {} `CONFIG SET appendonly yes`, and put that line into redis.conf when the file is written",
                self.locate(group)
            ))
        })
    }
}
