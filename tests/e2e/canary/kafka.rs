//! The canary of a Kafka group, with SCRAM and mutual TLS.

use super::*;
use primacy_testbed::kafka::{GROUP, KafkaDeployment, KafkaDeploymentOptions};

#[tokio::test(flavor = "multi_thread")]
async fn the_canary_measures_a_drill_and_finds_the_records_that_a_failover_loses() {
    let mut options = KafkaDeploymentOptions::new(BINARY).unwrap();
    let certificates = Certificates::create(options.dir.path());
    for cluster in [&mut options.east, &mut options.west] {
        cluster.authorize(&[("primacy", "secret"), ("canary", "secret")], &["primacy", "canary"]);
    }
    let (sasl, password) =
        ("sasl = \"scram-sha-512\"", options.dir.path().join("password").display().to_string());
    options.nodes.node_toml = format!(
        "{}{sasl}\n[kafka.default]\n{sasl}\nusername = \"primacy\"\npassword_file = {password:?}\n",
        login(options.dir.path(), &certificates)
    );
    options.nodes.kafka_gates[0].1 =
        format!("{}client_ca_file = {:?}", identity(&certificates), certificates.authority);
    options.group = "topics = [\".*\"]\ncanary = \"drills\"".to_owned();
    let mut d = KafkaDeployment::start(options).await.unwrap();
    assert_measured(&d.drill().await.unwrap(), 3);

    d.apply("topics = [\".*\"]\ncanary = \"always\"").await.unwrap();
    d.wait_checks("west").await.unwrap();
    d.west.kill().unwrap();
    wait_rise(&d.nodes, "primacy_canary_writes_total", 6.0).await;
    d.east.kill().unwrap();
    // The mirror has read those writes, and would still deliver them.
    d.nodes.node_mut(3).unwrap().restart(PATIENCE).await.unwrap();
    d.west.restart().await.unwrap();
    let cli = d.nodes.cli();
    let fail_over =
        async || cli.run(["failover", GROUP, "--to", "west", "--allow-data-loss"]).await?.success();
    wait_for("a failover", 2 * PATIENCE, fail_over).await.unwrap();
    wait_period(&cli, "has lost acknowledged writes", true).await;
}
