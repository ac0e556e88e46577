//! What each node knows of past faults, and the log does not: its files of lost writes, and the outages that it has
//! found without a leader.

use super::{ClusterView, Neighbours};
use crate::site::orphans;
use parking_lot::Mutex;
use primacy_consensus::Consensus;
use primacy_core::assess::{self, OrphanFile, OrphanFileState};
use primacy_core::record::{Contact, OwnRecord};
use primacy_core::view::Facts;
use primacy_core::{Moment, NodeId, Period, Record};
use primacy_runtime::{blocking, now, wall};
use primacy_wire::{decode_record, encode_record, v1};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// How often a node looks for files while it has none.
const LIST_EVERY: Duration = Duration::from_secs(10);
/// How long a node offers its record to the next leader.
const OFFERED_FOR: Duration = Duration::from_secs(15);
/// With thousands of groups an assessment could delay an election. The next one waits so many times as long.
const REST_PER_WORK: u32 = 20;

/// What each node has last said, this one included.
#[derive(Default)]
pub struct NodeRecords(Mutex<BTreeMap<NodeId, v1::NodeRecords>>);

impl NodeRecords {
    /// Those of one node.
    pub fn at(&self, node: NodeId) -> Option<v1::NodeRecords> {
        self.0.lock().get(&node).cloned()
    }

    pub(super) fn note(&self, node: NodeId, records: v1::NodeRecords) {
        self.0.lock().insert(node, records);
    }

    pub(super) fn retain(&self, is_node: impl Fn(&NodeId) -> bool) {
        self.0.lock().retain(|node, _| is_node(node));
    }

    pub(crate) fn leaderless(&self) -> Vec<Period> {
        let all = self.0.lock();
        all.values()
            .flat_map(|one| &one.leaderless)
            .filter_map(|bytes| match decode_record(bytes)? {
                Record::Period(period) => Some(period),
                Record::Transition { .. } | Record::Run(_) => None,
            })
            .collect()
    }

    /// The files of all nodes.
    pub fn orphan_files(&self) -> Vec<OrphanFile> {
        let file = |node, file: &v1::OrphanFile| {
            let state = match file.state() {
                v1::OrphanFileState::Ready => OrphanFileState::Ready,
                v1::OrphanFileState::NoDatabase => OrphanFileState::NoDatabase,
                v1::OrphanFileState::Incomplete | v1::OrphanFileState::Unspecified => {
                    OrphanFileState::Incomplete
                }
                v1::OrphanFileState::Replayed => OrphanFileState::Replayed,
            };
            OrphanFile { node, path: file.path.clone(), bytes: file.bytes, state }
        };
        let all = self.0.lock();
        all.iter().flat_map(|(node, one)| one.orphan_files.iter().map(move |one| file(*node, one))).collect()
    }

    /// Lists the files of this node, until it is dropped.
    pub(super) async fn list_files(&self, me: NodeId, data_dir: PathBuf) {
        loop {
            let data_dir = data_dir.clone();
            let files = blocking(move || orphans::list(&data_dir)).await.unwrap_or_default();
            let is_quiet = files.iter().all(|file| file.state() == v1::OrphanFileState::Replayed);
            self.0.lock().entry(me).or_default().orphan_files = files;
            primacy_runtime::sleep(if is_quiet { LIST_EVERY } else { LIST_EVERY / 10 }).await;
        }
    }
}

/// Keeps this node's record of a time without a leader.
#[derive(Default)]
pub(super) struct OwnRecorder {
    record: OwnRecord,
    next_at: Moment,
}

impl OwnRecorder {
    pub(super) fn look(
        &mut self,
        me: NodeId,
        neighbours: &Neighbours,
        consensus: &Consensus,
        cluster_view: &ClusterView,
    ) {
        let (at, wall) = (now(), wall());
        if consensus.staleness().is_some_and(|age| age <= Contact::GAP_MAX) {
            self.record.note(wall, vec![]);
            if at.since(self.next_at) > OFFERED_FOR {
                self.record = OwnRecord::default();
            }
            let periods = self
                .record
                .periods()
                .iter()
                .map(|period| encode_record(&Record::Period(period.clone())))
                .collect();
            neighbours.records.0.lock().entry(me).or_default().leaderless = periods;
        } else if at >= self.next_at {
            let around = neighbours.surroundings(consensus);
            let verdicts = cluster_view.read_or_own(consensus, at, |view| {
                consensus.read(|state| {
                    let all = assess::without_forecasts(&Facts { state, view, now: at, wall }, &around);
                    let all = state.groups.keys().cloned().zip(all);
                    all.map(|(group, one)| (group, one.writes, one.reason.unwrap_or_default())).collect()
                })
            });
            self.record.note(wall, verdicts);
            self.next_at = at.after(now().since(at) * REST_PER_WORK);
        }
    }
}
