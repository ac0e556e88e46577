//! The rules that can refuse a request. Programs rely on their words.

macro_rules! rules {
    ($($variant:ident = $word:literal,)+) => {
        /// Names a check, and the refusal when it fails.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rule {
            $(#[doc = concat!("`", $word, "`")] $variant,)+
        }

        impl Rule {
            /// The word in protobuf and JSON.
            pub const fn word(self) -> &'static str {
                match self {
                    $(Rule::$variant => $word,)+
                }
            }
        }
    };
}

rules! {
    AcceptsWrites = "accepts_writes",
    ActiveHealthy = "active_healthy",
    AlreadyPrimary = "already_primary",
    ApprovalRequired = "approval_required",
    Candidate = "candidate",
    CandidateHealthy = "candidate_healthy",
    CandidateReachable = "candidate_reachable",
    Differences = "differences",
    FenceUnproven = "fence_unproven",
    FirstPrimary = "first_primary",
    Gates = "gates",
    Groups = "groups",
    HostIsOff = "host_is_off",
    KafkaStays = "kafka_stays",
    Lag = "lag",
    LeftBehind = "left_behind",
    LinkUp = "link_up",
    LossOverBudget = "loss_over_budget",
    Mirror = "mirror",
    NoBackup = "no_backup",
    NoPrimary = "no_primary",
    NodesReport = "nodes_report",
    Preferred = "preferred",
    PrimaryReachable = "primary_reachable",
    PrimaryServes = "primary_serves",
    Rejoin = "rejoin",
    RestoreRepeated = "restore_repeated",
    RestoreUnderWay = "restore_under_way",
    Rights = "rights",
    RunInProgress = "run_in_progress",
    SecondPerson = "second_person",
    Slots = "slots",
    StaleEpoch = "stale_epoch",
    Topics = "topics",
    Transactions = "transactions",
    TransitionInProgress = "transition_in_progress",
    UnknownGroup = "unknown_group",
    UnknownMember = "unknown_member",
    UnknownSite = "unknown_site",
    Warning = "warning",
}

impl std::fmt::Display for Rule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.word())
    }
}

/// A rule refuses the request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// The rule's name.
    pub code: Rule,
    /// Why, and what to do.
    pub message: String,
}
