//! Redis Sentinels that watch a server, and whether one of them may stay while Primacy controls it.
//!
//! The problem: clients must be able to look up the primary during a move, so one Sentinel has to run on.
//! Alone it starts no failover, but it needs no majority to make a new primary a replica of the old one, or to
//! obey `SENTINEL FAILOVER`. The idea: it may stay if its user cannot change a role. A Sentinel sends
//! `SLAVEOF`, `CONFIG REWRITE` and `CLIENT KILL` in one transaction, so the server then runs none of them.
//!
//! Several Sentinels may not stay: a server that restarts gives the rights back, and they have a majority.

use crate::conf::REPLICATION_USER_PREFIX;
use crate::link::{self, Controller, Session};
use crate::users::User;
use crate::{Access, InspectError, Inspection, TailAccess, boot, info, inspect, reply, resources};
use primacy_core::Address;
use primacy_core::view::BootFence;
use std::collections::BTreeSet;
use std::time::Duration;

/// The commands with which a Sentinel changes the role of a server.
pub(crate) const ROLE_COMMANDS: [&str; 3] = ["slaveof", "replicaof", "failover"];
/// A Sentinel sends a command every second. After this many seconds without one, it is gone.
const SILENT_S: u64 = 10;

/// A Sentinel that is connected to a server.
pub(crate) struct Watcher<'a> {
    /// The name of its connection, which has a part of its id.
    name: &'a str,
    address: &'a str,
    pub(crate) user: &'a str,
    is_silent: bool,
}

/// The Sentinels in an answer to `CLIENT LIST TYPE normal`.
pub(crate) fn watchers(clients: &str) -> impl Iterator<Item = Watcher<'_>> {
    clients.lines().filter_map(|line| {
        let value = |key: &str| line.split(' ').find_map(|part| part.strip_prefix(key));
        Some(Watcher {
            name: value("name=").filter(|name| name.starts_with("sentinel-"))?,
            address: value("addr=").unwrap_or("an unknown address"),
            user: value("user=").unwrap_or("default"),
            is_silent: value("idle=").and_then(|s| s.parse().ok()).is_some_and(|s: u64| s >= SILENT_S),
        })
    })
}

/// Refuses a server that more than one Sentinel watches.
pub(crate) fn at_most_one(address: &Address, clients: &str) -> Result<(), InspectError> {
    let mut names = BTreeSet::new();
    let running = watchers(clients).filter(|w| !w.is_silent && names.insert(w.name));
    let from: Vec<&str> = running.map(|w| w.address).collect();
    if from.len() < 2 {
        return Ok(());
    }
    Err(InspectError {
        key: address.to_string(),
        reason: format!(
            "{} Sentinels watch it and could fail over; they connect from {}",
            from.len(),
            from.join(", ")
        ),
        remedy: "stop all but one, which goes on answering clients; or run SENTINEL REMOVE NAME on them"
            .to_owned(),
    })
}

/// Whether an inspection found no other fault than a Sentinel, for which it looks last.
pub(crate) fn is_only_fault(error: &InspectError) -> bool {
    error.reason.starts_with("a Sentinel at ")
}

/// [`inspect()`], which also accepts a server with one Sentinel that cannot change it. Returns the address of
/// that Sentinel too.
///
/// # Errors
/// As [`inspect()`].
pub async fn inspect_beside_sentinel(
    address: &Address,
    access: &Access,
    group: &[Address],
    tails: &TailAccess,
    within: Duration,
) -> Result<(Inspection, Option<String>), InspectError> {
    let watched = match inspect(address, access, group, tails, within).await {
        Err(error) if is_only_fault(&error) => error,
        other => return other.map(|inspection| (inspection, None)),
    };
    let again = async {
        let session = link::log_in(address, access, "primacy-inspect", within).await.ok()?;
        let clients = ask(&session, &["CLIENT", "LIST", "TYPE", "normal"]).await?;
        let clients = reply::text(&clients)?;
        if let Err(error) = at_most_one(address, clients) {
            return Some(Err(error));
        }
        for watcher in watchers(clients) {
            let user = User::of_reply(&ask(&session, &["ACL", "GETUSER", watcher.user]).await?)?;
            if ROLE_COMMANDS.iter().any(|command| user.may(command)) {
                return Some(Err(armed(address, &watcher)));
            }
        }
        let sentinel = watchers(clients).next().map(|watcher| watcher.address.to_owned());
        Some(Ok((describe(&session, address, tails, clients).await?, sentinel)))
    };
    primacy_runtime::timeout(within, again).await.ok().flatten().unwrap_or(Err(watched))
}

fn armed(address: &Address, watcher: &Watcher<'_>) -> InspectError {
    let Watcher { address: from, user, .. } = watcher;
    InspectError {
        key: address.to_string(),
        reason: format!("a Sentinel at {from} watches it as the user {user}, who may undo every failover"),
        remedy: format!(
            "use `primacy adopt`, or run `ACL SETUSER {user} -{}` on each server; or stop the Sentinel",
            ROLE_COMMANDS.join(" -")
        ),
    }
}

/// The inspection of a server that has passed all checks.
async fn describe(
    session: &Session,
    address: &Address,
    tails: &TailAccess,
    clients: &str,
) -> Option<Inspection> {
    let mut pipeline = redis::pipe();
    for section in ["server", "replication", "keyspace", "commandstats", "memory", "persistence"] {
        pipeline.cmd("INFO").arg(section);
    }
    let settings =
        ["masteruser", "masterauth", "maxmemory", "min-replicas-to-write", "hz", "notify-keyspace-events"];
    for setting in settings.into_iter().chain([resources::REPL_SETTINGS, resources::BUFFER_LIMIT]) {
        pipeline.cmd("CONFIG").arg("GET").arg(setting);
    }
    let answers = session.ask(&pipeline).await.ok()?;
    let [answers @ .., repl, buffers] = &answers[..] else { return None };
    let texts: Vec<&str> =
        answers.iter().filter_map(|a| reply::text(a).or_else(|| reply::setting(a))).collect();
    let (&[server, replication, keyspace, commands, memory, persistence], settings) =
        texts.split_first_chunk()?;
    let &[user, password, maxmemory, min_replicas, hz, keyspace_events] = settings else { return None };
    let (server, replication) = (info::Server::parse(server), info::Replication::parse(replication)?);
    let min_replicas = min_replicas.parse().ok()?;
    let (boot, with_these_files) = boot::look_and_date(&server, address).await;
    let started_with_the_lines = match boot {
        BootFence::Fenced => with_these_files,
        BootFence::Unproven { .. } => {
            user.starts_with(REPLICATION_USER_PREFIX) && !boot::was_reconfigured(commands)
        }
        BootFence::Open { .. } => false,
    };
    let overridden = boot::overridden(&replication.role, min_replicas, commands);
    let user = if user.is_empty() { "default" } else { user };
    Some(Inspection {
        version: server.version,
        role: replication.role,
        replid: replication.replid,
        run_id: server.run_id,
        keys: info::of_databases(keyspace, "keys"),
        config_file: Some(server.config_file).filter(|path| !path.is_empty()),
        maxmemory_bytes: maxmemory.parse().ok()?,
        resources: resources::read(memory, persistence, repl, buffers),
        hz: hz.parse().ok()?,
        keyspace_events: keyspace_events.to_owned(),
        min_replicas,
        boot: overridden.filter(|_| started_with_the_lines).unwrap_or(boot),
        unknown_as: (!tails.knows(user, password)).then(|| user.to_owned()),
        controllers: clients.lines().filter_map(Controller::read).collect(),
    })
}

/// The answer to one command; none if the connection ends.
pub(crate) async fn ask(session: &Session, words: &[&str]) -> Option<redis::Value> {
    let (command, arguments) = words.split_first()?;
    session.ask(redis::pipe().cmd(command).arg(arguments)).await.ok()?.pop()
}
