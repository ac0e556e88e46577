//! Carries vouches between the nodes of different sites: one stream to each node, one message for all groups.
//!
//! [`primacy_core::view::vouch`] has the rules. Nothing is queued for long or sent again: a node that misses a vouch
//! probes the member itself.

use super::report::ReceiverTime;
use crate::peers::Peers;
use primacy_consensus::Consensus;
use primacy_core::view::vouch::Vouch;
use primacy_core::{CollectOrdered, GroupName, MemberName, NodeId, SiteName};
use primacy_runtime::{now, sleep, sleep_until, slot_within, spawn};
use primacy_wire::v1::site_client::SiteClient;
use primacy_wire::{v1, vouch};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, broadcast, mpsc};
use tokio_stream::wrappers::ReceiverStream;

/// Batches that wait to be sent, or to be taken in.
const BATCHES_MAX: usize = 16;
/// How often a stream is opened again, and the streams follow the membership.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// A vouch, and the member that it is for.
pub(crate) type NamedVouch = (GroupName, MemberName, Vouch);

/// The vouches on their way from and to this node's observer.
pub struct Vouches {
    outgoing: broadcast::Sender<Arc<[NamedVouch]>>,
    incoming: parking_lot::Mutex<VecDeque<(SiteName, Vec<NamedVouch>)>>,
    arrived: Notify,
    members: AtomicUsize,
}

impl Vouches {
    pub(super) fn new() -> Vouches {
        Vouches {
            outgoing: broadcast::Sender::new(BATCHES_MAX),
            incoming: parking_lot::Mutex::default(),
            arrived: Notify::new(),
            members: AtomicUsize::new(0),
        }
    }

    /// Takes the vouches of a voter at another site.
    pub fn receive(&self, from: SiteName, vouches: Vec<NamedVouch>) {
        let mut incoming = self.incoming.lock();
        if incoming.len() < BATCHES_MAX {
            incoming.push_back((from, vouches));
            self.arrived.notify_one();
        }
    }

    /// The number of members for which this node relies on vouches.
    pub(crate) fn members(&self) -> usize {
        self.members.load(Ordering::Relaxed)
    }

    pub(super) fn set_members(&self, count: usize) {
        self.members.store(count, Ordering::Relaxed);
        metrics::gauge!("primacy_members_vouched").set(count as f64);
    }

    pub(super) async fn received(&self) -> VecDeque<(SiteName, Vec<NamedVouch>)> {
        self.arrived.notified().await;
        std::mem::take(&mut *self.incoming.lock())
    }

    pub(super) fn send(&self, vouches: Vec<NamedVouch>) {
        if !vouches.is_empty() {
            // Fails if no other site has a node.
            let _ = self.outgoing.send(vouches.into());
        }
    }

    /// Keeps a stream to each node of another site, until it is dropped.
    pub(crate) async fn run(
        self: Arc<Self>,
        consensus: Consensus,
        me: NodeId,
        site: SiteName,
        peers: Arc<Peers>,
    ) {
        let mut streams = BTreeMap::new();
        loop {
            let others = consensus.membership().nodes.into_values().filter(|node| node.site != site);
            let addresses: BTreeSet<String> = others.map(|node| node.address).collect_ordered();
            streams.retain(|address, _| addresses.contains(address));
            for address in addresses {
                streams
                    .entry(address.clone())
                    .or_insert_with(|| spawn(self.clone().send_to(me, address, peers.clone())));
            }
            sleep_until(slot_within(AGAIN_AFTER)).await;
        }
    }

    async fn send_to(self: Arc<Self>, me: NodeId, address: String, peers: Arc<Peers>) {
        while let Some(channel) = peers.channel(&address) {
            if let Err(status) = self.stream(me, SiteClient::new(channel)).await {
                tracing::debug!(address, error = status.message(), "vouches to a node ended");
            }
            sleep(AGAIN_AFTER).await;
        }
    }

    async fn stream(
        &self,
        me: NodeId,
        mut client: SiteClient<crate::peers::Channel>,
    ) -> Result<(), tonic::Status> {
        // A node without anything to vouch for opens no stream.
        let _ = self.outgoing.subscribe().recv().await;
        let (batches, outgoing) = mpsc::channel(BATCHES_MAX);
        let mut times = client.vouch(ReceiverStream::new(outgoing)).await?.into_inner();
        let Some(mut known) = times.message().await?.map(ReceiverTime::new) else { return Ok(()) };
        let mut made = self.outgoing.subscribe();
        loop {
            let vouches = tokio::select! {
                biased;
                time = times.message() => {
                    let Some(time) = time? else { return Ok(()) };
                    known = known.or(time);
                    continue;
                }
                vouches = made.recv() => vouches,
            };
            let (Ok(vouches), Ok(room), at) = (vouches, batches.try_reserve(), now()) else { continue };
            let vouches = vouches.iter().map(|(group, member, one)| vouch::to_wire(group, member, one, at));
            room.send(v1::VouchBatch {
                node_id: me.0,
                sent_us: known.at_least(at).0,
                vouches: vouches.collect(),
            });
        }
    }
}
