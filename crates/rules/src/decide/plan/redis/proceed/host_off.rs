//! Continues a transition that rests on an operator's word that a host is off.
//!
//! The word may be wrong. So the leader does all that it does for a silent primary: it detaches its fence quorum, and waits
//! for the leases. No gate that holds replies acknowledges a write of the old primary after that.

use crate::decide::detect::{self, host};
use crate::decide::lease;
use crate::decide::plan::Context;
use primacy_core::{Moment, Phase, Transition};

/// Why the transition is given up. After the promotion, a member that comes back is fenced instead.
pub(super) fn contradiction(c: &Context<'_>, t: &Transition) -> Option<String> {
    if !matches!(t.phase, Phase::Fence | Phase::Rescue | Phase::Promote) {
        return None;
    }
    // After the cluster was founded anew, the operator has only confirmed that the servers are stopped.
    let counts = |member: &&primacy_core::MemberName| {
        host::server_runs(c.group, member, c.view, c.now)
            || !(t.is_by_rule() || host::seems_stopped(c.group, member, c.view, c.now))
    };
    t.declared_off().filter(counts).find_map(|member| {
        Some(format!(
            "the host of {member} is not off: {}",
            host::sign_of_life(c.group, member, c.view, c.now)?
        ))
    })
}

/// From when the word stands in for the proof. None unless it is about the old primary.
pub(super) fn counts_from(c: &Context<'_>, t: &Transition) -> Option<Moment> {
    t.from.as_ref().filter(|from| t.declares_off(from))?;
    Some(lease::over_at(c.group, c.view).max(detect::expires_at(c.group, t, c.view)))
}
