//! What the prober, the gates and the mirrors of this node share about active Kafka clusters.

use parking_lot::Mutex;
use primacy_core::{Group, GroupName, MemberName};
use primacy_kafka::{ActiveCluster, Continuity};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

#[derive(Default)]
pub(crate) struct ActiveClusters {
    /// Has a file for each group, in which its continuity outlives the process.
    dir: PathBuf,
    continuities: Mutex<BTreeMap<(GroupName, MemberName), Continuity>>,
}

impl ActiveClusters {
    pub(crate) fn new(data_dir: &Path) -> ActiveClusters {
        ActiveClusters { dir: data_dir.join("kafka"), ..ActiveClusters::default() }
    }

    /// Returns what this node knows of the state of a member, and tells it whether the member is the active cluster.
    pub(crate) fn follow(&self, group: &Group, member: &MemberName) -> Continuity {
        let key = (group.spec.name.clone(), member.clone());
        let continuity = self.continuities.lock().entry(key).or_default().clone();
        let active = group.primary.as_ref().filter(|primary| primary.member == *member);
        continuity.expect(active.map(|primary| ActiveCluster {
            epoch: primary.epoch,
            cluster_id: &primary.lineage.run_id,
            topics: group.spec.mirror().map_or_default(primacy_core::MirrorSpec::topic_patterns),
            reset_since: group.reset_since(),
            file: self.file(&group.spec.name),
        }));
        continuity
    }

    /// Forgets the members of a group that was removed.
    pub(crate) fn forget(&self, group: &GroupName) {
        if self.continuities.lock().extract_if(.., |(of, _), _| of == group).count() > 0 {
            // A file that stays does no harm, because it names its epoch.
            let _ = std::fs::remove_file(self.file(group));
        }
    }

    fn file(&self, group: &GroupName) -> PathBuf {
        self.dir.join(format!("{group}.ends"))
    }
}
