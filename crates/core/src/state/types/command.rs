//! What the leader proposes. A command is imperative and idempotent. `apply` accepts or rejects it by the log
//! alone.

use super::{
    Acknowledgements, Act, Approval, BlockReason, Cause, Epoch, Evidence, FenceQuorum, GroupName, GroupSpec,
    Lineage, Loss, LossTime, MemberName, NodeId, OrphanedPartition, Position, Proof, Settings, SlotRecord,
    Term, WallTime,
};

/// The intent of a transition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartTransition {
    /// The group.
    pub group: GroupName,
    /// The primary and its epoch when this was planned. The command is rejected if they have changed.
    pub from: Option<(MemberName, Epoch)>,
    /// The candidate.
    pub to: MemberName,
    /// Why the transition starts.
    pub cause: Cause,
    /// Whether the transition must lose nothing.
    pub planned: bool,
    /// The operator who requested it; none if a rule did.
    pub requested_by: Option<String>,
    /// The reason that the operator gave.
    pub reason: Option<String>,
    /// What the nodes saw.
    pub evidence: Vec<Evidence>,
    /// The proof of the fence, if there is one already.
    pub proof: Option<Proof>,
    /// The replication id that the candidate must have; none accepts any lineage.
    pub expected: Option<String>,
    /// The run id of the candidate: its data was checked, and another process may hold less. None accepts any
    /// process.
    pub to_run_id: Option<String>,
    /// The last known position of the old primary.
    pub end: Option<Position>,
    /// The node whose tail the candidate must read first, when `proof` is given.
    pub rescue: Option<NodeId>,
    /// The estimated loss.
    pub lost: Loss,
    /// When the lost writes were accepted, if that is known.
    pub lost_time: Option<LossTime>,
    /// Whether an operator accepts any loss.
    pub loss_accepted: bool,
    /// The lineage of the primary, for Redis. A stored entry from before version 0.5.0 has none.
    pub replaced: Option<Lineage>,
    /// Set for a shard whose slots are moving.
    pub slots: Option<SlotRecord>,
    /// When the trouble began, or when the operator requested the transition.
    pub detected_at: WallTime,
    /// When the command was proposed.
    pub at: WallTime,
}

impl StartTransition {
    /// The start of a group's first primary. There is no old primary to fence, and nothing to lose.
    pub fn first(
        group: GroupName,
        to: MemberName,
        to_run_id: Option<String>,
        at: WallTime,
    ) -> StartTransition {
        StartTransition {
            group,
            from: None,
            to,
            cause: Cause::Initial,
            planned: false,
            requested_by: None,
            reason: None,
            evidence: vec![],
            proof: Some(Proof::Vacant),
            expected: None,
            to_run_id,
            end: None,
            rescue: None,
            lost: Loss::Exact(0),
            lost_time: None,
            loss_accepted: false,
            replaced: None,
            slots: None,
            detected_at: at,
            at,
        }
    }
}

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Sets the given groups to this configuration. With `prune`, removes all others.
    ConfigureGroups {
        /// The new configuration.
        groups: Vec<GroupSpec>,
        /// Whether groups that are not named are removed.
        prune: bool,
        /// Who requested it.
        by: String,
        /// When the command was proposed.
        at: WallTime,
    },
    /// A new leader begins to plan.
    AssumeLeadership {
        /// The leader.
        node: NodeId,
        /// The Raft term of the leader.
        term: Term,
        /// The longest lease, in microseconds, that this leader or an earlier one may have granted.
        lease_ttl_us: u64,
        /// Set when the leader repeats this command in its term, because all longer leases are over.
        longer_are_over: bool,
        /// False only in stored entries from before version 0.5.0. Such an entry withdraws all short leases.
        knows_short_leases: bool,
        /// When the command was proposed.
        at: WallTime,
    },
    /// The intent of a transition.
    StartTransition(Box<StartTransition>),
    /// The old primary is proven to refuse writes. With `drained_us`, the candidate holds all that it wrote.
    ConfirmFence {
        /// The group.
        group: GroupName,
        /// The epoch of the transition.
        epoch: Epoch,
        /// The proof.
        proof: Proof,
        /// The end of the old primary's stream, if the old primary reported it.
        end: Option<Position>,
        /// How many microseconds the candidate took to read up to `end`; none if it did not.
        drained_us: Option<u64>,
        /// When the fence was set.
        closed_at: WallTime,
        /// The node whose tail the candidate must read first.
        rescue: Option<NodeId>,
        /// The loss, if more is known of it than at the intent.
        lost: Option<Loss>,
        /// When the lost writes were accepted. It counts only together with `lost`.
        lost_time: Option<LossTime>,
        /// When the command was proposed.
        at: WallTime,
    },
    /// The candidate has read the tail, or as much of it as was available in time.
    ConfirmRescue {
        /// The group.
        group: GroupName,
        /// The epoch of the transition.
        epoch: Epoch,
        /// The end of the tail, if it is known.
        end: Option<Position>,
        /// The bytes that the candidate read from the tail.
        fetched_bytes: u64,
        /// The loss that remains.
        lost: Loss,
        /// When the lost writes were accepted, if that is known.
        lost_time: Option<LossTime>,
        /// The ids of the Kafka transactions that the drain has aborted, if they are known.
        aborted_transactions: Option<Vec<String>>,
        /// The result, in a few words.
        note: String,
        /// When the command was proposed.
        at: WallTime,
    },
    /// The candidate is the primary, verified, and still fenced. After this commit it may accept writes.
    ConfirmPromotion {
        /// The group.
        group: GroupName,
        /// The epoch of the transition.
        epoch: Epoch,
        /// The lineage that began.
        lineage: Lineage,
        /// The fence quorum of the new primary.
        fence: FenceQuorum,
        /// The witness of the new primary.
        witness: Option<NodeId>,
        /// When the command was proposed.
        at: WallTime,
    },
    /// Changes the fence quorum of the present primary.
    ChangeFence {
        /// The group.
        group: GroupName,
        /// The primary's epoch.
        epoch: Epoch,
        /// The new fence quorum.
        fence: FenceQuorum,
        /// The new members that may be promoted from now on, each with the revision that added it.
        established: std::collections::BTreeMap<MemberName, super::Revision>,
        /// When the command was proposed.
        at: WallTime,
    },
    /// Appoints the witness of the present primary.
    AppointWitness {
        /// The group.
        group: GroupName,
        /// The primary's epoch.
        epoch: Epoch,
        /// The node; none if there is no witness.
        node: Option<NodeId>,
        /// When the command was proposed.
        at: WallTime,
    },
    /// The old primary is back, with data that the present one lacks. That data is about to be dropped.
    RecordOrphaned {
        /// The group.
        group: GroupName,
        /// The epoch of the transition that replaced it.
        epoch: Epoch,
        /// The old primary.
        member: MemberName,
        /// The bytes of its stream beyond the offset that both have.
        bytes: u64,
        /// For a Kafka cluster: the number of records that only the old primary has.
        records: Option<u64>,
        /// For a Kafka cluster: the partitions with records that only the old primary has.
        partitions: Vec<OrphanedPartition>,
        /// For Redis: the loss that these bytes prove, if the old primary still has its whole stream.
        lost: Option<Loss>,
        /// When the command was proposed.
        at: WallTime,
    },
    /// A rewind begins, or has ended.
    RecordRewind {
        /// The group.
        group: GroupName,
        /// The epoch of the transition that replaced the primary whose stream the member has.
        epoch: Epoch,
        /// The rewind.
        rewind: super::Rewind,
    },
    /// Appoints the node at another site that keeps the remote copy, or records that gates go on without one.
    AppointCopyNode {
        /// The group.
        group: GroupName,
        /// The primary's epoch.
        epoch: Epoch,
        /// The node; none if there is no remote copy.
        node: Option<NodeId>,
        /// Whether gates go on without a remote copy.
        degraded: bool,
        /// When the command was proposed.
        at: WallTime,
    },
    /// Announces the short leases of a Redis group, puts them in force, or withdraws them.
    SetShortLeases {
        /// The group.
        group: GroupName,
        /// The revision of the group when this was planned. At a later one only a withdrawal has an effect.
        revision: super::Revision,
        /// None withdraws them.
        stage: Option<super::LeaseStage>,
        /// When the command was proposed.
        at: WallTime,
    },
    /// Appoints the synchronous standby of a Kafka group, raises its stage, or gives it up.
    SetSyncStandby {
        /// The group.
        group: GroupName,
        /// The revision of the group when this was planned. The command has no effect at a later one.
        revision: super::Revision,
        /// The standby, if there is one.
        standby: Option<super::SyncStandby>,
        /// The node of its mirror.
        node: Option<NodeId>,
        /// When the command was proposed.
        at: WallTime,
    },
    /// The new primary accepts writes, read back.
    ConfirmOpen {
        /// The group.
        group: GroupName,
        /// The epoch of the transition.
        epoch: Epoch,
        /// From when writes are acknowledged. With a time, the command only ends an earlier [`Acknowledgements::Held`].
        acknowledgements: Acknowledgements,
        /// When the command was proposed.
        at: WallTime,
    },
    /// Every member that can be reached follows the new primary.
    Settle {
        /// The group.
        group: GroupName,
        /// The epoch of the transition.
        epoch: Epoch,
        /// The result, in a few words.
        note: String,
        /// Whether no gate has passed a reply of the new primary, so that its acknowledgements count as held.
        outage_lasts: bool,
        /// When the command was proposed.
        at: WallTime,
    },
    /// Gives up a transition before its promotion is committed.
    RollBack {
        /// The group.
        group: GroupName,
        /// The epoch of the transition.
        epoch: Epoch,
        /// Why the transition is given up.
        failure: String,
        /// When the command was proposed.
        at: WallTime,
    },
    /// The old primary accepts writes again, or is gone.
    ConfirmRollBack {
        /// The group.
        group: GroupName,
        /// The epoch of the transition.
        epoch: Epoch,
        /// From when the writes of clients are acknowledged.
        acknowledgements: Acknowledgements,
        /// When the command was proposed.
        at: WallTime,
    },
    /// Pauses the group: the rules start no transition.
    Pause {
        /// The group.
        group: GroupName,
        /// Who requested it.
        by: String,
        /// The reason that the operator gave.
        reason: Option<String>,
        /// When the command was proposed.
        at: WallTime,
    },
    /// Resumes the group.
    Resume {
        /// The group.
        group: GroupName,
        /// Who requested it.
        by: String,
        /// When the command was proposed.
        at: WallTime,
    },
    /// Records why a group needs an operator.
    Block {
        /// The group.
        group: GroupName,
        /// The epoch in which this was found.
        epoch: Epoch,
        /// The reason.
        reason: BlockReason,
        /// Since when the group is blocked, if only the reason changes.
        since: Option<WallTime>,
        /// When the command was proposed.
        at: WallTime,
    },
    /// The reason for which the group was blocked is gone.
    Unblock {
        /// The group.
        group: GroupName,
        /// When the command was proposed.
        at: WallTime,
    },
    /// A command about the cluster as a whole. It changes no group by itself.
    Admin(Box<AdminCommand>),
}

/// The commands for settings, approvals, the audit trail and the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminCommand {
    /// Begins the audit trail and the journal. This is the first of these commands.
    Begin {
        /// When the command was proposed.
        at: WallTime,
    },
    /// Adds an act to the audit trail, in the same entry of the log as its effect.
    Audit {
        /// The act.
        act: Act,
        /// The id of the request that this act approves or rejects.
        ends: Option<String>,
        /// The effect. If it is rejected, the trail stays as it is.
        effect: Option<Box<Command>>,
    },
    /// Replaces the settings, unless their version shows that they were changed meanwhile.
    ChangeSettings(Settings),
    /// Changes the journal, unless it was changed meanwhile.
    Write(super::JournalChange),
    /// Raises the cluster version. It never falls.
    RaiseVersion(super::Version),
    /// Changes the archive.
    Archive(super::ArchiveCommand),
    /// A request begins to wait for a second person.
    AwaitApproval {
        /// The request.
        approval: Approval,
        /// When the command was proposed.
        at: WallTime,
    },
}

impl From<AdminCommand> for Command {
    fn from(command: AdminCommand) -> Command {
        Command::Admin(Box::new(command))
    }
}
