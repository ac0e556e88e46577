//! Decides what the commit of a transaction waits for, just before the coordinator gets it.
//!
//! The problem: the coordinator forgets the partitions during the commit, and never tells the consumer groups. It also
//! leaves out each topic that our user may not describe, usually [`OFFSETS_TOPIC`]. The idea: add what the gate has seen
//! of the transaction, and take whatever is hidden as written.

use super::{CopyQuestion, Ends, Hold, PRESENT_END, Waiter};
use crate::Cluster;
use crate::calls::{
    OFFSETS_TOPIC, TopicPartition, Transaction, TransactionStage, committed, describe_transaction, permitted,
};
use crate::link::CoordinatorKind;
use futures::future::{BoxFuture, join_all, join3};
use kafka_protocol::error::ResponseError;
use primacy_base::CollectOrdered;
use primacy_runtime::timeout;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long a commit waits for the answers of the coordinators.
const WITHIN: Duration = Duration::from_secs(3);

/// Stands for the partitions of [`OFFSETS_TOPIC`] that the coordinator may have left out.
const HIDDEN_PARTITION: i32 = -1;

/// What one gate has seen of a transaction. Other gates may have seen more.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SeenTransaction {
    /// The topics that it writes to.
    pub topics: BTreeSet<Arc<str>>,
    /// The consumer groups that it has named, with the offsets that it commits.
    pub offsets: BTreeMap<String, Ends>,
    /// Whether the client names each group to the coordinator, and has kept its connection there since the
    /// transaction before.
    pub has_all_groups: bool,
}

/// What a gate knows of the offsets that a transaction commits. By default it knows nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommitEvidence {
    /// When the transaction began, by the clock of its coordinator. None unless it was ongoing just before the commit.
    pub started_ms: Option<i64>,
    /// The groups that it has named at this gate, with the changes that the gate knows of.
    pub groups: BTreeMap<String, BTreeMap<TopicPartition, OffsetStep>>,
    /// Whether the gate has seen all groups of the transaction, as in [`SeenTransaction`].
    pub has_all_groups: bool,
}

/// How a transaction changes one offset of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetStep {
    /// The committed offset just before the commit. None if there was none.
    pub before: Option<i64>,
    /// The offset that the transaction commits.
    pub after: i64,
}

/// What a gate does with a commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommitDecision {
    /// The answer to the commit does not wait, because the transaction writes only to topics that are not held.
    Pass,
    /// The answer to the commit waits until this question is confirmed.
    Wait(CopyQuestion),
    /// The coordinator must not get the commit, for this reason.
    Refuse(Arc<str>),
}

impl CommitEvidence {
    /// The partitions of [`OFFSETS_TOPIC`] that the commit with these `places` writes to. None if that is unknown.
    pub fn offsets_partitions(&self, places: &Ends) -> Option<BTreeSet<i32>> {
        let shown = places.keys().filter(|(topic, _)| &**topic == OFFSETS_TOPIC);
        let shown: BTreeSet<i32> = shown.map(|(_, partition)| *partition).collect_ordered();
        // If the coordinator knew no open transaction, it has listed no partitions, and that proves nothing.
        let is_known = !shown.contains(&HIDDEN_PARTITION) && (self.started_ms.is_some() || !shown.is_empty());
        is_known.then_some(shown)
    }
}

impl Hold {
    /// Decides on a commit that is about to be sent.
    pub fn before_commit<'a>(
        &'a self,
        cluster: &'a Cluster,
        id: &'a str,
        producer_id: i64,
        seen: &'a SeenTransaction,
    ) -> BoxFuture<'a, CommitDecision> {
        Box::pin(async move {
            let topics = self.held_topics(seen).chain([OFFSETS_TOPIC]).collect_ordered();
            let steps = seen.offsets.iter().map(|(group, offsets)| async move {
                // With a budget for the lag, no commit waits for offsets.
                let steps = if self.lag.is_none() { steps(cluster, group, offsets).await } else { None };
                (group.clone(), steps.unwrap_or_default())
            });
            let (described, hidden, groups) = join3(
                timeout(WITHIN, describe_transaction(cluster, id)),
                timeout(WITHIN, hidden_topics(cluster, id, topics)),
                join_all(steps),
            )
            .await;
            let answers = BrokerAnswers {
                transaction: described.ok().and_then(Result::ok),
                hidden: hidden.ok().flatten(),
                groups: groups.into_iter().collect_ordered(),
            };
            self.decide(id, producer_id, seen, answers)
        })
    }

    fn decide(
        &self,
        id: &str,
        producer_id: i64,
        seen: &SeenTransaction,
        answers: BrokerAnswers,
    ) -> CommitDecision {
        let BrokerAnswers { transaction, hidden, mut groups } = answers;
        let may_be_hidden = |topic: &str| hidden.as_ref().is_none_or(|hidden| hidden.contains(topic));
        let ongoing = transaction.filter(|transaction| transaction.stage == TransactionStage::Ongoing);
        // If no broker answers, the commit waits for all partitions: in a degraded group it must pass.
        let is_hidden = |topic: &str| {
            let is_left_out =
                |ongoing: &Transaction| ongoing.places.iter().all(|(shown, _)| &**shown != topic);
            may_be_hidden(topic) && (hidden.is_some() || ongoing.as_ref().is_some_and(is_left_out))
        };
        if let Some(topic) = self.held_topics(seen).find(|topic| is_hidden(topic) && self.awaits(topic)) {
            let why = format!(
                "brokers do not show topic {topic} to Primacy's user; give it Describe on that topic"
            );
            return CommitDecision::Refuse(why.into());
        }
        let (started_ms, mut ends) = (ongoing.as_ref().map(|ongoing| ongoing.started_ms), Ends::new());
        if let Some(Transaction { places, .. }) = ongoing {
            let held = || places.iter().filter(|(topic, _)| self.has_topic(topic));
            if let Some(why) = held().find_map(|place| self.standby.refusal(place)) {
                return CommitDecision::Refuse(why);
            }
            let has_records = places.iter().any(|(topic, _)| &**topic != OFFSETS_TOPIC);
            if has_records && held().next().is_none() {
                return CommitDecision::Pass;
            }
            let offsets = may_be_hidden(OFFSETS_TOPIC).then(|| (OFFSETS_TOPIC.into(), HIDDEN_PARTITION));
            ends.extend(places.into_iter().chain(offsets).map(|place| (place, PRESENT_END)));
        } else {
            // The offsets were not read before the commit. A repeated commit waits for all partitions.
            groups.values_mut().for_each(BTreeMap::clear);
        }
        let evidence = CommitEvidence { started_ms, groups, has_all_groups: seen.has_all_groups };
        CommitDecision::Wait(CopyQuestion {
            waiter: Waiter::Commit { id: id.to_owned(), producer_id, evidence },
            ends,
        })
    }

    /// The held topics that a transaction is known to write to, or to commit offsets of.
    fn held_topics<'a>(&'a self, seen: &'a SeenTransaction) -> impl Iterator<Item = &'a str> {
        let read = seen.offsets.values().flat_map(Ends::keys).map(|(topic, _)| topic);
        seen.topics.iter().chain(read).map(|topic| &**topic).filter(|topic| self.has_topic(topic))
    }
}

/// What brokers say just before a commit. None stands for no answer.
struct BrokerAnswers {
    transaction: Option<Transaction>,
    hidden: Option<BTreeSet<String>>,
    groups: BTreeMap<String, BTreeMap<TopicPartition, OffsetStep>>,
}

/// The topics among `topics` that the coordinator of a transaction hides from our user.
async fn hidden_topics(cluster: &Cluster, id: &str, topics: BTreeSet<&str>) -> Option<BTreeSet<String>> {
    let broker = match cluster.coordinator(CoordinatorKind::Transaction, id).await {
        Ok(coordinator) => coordinator,
        // Our user may lack the right on the transactional id. The mirror then names it.
        Err(_) => cluster.any().await.ok()?,
    };
    let answers = permitted(&broker, topics, crate::calls::WITHIN).await.ok()?;
    let hidden = answers.into_iter().filter(|of| of.error == ResponseError::TopicAuthorizationFailed.code());
    Some(hidden.map(|of| of.topic).collect_ordered())
}

async fn steps(
    cluster: &Cluster,
    group: &str,
    offsets: &Ends,
) -> Option<BTreeMap<TopicPartition, OffsetStep>> {
    let committed = timeout(WITHIN, committed(cluster, group)).await.ok()?.ok()?;
    let steps = offsets.iter().map(|(place, after)| {
        (
            place.clone(),
            OffsetStep { before: committed.get(place).map(|before| before.offset), after: *after },
        )
    });
    Some(steps.collect_ordered())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::Patterns;
    use crate::hold::{CopyAnswer, StandbyLink};

    #[derive(Debug)]
    struct Standby;

    impl StandbyLink for Standby {
        fn refuses(&self) -> bool {
            false
        }

        fn refusal(&self, (topic, _): &TopicPartition) -> Option<Arc<str>> {
            (&**topic == "held-troubled").then(|| "troubled".into())
        }

        fn released(&self) -> BTreeSet<String> {
            BTreeSet::new()
        }

        fn confirm(&self, _: CopyQuestion) -> BoxFuture<'_, CopyAnswer> {
            Box::pin(std::future::pending())
        }
    }

    /// The decision on a transaction that writes to `topics`. `hidden` is None if the coordinator does not say what it hides.
    fn decide(stage: TransactionStage, topics: &[&str], hidden: Option<&[&str]>) -> CommitDecision {
        let hold =
            Hold { topics: vec![Patterns::new(["held.*"]).unwrap()], lag: None, standby: Box::new(Standby) };
        let seen = SeenTransaction {
            topics: topics.iter().map(|&topic| topic.into()).collect(),
            ..Default::default()
        };
        let shown = topics.iter().filter(|topic| hidden.is_some_and(|hidden| !hidden.contains(topic)));
        let answers = BrokerAnswers {
            transaction: Some(Transaction {
                stage,
                started_ms: 1,
                places: shown.map(|&topic| (topic.into(), 7)).collect(),
            }),
            hidden: hidden.map(|hidden| hidden.iter().map(ToString::to_string).collect()),
            groups: BTreeMap::new(),
        };
        hold.decide("billing", 1, &seen, answers)
    }

    fn offsets_partitions(decision: CommitDecision) -> Option<BTreeSet<i32>> {
        let CommitDecision::Wait(CopyQuestion { waiter: Waiter::Commit { evidence, .. }, ends }) = decision
        else {
            unreachable!("the commit does not wait")
        };
        evidence.offsets_partitions(&ends)
    }

    #[test]
    fn a_commit_has_no_offsets_only_if_the_coordinator_would_show_them() {
        let of = |topics, hidden| offsets_partitions(decide(TransactionStage::Ongoing, topics, Some(hidden)));
        assert_eq!(of(&["held"], &[]), Some([].into()));
        assert_eq!(of(&["held", OFFSETS_TOPIC], &[]), Some([7].into()));
        assert_eq!(of(&["held", OFFSETS_TOPIC], &[OFFSETS_TOPIC]), None);
        assert_eq!(of(&[OFFSETS_TOPIC], &[OFFSETS_TOPIC]), None);
        assert_eq!(offsets_partitions(decide(TransactionStage::Committing, &["other"], Some(&[]))), None);
        let of_an_older_gate = [(("held".into(), 0), PRESENT_END)].into();
        assert_eq!(CommitEvidence::default().offsets_partitions(&of_an_older_gate), None);
    }

    #[test]
    fn a_commit_with_a_held_topic_that_is_hidden_or_in_trouble_is_refused() {
        let is_refused =
            |stage, topics, hidden| matches!(decide(stage, topics, hidden), CommitDecision::Refuse(_));
        assert_eq!(decide(TransactionStage::Ongoing, &["other"], Some(&[])), CommitDecision::Pass);
        assert!(is_refused(TransactionStage::Ongoing, &["held", "held-troubled"], Some(&[])));
        for stage in [TransactionStage::Ongoing, TransactionStage::Ended] {
            assert!(is_refused(stage, &["other", "held"], Some(&["held"])));
            assert!(!is_refused(stage, &["other", "held"], Some(&["other"])));
        }
        assert!(is_refused(TransactionStage::Ongoing, &["held"], None));
    }
}
