//! A switchover aborts no transaction and keeps its producers. A lost site takes the open transactions, and says so.

use super::*;
use primacy_testbed::kafka::{GROUP, RawTransaction};

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_between_two_transactions_goes_on_unless_it_has_a_successor_on_either_cluster() {
    let d = deployment(|options| options.nodes.kafka_gates[0].1.push_str("announce_peers = false")).await;
    let (gate, other_gate) = (d.gates(&[2]).unwrap(), d.gates(&[3]).unwrap());
    let [kept, before, after] = ["kept", "before", "after"].map(|id| transactional(&client(&gate), id));
    let mut committed = transaction(&kept, TOPIC, "east", 9, true).await;
    drop(transactional(&client(&other_gate), "before"));

    d.switch_to("west").await.unwrap();
    let successor = transactional(&client(&other_gate), "after");
    successor.begin_transaction().unwrap();
    committed.extend(send_all(&successor, TOPIC, "successor", 9).await);
    for replaced in [before, after] {
        replaced.begin_transaction().unwrap();
        assert!(send(&replaced, TOPIC, "late".to_owned()).await.is_err());
        assert!(replaced.commit_transaction(PATIENCE).is_err());
    }
    successor.commit_transaction(PATIENCE).unwrap();
    transaction(&kept, TOPIC, "aborted", 9, false).await;
    committed.extend(transaction(&kept, TOPIC, "west", 9, true).await);

    drop(transactional(&client(&other_gate), "kept"));
    kept.begin_transaction().unwrap();
    assert!(send(&kept, TOPIC, "late".to_owned()).await.is_err(), "a successor did not fence the alias");
    until_exactly(&gate, &committed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_is_repeated_after_a_switchover_gets_its_true_outcome() {
    let d = deployment(|_| {}).await;
    let gate = d.gates(&[2]).unwrap();
    // The coordinators start when a library first asks for them.
    drop(transactional(&client(&gate), "first"));
    let begin = async |id| eventually("a transaction", async || RawTransaction::begin(&gate, id).await).await;
    let (old, new, open) = (begin("old").await, begin("new").await, begin("open").await);
    let commits = async || [old.commit(&gate, 3).await.unwrap(), new.commit(&gate, 5).await.unwrap()];
    assert_eq!(commits().await, [0, 0]);
    d.switch_with("west", &["--abort-transactions"]).await.unwrap();
    assert_eq!(commits().await, [0, 0]);
    assert_ne!(open.commit(&gate, 3).await.unwrap(), 0);
    assert_ne!(open.commit(&gate, 5).await.unwrap(), 0);
}

async fn until_exactly(gate: &str, committed: &[Seen]) {
    eventually("exactly the committed records", async || {
        let found = read_all(gate, TOPIC).await;
        ensure!(found.len() == committed.len() && missing(committed, &found).is_empty(), "{found:?}");
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_that_is_idle_there_and_back_goes_on_unless_it_had_a_successor_there() {
    let d = deployment(|options| options.nodes.kafka_gates[0].1.push_str("announce_peers = false")).await;
    let gate = d.gates(&[2]).unwrap();
    let [idle, replaced] = ["idle", "replaced"].map(|id| transactional(&client(&gate), id));
    let mut committed = transaction(&idle, TOPIC, "before", 9, true).await;
    for round in ["first", "second"] {
        d.switch_to("west").await.unwrap();
        drop(transactional(&client(&d.gates(&[3]).unwrap()), "replaced"));
        d.switch_to("east").await.unwrap();
        committed.extend(transaction(&idle, TOPIC, round, 9, true).await);
    }
    replaced.begin_transaction().unwrap();
    assert!(send(&replaced, TOPIC, "late".to_owned()).await.is_err());
    until_exactly(&gate, &committed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_outlasts_a_switchover_and_a_drill_and_is_saved_after_a_failover() {
    let mut d = deployment(|options| options.group.push_str("\ntransaction_wait = \"1s\"")).await;
    let (gate, cli) = (d.gates(&[2]).unwrap(), d.nodes.cli());
    let producer = transactional(client(&gate).set("transaction.timeout.ms", "600000"), "job");
    let says = async |words: &str, wanted: &[&str]| {
        let attempt = async || {
            let output = cli.run(words.split(' ')).await?;
            let said = (output.stdout + &output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
            ensure!(wanted.iter().all(|wanted| said.contains(wanted)), "{said}");
            Ok(())
        };
        eventually(words, attempt).await;
    };
    producer.begin_transaction().unwrap();
    send_all(&producer, TOPIC, "kept", 9).await;
    says(&format!("switchover {GROUP} --dry-run"), &["job (open for"]).await;
    for command in ["switchover", "drill"] {
        says(&format!("{command} {GROUP}"), &["were open: job", "transaction_wait"]).await;
    }
    producer.commit_transaction(PATIENCE).unwrap();
    assert_eq!(d.history().await.unwrap().len(), 1, "the gates have paused");
    eventually("the standby to have the transaction", async || {
        let copied = records(&d.west, TOPIC).await.into_values().filter(|value| !value.is_empty());
        ensure!(copied.count() == 9, "not yet");
        Ok(())
    })
    .await;

    producer.begin_transaction().unwrap();
    send_all(&producer, TOPIC, "open", 20).await;
    d.east.kill().unwrap();
    says(&format!("failover {GROUP} --allow-data-loss"), &["is served by west", "open transactions unknown"])
        .await;
    assert!(producer.commit_transaction(PATIENCE).is_err());
    status_says(&d, "began on another cluster: job").await;

    d.east.restart().await.unwrap();
    status_says(&d, "east had 20 records of transactions that were never committed").await;
    says(&format!("history {GROUP}"), &["0 committed records lost"]).await;
    let config = d.nodes.node(1).unwrap().dir().join("node.toml");
    let replay = format!("kafka export {GROUP} -c {} --uncommitted --replay", config.display());
    says(&replay, &["records written to the active cluster now: 20"]).await;
    assert_eq!(read_all(&gate, TOPIC).await.len(), 29);
}
