//! What each node says about itself: its version, whether it is an arbiter or about to stop, and on which stream it reports.

use super::{ClusterView, ViewState};
use primacy_core::Version;
use primacy_core::{Moment, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl ClusterView {
    /// Whether this node is about to stop.
    pub fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::Relaxed)
    }

    /// Whether a node has said that it is an arbiter.
    pub fn is_arbiter(&self, node: NodeId) -> bool {
        self.lock().arbiters.contains(&node)
    }

    /// Notes whether a node is an arbiter. Call it before the rules hear of that node, so that they give it no data.
    pub fn report_arbiter(&self, node: NodeId, is_arbiter: bool) {
        let ViewState { arbiters, leader_state, .. } = &mut *self.lock();
        let is_news = if is_arbiter { arbiters.insert(node) } else { arbiters.remove(&node) };
        if let Some(leader_state) = leader_state.as_mut().filter(|_| is_news) {
            leader_state.view.arbiters.clone_from(arbiters);
            leader_state.all_due();
        }
    }

    /// Notes whether a node is about to stop, which may be this one.
    pub fn report_leaving(&self, node: NodeId, is_leaving: bool) {
        self.is_leaving.fetch_or(is_leaving && node == self.me, Ordering::Relaxed);
        self.note_leaving(node, is_leaving);
    }

    /// While the result lives, the rules take the tasks of a node away, as if it were about to stop.
    pub(crate) fn begin_removal(self: &Arc<Self>, node: NodeId) -> impl Send + use<> {
        struct Removal(Arc<ClusterView>, NodeId);
        impl Drop for Removal {
            fn drop(&mut self) {
                let Removal(cluster_view, node) = self;
                cluster_view.lock().removing.remove(node);
                // The next report of another node says whether it is about to stop.
                cluster_view.note_leaving(*node, *node == cluster_view.me && cluster_view.is_leaving());
            }
        }
        self.lock().removing.insert(node);
        self.note_leaving(node, true);
        Removal(self.clone(), node)
    }

    fn note_leaving(&self, node: NodeId, is_stopping: bool) {
        let mut view_state = self.lock();
        let is_leaving = is_stopping || view_state.removing.contains(&node);
        if let Some(leader_state) = view_state.leader_state.as_mut() {
            let leaving = &mut leader_state.view.leaving;
            let is_news = if is_leaving { leaving.insert(node) } else { leaving.remove(&node) };
            if is_news {
                leader_state.all_due();
                self.wake.notify_one();
            }
        }
    }

    /// Notes that a report has arrived on the stream that a node opened at `opened_at`. False if a newer stream has
    /// brought one: the network can deliver the rest of a closed stream seconds after a cut has ended.
    pub fn note_stream(&self, from: NodeId, opened_at: Moment) -> bool {
        self.lock().leader_state.as_mut().is_none_or(|leader_state| {
            let newest = leader_state.streams_opened_at.entry(from).or_default();
            *newest = opened_at.max(*newest);
            *newest == opened_at
        })
    }

    /// Notes the version of a node.
    pub fn report_version(&self, from: NodeId, version: String) {
        let mut view_state = self.lock();
        if let Some(leader_state) = view_state.leader_state.as_mut() {
            leader_state.view.versions.insert(from, Version::parse(&version).unwrap_or(Version::EARLY));
        }
        view_state.versions.insert(from, version);
    }

    /// The version of each other node at its last report to this node.
    pub fn versions(&self) -> BTreeMap<NodeId, String> {
        self.lock().versions.clone()
    }
}
