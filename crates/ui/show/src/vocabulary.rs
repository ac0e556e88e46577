//! The states and kinds in the reports: enums for the code, words for people and for JSON.
//!
//! A newer node may send a word that this version does not know. It becomes `Other`, which is shown as it came and
//! equals no known state.

macro_rules! vocabulary {
    ($($name:ident { $($variant:ident = $word:literal,)+ })+) => {$(
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum $name {
            $($variant,)+
            Other(String),
        }

        impl $name {
            pub fn word(&self) -> &str {
                match self {
                    $(Self::$variant => $word,)+
                    Self::Other(word) => word,
                }
            }
        }

        impl From<&str> for $name {
            fn from(word: &str) -> Self {
                match word {
                    $($word => Self::$variant,)+
                    other => Self::Other(other.to_owned()),
                }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.word())
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.word())
            }
        }
    )+};
}

vocabulary! {
    GroupKind {
        Redis = "redis",
        Endpoint = "endpoint",
        Kafka = "kafka",
    }
    GroupState {
        Unassigned = "unassigned",
        Serving = "serving",
        Switching = "switching",
        Blocked = "blocked",
        Paused = "paused",
    }
    Consistency {
        Linearizable = "linearizable",
        Lease = "lease",
        Local = "local",
    }
    Role {
        Primary = "primary",
        Standby = "standby",
    }
    Health {
        Up = "up",
        Suspected = "suspected",
        Silent = "silent",
        Busy = "busy",
        Dead = "dead",
        Restarted = "restarted",
        Demoted = "demoted",
        Unseen = "unseen",
    }
    TransitionCause {
        Initial = "initial",
        Death = "death",
        Silence = "silence",
        Demotion = "demotion",
        Refusal = "refusal",
        Operator = "operator",
        Failback = "failback",
    }
    TransitionState {
        Waiting = "waiting",
        Settled = "settled",
        RolledBack = "rolled_back",
    }
    RestoreOutcome {
        Running = "running",
        Restored = "restored",
        Failed = "failed",
    }
    RunKind {
        Drill = "drill",
        Evacuation = "evacuation",
        Return = "return",
    }
    RunOutcome {
        Planned = "planned",
        UnderWay = "under_way",
        Passed = "passed",
        Failed = "failed",
        NothingToMove = "nothing_to_move",
    }
    StepState {
        Waiting = "waiting",
        Moving = "moving",
        Done = "done",
        Failed = "failed",
        Skipped = "skipped",
    }
    SpanKind {
        Managed = "managed",
        Outage = "outage",
        AboveRpo = "above_rpo",
        DrillOverdue = "drill_overdue",
        Degraded = "degraded",
        Backup = "backup",
        Canary = "canary",
        Unwatched = "unwatched",
    }
    TestOutcome {
        Passed = "passed",
        Failed = "failed",
        Unproven = "unproven",
    }
    HookState {
        Running = "running",
        Retrying = "retrying",
        Failed = "failed",
        Succeeded = "succeeded",
    }
    AuditOutcome {
        Done = "done",
        Begun = "begun",
        Waiting = "waiting",
        Refused = "refused",
    }
    ChangeKind {
        Created = "created",
        Changed = "changed",
        Removed = "removed",
        Unchanged = "unchanged",
    }
    AffectedClients {
        All = "all",
        Gates = "gates",
    }
    Writes {
        Pass = "pass",
        DirectOnly = "direct_only",
        Fail = "fail",
        Unknown = "unknown",
    }
    SiteEffect {
        Serves = "serves",
        FailsOver = "fails_over",
        Stops = "stops",
    }
    Fault {
        ProcessKilled = "process killed",
        ProcessFrozen = "process frozen",
        SiteLost = "site lost",
        StandbySiteLost = "standby's site lost",
    }
}
