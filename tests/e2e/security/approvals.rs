//! `approvals = 2`.

use super::{closed, objects, ok, person, refused};
use crate::harness;
use primacy_testbed::Cli;

/// Makes a request that must wait, and returns the command that approves it.
async fn waits(cli: &Cli, words: &str) -> String {
    let error = refused(cli, words, "primacy approve ").await;
    format!("approve {}", &error.split("primacy approve ").nth(1).unwrap()[..8])
}

#[tokio::test(flavor = "multi_thread")]
async fn what_can_lose_data_waits_for_a_second_person_or_an_emergency() {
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

    harness::at_rest(&d).await;
    let failover = waits(&bob, "failover features --to west-a --allow-data-loss").await;
    refused(&bob, &failover, "a user other than bob").await;
    assert_eq!(d.primary().await.unwrap().member.as_deref(), Some("east-a"));
    ok(&alice, &failover).await;
    harness::wait_other(&d, "east-a").await;
    assert_eq!(harness::last_transition(&d, 2).await["requested_by"], "bob");
    assert_eq!(objects(&admin, "audit --action failover").await.pop().unwrap()["approved_by"], "alice");
    refused(&admin, &failover, "no request").await;

    harness::at_rest(&d).await;
    let lowering = waits(&admin, &apply("approvals = 2")).await;
    assert!(ok(&bob, "approve").await.contains("down_after"));
    refused(&bob, &lowering, "bob lacks the role admin").await;
    ok(&alice, &lowering).await;
    assert!(ok(&admin, &apply("approvals = 2")).await.contains("nothing to change"));

    // An admin cannot make up a second person, or take the rule away.
    let grant = waits(&admin, "access grant mallory admin").await;
    ok(&alice, &format!("{grant} --reject")).await;
    assert!(!ok(&admin, "access list").await.contains("mallory"));
    waits(&admin, &apply("")).await;
    std::fs::write(&file, "").unwrap();
    let removal = format!("apply -f {} --prune", file.display());
    waits(&admin, &removal).await;

    refused(&bob, "failover features --allow-data-loss --emergency alone", "bob lacks the role admin").await;
    ok(&admin, &format!("{removal} --emergency alone")).await;
    assert!(ok(&bob, "status").await.contains("emergency: admin ran apply without an approval"));
    assert_eq!(objects(&admin, "audit --action apply").await.pop().unwrap()["emergency"], "alone");
}
