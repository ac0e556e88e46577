//! A client of one cluster. Its connections open on demand and stay open.
//!
//! Nothing here retries: only the caller knows how long a request may take and whether it may be repeated.

mod compare;

use super::connection::Connection;
use super::dial;
use super::error::LinkError;
use super::topology::{self, TopicSelection, Topology};
use crate::ClusterAccess;
use compare::BrokerComparison;
use futures::future::BoxFuture;
use kafka_protocol::messages::FindCoordinatorRequest;
use kafka_protocol::protocol::StrBytes;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The time limit for opening a connection, login included.
pub(super) const OPEN: Duration = Duration::from_secs(10);

/// The time limit for a request about the cluster.
const ASK: Duration = Duration::from_secs(10);

/// The traffic that a connection carries. Responses come in order, so a long fetch must not delay a short
/// request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TrafficClass {
    /// Short requests and changes.
    Control,
    /// Metadata requests whose answer is compared with that of another broker.
    Compare,
    /// Records from the cluster. There may be several such connections, told apart by number.
    Fetch(u8),
    /// Records to the cluster.
    Produce,
    /// Group offsets.
    Offsets,
    /// Changes of group offsets, on several connections. Each change takes a broker some milliseconds.
    Commit(u8),
    /// Requests that a broker passes on to the controller. They hang while there is no controller.
    Controller,
    /// Metadata requests that the answers to producers wait for.
    Confirm,
}

/// What a coordinator coordinates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CoordinatorKind {
    /// A consumer group.
    Group,
    /// A transactional id.
    Transaction,
}

/// A client of one cluster. Cheap to clone; clones share connections.
#[derive(Clone)]
pub struct Cluster {
    shared: Arc<ClusterInner>,
}

struct ClusterInner {
    access: ClusterAccess,
    known: Mutex<ClusterState>,
}

#[derive(Default)]
struct ClusterState {
    addresses: BTreeMap<i32, String>,
    connections: BTreeMap<(i32, TrafficClass), Arc<Connection>>,
    /// The connection for requests that any broker can answer.
    entry: Option<Arc<Connection>>,
    /// How many addresses to pass over when `entry` is opened.
    turn: usize,
    coordinators: BTreeMap<(CoordinatorKind, String), i32>,
    compared: BrokerComparison,
}

impl Cluster {
    /// Opens no connection yet.
    ///
    /// # Errors
    /// An access without a bootstrap address.
    pub fn new(access: ClusterAccess) -> Result<Cluster, LinkError> {
        if access.bootstrap.is_empty() {
            return Err(LinkError::Configuration("a cluster needs a bootstrap address".into()));
        }
        let shared = ClusterInner { access, known: Mutex::default() };
        Ok(Cluster { shared: Arc::new(shared) })
    }

    /// Asks the cluster for its brokers and topics. The answer about all topics is the newest of several
    /// brokers.
    ///
    /// # Errors
    /// A failed connection or request; [`LinkError::Outdated`] if only brokers answer that are cut off from the others.
    pub fn topology<'a>(&'a self, wanted: TopicSelection<'a>) -> BoxFuture<'a, Result<Topology, LinkError>> {
        Box::pin(async move {
            let topology = match wanted {
                TopicSelection::All => self.newest().await?.1,
                TopicSelection::Named(_) | TopicSelection::None => {
                    ask(&*self.any().await?, wanted, ASK).await?
                }
            };
            self.learn(&topology);
            Ok(topology)
        })
    }

    /// What one broker knows of these topics.
    pub fn topics_at<'a>(
        &'a self,
        broker: i32,
        topics: &'a [&'a str],
    ) -> BoxFuture<'a, Result<Topology, LinkError>> {
        Box::pin(async move {
            ask(
                &*self.connection_for(broker, TrafficClass::Confirm).await?,
                TopicSelection::Named(topics),
                ASK,
            )
            .await
        })
    }

    /// Learns the addresses of brokers from a topology that another user's client has read.
    pub fn learn(&self, topology: &Topology) {
        let mut known = self.known();
        known.addresses = topology.brokers.iter().map(|(id, b)| (*id, b.address.clone())).collect();
        let ClusterState { addresses, connections, .. } = &mut *known;
        connections.retain(|(id, _), c| addresses.get(id).is_some_and(|a| a == c.address()));
    }

    /// A connection to any broker. After the first answer about all topics, a broker that is cut off does not
    /// count.
    ///
    /// # Errors
    /// The error of the last address, when no broker answers; [`LinkError::Outdated`].
    pub fn any(&self) -> BoxFuture<'_, Result<Arc<Connection>, LinkError>> {
        Box::pin(async move {
            let compares = {
                let known = self.known();
                known.open_entry().is_none() && known.compared.has_answers()
            };
            if compares { self.newest().await.map(|(entry, _)| entry) } else { self.entry().await }
        })
    }

    /// Checks with a single short request to one broker whether the cluster answers. Nothing is compared, so
    /// a broker that is cut off counts until the next request for all topics.
    ///
    /// # Errors
    /// As [`Cluster::any`].
    pub(crate) async fn ping(&self) -> Result<(Arc<Connection>, Topology), LinkError> {
        let outdated = self.known().compared.outdated.clone();
        if let Some(outdated) = outdated {
            return Err(outdated);
        }
        let entry = self.entry().await?;
        let topology = ask(&entry, TopicSelection::None, ASK).await?;
        Ok((entry, topology))
    }

    async fn entry(&self) -> Result<Arc<Connection>, LinkError> {
        let open = self.known().open_entry();
        if let Some(entry) = open {
            return Ok(entry);
        }
        let entry = self.open_any().await?;
        self.known().entry = Some(entry.clone());
        Ok(entry)
    }

    async fn open_any(&self) -> Result<Arc<Connection>, LinkError> {
        let mut addresses = self.shared.access.bootstrap.clone();
        {
            let known = self.known();
            addresses.extend(known.addresses.values().cloned());
            let turn = known.turn % addresses.len();
            addresses.rotate_left(turn);
        }
        let mut failure = LinkError::Configuration("a cluster needs a bootstrap address".into());
        for address in &addresses {
            match self.open(address).await {
                Ok(connection) => return Ok(connection),
                Err(e) => failure = e,
            }
        }
        Err(failure)
    }

    /// Asks another broker about the cluster from now on.
    pub fn turn(&self) {
        let mut known = self.known();
        known.entry = None;
        known.turn += 1;
    }

    /// A connection to one broker, for short requests.
    ///
    /// # Errors
    /// A failed connection or request; a broker that is not in the cluster.
    pub async fn broker(&self, id: i32) -> Result<Arc<Connection>, LinkError> {
        self.connection_for(id, TrafficClass::Control).await
    }

    /// A connection to one broker, for one kind of traffic.
    ///
    /// # Errors
    /// A failed connection or request; a broker that is not in the cluster.
    pub fn connection_for(
        &self,
        id: i32,
        class: TrafficClass,
    ) -> BoxFuture<'_, Result<Arc<Connection>, LinkError>> {
        Box::pin(async move {
            if !self.known().addresses.contains_key(&id) {
                self.topology(TopicSelection::None).await?;
            }
            self.reach(id, class).await
        })
    }

    /// A connection for one kind of traffic to a broker whose address is known.
    async fn reach(&self, id: i32, class: TrafficClass) -> Result<Arc<Connection>, LinkError> {
        let open = self.known().connections.get(&(id, class)).cloned();
        if let Some(connection) = open.filter(|c| !c.is_closed()) {
            return Ok(connection);
        }
        let address = self.known().addresses.get(&id).cloned();
        let address =
            address.ok_or_else(|| LinkError::closed(&format!("broker {id}"), "it is not in the cluster"))?;
        let connection = self.open(&address).await?;
        self.known().connections.insert((id, class), connection.clone());
        Ok(connection)
    }

    /// A connection to the controller, which executes changes.
    ///
    /// # Errors
    /// The connection or the request fails.
    pub fn controller(&self) -> BoxFuture<'_, Result<Arc<Connection>, LinkError>> {
        Box::pin(async move {
            let topology = self.topology(TopicSelection::None).await?;
            match topology.controller {
                Some(id) => self.broker(id).await,
                None => self.any().await,
            }
        })
    }

    /// A connection to the broker that coordinates a group or a transactional id.
    ///
    /// # Errors
    /// A failed connection or request; transient while the cluster has not chosen the coordinator.
    pub async fn coordinator(&self, kind: CoordinatorKind, key: &str) -> Result<Arc<Connection>, LinkError> {
        self.coordinator_for(kind, key, TrafficClass::Offsets).await
    }

    /// The same for one kind of traffic.
    pub(crate) fn coordinator_for<'a>(
        &'a self,
        kind: CoordinatorKind,
        key: &'a str,
        class: TrafficClass,
    ) -> BoxFuture<'a, Result<Arc<Connection>, LinkError>> {
        Box::pin(async move {
            let known = self.known().coordinators.get(&(kind, key.to_owned())).copied();
            let id = match known {
                Some(id) => id,
                None => self.find_coordinator(kind, key).await?,
            };
            let connection = self.connection_for(id, class).await;
            if connection.is_err() {
                self.forget_coordinator(kind, key);
            }
            connection
        })
    }

    /// The id of a group's coordinator and the connection to it, if both are there without a request.
    pub(crate) fn open_coordinator(&self, group: &str) -> Option<(i32, Arc<Connection>)> {
        let known = self.known();
        let id = *known.coordinators.get(&(CoordinatorKind::Group, group.to_owned()))?;
        let connection = known.connections.get(&(id, TrafficClass::Offsets)).filter(|c| !c.is_closed())?;
        Some((id, connection.clone()))
    }

    /// Makes the next call look for the coordinator again, after the last one refused or ended.
    pub fn forget_coordinator(&self, kind: CoordinatorKind, key: &str) {
        self.known().coordinators.remove(&(kind, key.to_owned()));
    }

    async fn find_coordinator(&self, kind: CoordinatorKind, key: &str) -> Result<i32, LinkError> {
        let (key_type, what) = match kind {
            CoordinatorKind::Group => (0, "group"),
            CoordinatorKind::Transaction => (1, "transactional id"),
        };
        let request = FindCoordinatorRequest::default()
            .with_key(StrBytes::from_string(key.to_owned()))
            .with_key_type(key_type);
        let answer = self.any().await?.call(&request, ASK).await?;
        let doing = format!("finding the coordinator of {key}");
        LinkError::check_right(answer.error_code, doing, &format!("Describe on {what} {key}"))?;
        let id = answer.node_id.0;
        self.known().coordinators.insert((kind, key.to_owned()), id);
        Ok(id)
    }

    async fn open(&self, address: &str) -> Result<Arc<Connection>, LinkError> {
        let access = &self.shared.access;
        let connection = dial::open(address, &access.security, &access.client_id, OPEN).await?;
        access.confirm(address).await?;
        Ok(Arc::new(connection))
    }

    fn known(&self) -> MutexGuard<'_, ClusterState> {
        self.shared.known.lock()
    }
}

impl ClusterState {
    fn open_entry(&self) -> Option<Arc<Connection>> {
        self.entry.clone().filter(|entry| !entry.is_closed())
    }
}

pub(super) async fn ask(
    connection: &Connection,
    wanted: TopicSelection<'_>,
    within: Duration,
) -> Result<Topology, LinkError> {
    topology::read(connection.call(&topology::request(wanted), within).await?)
}
