//! Why a restore has not happened.

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a restore has not happened.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The backup cannot be read, or lacks the moment.
    #[error(transparent)]
    Backup(#[from] primacy_backup_store::Error),
    /// A check has failed.
    #[error("{message}")]
    Refused {
        /// Which one.
        check: Check,
        /// What was found, and what to do.
        message: String,
    },
    /// Another attempt may succeed.
    #[error("{0}")]
    Interrupted(String),
    /// Another attempt would fail too.
    #[error("{0}")]
    Failed(String),
    /// The objects are intact, but do not give the data of the group.
    #[error("{0}")]
    WrongData(String),
}

impl Error {
    pub(crate) fn emptied() -> Error {
        Error::Interrupted("a client has emptied a database during the copy".to_owned())
    }

    /// Whether another attempt may succeed.
    pub fn may_pass(&self) -> bool {
        use primacy_backup_store::Error::Store;
        matches!(
            self,
            Error::Interrupted(_) | Error::Refused { check: Check::Busy, .. } | Error::Backup(Store { .. })
        )
    }

    /// Whether the cause may be an object that is damaged or missing.
    pub fn may_show_damage(&self) -> bool {
        use primacy_backup_store::Error::{Empty, Object, Unreachable};
        matches!(
            self,
            Error::Backup(Object { .. } | Unreachable { .. } | Empty { .. })
                | Error::Refused { check: Check::Moment, .. }
        )
    }

    /// Whether the error shows a fault of the backup, and not one of this host or of the way to the store.
    pub fn is_of_the_backup(&self) -> bool {
        match self {
            Error::Backup(error) => error.object().is_some(),
            Error::WrongData(_) => true,
            Error::Refused { .. } | Error::Interrupted(_) | Error::Failed(_) => false,
        }
    }
}

/// What a restore checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// The backup has exactly one such moment.
    Moment,
    /// The server can load the data.
    Format,
    /// The server has the modules and the commands that the data needs.
    Modules,
    /// The server has enough databases.
    Databases,
    /// The server has enough memory.
    Memory,
    /// The server is no member or gate of a group, and takes part in no other replication.
    Member,
    /// No data is in the way.
    NotEmpty,
    /// No other restore uses the server.
    Busy,
    /// There is a scratch server.
    Scratch,
    /// No search index would miss the swap.
    Indexes,
    /// The backup has what an undo needs.
    Undo,
    /// The way fits cluster mode, and the shard has the slots of the keys.
    Slots,
}

impl Check {
    /// The name of the rule in messages.
    pub fn word(self) -> &'static str {
        match self {
            Check::Moment => "restore_moment",
            Check::Format => "restore_format",
            Check::Modules => "restore_modules",
            Check::Databases => "restore_databases",
            Check::Memory => "restore_memory",
            Check::Member => "restore_member",
            Check::NotEmpty => "restore_not_empty",
            Check::Busy => "restore_busy",
            Check::Scratch => "restore_scratch",
            Check::Indexes => "restore_indexes",
            Check::Undo => "restore_undo",
            Check::Slots => "restore_slots",
        }
    }

    pub(crate) fn refusal(self, message: impl Into<String>) -> Error {
        Error::Refused { check: self, message: message.into() }
    }
}
