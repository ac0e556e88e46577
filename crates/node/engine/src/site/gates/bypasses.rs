//! Looks whether all clients of a Redis group use gates, as its key `entrance` says.
//!
//! The witness lists the clients of the primary, because it is near, and asks every node for those of its gates.
//! [`DirectClients`] has the rule. Each node adds the clients to which its Sentinel port has named the server.

use super::Gates;
use super::entrance::Relay;
use crate::site::SiteServices;
use futures::future::join_all;
use parking_lot::Mutex;
use primacy_consensus::Membership;
use primacy_core::view::direct_clients::{COUNTS_FOR, ClientList, DirectClients, GateClaims, KNOWN_FOR_MAX};
use primacy_core::view::{Bypass, BypassKind, EntranceReport};
use primacy_core::{Address, CollectOrdered, Epoch, Group, GroupName, Moment, NodeId, State};
use primacy_redis::ClientLister;
use primacy_runtime::{interval, now, timeout};
use primacy_wire::v1;
use primacy_wire::v1::site_client::SiteClient;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A long list delays the server, so it is asked less often.
const PAUSE_PER_CLIENT: Duration = Duration::from_micros(500);
const PAUSE_MAX: Duration = Duration::from_secs(3);
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// A server rounds times to seconds, and the question takes its time.
const IDLE_MARGIN: Duration = Duration::from_secs(3);
const LOOK_COUNTS_FOR: Duration = Duration::from_secs(10);
/// A report names so many clients of each kind.
const NAMED_MAX: usize = 4;

/// What this node has found, for each group with the key. Locked last.
pub(super) type Bypasses = Mutex<BTreeMap<GroupName, GroupBypasses>>;

/// Each entry has the moment until which it counts.
#[derive(Default)]
pub(super) struct GroupBypasses {
    checked: Option<(Epoch, Moment)>,
    writers: BTreeMap<String, Moment>,
    of_sentinel: BTreeMap<String, Moment>,
}

/// A primary whose witness this node is.
struct WatchedPrimary {
    epoch: Epoch,
    address: Address,
    lister: ClientLister,
    clients: DirectClients,
    due: Moment,
}

impl Gates {
    /// What the leader is told.
    pub(in crate::site) fn entrance_report(&self, group: &Group, at: Moment) -> EntranceReport {
        let (name, mut report) = (&group.spec.name, EntranceReport::default());
        if !group.spec.has_only_gate_clients() {
            return report;
        }
        if let Some(found) = self.bypasses.lock().get(name) {
            report.checked = found.checked.filter(|(_, until)| at < *until).map(|(epoch, _)| epoch);
            for (kind, clients) in
                [(BypassKind::Writer, &found.writers), (BypassKind::Sentinel, &found.of_sentinel)]
            {
                let present = clients.iter().filter(|(_, until)| at < **until);
                report.bypasses.extend(present.map(|(address, _)| Bypass { kind, address: address.clone() }));
            }
        }
        report
    }

    fn claim(&self, question: &v1::ConnectionQuestion, at: Moment) -> Option<v1::ConnectionClaim> {
        let (group, primary): (GroupName, Address) =
            (question.group.parse().ok()?, question.primary.parse().ok()?);
        let (mut claim, mut known_for) = (v1::ConnectionClaim::default(), KNOWN_FOR_MAX);
        for entrance in self.of(&group) {
            let traffic = match &*entrance.relay() {
                Relay::Redis(gate) => gate.traffic(),
                Relay::Unknown | Relay::Tcp(_) | Relay::Kafka(_) => return None,
            };
            let own = question.connections.iter().filter(|listed| {
                let since = at.before(Duration::from_millis(listed.used_within_ms));
                listed.source.parse().is_ok_and(|source| traffic.has_used(source, since))
            });
            claim.ids.extend(own.map(|listed| listed.id));
            claim.hosts.extend(traffic.host_towards(&primary).map(|host| host.to_string()));
            claim.writes += traffic.writes_total();
            known_for = known_for.min(at.since(entrance.opened_at));
        }
        Some(v1::ConnectionClaim {
            group: question.group.clone(),
            known_for_ms: known_for.as_millis() as u64,
            ..claim
        })
    }
}

impl SiteServices {
    /// The answer to a witness.
    pub fn claim_connections(&self, asked: &v1::ConnectionQuestions) -> v1::ConnectionClaims {
        let claims = asked.questions.iter().filter_map(|question| self.gates.claim(question, now()));
        v1::ConnectionClaims { claims: claims.collect() }
    }

    /// Notes that the Sentinel port has given a client the address of the primary itself.
    pub fn note_server_named(&self, group: &GroupName, client: IpAddr) {
        if let Some(found) = self.gates.bypasses.lock().get_mut(group) {
            note(&mut found.of_sentinel, client.to_canonical().to_string(), now().after(COUNTS_FOR));
        }
    }

    /// Runs until it is dropped. It sleeps while no group has the key.
    pub(crate) async fn look_for_bypasses(self: Arc<Self>) {
        let (mut ticks, mut revisions) = (interval(LOOK_EVERY), self.consensus.revision_watch());
        let (mut watched, mut ever_nodes) = (BTreeMap::new(), BTreeSet::new());
        loop {
            drop(revisions.borrow_and_update());
            let groups = self.consensus.read(|state| self.follow_entrances(state, &mut watched));
            if !groups.is_empty() {
                // A removal often makes this node the witness.
                ever_nodes.extend(node_ips(&self.consensus.membership()));
                self.look_at_primaries(&mut watched, &ever_nodes).await;
                self.note_gates_changed(groups);
            } else if revisions.changed().await.is_err() {
                return;
            }
            ticks.tick().await;
        }
    }

    /// Returns the groups with the key.
    fn follow_entrances(
        &self,
        state: &State,
        watched: &mut BTreeMap<GroupName, WatchedPrimary>,
    ) -> Vec<GroupName> {
        let groups = || state.groups.iter().filter(|(_, group)| group.spec.has_only_gate_clients());
        let mut before = std::mem::take(watched);
        watched.extend(groups().filter_map(|(name, group)| {
            let epoch = group.primary.as_ref().filter(|primary| primary.witness == Some(self.me))?.epoch;
            let member = group.primary_member()?;
            let known =
                before.remove(name).filter(|known| known.epoch == epoch && known.address == member.address);
            let new = || WatchedPrimary {
                epoch,
                address: member.address.clone(),
                lister: ClientLister::new(&self.links, name, member),
                clients: DirectClients::default(),
                due: Moment::default(),
            };
            Some((name.clone(), known.unwrap_or_else(new)))
        }));
        let mut all = self.gates.bypasses.lock();
        let mut found = std::mem::take(&mut *all);
        all.extend(groups().map(|(name, _)| (name.clone(), found.remove(name).unwrap_or_default())));
        all.keys().cloned().collect()
    }

    async fn look_at_primaries(
        &self,
        watched: &mut BTreeMap<GroupName, WatchedPrimary>,
        ever_nodes: &BTreeSet<IpAddr>,
    ) {
        let (began, mut listing) = (now(), Vec::new());
        for (name, primary) in watched {
            if primary.due <= began {
                listing.push(async move { Some((name, primary.lister.list().await?, primary)) });
            }
        }
        let listed: Vec<_> = join_all(listing).await.into_iter().flatten().collect();
        if listed.is_empty() {
            return;
        }
        let questions =
            listed.iter().map(|(name, list, primary)| primary.question(name, list, now().since(began)));
        let asked = v1::ConnectionQuestions { questions: questions.collect() };
        let membership = self.consensus.membership();
        let answers = join_all(membership.nodes.keys().map(|node| self.ask_for_claims(*node, &asked))).await;
        for (name, list, primary) in listed {
            let mut claims = joined(answers.iter().map(|of_node| of_node.get(name.as_str())));
            claims.nodes.extend(node_ips(&membership));
            claims.removed_nodes = ever_nodes - &claims.nodes;
            let writers = primary.clients.take_in(&list, &claims, now());
            primary.due = began.after(PAUSE_MAX.min(PAUSE_PER_CLIENT * list.clients.len() as u32));
            let mut all = self.gates.bypasses.lock();
            let found = all.entry(name.clone()).or_default();
            if writers.is_conclusive {
                found.checked = Some((primary.epoch, began.after(LOOK_COUNTS_FOR)));
            }
            for (address, until) in writers.found {
                note(&mut found.writers, address, until);
            }
        }
    }

    /// Asks a node for its claims, by group. The map is empty if the node does not answer.
    async fn ask_for_claims(
        &self,
        node: NodeId,
        asked: &v1::ConnectionQuestions,
    ) -> BTreeMap<String, v1::ConnectionClaim> {
        let answer = async {
            if node == self.me {
                return Some(self.claim_connections(asked));
            }
            let mut client = SiteClient::new(self.channel_to(node)?);
            Some(
                timeout(ANSWER_WITHIN, client.claim_connections(asked.clone()))
                    .await
                    .ok()?
                    .ok()?
                    .into_inner(),
            )
        };
        let claims = answer.await.unwrap_or_default().claims;
        claims.into_iter().map(|claim| (claim.group.clone(), claim)).collect_ordered()
    }
}

impl WatchedPrimary {
    fn question(&self, group: &GroupName, list: &ClientList, age: Duration) -> v1::ConnectionQuestion {
        let connections = self.clients.unclaimed(list).map(|client| v1::ListedConnection {
            id: client.id,
            source: client.address.clone(),
            used_within_ms: (client.idle + age + IDLE_MARGIN).as_millis() as u64,
        });
        v1::ConnectionQuestion {
            group: group.to_string(),
            primary: self.address.to_string(),
            connections: connections.collect(),
        }
    }
}

fn node_ips(membership: &Membership) -> impl Iterator<Item = IpAddr> {
    membership.nodes.values().filter_map(|node| node.address.parse::<Address>().ok()?.ip())
}

fn joined<'a>(of_nodes: impl Iterator<Item = Option<&'a v1::ConnectionClaim>>) -> GateClaims {
    let mut all = GateClaims { writes: Some(0), known_for: KNOWN_FOR_MAX, ..GateClaims::default() };
    for claim in of_nodes {
        all.writes = all.writes.zip(claim).map(|(writes, claim)| writes.saturating_add(claim.writes));
        let Some(claim) = claim else { continue };
        all.ids.extend(&claim.ids);
        all.hosts.extend(claim.hosts.iter().filter_map(|host| host.parse::<IpAddr>().ok()));
        all.known_for = all.known_for.min(Duration::from_millis(claim.known_for_ms));
    }
    all
}

/// Keeps the clients that count longest.
fn note(clients: &mut BTreeMap<String, Moment>, address: String, until: Moment) {
    let known = clients.entry(address).or_default();
    *known = until.max(*known);
    if clients.len() > NAMED_MAX
        && let Some(first) =
            clients.iter().min_by_key(|(_, until)| **until).map(|(address, _)| address.clone())
    {
        clients.remove(&first);
    }
}
