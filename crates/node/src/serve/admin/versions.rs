//! Refuses what nodes of an earlier version would misunderstand.
//!
//! Version 0.1.0 makes no other Kafka cluster active. As the leader it would promote one without draining the
//! mirror. As a follower it would reject a group with `failover = "automatic"` that the others accept.

use super::super::Shared;
use crate::config::Problem;
use primacy_core::{FailoverMode, GroupKind, GroupName, GroupSpec, NodeId, check};

/// What such a node reports as its version.
const WITHOUT_KAFKA_TRANSITIONS: [&str; 2] = ["", "0.1.0"];

impl Shared {
    /// Refuses a transition of a Kafka group while a node is known to be too old for it.
    pub(super) fn check_versions_for_transition(&self, group: &GroupName) -> Result<(), check::Refusal> {
        let is_kafka = self.kept(group, |spec| spec.kind == GroupKind::Kafka);
        let Some(node) = self.old_node(false).filter(|_| is_kafka) else { return Ok(()) };
        let message =
            format!("n{node} runs a version that makes no other Kafka cluster active; upgrade it first");
        Err(check::Refusal { code: "kafka_stays", message })
    }

    /// Refuses to make the failover of a Kafka group automatic until every node is known to accept that.
    pub(super) fn check_versions_for_groups(&self, groups: &[GroupSpec]) -> Vec<Problem> {
        let Some(node) = self.old_node(true) else { return Vec::new() };
        let is_automatic =
            |g: &GroupSpec| g.kind == GroupKind::Kafka && g.failover == FailoverMode::Automatic;
        let new = groups.iter().filter(|group| is_automatic(group) && !self.kept(&group.name, is_automatic));
        let problem = |group: &GroupSpec| Problem {
            key: format!("kafka.{}.failover", group.name),
            reason: format!("it is automatic, and n{node} has not reported a version that accepts that"),
            remedy: "start or upgrade that node first; `primacy cluster status` shows the versions"
                .to_owned(),
        };
        new.map(problem).collect()
    }

    /// Whether the group exists, and its committed settings are such.
    fn kept(&self, group: &GroupName, is: impl Fn(&GroupSpec) -> bool) -> bool {
        self.consensus.read(|state| state.groups.get(group).is_some_and(|group| is(&group.spec)))
    }

    /// Another node that is too old. `if_unknown` says whether one counts that has not reported.
    fn old_node(&self, if_unknown: bool) -> Option<NodeId> {
        let versions = self.cluster_view.versions();
        let is_old = |version: &String| WITHOUT_KAFKA_TRANSITIONS.contains(&version.as_str());
        let nodes = self.consensus.membership().nodes;
        nodes.keys().copied().find(|id| *id != self.me && versions.get(id).map_or(if_unknown, is_old))
    }
}
