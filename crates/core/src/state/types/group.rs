//! A group: its configuration, its primary and its running transition.

use super::{
    Address, Cause, Durability, Epoch, FenceQuorum, GroupKind, GroupName, Hindrance, Lineage, Loss,
    LossBudget, MemberName, NodeId, Phase, Policy, Revision, SiteName, Transition, WallTime,
};
use crate::LostSites;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

/// Who starts a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailoverMode {
    /// The leader, as soon as it is proven safe.
    Automatic,
    /// An operator.
    Manual,
}

/// How a member is probed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    /// The member is probed by the Redis protocol.
    Native,
    /// The probe passes if the member accepts a TCP connection.
    Tcp,
    /// The probe passes if the member answers a GET of this path with a status from 200 to 399.
    Http {
        /// The path of the request, such as `/healthz`.
        path: String,
    },
    /// The member is a Kafka cluster, and is reached through its brokers.
    Cluster {
        /// The brokers to connect to first: the member's address and others.
        bootstrap: Vec<Address>,
    },
}

/// One member, as configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberSpec {
    /// Unique in its group.
    pub name: MemberName,
    /// The place that can fail as a whole.
    pub site: SiteName,
    /// Where clients and nodes reach it.
    pub address: Address,
    /// Higher is preferred; 0 is never promoted.
    pub priority: u32,
    /// How it is probed.
    pub probe: Probe,
}

impl MemberSpec {
    /// All configured addresses of the member.
    pub fn addresses(&self) -> &[Address] {
        match &self.probe {
            Probe::Cluster { bootstrap } => bootstrap,
            Probe::Native | Probe::Tcp | Probe::Http { .. } => std::slice::from_ref(&self.address),
        }
    }
}

/// A group, as configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSpec {
    /// Unique in the cluster.
    pub name: GroupName,
    /// The kind of its members, and the keys of that kind.
    pub kind: GroupKind,
    /// Who starts a failover.
    pub failover: FailoverMode,
    /// Milliseconds of silence, seen by a quorum of sites, after which a member counts as down.
    pub down_after_ms: u64,
    /// What the operators demand of it.
    pub policy: Policy,
    /// At least two, in the order of the file.
    pub members: Vec<MemberSpec>,
}

impl GroupSpec {
    /// The member of that name.
    pub fn member(&self, name: &MemberName) -> Option<&MemberSpec> {
        self.members.iter().find(|m| m.name == *name)
    }

    /// A member with its host, as a remedy names it: `east-a at 10.0.0.1`.
    pub fn locate(&self, name: &MemberName) -> String {
        self.member(name).map_or_else(|| name.to_string(), |m| format!("{name} at {}", m.address.host))
    }

    /// The first of the members with the highest priority.
    pub fn home(&self) -> Option<&MemberSpec> {
        self.members.iter().min_by_key(|m| std::cmp::Reverse(m.priority))
    }
}

/// The primary of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Primary {
    /// The member.
    pub member: MemberName,
    /// The epoch of the primary: the log index of the transition's intent.
    pub epoch: Epoch,
    /// The lineage that its promotion began.
    pub lineage: Lineage,
    /// When the promotion was committed.
    pub since: WallTime,
    /// The fence quorum of the primary.
    pub fence: FenceQuorum,
    /// The node that is its witness, if one is appointed.
    pub witness: Option<NodeId>,
    /// The node at another site that keeps the remote copy for `durability = "site"`, if one is appointed.
    pub copy_node: Option<NodeId>,
    /// Whether gates go on without a remote copy: `on_no_site = "degrade"`.
    pub degraded: bool,
    /// Since when gates may have acknowledged writes that no other site has. It outlasts `degraded` until the other site is
    /// proven to have them.
    pub alone_since: Option<WallTime>,
    /// The Kafka cluster that gates wait for.
    pub sync_standby: Option<super::SyncStandby>,
    /// Set while the gates of a Redis group get short leases.
    pub short_leases: Option<super::ShortLeases>,
    /// The members that were added under this epoch and that a gate may not know of, each with the revision that
    /// added it. They are not promoted: see `primacy_rules::decide::standby_confirmation`.
    pub new_members: BTreeMap<MemberName, Revision>,
    /// Whether the group has left `durability = "async"` under this epoch. A gate that missed that holds no replies.
    pub was_async: bool,
}

/// The group is paused: the rules start no transition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pause {
    /// Who paused it.
    pub by: String,
    /// The reason that the operator gave.
    pub reason: Option<String>,
    /// When the group was paused.
    pub at: WallTime,
}

impl fmt::Display for Pause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "paused by {}", self.by)?;
        self.reason.iter().try_for_each(|why| write!(f, ": {why}"))
    }
}

/// Why a group needs an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BlockReason {
    /// The primary does not answer, and nothing proves that it accepts no writes.
    FenceUnproven {
        /// The primary.
        member: MemberName,
    },
    /// The failover would lose more than `max_loss`, or an unknown amount.
    LossOverBudget {
        /// The estimated loss.
        loss: Loss,
        /// The limit of the group in bytes; `Any` if the loss is over its budget in time.
        budget: LossBudget,
    },
    /// No member can be promoted.
    NoCandidate {
        /// Why each member cannot be promoted, in one line.
        detail: String,
    },
    /// The group says `failover = "manual"` and its primary is down.
    ManualFailover {
        /// The primary.
        member: MemberName,
    },
    /// There is no primary yet, and the members do not show which one it should be.
    NoFirstPrimary {
        /// What prevents the choice, in one line.
        detail: String,
    },
    /// The primary runs and does not serve, or the nodes cannot tell whether it serves.
    PrimaryHindered {
        /// The primary.
        member: MemberName,
        /// What prevents it.
        hindrance: Hindrance,
    },
    /// The active Kafka cluster is down, and the leader may not replace it by itself.
    ClusterDown {
        /// The active cluster.
        member: MemberName,
        /// The lag of its standbys when it last answered.
        standbys: Vec<StandbyLag>,
        /// Whether the cluster answers, but has lost what it had. Then its gates pass no client on.
        is_reset: bool,
    },
}

/// The lag of a mirrored standby, by the last sample.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandbyLag {
    /// The standby.
    pub member: MemberName,
    /// How many records the standby lacked.
    pub records: u64,
    /// How old the sample was when this was recorded.
    pub sample_age_ms: u64,
}

impl fmt::Display for StandbyLag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.sample_age_ms as f64 / 1e3;
        write!(f, "{} lacks {} records by a sample {seconds:.1} s old", self.member, self.records)
    }
}

impl Primary {
    /// Such as `east-a has served without a second copy since 2027-01-10T06:00:00.000Z`.
    pub fn alone_words(&self) -> String {
        let since = self.alone_since.map_or_default(|since| format!(" since {since}"));
        format!("{} has served without a second copy{since}", self.member)
    }
}

impl BlockReason {
    /// Whether the primary may serve its clients all the same.
    fn may_serve(&self) -> bool {
        matches!(self, BlockReason::PrimaryHindered { hindrance: Hindrance::RefusesNodes(_), .. })
    }

    /// One word for programs.
    pub fn code(&self) -> &'static str {
        match self {
            BlockReason::FenceUnproven { .. } => "fence_unproven",
            BlockReason::LossOverBudget { .. } => "loss_over_budget",
            BlockReason::NoCandidate { .. } => "no_candidate",
            BlockReason::ManualFailover { .. } => "manual_failover",
            BlockReason::NoFirstPrimary { .. } => "no_first_primary",
            BlockReason::PrimaryHindered { hindrance, .. } => match hindrance {
                Hindrance::Busy { .. } => "primary_busy",
                Hindrance::RefusesWrites(_) => "writes_refused",
                Hindrance::RefusesNodes(_) => "access_refused",
            },
            BlockReason::ClusterDown { .. } => "cluster_down",
        }
    }

    /// What an event or a log line advises. The command that ends a block depends on what answers when it is typed.
    pub fn remedy(&self, group: &GroupName) -> String {
        if let BlockReason::PrimaryHindered { member, hindrance } = self {
            return hindrance.remedy(group, member.as_str()).to_string();
        }
        format!("see the ways out: primacy status {group}")
    }
}

impl fmt::Display for BlockReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BlockReason::FenceUnproven { member } => {
                write!(f, "{member} does not answer, and nothing proves that it accepts no writes")
            }
            BlockReason::LossOverBudget { loss: Loss::Unknown, budget: LossBudget::Any } => {
                f.write_str("failover would lose an unknown amount, and may exceed max_loss")
            }
            BlockReason::LossOverBudget { loss, budget: LossBudget::Any } => {
                write!(f, "failover would lose {}, which is more than max_loss allows", loss.amount())
            }
            BlockReason::LossOverBudget { loss, budget } => {
                write!(f, "failover would lose {} (budget {budget})", loss.amount())
            }
            BlockReason::NoCandidate { detail } => write!(f, "no member can be promoted: {detail}"),
            BlockReason::ManualFailover { member } => {
                write!(f, "{member} is down and the group says failover = \"manual\"")
            }
            BlockReason::NoFirstPrimary { detail } => write!(f, "no member is primary yet: {detail}"),
            BlockReason::PrimaryHindered { member, hindrance } => write!(f, "{member} {hindrance}"),
            BlockReason::ClusterDown { member, standbys, is_reset } => {
                let state =
                    if *is_reset { "has lost what it had, and its gates are closed" } else { "is down" };
                write!(f, "the active cluster {member} {state}")?;
                standbys.iter().try_for_each(|standby| write!(f, "; {standby}"))
            }
        }
    }
}

/// Why a group is blocked, and since when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// The reason.
    pub reason: BlockReason,
    /// Since when the group is blocked, for this reason or an earlier one.
    pub since: WallTime,
}

/// The state of a group, in one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupState {
    /// There is no primary yet.
    Unassigned,
    /// The primary accepts writes.
    Serving,
    /// A transition is running, and the primary does not accept writes yet.
    Switching,
    /// The group needs an operator.
    Blocked,
    /// The group is paused. A healthy primary goes on serving.
    Paused,
}

impl GroupState {
    /// The word in JSON and tables.
    pub fn word(self) -> &'static str {
        match self {
            GroupState::Unassigned => "unassigned",
            GroupState::Serving => "serving",
            GroupState::Switching => "switching",
            GroupState::Blocked => "blocked",
            GroupState::Paused => "paused",
        }
    }
}

impl fmt::Display for GroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.word())
    }
}

/// Which node must have the stream before the group's gates pass on replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepliesOn {
    /// The witness.
    Witness,
    /// The node that keeps the remote copy at another site.
    RemoteCopy(NodeId),
    /// No node can have it, so replies wait.
    NoNode,
}

impl RepliesOn {
    /// Replies that no node can cover wait this long. Then the gates close, unless the standbys confirm.
    pub const NO_NODE_MAX: Duration = Duration::from_secs(5);
}

/// A group in the replicated state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The configuration of the group.
    pub spec: GroupSpec,
    /// The primary of the group, once there is one.
    pub primary: Option<Primary>,
    /// The running transition of the group, if there is one.
    pub transition: Option<Transition>,
    /// Set while the group is paused.
    pub paused: Option<Pause>,
    /// Set while the group needs an operator.
    pub blocked: Option<Block>,
    /// Finished transitions, oldest first, at most [`Group::HISTORY_MAX`].
    pub history: VecDeque<Transition>,
    /// What the group does without, since an operator has declared sites lost.
    pub lost_sites: LostSites,
    /// The revision of its last change.
    pub revision: Revision,
}

impl Group {
    /// How many finished transitions a group keeps.
    pub const HISTORY_MAX: usize = 100;

    /// The state, in one word.
    pub fn state(&self) -> GroupState {
        match (&self.transition, &self.primary) {
            (Some(t), _) if t.phase.refuses_writes() && self.blocked.is_none() => GroupState::Switching,
            _ if self.paused.is_some() => GroupState::Paused,
            _ if self.blocked.is_some() => GroupState::Blocked,
            (_, Some(_)) => GroupState::Serving,
            (_, None) => GroupState::Unassigned,
        }
    }

    /// The member that is the primary.
    pub fn primary_member(&self) -> Option<&MemberSpec> {
        self.spec.member(&self.primary.as_ref()?.member)
    }

    /// The primary, unless a transition keeps clients from it.
    pub fn open_primary(&self) -> Option<&Primary> {
        self.primary.as_ref().filter(|_| self.transition.as_ref().is_none_or(|t| t.phase == Phase::Settle))
    }

    /// The block, unless the primary may serve its clients all the same.
    pub fn outage_block(&self) -> Option<&Block> {
        self.blocked.as_ref().filter(|block| !block.reason.may_serve())
    }

    /// The home, while another member is the primary.
    pub fn away_from(&self) -> Option<&MemberSpec> {
        self.spec.home().filter(|home| self.primary.as_ref().is_some_and(|p| p.member != home.name))
    }

    /// Whether an action under `epoch` may be performed on a member now. While a transition fences the old
    /// primary, actions under its epoch are refused: one that lets it accept writes after the proof of the
    /// fence would make a second writer.
    pub fn authorises(&self, epoch: Epoch) -> bool {
        let of_primary = self.primary.as_ref().is_some_and(|p| p.epoch == epoch);
        match &self.transition {
            Some(t) => t.epoch == epoch || (of_primary && !t.phase.refuses_writes()),
            None => of_primary,
        }
    }

    /// Whether no primary of the group has accepted writes yet. Until then, members that do not answer were
    /// never fenced. Primaries from before the cluster was founded anew do not count.
    pub fn was_never_open(&self) -> bool {
        self.newest_first().take_while(|t| t.phase != Phase::Settle).any(|t| t.from.is_none())
    }

    /// Whether any primary has accepted writes. Such a group is without one only after the cluster was founded anew.
    pub fn has_served(&self) -> bool {
        self.history.iter().any(|t| t.outcome == Some(crate::TransitionOutcome::Settled))
    }

    /// What the choice of a first primary loses. Before the cluster was founded anew, a lost site may have acknowledged
    /// writes of which no survivor knows.
    pub fn first_loss(&self) -> Loss {
        if self.spec.has_data() && self.has_served() { Loss::Unknown } else { Loss::Exact(0) }
    }

    /// The offsets at which later primaries have left the stream `replid`, the newest first, as far as they are recorded.
    pub fn forks_from(&self, replid: &str) -> impl Iterator<Item = u64> {
        let earlier = self.newest_first().filter_map(|t| t.replaced.as_ref());
        let all = self.primary.iter().map(|primary| &primary.lineage).chain(earlier);
        all.filter(move |lineage| lineage.previous.as_deref() == Some(replid))
            .map(|lineage| lineage.start.offset_bytes)
    }

    /// The transition that replaced the primary of `epoch`, while the history contains it.
    pub fn promotion_after(&self, epoch: Epoch) -> Option<&Transition> {
        let mut all = self.history.iter().chain(&self.transition);
        all.find(|t| t.epoch > epoch && matches!(t.phase, Phase::Redirect | Phase::Settle))
    }

    /// The finished transitions and the running one, oldest first, as they are shown.
    pub fn transitions_as_they_stand(&self) -> Vec<Transition> {
        let mut all: Vec<_> = self.history.iter().cloned().chain(self.transition_as_it_stands()).collect();
        if self.spec.has_data() {
            all.iter_mut()
                .skip_while(|t| t.phase != Phase::Settle)
                .skip(1)
                .for_each(Transition::note_earlier_primary);
        }
        all
    }

    /// The member that an operator named when the cluster was founded anew, until the group has a primary.
    pub fn named_primary(&self) -> Option<&MemberName> {
        let mut attempts = self.newest_first().take_while(|t| t.phase != Phase::Settle);
        let named = attempts.find(|t| t.cause == Cause::Initial && t.requested_by.is_some());
        named.filter(|_| self.primary.is_none()).map(|t| &t.to)
    }

    /// The transition that promoted the present primary, while the history contains it.
    pub fn promotion(&self) -> Option<&Transition> {
        let epoch = self.primary.as_ref()?.epoch;
        self.newest_first().find(|t| t.epoch == epoch)
    }

    /// The epoch of the primary before the present one, if a switchover has replaced it.
    pub fn switched_from(&self) -> Option<Epoch> {
        let promotion = self.promotion().filter(|t| t.planned)?;
        let has_promoted = |t: &&Transition| matches!(t.phase, Phase::Redirect | Phase::Settle);
        self.newest_first().filter(has_promoted).map(|t| t.epoch).find(|epoch| *epoch < promotion.epoch)
    }

    /// Since when the group is blocked because its active Kafka cluster has lost what it had.
    pub fn reset_since(&self) -> Option<WallTime> {
        let blocked = self.blocked.as_ref()?;
        matches!(blocked.reason, BlockReason::ClusterDown { is_reset: true, .. }).then_some(blocked.since)
    }

    /// The last transition that replaced a member as the primary, while the history contains it. One from before the
    /// cluster was founded anew does not count: later ones may be unknown.
    pub fn replacement_of(&self, member: &MemberName) -> Option<&Transition> {
        let took_over = |t: &&Transition| matches!(t.phase, Phase::Redirect | Phase::Settle);
        let mut since_first = self.newest_first().take_while(|t| t.from.is_some());
        since_first
            .find(|t| t.from.as_ref() == Some(member) && took_over(t))
            .filter(|_| self.primary.is_some())
    }

    /// The last transition after which no acknowledgement has been able to pass yet.
    pub fn unacknowledged_transition(&self) -> Option<&Transition> {
        self.newest_first().find(|t| t.holds_acknowledgements())
    }

    /// The unacknowledged transition of a Kafka group, whose producers wait for a standby. For Redis, the probes show
    /// why the primary takes no writes.
    pub fn transition_awaiting_standby(&self) -> Option<&Transition> {
        self.unacknowledged_transition().filter(|_| self.spec.is_kafka())
    }

    /// The transitions of the group, beginning with the newest.
    pub fn newest_first(&self) -> impl Iterator<Item = &Transition> {
        self.transition.iter().chain(self.history.iter().rev())
    }

    /// Whether the running transition has stopped because it would lose more than the budget. An operator may
    /// then start another one that accepts the loss.
    pub fn waits_for_consent(&self) -> bool {
        let over = |b: &Block| matches!(b.reason, BlockReason::LossOverBudget { .. });
        let halts = |t: &Transition| matches!(t.phase, Phase::Fence | Phase::Rescue | Phase::Promote);
        self.transition.as_ref().is_some_and(halts) && self.blocked.as_ref().is_some_and(over)
    }

    /// The running transition. While it waits for consent, it has the loss that the operator would accept.
    pub fn transition_as_it_stands(&self) -> Option<Transition> {
        let mut transition = self.transition.clone()?;
        if let Some(Block { reason: BlockReason::LossOverBudget { loss, .. }, .. }) = &self.blocked
            && self.waits_for_consent()
        {
            (transition.lost, transition.lost_time) = (*loss, None);
        }
        Some(transition)
    }

    /// Whether a failover needs the proof that its candidate has every acknowledged write. The default budget is for
    /// direct clients, and does not cover what gates have acknowledged while the group was degraded.
    pub fn needs_proof_of_no_loss(&self) -> bool {
        let was_alone =
            self.primary.as_ref().is_some_and(|primary| primary.degraded || primary.alone_since.is_some());
        was_alone
            && self.spec.durability() == Durability::Site
            && self.spec.max_loss() == crate::MaxLoss::Auto
    }

    /// Whether a failover of this Redis group may lose that much without an operator.
    pub fn may_lose(&self, estimate: crate::Estimate) -> bool {
        // Only the last turn is in doubt if the witness has seen the primary's process end.
        let has_all = |time: crate::LossTime| {
            time.gates_lose_nothing || time.ms() == Transition::TURN.as_millis() as u64
        };
        let is_proven = estimate.lost.is_nothing() || estimate.time.is_some_and(has_all);
        self.spec.max_loss().allows(estimate) && (is_proven || !self.needs_proof_of_no_loss())
    }

    /// Which node must have the stream before the group's gates pass on replies.
    pub fn replies_on(&self) -> RepliesOn {
        let site = self.spec.durability() == Durability::Site;
        match self.primary.as_ref().filter(|p| site && !p.degraded).map(|p| p.copy_node) {
            None => RepliesOn::Witness,
            Some(Some(node)) => RepliesOn::RemoteCopy(node),
            Some(None) => RepliesOn::NoNode,
        }
    }

    /// The highest epoch that was ever authorised in this group.
    pub fn epoch_last(&self) -> Epoch {
        let of_primary = self.primary.as_ref().map(|p| p.epoch);
        let under_way = self.transition.as_ref().map(|t| t.epoch);
        let finished = self.history.back().map(|t| t.epoch);
        of_primary.max(under_way).max(finished).unwrap_or_default()
    }
}
