//! The gates of this node: where each leads, and what its replies wait for.
//!
//! A gate is open only while the group serves: it is closed from the start of a transition until the new
//! primary accepts writes. A gate needs a lease if it holds replies, or if it is the only fence, as for
//! endpoints. A Redis gate that passes replies at once needs none: the fence quorum protects it, and a
//! failure of the coordinator nodes must not stop clients.
//!
//! When a transition begins, a held reply may be the only copy of an element that a client popped from the
//! old primary. So the gate passes on a held reply once the new primary is known to have its writes. After a
//! switchover the new primary has everything that the old one answered. After a failover it has what lies
//! before the offset at which its new history begins.

mod said;

use super::covered::Covered;
use super::{Intent, SiteServices, intent, tails};
use crate::config::GateConfig;
use futures::future::BoxFuture;
use metrics::{counter, gauge};
use parking_lot::{Mutex, MutexGuard};
use primacy_core::{
    Durability, Epoch, Group, GroupKind, GroupName, Moment, NodeId, Phase, Proof, RepliesOn, Transition,
};
use primacy_gate::{DurabilityTracker, EVERYTHING, Gate, GateOptions, Passing, StreamEnd, Upstream};
use primacy_redis::{StreamOffset, Tail};
use primacy_runtime::{Task, sleep, spawn, timeout, watch};
use primacy_wire::v1;
use primacy_wire::v1::site_client::SiteClient;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Once, Weak};
use std::time::Duration;
use tokio::net::TcpListener;
use tracing::error;

/// How long connecting to the primary may take: two lost packets, which TCP sends again after one second and
/// three.
const CONNECT_WITHIN: Duration = Duration::from_secs(4);
/// How long a client keeps its connection after Redis has closed it, while the client sends nothing.
const LEFT_OPEN_MAX: Duration = Duration::from_secs(30);
/// Held replies time out after 15 s. This bounds the wait for the primary's answer about its stream, and the
/// wait until the stream is durable up to there: several times what a change of witness takes.
const HELD_MAX: Duration = Duration::from_secs(15);
const AGAIN_AFTER: Duration = Duration::from_millis(50);
/// A followed node that sends nothing for this long is asked again. It sends a sign of life six times as
/// often.
const SILENT_AFTER: Duration = Duration::from_millis(1_500);
/// How long connections stay open during a transition. A switchover that takes longer is rolled back.
const SWITCH_MAX: Duration = Duration::from_secs(3);

/// The gates of a node.
#[derive(Default)]
pub(crate) struct Gates {
    doors: BTreeMap<GroupName, Vec<Entrance>>,
    followed: Mutex<BTreeMap<GroupName, Followed>>,
}

struct Entrance {
    listen: SocketAddr,
    proxy_protocol: bool,
    reported: Once,
    upstream: watch::Sender<Option<Upstream>>,
    gate: Gate,
}

impl Entrance {
    /// Whether clients would wait for ever behind this gate: Redis servers do not speak the PROXY protocol.
    fn is_unusable(&self, group: &Group) -> bool {
        let unusable = self.proxy_protocol && group.spec.kind == GroupKind::Redis;
        if unusable {
            self.reported.call_once(|| {
                error!(group = %group.spec.name, listen = %self.listen, "the gate stays closed, because Redis servers do not speak the PROXY protocol: remove proxy_protocol from node.toml and restart this node");
            });
        }
        unusable
    }

    fn lead(&self, upstream: Option<&Upstream>) {
        self.upstream.send_if_modified(|led| {
            let news = !same(led.as_ref(), upstream);
            if news {
                *led = upstream.cloned();
            }
            news
        });
    }

    /// Lets nothing but held replies pass where the gate holds replies, and cuts the other connections.
    fn lead_away(&self, passing: Passing, at: Moment) {
        let led = self.upstream.borrow().clone().filter(|upstream| upstream.hold.is_some());
        let leaving = led.map(|upstream| {
            let latest = at.after(SWITCH_MAX);
            let until = if upstream.passing == Passing::All {
                upstream.until.min(Some(latest))
            } else {
                upstream.until
            };
            Upstream { passing, until, ..upstream }
        });
        self.lead(leaving.as_ref());
    }
}

/// Where the gates of a group lead.
enum Destination {
    To(Upstream),
    /// Away from the old primary, which another member replaces. Held replies may still pass.
    Away(Passing),
    Nowhere,
}

/// What the replies of a group wait for. When it changes, the new tracker takes over the held replies.
struct Followed {
    epoch: Epoch,
    on: RepliesOn,
    since: Moment,
    tracker: Arc<dyn DurabilityTracker>,
    covered: Arc<Covered>,
    /// The replication id of the history that the offsets belong to.
    replid: String,
    /// `None` once the primary is lost. From then on the next primary's history decides which replies are
    /// durable.
    following: Option<Task<()>>,
}

impl Followed {
    /// Marks as durable what the next primary has, if it continues the same history.
    fn hand_over(&self, group: &Group) {
        let Some(primary) = group.primary.as_ref().filter(|p| p.epoch != self.epoch) else { return };
        if primary.lineage.previous.as_ref() != Some(&self.replid) {
            return;
        }
        // In a switchover the old primary is fenced, and the new one is promoted only after it has read the
        // last byte.
        let is_complete = |t: &Transition| t.planned && matches!(t.proof, Some(Proof::Acknowledged { .. }));
        let has_all = group.promotion().is_some_and(is_complete);
        self.covered.raise(if has_all { EVERYTHING } else { primary.lineage.start.offset_bytes });
    }
}

impl Gates {
    /// Opens the ports. No gate has an upstream yet.
    ///
    /// # Errors
    /// The address that cannot be bound, and why.
    pub(crate) async fn open(configs: &[GateConfig]) -> Result<Gates, (SocketAddr, io::Error)> {
        let mut doors: BTreeMap<GroupName, Vec<Entrance>> = BTreeMap::new();
        for config in configs {
            let listener = TcpListener::bind(config.listen).await.map_err(|e| (config.listen, e))?;
            let (upstream, led) = watch::channel(None);
            let options = GateOptions {
                name: format!("{}@{}", config.group, config.listen),
                proxy_protocol: config.proxy_protocol,
                connections_max: config.connections_max,
                connect_within: CONNECT_WITHIN,
                left_open_max: LEFT_OPEN_MAX,
            };
            let gate = Gate::spawn(listener, led, options);
            let entrance = Entrance {
                listen: config.listen,
                proxy_protocol: config.proxy_protocol,
                reported: Once::new(),
                upstream,
                gate,
            };
            doors.entry(config.group.clone()).or_default().push(entrance);
        }
        Ok(Gates { doors, followed: Mutex::default() })
    }

    /// Whether this node has a gate of that group.
    pub(crate) fn has(&self, group: &GroupName) -> bool {
        self.doors.contains_key(group)
    }

    /// Records the metrics of the gates.
    pub(crate) fn record(&self) {
        for (group, entrances) in &self.doors {
            for Entrance { listen, gate, .. } in entrances {
                let stats = gate.stats();
                let labels = [("group", group.to_string()), ("listen", listen.to_string())];
                gauge!("primacy_gate_connections", &labels).set(stats.open as f64);
                gauge!("primacy_gate_held_bytes", &labels).set(stats.held_bytes as f64);
                counter!("primacy_gate_accepted_total", &labels).absolute(stats.accepted_total);
                counter!("primacy_gate_refused_total", &labels).absolute(stats.refused_total);
                counter!("primacy_gate_unreachable_total", &labels).absolute(stats.unreachable_total);
                counter!("primacy_gate_cut_total", &labels).absolute(stats.cut_total);
                counter!("primacy_gate_sent_bytes_total", &labels).absolute(stats.sent_bytes_total);
                counter!("primacy_gate_received_bytes_total", &labels).absolute(stats.received_bytes_total);
                counter!("primacy_gate_barriers_total", &labels).absolute(stats.barriers_total);
                counter!("primacy_gate_barriers_failed_total", &labels).absolute(stats.barriers_failed_total);
            }
        }
    }

    /// Closes the gates of groups that no longer exist.
    pub(super) fn close_others(&self, is_there: impl Fn(&GroupName) -> bool) {
        for (_, entrances) in self.doors.iter().filter(|(group, _)| !is_there(group)) {
            for entrance in entrances {
                entrance.lead(None);
            }
        }
        self.followed().retain(|group, _| is_there(group));
    }

    /// Whether anything may still pass through the group's gates on this node.
    pub(super) fn are_open(&self, group: &GroupName) -> bool {
        self.doors.get(group).is_some_and(|entrances| !entrances.iter().all(|e| e.gate.is_closed()))
    }

    /// Makes the gates of a group match its state. Returns whether they lead to a primary.
    pub(super) fn follow(
        &self,
        services: &Arc<SiteServices>,
        name: &GroupName,
        group: &Group,
        at: Moment,
    ) -> bool {
        let Some(entrances) = self.doors.get(name) else { return false };
        self.hand_over(name, group);
        let way = self.way(services, name, group, at);
        for entrance in entrances {
            match &way {
                _ if entrance.is_unusable(group) => entrance.lead(None),
                Destination::To(upstream) => entrance.lead(Some(upstream)),
                Destination::Away(passing) => entrance.lead_away(*passing, at),
                Destination::Nowhere => entrance.lead(None),
            }
        }
        matches!(way, Destination::To(_))
    }

    fn way(&self, services: &Arc<SiteServices>, name: &GroupName, group: &Group, at: Moment) -> Destination {
        // Kafka clients connect to the addresses that brokers advertise. A relay that does not rewrite those
        // is useless.
        if group.spec.kind == GroupKind::Kafka {
            return Destination::Nowhere;
        }
        let held = group.spec.kind == GroupKind::Redis && group.spec.durability != Durability::Async;
        match intent(group) {
            Intent::None => {}
            Intent::Planned if held => return Destination::Away(Passing::Replies),
            Intent::Unplanned if held => {
                self.stop_following(name);
                return Destination::Away(Passing::HeldReplies);
            }
            Intent::Planned | Intent::Unplanned => return Destination::Nowhere,
        }
        if let Some(t) = group.transition.as_ref().filter(|t| t.phase == Phase::Redirect) {
            // Not open yet. The copy of the new stream is followed from now on, so that its offset is known
            // when the gate opens.
            if held && group.replies_on() != RepliesOn::NoNode {
                self.tracker(services, name, group, at);
            }
            return Destination::Away(if t.planned { Passing::Replies } else { Passing::HeldReplies });
        }
        self.upstream(services, name, group, held, at).map_or(Destination::Nowhere, Destination::To)
    }

    fn upstream(
        &self,
        services: &Arc<SiteServices>,
        name: &GroupName,
        group: &Group,
        held: bool,
        at: Moment,
    ) -> Option<Upstream> {
        let primary = group.primary.as_ref()?;
        let target = group.spec.member(&primary.member)?;
        let (until, hold) = if held || group.spec.kind == GroupKind::Endpoint {
            let until = services.leases.until(name, primary.epoch, at)?;
            (Some(until), if held { Some(self.tracker(services, name, group, at)?) } else { None })
        } else {
            (None, None)
        };
        let (epoch, target) = (primary.epoch, target.address.clone());
        Some(Upstream { epoch, target, until, hold, passing: Passing::All })
    }

    /// Once another primary has taken over, decides which replies of the old one are durable.
    fn hand_over(&self, name: &GroupName, group: &Group) {
        if let Some(followed) = self.followed().get(name) {
            followed.hand_over(group);
        }
    }

    /// From now on only the next primary's history makes replies durable.
    fn stop_following(&self, name: &GroupName) {
        if let Some(followed) = self.followed().get_mut(name) {
            followed.following = None;
        }
    }

    fn followed(&self) -> MutexGuard<'_, BTreeMap<GroupName, Followed>> {
        self.followed.lock()
    }

    /// What replies wait for under the current epoch. `None` when there has been no copy of the stream
    /// for too long.
    fn tracker(
        &self,
        services: &Arc<SiteServices>,
        name: &GroupName,
        group: &Group,
        at: Moment,
    ) -> Option<Arc<dyn DurabilityTracker>> {
        let primary = group.primary.as_ref()?;
        let member = group.spec.member(&primary.member)?;
        let (epoch, on) = (primary.epoch, group.replies_on());
        let mut followed = self.followed();
        let is_same = |f: &&Followed| (f.epoch, f.on) == (epoch, on) && f.following.is_some();
        if let Some(known) = followed.get(name).filter(is_same) {
            let waiting = known.on == RepliesOn::NoNode && at.since(known.since) >= RepliesOn::NOBODY_MAX;
            return (!waiting).then(|| known.tracker.clone());
        }
        let covered = Arc::new(Covered::new());
        let tracker = Held {
            offset: StreamOffset::new(
                &services.links,
                name,
                &member.name,
                &member.address,
                &primary.lineage.run_id,
                HELD_MAX,
            ),
            covered: covered.clone(),
        };
        let source = Source { services: Arc::downgrade(services), group: name.clone(), epoch, on };
        let following = Some(spawn(source.follow(covered.clone())));
        let tracker: Arc<dyn DurabilityTracker> = Arc::new(tracker);
        let replid = primary.lineage.start.replid.clone();
        let known = Followed { epoch, on, since: at, tracker: tracker.clone(), covered, replid, following };
        followed.insert(name.clone(), known);
        Some(tracker)
    }
}

fn same(a: Option<&Upstream>, b: Option<&Upstream>) -> bool {
    match (a, b) {
        (None, None) => true,
        (Some(a), Some(b)) => {
            let hold = match (&a.hold, &b.hold) {
                (None, None) => true,
                (Some(a), Some(b)) => Arc::ptr_eq(a, b),
                (None, Some(_)) | (Some(_), None) => false,
            };
            hold && (a.epoch, &a.target, a.until, a.passing) == (b.epoch, &b.target, b.until, b.passing)
        }
        (None, Some(_)) | (Some(_), None) => false,
    }
}

/// Holds replies until another node has the stream that carries their writes.
struct Held {
    offset: StreamOffset,
    /// Shared with the task that follows the copy: it outlives that task for as long as a gate uses it.
    covered: Arc<Covered>,
}

impl DurabilityTracker for Held {
    fn barrier(&self) -> BoxFuture<'static, io::Result<StreamEnd>> {
        let offset = self.offset.clone();
        Box::pin(async move {
            match offset.ask().await {
                Ok(offset) => Ok(StreamEnd::At(offset)),
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy => Ok(StreamEnd::Busy),
                Err(error) => Err(error),
            }
        })
    }

    fn covered(&self) -> watch::Receiver<u64> {
        self.covered.subscribe()
    }

    fn needs_none(&self, said: &[u8]) -> bool {
        said::says_nothing_of_data(said)
    }

    fn refusal(&self, said: &[u8]) -> Option<usize> {
        said::refusal_at(said)
    }

    fn want(&self, offset: u64) {
        self.covered.want(offset);
    }

    fn patience(&self) -> Duration {
        HELD_MAX
    }
}

/// Another primary has taken over, under a later epoch.
struct EpochOver;

/// Finds the node that keeps the copy of the stream, and follows how far the copy reaches.
struct Source {
    services: Weak<SiteServices>,
    group: GroupName,
    epoch: Epoch,
    on: RepliesOn,
}

impl Source {
    /// Raises `covered` as the copy of this epoch's stream grows, until the epoch is over.
    async fn follow(self, covered: Arc<Covered>) {
        loop {
            let Some(services) = self.services.upgrade() else { return };
            let mut changed = services.changed.subscribe();
            let Ok(holds) = self.who(&services) else { return };
            match holds {
                Some(node) if node == services.me => {
                    let own = self.own(&services);
                    drop(services);
                    let following = async {
                        follow_own(own, &covered).await;
                        sleep(AGAIN_AFTER).await;
                    };
                    tokio::select! {
                        () = following => {}
                        changed = changed.changed() => if changed.is_err() { return },
                        () = self.until_another(node) => {}
                    }
                }
                Some(node) => {
                    let channel = services.channel_to(node);
                    drop(services);
                    if let Some(channel) = channel {
                        self.other(node, SiteClient::new(channel), &covered).await;
                    }
                    sleep(AGAIN_AFTER).await;
                }
                None => {
                    drop(services);
                    sleep(AGAIN_AFTER).await;
                }
            }
        }
    }

    /// The node that keeps the copy.
    fn who(&self, services: &SiteServices) -> Result<Option<NodeId>, EpochOver> {
        services.consensus.read(|state| {
            let primary = state.groups.get(&self.group).and_then(|g| g.primary.as_ref());
            let primary = primary.filter(|p| p.epoch == self.epoch).ok_or(EpochOver)?;
            Ok(match self.on {
                RepliesOn::Witness => primary.witness,
                RepliesOn::RemoteCopy(node) => Some(node),
                RepliesOn::NoNode => None,
            })
        })
    }

    /// This node's own copy.
    fn own(&self, services: &SiteServices) -> Option<Own> {
        match self.on {
            RepliesOn::Witness => services.tail(&self.group, self.epoch).map(Own::Tail),
            RepliesOn::RemoteCopy(_) => services.acknowledged(&self.group, self.epoch).map(Own::Word),
            RepliesOn::NoNode => None,
        }
    }

    /// Follows the copy of another node, until a different node keeps it.
    async fn other(&self, node: NodeId, client: SiteClient<crate::peers::Channel>, covered: &Covered) {
        tokio::select! {
            () = self.until_another(node) => {}
            () = async {
                match self.on {
                    RepliesOn::Witness => self.tail_of(client, covered).await,
                    RepliesOn::RemoteCopy(_) => self.word_of(client, covered).await,
                    RepliesOn::NoNode => {}
                }
            } => {}
        }
    }

    async fn until_another(&self, node: NodeId) {
        loop {
            sleep(tails::SIGN_OF_LIFE_EVERY).await;
            let Some(services) = self.services.upgrade() else { return };
            if !matches!(self.who(&services), Ok(Some(present)) if present == node) {
                return;
            }
        }
    }

    /// Follows how far the tail of another node's witness reaches.
    async fn tail_of(&self, mut client: SiteClient<crate::peers::Channel>, covered: &Covered) {
        let request = v1::FetchTailRequest {
            group: self.group.as_str().to_owned(),
            of_epoch: self.epoch.0,
            replid: String::new(),
            from_bytes: tails::FROM_ITS_END,
            follow: true,
        };
        let Ok(Ok(chunks)) = timeout(SILENT_AFTER, client.fetch_tail(request)).await else { return };
        let mut chunks = chunks.into_inner();
        while let Ok(Ok(Some(chunk))) = timeout(SILENT_AFTER, chunks.message()).await {
            covered.raise(chunk.at_bytes + chunk.data.len() as u64);
        }
    }

    /// Follows what the node that keeps the remote copy acknowledges.
    async fn word_of(&self, mut client: SiteClient<crate::peers::Channel>, covered: &Covered) {
        let request = v1::WatchTailRequest { group: self.group.as_str().to_owned(), of_epoch: self.epoch.0 };
        let Ok(Ok(ends)) = timeout(SILENT_AFTER, client.watch_tail(request)).await else { return };
        let mut ends = ends.into_inner();
        while let Ok(Ok(Some(end))) = timeout(SILENT_AFTER, ends.message()).await {
            covered.raise(end.end_bytes);
        }
    }
}

/// This node's own copy of the stream.
enum Own {
    /// The tail of its witness.
    Tail(Tail),
    /// The remote copy: the offset that it acknowledges.
    Word(watch::Receiver<u64>),
}

/// Follows this node's own copy until it ends.
async fn follow_own(own: Option<Own>, covered: &Covered) {
    match own {
        None => {}
        Some(Own::Tail(tail)) => covered.follow(tail).await,
        Some(Own::Word(mut acknowledged)) => loop {
            covered.raise(*acknowledged.borrow_and_update());
            if acknowledged.changed().await.is_err() {
                return;
            }
        },
    }
}
