//! The mirror names what hinders it, and what clients would find changed. Its remedies work as they are printed.

use crate::common::{
    DEADLINE, Pair, admin, assert_same, consume, create_replicated, create_topic, set_on_topic,
    topic_settings, until, until_copied, write,
};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{AlterClientQuotasRequest, AlterPartitionReassignmentsRequest, BrokerId};
use primacy_kafka::calls::topic_name;
use primacy_kafka::link::TopicSelection;
use primacy_kafka::{Cluster, Mechanism, Sasl};
use primacy_kafka_mirror::{CLIENT_RIGHTS, Mirror, MirrorStatus, Severity};
use primacy_testbed::kafka::AclOperation::{Alter, Create, Delete, Write};
use primacy_testbed::kafka::{APP_USER, Acl, AclResource, Jvm, NODE_USER, PASSWORD, call, java};
use primacy_testbed::{KafkaCluster, KafkaVersion, Process, ProcessSpec, Workdir, wait_for};
use rdkafka::admin::{AdminOptions, NewPartitions, NewTopic, TopicReplication};

/// Defines Kafka's tools. The arguments of the shell start Java, and end with a class that is left out.
const TOOLS: &str = r#"set -e; java=("${@:1:$#-1}")
kafka-acls.sh() { "${java[@]}" org.apache.kafka.tools.AclCommand "$@"; }
kafka-configs.sh() { "${java[@]}" org.apache.kafka.tools.ConfigCommand "$@"; }"#;

const ADMIN_PROPERTIES: &str = r#"security.protocol=SASL_PLAINTEXT
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="secret";"#;

/// The first finding with these words.
pub(crate) fn finding(status: &MirrorStatus, words: &str) -> Option<String> {
    let found = status.findings_of(Severity::Difference).chain(status.findings_of(Severity::Note));
    found.chain(status.problems.get(CLIENT_RIGHTS).cloned()).find(|told| told.contains(words))
}

async fn until_named(mirror: &Mirror, words: &str) -> String {
    finding(&until(mirror, words, |status| finding(status, words).is_some()).await, words).unwrap()
}

/// Runs the command of each finding, and waits until all of them are gone.
async fn follow_remedies(mirror: &Mirror, findings: &[&str]) {
    for words in findings {
        shell(until_named(mirror, words).await.split_once("run: ").unwrap().1).await;
    }
    until(mirror, "the remedies work", |status| {
        findings.iter().all(|words| finding(status, words).is_none())
    })
    .await;
}

async fn shell(line: &str) {
    let dir = Workdir::create().unwrap();
    std::fs::write(dir.path().join("admin.properties"), ADMIN_PROPERTIES).unwrap();
    let java =
        java(KafkaVersion::V4_4, &Jvm::small(), "Tool", Vec::new(), dir.path(), &dir.path().join("log"))
            .unwrap();
    let script =
        vec!["-c".into(), format!("{TOOLS}\n{line}").into(), "bash".into(), java.program.into_os_string()];
    let spec = ProcessSpec { program: "/bin/bash".into(), args: [script, java.args].concat(), ..java };
    let process = Process::start(&spec).unwrap();
    assert!(process.wait_exit(DEADLINE).await.unwrap().success(), "{line}: {}", process.log_tail(20));
}

fn login(user: &str) -> Sasl {
    Sasl { mechanism: Mechanism::ScramSha512, username: user.into(), password: PASSWORD.into() }
}

async fn set_default_quota(cluster: &KafkaCluster, key: &'static str, value: f64) {
    let entity = EntityData::default().with_entity_type("user".into()).with_entity_name(None);
    let change = OpData::default().with_key(key.into()).with_value(value);
    let request = AlterClientQuotasRequest::default()
        .with_entries(vec![EntryData::default().with_entity(vec![entity]).with_ops(vec![change])]);
    assert_eq!(call(&cluster.internal_bootstrap()[0], 1, &request).await.unwrap().entries[0].error_code, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rights_quotas_and_differences_are_named_with_remedies_that_work() {
    let pair = Pair::start_as(|options| {
        options.authorize(&[("admin", PASSWORD), (NODE_USER, PASSWORD), ("m1", PASSWORD)], &["admin"]);
        options.acls.extend(Acl::each("m1", AclResource::Topic, "f-.*", &[Write]));
        options.acls.extend(Acl::each(APP_USER, AclResource::TransactionalId, "pay-.*", &[Write]));
        if options.name == "east" {
            options.acls.extend(Acl::listed_in_manual(&["f-orders", "f-stamped", "f-once"]));
            options
                .acls
                .retain(|acl| (&*acl.user, acl.resource) != (NODE_USER, AclResource::TransactionalId));
            for ids in ["pay-.*", "primacy.mirror.f-"] {
                options.acls.extend(Acl::each(NODE_USER, AclResource::TransactionalId, ids, &[Write]));
            }
            options.acls.extend(Acl::each(APP_USER, AclResource::Topic, "f-orders", &[Write]));
            options.acls.extend(Acl::each(APP_USER, AclResource::Cluster, "kafka-cluster", &[Create]));
            return;
        }
        options.authorize(&[("m2", PASSWORD)], &["admin"]);
        options.config.extend(
            ["transaction.max.timeout.ms=120000", "allow.everyone.if.no.acl.found=false"].map(str::to_owned),
        );
        let is_left_out = |acl: &Acl| {
            acl.resource == AclResource::TransactionalId
                || (acl.resource, acl.operation) == (AclResource::Group, Delete)
        };
        options.acls.extend(Acl::listed_in_manual(&["f-.*"]).into_iter().filter(|acl| !is_left_out(acl)));
        options.acls.extend(Acl::each(
            NODE_USER,
            AclResource::TransactionalId,
            "primacy.mirror.f-",
            &[Write],
        ));
        options.acls.extend(Acl::each("m2", AclResource::Topic, "f-.*", &[Write]));
    })
    .await;
    for (topic, kind) in [
        ("f-orders", "CreateTime"),
        ("f-hidden", "CreateTime"),
        ("f-stamped", "LogAppendTime"),
        ("f-once", "LogAppendTime"),
    ] {
        create_topic(&pair.a, topic, 1, &[("message.timestamp.type", kind)]).await;
        write(&pair.a, topic, 0, 10, 10, &[]).await;
    }
    set_on_topic(&pair.a, "f-once", "message.timestamp.type", "CreateTime").await;
    consume(&pair.a, "f-orders", "f-it's mine", "classic", 5).await;
    let denial = "--add --deny-principal User:app --operation Write --topic f-once";
    shell(&format!("kafka-acls.sh --bootstrap-server {} {denial}", pair.b.internal_bootstrap()[0])).await;
    let mut plan = pair.plan("f-");
    for security in [&mut plan.source.security, &mut plan.target.security] {
        (security.sasl, security.writers) = (Some(login(NODE_USER)), vec![login("m1"), login("m2")]);
    }
    let mirror = Mirror::start(plan);

    let rights = [
        "Describe, DescribeConfigs, AlterConfigs on topic f-*",
        "on the standby, user primacy lacks Write, Describe on transactional id pay-*",
        "on the active cluster, user m2 lacks Write on topic f-*",
        "user m2 cannot log in to the active cluster",
        "no failover creates them: Write on topic f-orders for User:app",
        "the standby lacks the ACL \"Create on cluster",
        "no Write on topic f-once for User:app",
        "on the standby, user primacy lacks Delete on group f-it's mine",
    ];
    follow_remedies(&mirror, &rights).await;
    until_copied(&mirror, &pair.a, "f-hidden").await;
    quotas_are_named(&pair, &mirror).await;

    until_named(&mirror, "transaction.max.timeout.ms=120000 instead of 900000").await;
    until_named(&mirror, "only the standby sets allow.everyone.if.no.acl.found").await;
    let stamped = until_named(&mirror, "f-stamped (the oldest by").await;
    assert!(stamped.contains("f-once") && !stamped.contains("f-orders"), "{stamped}");
    let status =
        until(&mirror, "nothing else is named", |status| status.findings_of(Severity::Note).count() == 3)
            .await;
    assert_eq!(status.findings_of(Severity::Difference).count(), 0);
}

async fn quotas_are_named(pair: &Pair, mirror: &Mirror) {
    set_default_quota(&pair.a, "consumer_byte_rate", 20_000.0).await;
    set_default_quota(&pair.b, "producer_byte_rate", 20_000.0).await;
    // A switchover would bring the default of the active cluster to the standby.
    until_named(mirror, "as user m1, m2, primacy (consumer_byte_rate=20000 of user <default>, producer")
        .await;
    write(&pair.a, "f-orders", 0, 1, 300_000, &[]).await;
    let findings = [
        "the active cluster throttles the mirror's user primacy by a quota (consumer_byte_rate=20000 of user <default>)",
        "only the active cluster has the quota consumer_byte_rate=20000",
    ];
    let standby = "the standby throttles the mirror's user m1 or m2 by a quota (producer_byte_rate=20000";
    tokio::join!(follow_remedies(mirror, &findings), until_named(mirror, standby));
    follow_remedies(mirror, &["quotas on the standby can throttle", "only the standby has the quota"]).await;
    until_copied(mirror, &pair.a, "f-orders").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heavy_topics_get_their_replicas_although_a_broker_was_away() {
    let mut pair = Pair::start_as(|options| {
        options.set_brokers(3);
        if options.name == "west" {
            options.require_logins(&[".*"]);
            options.acls.retain(|acl| (acl.resource, acl.operation) != (AclResource::Cluster, Alter));
        }
    })
    .await;
    create_replicated(&pair.a, "r-old", 1, 3, &[("min.insync.replicas", "2")]).await;
    write(&pair.a, "r-old", 0, 10, 10, &[]).await;
    let on_one = ["r-old", "other"].map(|name| NewTopic::new(name, 1, TopicReplication::Variable(&[&[1]])));
    assert!(
        admin(&pair.b).create_topics(&on_one, &AdminOptions::new()).await.unwrap().iter().all(Result::is_ok)
    );
    let mut plan = pair.plan("r-");
    plan.target.security.sasl = Some(login(NODE_USER));
    let (standby, mirror) = (Cluster::new(plan.target.clone()).unwrap(), Mirror::start(plan));
    let replicas = async |topic: &str| -> Vec<usize> {
        let topology = standby.topology(TopicSelection::All).await.unwrap();
        topology.topics[topic].partitions.values().map(|partition| partition.replicas.len()).collect()
    };
    until_copied(&mirror, &pair.a, "r-old").await;
    let refused =
        until_named(&mirror, "adding replicas on the standby: Alter on cluster kafka-cluster is needed")
            .await;
    assert!(refused.contains("r-old") && mirror.status().findings_of(Severity::Difference).count() == 1);
    until_named(&mirror, "--add --allow-principal User:primacy --operation Alter --cluster").await;
    until_named(&mirror, "min.insync.replicas is 1 instead of 2").await;

    // An operator's reassignment cannot end while its broker is away.
    pair.b.broker(3).unwrap().shut_down().await.unwrap();
    let partition = ReassignablePartition::default().with_replicas(Some(vec![BrokerId(3)]));
    let topic = ReassignableTopic::default().with_name(topic_name("other")).with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let answer = call(&pair.b.internal_bootstrap()[0], 0, &request).await.unwrap();
    assert_eq!(answer.responses[0].partitions[0].error_code, 0);
    pair.b.allow(&Acl::each(NODE_USER, AclResource::Cluster, "kafka-cluster", &[Alter])).await.unwrap();
    until_named(&mirror, "when the running reassignments there have ended").await;

    create_replicated(&pair.a, "r-new", 1, 3, &[]).await;
    until_copied(&mirror, &pair.a, "r-new").await;
    admin(&pair.a).create_partitions([&NewPartitions::new("r-new", 2)], &AdminOptions::new()).await.unwrap();
    write(&pair.a, "r-new", 1, 10, 10, &[]).await;
    until_copied(&mirror, &pair.a, "r-new").await;
    assert_eq!((replicas("r-old").await, replicas("r-new").await), (vec![1], vec![3, 3]));

    pair.b.broker_mut(3).unwrap().spawn().unwrap();
    wait_for("all replicas, and their minimum", DEADLINE, async || {
        anyhow::ensure!(replicas("r-old").await == [3], "{:?}", mirror.status());
        anyhow::ensure!(topic_settings(&pair.b, "r-old").await["min.insync.replicas"] == "2", "not yet");
        Ok(())
    })
    .await
    .unwrap();
    until(&mirror, "nothing lacks", |status| finding(status, "r-old").is_none()).await;
    write(&pair.a, "r-old", 0, 10, 10, &[]).await;
    until_copied(&mirror, &pair.a, "r-old").await;
    assert_same(&pair, "r-old").await;
}
