//! Faults while each node relies on the nodes of the other sites to probe their members.

use super::{far_apart, over_a_wan};
use crate::harness::{
    BINARY, GROUP, PATIENCE, deployment, eventually, last_transition, let_lead, load, lost_bytes,
    manual_placement, options, place_leader, reckon, transitions, wait_other,
};
use crate::idle::rate;
use crate::security::metric;
use anyhow::ensure;
use primacy_testbed::{Cluster, ClusterOptions, Deployment, DeploymentOptions, EndpointGroups};
use primacy_wan::Verdict;
use serde_json::Value;

/// Waits until each of these nodes has relied on vouches for so many members.
pub(crate) async fn wait_relying(cluster: &Cluster, nodes: &[(u64, u64)]) {
    for &(node, members) in nodes {
        eventually(&format!("n{node} to have vouches for {members} members"), async || {
            let vouched = metric(cluster, node, "primacy_members_vouched").await? as u64;
            ensure!(vouched == members, "it has them for {vouched}");
            Ok(())
        })
        .await;
    }
}

/// Waits until the first member of a group is reached from exactly these sites.
async fn wait_reached_from(cluster: &Cluster, group: &str, sites: &[&str]) {
    eventually(&format!("answers to {sites:?}"), async || {
        let status: Value = cluster.cli().run(["status", group, "-o", "json"]).await?.json()?;
        let member = &status["groups"][0]["members"][0];
        ensure!(member["reachable_from"] == Value::from(sites), "{member}");
        Ok(())
    })
    .await;
}

/// Waits until a member gets fewer `PING`s a second. A probe for the status has one, and a primary sends one a second.
async fn wait_pings_below(d: &Deployment, member: &str, limit: f64) {
    eventually(&format!("one node to probe {member}"), async || {
        let pings = rate(d, member, "ping").await?;
        ensure!(pings < limit, "{pings:.1} a second");
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_probes_a_member_and_its_restart_causes_no_failover() {
    let mut d = deployment().await;
    wait_relying(&d.cluster, &[(1, 2), (2, 2), (3, 2)]).await;
    wait_pings_below(&d, "north-a", 3.2).await;

    d.cluster.node(1).unwrap().kill().unwrap();
    wait_relying(&d.cluster, &[(2, 1), (3, 1)]).await;
    wait_reached_from(&d.cluster, GROUP, &["north", "west"]).await;
    d.cluster.node_mut(1).unwrap().restart(PATIENCE).await.unwrap();
    wait_relying(&d.cluster, &[(2, 2), (3, 2)]).await;
    let all = transitions(&d, 1).await;
    assert_eq!(all.len(), 1, "{all:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_standby_is_probed_seldom_until_its_acknowledgements_end() {
    let d = deployment().await;
    place_leader(&d).await;
    wait_pings_below(&d, "west-a", 1.9).await;
    // By itself a failover takes the highest offset, and a ping may fall between the probes of two standbys.
    for command in [vec!["switchover"], vec!["failover", "--to", "north-a"]] {
        let args = [command, vec![GROUP, "--dry-run"]].concat();
        let checks = d.cli(args).await.unwrap().success().unwrap().stdout;
        assert!(checks.contains("north-a"), "{checks}");
    }

    d.group.member("west-a").unwrap().freeze().unwrap();
    eventually("west-a to count as silent", async || {
        let status: Value = d.cli(["status", GROUP, "-o", "json"]).await?.json()?;
        ensure!(status["groups"][0]["members"][2]["health"] == "silent", "{status}");
        Ok(())
    })
    .await;
    assert_eq!(transitions(&d, 1).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_that_is_lost_with_the_leader_is_replaced_with_a_known_loss() {
    east_is_lost(manual_placement(options()), 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_that_is_lost_without_the_leader_is_replaced_with_a_known_loss() {
    east_is_lost(options(), 2).await;
}

async fn east_is_lost(options: DeploymentOptions, leader: u64) {
    let mut d = Deployment::start_serving(options).await.unwrap();
    let_lead(&d, leader).await;
    let load = load(&d);
    wait_pings_below(&d, "east-a", 15.0).await;
    wait_relying(&d.cluster, &[(2, 2), (3, 2)]).await;

    let (node, primary) = (d.cluster.node(1).unwrap(), d.group.member("east-a").unwrap());
    primary.freeze().unwrap();
    node.freeze().unwrap();
    wait_other(&d, "east-a").await;
    let t = last_transition(&d, 2).await;
    eprintln!(
        "FIGURE east is lost while n{leader} leads: detected {} ms, window {} ms",
        t["detected_ms"], t["window_ms"]
    );
    assert_eq!((&t["cause"], &t["proof"]), (&"silence".into(), &"expired".into()), "{t}");

    // A primary that thaws may acknowledge the writes that it had read.
    primary.kill().unwrap();
    node.thaw().unwrap();
    d.group.member_mut("east-a").unwrap().restart().await.unwrap();
    reckon(&d, load, lost_bytes(&t)).await;
}

#[test]
fn a_path_that_is_broken_for_one_site_is_found_and_causes_no_failover() {
    over_a_wan(&["east/redis", "west/redis"], async |wan| {
        let mut options = far_apart(&wan);
        options.member_hosts =
            ["east", "west"].map(|site| (site.to_owned(), format!("{site}/redis"))).to_vec();
        let d = Deployment::start_serving(options).await.unwrap();
        let_lead(&d, 2).await;
        wait_relying(&d.cluster, &[(3, 2)]).await;

        let path = ["west", "east/redis"].map(|host| wan.host(host).unwrap().address());
        wan.filter("west", "east", move |header| {
            if [*header.source.ip(), *header.target.ip()] == path { Verdict::Drop } else { Verdict::Pass }
        })
        .unwrap();
        wait_reached_from(&d.cluster, GROUP, &["east", "north"]).await;
        wan.heal_all();
        wait_reached_from(&d.cluster, GROUP, &["east", "north", "west"]).await;
        let all = transitions(&d, 1).await;
        assert_eq!(all.len(), 1, "{all:?}");
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_probes_a_member_whose_site_has_no_node() {
    let mut d = deployment().await;
    let_lead(&d, 2).await;
    eventually("n1 to be removed", async || d.cli(["cluster", "remove", "1"]).await?.success()).await;
    d.cluster.discard(1).unwrap();
    wait_relying(&d.cluster, &[(2, 1), (3, 1)]).await;
    wait_reached_from(&d.cluster, GROUP, &["north", "west"]).await;
    d.group.member("east-a").unwrap().kill().unwrap();
    wait_other(&d, "east-a").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_site_finds_that_an_endpoint_with_vouches_has_ended() {
    let cluster = Cluster::start(ClusterOptions::new(BINARY)).await.unwrap();
    let endpoints = EndpointGroups::apply(&cluster, &["model".to_owned()]).await.unwrap();
    wait_relying(&cluster, &[(1, 1), (2, 1), (3, 2)]).await;
    wait_reached_from(&cluster, "model", &["east", "north", "west"]).await;
    drop(endpoints);
    wait_reached_from(&cluster, "model", &[]).await;
}
