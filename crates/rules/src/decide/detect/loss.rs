//! Estimates how much data a failover to a candidate would lose.
//!
//! The primary's last reported offset grows, until the primary ended, by twice the most that it grew in as long a
//! time during the last ten seconds. If it grew faster at the end, that rate counts: a load may just have begun. One
//! turn of the primary's event loop is added. Redis writes replies before the replication stream, so a killed server
//! may have acknowledged that much without sending it to any replica.
//!
//! The rate is unknown if no node watched the primary for long enough:
//! - All that the primary has written since its promotion then counts as what it writes in one second.
//! - Its rate is at least that of the previous primary, because the clients are the same.
//! - If that rate is unknown too, the loss is unknown after a silence of one second or more.
//!
//! After such a silence the loss is also unknown for a group's first primary that had accepted writes for
//! less than a second. Clients may find a new primary only after some seconds. So for its first ten seconds
//! its rate is at least that of the previous primary, and at least its own average since it began to accept
//! writes.
//!
//! The loss of a shard that receives slots is unknown: keys of any age may be only there.

use super::{busy, loss_time};
use crate::decide::shards;
use primacy_core::view::{MemberStatus, StreamRate, View};
use primacy_core::{Estimate, Group, Loss, LossTime, Moment};
use std::time::Duration;

/// Bytes of the stream that one client can write within one turn of the event loop.
const TURN_BYTES_PER_CLIENT: u64 = 256;
const TURN: Duration = primacy_core::Transition::TURN;
/// An append-only file that is synced every second lacks the writes of this time at most.
const LOG_LACKS_MAX: Duration = Duration::from_secs(2);
/// After a silence this long, what a primary wrote in its first moments no longer predicts its writes.
const UNKNOWN_AFTER: Duration = Duration::from_secs(1);
/// After this time the measured rate of a group's first primary is that of its clients.
const BEGINS_FOR: Duration = Duration::from_secs(1);

/// What the primary may have acknowledged in its last turn of the event loop and sent to no replica.
pub fn residue(group: &Group, view: &View) -> Estimate {
    let Some((_, last)) = view.last_of_primary(group).filter(|_| !shards::is_loss_unknown(group, view))
    else {
        return Estimate::UNKNOWN;
    };
    Estimate { lost: Loss::AboutBytes(last_turn(group, view, last)), time: Some(last_turn_time()) }
}

/// Whether a standby that has run all along may have acknowledged writes that a restarted primary lacks. An append-only
/// file can lose its last seconds, and keeps no offset that would show it.
pub(crate) fn may_outdo_log(group: &Group, view: &View, now: Moment) -> bool {
    let Some(primary) = &group.primary else { return false };
    let is_long_behind = |standby: &super::Candidate<'_>| {
        let heard_at = view.last_of_primary(group).map_or_default(|(at, _)| at);
        let lag = loss_time::of(group, view, standby.reach_bytes, heard_at, TURN)
            .map(|time| Duration::from_millis(time.lag_ms));
        let unlinked = view
            .unlinked_since(&group.spec.name, &standby.member.name, now)
            .map(|since| heard_at.since(since));
        primary.degraded && lag.max(unlinked) >= Some(LOG_LACKS_MAX)
    };
    let is_relied_on = |standby: &super::Candidate<'_>| {
        shards::is_loss_unknown(group, view) || (group.spec.holds_every_write() && !is_long_behind(standby))
    };
    let has_run = |standby: &super::Candidate<'_>| {
        let answer = view.answer(&group.spec.name, &standby.member.name, now);
        standby.in_lineage
            && primary.fence.replicas.contains(&standby.member.name)
            && answer.is_some_and(|(_, status)| !status.condition.from_disk)
    };
    super::candidates(group, view, now).iter().any(|standby| has_run(standby) && is_relied_on(standby))
}

/// When the residue was written.
pub(crate) fn last_turn_time() -> LossTime {
    LossTime::new(Duration::ZERO, TURN)
}

/// The loss if a candidate takes over whose data reaches `reach_bytes`. The primary accepts writes until
/// `end`.
pub(crate) fn estimate(group: &Group, view: &View, reach_bytes: u64, end: Moment) -> Estimate {
    if shards::is_loss_unknown(group, view) {
        return Estimate::UNKNOWN;
    }
    let time = loss_time::of(group, view, reach_bytes, end, TURN);
    Estimate { lost: amount(group, view, reach_bytes, end), time }
}

fn amount(group: &Group, view: &View, reach_bytes: u64, end: Moment) -> Loss {
    let Some((at, last)) = view.last_of_primary(group) else { return Loss::Unknown };
    let since = end.since(at).saturating_sub(busy::served_no_client_for(group, view, at));
    if since >= UNKNOWN_AFTER && was_lost_at_once(group, view) {
        return Loss::Unknown;
    }
    let grown = match (rate(group, view), rate_before(group, view)) {
        (Some(rate), _) => per(rate, since).min(by_growth(group, view, since).unwrap_or(u64::MAX)),
        (None, None) if since >= UNKNOWN_AFTER => return Loss::Unknown,
        (None, before) => {
            let written = written(group, last).saturating_mul(since.as_secs() + 1);
            written.max(per(before.unwrap_or(0), since))
        }
    };
    // The last answer may be older than the promotion: the member may still have been reading the tail.
    let start_bytes = group.primary.as_ref().map_or(0, |p| p.lineage.start.offset_bytes);
    let written = last.offset_bytes.max(start_bytes).saturating_add(grown).max(copied(group, view));
    let behind = written.saturating_sub(reach_bytes);
    Loss::AboutBytes(behind.saturating_add(turn(group, view, last)))
}

/// What the primary writes in `time`, by how its stream grew. The highest rate alone would let one burst go on for
/// all that time.
fn by_growth(group: &Group, view: &View, time: Duration) -> Option<u64> {
    let most = view.growth_of_primary(group)?.most_in(time, StreamRate::PEAK_OF)?;
    Some(most.max(per(rate_of_young(group, view), time)).saturating_mul(2))
}

/// The highest offset up to which the witness or another node has a copy of the primary's stream.
fn copied(group: &Group, view: &View) -> u64 {
    let replid = group.primary.as_ref().map(|p| &p.lineage.start.replid);
    let by_witness = view.witness(group).filter(|(_, report)| report.replid.as_ref() == replid);
    let by_witness = by_witness.map(|(_, report)| report.end_bytes);
    by_witness.into_iter().chain(view.copies(group).map(|(_, copy)| copy.end)).max().unwrap_or(0)
}

fn turn(group: &Group, view: &View, last: &MemberStatus) -> u64 {
    let unwatched = || written(group, last).max(per(rate_before(group, view).unwrap_or(0), TURN));
    let of_rate = rate(group, view).map_or_else(unwatched, |rate| per(rate, TURN));
    of_rate.max(turn_bytes_of_clients(last))
}

fn turn_bytes_of_clients(last: &MemberStatus) -> u64 {
    last.clients.saturating_mul(TURN_BYTES_PER_CLIENT)
}

/// The last turn of a primary that ended right after its last answer. The highest rate of ten seconds may
/// come from one large value, so a turn writes no more than the primary wrote in the whole second before it.
fn last_turn(group: &Group, view: &View, last: &MemberStatus) -> u64 {
    let turn = turn(group, view, last);
    let before =
        view.growth_of_primary(group).and_then(|growth| growth.before_the_end(Duration::from_secs(1)));
    let Some(before) = before.filter(|_| rate(group, view).is_some()) else { return turn };
    let written_to = last.offset_bytes.max(copied(group, view));
    // A client may have connected since the last answer.
    let at_least = turn_bytes_of_clients(last).max(TURN_BYTES_PER_CLIENT);
    turn.min(written_to.saturating_sub(before).max(at_least))
}

/// The rate to extrapolate with, in bytes a second. None if no node watched the primary for long enough.
fn rate(group: &Group, view: &View) -> Option<u64> {
    if !group.spec.is_redis() {
        // Only a Redis primary has a stream that grows.
        return Some(0);
    }
    let watched = view.rate_of_primary(group)?;
    Some(watched.max(rate_of_young(group, view)).saturating_mul(2))
}

/// The lowest rate to assume for a primary that began to accept writes less than ten seconds ago, in bytes a
/// second: the nodes may have watched it before its clients came. 0 for an older primary.
fn rate_of_young(group: &Group, view: &View) -> u64 {
    let Some((at, last)) = view.last_of_primary(group) else { return 0 };
    let Some(time) = view.served_for(group, at).filter(|time| *time <= StreamRate::PEAK_OF) else { return 0 };
    // A group's first primary may have been promoted before the group was configured. Its lineage began at
    // that time.
    let previous = group.primary.as_ref().and_then(|p| p.lineage.previous.as_ref());
    let adopted = previous.is_some() && group.promotion().is_some_and(|t| t.from.is_none());
    let since_open = if adopted || time < BEGINS_FOR { 0 } else { over(written(group, last), time) };
    since_open.max(view.rate_of_earlier_primaries(group).unwrap_or(0))
}

/// Twice the highest rate of the previous primary, in bytes a second. None if that is unknown too.
fn rate_before(group: &Group, view: &View) -> Option<u64> {
    view.rate_of_any_primary(group).map(|rate| rate.saturating_mul(2))
}

/// Whether the group's first primary gave its last answer within a second after it began to accept writes.
/// Its measured rate is too low then: it includes time in which no client wrote.
pub(crate) fn was_lost_at_once(group: &Group, view: &View) -> bool {
    let first = group.promotion().is_some_and(|t| t.from.is_none());
    let served = || view.last_of_primary(group).and_then(|(at, _)| view.served_for(group, at));
    group.spec.is_redis() && first && served().is_some_and(|time| time < BEGINS_FOR)
}

/// All bytes that the primary has written since its promotion. Where its rate is unknown they count as
/// written in one second, or in one turn. That is little for a new primary, and more than any loss budget for
/// an old one.
fn written(group: &Group, last: &MemberStatus) -> u64 {
    group.primary.as_ref().map_or(0, |p| last.offset_bytes.saturating_sub(p.lineage.start.offset_bytes))
}

fn per(rate_bytes: u64, time: Duration) -> u64 {
    let bytes = u128::from(rate_bytes) * time.as_micros() / 1_000_000;
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

fn over(bytes: u64, time: Duration) -> u64 {
    let rate_bytes = u128::from(bytes) * 1_000_000 / time.as_micros().max(1);
    u64::try_from(rate_bytes).unwrap_or(u64::MAX)
}
