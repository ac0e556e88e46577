//! The words of Primacy as types: names, times, groups, transitions, commands, events, actions.

mod action;
mod archive;
mod audit;
mod backup;
mod canary;
mod command;
mod event;
mod fence;
mod group;
mod hindrance;
mod journal;
mod kind;
pub(crate) mod lost_sites;
mod policy;
mod proof;
mod restore;
mod rewind;
mod rpo;
mod run;
mod settings;
mod short_leases;
mod slot_move;
pub mod sync_standby;
mod timings;
mod transition;
mod user_names;
mod version;
mod window;

pub use action::{Action, ActionKey, ActionKind, ActionVerb, Outcome, Promotion, PromotionResult, Tuning};
pub use archive::{ArchiveCommand, ArchiveHead, ArchiveSeries, ArchiveState, Seal};
pub use audit::{Act, ActOutcome, Approval, AuditAction, AuditEntry, AuditTrail, Retention};
pub use backup::{BackupNotes, BackupSpec, RestoreTest, TestOutcome};
pub use canary::{CanaryMode, CanaryResult};
pub use command::{AdminCommand, Command, StartTransition};
pub use event::{Event, EventBatch};
pub use fence::FenceQuorum;
pub use group::{
    Block, BlockReason, FailoverMode, Group, GroupSpec, GroupState, MemberSpec, Pause, Primary, Probe,
    RepliesOn, StandbyLag,
};
pub use hindrance::{AccessFailure, Hindrance, WriteObstacle};
pub use journal::{
    Alert, AlertStatus, Draft, DrillTimes, EvacuatedGroup, Journal, JournalChange, JournalRecord, KeptItems,
    KeptProgress, Period, PeriodKind, Progress, Record, SiteFailures,
};
pub use kind::{Durability, FencePolicy, GroupKind, KafkaSpec, OnNoSite, RedisSpec, Shard, UserPolicy};
pub use lost_sites::{LostSites, SiteWaiver};
pub use policy::Policy;
pub use primacy_base::*;
pub use proof::{Evidence, Finding, Proof};
pub use restore::{Anchor, LaterWrites, Restore, RestoreRequest, RestoreSource, RestoreStage, RestoredData};
pub use rewind::{Rewind, RewindEnd, RewindOrder};
pub use rpo::{Rpo, RpoError};
pub use run::{OnFailure, Run, RunCheck, RunKind, RunRequest, RunStep, StepState};
pub use settings::{DrillPlan, Settings};
pub use short_leases::{LeaseStage, ShortLeases};
pub use slot_move::{BrokenMove, MoveDirection, MoveMethod, SlotHandover, SlotMove, SlotRecord, SlotRepair};
pub use sync_standby::{ProducerAnswers, SyncStage, SyncStandby};
pub use timings::{Profile, Timings};
pub use transition::name_transactions;
pub use transition::{
    Acknowledgements, Cause, NO_COMMITTED_LOSS, Phase, PhaseRecord, Transition, TransitionOutcome,
    lost_transaction_words,
};

pub use user_names::{
    DECLARATION_USER_PREFIX, DEFAULT_USER, LEDGER_USER, REPLICATION_USER_PREFIX, RESTORE_USER, REWIND_USER,
};
pub use version::{TooOld, Version};
pub use window::Window;
