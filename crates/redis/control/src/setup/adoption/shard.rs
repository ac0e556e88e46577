//! What differs for a shard of a Redis Cluster. Gossip points the replicas at their primary, so the logins alone decide
//! whether data flows. No plan may let a primary that has restarted empty feed its replicas.
//!
//! The plans call these functions for a plain group too, without asking which kind they have.

use super::lines::{MIN_REPLICAS, REPLICA_OF, SHARD_DEFAULTS};
use super::server::{Survey, topology};
use super::{Client, Plan, Record, Step, Work, problem, set_commands, words};
use crate::InspectError;
use crate::link::cluster::{ClusterNode, has_atomic_migration};
use crate::link::logins::{is_own, replication_user, shard_user};
use primacy_core::view::FENCED_MIN_REPLICAS;
use primacy_core::{DEFAULT_USER, GroupSpec, MemberName, MemberSpec, Slots};

/// Other servers refuse this rule, and do not start with it.
pub(super) const NO_MIGRATION: &str = "-cluster|migration";

/// The further settings that Primacy changes in this group, with their defaults.
pub(super) fn settings(spec: &GroupSpec) -> &'static [(&'static str, &'static str)] {
    if spec.shard().is_some() { &SHARD_DEFAULTS } else { &[] }
}

/// The line of a member in its own `CLUSTER NODES`. Exactly the members of a shard have one.
pub(super) async fn read_node(
    spec: &GroupSpec,
    member: &MemberSpec,
    client: &Client,
) -> Result<Option<ClusterNode>, InspectError> {
    if spec.shard().is_none() {
        return Ok(None);
    }
    let failed =
        |why| problem(member, why, "a shard needs servers in cluster mode, and a user with all rights");
    Ok(Some(topology(client).await.map_err(failed)?.myself))
}

/// The user as which a member replicates. In a shard the leader gives it, except for the first links to `primary`.
pub(super) fn user_of_link(server: &Survey, primary: Option<&MemberName>) -> Option<String> {
    let member = &server.member.name;
    if server.node.is_none() {
        return Some(replication_user(member));
    }
    primary.filter(|primary| *primary != member).map(|primary| shard_user(member, primary))
}

/// Switches the users of the first links on. Those of a plain group are on from the start.
pub(super) fn admit_replicas(servers: &[Survey], primary: Option<&MemberName>) -> Option<Step> {
    let first = servers.first().filter(|server| server.node.is_some())?;
    let users = servers.iter().filter_map(|server| user_of_link(server, primary));
    let admit = users.map(|user| words(["ACL", "SETUSER", &user, "on"]));
    Some(Step::new(first, None, Work::Send(admit.collect()), Work::NOTHING))
}

/// The further command by which a client could change the role of the server.
pub(super) fn role_command(server: &Survey) -> Option<&'static str> {
    server.node.as_ref().map(|_| "cluster|failover")
}

/// The name, the value and the default of the setting that keeps a released server in its role.
pub(super) fn role_setting<'a>(
    server: &Survey,
    source: Option<&'a str>,
) -> (&'static str, &'a str, &'static str) {
    match server.node {
        Some(_) => ("cluster-enabled", "yes", "no"),
        None => (REPLICA_OF, source.unwrap_or("no one"), "no one"),
    }
}

/// The atomic migration of Redis 8.4 deletes the keys if its target is fenced, and no setting switches it off.
pub(super) fn has_unsafe_migration(server: &Survey) -> bool {
    server.node.is_some() && has_atomic_migration(&server.server.redis_version)
}

/// Takes that migration from the operator's users. `default` loses it with its other rights.
pub(super) async fn deny_migration(
    server: &Survey,
    control: &str,
    record: &mut Record,
    plan: &mut Plan,
) -> Result<(), InspectError> {
    if !has_unsafe_migration(server) {
        return Ok(());
    }
    for name in
        server.user_names().await?.iter().filter(|name| *name != DEFAULT_USER && !is_own(name, control))
    {
        let Some(user) = server.user(name).await?.filter(|user| user.may(&NO_MIGRATION[1..])) else {
            continue;
        };
        record.note_user(&server.member.address, name, &user.commands);
        let [work, undo] =
            [words(["ACL", "SETUSER", name, NO_MIGRATION]), set_commands(name, &user.commands)]
                .map(|command| Work::Send(vec![command]));
        plan.steps.push(Step::new(
            server,
            Some(format!("take CLUSTER MIGRATION from the user {name}")),
            work,
            undo,
        ));
        plan.notes.push(format!(
            "CLUSTER MIGRATION deletes the keys if its target is fenced, so use `primacy reshard`; add {NO_MIGRATION} to \
             the user {name} in the files of the servers, or it may run that command again after a restart"
        ));
    }
    Ok(())
}

/// The primary with which the group begins. None if that of a shard has started with the lines of Primacy. The leader
/// then chooses by the data.
pub(super) fn first_primary(servers: &[Survey]) -> Option<&Survey> {
    let is_open =
        |server: &Survey| server.setting(MIN_REPLICAS).parse().is_ok_and(|n: u64| n < FENCED_MIN_REPLICAS);
    servers
        .first()
        .filter(|server| server.replication.is_primary() && (server.node.is_none() || is_open(server)))
}

/// Checks that the servers are one shard, and that none of its slots moves. `servers` has the primaries first.
pub(super) fn check_layout(servers: &[Survey]) -> Vec<InspectError> {
    let check = |server: &Survey| {
        let node = server.node.as_ref()?;
        if !node.moving.is_empty() {
            let remedy = format!(
                "wait for the end of the resharding, or run: redis-cli --cluster fix {}",
                server.member.address.authority()
            );
            return Some(problem(&server.member, "one of its slots is moving", remedy));
        }
        let first = servers[0].node.as_ref().filter(|first| first.is_primary);
        let is_of_first = first.is_some_and(|first| *node.primary.as_ref().unwrap_or(&node.id) == first.id);
        (!is_of_first).then(|| {
            problem(
                &server.member,
                "the members are not one primary with its replicas",
                "list each server under the shard that CLUSTER NODES shows, or move it there by CLUSTER REPLICATE",
            )
        })
    };
    servers.iter().filter_map(check).collect()
}

/// The slots that a server owns or receives.
pub(super) fn slots_of(server: &Survey) -> Slots {
    let Some(node) = &server.node else { return Slots::default() };
    node.moving.iter().fold(node.slots.clone(), |all, one| all.union(&one.slots))
}

/// Whether the shard has given its last slot away. Redis may then make all its servers replicas of the receiver.
pub(super) fn is_dissolved(servers: &[Survey]) -> bool {
    let nodes = || servers.iter().filter_map(|server| server.node.as_ref());
    let is_outside = |id: &String| nodes().all(|node| node.id != *id);
    let has_left =
        |server: &Survey| server.node.as_ref().and_then(|node| node.primary.as_ref()).is_some_and(is_outside);
    nodes().all(|node| !node.is_primary) && servers.iter().any(|server| has_left(server) && !server.has_keys)
}

/// The replicas whose keys a new link to the primary would replace by those of another history.
pub(super) fn check_data(servers: &[Survey]) -> Vec<InspectError> {
    let Some((primary, replicas)) = servers.split_first().filter(|(first, _)| first.node.is_some()) else {
        return vec![];
    };
    let differs =
        |server: &&Survey| server.has_keys && server.replication.replid != primary.replication.replid;
    let refusal = |server: &Survey| {
        problem(
            &server.member,
            format!("nothing shows that its data comes from the primary {}", primary.member.name),
            "wait until it replicates; `primacy status` or its log says why it does not",
        )
    };
    replicas.iter().filter(differs).map(refusal).collect()
}
