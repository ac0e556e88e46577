//! `converges`: within a time limit after the last fault one primary accepts writes, all other members follow
//! it, and all have the same data.

use super::redis::Data;
use super::setup::{server_address, site_of};
use super::{Servers, operator};
use crate::cluster::Cluster;
use primacy_core::{Group, Phase};
use primacy_sim::Dice;
use std::time::Duration;

/// The time limit in microseconds. The passive bound for a silent primary can take ten seconds, and an
/// operator may have to help first.
pub(crate) const WITHIN_US: u64 = 60_000_000;

/// The rules have this time before an operator helps, and again between two attempts.
const HELP_EVERY: Duration = Duration::from_secs(6);

/// The interval between two checks.
const EVERY: Duration = Duration::from_millis(100);

/// Ends all faults and waits until the group is healthy.
pub(crate) async fn watch(cluster: &Cluster) {
    let Some(servers) = cluster.servers().cloned() else { return };
    cluster.calm_down();
    for site in servers.names() {
        servers.thaw(cluster, site);
        servers.start(cluster, site);
    }
    let helping = cluster.clone();
    cluster.beside(async move { help(&helping).await });
    if !wait(cluster, &servers, unsettled).await {
        return;
    }
    cluster.checker().truth.over = true;
    if !wait(cluster, &servers, different).await {
        return;
    }
    let now_us = cluster.executor().now_us();
    cluster.checker().settle_writes(now_us, &servers);
    cluster.trace(|| "-- healthy again".to_owned());
}

/// Waits until `missing` finds nothing. Records a violation if that takes too long.
async fn wait(cluster: &Cluster, servers: &Servers, missing: fn(&Group, &Servers) -> Option<String>) -> bool {
    let until_us = cluster.executor().now_us() + WITHIN_US;
    loop {
        let group = cluster.checker().truth.group.clone();
        let found = match &group {
            None => Some("there is no group".to_owned()),
            Some(group) => missing(group, servers),
        };
        let Some(found) = found else { return true };
        let now_us = cluster.executor().now_us();
        if now_us >= until_us {
            let text = format!("{} s after the last fault {found}", WITHIN_US / 1_000_000);
            cluster.checker().violate("converges", now_us, text);
            return false;
        }
        primacy_runtime::sleep(EVERY).await;
    }
}

fn unsettled(group: &Group, servers: &Servers) -> Option<String> {
    if let Some(blocked) = &group.blocked {
        return Some(format!("the group is blocked: {}", blocked.reason));
    }
    if let Some(t) = group.transition.as_ref().filter(|t| t.phase != Phase::Settle) {
        return Some(format!("transition {} is in {}", t.epoch, t.phase));
    }
    let Some(primary) = &group.primary else { return Some("there is no primary".to_owned()) };
    let site = site_of(&primary.member);
    let open = servers.with(site, |server| server.is_primary() && server.is_open(u64::MAX));
    if open != Some(true) {
        let is = servers.with(site, super::redis::Server::describe);
        return Some(format!("the primary m{site} is not open: {is:?}"));
    }
    let address = server_address(site);
    let follows = |other: &u64| {
        let source = servers.with(*other, |server| server.follows().map(|(h, p)| format!("{h}:{p}")));
        source.flatten().as_ref() == Some(&address)
    };
    let stray = servers.names().find(|other| *other != site && !follows(other))?;
    let is = servers.with(stray, super::redis::Server::describe);
    Some(format!("m{stray} does not follow m{site}: {is:?}"))
}

fn different(group: &Group, servers: &Servers) -> Option<String> {
    if let Some(unsettled) = unsettled(group, servers) {
        return Some(unsettled);
    }
    let data: Vec<Option<Data>> =
        servers.names().map(|site| servers.with(site, |s| s.data().clone())).collect();
    let (first, rest) = data.split_first()?;
    rest.iter().any(|other| other != first).then(|| "the members hold different data".to_owned())
}

/// An operator checks the group from time to time, and helps if the group asks for it.
async fn help(cluster: &Cluster) {
    let Some(servers) = cluster.servers().cloned() else { return };
    let mut dice = Dice::new(cluster.setup().seed, 710);
    loop {
        primacy_runtime::sleep(HELP_EVERY).await;
        let blocked = cluster.checker().truth.group.as_ref().and_then(|group| group.blocked.clone());
        let Some(blocked) = blocked else { continue };
        let held = |site: &u64| servers.with(*site, |server| (server.data().len(), server.place().1));
        let best = servers.names().max_by_key(held);
        let node = 1 + dice.below(cluster.setup().nodes);
        operator::help(cluster, node, &blocked.reason, best).await;
    }
}
