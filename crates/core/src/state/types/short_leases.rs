//! What the log says about the short leases of a Redis group: see `primacy_rules::decide::short_leases`.

use super::{Group, Revision};

/// Replies of gates rely on a lease only for `primacy_rules::decide::short_leases::TTL`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShortLeases {
    /// The revision of the announcement. A node gets a lease only if it names it.
    pub since: Revision,
    /// Whether longer leases may still hold.
    pub stage: LeaseStage,
}

/// How far the change to short leases has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseStage {
    /// No leader grants a long lease any more.
    Announced,
    /// All long leases are over, and the remote copy has what was acknowledged under them.
    InForce,
}

impl Group {
    /// None while replies rely on a lease for all of `lease_ttl`.
    pub fn short_leases(&self) -> Option<ShortLeases> {
        self.primary.as_ref()?.short_leases
    }

    /// Whether a silent primary may be replaced before it refuses writes.
    pub fn is_fenced_by_gates(&self) -> bool {
        self.short_leases().is_some_and(|leases| leases.stage == LeaseStage::InForce)
    }
}
