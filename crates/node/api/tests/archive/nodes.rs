//! Nodes without groups in this process, whose state a test can write.

use primacy_config::NodeConfig;
use primacy_consensus::Consensus;
use primacy_core::{AdminCommand, ArchiveSeries, State};
use primacy_node_api::Node;
use primacy_testbed::{ports, wait_for};
use primacy_wire::v1;
use primacy_wire::v1::access_client::AccessClient;
use primacy_wire::v1::recovery_client::RecoveryClient;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint};

pub(super) const PATIENCE: Duration = Duration::from_mins(1);

pub(super) struct Nodes {
    founders: u64,
    ports: [u16; 4],
    running: BTreeMap<u64, (Consensus, oneshot::Sender<()>, JoinHandle<()>)>,
    dir: tempfile::TempDir,
}

impl Nodes {
    /// The nodes from 1 to `founders` found the cluster. None runs yet.
    pub(super) fn new(founders: u64) -> Nodes {
        let (ports, dir) = (ports::free_many().unwrap(), tempfile::tempdir().unwrap());
        Nodes { founders, ports, running: BTreeMap::new(), dir }
    }

    pub(super) fn address(&self, id: u64) -> String {
        format!("127.0.0.1:{}", self.ports[id as usize - 1])
    }

    pub(super) fn data_dir(&self, id: u64) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    pub(super) async fn start(&mut self, id: u64) {
        let mut text = format!(
            "[node]\nid = {id}\nsite = \"east\"\ndata_dir = \"{id}\"\nlisten = {:?}\n[cluster]\nname = \"prod\"\n",
            self.address(id)
        );
        for id in 1..=self.founders {
            writeln!(text, "[[cluster.peer]]\nid = {id}\nsite = \"east\"\naddress = {:?}", self.address(id))
                .unwrap();
        }
        let node = Node::start(NodeConfig::parse(&text, self.dir.path()).unwrap()).await.unwrap().0;
        let (consensus, (stop, stopped)) = (node.consensus().clone(), oneshot::channel());
        let task =
            tokio::spawn(async { node.run_until(Box::pin(async { drop(stopped.await) })).await.unwrap() });
        self.running.insert(id, (consensus, stop, task));
    }

    pub(super) async fn stop(&mut self, id: u64) {
        let (_, stop, task) = self.running.remove(&id).unwrap();
        drop(stop);
        task.await.unwrap();
    }

    pub(super) async fn leader(&self) -> Consensus {
        let leader = async || {
            let leader = self.running.values().find(|(consensus, ..)| consensus.has_authority());
            leader.map(|(consensus, ..)| consensus.clone()).ok_or_else(|| anyhow::anyhow!("none"))
        };
        wait_for("a leader", PATIENCE, leader).await.unwrap()
    }

    /// Commits a command, which is made anew if the leader has changed the state meanwhile.
    pub(super) async fn commit(&self, command: impl Fn(&State) -> AdminCommand) {
        let commit = async || {
            let leader = self.leader().await;
            Ok(leader.propose(leader.read(&command).into(), PATIENCE).await?)
        };
        wait_for("a commit", PATIENCE, commit).await.unwrap();
    }

    pub(super) async fn wait_state(&self, what: &str, holds: impl Fn(&State) -> bool) {
        let check = async || {
            let all = self.running.values().all(|(consensus, ..)| consensus.read(&holds));
            anyhow::ensure!(all, "{:?}", self.leader().await.read(|state| state.admin.archive.clone()));
            Ok(())
        };
        wait_for(what, PATIENCE, check).await.unwrap();
    }

    pub(super) fn channel(&self, id: u64) -> Channel {
        Endpoint::from_shared(format!("http://{}", self.address(id))).unwrap().connect_lazy()
    }

    /// The names of the volumes. Waits until each node that runs has exactly those.
    pub(super) async fn volumes(&self, series: ArchiveSeries) -> Vec<String> {
        let names_at = |id: &u64| -> BTreeSet<String> {
            let files = std::fs::read_dir(self.data_dir(*id).join("archive").join(series.word()))
                .into_iter()
                .flatten();
            files.flatten().map(|file| file.file_name().into_string().unwrap()).collect()
        };
        let agreed = async || {
            let last =
                self.leader().await.read(|state| state.admin.archive.as_ref().unwrap().head(series).last);
            let all: BTreeSet<_> = self.running.keys().map(names_at).collect();
            anyhow::ensure!(all.len() == 1 && all.iter().all(|names| names.len() as u64 == last), "{all:?}");
            Ok(all.into_iter().flatten().collect())
        };
        wait_for("all nodes to have the same volumes", PATIENCE, agreed).await.unwrap()
    }

    /// The records of all pages, and the time after which they are complete.
    pub(super) async fn records(
        &self,
        id: u64,
        request: v1::RecordsRequest,
    ) -> (Vec<v1::RecoveryRecord>, u64) {
        let client = RecoveryClient::new(self.channel(id));
        let (mut records, mut next, mut dropped_until_us) = (Vec::new(), Some(0), 0);
        while let Some(from_key) = next {
            let request = v1::RecordsRequest { from_key, ..request.clone() };
            let ask = async || Ok(client.clone().records(request.clone()).await?.into_inner());
            let page = wait_for("a page", PATIENCE, ask).await.unwrap();
            records.extend(page.records);
            (next, dropped_until_us) = (page.next_key, page.dropped_until_us);
        }
        (records, dropped_until_us)
    }

    /// The entries of all pages of a node's own copy, which must lack no volume.
    pub(super) async fn audit(&self, id: u64, request: v1::AuditRequest) -> Vec<v1::AuditEntry> {
        let (client, mut entries) = (AccessClient::new(self.channel(id)), Vec::<v1::AuditEntry>::new());
        loop {
            let from = entries.last().map_or(0, |last| last.number + 1);
            let request = v1::AuditRequest { from, local: true, ..request.clone() };
            let ask = async || {
                let page = client.clone().audit(request.clone()).await?.into_inner();
                anyhow::ensure!(page.missing_until_us.is_none(), "a volume is missing");
                Ok(page.entries)
            };
            let page = wait_for("a page", PATIENCE, ask).await.unwrap();
            if page.is_empty() {
                return entries;
            }
            entries.extend(page);
        }
    }
}
