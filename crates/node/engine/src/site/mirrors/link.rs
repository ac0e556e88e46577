//! The way from a gate to the mirror into the synchronous standby, on this node or on another.
//!
//! The log names the standby, but not the node of its mirror. So a question goes to the node that answered last, and
//! to all others when that one fails or is slow.

use crate::peers::Traffic;
use crate::site::SiteServices;
use futures::FutureExt;
use futures::future::{BoxFuture, select_all};
use parking_lot::Mutex;
use primacy_core::{
    CollectOrdered, Epoch, GroupName, KafkaSpec, MemberName, Moment, NodeId, ProducerAnswers, sync_standby,
};
use primacy_kafka::Patterns;
use primacy_kafka::hold::{CopyAnswer, CopyQuestion, Ends, Hold, StandbyLink, Waiter};
use primacy_runtime::{now, sleep, timeout};
use primacy_wire::v1::site_client::SiteClient;
use primacy_wire::v1::{self, confirm_copy_request::Transaction};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How long the other nodes are left alone, and the pause before a node is asked again.
const OTHERS_AFTER: Duration = Duration::from_millis(500);
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// By how much the mirror's answer may come later than the waiter's patience ends.
const SLACK: Duration = Duration::from_secs(1);

/// For so long after a failover, producers wait for the appointment of a third cluster and get no error.
const APPOINTED_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Link {
    services: Weak<SiteServices>,
    group: GroupName,
    epoch: Epoch,
    /// Set if a mirror asks: its own target. It does not wait for itself.
    target: Option<MemberName>,
    since: Moment,
    answered_last: Mutex<Option<NodeId>>,
}

/// What the committed state says of a question.
#[derive(PartialEq, Eq)]
enum Decision {
    Pass,
    Ask(MemberName),
    Wait,
}

impl SiteServices {
    /// What a gate waits for, or the mirror into `target`. None if a pattern is invalid.
    pub(in crate::site) fn hold(
        self: &Arc<Self>,
        (group, epoch): (&GroupName, Epoch),
        kafka: &KafkaSpec,
        target: Option<MemberName>,
    ) -> Option<Hold> {
        let lists = [&kafka.mirror.topics, &kafka.site_topics].into_iter().filter(|list| !list.is_empty());
        let topics = lists.map(|list| Patterns::new(list).ok()).collect::<Option<_>>()?;
        let (services, group) = (Arc::downgrade(self), group.clone());
        let link = Link { services, group, epoch, target, since: now(), answered_last: Mutex::default() };
        Some(Hold { topics, lag: kafka.enforced_lag(), standby: Box::new(link) })
    }

    /// Answers the gate of another node. None unless this node runs that mirror.
    pub async fn confirm_copy(&self, request: v1::ConfirmCopyRequest) -> Option<v1::ConfirmCopyResponse> {
        let key = (request.group.parse().ok()?, request.member.parse().ok()?);
        let waiter = match request.transaction {
            Some(Transaction { id, producer_id }) => Waiter::Commit { id, producer_id },
            None if request.is_read => Waiter::Read,
            None => Waiter::Write,
        };
        let question = CopyQuestion { waiter, ends: from_wire(request.ends) };
        let answer = self.mirrors.confirmer(&key, Epoch(request.epoch))?.confirm(question).await?;
        Some(v1::ConfirmCopyResponse { ends: to_wire(&answer.ends), obstacle: answer.obstacle })
    }
}

impl StandbyLink for Link {
    fn refuses(&self) -> bool {
        let Some(services) = self.services.upgrade() else { return true };
        services.consensus.read(|state| {
            state.groups.get(&self.group).is_some_and(|group| {
                group.producer_answers() == ProducerAnswers::Refuse
                    && (now().since(self.since) >= APPOINTED_WITHIN
                        || sync_standby::stops_after_failover(&group.spec).is_some())
            })
        })
    }

    fn confirm(&self, question: CopyQuestion) -> BoxFuture<'_, CopyAnswer> {
        async move {
            let answer = timeout(question.waiter.patience() + SLACK, self.follow(&question)).await;
            answer
                .ok()
                .flatten()
                .unwrap_or_else(|| CopyAnswer::nothing("no mirror confirms it; see `primacy status`"))
        }
        .boxed()
    }
}

impl Link {
    /// Asks again when the committed standby changes. None when this node stops.
    async fn follow(&self, question: &CopyQuestion) -> Option<CopyAnswer> {
        let services = self.services.upgrade()?;
        let mut revisions = services.consensus.revision_watch();
        loop {
            let decision = self.decide(&services, &question.waiter);
            let answer = async {
                match &decision {
                    Decision::Pass => CopyAnswer::default(),
                    Decision::Ask(member) => self.ask_all(&services, member, question).await,
                    Decision::Wait => std::future::pending().await,
                }
            };
            let changed = async {
                while self.decide(&services, &question.waiter) == decision {
                    revisions.changed().await.ok()?;
                }
                Some(())
            };
            tokio::select! {
                biased;
                answer = answer => return Some(answer),
                changed = changed => changed?,
            }
        }
    }

    fn decide(&self, services: &SiteServices, waiter: &Waiter) -> Decision {
        services.consensus.read(|state| {
            let group = state.groups.get(&self.group);
            let group = group
                .filter(|group| group.primary.as_ref().is_some_and(|primary| primary.epoch == self.epoch));
            match group.map(|group| group.producer_answers()) {
                Some(ProducerAnswers::WaitFor(member)) if self.target.as_ref() != Some(member) => {
                    Decision::Ask(member.clone())
                }
                Some(ProducerAnswers::Pass | ProducerAnswers::WaitFor(_)) => Decision::Pass,
                // Without a standby no failover starts by itself.
                Some(ProducerAnswers::Refuse) if *waiter == Waiter::Read => Decision::Pass,
                Some(ProducerAnswers::Refuse) | None => Decision::Wait,
            }
        })
    }

    async fn ask_all(
        &self,
        services: &SiteServices,
        member: &MemberName,
        question: &CopyQuestion,
    ) -> CopyAnswer {
        let keep_asking = async |node: NodeId| loop {
            if let Some(answer) = self.ask(services, node, member, question).await {
                *self.answered_last.lock() = Some(node);
                return answer;
            }
            self.answered_last.lock().take_if(|last| *last == node);
            sleep(AGAIN_AFTER).await;
        };
        let last = *self.answered_last.lock();
        let first = last.unwrap_or(services.me);
        let others = async {
            if last.is_some() {
                sleep(OTHERS_AFTER).await;
            }
            let nodes = services.consensus.membership().nodes.into_keys().filter(|node| *node != first);
            let asking = nodes.map(|node| keep_asking(node).boxed()).chain([std::future::pending().boxed()]);
            select_all(asking).await.0
        };
        tokio::select! {
            biased;
            answer = keep_asking(first) => answer,
            answer = others => answer,
        }
    }

    async fn ask(
        &self,
        services: &SiteServices,
        node: NodeId,
        member: &MemberName,
        question: &CopyQuestion,
    ) -> Option<CopyAnswer> {
        if node == services.me {
            let confirmer = services.mirrors.confirmer(&(self.group.clone(), member.clone()), self.epoch)?;
            return confirmer.confirm(question.clone()).await;
        }
        let request = v1::ConfirmCopyRequest {
            group: self.group.to_string(),
            epoch: self.epoch.0,
            member: member.to_string(),
            ends: to_wire(&question.ends),
            is_read: question.waiter == Waiter::Read,
            transaction: match question.waiter.clone() {
                Waiter::Commit { id, producer_id } => Some(Transaction { id, producer_id }),
                Waiter::Write | Waiter::Read => None,
            },
        };
        let channel = services.peers.channel_for(&services.address_of(node)?, Traffic::Confirmations)?;
        let answer = SiteClient::new(channel).confirm_copy(request).await.ok()?.into_inner();
        Some(CopyAnswer { obstacle: answer.obstacle, ends: from_wire(answer.ends) })
    }
}

fn to_wire(ends: &Ends) -> Vec<v1::PartitionEnd> {
    let all = ends.iter();
    all.map(|((topic, partition), end)| v1::PartitionEnd {
        topic: topic.to_string(),
        partition: *partition,
        end: *end,
    })
    .collect()
}

fn from_wire(ends: Vec<v1::PartitionEnd>) -> Ends {
    ends.into_iter()
        .map(|v1::PartitionEnd { topic, partition, end }| ((topic.into(), partition), end))
        .collect_ordered()
}
