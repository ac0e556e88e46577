//! The table of all findings.

use super::Severity;

macro_rules! kinds {
    ($($variant:ident = $word:literal, $severity:ident, $meaning:literal;)+) => {
        /// What a finding is about. Within a severity, the more urgent kind is the smaller one.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FindingKind {
            $(#[doc = $meaning] $variant,)+
        }

        impl FindingKind {
            /// Every kind.
            pub const ALL: &[FindingKind] = &[$(Self::$variant,)+];

            /// One word for programs.
            pub fn word(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }

            /// How much the finding matters.
            pub fn severity(self) -> Severity {
                [$(Severity::$severity,)+][self as usize]
            }
        }
    };
}

kinds! {
    NoWrites = "no_writes", Outage, "Clients cannot write.";

    SlotsUnserved = "slots_unserved", Outage, "Clients cannot reach some keys of a Redis Cluster: their slot has no owner, or they lie at another shard.";
    NoMajority = "no_majority", Risk, "No majority of the nodes answers.";
    NoLeader = "no_leader", Risk, "A majority of the nodes answers, but no leader does.";
    NodeDown = "node_down", Risk, "A node does not answer, or does not acknowledge the log.";
    MajorityAtRisk = "majority_at_risk", Risk, "The loss of one more site would end the majority.";
    GateClosed = "gate_closed", Risk, "A gate passes no writes, although another gate does.";
    GroupRemoved = "group_removed", Risk, "A gate is closed, because its group was removed.";
    OldNodes = "old_nodes", Risk, "A node runs a version that is too old, so the newer nodes do not work with it.";
    WritesUnknown = "writes_unknown", Risk, "The answering node cannot tell whether clients can write.";
    NoPrimary = "no_primary", Risk, "A new group has no primary yet.";
    Blocked = "blocked", Risk, "The group needs an operator, although its primary may serve.";
    Paused = "paused", Risk, "The group is paused, so it has no failover.";
    PrimaryKeepsFailing = "primary_keeps_failing", Risk, "The primary or its site keeps failing, and the group has not left it.";
    SiteKeepsFailing = "site_keeps_failing", Risk, "A site was cut off several times in a row.";
    StandbyKeepsFailing = "standby_keeps_failing", Risk, "A standby fell silent several times in a row while it was the primary.";
    UserLockedOut = "user_locked_out", Risk, "A change of the primary has locked out a user in the last hour.";
    KafkaProblem = "kafka_problem", Risk, "Some partitions take no writes, or a switchover would be refused.";
    KeysDeleted = "keys_deleted", Risk, "In the last hour this leader has seen a standby win slots by gossip, so their primary has deleted the keys.";
    UnsafeMigration = "unsafe_migration", Risk, "An atomic migration of Redis 8 runs, which deletes keys if its target is fenced.";
    SlotMoveAbandoned = "slot_move_abandoned", Risk, "The move of a slot has stood still for a minute, or a change of primary has interrupted it.";
    KeysStranded = "keys_stranded", Risk, "A primary has keys of a slot that it neither owns nor imports, so they read as missing.";
    SlotsMoving = "slots_moving", Risk, "Slots of the shard move, so it does not switch over, and the failover of a receiver needs consent.";
    SlotsUnmanaged = "slots_unmanaged", Risk, "Some slots belong to a server that is in no group.";
    ClusterSetting = "cluster_setting", Risk, "A setting lets a Redis Cluster change roles, overwrite data or stop healthy shards.";
    BusUnreachable = "bus_unreachable", Risk, "A node does not reach the cluster bus of a member, which a failover needs for the last writes.";
    TakeoverOpen = "takeover_open", Risk, "The candidate of a rolled-back change in a shard is away, and would cause deletions after a resharding.";
    ServesAlone = "serves_alone", Risk, "The group serves from the one site that was left.";
    LostMemberBack = "lost_member_back", Risk, "A server of a lost site is back, and keeps its data until its site has a node.";
    Degraded = "degraded", Risk, "Kafka gates acknowledge records that only one site has.";
    NoRemoteCopy = "no_remote_copy", Risk, "No second site gets a copy of the writes of a Redis group that asks for that.";
    ServerFails = "server_fails", Risk, "The last start of the server beside a node has failed.";
    StandbyDown = "standby_down", Risk, "A standby does not answer.";
    StandbyUnready = "standby_unready", Risk, "A standby answers, but does not follow the primary or cannot be promoted.";
    CannotAttach = "cannot_attach", Risk, "A standby fails to attach to the primary.";
    WouldLockOut = "would_lock_out", Risk, "A standby would lock out a user of applications, or a replica.";
    StandbyDiffers = "standby_differs", Risk, "A standby lacks a module, databases, memory or connections, or has another setting or time.";
    ShardDiffers = "shard_differs", Risk, "A shard lacks a user, a function or a module of another shard, or has another setting.";
    RefusesWrites = "refuses_writes", Risk, "A member refuses writes, or would as the primary.";
    RefusesConnections = "refuses_connections", Risk, "A member has reached `maxclients`, or a gate takes no new clients.";
    RefusesNodes = "refuses_nodes", Risk, "A member refuses the queries of nodes.";
    NotCopied = "not_copied", Risk, "A mirror does not reach a cluster, or leaves out topics.";
    WouldBlock = "would_block", Risk, "The loss of the primary's host would leave the group waiting for an operator.";
    StopsWithOneSite = "stops_with_one_site", Risk, "A Redis group needs two sites for each write, and has members at no third one.";
    WouldMiss = "would_miss", Risk, "A fault would miss `rto` or `rpo`.";
    WeakFence = "weak_fence", Risk, "The primary could go on accepting writes when it is cut off.";
    WrongRestart = "wrong_restart", Risk, "A server would restart without its fence or its data, with wrong passwords, or not at all.";
    BackupBehind = "backup_behind", Risk, "No node records the backup, or it is more than 15 s behind.";
    RestoreTestFailed = "restore_test_failed", Risk, "The last restore test has found damage, or other data.";
    BackupNodesDiffer = "backup_nodes_differ", Risk, "Two nodes mean different stores or keys by one name.";
    CanaryFails = "canary_fails", Risk, "The canary cannot write or read.";
    HookFails = "hook_fails", Risk, "A hook fails.";

    RestoreUnderWay = "restore_under_way", Warning, "A restore in place is under way, and will set the present writes aside.";
    RestoreUnfinished = "restore_unfinished", Warning, "The last restore in place, within a day, has failed or left other data than that of its moment.";
    CommitRefused = "commit_refused", Warning, "A Kafka gate has refused the commit of a transaction from another cluster in the last hour.";
    WritesSaved = "writes_saved", Warning, "A node has a file of writes that a failover has lost.";
    PowerCutLoses = "power_cut_loses", Warning, "A power cut at all sites would lose every write since the last snapshot.";
    UsersUnsaved = "users_unsaved", Warning, "The files of a server lack a change of a user, so a restart of all servers would undo it.";
    MemoryUnbounded = "memory_unbounded", Warning, "A server has no `maxmemory` that keeps it from being killed for its memory.";
    MigrationAllowed = "migration_allowed", Warning, "A user may start the atomic migration of Redis 8, which can delete keys.";
    ShardDissolved = "shard_dissolved", Warning, "A shard has given its last slot away, and its servers have joined another one.";
    UntestedVersion = "untested_version", Warning, "A member of a shard runs a version whose cluster bus is untested.";
    DirectClient = "direct_client", Warning, "A client uses no gate, although `entrance` says that all do.";
    FailoverPauses = "failover_pauses", Warning, "After repeated failovers the next one would pause.";
    MinorDifference = "minor_difference", Warning, "A standby admits more than the primary, a shard has another `maxmemory`, or either persists less or has an earlier module.";
    BackupShared = "backup_shared", Warning, "Another cluster writes a group of the same name into the store.";
    BackupGap = "backup_gap", Warning, "A gap in the backup has ended in the last day.";
    BackupDamaged = "backup_damaged", Warning, "Objects of the backup are damaged, missing or without their key, or an earlier restore test has failed.";
    BackupClock = "backup_clock", Warning, "The clock of a node that records, or could, differs from the others by a second or more.";
    LossInBackup = "loss_in_backup", Warning, "The backup has writes that a change of the primary has lost in the last day.";
    RestoreUnproven = "restore_unproven", Warning, "The last restore test could compare nothing, or the next one is overdue.";
    BackupUpkeepFails = "backup_upkeep_fails", Warning, "The backup gets no new base, or is not pruned.";
    BackupNodeUnfit = "backup_node_unfit", Warning, "A node could not take over the backup.";
    DrillFailed = "drill_failed", Warning, "The last drill has failed.";
    DrillOverdue = "drill_overdue", Warning, "A drill has missed its window.";
    DrillWaits = "drill_waits", Warning, "Something holds back a drill that is due.";
    NodeCopied = "node_copied", Warning, "A copy of a node runs at another address, and takes no part.";
    OpenCluster = "open_cluster", Warning, "A node admits callers without an identity.";
    CertificateEnds = "certificate_ends", Warning, "The certificate of a node ends soon.";
    FileNotInForce = "file_not_in_force", Warning, "A node does not use a changed file.";
    GateWithoutGroup = "gate_without_group", Warning, "A gate names a group that does not exist.";
    DrillWithoutGroup = "drill_without_group", Warning, "A schedule of drills matches no group.";
    NoAdmin = "no_admin", Warning, "No identity has the role admin.";
    Emergency = "emergency", Warning, "An operator has acted without an approval in the last day.";
    TokenEnds = "token_ends", Warning, "A token ends soon, or has ended.";
    WebhookFails = "webhook_fails", Warning, "A webhook does not take alerts.";

    WritesNotSaved = "writes_not_saved", Note, "A former primary had more than its successor, and no node has a file of that.";
    Evacuated = "evacuated", Note, "A site of the group is evacuated.";
    SlowFailover = "slow_failover", Note, "A silent primary would be waited out, although `entrance` says that all clients use gates.";
    WeakSetting = "weak_setting", Note, "A setting or the layout gives up a guarantee.";
    Unproven = "unproven", Note, "The nodes cannot check something about a member.";
    SentinelWatches = "sentinel_watches", Note, "Redis Sentinel watches members.";
    Detour = "detour", Note, "A node does not reach a member, or another node stands in for it.";
    Replication = "replication", Note, "The state of a backlog, a remote copy, a Kafka cluster or a mirror.";
}

impl FindingKind {
    /// A standby with a finding of these kinds is not ready.
    pub const UNREADY: &[FindingKind] =
        &[Self::StandbyDown, Self::StandbyUnready, Self::CannotAttach, Self::RefusesWrites];

    /// None for the word of a later version.
    pub fn from_word(word: &str) -> Option<FindingKind> {
        Self::ALL.iter().copied().find(|kind| kind.word() == word)
    }
}
