//! What applications need on a standby after a failover: their offsets, whatever the protocol of their group,
//! and their rights. And what the standby would forget if the mirror wrote it only once.

use crate::common::{
    ConsumedRecord, DEADLINE, Pair, admin, client, consume, create_topic, group, partitions, read, until,
    until_copied, write,
};
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest,
    DescribeShareGroupOffsetsRequest, DescribeTransactionsRequest, GroupId, InitProducerIdRequest,
    OffsetCommitRequest, ShareGroupHeartbeatRequest, TopicName, TransactionalId,
};
use kafka_protocol::protocol::{Request, StrBytes};
use primacy_kafka::link::{Connection, CoordinatorKind};
use primacy_kafka::{Cluster, ClusterAccess, Mechanism, Sasl, Security};
use primacy_kafka_mirror::{Authority, CLIENT_RIGHTS, Exports, Mirror, MirrorPlan, MirrorStatus};
use primacy_testbed::kafka::{Jvm, java};
use primacy_testbed::{KafkaCluster, KafkaVersion, Process, Workdir, wait_for};
use rdkafka::admin::AdminOptions;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn login() -> Security {
    let sasl =
        Sasl { mechanism: Mechanism::ScramSha512, username: "primacy".into(), password: "secret".into() };
    Security { sasl: Some(sasl), ..Security::default() }
}

/// A client of the listener that requires no login.
fn link(cluster: &KafkaCluster) -> Cluster {
    let bootstrap = cluster.internal_bootstrap();
    Cluster::new(ClusterAccess { bootstrap, client_id: "test".into(), ..ClusterAccess::default() }).unwrap()
}

async fn ask<R: Request>(cluster: &KafkaCluster, request: &R) -> R::Response {
    link(cluster).any().await.unwrap().call(request, DEADLINE).await.unwrap()
}

/// The broker that coordinates a group or a transactional id. A new cluster chooses it at the first request.
async fn coordinator(cluster: &KafkaCluster, kind: CoordinatorKind, key: &str) -> Arc<Connection> {
    let link = link(cluster);
    let find = async || Ok(link.coordinator(kind, key).await?);
    wait_for("a coordinator", DEADLINE, find).await.unwrap()
}

/// Waits until something holds.
pub(crate) async fn eventually(what: &str, holds: impl AsyncFn() -> bool) {
    wait_for(what, DEADLINE, async || {
        anyhow::ensure!(holds().await, "not yet");
        Ok(())
    })
    .await
    .unwrap();
}

// --- what a standby forgets ---

/// Writes `count` records in one transaction, whose marker leaves a gap.
async fn transaction(cluster: &KafkaCluster, topic: &str, count: usize) {
    let producer: FutureProducer = client(cluster).set("transactional.id", "writer").create().unwrap();
    let starting = producer.clone();
    tokio::task::spawn_blocking(move || starting.init_transactions(DEADLINE).unwrap()).await.unwrap();
    producer.begin_transaction().unwrap();
    for index in 0..count {
        let value = index.to_string();
        let record = FutureRecord::to(topic).key("k").payload(&value).partition(0);
        producer.send(record, DEADLINE).await.unwrap();
    }
    tokio::task::spawn_blocking(move || producer.commit_transaction(DEADLINE).unwrap()).await.unwrap();
}

/// The producer id that a cluster keeps for a transactional id. None once it has forgotten the transactional
/// id.
async fn producer_id(cluster: &KafkaCluster, transactional_id: &str) -> Option<i64> {
    let ids = vec![TransactionalId(text(transactional_id))];
    let answer = ask(cluster, &DescribeTransactionsRequest::default().with_transactional_ids(ids)).await;
    let found = &answer.transaction_states[0];
    (found.error_code == 0).then_some(found.producer_id.0)
}

async fn until_forgotten(cluster: &KafkaCluster, transactional_id: &str) {
    let forgotten = async || producer_id(cluster, transactional_id).await.is_none();
    eventually(&format!("{transactional_id} to be forgotten"), forgotten).await;
}

/// How often a group's offsets were written.
async fn commits(cluster: &KafkaCluster, group: &str) -> usize {
    // The length of the topic's name follows the group.
    let group = format!("{group}\0");
    let holds = |seen: &ConsumedRecord| {
        let key = seen.key.as_deref().unwrap_or_default();
        seen.value.is_some() && key.windows(group.len()).any(|part| part == group.as_bytes())
    };
    let mut found = 0;
    for partition in 0..partitions(cluster, "__consumer_offsets").await {
        found +=
            read(cluster, "__consumer_offsets", partition).await.iter().filter(|seen| holds(seen)).count();
    }
    found
}

/// The standby forgets a transactional id after three seconds, and offsets after a minute. Only the standby runs
/// an authorizer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_outlives_what_its_standby_forgets() {
    let pair = Pair::start_as(|options| {
        if options.name == "west" {
            options.authorize(&[("primacy", "secret")], &["primacy"]);
            options.config.extend([
                "transactional.id.expiration.ms=3000".to_owned(),
                "transaction.remove.expired.transaction.cleanup.interval.ms=200".to_owned(),
                "offsets.retention.minutes=1".to_owned(),
            ]);
        }
    })
    .await;
    let own = "primacy.mirror.o-";
    let mut plan = pair.plan("o-");
    plan.target.security = login();
    create_topic(&pair.a, "o-orders", 1, &[]).await;
    write(&pair.a, "o-orders", 0, 50, 10, &[]).await;
    transaction(&pair.a, "o-orders", 5).await;
    consume(&pair.a, "o-orders", "o-readers", "classic", 20).await;
    let mirror = Mirror::start(plan.clone());
    until_copied(&mirror, &pair.a, "o-orders").await;
    eventually("the group's offsets", async || !group(&pair.b, "o-orders", "o-readers").await.is_empty())
        .await;

    let is_closed =
        |s: &MirrorStatus| s.problems.get(CLIENT_RIGHTS).is_some_and(|told| told.ends_with("o-orders"));
    until(&mirror, "no client may use the topic", is_closed).await;
    create_acls(&pair.b, &[("app", ALLOW, READ, TOPIC, "o-", PREFIXED)]).await;

    // A running mirror keeps its producer id, by which the standby refuses older owners. An idle one is lost.
    let known = producer_id(&pair.b, own).await.unwrap();
    let idle = InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(text("idle"))))
        .with_transaction_timeout_ms(60_000);
    let broker = coordinator(&pair.b, CoordinatorKind::Transaction, "idle").await;
    assert_eq!(broker.call(&idle, DEADLINE).await.unwrap().error_code, 0);
    until_forgotten(&pair.b, "idle").await;
    assert_eq!(producer_id(&pair.b, own).await, Some(known));

    // Offsets that do not change are written again.
    let before = commits(&pair.b, "o-readers").await;
    eventually("the offsets to be written again", async || commits(&pair.b, "o-readers").await > before)
        .await;
    until(&mirror, "a client may use the topic", |s| !is_closed(s)).await;
    mirror.stop().await;

    // The next owner joins small batches, and dies before it saves its progress. The one after it gets
    // another producer id.
    write(&pair.a, "o-orders", 0, 200, 10, &[("batch.num.messages", "1")]).await;
    let mirror = Mirror::start(plan.clone());
    until_copied(&mirror, &pair.a, "o-orders").await;
    drop(mirror);
    until_forgotten(&pair.b, own).await;
    let mirror = Mirror::start(plan.clone());
    until_copied(&mirror, &pair.a, "o-orders").await;
    assert_ne!(producer_id(&pair.b, own).await, Some(known));
    mirror.stop().await;

    // After a long rest the saved progress is lost too.
    until_forgotten(&pair.b, own).await;
    let deleted = admin(&pair.b).delete_groups(&[own], &AdminOptions::new()).await.unwrap();
    deleted[0].as_ref().unwrap();
    write(&pair.a, "o-orders", 0, 1, 10, &[]).await;
    let mirror = Mirror::start(plan.clone());
    until_copied(&mirror, &pair.a, "o-orders").await;
    let [a, b] = [&pair.a, &pair.b].map(|cluster| read(cluster, "o-orders", 0));
    let (a, b) = (a.await, b.await);
    let last = |seen: &[ConsumedRecord]| seen.last().map(|seen| (seen.timestamp, seen.value.clone()));
    assert_eq!(last(&a), last(&b));
    assert_eq!(mirror.status().unaligned().count(), 0);

    // The offsets are written again while the source is lost, too.
    mirror.copy_offsets().await.unwrap();
    pair.a.kill().unwrap();
    until(&mirror, "groups cannot be listed", |s| s.problems.contains_key("listing consumer groups")).await;
    let before = commits(&pair.b, "o-readers").await;
    eventually("the offsets to be kept", async || commits(&pair.b, "o-readers").await > before).await;
    mirror.stop().await;

    // After the failover the new active cluster keeps the progress that the way back needs.
    let exports = Some(Exports { is_counted: Authority::always(), is_recent: false });
    let before = commits(&pair.b, own).await;
    let (source, target) = (plan.target.clone(), plan.source.clone());
    let _back = Mirror::start(MirrorPlan { epoch: 2, source, target, exports, ..plan });
    eventually("the progress to be kept", async || commits(&pair.b, own).await > before).await;
}

// --- groups of the newer protocols ---

/// Creates a share group by joining and leaving it.
async fn share(cluster: &KafkaCluster, topic: &str, group: &str) {
    let broker = coordinator(cluster, CoordinatorKind::Group, group).await;
    let beat = |epoch| {
        ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_member_id(text("5e0a0f9e-3a5c-4a52-9a0e-7d1b8c5f1a11"))
            .with_member_epoch(epoch)
    };
    let join = beat(0).with_subscribed_topic_names(Some(vec![TopicName(text(topic))]));
    for beat in [join, beat(-1)] {
        // The coordinator may still be loading.
        wait_for("the heartbeat to be accepted", DEADLINE, async || {
            let answer = broker.call(&beat, DEADLINE).await?;
            anyhow::ensure!(answer.error_code == 0, "{answer:?}");
            Ok(())
        })
        .await
        .unwrap();
    }
}

/// Sets the start offset of a share group in partition 0, and waits until the mirror has copied it.
async fn start_at(pair: &Pair, mirror: &Mirror, topic: &str, group: &str, offset: i64) {
    let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(offset);
    let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(TopicName(text(topic)));
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    eventually("the start offset at the source", async || {
        ask(&pair.a, &request).await;
        start_offset(&pair.a, group).await == Some(offset)
    })
    .await;
    eventually("offsets to be copied", async || mirror.copy_offsets().await.is_ok()).await;
    eventually("the start offset", async || start_offset(&pair.b, group).await == Some(offset)).await;
}

/// The start offset of a share group with one partition.
async fn start_offset(cluster: &KafkaCluster, group: &str) -> Option<i64> {
    let asked = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(None);
    let answer = ask(cluster, &DescribeShareGroupOffsetsRequest::default().with_groups(vec![asked])).await;
    Some(answer.groups.first()?.topics.first()?.partitions.first()?.start_offset)
}

/// The offset of the first record that Kafka's own share consumer gets.
async fn first_shared(cluster: &KafkaCluster, topic: &str, group: &str) -> i64 {
    let (dir, bootstrap) = (Workdir::create().unwrap(), cluster.internal_bootstrap().join(","));
    let words = format!(
        "--bootstrap-server {bootstrap} --topic {topic} --group {group} --max-messages 1 \
         --formatter-property print.offset=true --formatter-property print.value=false"
    );
    let (class, log) =
        ("org.apache.kafka.tools.consumer.ConsoleShareConsumer", dir.path().join("consumer.log"));
    let words = words.split(' ').map(Into::into).collect();
    let consumer = java(KafkaVersion::V4_4, &Jvm::small(), class, words, dir.path(), &log).unwrap();
    let consumer = Process::start(&consumer).unwrap();
    consumer.wait_exit(DEADLINE).await.unwrap();
    let printed = std::fs::read_to_string(log).unwrap();
    let offset = printed.lines().find_map(|line| line.strip_prefix("Offset:")?.trim().parse().ok());
    offset.unwrap_or_else(|| panic!("{printed}"))
}

/// Joins a streams group and leaves it, as a Kafka Streams application does. The protocol library lacks this
/// request.
async fn run_streams(cluster: &KafkaCluster, topic: &str, group: &str) {
    let word = |text: &str| [&[u8::try_from(text.len()).unwrap() + 1], text.as_bytes()].concat();
    let (null, empty, number) = ([0], [1], |n: i32| n.to_be_bytes());
    let subtopology = [word("0"), vec![2], word(topic), empty.repeat(5), vec![0]].concat();
    let topology = [vec![1], number(0).to_vec(), vec![2], subtopology, vec![0]].concat();
    // Key 88, version 0, a correlation id, and a client id.
    let head = [&[0, 88, 0, 0, 0, 0, 0, 7, 0, 1, b't', 0][..]].concat();
    let tasks = [empty.repeat(3), word("process"), vec![0xff], empty.to_vec(), null.repeat(4)].concat();

    let broker = coordinator(cluster, CoordinatorKind::Group, group).await;
    for (epoch, topology) in [(0, topology), (-1, vec![0xff])] {
        let member = [word(group), word("member"), number(epoch).to_vec(), number(0).to_vec()].concat();
        let rest = [null.repeat(2), number(60_000).to_vec(), topology, tasks.clone()].concat();
        let request = [head.clone(), member, rest].concat();
        wait_for("the heartbeat to be accepted", DEADLINE, async || {
            let mut stream = tokio::net::TcpStream::connect(broker.address()).await?;
            stream.write_i32(i32::try_from(request.len())?).await?;
            stream.write_all(&request).await?;
            let mut answer = vec![0; usize::try_from(stream.read_i32().await?)?];
            stream.read_exact(&mut answer).await?;
            // Behind the correlation id, the tags and the throttle time comes the error code.
            anyhow::ensure!(answer[9..11] == [0, 0], "{}", answer.escape_ascii());
            Ok(())
        })
        .await
        .unwrap();
    }
}

/// Commits an offset in partition 0 for a group without members. An unknown group becomes a classic one.
pub(crate) async fn commit(cluster: &KafkaCluster, topic: &str, group: &str, offset: i64) {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(TopicName(text(topic)));
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    let broker = coordinator(cluster, CoordinatorKind::Group, group).await;
    eventually("the commit", async || {
        broker.call(&request, DEADLINE).await.unwrap().topics[0].partitions[0].error_code == 0
    })
    .await;
}

/// Share consumers and streams applications continue on the standby.
async fn newer_groups_move(pair: &Pair, mirror: &Mirror) {
    // The standby has a classic group of that name, from before the application changed its protocol.
    commit(&pair.b, "y-orders", "y-streams", 5).await;
    run_streams(&pair.a, "y-orders", "y-streams").await;
    commit(&pair.a, "y-orders", "y-streams", 30).await;
    let offset = async || group(&pair.b, "y-orders", "y-streams").await.get(&0).copied();
    eventually("its offset", async || offset().await == Some(30)).await;
    run_streams(&pair.b, "y-orders", "y-streams").await;
    assert_eq!(offset().await, Some(30));

    share(&pair.a, "y-orders", "y-sharers").await;
    start_at(pair, mirror, "y-orders", "y-sharers", 20).await;
    start_at(pair, mirror, "y-orders", "y-sharers", 40).await;
    assert_eq!(first_shared(&pair.b, "y-orders", "y-sharers").await, 40);
}

// --- rights ---

const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
const ALL: i8 = 2;
const READ: i8 = 3;
const WRITE: i8 = 4;

/// User, permission, operation, resource type, name and pattern type.
type Acl = (&'static str, i8, i8, i8, &'static str, i8);

async fn create_acls(cluster: &KafkaCluster, acls: &[Acl]) {
    let creations = acls.iter().map(|(user, permission, operation, resource, name, pattern)| {
        AclCreation::default()
            .with_principal(text(&format!("User:{user}")))
            .with_permission_type(*permission)
            .with_operation(*operation)
            .with_resource_type(*resource)
            .with_resource_name(text(name))
            .with_resource_pattern_type(*pattern)
            .with_host(text("*"))
    });
    let request = CreateAclsRequest::default().with_creations(creations.collect());
    let answer = ask(cluster, &request).await;
    assert!(answer.results.iter().all(|result| result.error_code == 0), "{answer:?}");
}

async fn delete_acls_of(cluster: &KafkaCluster, user: &str) {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(1)
        .with_principal_filter(Some(text(&format!("User:{user}"))))
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let answer = ask(cluster, &DeleteAclsRequest::default().with_filters(vec![filter])).await;
    assert!(!answer.filter_results[0].matching_acls.is_empty(), "{answer:?}");
}

/// The ACLs of a user: permission, operation and name.
async fn acls_of(cluster: &KafkaCluster, user: &str) -> BTreeSet<(i8, i8, String)> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(1)
        .with_principal_filter(Some(text(&format!("User:{user}"))))
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let resources = ask(cluster, &request).await.resources.into_iter();
    let of = resources.flat_map(|resource| {
        let name = resource.resource_name.to_string();
        resource.acls.into_iter().map(move |acl| (acl.permission_type, acl.operation, name.clone()))
    });
    of.collect()
}

/// Clusters with an authorizer and with all kinds of groups.
async fn guarded() -> Pair {
    let pair = Pair::start_as(|options| {
        options.authorize(&[("primacy", "secret")], &[]);
        options.config.extend([
            "group.share.min.heartbeat.interval.ms=200".to_owned(),
            "group.share.heartbeat.interval.ms=200".to_owned(),
            "share.coordinator.state.topic.num.partitions=1".to_owned(),
        ]);
    })
    .await;
    for cluster in [&pair.a, &pair.b] {
        let all = [(TOPIC, "*"), (GROUP, "*"), (TRANSACTIONAL_ID, "*"), (CLUSTER, "kafka-cluster")];
        create_acls(cluster, &all.map(|(kind, name)| ("primacy", ALLOW, ALL, kind, name, LITERAL))).await;
    }
    pair
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_find_their_groups_and_their_rights_on_the_standby() {
    let pair = guarded().await;
    create_topic(&pair.a, "y-orders", 1, &[]).await;
    write(&pair.a, "y-orders", 0, 100, 10, &[]).await;
    let (read, write) =
        (("app", ALLOW, READ, TOPIC, "y-orders", LITERAL), ("app", ALLOW, WRITE, TOPIC, "y-", PREFIXED));
    let shared = ("app", ALLOW, READ, GROUP, "y-", PREFIXED);
    let denied = ("other", DENY, READ, TOPIC, "y-orders", LITERAL);
    create_acls(&pair.a, &[read, write, shared, denied, ("app", ALLOW, READ, TOPIC, "elsewhere", LITERAL)])
        .await;

    let mut plan = pair.plan("y-");
    (plan.source.security, plan.target.security) = (login(), login());
    let mirror = Mirror::start(plan.clone());
    until_copied(&mirror, &pair.a, "y-orders").await;

    newer_groups_move(&pair, &mirror).await;

    // Clients may read and may not write. The status names what they need after a failover.
    let told = |needed: &'static str| {
        let told =
            move |s: &MirrorStatus| s.problems.get(CLIENT_RIGHTS).is_some_and(|told| told.contains(needed));
        until(&mirror, needed, told)
    };
    told("Write on topic y-* for User:app").await;
    eventually("the rights", async || acls_of(&pair.b, "app").await.len() == 2).await;
    let copied = [(ALLOW, READ, "y-".to_owned()), (ALLOW, READ, "y-orders".to_owned())];
    assert_eq!(acls_of(&pair.b, "app").await, BTreeSet::from(copied));
    assert_eq!(acls_of(&pair.b, "other").await, BTreeSet::from([(DENY, READ, "y-orders".to_owned())]));

    // The remedy works. A right that is revoked while no mirror runs is revoked on the standby too.
    create_acls(&pair.b, &[write]).await;
    mirror.stop().await;
    delete_acls_of(&pair.a, "other").await;
    let mirror = Mirror::start(plan);
    eventually("the revocation", async || acls_of(&pair.b, "other").await.is_empty()).await;
    assert_eq!(acls_of(&pair.b, "app").await.len(), 3);
    let done = until(&mirror, "nothing is missing", |s| !s.problems.contains_key(CLIENT_RIGHTS)).await;
    assert!(done.problems.is_empty(), "{done:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_gates_get_their_rights_to_write_and_wide_ones_for_the_mirrored_topics() {
    // No ACL names the mirror's user, so each of these is the first on the standby.
    let pair = Pair::start_as(|options| {
        options.authorize(&[("primacy", "secret")], &[]);
        options.config.push("allow.everyone.if.no.acl.found=true".to_owned());
    })
    .await;
    create_acls(&pair.a, &[("primacy", ALLOW, ALL, TOPIC, "*", LITERAL)]).await;
    for topic in ["y-orders", "elsewhere"] {
        create_topic(&pair.a, topic, 1, &[]).await;
    }
    let rights = [
        ("app", ALLOW, WRITE, TOPIC, "y-", PREFIXED),
        ("app", DENY, WRITE, TOPIC, "y-closed", LITERAL),
        ("reader", ALLOW, READ, TOPIC, "*", LITERAL),
        ("barred", DENY, WRITE, TOPIC, "*", LITERAL),
    ];
    create_acls(&pair.a, &rights).await;
    let mut plan = MirrorPlan { clients_use_gates: true, ..pair.plan("y-") };
    (plan.source.security, plan.target.security) = (login(), login());
    let mirror = Mirror::start(plan);

    let narrowed = BTreeSet::from([(ALLOW, READ, "y-orders".to_owned())]);
    eventually("the wide right", async || acls_of(&pair.b, "reader").await == narrowed).await;
    let copied = BTreeSet::from([(ALLOW, WRITE, "y-".to_owned()), (DENY, WRITE, "y-closed".to_owned())]);
    eventually("the rights to write", async || acls_of(&pair.b, "app").await == copied).await;
    assert!(acls_of(&pair.b, "barred").await.contains(&(DENY, WRITE, "y-".to_owned())));
    until(&mirror, "nothing is missing", |status| !status.problems.contains_key(CLIENT_RIGHTS)).await;

    write(&pair.a, "y-orders", 0, 100, 10, &[]).await;
    until_copied(&mirror, &pair.a, "y-orders").await;

    delete_acls_of(&pair.a, "reader").await;
    eventually("the revocation", async || acls_of(&pair.b, "reader").await.is_empty()).await;
}
