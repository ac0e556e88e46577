//! `approvals = 2`.

use super::{closed, objects, ok, person, refused, run};
use crate::harness::{self, eventually};
use primacy_testbed::Cli;
use std::net::TcpListener;

/// Makes a request that must wait, and returns the command that approves it.
pub(super) async fn waits(cli: &Cli, words: &str) -> String {
    let error = refused(cli, words, "primacy approve ").await;
    format!("approve {}", &error.split("primacy approve ").nth(1).unwrap()[..8])
}

/// Waits until the first transition of a group has ended. The group cannot be removed before that.
async fn wait_settled(cli: &Cli, group: &str) {
    eventually(&format!("{group} to settle"), async || {
        let history = objects(cli, &format!("history {group}")).await;
        anyhow::ensure!(history.iter().any(|transition| transition["outcome"] == "settled"), "{history:?}");
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn journey_what_can_lose_data_waits_for_a_second_person_or_an_emergency() {
    let d = closed(|_| {}).await;
    let (admin, alice, bob) =
        (d.cluster.cli(), person(&d, "alice", "admin").await, person(&d, "bob", "operator").await);
    let (file, open) =
        (d.cluster.dir().join("groups.toml"), std::fs::read_to_string(d.groups_toml().unwrap()).unwrap());
    let apply = |keys: &str| {
        let (head, rest) = open.split_once('\n').unwrap();
        std::fs::write(&file, format!("{head}\n{keys}\n{rest}")).unwrap();
        format!("apply -f {}", file.display())
    };
    ok(&admin, &apply("approvals = 2")).await;
    ok(&admin, &apply("approvals = 2\ndown_after = \"2s\"")).await;

    harness::place_leader(&d).await;
    let failover = waits(&bob, "failover features --to west-a --allow-data-loss").await;
    refused(&bob, &failover, "a user other than bob").await;
    refused(&bob, &format!("{failover} --dry-run"), "a user other than bob").await;
    assert!(ok(&alice, &format!("{failover} --dry-run")).await.contains("failover features: to west-a"));
    assert!(ok(&alice, &format!("{failover} --reject --dry-run")).await.contains("would do: reject"));
    refused(&bob, "cluster remove 3 --dry-run", "bob lacks the role admin").await;
    assert_eq!(d.primary().await.unwrap().member.as_deref(), Some("east-a"));
    ok(&alice, &failover).await;
    harness::wait_other(&d, "east-a").await;
    assert_eq!(harness::last_transition(&d, 2).await["requested_by"], "bob");
    assert_eq!(objects(&admin, "audit --action failover").await.pop().unwrap()["approved_by"], "alice");
    refused(&admin, &failover, "no request").await;

    harness::place_leader(&d).await;
    let lowering = waits(&admin, &apply("approvals = 2")).await;
    assert!(ok(&bob, "approve").await.contains("down_after"));
    refused(&bob, &lowering, "bob lacks the role admin").await;
    assert!(ok(&alice, &format!("{lowering} --dry-run")).await.contains("down_after"));
    ok(&alice, &lowering).await;
    assert!(ok(&admin, &apply("approvals = 2")).await.contains("nothing to change"));

    // A group that is added while a request waits, or at the moment of its approval, is not removed by it.
    let services = [(); 4].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let add = |name: &str, services: &[TcpListener]| {
        let member = |(site, service): (&str, &TcpListener)| {
            let address = service.local_addr().unwrap();
            format!("[[endpoint.member]]\nname = {site:?}\nsite = {site:?}\naddress = \"{address}\"\n")
        };
        let members: String = ["east", "north"].into_iter().zip(services).map(member).collect();
        let file = d.cluster.dir().join(format!("{name}.toml"));
        std::fs::write(&file, format!("[[endpoint]]\nname = {name:?}\napprovals = 2\n{members}")).unwrap();
        format!("apply -f {}", file.display())
    };
    let pruning = apply("approvals = 2\nmax_loss = \"any\"") + " --prune";
    let approval = waits(&admin, &pruning).await;
    ok(&alice, &add("payments", &services[..2])).await;
    wait_settled(&admin, "payments").await;
    refused(&alice, &format!("{approval} --dry-run"), "payments removed").await;
    refused(&alice, &approval, "payments removed").await;
    refused(&alice, &approval, "no request").await;
    let (approval, adding) = (waits(&admin, &pruning).await, add("orders", &services[2..]));
    assert!(ok(&alice, "approve").await.contains("payments"));
    let (approved, _) = tokio::join!(run(&alice, &approval), ok(&admin, &adding));
    let groups = ok(&admin, "groups").await;
    assert!(
        groups.contains("orders") && groups.contains("payments") != (approved.status == Some(0)),
        "{groups}"
    );
    wait_settled(&admin, "orders").await;

    // The key of a node is no person, and neither is its token. What it grants is an emergency.
    let config = d.cluster.node(1).unwrap().dir().join("node.toml");
    let root = Cli { login: vec!["--as-node".into(), config.into()], ..d.cluster.cli() };
    refused(&root, &apply(""), "the key of node 1 is none").await;
    let token = d.cluster.dir().join("token");
    std::fs::write(&token, ok(&root, "access token spare admin --valid 9d").await).unwrap();
    let status = ok(&alice, "status").await;
    assert!(
        status.contains("Emergency: node:1 ran settings") && status.contains("token:spare ends on"),
        "{status}"
    );
    let ca = super::certificates(&d).path("ca.crt");
    let spare = Cli {
        login: vec!["--ca-file".into(), ca.into(), "--token-file".into(), token.into()],
        ..d.cluster.cli()
    };
    let leader = d.cluster.node(d.cluster.leader().await.unwrap()).unwrap().address().to_owned();
    refused(&Cli { endpoints: vec![leader], ..spare }, &apply(""), "token:spare, which the key of node 1")
        .await;

    // An admin cannot make up a second person, or take the rule away.
    assert!(
        ok(&admin, "access grant mallory admin --dry-run").await.contains("would wait for a second admin")
    );
    assert!(!ok(&alice, "approve").await.contains("mallory"));
    let grant = waits(&admin, "access grant mallory admin").await;
    ok(&alice, &format!("{grant} --reject")).await;
    assert!(!ok(&admin, "access list").await.contains("mallory"));
    waits(&admin, &apply("")).await;
    std::fs::write(&file, "").unwrap();
    let removal = format!("apply -f {} --prune", file.display());
    waits(&admin, &removal).await;

    refused(&bob, "failover features --allow-data-loss --emergency alone", "bob lacks the role admin").await;
    ok(&admin, &format!("{removal} --emergency alone")).await;
    assert!(ok(&bob, "status").await.contains("Emergency: admin ran apply without an approval"));
    assert_eq!(objects(&admin, "audit --action apply").await.pop().unwrap()["emergency"], "alone");
}
