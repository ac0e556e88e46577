//! What happens to a primary that works on one command for a long time.
//!
//! The leader waits for the command to end. If that takes too long, a node on the primary's host ends the
//! process, if the group allows that. Time alone never replaces such a primary.

use crate::decide::plan::redis::proceed::{give_up, hopeless_after, kill};
use crate::decide::plan::{Context, Step};
use crate::decide::shards;
use primacy_core::view::BusyReport;
use primacy_core::{
    ActionVerb, BlockReason, FailoverMode, Hindrance, MemberName, MemberSpec, Moment, NodeId, Primary,
    Transition, TransitionOutcome,
};
use std::time::Duration;

/// How long a new leader waits for the first report of a node at the site of a silent primary.
const FIRST_REPORT_WITHIN: Duration = Duration::from_millis(250);
/// How long further attempts may follow after the first one has failed.
const END_WITHIN: Duration = Duration::from_secs(3);
const TRIES_MAX: u32 = 5;

/// What to do about a busy primary.
pub(super) enum BusyResponse {
    /// Wait, because the primary's command may end soon.
    Wait,
    /// Tell an operator.
    Tell(BlockReason),
    /// Start a transition that ends its process. That proves that it accepts no writes.
    End,
}

/// The course while no transition is running. The primary has been busy since `since`.
pub(super) fn course(c: &Context<'_>, primary: &Primary, since: Moment) -> BusyResponse {
    if !is_over(c, since) {
        return BusyResponse::Wait;
    }
    // An attempt to end the process during this command has failed.
    let began_at = c.wall.before(c.now.since(since));
    let tried = c.group.history.back().is_some_and(|last| {
        last.outcome == Some(TransitionOutcome::RolledBack) && last.started_at >= began_at
    });
    if c.group.spec.may_kill() && c.group.spec.failover == FailoverMode::Automatic && !tried {
        return BusyResponse::End;
    }
    let hindrance = Hindrance::Busy { ms: c.now.since(since).as_millis() as u64 };
    BusyResponse::Tell(BlockReason::PrimaryHindered { member: primary.member.clone(), hindrance })
}

/// The steps while a transition waits for the proof of the fence, and `from` has been busy since `since`. No
/// standby is detached: the primary serves again when its command ends.
pub(in crate::decide::plan) fn steps(
    c: &Context<'_>,
    t: &Transition,
    from: &MemberSpec,
    since: Moment,
) -> Vec<Step> {
    const RULE: &str = "busy";
    if t.cause.automatic() && !is_over(c, since) {
        wait(c, &from.name, since);
        return vec![];
    }
    if !c.group.spec.may_kill() {
        return give_up(c, t, RULE, format!("{} works on one command", from.name));
    }
    match hopeless_after(c, t, &from.name, ActionVerb::Kill, END_WITHIN, 1..TRIES_MAX) {
        Some(why) => give_up(c, t, RULE, why),
        None => kill(c, t, from).into_iter().collect(),
    }
}

/// Says that the end of its command is waited for.
pub(super) fn wait(c: &Context<'_>, member: &MemberName, since: Moment) {
    let over = since.after(busy_max(c));
    let what = match shards::awaited_receiver(c.group, c.view) {
        Some(receiver) => format!("waits in MIGRATE for {receiver}"),
        None => "runs one command and answers no other".to_owned(),
    };
    c.wait(format!("{member} {what}"), since, Some(over));
}

fn is_over(c: &Context<'_>, since: Moment) -> bool {
    c.now.since(since) >= busy_max(c)
}

/// Whether this leader is new and still lacks a report of a node at the site of a silent primary. Such a node
/// would know that the primary is busy.
pub(super) fn may_be_unreported(c: &Context<'_>, primary: &Primary) -> bool {
    let since = c.view.awake_since.max(c.view.leading_since);
    let site = c.group.spec.member(&primary.member).map(|m| &m.site);
    let mut beside = c.view.nodes.iter().filter(|(_, at)| Some(*at) == site).map(|(node, _)| node);
    let unheard = |node: &NodeId| c.view.heard.get(node).is_none_or(|at| *at < since);
    c.now.since(since) < FIRST_REPORT_WITHIN && beside.any(unheard)
}

fn busy_max(c: &Context<'_>) -> Duration {
    let max = Duration::from_millis(c.group.spec.redis().map_or(0, |redis| redis.busy_max_ms));
    if shards::awaited_receiver(c.group, c.view).is_some() { max + BusyReport::MIGRATE_MAX } else { max }
}
