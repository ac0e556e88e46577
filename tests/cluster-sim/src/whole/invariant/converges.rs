//! `converges`: within a time limit after the last fault one primary accepts writes, all other members follow it, and all
//! have the same data. An operator follows the findings meanwhile.

use super::{LOOK_EVERY, remedy_works};
use crate::whole::Scene;
use crate::whole::files::{number_of, server_address};
use crate::whole::redis::{Data, Server};
use primacy_core::{Group, Phase, RewindEnd};
use primacy_runtime::sleep;
use std::time::Duration;

/// The time limit in microseconds. The passive bound for a silent primary can take ten seconds, and an
/// operator may have to help first.
const WITHIN_US: u64 = 60_000_000;

/// The rules have this time before an operator helps, and again between two attempts.
const HELP_EVERY: Duration = Duration::from_secs(6);

/// Ends all faults and waits until the group is healthy.
pub(in crate::whole) async fn check(scene: &Scene) {
    scene.faults.end(|_| true);
    sleep(LOOK_EVERY).await;
    // A fault may have begun in the very moment in which the others ended.
    if scene.faults.end(|_| true) {
        sleep(LOOK_EVERY).await;
    }
    scene.cluster.calm_down();
    scene.servers.start_all(&scene.cluster);
    let healthy = async {
        wait(scene, unsettled).await?;
        scene.cluster.checker().truth.over = true;
        wait(scene, different).await
    };
    tokio::select! {
        biased;
        found = healthy => if let Err(found) = found {
            let report = scene.status().await.map_or_default(|report| report.to_string());
            scene.violate("converges", format!("{} s after the last fault {found}\n   {report}", WITHIN_US / 1_000_000));
        },
        () = help(scene) => {}
    }
    let transitions = scene.group().map_or_default(|group| group.transitions_as_they_stand());
    for rewind in transitions.iter().flat_map(|t| &t.rewinds) {
        scene.cluster.trace(|| format!("-- {rewind:?}"));
        scene.count(if matches!(rewind.end, Some(RewindEnd::Done { .. } | RewindEnd::DoneWithoutReport)) {
            "rewinds"
        } else {
            "rewinds_given_up"
        });
    }
    let now_us = scene.now_us();
    scene.cluster.checker().settle_writes(now_us, &scene.servers);
    scene.cluster.trace(|| "-- healthy again".to_owned());
}

/// Waits until `missing` finds nothing. An error is what it still finds at the time limit.
async fn wait(scene: &Scene, missing: fn(&Group, &Scene) -> Option<String>) -> Result<(), String> {
    let until_us = scene.now_us() + WITHIN_US;
    loop {
        let found =
            scene.group().map_or(Some("there is no group".to_owned()), |group| missing(&group, scene));
        match found {
            None => return Ok(()),
            Some(found) if scene.now_us() >= until_us => return Err(found),
            Some(_) => sleep(LOOK_EVERY).await,
        }
    }
}

fn sites(group: &Group) -> impl Iterator<Item = u64> {
    group.spec.members.iter().map(|member| number_of(&member.site))
}

fn unsettled(group: &Group, scene: &Scene) -> Option<String> {
    let servers = &scene.servers;
    if let Some(blocked) = &group.blocked {
        return Some(format!("the group is blocked: {}", blocked.reason));
    }
    if let Some(t) = group.transition.as_ref().filter(|t| t.phase != Phase::Settle) {
        return Some(format!("transition {} is in {}", t.epoch, t.phase));
    }
    let Some(site) = scene.primary_site() else { return Some("there is no primary".to_owned()) };
    if servers.with(site, |server| server.model.is_primary() && server.is_open(u64::MAX)) != Some(true) {
        return Some(format!("the primary m{site} is not open: {:?}", servers.with(site, Server::describe)));
    }
    let address = server_address(site);
    let follows = |other: &u64| {
        let source = servers.with(*other, |server| server.follows().map(|(h, p)| format!("{h}:{p}")));
        source.flatten().as_ref() == Some(&address)
    };
    let stray = sites(group).find(|other| *other != site && !follows(other))?;
    Some(format!("m{stray} does not follow m{site}: {:?}", servers.with(stray, Server::describe)))
}

fn different(group: &Group, scene: &Scene) -> Option<String> {
    let data: Vec<Option<Data>> =
        sites(group).map(|site| scene.servers.with(site, |it| it.data().clone())).collect();
    let differs = data.iter().any(|other| *other != data[0]);
    unsettled(group, scene).or_else(|| differs.then(|| "the members hold different data".to_owned()))
}

/// Never returns.
async fn help(scene: &Scene) {
    loop {
        sleep(HELP_EVERY).await;
        if scene.group().is_some_and(|group| group.blocked.is_some()) {
            scene.count("helped");
            // The state is not at rest here, so a refusal proves nothing.
            let _ = remedy_works::follow_one(scene).await;
        }
    }
}
