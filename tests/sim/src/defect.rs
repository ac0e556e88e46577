//! Deliberate mistakes around the rules. Each tests the simulation itself: an invariant must find it.
//!
//! The mistakes are in the adapters of this crate and never in `primacy-rules`, which is simulated as it
//! ships. This file bends the arguments and results of core. The adapters ask `World::has` for all other
//! mistakes.

use crate::setup::member_number;
use crate::world::World;
use primacy_core::view::{MemberRole, Observation, Reach, SafetyTimes, View};
use primacy_core::{
    Command, Group, GroupName, LeaseStage, Loss, LossTime, MaxLoss, Moment, Outcome, Phase, ShortLeases,
    State,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

macro_rules! defects {
    ($($(#[doc = $doc:literal])+ $name:ident,)*) => {
        /// One deliberate mistake.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Defect { $($(#[doc = $doc])+ $name,)* }
        impl Defect {
            /// All mistakes.
            pub const ALL: &[Defect] = &[$(Defect::$name,)*];
            /// The description of the mistake.
            pub fn words(self) -> &'static str {
                match self { $(Defect::$name => concat!($($doc,)+).trim_ascii_start(),)* }
            }
        }
    };
}

defects! {
    /// A switchover reports a fence that was never set.
    LostFence,
    /// The leader grants a lease after an intent and does not record it.
    LeaseAfterIntent,
    /// The leader grants leases after an intent, and gates stay open through it. Either mistake alone has no
    /// effect.
    IntentEndsNothing,
    /// The leader grants a lease and does not record it.
    GrantForgotten,
    /// The leader grants leases without a valid quorum lease of its own.
    GrantWithoutQuorum,
    /// A new leader does not wait for the leases that the previous leader granted.
    NewLeaderSkipsLeases,
    /// The safety times leave no margin for clock drift, nor for the time until a primary drops silent
    /// replicas.
    NoMargin,
    /// The leader does not wait until a silent primary has dropped its silent replicas.
    NoPassiveBound,
    /// A lease counts from the arrival of its answer, and lasts twice as long.
    LeaseFromReceipt,
    /// Two nodes may be the witness at the same time.
    TwoWitnesses,
    /// A witness stays attached after its lease has expired.
    WitnessOutlivesLease,
    /// The primary gets a `min-replicas-to-write` that is one below the committed number.
    MinOffByOne,
    /// An action carries the Raft term instead of the epoch.
    TermAsEpoch,
    /// A resumed leader performs its pending actions without checking its authority again.
    ResumedLeaderActs,
    /// Every leader assumes that its quorum lease is valid.
    NoQuorumLease,
    /// The primary accepts writes before its promotion is committed.
    OpensBeforeCommit,
    /// The rules start transitions of a paused group.
    PausedMoves,
    /// Standbys report offsets that are ahead of their data.
    StaleOffset,
    /// Offsets are compared across lineages.
    OffsetsAcrossLineages,
    /// The history of a candidate is not checked.
    HistoryNotChecked,
    /// A switchover does not wait until the candidate has caught up.
    NoDrain,
    /// A tail that still grows counts as sealed.
    UnsealedTail,
    /// Every tail is reported as complete, whatever ended it. The witness reports an EOF as well, because the
    /// leader checks that too.
    RescueCutShort,
    /// A rescue is reported although the candidate did not read the tail.
    RescueNotRead,
    /// A loss is reported as zero.
    LossHidden,
    /// The window of a loss is reported as empty.
    WindowHidden,
    /// A group may lose any amount of data, whatever its budget is.
    BudgetIgnored,
    /// A connection reset counts as the death of the process.
    ResetIsDeath,
    /// A promotion admits unreachable members although they are not in the fence quorum.
    NotRefusedAtPromotion,
    /// A gate releases a reply before the stream that covers it is stored elsewhere.
    ReplyBeforeBarrier,
    /// A gate uses the offset of the witness instead of asking the primary for the offset to wait for.
    BarrierIsWitnessCount,
    /// The node that keeps the remote copy acknowledges a copy that joins the data of no candidate.
    CopyJoinsNoCandidate,
    /// A gate stays open through a transition.
    GateIgnoresIntent,
    /// A gate opens without a lease.
    GateWithoutLease,
    /// The confirmation of one standby releases a reply.
    OneStandbyConfirms,
    /// A confirmation also releases replies whose barrier was answered after its questions were sent.
    ConfirmationOvertaken,
    /// Without a lease, a reply that changed nothing passes on an earlier confirmation.
    OldConfirmationCounts,
    /// A gate releases no reply without a lease.
    StandbysNotAsked,
    /// A gate reports that it is closed although it is open.
    GateLiesShut,
    /// A gate reports that it has stopped before it has read its last replies.
    GateStopsEarly,
    /// A gate leads to a candidate before its promotion is committed.
    GateOpensEarly,
    /// The node that keeps the remote copy acknowledges bytes before they arrive.
    CopyNodeAcksAhead,
    /// The committed `min-replicas-to-write` is reported as in force although the value is one lower.
    RaisedByLess,
    /// A member that leaves the fence quorum still counts as a replica of the primary.
    NotRefusedWhenDropped,
    /// Every node that asks may run the mirror into a member.
    TwoMirrors,
    /// Brokers accept writes from an older owner of a mirror.
    OlderOwnerWrites,
    /// A mirror reports that it has drained the active cluster, and has not.
    DrainSkipped,
    /// A mirror drains the active cluster before the gates are closed.
    DrainBeforeFence,
    /// A Kafka gate does not wait for the synchronous standby.
    StandbyNotAwaited,
    /// A Kafka gate takes the word of the mirror into any standby.
    AnyStandbyConfirms,
    /// A Kafka gate stops waiting for a topic in trouble, although the log does not release it.
    ReleasedBeforeCommit,
    /// A mirror reports the trouble of one topic as that of the whole standby.
    TroubleSpreads,
    /// A primary keeps the connections of silent replicas.
    SilentKept,
    /// A step of a run starts its transition before it is committed as begun.
    StepBeforeCommit,
    /// The rules for restarts are not asked while a promoted member waits to be opened.
    RestartIgnoredBeforeOpen,
    /// A server that has loaded a snapshot reports no offset.
    SnapshotOffsetHidden,
    /// No switchover leaves a site that keeps failing.
    FailingSiteKept,
    /// The next leader does not learn which sites have failed.
    FailuresNotRecorded,
    /// A former primary is measured as if it had nothing more.
    SurplusHidden,
    /// An estimate is reported as a proven bound.
    EstimateAsBound,
    /// An operator's word that a host is off counts before the leases have ended.
    HostOffAtOnce,
    /// The remote copy counts as sealed from the intent on.
    SealNotAwaited,
    /// The leader does not wait for short leases.
    ShortLeasesNotAwaited,
    /// Short leases come into force while a long one from before holds.
    LongLeaseForgotten,
    /// The gates of a degraded group count as its fence.
    DegradedGatesFence,
    /// A server of a shard can log in wherever gossip points it.
    LoginGoodAnywhere,
    /// A server of a shard admits replicas from its start on.
    UsersOnAtBoot,
    /// A standby is reported with the slots of its primary, whatever its own table says.
    ClaimNotChecked,
    /// Open slots are not reported.
    MovesHidden,
    /// A promotion leaves out its handover of slots and open moves.
    HandoverDropped,
    /// A successor claims a slot that it is to import.
    ImportClaimsSlot,
    /// A repair ends a move although the giver still has keys.
    GiverKeysNotCounted,
    /// No repair of slots has an effect.
    RepairSkipped,
    /// The assessment does not get the claims of the shards.
    ClaimsNotAssessed,
}

impl Defect {
    /// Whether this mistake contains the mistake `other`.
    pub(crate) fn includes(self, other: Defect) -> bool {
        let both = matches!(other, Defect::LeaseAfterIntent | Defect::GateIgnoresIntent);
        self == other || (self == Defect::IntentEndsNothing && both)
    }

    /// Whether the invariant only restates this mistake. The test must find the harm that the mistake causes,
    /// so that invariant is ignored.
    pub(crate) fn is_named_by(self, invariant: &str) -> bool {
        self == Defect::IntentEndsNothing
            && matches!(invariant, "lease_exclusivity" | "intent_precedes_effect")
    }
}

pub(crate) fn bend_times(defect: Option<Defect>, times: SafetyTimes) -> SafetyTimes {
    match defect {
        Some(Defect::NoMargin) => {
            SafetyTimes { lease_margin: Duration::ZERO, passive_bound: Duration::from_millis(100), ..times }
        }
        Some(Defect::NoPassiveBound) => SafetyTimes { passive_bound: Duration::ZERO, ..times },
        _ => times,
    }
}

pub(crate) fn bend_leading(defect: Option<Defect>, at: Moment) -> Moment {
    if defect == Some(Defect::NewLeaderSkipsLeases) { Moment(0) } else { at }
}

pub(crate) fn bend_min(defect: Option<Defect>, min: u64) -> u64 {
    if defect == Some(Defect::MinOffByOne) { min.saturating_sub(1) } else { min }
}

pub(crate) fn bend_observation(
    defect: Option<Defect>,
    group: &Group,
    m: usize,
    mut seen: Observation,
) -> Observation {
    let Some(primary) = &group.primary else { return seen };
    let Reach::Up(status) = &mut seen.reach else { return seen };
    if !matches!(
        defect,
        Some(Defect::StaleOffset | Defect::OffsetsAcrossLineages | Defect::SnapshotOffsetHidden)
    ) {
        return seen;
    }
    let status = Arc::make_mut(status);
    match defect {
        Some(Defect::StaleOffset) => {
            if let MemberRole::Replica { read_offset_bytes, .. } = &mut status.role {
                *read_offset_bytes += 5_000 * m as u64;
            }
        }
        Some(Defect::SnapshotOffsetHidden) if status.condition.from_disk => {
            if let MemberRole::Replica { read_offset_bytes, .. } = &mut status.role {
                (*read_offset_bytes, status.offset_bytes) = (0, 0);
            }
        }
        Some(Defect::OffsetsAcrossLineages) => status.replid.clone_from(&primary.lineage.start.replid),
        _ => {}
    }
    seen
}

pub(crate) fn bend_state(defect: Option<Defect>, state: &State, name: &GroupName) -> Option<State> {
    if !matches!(defect, Some(Defect::PausedMoves | Defect::BudgetIgnored | Defect::DegradedGatesFence)) {
        return None;
    }
    let mut bent = state.clone();
    let group = bent.groups.get_mut(name)?;
    match defect {
        Some(Defect::PausedMoves) => drop(group.paused.take()?),
        Some(Defect::BudgetIgnored) => group.spec.redis_mut()?.max_loss = MaxLoss::Any,
        Some(Defect::DegradedGatesFence) if group.open_primary().is_none() => {
            let primary = group.primary.as_mut().filter(|primary| primary.degraded)?;
            primary.degraded = false;
            primary.short_leases = Some(ShortLeases { since: group.revision, stage: LeaseStage::InForce });
        }
        _ => return None,
    }
    Some(bent)
}

pub(crate) fn bend_view(defect: Option<Defect>, state: &State, view: &View) -> Option<View> {
    let intent =
        || Some(state.groups.values().next()?.transition.as_ref().filter(|t| t.phase == Phase::Fence)?.epoch);
    match defect? {
        Defect::SealNotAwaited => {
            let (epoch, mut bent) = (intent()?, view.clone());
            for copy in bent.remote_copies.values_mut() {
                (copy.sealed, copy.sealed_for) = (true, epoch);
            }
            Some(bent)
        }
        Defect::ShortLeasesNotAwaited if state.groups.values().all(Group::is_fenced_by_gates) => {
            intent().map(|_| View { granted: BTreeMap::new(), ..view.clone() })
        }
        Defect::LongLeaseForgotten => Some(View { long_granted: BTreeMap::new(), ..view.clone() }),
        _ => None,
    }
}

pub(crate) fn bend_command(world: &World, mut command: Command) -> Command {
    if let Command::RecordOrphaned { lost: Some(lost), .. } = &mut command
        && world.has(Defect::SurplusHidden)
    {
        *lost = Loss::Exact(0);
    }
    let (lost, time) = match &mut command {
        Command::StartTransition(start) => (&mut start.lost, &mut start.lost_time),
        Command::ConfirmFence { lost, lost_time, .. } if world.has(Defect::LossHidden) || lost.is_some() => {
            (lost.get_or_insert(Loss::Unknown), lost_time)
        }
        Command::ConfirmRescue { lost, lost_time, .. } => (lost, lost_time),
        _ => return command,
    };
    if world.has(Defect::LossHidden) {
        *lost = Loss::Exact(0);
    }
    if let Loss::AboutBytes(bytes) = *lost
        && world.has(Defect::EstimateAsBound)
    {
        *lost = Loss::Measured(bytes);
    }
    if world.has(Defect::WindowHidden) {
        *time = time.map(|time| LossTime { window_ms: 0, ..time });
    }
    command
}

pub(crate) fn bend_outcome(_: Option<Defect>, outcome: Outcome) -> Outcome {
    outcome
}

impl World {
    /// Whether the leader `n` leaves out the steps of a rule.
    pub(crate) fn skips(&self, n: usize, rule: &str) -> bool {
        let phase = || Some(self.nodes[n].group()?.transition.as_ref()?.phase);
        (self.has(Defect::RestartIgnoredBeforeOpen) && rule == "restart" && phase() == Some(Phase::Redirect))
            || (self.has(Defect::FailingSiteKept) && rule == "leave_unstable")
    }

    /// With `OpensBeforeCommit` the leader acts before a command is committed.
    pub(crate) fn early_effects(&mut self, n: usize, command: &Command) {
        if let (true, Command::ConfirmPromotion { group: name, epoch, .. }) =
            (self.has(Defect::OpensBeforeCommit), command)
        {
            let to = self.nodes[n]
                .state
                .groups
                .get(name)
                .and_then(|g| g.transition.as_ref())
                .map(|t| t.to.clone());
            if let Some(m) = to.map(|to| member_number(&to)) {
                let control = crate::message::Control::Open { min_replicas: 1 };
                self.ask_member(n, m, Some(*epoch), control);
            }
        }
    }

    /// The action, with the epoch that the mistake gives it.
    pub(crate) fn bend_action(&self, n: usize, mut action: primacy_core::Action) -> primacy_core::Action {
        if self.has(Defect::TermAsEpoch) {
            action.epoch = primacy_core::Epoch(self.nodes[n].raft.term);
        }
        action
    }
}
