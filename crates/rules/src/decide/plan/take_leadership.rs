//! A new leader commits that it leads before it plans anything. Everything that was planned before then
//! precedes that entry in the log.
//!
//! The entry contains the length of the leases that this leader grants. The next leader waits for them, and
//! its own configuration may differ.

use super::{Step, StepKind};
use primacy_core::view::View;
use primacy_core::{Command, Moment, State, WallTime};

/// Proposes the same entry again, which changes nothing. Once it is committed, every earlier proposal with an
/// unknown outcome is committed too, or never will be.
pub fn propose_barrier(state: &State, at: WallTime) -> Option<Command> {
    let leads = state.leadership?;
    let (node, term, lease_ttl_us) = (leads.node, leads.term, leads.lease_ttl_us);
    Some(Command::AssumeLeadership {
        node,
        term,
        lease_ttl_us,
        longer_are_over: false,
        knows_short_leases: true,
        at,
    })
}

pub(super) fn step(state: &State, view: &View, now: Moment, wall: WallTime) -> Option<Step> {
    let mine = state.leadership.filter(|l| l.node == view.me && l.term == view.term);
    let own = view.times.lease_ttl.as_micros() as u64;
    let longest = own.max(state.leadership.map_or(0, |l| l.lease_ttl_us));
    // Earlier leaders may have granted longer leases. A primary that such a lease kept open also needs the
    // passive bound to notice the end of it. After this commit the lease of this leader is the longest one.
    let noticed = view.times.lease_over(view.leading_since).after(view.times.passive_bound);
    let over = mine.is_some() && now >= noticed;
    let lease_ttl_us = if over { own } else { longest };
    if mine.is_some_and(|l| l.lease_ttl_us == lease_ttl_us) {
        return None;
    }
    let (node, term) = (view.me, view.term);
    let command = Command::AssumeLeadership {
        node,
        term,
        lease_ttl_us,
        longer_are_over: over,
        knows_short_leases: true,
        at: wall,
    };
    Some(Step { rule: "assume_leadership", kind: StepKind::Propose(command) })
}
