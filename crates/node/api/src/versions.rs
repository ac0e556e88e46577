//! Refuses what nodes of an earlier version would misunderstand.
//!
//! Version 0.1.0 makes no other Kafka cluster active. As the leader it would promote one without draining the
//! mirror. As a follower it would reject a group with `failover = "automatic"` that the others accept. Versions before
//! 0.3.0 cannot read a log with the audit trail, and would drop the newer keys of a group.

use super::refuse;
use crate::opaque::Opaque;
use primacy_config::Problem;
use primacy_consensus::Consensus;
use primacy_core::state::findings::Rule;
use primacy_core::{
    AdminCommand, Entrance, FailoverMode, GapPolicy, GroupName, GroupSpec, KafkaSpec, LagBudget, MaxLoss,
    MirrorSpec, NodeId, Policy, Rejoin,
};
use primacy_node::observe::{ClusterView, Neighbours};
use primacy_rules::decide::check::{self};
use primacy_runtime::{now, sleep, wall};
use primacy_wire::Refusal;
use std::sync::Arc;
use std::time::Duration;

/// What such a node reports as its version.
const WITHOUT_KAFKA_TRANSITIONS: [&str; 2] = ["", "0.1.0"];
pub(super) const WITHOUT_AUDIT: [&str; 3] = ["", "0.1.0", "0.2.0"];
const WITHOUT_TIME_BUDGETS: [&str; 4] = ["", "0.1.0", "0.2.0", "0.3.0"];
const WITHOUT_HIDDEN_FILLERS: [&str; 4] = WITHOUT_TIME_BUDGETS;
const WITHOUT_USER_COPIES: [&str; 5] = ["", "0.1.0", "0.2.0", "0.3.0", "0.4.0"];
const WITHOUT_SHARDS: [&str; 5] = WITHOUT_USER_COPIES;
const WITHOUT_BACKUPS: [&str; 5] = WITHOUT_USER_COPIES;
const WITHOUT_SHORT_LEASES: [&str; 5] = WITHOUT_USER_COPIES;
const WITHOUT_BOUNDARY: [&str; 6] = ["", "0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0"];
const WITHOUT_PARTIAL_RESTORES: [&str; 6] = WITHOUT_BOUNDARY;
const WITHOUT_REWIND: [&str; 6] = WITHOUT_BOUNDARY;
const WITHOUT_FAILBACK: [&str; 4] = WITHOUT_TIME_BUDGETS;

/// Each node that runs reports to a new leader within this time.
const REPORTED_WITHIN: Duration = Duration::from_secs(1);

/// Whether a group has a certain key.
type HasKey = fn(&GroupSpec) -> bool;

/// Knows the version of each node.
pub(super) struct Versions {
    pub(super) me: NodeId,
    pub(super) consensus: Opaque<Consensus>,
    pub(super) cluster_view: Opaque<Arc<ClusterView>>,
    pub(super) neighbours: Opaque<Arc<Neighbours>>,
}

impl Versions {
    /// Begins the audit trail if it has not begun. Refuses unless every node has reported a version that knows it.
    pub(crate) async fn begin_audit(&self, within: Duration) -> Result<(), Refusal> {
        if self.consensus.read(|state| state.admin.since.is_some()) {
            return Ok(());
        }
        if let Some(node) = self.old_node(&WITHOUT_AUDIT, Unreported::IsOld) {
            let message = format!(
                "n{node} has not reported version 0.3.0 or later; start it, upgrade it or remove it first"
            );
            return Err(Refusal::rule("old_node", message));
        }
        self.consensus
            .propose(AdminCommand::Begin { at: wall() }.into(), within)
            .await
            .map(drop)
            .map_err(refuse::propose)
    }

    /// Begins the audit trail for a request that needs it. Waits for the first version reports of a new cluster.
    pub(crate) async fn require_audit(&self, within: Duration) -> Result<(), Refusal> {
        let until = now().after(REPORTED_WITHIN);
        while self.begin_audit(within).await.is_err() && now() < until {
            sleep(REPORTED_WITHIN / 50).await;
        }
        self.begin_audit(within).await
    }

    /// Refuses while an older node reports. A node that is down must not hold a restore up: it would change nothing.
    pub(crate) fn check_partial_restore(&self) -> Result<(), Refusal> {
        self.old_node(&WITHOUT_PARTIAL_RESTORES, Unreported::IsNew).map_or(Ok(()), |node| {
            Err(Refusal::rule(
                "old_node",
                format!("n{node} cannot restore one database or some slots; upgrade it to 0.6.0 first"),
            ))
        })
    }

    /// Refuses the keys of groups that came with version 0.3.0, while a node may be older.
    pub(super) async fn check_keys(&self, groups: &[GroupSpec], within: Duration) -> Option<Problem> {
        let has_new_key = |group: &&GroupSpec| {
            group.policy != Policy::default()
                || group
                    .redis()
                    .is_some_and(|redis| redis.sentinel_name.is_some() || !redis.announced.is_empty())
                || group.mirror().is_some_and(|mirror| mirror.rejoin == Rejoin::Recent)
        };
        let group = groups.iter().find(has_new_key)?;
        let remedy = self.require_audit(within).await.err()?.to_string();
        Some(Problem {
            key: format!("{}.{}", group.kind, group.name),
            reason: "it has a key of version 0.3.0".to_owned(),
            remedy,
        })
    }

    /// Refuses a new `sentinel_name` until every node has said that it knows the key. A node that drops the key
    /// would answer under another name than the others.
    pub(super) async fn check_sentinel_name(&self, groups: &[GroupSpec]) -> Option<Problem> {
        let is_new = |group: &&GroupSpec| {
            let alias = |spec: &GroupSpec| spec.redis()?.sentinel_name.clone();
            let name = alias(group);
            name.is_some() && !self.is_committed_as(&group.name, |kept| alias(kept) == name)
        };
        let group = groups.iter().find(is_new)?;
        // Nodes ask each other once a second, so those of a new cluster may not have answered yet.
        let until = now().after(3 * REPORTED_WITHIN);
        loop {
            let (facts, nodes) = (self.neighbours.facts(), self.consensus.membership().nodes);
            let node = nodes.into_keys().find(|id| facts.get(id).is_none_or(|f| !f.knows_sentinel_name))?;
            if now() >= until {
                return Some(Problem {
                    key: format!("{}.{}.sentinel_name", group.kind, group.name),
                    reason: format!("n{node} has not reported a version that knows this key"),
                    remedy: "start, upgrade or remove that node first".to_owned(),
                });
            }
            sleep(REPORTED_WITHIN / 50).await;
        }
    }

    /// Refuses a new `failback` until every node has reported a version that knows it. An older node drops the key, so
    /// the group would stay away while that node leads.
    pub(super) async fn check_failback(&self, groups: &[GroupSpec]) -> Option<Problem> {
        self.check_new_key(groups, &WITHOUT_FAILBACK, "failback", |group| group.policy.failback_ms.is_some())
            .await
    }

    /// Refuses a new `canary` while a node may be older. That node would run none, and could not read its results.
    pub(super) async fn check_canary(&self, groups: &[GroupSpec]) -> Option<Problem> {
        let has_canary = |group: &GroupSpec| group.policy.canary != primacy_core::CanaryMode::Off;
        self.check_new_key(groups, &WITHOUT_FAILBACK, "canary", has_canary).await
    }

    /// Refuses the keys by which Kafka gates wait for a standby while a node may be older. Its gate would not wait.
    pub(super) async fn check_sync_standby(&self, groups: &[GroupSpec]) -> Option<Problem> {
        let is_site = |group: &GroupSpec| {
            group.has_sync_standby() && group.durability() == primacy_core::Durability::Site
        };
        match self.check_new_key(groups, &WITHOUT_FAILBACK, "durability", is_site).await {
            Some(problem) => Some(problem),
            None => {
                self.check_new_key(groups, &WITHOUT_FAILBACK, "enforce_lag", GroupSpec::has_sync_standby)
                    .await
            }
        }
    }

    /// Refuses a new `entrance = "gate"` while a node may be older. Its Redis gates would rely on long leases.
    pub(super) async fn check_entrance(&self, groups: &[GroupSpec]) -> Option<Problem> {
        self.check_new_key(groups, &WITHOUT_SHORT_LEASES, "entrance", GroupSpec::has_only_gate_clients).await
    }

    /// Refuses a new `users = "copy"` while a node may be older. That node drops the key, and copies no user as leader.
    pub(super) async fn check_users(&self, groups: &[GroupSpec]) -> Option<Problem> {
        self.check_new_key(groups, &WITHOUT_USER_COPIES, "users", GroupSpec::copies_users).await
    }

    /// Refuses a new `rewind = true` while a node may be older. That node cannot read the record of a rewind.
    pub(super) async fn check_rewind(&self, groups: &[GroupSpec]) -> Option<Problem> {
        self.check_new_key(groups, &WITHOUT_REWIND, "rewind", GroupSpec::rewinds).await
    }

    /// Refuses a new backup while a node may be older. That node drops the keys, so its next snapshot ends the backup.
    pub(super) async fn check_backup(&self, groups: &[GroupSpec]) -> Option<Problem> {
        self.check_new_key(groups, &WITHOUT_BACKUPS, "backup_store", |group| group.backup().is_some()).await
    }

    /// Refuses the Kafka keys of version 0.6.0 while a node may be older. Such a node would drop them, and its mirror
    /// would copy the excluded topics.
    pub(super) async fn check_kafka_keys(&self, groups: &[GroupSpec]) -> Option<Problem> {
        let keys: [(&str, HasKey); 3] = [
            ("exclude_topics", |group| group.mirror().is_some_and(|m| !m.exclude_topics.is_empty())),
            ("transaction_wait", |group| {
                group.kafka().is_some_and(|kafka| kafka.transaction_wait_ms != KafkaSpec::TRANSACTION_WAIT_MS)
            }),
            ("drain_timeout", |group| {
                group.kafka().is_some_and(|kafka| kafka.drain_timeout_ms != KafkaSpec::DRAIN_TIMEOUT_MS)
            }),
        ];
        for (key, has) in keys {
            if let Some(problem) = self.check_new_key(groups, &WITHOUT_BOUNDARY, key, has).await {
                return Some(problem);
            }
        }
        None
    }

    /// Refuses a new shard of a Redis Cluster while a node may be older. That node would take it for a plain group.
    pub(super) async fn check_shards(&self, groups: &[GroupSpec]) -> Option<Problem> {
        let problem =
            self.check_new_key(groups, &WITHOUT_SHARDS, "shard", |group| group.shard().is_some()).await?;
        Some(Problem { key: "redis_cluster".to_owned(), ..problem })
    }

    /// Refuses a key that a group gets, until every node has reported a version that is not `old`.
    async fn check_new_key(
        &self,
        groups: &[GroupSpec],
        old: &[&str],
        key: &str,
        has: HasKey,
    ) -> Option<Problem> {
        let is_new = |group: &&GroupSpec| has(group) && !self.is_committed_as(&group.name, has);
        let group = groups.iter().find(is_new)?;
        let node = self.possibly_old_node(old).await?;
        Some(Problem {
            key: format!("{}.{}.{key}", group.kind, group.name),
            reason: format!("n{node} has not reported a version that knows this key"),
            remedy: "start, upgrade or remove that node first".to_owned(),
        })
    }

    /// Refuses that two groups begin to share a cluster while a node may be older. Such a node would reject the entry
    /// that the others apply.
    pub(super) async fn check_shared_cluster(&self, group: &GroupName, other: &GroupName) -> Option<Problem> {
        let node = self.possibly_old_node(&WITHOUT_FAILBACK).await?;
        Some(Problem {
            key: format!("kafka.{group}.member"),
            reason: format!(
                "it shares a cluster with {other}, and n{node} has not reported version 0.4.0 or later"
            ),
            remedy: "start, upgrade or remove that node first".to_owned(),
        })
    }

    /// A node that has not reported a newer version than those. It waits for the first reports to a new leader.
    async fn possibly_old_node(&self, old: &[&str]) -> Option<NodeId> {
        let until = now().after(REPORTED_WITHIN);
        while self.old_node(old, Unreported::IsOld).is_some() && now() < until {
            sleep(REPORTED_WITHIN / 50).await;
        }
        self.old_node(old, Unreported::IsOld)
    }

    /// An older node would store the former default in place of a budget in time. So `auto` becomes that default
    /// while such a node reports, and a duration is refused. Returns the notes and the problems.
    pub(super) fn fit_budgets(&self, groups: &mut [GroupSpec]) -> (Vec<(GroupName, String)>, Vec<Problem>) {
        let (mut notes, mut problems) = (Vec::new(), Vec::new());
        let Some(node) = self.old_node(&WITHOUT_TIME_BUDGETS, Unreported::IsNew) else {
            return (notes, problems);
        };
        for spec in groups {
            let name = spec.name.clone();
            let mut note = |key: &str, former: &dyn std::fmt::Display| {
                let note = format!(
                    "note: {key} is {former} until n{node} runs version 0.4.0; apply this file again then"
                );
                notes.push((name.clone(), note));
            };
            match spec.redis_mut().map(|redis| &mut redis.max_loss) {
                Some(max_loss @ MaxLoss::Auto) => {
                    *max_loss = MaxLoss::Bytes(MaxLoss::FORMER_DEFAULT_BYTES);
                    note("max_loss", max_loss);
                }
                Some(MaxLoss::Ms(_)) => problems.push(Problem {
                    key: format!("redis.{name}.max_loss"),
                    reason: format!("it is a duration, and n{node} runs a version before 0.4.0"),
                    remedy: "upgrade that node first".to_owned(),
                }),
                Some(MaxLoss::Bytes(_) | MaxLoss::Any) | None => {}
            }
            if let Some(mirror) = spec.mirror_mut().filter(|mirror| mirror.max_lag == LagBudget::Auto) {
                mirror.max_lag = LagBudget::Records(0);
                note("max_lag", &mirror.max_lag);
            }
        }
        (notes, problems)
    }

    /// Gates before version 0.4.0 would show fillers to their clients. So a group does not begin to fill gaps while
    /// such a node reports, and one that exists not until every node has reported.
    pub(super) fn fit_mirror(
        &self,
        group: &mut GroupSpec,
        notes: &mut Vec<(GroupName, String)>,
        problems: &mut Vec<Problem>,
    ) {
        let name = group.name.clone();
        let Some(mirror) = group.mirror_mut() else { return };
        let kept = self.consensus.read(|state| state.groups.get(&name)?.spec.mirror().cloned());
        let unreported = if kept.is_some() { Unreported::IsOld } else { Unreported::IsNew };
        let Some(node) = self.old_node(&WITHOUT_HIDDEN_FILLERS, unreported) else { return };
        let (gaps, delete_after_ms) = kept
            .map_or((GapPolicy::Translate, MirrorSpec::DELETE_AFTER_MS), |kept| {
                (kept.gaps, kept.delete_after_ms)
            });
        if (mirror.gaps, mirror.entrance) == (GapPolicy::Fill, Entrance::Gate) && gaps != GapPolicy::Fill {
            mirror.gaps = gaps;
            let note = format!(
                "note: gaps is {} until n{node} reports version 0.4.0; apply this file again then",
                gaps.word()
            );
            notes.push((name.clone(), note));
        }
        if mirror.delete_after_ms != delete_after_ms {
            problems.push(Problem {
                key: format!("kafka.{name}.delete_after"),
                reason: format!("n{node} has not reported a version that knows this key"),
                remedy: "start, upgrade or remove that node first".to_owned(),
            });
        }
    }

    /// Refuses a transition of a Kafka group while a node is known to be too old for it.
    pub(super) fn check_transition(&self, group: &GroupName) -> Result<(), check::Refusal> {
        let is_kafka = self.is_committed_as(group, primacy_core::GroupSpec::is_kafka);
        let Some(node) = self.old_node(&WITHOUT_KAFKA_TRANSITIONS, Unreported::IsNew).filter(|_| is_kafka)
        else {
            return Ok(());
        };
        let message =
            format!("n{node} runs a version that makes no other Kafka cluster active; upgrade it first");
        Err(check::Refusal { code: Rule::KafkaStays, message })
    }

    /// Refuses to make the failover of a Kafka group automatic until every node is known to accept that.
    pub(super) fn check_groups(&self, groups: &[GroupSpec]) -> Vec<Problem> {
        let Some(node) = self.old_node(&WITHOUT_KAFKA_TRANSITIONS, Unreported::IsOld) else {
            return Vec::new();
        };
        let is_automatic = |g: &GroupSpec| g.is_kafka() && g.failover == FailoverMode::Automatic;
        let new = groups
            .iter()
            .filter(|group| is_automatic(group) && !self.is_committed_as(&group.name, is_automatic));
        let problem = |group: &GroupSpec| Problem {
            key: format!("kafka.{}.failover", group.name),
            reason: format!("it is automatic, and n{node} has not reported a version that accepts that"),
            remedy: "start or upgrade that node first; `primacy cluster status` shows the versions"
                .to_owned(),
        };
        new.map(problem).collect()
    }

    /// Whether the group exists, and its committed settings are such.
    fn is_committed_as(&self, group: &GroupName, is: impl Fn(&GroupSpec) -> bool) -> bool {
        self.consensus.read(|state| state.groups.get(group).is_some_and(|group| is(&group.spec)))
    }

    /// Another node that is too old.
    fn old_node(&self, old: &[&str], unreported: Unreported) -> Option<NodeId> {
        let if_unknown = unreported == Unreported::IsOld;
        let versions = self.cluster_view.versions();
        let is_old = |version: &String| old.contains(&version.as_str());
        let nodes = self.consensus.membership().nodes;
        nodes.keys().copied().find(|id| *id != self.me && versions.get(id).map_or(if_unknown, is_old))
    }
}

/// What to assume of a node that has not reported its version.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unreported {
    IsOld,
    IsNew,
}
