//! Converts the reasons why a running server does not serve. A reason that only a later version knows counts
//! as unset.

use crate::v1;
use primacy_core::{AccessFailure, Hindrance, WriteObstacle};
use v1::hindrance::Kind;

/// Converts a number; none when only a later version knows it.
pub(crate) fn access(value: i32) -> Option<AccessFailure> {
    match v1::AccessFailure::try_from(value).ok()? {
        v1::AccessFailure::Unspecified => None,
        v1::AccessFailure::Login => Some(AccessFailure::Login),
        v1::AccessFailure::Permission => Some(AccessFailure::Permission),
        v1::AccessFailure::TooManyClients => Some(AccessFailure::TooManyClients),
        v1::AccessFailure::Tls => Some(AccessFailure::Tls),
        v1::AccessFailure::ProtectedMode => Some(AccessFailure::ProtectedMode),
    }
}

impl From<AccessFailure> for v1::AccessFailure {
    fn from(access: AccessFailure) -> Self {
        match access {
            AccessFailure::Login => Self::Login,
            AccessFailure::Permission => Self::Permission,
            AccessFailure::TooManyClients => Self::TooManyClients,
            AccessFailure::Tls => Self::Tls,
            AccessFailure::ProtectedMode => Self::ProtectedMode,
        }
    }
}

/// Converts a number; none when only a later version knows it.
pub(crate) fn obstacle(value: i32) -> Option<WriteObstacle> {
    match v1::WriteObstacle::try_from(value).ok()? {
        v1::WriteObstacle::Unspecified => None,
        v1::WriteObstacle::SnapshotFailed => Some(WriteObstacle::SnapshotFailed),
        v1::WriteObstacle::LogFailed => Some(WriteObstacle::LogFailed),
        v1::WriteObstacle::MemoryFull => Some(WriteObstacle::MemoryFull),
        v1::WriteObstacle::TooFewReplicas => Some(WriteObstacle::TooFewReplicas),
    }
}

impl From<WriteObstacle> for v1::WriteObstacle {
    fn from(obstacle: WriteObstacle) -> Self {
        match obstacle {
            WriteObstacle::SnapshotFailed => Self::SnapshotFailed,
            WriteObstacle::LogFailed => Self::LogFailed,
            WriteObstacle::MemoryFull => Self::MemoryFull,
            WriteObstacle::TooFewReplicas => Self::TooFewReplicas,
        }
    }
}

impl From<Hindrance> for v1::Hindrance {
    fn from(hindrance: Hindrance) -> Self {
        let kind = match hindrance {
            Hindrance::Busy { ms } => Kind::BusyMs(ms),
            Hindrance::RefusesWrites(obstacle) => {
                Kind::RefusesWrites(v1::WriteObstacle::from(obstacle).into())
            }
            Hindrance::RefusesNodes(access) => Kind::RefusesNodes(v1::AccessFailure::from(access).into()),
        };
        Self { kind: Some(kind) }
    }
}

/// Converts a hindrance; none when only a later version knows it.
pub(super) fn hindrance(wire: v1::Hindrance) -> Option<Hindrance> {
    Some(match wire.kind? {
        Kind::BusyMs(ms) => Hindrance::Busy { ms },
        Kind::RefusesWrites(value) => Hindrance::RefusesWrites(obstacle(value)?),
        Kind::RefusesNodes(value) => Hindrance::RefusesNodes(access(value)?),
    })
}
