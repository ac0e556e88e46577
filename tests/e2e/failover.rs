//! Failovers: the primary is killed or frozen, also several times in a row.

use crate::harness::{
    GROUP, PATIENCE, at_rest, deployment, eventually, in_full_swing, last_transition, let_lead, load,
    lost_bytes, manual_placement, ok, options, reckon, refused, restart_and_reckon, start_at_rest,
    transitions, wait_leader, wait_other, wait_state, writes_go_on,
};

#[tokio::test(flavor = "multi_thread")]
async fn journey_a_killed_primary_is_replaced_and_comes_back_as_a_replica() {
    let mut d = deployment().await;
    let load = load(&d);
    in_full_swing(&load).await;

    d.group.member("east-a").unwrap().kill().unwrap();
    let new = wait_other(&d, "east-a").await;
    writes_go_on(&load, 200).await;
    d.group.member_mut("east-a").unwrap().restart().await.unwrap();
    d.wait_settled(PATIENCE).await.unwrap();

    let t = last_transition(&d, 2).await;
    assert_eq!((&t["cause"], &t["outcome"]), (&"death".into(), &"settled".into()), "{t}");
    assert_eq!((&t["from"], &t["to"]), (&"east-a".into(), &new.as_str().into()), "{t}");
    assert!(!t["evidence"].as_array().unwrap().is_empty(), "{t}");
    let phases: Vec<_> =
        t["phases"].as_array().unwrap().iter().map(|p| p["name"].as_str().unwrap()).collect();
    assert_eq!(phases, ["fence", "rescue", "promote", "redirect", "settle"], "{t}");
    assert!(t["outage_ms"].as_f64().unwrap() > 0.0, "{t}");
    reckon(&d, load, lost_bytes(&t)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn journey_a_frozen_primary_is_replaced_after_the_passive_bound() {
    let d = deployment().await;
    at_rest(&d).await;
    let load = load(&d);
    in_full_swing(&load).await;

    d.group.member("east-a").unwrap().freeze().unwrap();
    wait_other(&d, "east-a").await;
    writes_go_on(&load, 100).await;

    // The old primary wakes up, is fenced, and follows.
    d.group.member("east-a").unwrap().thaw().unwrap();
    d.wait_settled(PATIENCE).await.unwrap();
    let t = last_transition(&d, 2).await;
    assert_eq!((&t["cause"], &t["proof"]), (&"silence".into(), &"expired".into()), "{t}");
    assert!(t["proof_evidence"].to_string().contains("taken away"), "{t}");
    reckon(&d, load, lost_bytes(&t)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn standbys_that_refuse_their_promotion_block_the_group_until_any_of_them_accepts_it() {
    let d = start_at_rest(options()).await;
    let change_right = async |member: &str, sign: char| {
        let command = format!("ACL SETUSER primacy {sign}replicaof");
        d.group.member(member).unwrap().query::<()>(&command).await.unwrap();
    };
    change_right("north-a", '-').await;
    change_right("west-a", '-').await;
    d.group.member("east-a").unwrap().kill().unwrap();
    let blocked = wait_state(&d, "blocked").await;
    assert!(blocked["reason"].as_str().unwrap().contains("primacy redis-conf --apply"), "{blocked}");

    change_right("west-a", '+').await;
    assert_eq!(wait_other(&d, "east-a").await, "west-a");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_primary_without_standbys_blocks_the_group() {
    let mut d = deployment().await;
    let load = load(&d);
    in_full_swing(&load).await;

    // Without an attached standby there is none to detach from the primary, so nothing proves that the
    // primary refuses writes.
    for standby in ["north-a", "west-a"] {
        d.group.member(standby).unwrap().freeze().unwrap();
    }
    d.group.member("east-a").unwrap().freeze().unwrap();
    let blocked = wait_state(&d, "blocked").await;
    assert!(blocked["reason"].as_str().unwrap().contains("nothing proves"), "{blocked}");
    let status = ok(&d, &format!("status {GROUP}")).await;
    assert!(status.contains("kill -9"), "the remedy is missing: {status}");
    let said = refused(&d, &format!("failover {GROUP}"), 3).await;
    assert!(said.contains("fence_unproven"), "{said}");

    // All members wake up, and the primary serves as before.
    for member in ["north-a", "west-a", "east-a"] {
        d.group.member(member).unwrap().thaw().unwrap();
    }
    wait_state(&d, "serving").await;
    writes_go_on(&load, 100).await;
    at_rest(&d).await;

    d.group.member("east-a").unwrap().kill().unwrap();
    wait_other(&d, "east-a").await;
    writes_go_on(&load, 100).await;
    restart_and_reckon(&mut d, load, "east-a").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_failovers_with_the_first_primary_back_in_between() {
    let mut d = deployment().await;
    let load = load(&d);
    in_full_swing(&load).await;

    d.group.member("east-a").unwrap().kill().unwrap();
    let second = wait_other(&d, "east-a").await;
    writes_go_on(&load, 50).await;
    d.group.member_mut("east-a").unwrap().restart().await.unwrap();
    // Without waiting: the first primary may or may not have its link when the second one dies.
    d.group.member(&second).unwrap().kill().unwrap();
    wait_other(&d, &second).await;
    writes_go_on(&load, 50).await;
    d.group.member_mut(&second).unwrap().restart().await.unwrap();
    d.wait_settled(PATIENCE).await.unwrap();

    let reported = transitions(&d, 3).await.iter().map(lost_bytes).sum();
    reckon(&d, load, reported).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_group_has_no_automatic_failover() {
    let d = deployment().await;
    let load = load(&d);
    in_full_swing(&load).await;
    ok(&d, &format!("pause {GROUP} --reason disks")).await;
    d.group.member("east-a").unwrap().kill().unwrap();
    eventually("every site to find it dead", async || {
        let output = d.cli(["status", GROUP, "-o", "json"]).await?.success()?;
        anyhow::ensure!(output.stdout.contains("\"dead\""), "{}", output.stdout);
        anyhow::ensure!(output.stdout.contains("\"paused\""), "{}", output.stdout);
        Ok(())
    })
    .await;
    let primary = d.primary().await.unwrap();
    assert_eq!((primary.member.as_deref(), primary.state.as_str()), (Some("east-a"), "paused"));
    let told = ok(&d, &format!("pause {GROUP}")).await;
    assert!(told.contains("its primary east-a is dead, and is not replaced meanwhile"), "{told}");

    ok(&d, &format!("resume {GROUP}")).await;
    wait_other(&d, "east-a").await;
    writes_go_on(&load, 100).await;
    let mut d = d;
    restart_and_reckon(&mut d, load, "east-a").await;
}

/// The primary and the leader are at one site, and that site is lost.
#[tokio::test(flavor = "multi_thread")]
async fn journey_the_leader_and_the_primary_die_together() {
    let mut d = start_at_rest(manual_placement(options())).await;
    let load = load(&d);
    in_full_swing(&load).await;
    let_lead(&d, 1).await;
    assert_eq!(wait_leader(&d, None).await, 1);
    d.cluster.node(1).unwrap().kill().unwrap();
    d.group.member("east-a").unwrap().kill().unwrap();
    wait_other(&d, "east-a").await;
    writes_go_on(&load, 200).await;
    d.group.member_mut("east-a").unwrap().restart().await.unwrap();
    d.cluster.node_mut(1).unwrap().restart(PATIENCE).await.unwrap();
    at_rest(&d).await;
    let t = last_transition(&d, 2).await;
    reckon(&d, load, lost_bytes(&t)).await;
}
