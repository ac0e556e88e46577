//! Transactional producers go on after a switchover, unless they have a successor.

use super::*;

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
    wait_for("exactly the committed records", PATIENCE, async || {
        let found = read_all(&gate, TOPIC).await;
        ensure!(found.len() == committed.len() && missing(&committed, &found).is_empty(), "{found:?}");
        Ok(())
    })
    .await
    .unwrap();
}
