//! Turns what the nodes saw of a member into one verdict, with its evidence.
//!
//! A member can be down in two ways. Certain death needs no timeout: a node saw the process exit, or the
//! kernels of a quorum of sites saw the connection end by EOF and a new one refused, and the standbys lost
//! their links. Silence needs `down_after` and a quorum of sites. If findings disagree, only silence counts:
//! a recent answer to any node outweighs an older report of death. A reset does not prove death, because
//! firewalls reset connections too.

mod busy;
mod candidate;
mod death;
mod endpoint;
mod fence;
mod forecast;
mod gate_loss;
mod home;
pub mod host;
pub mod kafka;
mod loss;
mod loss_time;
mod observation;
mod readiness;
mod rescue;
pub(crate) mod seal;
mod silence;

pub(crate) use busy::busy_since;
pub use candidate::{Candidate, candidates, why_not};
pub(crate) use candidate::{likely_next, promoted_out_of};
pub use endpoint::{candidate as endpoint, gates_shut, nothing_leads};
pub use fence::{can_be_waited_out, expired, expires_at, to_take_away, unmanaged_replicas, window_max};
pub(crate) use fence::{could_detach_enough, has_detached_enough, shut_at, shuts_at, unmanaged_in};
pub(crate) use forecast::{Fault, death_shows_after, failover_after, would_keep_tail};
use gate_loss::gates_lose_nothing;
pub(crate) use gate_loss::{for_gates, has_degraded_writes};
pub(crate) use home::{HomeFault, home_fault};
pub use loss::residue;
pub(crate) use loss::{estimate, last_turn_time, may_outdo_log, was_lost_at_once};
pub use observation::observe;
pub use readiness::why_unready;
pub(crate) use rescue::can_serve_tail;
pub use rescue::{
    Tail, Until, copied_to, copy, copy_node_is_missing, expected_loss, present_block, tail,
    witness_is_silent, witness_saw_the_end, witness_stalls,
};
pub(crate) use silence::answered;

use crate::decide::shards;
use primacy_core::view::CURRENT_WITHIN;
use primacy_core::view::{MemberStatus, Reach, View};
use primacy_core::{Evidence, Finding, Group, MemberName, Moment, Primary};
use std::time::Duration;

/// An observation from another site may be made before a promotion and arrive after it. So a new primary
/// counts as demoted only if it still answers as a replica after this time.
const PROMOTION_SHOWS_WITHIN: Duration = Duration::from_millis(500);

/// The health of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// The member answers.
    Up,
    /// Some nodes get no answer, but not at a quorum of sites, or not for long enough.
    Suspected,
    /// A quorum of sites has had no answer for longer than `down_after`.
    Silent,
    /// The member works on one command and answers no client until that ends. A node on its host reports this.
    Busy,
    /// The member's process is certainly gone.
    Dead,
    /// Only of a primary: it answers, but as another process than the one that was promoted. A Kafka cluster
    /// answers without what it had.
    Restarted,
    /// Only of a primary: it answers as a replica.
    Demoted,
    /// No node has reported on it yet.
    Unseen,
}

impl Health {
    /// One word for tables and programs.
    pub fn word(self) -> &'static str {
        match self {
            Health::Up => "up",
            Health::Suspected => "suspected",
            Health::Silent => "silent",
            Health::Busy => "busy",
            Health::Dead => "dead",
            Health::Restarted => "restarted",
            Health::Demoted => "demoted",
            Health::Unseen => "unseen",
        }
    }
}

/// The health of a member, and the evidence for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The health, in one word.
    pub health: Health,
    /// The findings that speak against the member.
    pub evidence: Vec<Evidence>,
    /// When the trouble was first seen; none while the member is up.
    pub since: Option<Moment>,
}

/// The verdict on a member of a group at `now`.
pub fn verdict(group: &Group, member: &MemberName, view: &View, now: Moment) -> Verdict {
    let name = &group.spec.name;
    let primary = group.primary.as_ref().filter(|p| p.member == *member);
    if view.of(name, member).next().is_none() {
        return Verdict { health: Health::Unseen, evidence: vec![], since: None };
    }
    // Death is never certain for an endpoint: a refused connection may also mean a restart, and gates are its
    // only fence.
    let certain = (group.spec.is_redis()).then(|| death::certain(group, member, view, now));
    if let Some(dead) = certain.flatten() {
        return dead;
    }
    if let Some(reset) = primary.and_then(|primary| kafka::reset(group, primary, view, now)) {
        return reset;
    }
    let down_after = Duration::from_millis(group.spec.down_after_ms);
    let redis_primary = primary.filter(|_| group.spec.is_redis());
    // One recent answer of another process proves a restart, even if other sites have had no answer for long.
    let met = view.answer(name, member, now);
    if let Some(restarted) = redis_primary.zip(met).and_then(|(p, (at, status))| restarted(p, status, at)) {
        return restarted;
    }
    let silence = silence::of(name, member, primary.is_some(), view, now, down_after);
    let answer = met.or_else(|| view.freshest(name, member).filter(|(at, _)| now.since(*at) <= down_after));
    if let Some(since) = busy_since(name, member, view, now).filter(|_| answer.is_none()) {
        return Verdict { health: Health::Busy, evidence: silence.evidence, since: Some(since) };
    }
    if silence.quorum {
        let health = if silence.excused { Health::Suspected } else { Health::Silent };
        return Verdict { health, evidence: silence.evidence, since: silence.since };
    }
    let is_outdated = |at| redis_primary.is_some() && death::has_ended_since(group, member, view, at);
    match (answer.filter(|(at, _)| !is_outdated(*at)), redis_primary) {
        (Some((at, status)), Some(primary)) => {
            as_primary(primary, known_since(group, view), status, at, silence)
        }
        (Some(_), None) => Verdict { health: Health::Up, evidence: silence.evidence, since: None },
        (None, _) => Verdict { health: Health::Suspected, evidence: silence.evidence, since: silence.since },
    }
}

/// The verdict on a primary that answers. It may not be the process that was promoted.
fn as_primary(
    primary: &Primary,
    known_since: Moment,
    status: &MemberStatus,
    at: Moment,
    silence: silence::Silence,
) -> Verdict {
    if let Some(restarted) = restarted(primary, status, at) {
        return restarted;
    }
    if (!status.is_primary() || shards::has_left_lineage(primary, status))
        && at >= known_since.after(PROMOTION_SHOWS_WITHIN)
    {
        return verdict_on_primary(primary, Health::Demoted, Finding::NotPrimary, at);
    }
    Verdict { health: Health::Up, evidence: silence.evidence, since: None }
}

/// The verdict `Restarted` if another process answers than the one that was promoted.
fn restarted(primary: &Primary, status: &MemberStatus, at: Moment) -> Option<Verdict> {
    let finding = || Finding::Restarted { run_id: status.run_id.clone() };
    let other = status.run_id != primary.lineage.run_id;
    other.then(|| verdict_on_primary(primary, Health::Restarted, finding(), at))
}

fn verdict_on_primary(primary: &Primary, health: Health, finding: Finding, at: Moment) -> Verdict {
    let evidence = vec![Evidence { observer: None, member: primary.member.clone(), finding }];
    Verdict { health, evidence, since: Some(at) }
}

/// Since when this leader knows the present primary.
pub(crate) fn known_since(group: &Group, view: &View) -> Moment {
    view.primary_since.get(&group.spec.name).copied().unwrap_or(view.leading_since)
}

/// Whether an observation is recent enough to count.
fn current(at: Moment, now: Moment) -> bool {
    now.since(at) <= CURRENT_WITHIN
}

/// The findings in one observation of a member that is down.
fn findings(reach: &Reach, silent: Duration) -> Vec<Finding> {
    use primacy_core::view::{ConnectFailure, LinkEnd};
    let Reach::Down { ended, connect, exited_pid, .. } = reach else { return vec![] };
    let mut out = Vec::new();
    if let Some(pid) = exited_pid {
        out.push(Finding::ProcessExited { pid: *pid });
    }
    match ended {
        Some(LinkEnd::Eof) => out.push(Finding::EndedByEof),
        Some(LinkEnd::Reset) => out.push(Finding::EndedByReset),
        Some(LinkEnd::Unanswered) | None => out.push(Finding::Silent { ms: silent.as_millis() as u64 }),
    }
    match connect {
        Some(ConnectFailure::Refused) => out.push(Finding::ConnectRefused),
        Some(ConnectFailure::Unreachable | ConnectFailure::NameUnknown | ConnectFailure::Protocol) | None => {
        }
    }
    out
}
