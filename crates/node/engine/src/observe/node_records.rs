//! What each node knows of past faults, and the log does not: its files of lost writes, and the outages that it has
//! found without a leader.

use super::orphan_files;
use parking_lot::Mutex;
use primacy_core::{NodeId, Period, Record};
use primacy_rules::report::assess::{OrphanFile, OrphanFileState};
use primacy_runtime::{blocking, sleep};
use primacy_wire::{decode_record, encode_record, v1};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// How often a node looks for files while it has none.
const LIST_EVERY: Duration = Duration::from_secs(10);

/// What each node has last said, this one included.
#[derive(Default)]
pub struct NodeRecords(Mutex<BTreeMap<NodeId, v1::NodeRecords>>);

impl NodeRecords {
    /// The records of one node.
    pub fn at(&self, node: NodeId) -> Option<v1::NodeRecords> {
        self.0.lock().get(&node).cloned()
    }

    pub(super) fn note(&self, node: NodeId, records: v1::NodeRecords) {
        self.0.lock().insert(node, records);
    }

    pub(super) fn retain(&self, is_node: impl Fn(&NodeId) -> bool) {
        self.0.lock().retain(|node, _| is_node(node));
    }

    /// Sets what this node has found without a leader.
    pub fn offer_leaderless(&self, me: NodeId, periods: &[Period]) {
        let encoded = periods.iter().map(|period| encode_record(&Record::Period(period.clone()))).collect();
        self.0.lock().entry(me).or_default().leaderless = encoded;
    }

    pub(crate) fn leaderless(&self) -> Vec<Period> {
        let all = self.0.lock();
        all.values()
            .flat_map(|one| &one.leaderless)
            .filter_map(|bytes| match decode_record(bytes)? {
                Record::Period(period) => Some(period),
                Record::Transition { .. } | Record::Run(_) | Record::Restore(_) => None,
            })
            .collect()
    }

    /// The files of all nodes, by their stems.
    pub fn orphan_files(&self) -> BTreeMap<String, OrphanFile> {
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
        OrphanFile::by_stem(
            all.iter()
                .flat_map(|(node, one)| one.orphan_files.iter().map(move |one| file(*node, one)))
                .collect(),
        )
    }

    /// Lists the files of this node, until it is dropped.
    pub(super) async fn list_files(&self, me: NodeId, data_dir: PathBuf) {
        loop {
            let data_dir = data_dir.clone();
            let files = blocking(move || orphan_files::list(&data_dir)).await.unwrap_or_default();
            let is_quiet = files.iter().all(|file| file.state() == v1::OrphanFileState::Replayed);
            self.0.lock().entry(me).or_default().orphan_files = files;
            sleep(if is_quiet { LIST_EVERY } else { LIST_EVERY / 10 }).await;
        }
    }
}
