//! Mutual TLS on both sides of a gate, and logins that pass through it.

use super::*;
use crate::tls::Certificates;
use primacy_testbed::kafka::{GROUP, Jvm, java};
use primacy_testbed::{KafkaVersion, Process};
use std::path::Path;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const OAUTHBEARER: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";

fn write(dir: &Path, name: &str, text: &str) -> String {
    std::fs::write(dir.join(name), text).unwrap();
    dir.join(name).display().to_string()
}

/// Starts Kafka's own tool, which describes the topics through the gate of n2 with these settings.
fn tool(d: &KafkaDeployment, name: &str, settings: &str) -> Process {
    let (dir, gate) = (d.dir.path(), d.gates(&[2]).unwrap());
    let config = write(dir, &format!("{name}.properties"), settings);
    let args =
        ["--bootstrap-server", &gate, "--command-config", &config, "--describe"].map(Into::into).to_vec();
    let (class, log) = ("org.apache.kafka.tools.TopicCommand", dir.join(format!("{name}.log")));
    Process::start(&java(KafkaVersion::V4_4, &Jvm::small(), class, args, dir, &log).unwrap()).unwrap()
}

async fn wait_logged(log: &Path, words: &str) {
    eventually(words, async || {
        let text = std::fs::read_to_string(log)?;
        ensure!(text.contains(words), "{:?}", text.lines().last());
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn alone_clients_log_in_through_a_gate_with_mutual_tls_and_never_get_the_nodes_certificate() {
    let mut options = KafkaDeploymentOptions::new(BINARY).unwrap();
    let dir = options.dir.path().to_owned();
    let Certificates { authority, certificate, key } = Certificates::create(&dir);
    let store =
        write(&dir, "store.pem", &[&key, &certificate].map(|f| std::fs::read_to_string(f).unwrap()).concat());
    let trust = format!("ssl.truststore.type=PEM\nssl.truststore.location={authority}\n");
    let identity = format!("ssl.keystore.type=PEM\nssl.keystore.location={store}\n");
    for cluster in [&mut options.east, &mut options.west] {
        cluster.authorize(&[("primacy", "secret"), ("app", "secret")], &["primacy", "app"]);
        cluster.config.push(format!(
            "sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN,OAUTHBEARER\n\
             listener.name.client.plain.sasl.jaas.config={PLAIN} user_app=\"secret\";\n\
             listener.name.client.oauthbearer.sasl.jaas.config={OAUTHBEARER} unsecuredLoginStringClaim_sub=\"broker\";"
        ));
        "SASL_SSL".clone_into(&mut cluster.protocol);
        let demands = "listener.name.client.ssl.client.auth=required\nconnections.max.reauth.ms=3000";
        cluster.config.push(format!("{trust}{identity}{demands}"));
    }
    let (password, own) =
        (write(&dir, "password", "secret"), format!("cert_file = {certificate:?}\nkey_file = {key:?}\n"));
    options.nodes.node_toml = format!(
        "\n[kafka.default]\nsasl = \"scram-sha-512\"\nusername = \"primacy\"\npassword_file = {password:?}\n\
         ca_file = {authority:?}\n{own}"
    );
    let for_brokers = format!("broker_cert_file = {certificate:?}\nbroker_key_file = {key:?}\n");
    options.nodes.kafka_gates =
        vec![(GROUP.to_owned(), format!("{own}client_ca_file = {authority:?}\n{for_brokers}"))];
    let mut d = KafkaDeployment::start(options).await.unwrap();
    create(&d.east.internal_bootstrap().join(","), TOPIC).await;
    let login = |password: &str| {
        format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=org.apache.kafka.common.\
             security.scram.ScramLoginModule required username=\"app\" password=\"{password}\";\n{trust}"
        )
    };
    let right = login("secret") + &identity;

    let spec = Client::producer(KafkaVersion::V4_4, &dir, &d.gates(&[1]).unwrap(), TOPIC, 1, 100).unwrap();
    let defaults = std::fs::read_to_string(dir.join("producer.properties")).unwrap();
    write(&dir, "producer.properties", &(defaults + &right));
    let producer = Client::start(&spec).unwrap();
    goes_on(&producer).await;
    d.switch_to("west").await.unwrap();
    goes_on(&producer).await;

    wait_logged(tool(&d, "right", &right).log(), "Topic: orders").await;
    for (mechanism, module) in [
        ("PLAIN", format!("{PLAIN} username=\"app\" password=\"secret\"")),
        ("OAUTHBEARER", format!("{OAUTHBEARER} unsecuredLoginStringClaim_sub=\"app\"")),
    ] {
        let settings = format!("{right}sasl.mechanism={mechanism}\nsasl.jaas.config={module};\n");
        wait_logged(tool(&d, mechanism, &settings).log(), "Topic: orders").await;
    }
    wait_logged(tool(&d, "wrong", &(login("wrong") + &identity)).log(), "invalid credentials").await;
    let anonymous = tool(&d, "anonymous", &login("secret"));
    wait_logged(d.nodes.node(2).unwrap().process().log(), "peer sent no certificates").await;
    drop(anonymous);
    let node = d.nodes.node_mut(2).unwrap();
    let text = std::fs::read_to_string(node.dir().join("node.toml")).unwrap();
    write(node.dir(), "node.toml", &text.replace(&for_brokers, ""));
    node.restart(PATIENCE).await.unwrap();
    // The brokers refuse the gate, although the node has a certificate of its own.
    let refused = tool(&d, "refused", &right);
    wait_logged(d.nodes.node(2).unwrap().process().log(), primacy_tls::explain::REFUSED_BY_PEER).await;
    drop(refused);

    // The producer has logged in again several times by now.
    goes_on(&producer).await;
    producer.0.terminate(PATIENCE).await.unwrap();
    let acknowledged = producer.seen().unwrap();
    let records = records_of_both(&d, TOPIC).await;
    assert_eq!((missing(&acknowledged, &records), producer.failures().unwrap()), (vec![], vec![]));
}
