//! The status that all open pages of a node share.
//!
//! The leader computes a status under the lock that its failovers need. So a node asks once for all pages, and less
//! often the more groups there are. Without an open page it does not ask at all.

use crate::Backend;
use crate::problem::Problem;
use primacy_core::{GroupName, GroupSpec, Moment, Revision};
use primacy_runtime::now;
use primacy_show::assessment::Severity;
use primacy_show::cluster::ClusterReport;
use primacy_show::status::GroupStatusReport;
use primacy_wire::{WireError, v1};
use std::sync::Arc;
use std::time::Duration;

#[derive(Default)]
pub(crate) struct Snapshots(tokio::sync::Mutex<Option<Arc<Snapshot>>>);

pub(crate) struct Snapshot {
    /// What this node had applied when it asked.
    pub(crate) revision: Revision,
    pub(crate) at: Moment,
    pub(crate) cluster: ClusterReport,
    pub(crate) delays: Vec<v1::SiteDelay>,
    /// The groups, first those that need a person.
    pub(crate) groups: Vec<GroupView>,
}

pub(crate) struct GroupView {
    pub(crate) spec: GroupSpec,
    pub(crate) status: GroupStatusReport,
    pub(crate) gates: Vec<v1::GateStatus>,
}

impl Snapshots {
    pub(crate) async fn latest(&self, backend: &dyn Backend) -> Result<Arc<Snapshot>, Problem> {
        let mut last = self.0.lock().await;
        let revision = backend.revision();
        let ends_at = |last: &Snapshot| {
            if last.revision == revision { last.ends_at() } else { last.ends_after_commit_at() }
        };
        if let Some(last) = last.as_ref().filter(|last| now() < ends_at(last)) {
            return Ok(last.clone());
        }
        let snapshot = Snapshot::new(backend.status().await?, revision)?;
        Ok(last.insert(Arc::new(snapshot)).clone())
    }
}

impl Snapshot {
    fn new(status: v1::StatusResponse, revision: Revision) -> Result<Snapshot, WireError> {
        let (at, cluster) = (now(), status.cluster.unwrap_or_default());
        let delays = cluster
            .nodes
            .iter()
            .flat_map(|node| &node.facts)
            .flat_map(|facts| facts.delays.clone())
            .collect();
        let cluster = ClusterReport::from(cluster);
        let mut groups = status.groups.into_iter().map(GroupView::new).collect::<Result<Vec<_>, _>>()?;
        groups.sort_by_key(|group| std::cmp::Reverse(group.concern()));
        Ok(Snapshot { revision, at, cluster, delays, groups })
    }

    /// Until when the snapshot is used while there is no commit.
    pub(crate) fn ends_at(&self) -> Moment {
        self.at.after(Duration::from_millis((5 * self.groups.len() as u64).clamp(1_000, 5_000)))
    }

    /// Until when the snapshot is used if there was a commit since.
    pub(crate) fn ends_after_commit_at(&self) -> Moment {
        self.at.after(Duration::from_millis((self.groups.len() as u64).clamp(100, 2_000)))
    }
}

impl GroupView {
    pub(crate) fn new(status: v1::GroupStatus) -> Result<GroupView, WireError> {
        let spec = status.spec.clone().ok_or_else(|| WireError::missing("spec"))?.try_into()?;
        Ok(GroupView { spec, gates: status.gates.clone(), status: status.try_into()? })
    }

    /// The severity of its worst finding, unless that is a note.
    pub(crate) fn concern(&self) -> Option<Severity> {
        self.status.assessment.concerns().map(|finding| finding.severity).max()
    }

    pub(crate) fn name(&self) -> &GroupName {
        &self.spec.name
    }

    pub(crate) fn has_primary_at(&self, site: &str) -> bool {
        self.status.primary().is_some_and(|primary| primary.site == site)
    }
}
