//! Checks the Kafka groups of an `apply` that share a cluster.

use crate::Api;
use primacy_config::{KafkaAccess, Problem, problem_of};
use primacy_core::state::shared_clusters;
use primacy_core::{GroupName, GroupSpec, State};

impl Api {
    pub(super) fn check_shared_clusters(&self, groups: &[GroupSpec], prune: bool) -> Vec<Problem> {
        // Comparing patterns may take long, so it works on a copy.
        let mut state = State::default();
        self.consensus.read(|committed| {
            for (name, group) in committed.groups.iter().filter(|(_, group)| group.spec.is_kafka()) {
                state.groups.insert(name.clone(), group.clone());
            }
        });
        let refused = shared_clusters::check(&state, groups, prune, primacy_kafka::common_name);
        let mut problems = Vec::from_iter(refused.err().map(problem_of));
        let (pairs, config) = (shared_clusters::pairs(&state, groups, prune), self.services.latest());
        problems.extend(pairs.iter().filter_map(|(one, other)| {
            common_writer(&config.kafka, &one.name, &other.name)
                .or_else(|| common_writer(&config.kafka, &other.name, &one.name))
        }));
        problems
    }
}

/// A mirror with users of its own denies Write to all its other users, on every topic of the standby.
fn common_writer(access: &KafkaAccess, group: &GroupName, other: &GroupName) -> Option<Problem> {
    let (own, theirs) = (Some(access.of(group)).filter(|own| !own.writers.is_empty())?, access.of(other));
    let writers = if theirs.writers.is_empty() { theirs.sasl.as_slice() } else { &theirs.writers };
    let mut denied = own.writers.iter().chain(&own.sasl).map(|user| &user.username);
    let user = denied.find(|denied| writers.iter().any(|writer| writer.username == **denied))?;
    Some(Problem {
        key: format!("kafka.{group}.mirror_user"),
        reason: format!("its mirror would deny Write to {user}, as which {other} writes to the same cluster"),
        remedy: format!("name other mirror users in [kafka.{other}] of each node.toml, and reload the nodes"),
    })
}
