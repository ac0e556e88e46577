//! A restore in place happens once, whatever comes between its steps.

use crate::common::{Kind, Recorded, Server, library, on_each, refusal};
use futures::future::BoxFuture;
use primacy_backup_restore::{
    Check, Cluster, Endpoint, Error, InPlace, Members, Moment, Progress, Recipe, RestoreId, Selection, Undo,
    abandon, forget, set_aside,
};
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::sync::{Barrier, watch};

/// Can stop a restore between its copy and its swap, as a freeze of its node would.
struct Node {
    members: watch::Sender<Members>,
    confirmations: AtomicU32,
    /// Is passed at the begin and at the end of the stop.
    stop: Option<Barrier>,
}

impl Cluster for Node {
    fn members(&self) -> BoxFuture<'_, Members> {
        Box::pin(async { self.members.borrow().clone() })
    }

    fn replaced<'a>(&'a self, primary: &'a Endpoint) -> BoxFuture<'a, ()> {
        Box::pin(async {
            self.members.subscribe().wait_for(|now| now.primary.address != primary.address).await.unwrap();
        })
    }

    fn confirm(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if self.confirmations.fetch_add(1, Ordering::Relaxed) == 1 {
                self.while_stopped(async {}).await;
            }
        })
    }
}

impl Node {
    fn of(group: &Recorded) -> Node {
        let members = watch::Sender::new(members(&group.primary, &group.standby));
        Node { members, confirmations: AtomicU32::new(0), stop: None }
    }

    fn stopping(group: &Recorded) -> Node {
        Node { stop: Some(Barrier::new(2)), ..Node::of(group) }
    }

    async fn while_stopped(&self, work: impl Future<Output = ()>) {
        if let Some(stop) = &self.stop {
            stop.wait().await;
            work.await;
            stop.wait().await;
        }
    }

    async fn restore(
        &self,
        group: &Recorded,
        recipe: &Recipe,
        id: RestoreId,
        undo: Undo,
    ) -> Result<u64, Error> {
        let (scratch, progress) = (&group.scratch(), &Progress::default());
        InPlace { recipe, selection: &Selection::All, scratch, progress }.run(id, undo, self).await
    }
}

fn members(primary: &Server, standby: &Server) -> Members {
    let login = |server: &Server| Endpoint {
        username: Some("primacy".to_owned()),
        passwords: vec!["next".to_owned(), "secret".to_owned()],
        ..server.endpoint()
    };
    Members { primary: login(primary), standbys: vec![login(standby)] }
}

fn new_id() -> RestoreId {
    RestoreId(primacy_runtime::wall())
}

async fn flushed() -> (Recorded, Recipe) {
    let group = Recorded::start(Kind::Redis7).await;
    group.primary.run("MSET a 1 b 2; FLUSHALL; SET later 1").await;
    let recipe = group.before("FLUSHALL").await;
    (group, recipe)
}

#[tokio::test]
async fn a_swap_restores_all_but_the_epoch_counts_its_loss_and_can_be_undone() {
    on_each(&Kind::ALL, async |group| {
        let functions = |n| format!("{}; {}", library("f", n), library("primacy_epoch", n));
        group.primary.run(&format!("{}; SET a old; SELECT 15; SET b old; FLUSHALL", functions(1))).await;
        group.primary.run(&format!("{}; SET a new; SELECT 4; INCR c; INCR c", functions(2))).await;
        let (recipe, node, id) = (group.before("FLUSHALL").await, Node::of(&group), new_id());
        assert_eq!(node.restore(&group, &recipe, id, Undo::Required).await.unwrap(), 2);
        let later = set_aside(&recipe, &Selection::All, id).await.unwrap().commands;
        assert_eq!(format!("{later:?}"), r#"{"FLUSHALL": 1, "FUNCTION": 1, "INCR": 2, "SET": 1}"#);
        forget(&node).await.unwrap();
        let all = "FCALL f 0; GET a; SELECT 4; GET c; SELECT 15; GET b; SELECT 14; DBSIZE; SELECT 13; DBSIZE";
        group.primary.expect(all, "1 old OK nil OK old OK 0 OK 0").await;
        group.primary.expect("FCALL primacy_epoch 0; ACL USERS; DBSIZE", "2 default primacy 1").await;

        let own = Recipe::find(&group.backup, &Moment::Before("FLUSHDB".to_owned(), None)).await;
        assert!(refusal(own, Check::Moment).contains("has no FLUSHDB"));

        // At this moment the spare databases were full.
        let undo = Recipe::find(&group.backup, &Moment::BeforeRestore(id)).await.unwrap();
        node.restore(&group, &undo, new_id(), Undo::Optional).await.unwrap();
        forget(&node).await.unwrap();
        for server in group.in_all_ways(&undo).await.iter().chain([&group.primary]) {
            server.expect(all, "2 new OK 2 OK nil OK 0 OK 0").await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_frozen_attempt_swaps_nothing_after_its_successor() {
    let (group, recipe) = flushed().await;
    let (frozen, id) = (Node::stopping(&group), new_id());
    let successor = frozen.while_stopped(async {
        assert_eq!(abandon(id, &Node::of(&group)).await.unwrap(), None);
        group.primary.expect("KEYS *; SELECT 15; DBSIZE", "later OK 0").await;
        Node::of(&group).restore(&group, &recipe, id, Undo::Optional).await.unwrap();
        group.primary.run("INCRBY a 10").await;
    });
    assert_eq!(tokio::join!(frozen.restore(&group, &recipe, id, Undo::Optional), successor).0.unwrap(), 2);
    assert_eq!(abandon(id, &frozen).await.unwrap(), Some(2));
    group.primary.expect("MGET a b later", "11 2 nil").await;
}

#[tokio::test]
async fn a_restore_outlives_another_flush_and_a_failover_and_takes_no_database_in_use() {
    let (group, recipe) = flushed().await;
    let node = Node::stopping(&group);
    let stray = node.while_stopped(group.primary.run("SELECT 15; SET mine 1"));
    let error = tokio::join!(node.restore(&group, &recipe, new_id(), Undo::Optional), stray).0.unwrap_err();
    assert!(error.to_string().contains("has begun to use database 15"), "{error}");
    forget(&node).await.unwrap();
    group.primary.expect("KEYS *; SELECT 15; GET mine", "later OK 1").await;

    let node = Node::stopping(&group);
    let flush = node.while_stopped(group.primary.run("FLUSHALL"));
    tokio::join!(node.restore(&group, &recipe, new_id(), Undo::Optional), flush).0.unwrap();
    group.primary.expect("MGET a b; SET a wrong", "1 2 OK").await;

    let node = Node::stopping(&group);
    let failover = async {
        node.stop.as_ref().unwrap().wait().await;
        group.primary.inner.kill().unwrap();
        group.standby.run("REPLICAOF NO ONE").await;
        node.members.send_replace(members(&group.standby, &group.primary));
    };
    tokio::join!(node.restore(&group, &recipe, new_id(), Undo::Optional), failover).0.unwrap();
    forget(&node).await.unwrap();
    group.standby.expect("MGET a b; SELECT 15; DBSIZE", "1 2 OK 0").await;
}

#[tokio::test]
async fn long_nothing_is_replaced_without_memory_a_spare_database_or_a_way_back() {
    let (group, recipe) = flushed().await;
    let node = Node::of(&group);
    group.standby.run("CONFIG SET maxmemory 100kb").await;
    refusal(node.restore(&group, &recipe, new_id(), Undo::Required).await, Check::Memory);
    group.standby.run("CONFIG SET maxmemory 0").await;
    group.primary.run("EVAL for~i=1,15~do~redis.call('SELECT',i)redis.call('SET','k',i)end 0").await;
    refusal(node.restore(&group, &recipe, new_id(), Undo::Required).await, Check::Databases);

    let (scratch, progress) = (&group.scratch(), &Progress::default());
    let by_keys =
        InPlace { recipe: &recipe, selection: &Selection::MatchingOnly("*".to_owned()), scratch, progress };
    drop(group.recorder);
    refusal(by_keys.run(new_id(), Undo::Required, &node).await, Check::Undo);
    group.primary.expect("KEYS *", "later").await;
    by_keys.run(new_id(), Undo::Optional, &node).await.unwrap();
    forget(&node).await.unwrap();
    group.primary.expect("MGET a b later; SELECT 15; DBSIZE", "1 2 nil OK 0").await;
}
