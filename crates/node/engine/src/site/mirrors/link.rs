//! The way from a gate to the mirror into the synchronous standby, on this node or on another.
//!
//! The log names the standby, but not the node of its mirror. So a question goes to the node that answered last, and
//! to all others when that one fails or is slow.

mod evidence;
mod refusals;
mod wire;

use crate::peers::Traffic;
use crate::site::SiteServices;
use futures::FutureExt;
use futures::future::{BoxFuture, select_all};
use parking_lot::Mutex;
use primacy_core::{Epoch, Group, GroupName, KafkaSpec, MemberName, Moment, NodeId, ProducerAnswers};
use primacy_kafka::calls::TopicPartition;
use primacy_kafka::hold::{CopyAnswer, CopyQuestion, Hold, StandbyLink, Waiter};
use primacy_kafka::{Cluster, Patterns};
use primacy_kafka_mirror::{LogSource, Logs, OnTrouble};
use primacy_rules::decide::sync_standby;
use primacy_runtime::{Backoff, Task, now, sleep, spawn, timeout};
use primacy_wire::v1;
use primacy_wire::v1::site_client::SiteClient;
use refusals::Refusals;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

/// How long the other nodes are left alone, and the longest pause before a node is asked again.
const OTHERS_AFTER: Duration = Duration::from_millis(500);
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// A write that has no answer after this time finds out its logs itself, for a mirror that begins later.
const TIE_AFTER: Duration = Duration::from_millis(200);

/// By how much the mirror's answer may come later than the waiter's patience ends.
const SLACK: Duration = Duration::from_secs(1);

/// For so long after a failover, producers wait for the appointment of a third cluster and get no error.
const APPOINTED_WITHIN: Duration = Duration::from_secs(5);

struct RunningLink {
    link: Arc<Link>,
    /// A gate asks which partitions it must refuse.
    _refusals: Option<Task<()>>,
}

struct Link {
    services: Weak<SiteServices>,
    group: GroupName,
    epoch: Epoch,
    /// Set if a mirror asks: its own target. It does not wait for itself.
    target: Option<MemberName>,
    since: Moment,
    answered_last: Mutex<Option<NodeId>>,
    refusals: Mutex<Refusals>,
    active: OnceLock<Option<LogSource>>,
}

/// What the committed state says of a question.
#[derive(PartialEq, Eq)]
enum Decision {
    Pass,
    Ask(MemberName, OnTrouble),
    Wait,
}

impl SiteServices {
    /// What a gate waits for, or the mirror into `target`. None if a pattern is invalid.
    pub(in crate::site) fn hold(
        self: &Arc<Self>,
        group: &GroupName,
        epoch: Epoch,
        kafka: &KafkaSpec,
        target: Option<MemberName>,
    ) -> Option<Hold> {
        let mut topics = vec![Patterns::from_topics(&kafka.mirror.topic_patterns()).ok()?];
        if !kafka.site_topics.is_empty() {
            topics.push(Patterns::new(&kafka.site_topics).ok()?);
        }
        let (services, group) = (Arc::downgrade(self), group.clone());
        let link = Arc::new(Link {
            services,
            group,
            epoch,
            target,
            since: now(),
            answered_last: Mutex::default(),
            refusals: Mutex::default(),
            active: OnceLock::new(),
        });
        let asking = link.target.is_none().then(|| spawn(refusals::follow(link.clone())));
        Some(Hold {
            topics,
            lag: kafka.enforced_lag(),
            standby: Box::new(RunningLink { link, _refusals: asking }),
        })
    }

    /// Answers a gate. None unless this node runs that mirror.
    pub async fn confirm_copy(&self, request: v1::ConfirmCopyRequest) -> Option<v1::ConfirmCopyResponse> {
        let key = (request.group.parse().ok()?, request.member.parse().ok()?);
        let confirmer = self.mirrors.confirmer(&key, Epoch(request.epoch))?;
        let troubles =
            |refused| Some(confirmer.troubles(refused)?.into_iter().map(wire::trouble_to_wire).collect());
        if let Some(question) = request.troubles {
            return Some(v1::ConfirmCopyResponse {
                troubles: troubles(question.refused_topics)?,
                ..v1::ConfirmCopyResponse::default()
            });
        }
        let is_retried = request.refuses_troubled && !request.is_read;
        let (question, terms) = wire::question(request)?;
        let CopyAnswer { ends, obstacle } = confirmer.confirm(question, terms).await?;
        // The gate must refuse the very first retry.
        let troubles = if is_retried && obstacle.is_some() { troubles(Vec::new())? } else { Vec::new() };
        Some(v1::ConfirmCopyResponse { ends: wire::ends_to_wire(&ends), obstacle, troubles })
    }
}

impl fmt::Debug for RunningLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the link of {} in epoch {}", self.link.group, self.link.epoch)
    }
}

impl StandbyLink for RunningLink {
    fn refuses(&self) -> bool {
        let Some(services) = self.link.services.upgrade() else { return true };
        services.consensus.read(|state| {
            state.groups.get(&self.link.group).is_some_and(|group| {
                group.producer_answers() == ProducerAnswers::Refuse
                    && (now().since(self.link.since) >= APPOINTED_WITHIN
                        || sync_standby::stops_after_failover(&group.spec).is_some())
            })
        })
    }

    fn refusal(&self, place: &TopicPartition) -> Option<Arc<str>> {
        self.link.refusals.lock().refuse(place)
    }

    fn released(&self) -> BTreeSet<String> {
        let of = |group: &Group| Some(group.sync_standby()?.released.clone());
        self.link.services.upgrade().and_then(|services| self.link.read(&services, of)).unwrap_or_default()
    }

    fn confirm(&self, question: CopyQuestion) -> BoxFuture<'_, CopyAnswer> {
        async move {
            let logs = Mutex::default();
            let answer = tokio::select! {
                biased;
                answer = timeout(question.waiter.patience() + SLACK, self.link.follow(&question, &logs)) => answer,
                never = self.link.tie(&question, &logs) => match never {},
            };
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
    async fn follow(&self, question: &CopyQuestion, logs: &Mutex<Logs>) -> Option<CopyAnswer> {
        let services = self.services.upgrade()?;
        let mut revisions = services.consensus.revision_watch();
        loop {
            let decision = self.decide(&services, question);
            let answer = async {
                match &decision {
                    Decision::Pass => CopyAnswer::default(),
                    Decision::Ask(member, on_trouble) => {
                        let request = || wire::request(question, &logs.lock(), *on_trouble);
                        let answer = self.ask_all(&services, member, &request).await;
                        if !answer.troubles.is_empty() {
                            self.refusals.lock().learn(answer.troubles);
                        }
                        CopyAnswer { obstacle: answer.obstacle, ends: wire::ends_from_wire(answer.ends) }
                    }
                    Decision::Wait => std::future::pending().await,
                }
            };
            let changed = async {
                while self.decide(&services, question) == decision {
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

    /// Finds the logs of a write that waits.
    async fn tie(&self, question: &CopyQuestion, logs: &Mutex<Logs>) -> Infallible {
        while question.waiter == Waiter::Write && logs.lock().len() < question.ends.len() {
            sleep(TIE_AFTER).await;
            let Some(active) = self.active.get_or_init(|| self.log_source()) else { break };
            let untied =
                question.ends.keys().filter(|place| !logs.lock().contains_key(*place)).cloned().collect();
            let found = active.logs(untied).await;
            logs.lock().extend(found);
        }
        std::future::pending().await
    }

    fn log_source(&self) -> Option<LogSource> {
        let services = self.services.upgrade()?;
        let addresses = self.read(&services, |group| Some(group.primary_member()?.addresses().to_vec()))?;
        Cluster::new(services.access_with_spares(&self.group, &addresses)).ok().map(LogSource::new)
    }

    fn decide(&self, services: &SiteServices, question: &CopyQuestion) -> Decision {
        let of = |group: &Group| {
            if group.sync_standby().is_some_and(|standby| is_released(question, &standby.released)) {
                return Some(Decision::Pass);
            }
            let on_trouble = if group.spec.may_degrade() { OnTrouble::Wait } else { OnTrouble::Fail };
            Some(Decision::of(group.producer_answers(), self.target.as_ref(), &question.waiter, on_trouble))
        };
        self.read(services, of).unwrap_or(Decision::Wait)
    }

    /// None once the epoch of this link is over.
    fn read<T>(&self, services: &SiteServices, of: impl FnOnce(&Group) -> Option<T>) -> Option<T> {
        let is_present =
            |group: &&Group| group.primary.as_ref().is_some_and(|primary| primary.epoch == self.epoch);
        services.consensus.read(|state| state.groups.get(&self.group).filter(is_present).and_then(of))
    }

    async fn ask_all(
        &self,
        services: &SiteServices,
        member: &MemberName,
        request: &(impl Fn() -> v1::ConfirmCopyRequest + Sync),
    ) -> v1::ConfirmCopyResponse {
        let keep_asking = async |node: NodeId| {
            // The mirror of a new epoch begins just after the gates.
            let mut backoff = Backoff::new(AGAIN_AFTER / 10, AGAIN_AFTER);
            loop {
                if let Some(answer) = self.ask(services, node, member, request()).await {
                    *self.answered_last.lock() = Some(node);
                    return answer;
                }
                self.answered_last.lock().take_if(|last| *last == node);
                backoff.wait().await;
            }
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
        mut request: v1::ConfirmCopyRequest,
    ) -> Option<v1::ConfirmCopyResponse> {
        (request.group, request.epoch, request.member) =
            (self.group.to_string(), self.epoch.0, member.to_string());
        if node == services.me {
            return services.confirm_copy(request).await;
        }
        let channel = services.peers.channel_for(&services.address_of(node)?, Traffic::Confirmations)?;
        Some(SiteClient::new(channel).confirm_copy(request).await.ok()?.into_inner())
    }
}

impl Decision {
    /// `target` is set if a mirror asks.
    fn of(
        answers: ProducerAnswers<'_>,
        target: Option<&MemberName>,
        waiter: &Waiter,
        on_trouble: OnTrouble,
    ) -> Decision {
        match answers {
            ProducerAnswers::WaitFor(member) if target != Some(member) => {
                Decision::Ask(member.clone(), on_trouble)
            }
            ProducerAnswers::Pass | ProducerAnswers::WaitFor(_) => Decision::Pass,
            // Without a standby no failover starts by itself.
            ProducerAnswers::Refuse if *waiter == Waiter::Read => Decision::Pass,
            ProducerAnswers::Refuse => Decision::Wait,
        }
    }
}

/// A commit may have more than its question names.
fn is_released(CopyQuestion { waiter, ends }: &CopyQuestion, released: &BTreeSet<String>) -> bool {
    matches!(waiter, Waiter::Write | Waiter::Read)
        && !ends.is_empty()
        && ends.keys().all(|(topic, _)| released.contains(&**topic))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_question_passes_only_if_the_log_says_so() {
        let [west, north]: [MemberName; 2] = ["west", "north"].map(|name| name.parse().unwrap());
        let passes = |answers, target, waiter| {
            Decision::of(answers, target, &waiter, OnTrouble::Fail) == Decision::Pass
        };
        let askers = [None, Some(&north), Some(&west)];
        assert_eq!(
            askers.map(|target| passes(ProducerAnswers::WaitFor(&west), target, Waiter::Read)),
            [false, false, true]
        );
        assert_eq!(
            [Waiter::Write, Waiter::Read].map(|waiter| passes(ProducerAnswers::Refuse, None, waiter)),
            [false, true]
        );
        let released = |topics: &[&str]| {
            let ends = topics.iter().map(|topic| (((*topic).into(), 0), 1)).collect();
            is_released(&CopyQuestion { waiter: Waiter::Write, ends }, &["clicks".to_owned()].into())
        };
        assert!(released(&["clicks"]) && !released(&["clicks", "orders"]) && !released(&[]));
    }
}
