//! One difference of a standby from its primary, its harm and its words. None holds a secret.

use super::{Setting, UserDifference};
use crate::MemberName;
use std::fmt::Display;

/// A line names at most so many differences.
const NAMED_MAX: usize = 5;

/// What a difference would do after a promotion, in rising order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    /// The standby admits more than the primary. No application fails by that.
    Admits,
    /// Applications would probably go on, with weaker guarantees.
    Weakens,
    /// Applications could get errors or other answers.
    Felt,
    /// An application or a replica could not log in, or not do its work.
    LocksOut,
}

/// How a standby differs from its primary, or one shard from another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Difference {
    /// The standby lacks this user.
    MissingUser(String),
    /// Only the standby has this user.
    ExtraUser(String),
    /// A user exists on the standby and on the primary, but differs.
    User {
        /// The user.
        name: String,
        /// What differs.
        how: UserDifference,
    },
    /// This member could not replicate from the standby.
    RefusesReplica(MemberName),
    /// The standby lacks this module.
    MissingModule(String),
    /// The standby has an earlier version of this module.
    OlderModule(String),
    /// The shard lacks this library of functions.
    MissingLibrary(String),
    /// The shard has other code in this library of functions.
    OtherLibrary(String),
    /// A setting is lower, or has another effect.
    Setting {
        /// Which one.
        setting: Setting,
        /// The value on the primary.
        wanted: String,
        /// The value on the standby.
        found: String,
    },
    /// The standby's host has little memory for the data.
    HostMemory {
        /// The memory of the primary's host.
        wanted_bytes: u64,
        /// The memory of its host.
        found_bytes: u64,
    },
    /// The standby's clock shows another time than the primary's.
    Clock {
        /// Negative if it is behind.
        ahead_s: i64,
    },
}

impl Difference {
    /// What the difference would do after a promotion.
    pub fn harm(&self) -> Harm {
        match self {
            Self::MissingUser(_) | Self::RefusesReplica(_) => Harm::LocksOut,
            Self::MissingModule(_)
            | Self::MissingLibrary(_)
            | Self::OtherLibrary(_)
            | Self::HostMemory { .. }
            | Self::Clock { .. } => Harm::Felt,
            Self::OlderModule(_) => Harm::Weakens,
            Self::ExtraUser(_) => Harm::Admits,
            Self::User { how, .. } => match how {
                UserDifference::Off | UserDifference::LacksPassword | UserDifference::LacksRights => {
                    Harm::LocksOut
                }
                UserDifference::LacksDangerousRights => Harm::Weakens,
                UserDifference::On | UserDifference::HasOtherPassword | UserDifference::HasMoreRights => {
                    Harm::Admits
                }
            },
            Self::Setting { setting, .. } => match setting {
                Setting::Databases
                | Setting::MaxMemory
                | Setting::EvictionPolicy
                | Setting::MaxClients
                | Setting::KeyspaceEvents => Harm::Felt,
                Setting::AppendOnly | Setting::AppendFsync | Setting::Save => Harm::Weakens,
            },
        }
    }

    /// Completes a sentence whose subject is the standby.
    fn words(&self) -> String {
        match self {
            Self::MissingUser(name) => format!("lacks the user {}", name.escape_debug()),
            Self::ExtraUser(name) => format!("has the user {}", name.escape_debug()),
            Self::User { name, how } => {
                let verb = match how {
                    UserDifference::Off => "has switched off",
                    UserDifference::LacksPassword => "refuses a password of",
                    UserDifference::LacksRights => "denies keys, channels or commands to",
                    UserDifference::LacksDangerousRights => "denies commands of @dangerous to",
                    UserDifference::On => "has switched on",
                    UserDifference::HasOtherPassword => "accepts another password of",
                    UserDifference::HasMoreRights => "grants further rights to",
                };
                format!("{verb} the user {}", name.escape_debug())
            }
            Self::RefusesReplica(member) => format!("refuses the user with which {member} replicates"),
            Self::MissingModule(name) => format!("lacks the module {}", name.escape_debug()),
            Self::OlderModule(name) => {
                format!("has an earlier version of the module {}", name.escape_debug())
            }
            Self::MissingLibrary(name) => format!("lacks the function library {}", name.escape_debug()),
            Self::OtherLibrary(name) => {
                format!("has other code in the function library {}", name.escape_debug())
            }
            Self::Setting { setting, wanted, found } => {
                let found = if found.is_empty() { "\"\"" } else { found };
                format!("has {} {found} instead of {wanted}", setting.name())
            }
            Self::HostMemory { wanted_bytes, found_bytes } => {
                format!(
                    "has a host with {} MiB of memory instead of {}",
                    found_bytes >> 20,
                    wanted_bytes >> 20
                )
            }
            Self::Clock { ahead_s } => {
                let (side, expiry) = if *ahead_s > 0 { ("ahead", "early") } else { ("behind", "late") };
                format!(
                    "has a clock that is {} s {side} (keys would expire {expiry})",
                    ahead_s.unsigned_abs()
                )
            }
        }
    }
}

/// One line about these differences of `member` from `other`.
pub fn describe<'a, Name: Display + PartialEq>(
    differences: impl IntoIterator<Item = &'a Difference>,
    member: &Name,
    other: &Name,
) -> String {
    let mut rest = differences.into_iter();
    let mut parts: Vec<String> = rest.by_ref().take(NAMED_MAX).map(Difference::words).collect();
    if let more @ 1.. = rest.count() {
        parts.push(format!("and {more} more"));
    }
    let other: &dyn Display = if other == member { &"before its restart" } else { other };
    format!("unlike {other}, {member} {}", parts.join(", "))
}
