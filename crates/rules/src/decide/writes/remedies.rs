//! The ways out of a block.
//!
//! A failover is named only after its checks have passed with exactly the flags that are printed.

use super::absent;
use crate::decide::check::host_off::{self, WayOut};
use crate::decide::check::{self, Request};
use crate::decide::detect::{self, Health};
use crate::decide::shards;
use primacy_core::state::findings::Remedy;
use primacy_core::view::{ConnectFailure, Facts, Persistence, Reach};
use primacy_core::{BlockReason, Cause, Group, GroupName, Hindrance, MemberName, WriteObstacle};
use std::cmp::Reverse;

const ALLOW_LOSS: &str = " --allow-data-loss";

/// What an operator can do about a block now, the safest first.
pub fn block_remedies(facts: &Facts<'_>, group: &Group, reason: &BlockReason) -> Vec<Remedy> {
    let Facts { view, now, .. } = *facts;
    let name = &group.spec.name;
    let on_primary = || group.primary.as_ref().map_or_default(|p| on_host(group, &p.member));
    let (repair, commands) = match reason {
        BlockReason::PrimaryHindered { member, hindrance } => {
            return hindrance_remedies(facts, group, member, *hindrance);
        }
        BlockReason::FenceUnproven { member } => (unfenced(facts, group, member), host_is_off(facts, group)),
        BlockReason::LossOverBudget { .. } => return over_budget(facts, group),
        BlockReason::ClusterDown { member, is_reset: true, .. } => after_reset(facts, group, member),
        BlockReason::ManualFailover { member } | BlockReason::ClusterDown { member, .. } => {
            (format!("bring {member} back{}", on_host(group, member)), failovers(facts, group))
        }
        BlockReason::NoCandidate { .. } => {
            let repair = absent::all_members(group, view, now).map_or_else(
                || format!("bring the primary back{} with its data", on_primary()),
                |remedy| remedy.to_string(),
            );
            (repair, failovers(facts, group))
        }
        BlockReason::NoFirstPrimary { .. } => {
            let silent = group.spec.members.iter().filter(|m| view.answer(name, &m.name, now).is_none());
            let silent: Vec<String> = silent.map(|member| group.spec.locate(&member.name)).collect();
            let mut answering =
                group.spec.members.iter().filter(|m| view.answer(name, &m.name, now).is_some());
            if answering.clone().all(|member| member.priority == 0)
                && let Some(member) = answering.next()
            {
                let raise = Remedy::edit_groups(format!("give {} a priority above 0", member.name));
                return vec![Remedy::repair(format!("bring {} back", silent.join(", "))), raise];
            }
            let repair = match silent[..] {
                [] => "let all members replicate from the one that has the right data".to_owned(),
                _ => format!("bring {} back", silent.join(", ")),
            };
            (repair, failovers(facts, group))
        }
    };
    [Remedy::Repair(repair)].into_iter().chain(commands).collect()
}

/// The return of the old primary is named only where it ends the block.
fn over_budget(facts: &Facts<'_>, group: &Group) -> Vec<Remedy> {
    let (Facts { state, view, now, .. }, name) = (*facts, &group.spec.name);
    let Some(old) = group.primary.as_ref().map(|primary| &primary.member) else {
        return failovers(facts, group);
    };
    let accept = |purpose: &str, of: &Group| {
        // The estimate of a transition that waits for consent may be above that of the checks.
        loss_flag(facts, of, None)
            .map(|_| Remedy::run(purpose, format!("failover {}{ALLOW_LOSS}", of.spec.name)))
    };
    // The successor of a giver learns from the receiver which slots are open.
    let receiver = shards::awaited_receiver(group, view).filter(|_| shards::only_gives(group, view));
    let receiver = receiver.and_then(|it| state.groups.get(it)).filter(|it| it.outage_block().is_some());
    let first =
        receiver.and_then(|it| accept("fail over the receiver of its slots, which this shard waits for", it));
    let health = detect::verdict(group, old, view, now).health;
    let has_choice = health == Health::Restarted && detect::may_outdo_log(group, view, now);
    let purpose =
        if has_choice { "let a standby take over, which has run all along" } else { "accept the loss" };
    let commands = first.or_else(|| accept(purpose, group));
    let commands = commands.map_or_else(|| failovers(facts, group), |command| vec![command]);
    let stays_blocked = || {
        let needs_consent = match view.last_of_primary(group).map(|(_, last)| last.condition.persistence) {
            Some(Persistence::EveryWrite) => false,
            Some(Persistence::Log) => true,
            Some(Persistence::Unknown | Persistence::Nothing | Persistence::Snapshots) | None => {
                shards::is_loss_unknown(group, view)
            }
        };
        needs_consent && detect::may_outdo_log(group, view, now)
    };
    match health {
        Health::Restarted => {
            let keep = keep_only(facts, group, old).filter(|keep| !commands.contains(keep));
            commands.iter().cloned().chain(keep.filter(|_| keys(facts, name, old) > 0)).collect()
        }
        Health::Dead if !commands.is_empty() && stays_blocked() => commands,
        _ => {
            let unless = if stays_blocked() { ", if it is only cut off or frozen" } else { "" };
            let repair = Remedy::Repair(format!("bring the old primary back{}{unless}", on_host(group, old)));
            [repair].into_iter().chain(commands).collect()
        }
    }
}

/// What lets a failover go on: the leader gets to a member that only other nodes reach, or the missing members come back.
pub(super) fn stall_remedies(&Facts { view, now, .. }: &Facts<'_>, group: &Group) -> Vec<Remedy> {
    let name = &group.spec.name;
    let unreached = group.spec.members.iter().filter(|member| {
        view.misses(view.me, name, &member.name, now) && view.answer(name, &member.name, now).is_some()
    });
    let lines =
        unreached.map(|member| format!("let {} reach {}", absent::node(view.me, view), member.address));
    lines.map(Remedy::Repair).chain(absent::all_members(group, view, now)).collect()
}

/// What ends a hindrance of a member. If replicas are lacking, it names those that are missing.
pub(crate) fn hindrance_remedies(
    facts: &Facts<'_>,
    group: &Group,
    member: &MemberName,
    hindrance: Hindrance,
) -> Vec<Remedy> {
    let lacks_replicas = hindrance == Hindrance::RefusesWrites(WriteObstacle::TooFewReplicas);
    let missing = lacks_replicas.then(|| absent::all_members(group, facts.view, facts.now)).flatten();
    vec![missing.unwrap_or_else(|| hindrance.remedy(&group.spec.name, &group.spec.locate(member)))]
}

/// ` on 10.0.0.1`.
fn on_host(group: &Group, member: &MemberName) -> String {
    group.spec.member(member).map_or_default(|member| format!(" on {}", member.address.host))
}

/// The repair and the commands for an active Kafka cluster that has lost data.
///
/// A failover destroys nothing, because the mirror saves what only the old cluster has. So it comes first, unless the nodes
/// that report find the cluster whole.
fn after_reset(facts: &Facts<'_>, group: &Group, active: &MemberName) -> (String, Vec<Remedy>) {
    let name = &group.spec.name;
    let accept = |to: &MemberName, purpose: String| {
        let flag = loss_flag(facts, group, Some(to))?;
        Some(Remedy::run(purpose, format!("failover {name} --to {to}{flag}")))
    };
    let best = detect::kafka::best_standby(group, facts.view, facts.now).and_then(|(standby, estimate)| {
        accept(&standby.name, format!("go on with the copy on {} ({})", standby.name, estimate.lost))
    });
    let keep = accept(active, format!("go on with what {active} has now"));
    let is_up = detect::verdict(group, active, facts.view, facts.now).health == Health::Up;
    let (repair, commands) = match detect::kafka::doubting_node(group, facts.view).filter(|_| is_up) {
        Some(node) => (format!("let n{node} run and reach {active}, or remove that node"), [keep, best]),
        None => (format!("bring {active} back with all its data"), [best, keep]),
    };
    (repair, commands.into_iter().flatten().collect())
}

/// The failovers that would be accepted now: to the best candidate, or else to each member with what it holds.
pub(super) fn failovers(facts: &Facts<'_>, group: &Group) -> Vec<Remedy> {
    let name = &group.spec.name;
    if let Some(flag) = loss_flag(facts, group, None) {
        let purpose = if flag.is_empty() { "fail over" } else { "accept the loss" };
        return vec![Remedy::run(purpose, format!("failover {name}{flag}"))];
    }
    let mut members: Vec<&MemberName> = group.spec.members.iter().map(|member| &member.name).collect();
    members.sort_by_key(|member| (is_half_rewound(facts, name, member), Reverse(keys(facts, name, member))));
    let named: Vec<Remedy> = members.into_iter().filter_map(|to| keep_only(facts, group, to)).collect();
    if named.is_empty() { host_is_off(facts, group) } else { named }
}

/// The failover to one member with what it holds, if that would be accepted.
fn keep_only(facts: &Facts<'_>, group: &Group, to: &MemberName) -> Option<Remedy> {
    let (name, flag) = (&group.spec.name, loss_flag(facts, group, Some(to))?);
    let is_reloaded = group.primary.as_ref().is_some_and(|primary| primary.member == *to)
        && detect::may_outdo_log(group, facts.view, facts.now);
    let size = match group.spec.is_redis() {
        true if is_half_rewound(facts, name, to) => {
            format!(", although it {}", primacy_core::view::MemberStatus::HALF_REWOUND)
        }
        // Its number of keys would mislead: the file may lack deletions too.
        true if is_reloaded => ", whose disk may lack its last seconds".to_owned(),
        true => format!(" (keys: {})", keys(facts, name, to)),
        false => String::new(),
    };
    Some(Remedy::run(format!("keep only what {to} holds{size}"), format!("failover {name} --to {to}{flag}")))
}

fn is_half_rewound(facts: &Facts<'_>, group: &GroupName, member: &MemberName) -> bool {
    facts.view.freshest(group, member).is_some_and(|(_, status)| status.is_half_rewound())
}

fn keys(facts: &Facts<'_>, group: &GroupName, member: &MemberName) -> u64 {
    facts.view.freshest(group, member).map_or(0, |(_, status)| status.keys)
}

/// What a failover needs for its loss; none if it is refused either way.
fn loss_flag(facts: &Facts<'_>, group: &Group, to: Option<&MemberName>) -> Option<&'static str> {
    ["", ALLOW_LOSS].into_iter().find(|flag| {
        let request = Request {
            group: group.spec.name.clone(),
            to: to.cloned(),
            requested_by: String::new(),
            reason: None,
            allow_data_loss: !flag.is_empty(),
            allow_differences: false,
            cause: Cause::Operator,
        };
        // A member that most sites miss would count as a silent primary at once.
        let stays = |to| detect::verdict(group, to, facts.view, facts.now).health != Health::Silent;
        let found = check::failover(facts.state, facts.view, &request, facts.now, facts.wall);
        found.as_ref().is_ok_and(|found| found.start.as_ref().is_ok_and(|start| stays(&start.to)))
    })
}

fn host_is_off(&Facts { view, now, wall, .. }: &Facts<'_>, group: &Group) -> Vec<Remedy> {
    let Some(WayOut { to, allow_data_loss }) = host_off::way_out(group, view, now, wall) else {
        return Vec::new();
    };
    let to = to.map_or_default(|to| format!(" --to {to}"));
    let (loss, flag) = if allow_data_loss { (", and you accept the loss", ALLOW_LOSS) } else { ("", "") };
    let stopped =
        group.primary_member().filter(|primary| detect::host::seems_stopped(group, &primary.name, view, now));
    let purpose = match stopped {
        Some(primary) => format!("if no Redis runs at {} for certain{loss}", primary.address),
        None => format!("if the silent host is off for certain{loss}"),
    };
    vec![Remedy::run(purpose, format!("failover {}{to} --host-is-off{flag}", group.spec.name))]
}

/// A process is named only where something shows that it may still exist.
fn unfenced(&Facts { view, now, .. }: &Facts<'_>, group: &Group, member: &MemberName) -> String {
    let Some(spec) = group.spec.member(member) else { return format!("stop {member}") };
    let host = &spec.address.host;
    let beside = view.current(&group.spec.name, member, now).find(|(_, at, _)| **at == spec.site);
    match beside.map(|(_, _, seen)| &seen.reach) {
        _ if view.answer(&group.spec.name, member, now).is_some() => {
            format!("mend the network from the leader to {host}, or stop {member}")
        }
        Some(
            Reach::Down { exited_pid: Some(_), .. }
            | Reach::Down { connect: Some(ConnectFailure::Refused), .. },
        ) => Remedy::start_server(&group.spec, spec).to_string(),
        Some(Reach::Down {
            connect: Some(ConnectFailure::Unreachable | ConnectFailure::NameUnknown),
            ..
        })
        | None => {
            format!("bring {member} and its host {host} back")
        }
        Some(Reach::Down { .. } | Reach::Up(_)) => {
            format!("if its host {host} runs, kill -9 {member}, and the failover starts by itself")
        }
    }
}
