//! Finds leaks. At rest, the files, sockets and threads of the nodes, and the connections of the servers,
//! must be about as many as before the first fault. No process of an act may survive it.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use primacy_testbed::wait_for;

use super::Violation;
use crate::fault::SITES;
use crate::world::{MARK, World};

/// Clients may close their connections late.
const WITHIN: Duration = Duration::from_mins(1);
/// More than short-lived clients need.
const SLACK: u64 = 40;

/// The resources of the processes at one site.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ResourceUsage {
    /// Open files and sockets of the node.
    pub(crate) files: u64,
    /// Threads of the node.
    pub(crate) threads: u64,
    /// Resident memory of the node. It is reported, not checked.
    pub(crate) rss_kib: u64,
    /// Connected clients of the Redis server.
    pub(crate) clients: u64,
}

/// The present resources of all sites.
pub(crate) async fn look(world: &World) -> Result<Vec<ResourceUsage>> {
    let mut all = Vec::new();
    for site in 0..SITES.len() {
        let pid = world.node(site)?.process().pid();
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let field = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            line.and_then(|rest| rest.trim_matches([':', '\t', ' ', 'k', 'B']).parse().ok()).unwrap_or(0)
        };
        let server = world.d.group.member(&World::member(site))?;
        all.push(ResourceUsage {
            files: std::fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64,
            threads: field("Threads"),
            rss_kib: field("VmRSS"),
            clients: server.info_field("connected_clients").await?.parse()?,
        });
    }
    Ok(all)
}

/// Raises `before` by the connections of further clients, measured without them and with them. The primary may have
/// moved since `before`, so each site gets the largest growth.
pub(crate) fn allow_growth(before: &mut [ResourceUsage], without: &[ResourceUsage], with: &[ResourceUsage]) {
    let growth = |of: fn(&ResourceUsage) -> u64| {
        with.iter()
            .zip(without)
            .map(|(with, without)| of(with).saturating_sub(of(without)))
            .max()
            .unwrap_or(0)
    };
    for held in before {
        held.files += growth(|held| held.files);
        held.clients += growth(|held| held.clients);
    }
}

/// Waits until the processes use about as much as before. Returns what they use, or what is too much.
pub(crate) async fn check(world: &World, before: &[ResourceUsage]) -> Result<Vec<ResourceUsage>, Violation> {
    let waited = wait_for("what is held to go back to what it was", WITHIN, async || {
        let now = look(world).await?;
        // A primary has more connections than a standby, and any site may have the primary.
        let most = |of: fn(&ResourceUsage) -> u64| before.iter().map(of).max().unwrap_or(0) + SLACK;
        for (site, held) in SITES.iter().zip(&now) {
            let grown = held.files > most(|held| held.files)
                || held.threads > most(|held| held.threads)
                || held.clients > most(|held| held.clients);
            ensure!(!grown, "{site} holds {held:?}; before: {before:?}");
        }
        Ok(now)
    });
    waited.await.map_err(|error| Violation::new("leaks", format!("{error:#}")))
}

/// Running processes that have the mark of an act that has ended.
pub(crate) fn left_behind(mark: &str) -> Vec<Violation> {
    let wanted = format!("{MARK}={mark}");
    let Ok(entries) = std::fs::read_dir("/proc") else { return Vec::new() };
    let carries = |dir: &Path| {
        let environment = std::fs::read(dir.join("environ")).unwrap_or_default();
        environment.split(|byte| *byte == 0).any(|variable| variable == wanted.as_bytes())
    };
    entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|dir| carries(dir))
        .map(|dir| {
            let command = std::fs::read_to_string(dir.join("cmdline")).unwrap_or_default().replace('\0', " ");
            Violation::new("leaks", format!("left running: {} {command}", dir.display()))
        })
        .collect()
}
