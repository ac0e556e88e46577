//! The words of Primacy as types: names, times, groups, transitions, commands, events, actions.

mod access;
mod action;
mod address;
mod archive;
mod audit;
mod canary;
mod command;
mod event;
mod fence;
mod group;
mod hindrance;
mod journal;
mod kind;
mod lineage;
mod loss;
mod max_loss;
mod name;
mod policy;
mod proof;
mod rpo;
mod run;
mod settings;
mod sync_standby;
mod time;
mod timings;
mod transition;

pub use access::{AccessRole, Grant, GroupPattern, GroupPatternError, Identity, IdentityError, Scope, Token};
pub use action::{Action, ActionKey, ActionKind, Outcome, Promotion, PromotionResult};
pub use address::{Address, AddressError};
pub use archive::{ArchiveCommand, ArchiveHead, ArchiveSeries, ArchiveState, Seal};
pub use audit::{Act, ActOutcome, Approval, AuditEntry, AuditTrail, Retention};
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
    Alert, Draft, DrillTimes, EvacuatedGroup, Journal, JournalChange, JournalRecord, KeptItems, KeptProgress,
    Period, PeriodKind, Progress, Record,
};
pub use kind::{
    Durability, Entrance, FencePolicy, GapPolicy, GroupKind, KafkaSpec, LagBudget, LagBudgetError,
    MirrorEngine, MirrorSpec, OnNoSite, OrphanedPartition, RedisSpec, Rejoin,
};
pub use lineage::{Lineage, Position};
pub use loss::{Loss, LossBudget, LossBudgetError};
pub use max_loss::{Estimate, LossTime, MaxLoss, MaxLossError};
pub use name::{Epoch, GroupName, MemberName, NameError, NodeId, Revision, SiteName, Term};
pub use policy::Policy;
pub use proof::{Evidence, Finding, Proof};
pub use rpo::{Rpo, RpoError};
pub use run::{OnFailure, Run, RunCheck, RunKind, RunRequest, RunStep, StepState};
pub use settings::{DrillPlan, Settings};
pub use sync_standby::{ProducerAnswers, SyncStage, SyncStandby};
pub use time::{Moment, WallTime};
pub use timings::{Profile, Timings};
pub use transition::{Cause, Phase, PhaseRecord, Transition, TransitionOutcome};
