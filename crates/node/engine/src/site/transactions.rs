//! Lists the open transactions of a Kafka group for the leader, while a switchover waits for them.
//!
//! The rules are in [`primacy_rules::decide::transaction_boundary`].

use super::SiteServices;
use crate::credentials::cluster_access;
use parking_lot::Mutex;
use primacy_core::state::shared_clusters::foreign_patterns;
use primacy_core::{Group, GroupName, OpenTransaction, StartTransition, State};
use primacy_kafka::calls::open_transactions;
use primacy_kafka::link::TopicSelection;
use primacy_kafka::{Cluster, LinkError, Patterns};
use primacy_rules::decide::transaction_boundary::{self, Boundary};
use primacy_runtime::{Task, now, sleep, spawn, timeout};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const LIST_EVERY: Duration = Duration::from_millis(100);
const LIST_WITHIN: Duration = Duration::from_secs(2);

/// The task that lists the transactions of each group.
pub(super) type Listers = Mutex<BTreeMap<GroupName, Task<()>>>;

/// The way to the transactions of one group.
struct Lister {
    group: Group,
    cluster: Cluster,
    topics: Patterns,
}

impl SiteServices {
    /// Says whether `start` may be proposed now. The caller asks again while it waits.
    pub fn await_boundary(self: &Arc<Self>, start: &StartTransition) -> Boundary {
        let asked = self.cluster_view.change_view(&self.consensus, &start.group, |view, group| {
            transaction_boundary::ask(view, group, start, now())
        });
        let boundary = asked.unwrap_or(Boundary::Reached);
        if matches!(boundary, Boundary::Unlisted | Boundary::Awaited { .. }) {
            let mut listers = self.transaction_listers.lock();
            listers.retain(|_, lister| !lister.is_finished());
            let listing = || spawn(self.clone().list_while_awaited(start.group.clone()));
            listers.entry(start.group.clone()).or_insert_with(listing);
        }
        boundary
    }

    /// Lets the next switchover of a group have a whole wait of its own.
    pub fn forget_boundary_wait(&self, name: &GroupName) {
        self.cluster_view.change_view(&self.consensus, name, |view, _| view.boundary_waits.remove(name));
    }

    /// Does nothing for a group of another kind.
    pub(super) async fn list_transactions(&self, name: &GroupName) {
        if let Some(lister) = self.consensus.read(|state| self.lister(state, name)) {
            self.note_transactions(&lister).await;
        }
    }

    async fn list_while_awaited(self: Arc<Self>, name: GroupName) {
        let Some(lister) = self.consensus.read(|state| self.lister(state, &name)) else { return };
        while self.cluster_view.read(|view| transaction_boundary::is_awaited(&lister.group, view, now()))
            == Some(true)
        {
            self.note_transactions(&lister).await;
            sleep(LIST_EVERY).await;
        }
    }

    fn lister(&self, state: &State, name: &GroupName) -> Option<Lister> {
        let group = state.groups.get(name)?;
        let topics = Patterns::from_topics(&group.spec.mirror()?.topic_patterns()).ok()?;
        let foreign = Patterns::new(foreign_patterns(state, &group.spec).topics).ok()?;
        let access = cluster_access(&self.latest().kafka, name, group.primary_member()?.addresses());
        Some(Lister {
            group: group.clone(),
            cluster: Cluster::new(access).ok()?,
            topics: topics.without(foreign),
        })
    }

    async fn note_transactions(&self, lister: &Lister) {
        let listed = match timeout(LIST_WITHIN, lister.list()).await {
            Ok(listed) => listed.map_err(|error| format!("{error}; {}", error.remedy())),
            Err(_) => Err("the active cluster does not answer it".to_owned()),
        };
        if listed.is_err() {
            // Another broker may answer.
            lister.cluster.turn();
        }
        self.cluster_view.change_view(&self.consensus, &lister.group.spec.name, |view, _| {
            transaction_boundary::note_listing(view, &lister.group, listed, now());
        });
    }
}

impl Lister {
    async fn list(&self) -> Result<Vec<OpenTransaction>, LinkError> {
        let topology = self.cluster.topology(TopicSelection::None).await?;
        Ok(open_transactions(&self.cluster, &topology, &self.topics).await?.ongoing)
    }
}
