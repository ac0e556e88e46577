//! The link of the primary's site keeps failing, each time too briefly for a failover.

use super::{ByGate, Scene, far_apart, node_at, over_a_wan};
use crate::harness::{GROUP, eventually, let_lead, place_leader, switch_to, transitions, wait_other};
use crate::remedy;
use std::time::Duration;

/// Three of these add up to a site that keeps failing. TCP and the new login add up to 1.5 s to each, and a failover
/// passes its fence after 4.4 s.
const DOWN: Duration = Duration::from_millis(1_900);

#[test]
fn alone_a_group_leaves_a_site_that_keeps_failing_and_the_next_leader_keeps_it_away() {
    over_a_wan(&[], async |wan| {
        let mut options = far_apart(&wan);
        options.group_settings.push("failback = \"1s\"".to_owned());
        let scene = Scene::start(options).await;
        let d = &scene.d;
        place_leader(d).await;
        for _ in 0..3 {
            scene.at_rest().await;
            wan.isolate("east").unwrap();
            tokio::time::sleep(DOWN).await;
            wan.heal_all();
        }
        wait_other(d, "east-a").await;
        scene.at_rest().await;
        let left = transitions(d, 2).await.pop().unwrap();
        assert!(left["reason"].as_str().unwrap_or_default().contains("keeps failing"), "{left}");

        let_lead(d, node_at(d, "west")).await;
        remedy::finding(d, "site_keeps_failing").await;
        eventually("the failback to wait", async || {
            let status = d.cli(["status", GROUP]).await?.stdout;
            let unwrapped = status.split_whitespace().collect::<Vec<_>>().join(" ");
            let waits = "away from east-a; cannot return yet: the site east keeps failing";
            anyhow::ensure!(unwrapped.contains(waits), "{status}");
            Ok(())
        })
        .await;

        // An operator may go back, and is told how to leave again.
        switch_to(d, "east-a").await;
        scene.at_rest().await;
        remedy::follow(d, "primary_keeps_failing").await;
        scene.reckon("a site that keeps failing", ByGate::Nothing).await;
    });
}
