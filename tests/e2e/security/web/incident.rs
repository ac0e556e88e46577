//! Three persons in a cluster with logins.

use super::{confirm, dry_run_passes, script};
use crate::harness::{self, GROUP, eventually};
use crate::security::{certificates, closed, objects, person};
use primacy_testbed::{Browser, Haproxy, Tool, ports};

#[tokio::test(flavor = "multi_thread")]
async fn heavy_persons_watch_a_failover_switch_over_approve_and_lose_their_node() {
    Tool::Chromium.require();
    Tool::Clients.require();
    Tool::Haproxy.require();
    let front = format!("127.0.0.1:{}", ports::free().unwrap());
    let mut d = closed(|options| {
        options.cluster.gates = vec![GROUP.to_owned()];
        options.cluster.node_toml = format!("\n[web]\norigins = [\"http://{front}\"]\n");
    })
    .await;
    person(&d, "second", "operator").await;
    let (of_operator, of_viewer) = (
        harness::ok(&d, "access token on-call operator").await,
        harness::ok(&d, "access token screen viewer").await,
    );
    let file = d.groups_toml().unwrap();
    std::fs::write(&file, d.group.toml(&["approvals = 2".to_owned()])).unwrap();
    harness::ok(&d, &format!("apply -f {}", file.display())).await;
    let follower = d.cluster.leader().await.unwrap() % 3 + 1;
    let node = d.cluster.node(follower).unwrap().http().to_owned();
    let _proxy = Haproxy::start_with(|listen| format!(
        "listen page\n mode http\n bind {listen},{front}\n http-request deny unless {{ path_beg /primacy/ }}\n \
         http-request replace-path /primacy(/.*) \\1\n server node {node} ssl verify none\n"
    )).await.unwrap();

    let browser = Browser::start().unwrap();
    let operator = browser.open(&format!("http://{front}/primacy/"), &[]).unwrap();
    script(
        operator,
        &format!(
            "fill token | wrong
         press Enter
         see [role=alert] | the token is unknown
         inspect login
         fill token | {}
         press Enter
         see h1 | Every group is serving
         see #group-features | gate open
         see .site | 1 group would fail over
         see #age | Live
         inspect overview-healthy
         fill q | half typed",
            of_operator.trim()
        ),
    );
    let cookie = operator.run("cookies", &[]).unwrap()[0].take();
    assert!(
        cookie["httpOnly"] == true
            && cookie["secure"] == true
            && cookie["sameSite"] == "Strict"
            && cookie["path"] == "/primacy",
        "{cookie}"
    );

    harness::loss_is_known(&d).await;
    d.group.member("east-a").unwrap().kill().unwrap();
    let next = harness::wait_other(&d, "east-a").await;
    script(
        operator,
        &format!(
            "see .member.primary | {next}
         see #events | east-a stopped. {next} took over
         see #attention | What to do: start Redis on 127.0.0.1"
        ),
    );
    assert_eq!(operator.run("evaluate", &["document.activeElement.value"]).unwrap(), "half typed");
    d.group.member_mut("east-a").unwrap().restart().await.unwrap();
    harness::place_leader(&d).await;
    script(
        operator,
        "click #group-features a
         click summary:has-text('failover')
         see details[open] .timeline | promote
         see details[open] .evidence | east-a
         click text=Switch over…
         choose to | east-a
         fill reason | it's back
         see .command | primacy switchover features --to east-a --reason='it'\\''s back'",
    );
    confirm(operator, "<img src=x onerror=alert(1)>").await;
    script(
        operator,
        "see #transition | token:on-call: <img src=x onerror=alert(1)>
         see #transition | settled
         inspect group-healthy",
    );

    let viewer = browser.open(&format!("https://{node}/group?name=features"), &[]).unwrap();
    script(
        viewer,
        &format!(
            "fill token | {}
         press Enter
         see button:disabled | Switch over
         go act?do=switchover&name=features
         see main | you lack the role operator for group features
         click text=Log out
         see h1 | Log in",
            of_viewer.trim()
        ),
    );

    harness::place_leader(&d).await;
    script(
        operator,
        "click text=Fail over…
         choose to | west-a
         click [type=checkbox]
         see .command | --to west-a --allow-data-loss",
    );
    dry_run_passes(operator).await;
    assert_eq!(
        operator.run("evaluate", &["document.querySelector('[name=shown]').value"]).unwrap(),
        "west-a"
    );
    script(
        operator,
        "fill reason | east is flooded
         fill confirm | features
         inspect failover
         press Enter
         see main | Your request waits for a second person
         inspect approvals",
    );
    assert_eq!(d.primary().await.unwrap().member.as_deref(), Some("east-a"));
    let [_, certificate, key] =
        certificates(&d).files("client-second").map(|path| path.display().to_string());
    let second = browser.open(&format!("https://{node}/approvals"), &[&certificate, &key]).unwrap();
    script(
        second,
        "go act?do=evacuate&name=east&ungraceful=on
         see [role=status] | features has approvals = 2
         go approvals
         click text=Approve…
         see [role=status] | The primary is east-a
         fill reason | seen the water
         fill confirm | features
         press Enter
         see .member.primary | west-a
         click nav >> text=Audit
         see tbody | seen the water
         inspect audit
         go nodes
         inspect nodes",
    );
    let entry = objects(&d.cluster.cli(), "audit --action failover").await.pop().unwrap();
    assert!(entry["by"] == "token:on-call" && entry["approved_by"] == "second", "{entry}");

    script(operator, "see #decisions | approved by second");

    eventually("another request", async || {
        let output = harness::run(&d, "failover features --to north-a --allow-data-loss").await;
        anyhow::ensure!(output.stderr.contains("primacy approve"), "{output:?}");
        Ok(())
    })
    .await;
    script(
        second,
        "go approvals
         click text=Reject…
         fill reason | west is fine
         press Enter
         see #requests | No request waits
         see #decisions | west is fine
         go group?name=features&range=90d
         see svg.series | Round trip, peak
         see svg.series .mark | failover: east-a to west-a",
    );
    assert_eq!(d.primary().await.unwrap().member.as_deref(), Some("west-a"));

    // A frozen node closes no connection, so only its silence tells.
    d.cluster.node(follower).unwrap().freeze().unwrap();
    script(
        operator,
        "see #lost | This page has lost node
         see #age | Out of date
         inspect lost",
    );
    d.cluster.node(follower).unwrap().thaw().unwrap();
    script(operator, "see #age.good | Live");
    d.cluster.node(follower).unwrap().kill().unwrap();
    script(operator, "see #lost | This page has lost node");
}
