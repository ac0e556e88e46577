//! The Kafka cluster at another site that gates wait for.

use super::{Group, GroupSpec, LagBudget, Loss, MemberName, MemberSpec, Revision, Transition};
use std::collections::BTreeSet;

/// The synchronous standby of a Kafka group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncStandby {
    /// The member.
    pub member: MemberName,
    /// The revision of its appointment. Leases and proofs name it, because a member can be appointed again.
    pub since: Revision,
    /// How much is proven.
    pub stage: SyncStage,
    /// The id of its cluster, once it is complete.
    pub cluster_id: String,
    /// The topics for which gates do not wait, because the standby does not get them. Only a group that may degrade
    /// has any. Each change is a new appointment, and nothing is proven while one is left.
    pub released: BTreeSet<String>,
}

/// How much is proven of a synchronous standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncStage {
    /// A gate with an earlier lease may not know of the standby.
    Appointed,
    /// Every gate waits for the standby.
    Awaited,
    /// Every gate waits for the standby, and the standby also has every earlier record.
    Complete,
}

impl SyncStandby {
    /// A standby of which nothing is proven.
    pub fn appointed(member: MemberName, since: Revision) -> SyncStandby {
        SyncStandby {
            member,
            since,
            stage: SyncStage::Appointed,
            cluster_id: String::new(),
            released: BTreeSet::new(),
        }
    }
}

/// What a Kafka gate does with the answer to a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProducerAnswers<'a> {
    /// The gate passes the answer on.
    Pass,
    /// The gate holds the answer until the mirror into this standby confirms it.
    WaitFor(&'a MemberName),
    /// The gate acknowledges nothing.
    Refuse,
}

impl Group {
    /// The standby that the gates of a Kafka group wait for.
    pub fn sync_standby(&self) -> Option<&SyncStandby> {
        self.primary.as_ref()?.sync_standby.as_ref()
    }

    /// The revision of its appointment; zero without one.
    pub fn sync_since(&self) -> Revision {
        self.sync_standby().map_or_default(|standby| standby.since)
    }

    /// What the Kafka gates of this group do with answers to producers.
    pub fn producer_answers(&self) -> ProducerAnswers<'_> {
        match self.sync_standby() {
            Some(standby) => ProducerAnswers::WaitFor(&standby.member),
            None if self.spec.has_sync_standby() && !self.may_degrade() => ProducerAnswers::Refuse,
            None => ProducerAnswers::Pass,
        }
    }
}

/// The history has these words in each proof. They are a stored format: a transition of version 0.4.0 has no other
/// sign of its proof, and all nodes must count its loss alike.
pub const PROVEN: &str = "every gate has waited for it";

/// The loss of a failover, once the records are counted that only the old cluster has. No gate has acknowledged those
/// beyond an enforced lag.
pub(crate) fn counted_loss(spec: &GroupSpec, t: &Transition, records: u64) -> Loss {
    let is_proven = t.phases.iter().any(|phase| phase.note.contains(PROVEN));
    match spec.kafka().and_then(crate::KafkaSpec::enforced_lag) {
        Some(LagBudget::Records(max)) if is_proven && records > max => Loss::AboutRecords(max),
        _ => Loss::Records(records),
    }
}

/// The members that gates may wait for: those at other sites that can become active.
pub fn eligible(group: &Group) -> impl Iterator<Item = &MemberSpec> {
    let active = group.primary_member().filter(|_| group.spec.has_sync_standby());
    group
        .spec
        .members
        .iter()
        .filter(move |m| m.priority > 0 && active.is_some_and(|active| active.site != m.site))
}
