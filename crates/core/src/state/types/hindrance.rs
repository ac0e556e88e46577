//! What keeps a running server from serving: clients cannot write to it, or the nodes cannot query it.

use super::GroupName;
use crate::state::findings::Remedy;
use std::fmt;
use std::time::Duration;

/// Why a running server refuses the queries of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessFailure {
    /// The user or its password is wrong, or the server asks for one.
    Login,
    /// The user may not run a command that the node needs.
    Permission,
    /// The server has as many clients as `maxclients` allows.
    TooManyClients,
    /// The two do not agree on TLS, or one refuses the other's certificate.
    Tls,
    /// The server admits only clients on its own host: `protected-mode`.
    ProtectedMode,
}

impl AccessFailure {
    /// One word for programs.
    pub fn word(self) -> &'static str {
        match self {
            AccessFailure::Login => "login",
            AccessFailure::Permission => "permission",
            AccessFailure::TooManyClients => "too_many_clients",
            AccessFailure::Tls => "tls",
            AccessFailure::ProtectedMode => "protected_mode",
        }
    }
}

/// Why a running primary refuses writes of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteObstacle {
    /// The primary could not save its last snapshot, as on a full disk: `MISCONF`.
    SnapshotFailed,
    /// The primary could not write its append-only file, as on a full disk: `MISCONF`.
    LogFailed,
    /// `maxmemory` leaves no room, and the server may evict nothing: `OOM`.
    MemoryFull,
    /// Fewer replicas are attached than `min-replicas-to-write` requires: `NOREPLICAS`.
    TooFewReplicas,
}

impl WriteObstacle {
    /// One word for programs.
    pub fn word(self) -> &'static str {
        match self {
            WriteObstacle::SnapshotFailed => "snapshot_failed",
            WriteObstacle::LogFailed => "log_failed",
            WriteObstacle::MemoryFull => "memory_full",
            WriteObstacle::TooFewReplicas => "too_few_replicas",
        }
    }

    /// What the operator can do about it. `member` names the server, with its host if that is known.
    pub fn remedy(self, group: &GroupName, member: &str) -> String {
        match self {
            WriteObstacle::SnapshotFailed | WriteObstacle::LogFailed => {
                format!(
                    "free disk space on the host of {member}, or see its log for what else keeps it from writing"
                )
            }
            WriteObstacle::MemoryFull => {
                format!(
                    "raise maxmemory on {member} (CONFIG SET and redis.conf), or delete keys of the group"
                )
            }
            WriteObstacle::TooFewReplicas => {
                format!("bring back the standbys of {group}, or the node beside {member}")
            }
        }
    }
}

/// What keeps a primary from serving although its process runs. Time alone never replaces such a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hindrance {
    /// The primary works on one command and answers no client.
    Busy {
        /// For how many milliseconds it had done so when this was recorded.
        ms: u64,
    },
    /// The primary answers, and refuses writes of clients.
    RefusesWrites(WriteObstacle),
    /// The primary refuses the nodes, and may still serve its clients.
    RefusesNodes(AccessFailure),
}

impl Hindrance {
    /// What the operator can do about it. `member` names the server, with its host if that is known.
    pub fn remedy(self, group: &GroupName, member: &str) -> Remedy {
        Remedy::Repair(match self {
            Hindrance::Busy { .. } => format!(
                "wait until the command ends, or end it: SCRIPT KILL on {member}, or kill -9 its process, which starts a \
                 failover"
            ),
            Hindrance::RefusesWrites(obstacle) => obstacle.remedy(group, member),
            Hindrance::RefusesNodes(AccessFailure::Login) => format!(
                "put the present password into password_file and restart the node; only if {member} has the outdated one, \
                 change it there (ACL SETUSER); leave the server running, it is not replaced meanwhile"
            ),
            Hindrance::RefusesNodes(AccessFailure::Permission) => {
                return Remedy::renew_users("to give the user its rights", group);
            }
            Hindrance::RefusesNodes(AccessFailure::TooManyClients) => {
                format!("raise maxclients on {member} (CONFIG SET and redis.conf), or close clients there")
            }
            Hindrance::RefusesNodes(AccessFailure::Tls) => {
                format!("check the certificates of {member} and of [redis] in node.toml, and its maxclients")
            }
            Hindrance::RefusesNodes(AccessFailure::ProtectedMode) => {
                format!("give the user default on {member} a password, or set protected-mode no there")
            }
        })
    }
}

impl fmt::Display for Hindrance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Hindrance::Busy { ms } => {
                let seconds = Duration::from_millis(*ms).as_secs_f64();
                write!(f, "has worked on one command for {seconds:.1} s and answers no client")
            }
            Hindrance::RefusesWrites(obstacle) => write!(f, "refuses writes: {obstacle}"),
            Hindrance::RefusesNodes(access) => write!(f, "refuses the nodes of Primacy: {access}"),
        }
    }
}

impl fmt::Display for WriteObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            WriteObstacle::SnapshotFailed => "its last snapshot could not be saved (MISCONF)",
            WriteObstacle::LogFailed => "its append-only file cannot be written (MISCONF)",
            WriteObstacle::MemoryFull => "maxmemory leaves no room (OOM)",
            WriteObstacle::TooFewReplicas => "too few replicas are attached (NOREPLICAS)",
        })
    }
}

impl fmt::Display for AccessFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            AccessFailure::Login => "user or password is wrong",
            AccessFailure::Permission => "the user lacks a right",
            AccessFailure::TooManyClients => "it has as many clients as maxclients allows",
            AccessFailure::Tls => "the TLS handshake fails",
            AccessFailure::ProtectedMode => "protected-mode admits only clients on its own host",
        })
    }
}
