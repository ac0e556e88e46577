//! Three nodes in one process with real Redis servers: first primary, failover by kill -9, rejoin,
//! switchover, failback, a node that stops, and the answers of the services meanwhile.

use crate::support::{Deployment, GROUP, SITES, consistency_of, watch_from};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use primacy_testbed::wait_for;
use primacy_wire::v1::Cause::{Death, Failback, Initial, Operator};
use primacy_wire::v1::transition_progress::News;
use primacy_wire::{Refusal, v1};
use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn long_a_group_lives_through_failover_switchover_and_failback() {
    let mut d = Deployment::start().await;
    d.apply().await;
    let first = d.wait_serving("east-a").await;
    assert_eq!(first.site.as_deref(), Some("east"));
    d.group.wait_replicating("east-a", DEADLINE).await.unwrap();
    d.wait_settled().await;
    let mut watch = watch_from(&d, first.revision).await;

    // All nodes run this version, so the cluster takes it.
    primacy_testbed::wait_for("the cluster version", DEADLINE, async || {
        let version = d.status(0).await.cluster.unwrap().cluster_version;
        anyhow::ensure!(version == primacy_core::Version::own().to_string(), "it is {version}");
        Ok(())
    })
    .await
    .unwrap();

    // A killed primary is replaced.
    d.group.member("east-a").unwrap().kill().unwrap();
    let killed = Instant::now();
    let second = d.wait_other_than("east-a").await;
    tracing::info!(after = ?killed.elapsed(), "failover");
    assert!(second.epoch > first.epoch);

    // The killed server comes back as a replica of the new primary.
    d.group.member_mut("east-a").unwrap().restart().await.unwrap();
    let primary = second.member.clone().unwrap();
    d.group.wait_replicating(&primary, DEADLINE).await.unwrap();
    d.wait_settled().await;

    // A switchover reports its checks and phases, and ends as settled.
    let other = if primary == "west-a" { "north-a" } else { "west-a" };
    let news = d.switchover(Some(other), false).await.unwrap();
    let words: Vec<&str> = news.iter().map(word).collect();
    assert_eq!(
        words,
        ["checks", "started", "phase", "phase", "phase", "phase", "phase", "ended"],
        "fence, rescue, promote, redirect, settle: {news:?}"
    );
    let Some(News::Ended(ended)) = news.last() else { panic!("it did not end: {news:?}") };
    assert_eq!(ended.outcome(), v1::TransitionOutcome::Settled);
    assert!(matches!(ended.lost.unwrap().amount, Some(v1::loss::Amount::ExactBytes(0))), "{:?}", ended.lost);
    d.wait_serving(other).await;

    // A failback returns to the preferred member.
    d.group.wait_replicating(other, DEADLINE).await.unwrap();
    d.switchover(None, true).await.unwrap();
    let back = d.wait_serving("east-a").await;

    // The watch saw every change, in order, each revision once.
    let seen = watch.until(back.epoch, DEADLINE).await;
    assert_eq!(seen.primaries, [primary.as_str(), other, "east-a"]);
    assert!(seen.revisions.is_sorted_by(|a, b| a < b), "{:?}", seen.revisions);

    let history = d.history().await;
    let causes: Vec<v1::Cause> = history.iter().map(v1::Transition::cause).collect();
    assert_eq!(causes, [Initial, Death, Operator, Failback]);
    d.stop().await;
}

fn word(news: &News) -> &'static str {
    match news {
        News::Checks(_) => "checks",
        News::Started(_) => "started",
        News::Phase(_) => "phase",
        News::Ended(_) => "ended",
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn long_operators_are_answered_and_refused_with_reasons() {
    let d = Deployment::start().await;

    // An invalid file changes nothing, and the answer names the reason.
    let bad = d.groups_toml().replace("site = \"north\"", "site = \"moon\"");
    let answer = d.apply_text(&bad, false).await.unwrap();
    assert_eq!(answer.problems[0].key, "redis.features.member.north-a.site");
    assert_eq!(answer.problems[0].reason, "no node is at site moon");
    let dead = d.groups_toml().replace(d.group.member("north-a").unwrap().address(), "127.0.0.1:9");
    let answer = d.apply_text(&dead, false).await.unwrap();
    assert_eq!(answer.problems.len(), 1, "{:?}", answer.problems);
    assert_eq!(answer.problems[0].key, "redis.features.member.north-a.address");
    let dry = d.apply_text(&d.groups_toml(), true).await.unwrap();
    assert_eq!((dry.problems.len(), dry.changes[0].kind()), (0, v1::ChangeKind::Created));
    assert_eq!(d.list().await.groups.len(), 0, "nothing was changed so far");

    let refused = d.admin(0).await.pause(pause("nothing")).await.unwrap_err();
    assert!(matches!(Refusal::from_status(&refused), Some(Refusal::NotFound { .. })), "{refused:?}");

    d.apply().await;
    d.wait_serving("east-a").await;
    d.wait_settled().await;
    let again = d.apply_text(&d.groups_toml(), false).await.unwrap();
    assert_eq!(again.changes[0].kind(), v1::ChangeKind::Unchanged);

    wait_for("the reports of all sites", DEADLINE, async || {
        let members = d.status(0).await.groups.remove(0).members;
        anyhow::ensure!(members.iter().all(|m| m.reachable_from.len() == 3), "{members:?}");
        Ok(())
    })
    .await
    .unwrap();

    // A dry run changes nothing. A request that a rule forbids is refused with the name of the rule.
    let before = d.primary(0, v1::Consistency::Linearizable).await.unwrap();
    let news = d.dry_switchover("west-a").await.unwrap();
    assert!(
        matches!(news.as_slice(), [News::Checks(checks)] if checks.checks.iter().all(|c| c.passed)),
        "{news:?}"
    );
    let refused = d.switchover(Some("east-a"), false).await.unwrap_err();
    let refusal = Refusal::from_status(&refused);
    assert!(matches!(&refusal, Some(Refusal::Rule { code, .. }) if code == "already_primary"), "{refusal:?}");
    let after = d.primary(0, v1::Consistency::Linearizable).await.unwrap();
    assert_eq!((before.epoch, before.member), (after.epoch, after.member));

    // Each node answers, at each consistency.
    for node in 0..SITES.len() {
        for consistency in [v1::Consistency::Linearizable, v1::Consistency::Lease, v1::Consistency::Local] {
            let answer = d.primary(node, consistency).await.unwrap();
            assert_eq!(answer.member.as_deref(), Some("east-a"));
            assert_eq!(consistency_of(&answer), consistency);
        }
        let status = d.status(node).await;
        assert!(status.cluster.unwrap().leader.is_some());
        assert_eq!(status.groups[0].members.len(), 3);
        assert!(status.groups[0].members.iter().all(|m| m.reachable_from.len() == 3), "{:?}", status.groups);
    }

    // No failover while the group is paused, and one as soon as it is resumed.
    d.admin(1).await.pause(pause(GROUP)).await.unwrap();
    assert_eq!(d.primary(2, v1::Consistency::Linearizable).await.unwrap().state(), v1::GroupState::Paused);
    d.group.member("east-a").unwrap().kill().unwrap();
    wait_for("the death to be seen", DEADLINE, async || {
        let status = d.status(0).await;
        let health = status.groups[0].members[0].health.clone();
        anyhow::ensure!(health == "dead", "{health}");
        Ok(())
    })
    .await
    .unwrap();
    assert_eq!(d.primary(0, v1::Consistency::Linearizable).await.unwrap().member.as_deref(), Some("east-a"));
    let resume = v1::ResumeRequest { group: GROUP.into(), requested_by: "test".into(), ..Default::default() };
    d.admin(2).await.resume(resume).await.unwrap();
    d.wait_other_than("east-a").await;
    d.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn long_an_early_lease_request_is_answered_with_the_promotion() {
    const WAIT: Duration = Duration::from_secs(1);
    let d = Deployment::start().await;
    d.apply_text(&d.group.toml(&[]), false).await.unwrap();
    let first = d.wait_serving("east-a").await;
    d.group.wait_replicating("east-a", DEADLINE).await.unwrap();
    d.wait_settled().await;

    // The silence of a primary proves a fence only once the primary needs replicas.
    wait_for("the fence", DEADLINE, async || {
        let fence = d.status(0).await.groups[0].fence.clone();
        anyhow::ensure!(fence.as_ref().is_some_and(|f| f.min_replicas == 2), "{fence:?}");
        Ok(())
    })
    .await
    .unwrap();
    // For a frozen primary, the transition waits some seconds until it must refuse writes.
    d.group.member("east-a").unwrap().freeze().unwrap();
    let epoch = wait_for("the intent", DEADLINE, async || {
        let epoch = d.status(0).await.groups[0].epoch;
        anyhow::ensure!(epoch > first.epoch, "none yet");
        Ok(epoch)
    })
    .await
    .unwrap();
    assert!(d.renew(epoch, Duration::ZERO).await.is_empty(), "no member is promoted yet");
    assert!(d.renew(first.epoch, WAIT).await.is_empty(), "never after the intent");

    let mut asked = FuturesUnordered::new();
    let (mut ahead, mut early, mut newest) = (0, 0, Instant::now());
    loop {
        tokio::select! {
            Some(grants) = asked.next() => {
                let grants: Vec<v1::LeaseGrant> = grants;
                if let [grant] = grants.as_slice() {
                    assert_eq!(grant.epoch, epoch);
                    break;
                }
                early += 1;
            }
            () = tokio::time::sleep(WAIT / 4) => {
                let now = d.primary(0, v1::Consistency::Linearizable).await.unwrap();
                assert!(now.epoch < epoch || !asked.is_empty(), "promoted, but no request was answered");
                if now.epoch < epoch {
                    asked.push(d.renew(epoch, WAIT));
                    (ahead, newest) = (ahead + 1, Instant::now());
                }
            }
        }
    }
    assert!(ahead > 0 && early < ahead, "{early} of {ahead} were answered before the promotion");
    // The last requests are answered at once, not after their full waiting time.
    while let Some(grants) = asked.next().await {
        assert_eq!(grants.len(), 1);
    }
    assert!(newest.elapsed() < WAIT, "{:?}", newest.elapsed());
    drop(asked);
    d.stop().await;
}

fn pause(group: &str) -> v1::PauseRequest {
    v1::PauseRequest {
        group: group.into(),
        reason: Some("maintenance".into()),
        requested_by: "test".into(),
        seen_epoch: None,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn long_a_stopped_leader_transfers_leadership_and_failover_still_works() {
    let mut d = Deployment::start().await;
    d.apply().await;
    d.wait_serving("east-a").await;
    d.wait_settled().await;
    d.stop_leader().await;
    d.wait_serving("east-a").await;
    d.group.member("east-a").unwrap().kill().unwrap();
    let killed = Instant::now();
    d.wait_other_than("east-a").await;
    tracing::info!(after = ?killed.elapsed(), "failover with two nodes");
    d.stop().await;
}

/// The body of a node's HTTP answer, once it has the expected code.
async fn http_says(d: &Deployment, node: usize, path: &str, expected: u16) -> String {
    let answer = wait_for(path, DEADLINE, async || {
        let (code, body) = d.http(node, path).await;
        anyhow::ensure!(code == expected, "{code} {body}");
        Ok(body)
    });
    answer.await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn long_http_answers_for_load_balancers_and_probes() {
    let d = Deployment::start().await;
    http_says(&d, 0, "/healthz", 200).await;
    // There is a leader, and the group does not exist yet.
    http_says(&d, 0, "/primary/features", 404).await;
    d.apply().await;
    d.wait_serving("east-a").await;
    d.wait_settled().await;
    let body = http_says(&d, 1, "/primary/features", 200).await;
    let body: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert_eq!((body["member"].as_str(), body["state"].as_str()), (Some("east-a"), Some("serving")));
    assert_eq!(d.http(1, "/primary/features?member=west-a").await.0, 503);
    assert_eq!(d.http(1, "/primary/features?member=east-a").await.0, 200);
    assert_eq!(d.http(1, "/standby/features?member=west-a").await.0, 200);
    assert_eq!(d.http(1, "/standby/features?member=east-a").await.0, 503);
    assert_eq!(d.http(1, "/readyz").await.0, 200);
    let (code, metrics) = d.http(0, "/metrics").await;
    assert_eq!(code, 200);
    for name in ["primacy_groups{state=\"serving\"} 1", "primacy_build_info", "primacy_transitions_total"] {
        assert!(metrics.contains(name), "{name} is missing in\n{metrics}");
    }
    let (code, status) = d.http(2, "/v1/status").await;
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    assert_eq!((code, status["groups"][0]["primary"].as_str()), (200, Some("east-a")));
    d.stop().await;
}
