//! One replicated change of primary: its cause, its phase and its loss.

use super::{
    Epoch, Estimate, Evidence, Finding, GroupName, Lineage, Loss, LossTime, MemberName, NodeId,
    OrphanedPartition, Position, Proof, Rewind, SlotRecord, WallTime,
};
use std::fmt;
use std::time::Duration;

/// Why a transition starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The group gets its first primary.
    Initial,
    /// The primary's process is certainly gone.
    Death,
    /// A quorum of sites has had no answer from the primary for longer than `down_after`.
    Silence,
    /// The primary answers as a replica, which no transition made it.
    Demotion,
    /// The primary answers and refuses writes of clients, and another member would accept them.
    Refusal,
    /// An operator requested it.
    Operator,
    /// The group returns to the member with the highest priority, by request or by its key `failback`.
    Failback,
}

impl Cause {
    /// The word in JSON and tables.
    pub fn word(self) -> &'static str {
        match self {
            Cause::Initial => "initial",
            Cause::Death => "death",
            Cause::Silence => "silence",
            Cause::Demotion => "demotion",
            Cause::Refusal => "refusal",
            Cause::Operator => "operator",
            Cause::Failback => "failback",
        }
    }

    /// Whether only a rule has this cause. A failback may also be a rule's: see [`Transition::is_by_rule`].
    pub fn automatic(self) -> bool {
        match self {
            Cause::Initial | Cause::Death | Cause::Silence | Cause::Demotion | Cause::Refusal => true,
            Cause::Operator | Cause::Failback => false,
        }
    }

    /// Whether a rule began a transition with this cause and requester, not an operator.
    pub fn is_by_rule(self, requested_by: Option<&str>) -> bool {
        self.automatic() || (self == Cause::Failback && requested_by.is_none())
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.word())
    }
}

/// The phase of a transition. Each phase is committed before its action runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The old primary is being fenced, and the leader waits for the proof.
    Fence,
    /// The candidate reads the last bytes that the old primary wrote.
    Rescue,
    /// The candidate becomes the primary, still fenced.
    Promote,
    /// The new primary begins to accept writes, and the others are pointed at it.
    Redirect,
    /// The new primary serves. The old one follows it as soon as it is back.
    Settle,
    /// The transition was given up before its promotion. The old primary is made to accept writes again.
    RollBack,
}

impl Phase {
    /// The word in JSON and tables.
    pub fn word(self) -> &'static str {
        match self {
            Phase::Fence => "fence",
            Phase::Rescue => "rescue",
            Phase::Promote => "promote",
            Phase::Redirect => "redirect",
            Phase::Settle => "settle",
            Phase::RollBack => "roll_back",
        }
    }

    /// Whether no primary accepts writes in this phase.
    pub fn refuses_writes(self) -> bool {
        match self {
            Phase::Fence | Phase::Rescue | Phase::Promote | Phase::Redirect | Phase::RollBack => true,
            Phase::Settle => false,
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.word())
    }
}

/// A phase that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PhaseRecord {
    /// The phase.
    pub phase: Phase,
    /// When the phase began.
    pub started_at: WallTime,
    /// How long the phase took, in microseconds.
    pub us: u64,
    /// The result, in a few words.
    pub note: String,
}

/// How a transition ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransitionOutcome {
    /// The new primary serves.
    Settled,
    /// The old primary serves again, or a new attempt follows.
    RolledBack,
}

impl TransitionOutcome {
    /// The word in JSON and tables.
    pub fn word(self) -> &'static str {
        match self {
            TransitionOutcome::Settled => "settled",
            TransitionOutcome::RolledBack => "rolled_back",
        }
    }
}

/// From when the writes of clients are acknowledged after a transition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgements {
    /// Writes are acknowledged as soon as the primary is open.
    AtOpen,
    /// Writes are not acknowledged yet: Kafka gates wait for a mirror into the synchronous standby, or a Redis primary
    /// waits for the replicas that a rolled-back transition has taken away, or its gates wait for a copy.
    Held,
    /// Acknowledgements were held until this time.
    Since(WallTime),
}

/// The words for no loss, where open transactions may be lost.
pub const NO_COMMITTED_LOSS: &str = "0 committed records lost";

/// The words for [`Transition::lost_transactions`]. None if no transaction was lost.
pub fn lost_transaction_words(ids: Option<&[String]>) -> Option<String> {
    match ids {
        None => Some("open transactions unknown".to_owned()),
        Some([]) => None,
        Some(ids) => Some(format!("aborted transactions: {}", crate::name_transactions(ids))),
    }
}

/// One replicated change of primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transition {
    /// The group.
    pub group: GroupName,
    /// The log index of its intent. The new primary has this epoch.
    pub epoch: Epoch,
    /// The previous primary, if there was one.
    pub from: Option<MemberName>,
    /// The lineage of that primary, for Redis. Versions before 0.5.0 do not record it.
    pub replaced: Option<Lineage>,
    /// Set for a shard whose slots were moving.
    pub slots: Option<SlotRecord>,
    /// The candidate.
    pub to: MemberName,
    /// Why the transition started.
    pub cause: Cause,
    /// Whether the transition must lose nothing. Then it is a switchover, and is rolled back if it would lose data.
    pub planned: bool,
    /// The operator who requested it; none if a rule did.
    pub requested_by: Option<String>,
    /// The reason that the operator gave.
    pub reason: Option<String>,
    /// What the nodes saw when it started.
    pub evidence: Vec<Evidence>,
    /// The proof that the old primary refuses writes, once there is one.
    pub proof: Option<Proof>,
    /// The replication id that the candidate must have; none accepts any lineage.
    pub expected: Option<String>,
    /// The run id of the candidate: its data was checked, and another process may hold less. None accepts any
    /// process.
    pub to_run_id: Option<String>,
    /// The end of the old primary's stream, as far as it is known.
    pub end: Option<Position>,
    /// The node whose tail the candidate must read before it is promoted; for Kafka, the node of the mirror.
    pub rescue: Option<NodeId>,
    /// The bytes that the candidate read from that tail.
    pub rescued_bytes: u64,
    /// The bytes that the old primary held and the new one lacked, when the old one came back; none while
    /// that is unknown.
    pub orphaned_bytes: Option<u64>,
    /// For a Kafka cluster: the partitions with the orphaned bytes.
    pub orphaned_partitions: Vec<OrphanedPartition>,
    /// The members that had more of the old primary's stream than the new one, if the group rewinds them.
    pub rewinds: Vec<Rewind>,
    /// The present phase of the transition.
    pub phase: Phase,
    /// When the present phase began.
    pub phase_since: WallTime,
    /// The phases that have ended, in order.
    pub phases: Vec<PhaseRecord>,
    /// When the trouble began, or when the operator requested the transition.
    pub detected_at: WallTime,
    /// When the leader proposed the intent.
    pub started_at: WallTime,
    /// Since when the old primary accepted no writes, by the leader's clock.
    pub closed_at: Option<WallTime>,
    /// When the new primary began to accept writes.
    pub opened_at: Option<WallTime>,
    /// From when the new primary's writes were acknowledged.
    pub acknowledgements: Acknowledgements,
    /// The loss.
    pub lost: Loss,
    /// When the lost writes were accepted; none if that is unknown, or if nothing can be lost.
    pub lost_time: Option<LossTime>,
    /// Whether an operator accepts any loss. In a Kafka switchover that is the loss of the open transactions.
    pub loss_accepted: bool,
    /// The ids of the Kafka transactions that its drain has aborted; none unless a complete drain has reported them.
    pub aborted_transactions: Option<Vec<String>>,
    /// How it ended; none while it runs.
    pub outcome: Option<TransitionOutcome>,
    /// Why the transition was rolled back, if it was.
    pub failure: Option<String>,
}

impl Transition {
    /// The longest turn of the event loop of Redis that an estimate allows for.
    pub const TURN: Duration = Duration::from_millis(10);

    /// Whether a rule started it, and not an operator.
    pub fn is_by_rule(&self) -> bool {
        self.cause.is_by_rule(self.requested_by.as_deref())
    }

    /// Whether the candidate is the primary already. An operator accepts that way what a Kafka cluster has lost.
    pub fn keeps_primary(&self) -> bool {
        self.from.as_ref() == Some(&self.to)
    }

    /// Milliseconds from the first sign of trouble to the intent.
    pub fn detected_ms(&self) -> f64 {
        self.started_at.since(self.detected_at).as_secs_f64() * 1_000.0
    }

    /// Whether the transition may lose that much: within its group's budget, or because an operator accepted it.
    pub fn may_lose(&self, estimate: Estimate, group: &crate::Group) -> bool {
        self.loss_accepted || self.planned || self.cause == Cause::Initial || group.may_lose(estimate)
    }

    /// What clients of gates have lost.
    pub fn lost_through_gates(&self) -> Loss {
        if self.lost_time.is_some_and(|time| time.gates_lose_nothing) { Loss::Exact(0) } else { self.lost }
    }

    /// What any client has lost. `lost` also counts the writes that a gate has not acknowledged.
    pub fn lost_by_clients(&self) -> Loss {
        if self.lost_time.is_some_and(|time| time.has_only_gate_clients) {
            self.lost_through_gates()
        } else {
            self.lost
        }
    }

    /// The ids of the open Kafka transactions that it has lost. None if they are unknown, as after the loss of a site.
    pub fn lost_transactions(&self) -> Option<&[String]> {
        let may_be_kafka = self.lost.records().is_some() || self.lost == Loss::Unknown;
        let is_failover = !self.planned && self.from.is_some() && may_be_kafka;
        self.aborted_transactions.as_deref().or((!is_failover).then_some(&[]))
    }

    /// The loss in words, that of the clients of gates first.
    pub fn loss_words(&self) -> String {
        if let Some(transactions) = lost_transaction_words(self.lost_transactions())
            && self.lost != Loss::Unknown
        {
            let records =
                if self.lost.is_nothing() { NO_COMMITTED_LOSS.to_owned() } else { self.lost.to_string() };
            return format!("{records}, {transactions}");
        }
        if self.lost_through_gates() == self.lost_by_clients() {
            return self.lost_by_clients().to_string();
        }
        format!("0 lost through gates, otherwise {}", self.lost)
    }

    /// The time in which the lost writes were accepted, if a fence proves when the old primary stopped. That a dead
    /// primary has sent all but its last turn is only an assumption: its output buffer may have held more. The
    /// fence of its next process proves no more than that.
    pub fn proven_lost_time(&self) -> Option<LossTime> {
        let has_restarted = matches!(self.proof, Some(Proof::Acknowledged { .. }))
            && (self.cause == Cause::Death || self.has_seen_restart());
        let is_unproven = has_restarted
            || self.proof == Some(Proof::Waived)
            || (self.cause == Cause::Death && self.lost == Loss::Unknown);
        let time = self.lost_time.filter(|time| Duration::from_millis(time.ms()) != Self::TURN);
        time.filter(|_| !is_unproven && !self.lost.is_nothing())
    }

    /// Whether the old primary answered as another process when it started.
    pub fn has_seen_restart(&self) -> bool {
        self.evidence.iter().any(|evidence| matches!(evidence.finding, Finding::Restarted { .. }))
    }

    /// Notes that its group has served before. Version 0.4.0 has recorded a loss of 0 for the first primary of a
    /// cluster that was founded anew.
    pub fn note_earlier_primary(&mut self) {
        if self.from.is_none() {
            self.lost = Loss::Unknown;
        }
    }

    /// The committed estimate.
    pub fn estimate(&self) -> Estimate {
        Estimate { lost: self.lost, time: self.lost_time }
    }

    /// The loss if the candidate reads the old primary's stream only up to `reach_bytes`. The estimate in
    /// `lost` assumes that it reads up to the known end.
    pub fn lost_short_of(&self, reach_bytes: u64) -> Loss {
        self.short_of(self.lost, reach_bytes)
    }

    /// The loss by `estimate` if the candidate reads the old primary's stream only up to `reach_bytes`.
    pub fn short_of(&self, estimate: Loss, reach_bytes: u64) -> Loss {
        let known = self.end.as_ref().map_or(0, |end| end.offset_bytes);
        match (estimate, known.saturating_sub(reach_bytes)) {
            (lost, 0) => lost,
            (Loss::Unknown | Loss::Records(_) | Loss::AboutRecords(_), _) => Loss::Unknown,
            (Loss::Exact(n) | Loss::Measured(n) | Loss::AboutBytes(n), missing) => {
                Loss::AboutBytes(n.saturating_add(missing))
            }
        }
    }

    /// Whether a primary is open, and no acknowledgement has been able to pass yet.
    pub fn holds_acknowledgements(&self) -> bool {
        self.acknowledgements == Acknowledgements::Held
    }

    /// Since when no write was acknowledged. Gates close with the intent, so a transition that ends without a proof
    /// of its fence has an outage too.
    pub fn outage_began_at(&self) -> WallTime {
        self.closed_at.unwrap_or(if self.planned {
            self.started_at
        } else {
            self.started_at.min(self.detected_at)
        })
    }

    /// When the first acknowledgement could pass, or when another transition replaced this one.
    pub fn outage_ended_at(&self) -> Option<WallTime> {
        match self.acknowledgements {
            Acknowledgements::AtOpen => self.opened_at.or_else(|| {
                let last = self.outcome.and(self.phases.last())?;
                Some(last.started_at.after(Duration::from_micros(last.us)))
            }),
            Acknowledgements::Held => None,
            Acknowledgements::Since(at) => Some(at),
        }
    }

    /// Milliseconds in which no write was acknowledged; none while that lasts.
    pub fn outage_ms(&self) -> Option<f64> {
        Some(self.outage_ended_at()?.since(self.outage_began_at()).as_secs_f64() * 1_000.0)
    }
}

/// How many transactions a message names.
const NAMED_MAX: usize = 5;

/// The first of these transactional ids, and the number of the others.
pub fn name_transactions(ids: &[impl AsRef<str>]) -> String {
    let first: Vec<_> = ids.iter().take(NAMED_MAX).map(|id| id.as_ref().escape_debug().to_string()).collect();
    match ids.len() - first.len() {
        0 => first.join(", "),
        more => format!("{}, and {more} more", first.join(", ")),
    }
}
