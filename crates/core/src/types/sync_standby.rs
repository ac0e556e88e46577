//! The Kafka cluster at another site that gates wait for.

use super::{Group, MemberName, Revision};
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
    /// A gate with an earlier lease may not know of it.
    Appointed,
    /// Every gate waits for it.
    Awaited,
    /// It also has every record from before.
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
    /// It passes the answer on.
    Pass,
    /// It holds the answer until the mirror into this standby confirms it.
    WaitFor(&'a MemberName),
    /// It acknowledges nothing.
    Refuse,
}

impl Group {
    /// The standby that the gates of a Kafka group wait for.
    pub fn sync_standby(&self) -> Option<&SyncStandby> {
        self.primary.as_ref()?.sync_standby.as_ref()
    }

    /// The revision of its appointment; zero without one.
    pub fn sync_since(&self) -> Revision {
        self.sync_standby().map(|standby| standby.since).unwrap_or_default()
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
