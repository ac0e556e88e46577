//! Follows the copy of a Redis primary's stream that held replies wait for, on this node or on another.

use crate::site::covered::DurableOffset;
use crate::site::pauses::Pauses;
use crate::site::{SiteServices, tails};
use primacy_core::{Epoch, GroupName, NodeId, RepliesOn};
use primacy_redis::Tail;
use primacy_redis_gate::EXPECT_EVERY;
use primacy_runtime::{sleep, timeout, watch};
use primacy_wire::v1;
use primacy_wire::v1::site_client::SiteClient;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// A followed node that sends nothing for this long is asked again. It sends a sign of life six times as
/// often.
const SILENT_AFTER: Duration = Duration::from_millis(1_500);

/// Third nodes are asked once the node with the remote copy has not answered for this long.
const DIRECT_WITHIN: Duration = Duration::from_millis(250);

/// Another primary has taken over, under a later epoch.
struct EpochOver;

/// Finds the node that keeps the copy of the stream, and follows how far the copy reaches.
pub(super) struct Source {
    pub(super) services: Weak<SiteServices>,
    pub(super) group: GroupName,
    pub(super) epoch: Epoch,
    pub(super) on: RepliesOn,
}

impl Source {
    /// Raises `covered` as the copy of this epoch's stream grows, until the epoch is over.
    pub(super) async fn follow(self, covered: Arc<DurableOffset>) {
        let mut pauses = Pauses::new();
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
                        sleep(pauses.take()).await;
                    };
                    tokio::select! {
                        biased;
                        () = following => {}
                        changed = changed.changed() => if changed.is_err() { return },
                        () = self.until_another(node) => {}
                    }
                }
                // The other node sends a message for each write, which an idle gate must not cost it.
                Some(_) if !covered.is_needed() => {
                    drop(services);
                    covered.until_needed().await;
                }
                Some(node) => {
                    drop(services);
                    self.other(node, &covered).await;
                    if covered.is_needed() {
                        sleep(pauses.take()).await;
                    }
                }
                None => {
                    drop(services);
                    sleep(pauses.take()).await;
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
    fn own(&self, services: &SiteServices) -> Option<LocalCopy> {
        match self.on {
            RepliesOn::Witness => services.tail(&self.group, self.epoch).map(LocalCopy::Tail),
            RepliesOn::RemoteCopy(_) => services.acknowledged(&self.group, self.epoch).map(LocalCopy::Word),
            RepliesOn::NoNode => None,
        }
    }

    /// Follows the copy of another node, until a different node keeps it or no reply needs it.
    async fn other(&self, node: NodeId, covered: &DurableOffset) {
        tokio::select! {
            biased;
            () = self.until_another(node) => {}
            () = async {
                while covered.is_needed() {
                    sleep(EXPECT_EVERY).await;
                }
            } => {}
            () = async {
                match self.on {
                    RepliesOn::Witness => self.tail_of(node, covered).await,
                    RepliesOn::RemoteCopy(_) => self.remote_copy_of(node, covered).await,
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
    async fn tail_of(&self, node: NodeId, covered: &DurableOffset) {
        let Some(mut client) = self.client_of(node) else { return };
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

    /// Follows what `node` acknowledges as the remote copy. While it does not answer, the other nodes in turn pass the
    /// question on. So one line that is cut stops no gate.
    async fn remote_copy_of(&self, node: NodeId, covered: &DurableOffset) {
        let (is_answering, mut answers) = watch::channel(false);
        let direct = async {
            let mut pauses = Pauses::new();
            loop {
                let mut is_first = true;
                let note = |end_bytes| {
                    covered.raise(end_bytes);
                    if std::mem::take(&mut is_first) {
                        is_answering.send(true);
                    }
                };
                self.word_of(node, node, note).await;
                is_answering.send(false);
                sleep(pauses.take()).await;
            }
        };
        let relayed = async {
            while answers.wait_for(|answers| !answers).await.is_ok() {
                tokio::select! {
                    biased;
                    _ = answers.wait_for(|answers| *answers) => {}
                    () = self.ask_third_nodes(node, covered) => {}
                }
            }
        };
        tokio::select! {
            biased;
            () = direct => {}
            () = relayed => {}
        }
    }

    /// Asks each third node once for the word of `node`, and follows it while it answers.
    async fn ask_third_nodes(&self, node: NodeId, covered: &DurableOffset) {
        sleep(DIRECT_WITHIN).await;
        let others =
            self.services.upgrade().map(|services| (services.me, services.consensus.membership().nodes));
        let Some((me, nodes)) = others else { return };
        for by in nodes.into_keys().filter(|by| ![me, node].contains(by)) {
            self.word_of(node, by, |end_bytes| covered.raise(end_bytes)).await;
        }
    }

    /// Gives `note` each offset that `node` acknowledges, for as long as the node `by` passes them on.
    async fn word_of(&self, node: NodeId, by: NodeId, mut note: impl FnMut(u64)) {
        let Some(mut client) = self.client_of(by) else { return };
        let relay_to_node = (by != node).then_some(node.0);
        let request = v1::WatchTailRequest {
            group: self.group.as_str().to_owned(),
            of_epoch: self.epoch.0,
            relay_to_node,
        };
        let Ok(Ok(ends)) = timeout(SILENT_AFTER, client.watch_tail(request)).await else { return };
        let mut ends = ends.into_inner();
        while let Ok(Ok(Some(end))) = timeout(SILENT_AFTER, ends.message()).await
            && end.relayed_from_node == relay_to_node
        {
            note(end.end_bytes);
        }
    }

    fn client_of(&self, node: NodeId) -> Option<SiteClient<crate::peers::Channel>> {
        self.services.upgrade()?.channel_to(node).map(SiteClient::new)
    }
}

/// This node's own copy of the stream.
enum LocalCopy {
    /// The tail of its witness.
    Tail(Tail),
    /// The remote copy: the offset that it acknowledges.
    Word(watch::Receiver<u64>),
}

/// Follows this node's own copy until it ends.
async fn follow_own(own: Option<LocalCopy>, covered: &DurableOffset) {
    match own {
        None => {}
        Some(LocalCopy::Tail(tail)) => covered.follow(tail).await,
        Some(LocalCopy::Word(mut acknowledged)) => loop {
            covered.raise(*acknowledged.borrow_and_update());
            if acknowledged.changed().await.is_err() {
                return;
            }
        },
    }
}
