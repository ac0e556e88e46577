//! `resumes` and `converges`: after the last fault every group has one primary, all other members follow
//! it, and all nodes agree. `serves_again` is the same after a staged incident, in which no operator helps.

use crate::coverage::Mark;
use crate::fault::OperatorRequest;
use crate::setup::member_number;
use crate::world::World;
use primacy_core::{BlockReason, Phase};
use primacy_rules::decide::plan::failover_delay;
use std::time::Duration;

/// After the last fault an operator helps at most this often.
const HELP_EVERY_US: u64 = 1_000_000;
/// The rules have this time before an operator helps.
const HELP_AFTER_US: u64 = 6_000_000;

/// Once all members have run for this time, the rules must have proven a fence without an operator.
const FENCED_WITHIN_US: u64 = 5_000_000;

/// The longest pause after repeated failovers, as the manual gives it.
const PAUSE_MAX_US: u64 = 30_000_000;
/// The time for the group to come to rest after such a pause, or after a run.
const REST_US: u64 = 15_000_000;

/// Keeps the simulation going while the leader announces a pause that began before the faults were over.
pub(crate) fn wait_for_pause(world: &mut World) {
    let delay = world.acting_leader().and_then(|n| {
        let node = &world.nodes[n];
        failover_delay(node.group()?, &node.leader_state.as_ref()?.view, world.clock(n))
    });
    if delay.is_some() && world.now < world.truth.calm_since + PAUSE_MAX_US {
        leave_time_to_rest(world);
    }
}

pub(super) fn leave_time_to_rest(world: &mut World) {
    world.setup.end_at = world.setup.end_at.max(world.now + REST_US);
}

/// The operator unblocks a group that waits for one.
pub(crate) fn help(world: &mut World) {
    let now = world.now;
    if now < world.truth.calm_since + HELP_AFTER_US || now < world.truth.helped_at + HELP_EVERY_US {
        return;
    }
    world.truth.helped_at = now;
    if !world.servers.iter().all(crate::redis::Server::runs) {
        world.truth.all_run_since = now;
    }
    // A supervisor such as systemd restarts servers that the rules have killed.
    for m in 0..world.servers.len() {
        world.start_server(m);
    }
    let Some(group) = world.truth.group() else { return };
    if group.paused.is_some() {
        world.request(OperatorRequest::Resume);
        return;
    }
    if !world.truth.taken_out.is_empty() && world.request(OperatorRequest::Configure) {
        return;
    }
    let Some(blocked) = world.truth.group().and_then(|g| g.blocked.as_ref()) else { return };
    // A member that answers can be fenced.
    let all_answer = now >= world.truth.all_run_since + FENCED_WITHIN_US;
    if all_answer && leads_for_long(world) && matches!(blocked.reason, BlockReason::FenceUnproven { .. }) {
        let why = format!("an operator is asked though every member answers: {}", blocked.reason);
        world.violate("resumes", why);
        return;
    }
    let to = match &blocked.reason {
        BlockReason::NoFirstPrimary { .. } | BlockReason::NoCandidate { .. } => best(world),
        BlockReason::FenceUnproven { .. }
        | BlockReason::LossOverBudget { .. }
        | BlockReason::PrimaryHindered { .. }
        | BlockReason::ClusterDown { .. }
        | BlockReason::ManualFailover { .. } => None,
    };
    let failover = |to| OperatorRequest::Failover { to, allow_data_loss: true };
    // If no member of the primary's lineage is left, the operator has to name a member.
    if world.request(failover(to)) || world.request(failover(best(world))) {
        world.mark(Mark::Helped);
    }
}

/// Whether the current leader has had the time to prove a fence.
fn leads_for_long(world: &World) -> bool {
    let Some(leader) = world.acting_leader() else { return false };
    let since = world.nodes[leader].leader_state.as_ref().map(|leader_state| leader_state.view.leading_since);
    since.is_some_and(|since| world.clock(leader).since(since) >= Duration::from_micros(FENCED_WITHIN_US))
}

/// The running member with the most data.
fn best(world: &World) -> Option<usize> {
    let up =
        (0..world.servers.len()).filter(|m| world.servers[*m].runs() && !world.truth.taken_out.contains(m));
    // The checks refuse a server without nodes.conf.
    let up = up.filter(|m| !world.is_shard() || world.servers[*m].cluster.claim.is_some());
    up.max_by_key(|m| (world.servers[*m].keys > 0, world.servers[*m].place.offset))
}

/// Runs at the end of a run.
pub(crate) fn at_the_end(world: &mut World) {
    if let Some(why) = unsettled(world) {
        world.violate(if world.setup.incident.is_some() { "serves_again" } else { "converges" }, why);
    } else {
        world.mark(Mark::Converged);
    }
}

fn unsettled(world: &World) -> Option<String> {
    let Some(group) = world.truth.group() else { return Some("the group was never configured".to_owned()) };
    if !world.truth.taken_out.is_empty() {
        return Some("a member could not be put back".to_owned());
    }
    let Some(primary) = &group.primary else {
        return Some(format!("there is no primary: {:?}", group.blocked));
    };
    if let Some(t) = group.transition.as_ref().filter(|t| t.phase != Phase::Settle) {
        return Some(format!("transition {} is still in {}", t.epoch, t.phase));
    }
    if let Some(blocked) = &group.blocked {
        return Some(format!("it is blocked: {}", blocked.reason));
    }
    let behind = (0..world.nodes.len()).find(|n| world.nodes[*n].applied < world.truth.log.len());
    if let Some(n) = behind.filter(|n| world.nodes[*n].state.revision != world.truth.state.revision) {
        return Some(format!(
            "n{} has applied {} of {}",
            n + 1,
            world.nodes[n].applied,
            world.truth.log.len()
        ));
    }
    let shut =
        (0..world.nodes.len()).find(|n| world.nodes[*n].gate.is_some() && world.nodes[*n].gate_is_shut());
    if let Some(n) = shut {
        return Some(format!("the gate of n{} has no upstream", n + 1));
    }
    if world.is_kafka() {
        return super::mirrored::unsettled(world);
    }
    if world.is_endpoint() {
        return None;
    }
    let m = member_number(&primary.member);
    let server = &world.servers[m];
    if !server.is_primary() || !server.accepts_writes() {
        return Some(format!(
            "m{m} is the primary and is not open ({} of {})",
            server.model.writes.good, server.model.writes.min_replicas
        ));
    }
    let stray = (0..world.servers.len()).find(|o| {
        let s = &world.servers[*o];
        // A member that a node killed just now has not restarted yet.
        *o != m && s.runs() && !(s.link_up() && s.model.source == Some(crate::redis::Source::Member(m)))
    });
    stray.map(|o| {
        format!(
            "m{o} does not follow m{m}: {:?} {:?}",
            world.servers[o].model.source, world.servers[o].model.stage
        )
    })
}
