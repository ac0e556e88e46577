//! Old primaries that come back early.

use super::{ByGate, Scene, fence_is_whole};
use crate::harness::with_gates;
use std::time::Instant;

/// A supervisor restarts the primary at once, without its data.
#[tokio::test(flavor = "multi_thread")]
async fn a_primary_that_restarts_empty_wipes_no_standby() {
    let mut scene = Scene::start(with_gates()).await;
    let old = scene.primary().await;
    let fault = Instant::now();
    scene.d.group.member_mut(&old).unwrap().restart().await.unwrap();
    let restarted = fault.elapsed();
    scene.writes_go_on(200).await;
    let outage = scene.outage(fault);
    let t = scene.next_transition(1).await;
    outage.print_and_check(&format!("primary restarted empty within {restarted:?}"), &t);
    assert_eq!(
        (&t["from"], &t["cause"], &t["outcome"]),
        (&old.as_str().into(), &"death".into(), &"settled".into()),
        "{t}"
    );
    assert!(t["proof"] != "acknowledged" || t["window_ms"].is_null(), "{t}");
    scene.at_rest_with_fence(2).await;
    scene.reckon("primary restarted empty", ByGate::Nothing).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_failover_succeeds_while_the_old_primary_comes_back() {
    let mut scene = Scene::start(with_gates()).await;
    let old = scene.primary().await;
    scene.d.group.member(&old).unwrap().kill().unwrap();
    let second = scene.written_elsewhere(&old).await;
    scene.writes_go_on(50).await;
    fence_is_whole(&scene.d, 1).await;
    let fault = Instant::now();
    scene.d.group.member(&second).unwrap().kill().unwrap();
    scene.d.group.member_mut(&old).unwrap().restart().await.unwrap();
    let outage = scene.outage_until_replaced(&second, fault).await;
    scene.d.group.member_mut(&second).unwrap().restart().await.unwrap();
    scene.at_rest().await;
    let t = scene.next_transition(2).await;
    outage.print_and_check("old primary back during the next failover", &t);
    fence_is_whole(&scene.d, 2).await;
    scene.reckon("old primary back during the next failover", ByGate::Nothing).await;
}
