//! The probe and each action on servers in cluster mode. These versions are the tested ones.

mod scene;

use crate::common::{DEADLINE, LIFT, OPEN, group};
use crate::witness::rescue::serve;
use crate::witness::tls::{Party, party};
use anyhow::ensure;
use primacy_core::servers::tables::TableRepair;
use primacy_core::view::{BootFence, MemberRole, MemberStatus, ReplicationLogin};
use primacy_core::{
    ActionKind, Address, Epoch, GroupKind, GroupSpec, Outcome, Position, Promotion, RedisSpec, Slots,
};
use primacy_redis::{ClusterNode, CommandTables, Tail, TailAccess, TailServer, inspect};
use primacy_testbed::{RedisCluster, Tool, key_slot, wait_for};
use scene::{KEYS, PASSWORD, Scene};
use std::path::PathBuf;

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

#[tokio::test(flavor = "multi_thread")]
async fn long_redis_7() {
    all_situations(None, None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_redis_8() {
    all_situations(Some(Tool::Redis8.require()), None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_valkey_with_tls() {
    all_situations(Some(Tool::Valkey.require()), Some(party())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_the_other_combinations() {
    all_situations(None, Some(party())).await;
    all_situations(Some(Tool::Redis8.require()), Some(party())).await;
    all_situations(Some(Tool::Valkey.require()), None).await;
}

async fn all_situations(program: Option<PathBuf>, tls: Option<Party>) {
    let mut scene = Box::pin(Scene::start(program, tls)).await;
    Box::pin(members_look_like_plain_ones(&scene)).await;
    Box::pin(a_switchover_needs_slots_at_rest_and_no_full_copy(&mut scene)).await;
    Box::pin(a_standby_is_detached_in_a_handshake(&scene)).await;
    Box::pin(an_empty_primary_wipes_no_standby_and_hinders_no_rescue(&mut scene)).await;
    Box::pin(a_primary_that_gossip_demotes_keeps_its_keys(&mut scene)).await;
    Box::pin(a_primary_outbids_a_takeover_that_it_has_not_heard_of(&mut scene)).await;
    Box::pin(a_former_primary_with_another_slot_gets_all_keys_again(&mut scene)).await;
    Box::pin(servers_without_nodes_conf_join_again(&mut scene)).await;
    Box::pin(a_restarted_primary_leads_with_its_snapshot(&mut scene)).await;
}

async fn members_look_like_plain_ones(s: &Scene) {
    let (primary, standby) = (&s.spec.members[A], &s.spec.members[B]);
    let found = inspect(&standby.address, &s.access, &[], &tail_access(s), DEADLINE).await.unwrap();
    assert_eq!((found.fits(&s.spec), &found.boot, &found.unknown_as), (Ok(()), &BootFence::Fenced, &None));
    let plain = GroupSpec { kind: GroupKind::Redis(RedisSpec::default()), ..s.spec.clone() };
    let (reason, remedy) = found.fits(&plain).unwrap_err();
    assert!(reason.contains("cluster mode") && remedy.contains("cluster-enabled no"));

    let tables = CommandTables::default();
    let profile = wait_for("a profile", DEADLINE, async || {
        s.links.profile(&s.spec, standby, None, &tables).await.ok_or_else(|| anyhow::anyhow!("no answer"))
    });
    let profile = profile.await.unwrap();
    assert_eq!(profile.replicates_as.unwrap().user, "primacy-repl-b");
    assert!(!profile.users.by_name["primacy-repl-a"].on);
    let may_run = |command| profile.users.by_name["default"].may_run(command, &["@slow"]);
    assert!(may_run("cluster|slots") && !may_run("cluster|failover"));
    let operator = [RedisCluster::operator().username];
    s.status(B, |status, shard| (shard.migration_users == operator) == status.version.starts_with("8."))
        .await;
    wait_for("a trial", DEADLINE, async || {
        s.links.try_read_and_write(&group(), primary).await.map_err(anyhow::Error::msg)
    })
    .await
    .unwrap();

    let replid = s.status(A, |_, shard| !shard.untested && shard.wrong_settings.is_empty()).await.replid;
    s.perform(A, ActionKind::Mark { replid }).await;
    s.status(B, |status, shard| {
        status.condition.mark.is_some()
            && shard.slots == Slots::all()
            && shard.login == ReplicationLogin::ForSource
    })
    .await;
    s.tell(C, "CONFIG SET cluster-node-timeout 600000 cluster-preferred-endpoint-type hostname").await;
    s.status(C, |_, shard| {
        shard
            .wrong_settings
            .iter()
            .map(|wrong| wrong.name.as_str())
            .eq(["cluster-node-timeout", "cluster-preferred-endpoint-type"])
    })
    .await;

    let fence = |admit, refuse| ActionKind::SetFence { min_replicas: 0, admit, refuse, to_commit: true };
    s.perform(A, fence(vec![], vec![standby.name.clone()])).await;
    s.status(B, |status, _| matches!(status.role, MemberRole::Replica { link_up: false, .. })).await;
    s.perform(A, fence(vec![standby.name.clone()], vec![])).await;
    s.follow(&[B], A).await;
}

async fn a_switchover_needs_slots_at_rest_and_no_full_copy(s: &mut Scene) {
    // The target must be a primary.
    s.tell(C, "CLUSTER RESET SOFT").await;
    s.tell(A, &format!("CLUSTER SETSLOT 7 MIGRATING {}", s.table(C).await.myself.id)).await;
    s.status(A, |_, shard| shard.moves.iter().any(|moving| moving.slots.contains(7))).await;
    let error = s.attempt(A, s.fence(B)).await.unwrap_err();
    assert!(error.permanent && error.message.contains("slots are moving"), "{error}");
    s.perform(A, LIFT).await;
    s.tell(A, "CLUSTER SETSLOT 7 STABLE").await;
    s.follow(&[C], A).await;

    drain(s, A, B).await;
    let others = Promotion { slots: Some(Slots::default()), ..s.promotion(B).await };
    assert!(s.attempt(B, ActionKind::Promote(others)).await.unwrap_err().message.contains("would claim"));
    s.promote(B).await;
    s.follow(&[A, C], B).await;
    s.open(B).await;
    assert_eq!(s.servers[B].info_field("sync_full").await.unwrap(), "0");
}

async fn a_standby_is_detached_in_a_handshake(s: &Scene) {
    s.servers[B].freeze().unwrap();
    s.tell(C, "CLIENT KILL TYPE master").await;
    s.perform(C, ActionKind::Detach { promoted: false }).await;
    s.servers[B].thaw().unwrap();
    has_refused(s, B, "primacy-repl-c").await;
    s.status(C, |status, _| is_detached(status)).await;
    s.follow(&[A, C], B).await;
}

async fn an_empty_primary_wipes_no_standby_and_hinders_no_rescue(s: &mut Scene) {
    s.restart_without(B, "dump.rdb").await;
    s.status(B, |status, _| is_detached(status) && status.is_primary_by_gossip()).await;
    for late in [OPEN, LIFT] {
        assert!(s.attempt(B, late).await.unwrap_err().message.contains("was not promoted"));
    }
    has_refused(s, B, "primacy-repl-c@b").await;

    let action = s.action(C, OPEN);
    let Position { replid, offset_bytes } = s.executor.reach(&action, DEADLINE).await.unwrap().position;
    let (tail, served) = (Tail::new(replid.clone(), offset_bytes, 1 << 20), serve(TailServer::new()).await);
    tail.append(offset_bytes, &primacy_resp::command(&["SET", "k1", "rescued"])).unwrap();
    let end = Position { replid, offset_bytes: tail.seal() };
    let _offered = served.server.offer(&group(), tail, tail_access(s));
    let source = Address { port: served.port, ..action.address.clone() };
    s.executor.read_tail(&action, &source, &end, DEADLINE).await.unwrap();
    s.promote(C).await;
    s.follow(&[A, B], C).await;
    s.open(C).await;
    assert_eq!(s.servers[C].query::<String>("GET k1").await.unwrap(), "rescued");
}

async fn a_primary_that_gossip_demotes_keeps_its_keys(s: &mut Scene) {
    let epoch = s.table(C).await.myself.config_epoch;
    // After a repeated promotion, Redis 8 may take the epoch of the first one back from the server that it demoted.
    s.status(A, |_, shard| shard.config_epoch >= epoch).await;
    s.tell(A, "CLUSTER FAILOVER TAKEOVER").await;
    let status = s.status(C, |status, _| is_detached(status)).await;
    assert_eq!((status.keys, status.condition.from_disk), (KEYS, false));
    s.promote(C).await;
    s.follow(&[A, B], C).await;
    s.open(C).await;
}

async fn a_primary_outbids_a_takeover_that_it_has_not_heard_of(s: &mut Scene) {
    let (above, id) = (Epoch(1_000), s.table(A).await.myself.id);
    s.servers[A].kill().unwrap();
    // The table that such a takeover leaves.
    let (epoch, file) = ((above.0 + 2) << 20, s.servers[A].dir().join("nodes.conf"));
    let table = format!(
        "{id} :0@0 myself,master - 0 0 {epoch} connected 0-16383\nvars currentEpoch {epoch} lastVoteEpoch 0\n"
    );
    std::fs::write(file, table).unwrap();
    s.perform(C, ActionKind::RaiseEpoch { above }).await;
    s.servers[A].restart().await.unwrap();
    s.follow(&[A], C).await;
    s.tell(C, "SET k0 1").await;
}

/// The successor has not heard of one slot.
async fn a_former_primary_with_another_slot_gets_all_keys_again(s: &mut Scene) {
    // A probe repairs a lost link of Valkey by a connection that would be among the links below.
    table_lacks(s, A, &["handshake", "disconnected"]).await;
    drain(s, C, A).await;
    // Only a failover gets here, and that pauses no primary.
    s.tell(C, "CLIENT UNPAUSE").await;
    for member in [B, C] {
        s.servers[member].freeze().unwrap();
    }
    s.tell(A, &format!("CLUSTER DELSLOTS {}", key_slot("k0"))).await;
    s.promote(A).await;
    let links: Vec<Vec<String>> = s.servers[A].query("CLUSTER LINKS").await.unwrap();
    assert!(links.iter().all(|link| link[..2] == ["direction", "to"]), "a message may come late: {links:?}");
    for member in [B, C] {
        s.servers[member].thaw().unwrap();
    }
    s.follow(&[C, B], A).await;
    s.open(A).await;
}

async fn servers_without_nodes_conf_join_again(s: &mut Scene) {
    // A handshake of the last action would introduce a restarted server.
    for member in [A, B, C] {
        table_lacks(s, member, &["handshake"]).await;
    }
    s.restart_without(B, "nodes.conf").await;
    s.status(B, |status, shard| is_detached(status) && shard.known_nodes == 1 && !shard.slots.is_empty())
        .await;
    let follow = |keeps_data| ActionKind::Follow {
        primary: s.spec.members[A].address.clone(),
        evict: true,
        keeps_data,
    };
    let (follow, keep) = (follow(false), follow(true));
    assert!(s.attempt(B, keep).await.unwrap_err().message.contains("with its keys"));
    assert_eq!(s.servers[B].query::<u64>("DBSIZE").await.unwrap(), KEYS);

    // Neither the node nor the primary hears the new id of the other standby.
    let ClusterNode { id: former, bus_port, .. } = s.table(C).await.myself;
    s.stop_probe(C);
    s.servers[A].freeze().unwrap();
    s.restart_without(C, "nodes.conf").await;
    s.servers[C].freeze().unwrap();
    s.servers[A].thaw().unwrap();
    // Valkey connects again only after minutes.
    let is_valkey = s.servers[A].info_field("valkey_version").await.is_ok();
    wait_for("the former id to look connected", DEADLINE, async || {
        let table = s.table(A).await;
        let looks_connected =
            |node: &ClusterNode| node.id == former && node.is_connected && node.ping_sent_ms > 0;
        ensure!(is_valkey || table.others.iter().any(looks_connected), "{table:?}");
        Ok(())
    })
    .await
    .unwrap();
    s.perform(B, follow).await;
    let table: String = s.servers[B].query("CLUSTER NODES").await.unwrap();
    let meets_it = |line: &str| line.contains("handshake") && line.contains(&format!("@{bus_port}"));
    assert!(!table.lines().any(meets_it), "a server that still claims slots is met: {table}");
    s.servers[C].thaw().unwrap();
    s.start_probe(C);

    s.follow(&[B, C], A).await;
    wait_for("the former ids to be forgotten", DEADLINE, async || {
        for table in s.links.doubtful_tables() {
            let former = table.unanswered.iter().filter(|entry| !table.reachable.contains_key(&entry.id));
            s.links
                .repair_table(&table, former.map(|entry| TableRepair::Forget(entry.id.clone())).collect())
                .await;
        }
        let table = s.table(A).await;
        ensure!(table.others.len() == 2 && table.myself.slots == Slots::all(), "{table:?}");
        Ok(())
    })
    .await
    .unwrap();
}

async fn a_restarted_primary_leads_with_its_snapshot(s: &mut Scene) {
    let replid = s.servers[A].info_field("master_replid").await.unwrap();
    s.tell(A, "SAVE").await;
    s.servers[A].kill().unwrap();
    s.servers[A].restart().await.unwrap();
    s.status(A, |status, _| is_detached(status) && status.condition.from_disk && status.replid == replid)
        .await;
    s.promote(A).await;
    s.follow(&[B, C], A).await;
    s.open(A).await;
}

async fn drain(s: &Scene, primary: usize, candidate: usize) {
    let [_, fenced] = s.perform(primary, s.fence(candidate)).await;
    assert!(
        matches!(&fenced, Outcome::Fenced { code, drained_us: Some(_), .. } if code == "NOREPLICAS"),
        "{fenced:?}"
    );
}

/// Waits until a server refuses a login of that user.
async fn has_refused(s: &Scene, member: usize, user: &str) {
    s.tell(member, "ACL LOG RESET").await;
    wait_for("a refused login", DEADLINE, async || {
        let log: Vec<Vec<String>> = s.servers[member].query("ACL LOG").await?;
        ensure!(log.iter().flatten().any(|word| word == user), "{log:?}");
        Ok(())
    })
    .await
    .unwrap();
}

/// Waits until the table of a server has none of these words.
async fn table_lacks(s: &Scene, member: usize, words: &[&str]) {
    wait_for("the bus to be at rest", DEADLINE, async || {
        let table: String = s.servers[member].query("CLUSTER NODES").await?;
        ensure!(!words.iter().any(|word| table.contains(word)), "{table}");
        Ok(())
    })
    .await
    .unwrap();
}

fn is_detached(status: &MemberStatus) -> bool {
    matches!(status.role, MemberRole::Replica { port: 1, link_up: false, .. })
}

fn tail_access(s: &Scene) -> TailAccess {
    let access = TailAccess::members(&group(), s.spec.members.iter().map(|member| &member.name), PASSWORD);
    match &s.tls {
        Some(party) => access.over_tls(party.server()),
        None => access,
    }
}
