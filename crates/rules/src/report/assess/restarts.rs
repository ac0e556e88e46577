//! Whether each Redis server would restart fenced, as far as any node can tell.
//!
//! A node can read the configuration of servers only on its own host. So a verdict from a node that has read
//! the file outranks the others. If there is none, the verdict from the member's own site gives the reason.

use super::Surroundings;
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::{BootFault, BootFence, Facts, View};
use primacy_core::{FencePolicy, Group, MemberSpec, Moment};

/// The verdict on a member; none if no node has an answer of it.
pub fn boot_fence<'a>(group: &Group, member: &MemberSpec, view: &'a View) -> Option<&'a BootFence> {
    verdict(view.of(&group.spec.name, &member.name).filter_map(|(_, site, seen)| {
        let (at, status) = seen.last_answer()?;
        Some((*site == member.site, at, &status.boot))
    }))
}

pub(super) fn findings(facts: &Facts<'_>, around: &Surroundings, group: &Group) -> Vec<Finding> {
    if !group.spec.is_redis() {
        return Vec::new();
    }
    let members = group.spec.members.iter();
    let members =
        members.filter_map(|member| Some(restart_finding(facts, around, group, member)?.about(&member.name)));
    members.chain(unseen_processes(around, group, facts.view)).collect()
}

fn restart_finding(
    &Facts { view, now, .. }: &Facts<'_>,
    around: &Surroundings,
    group: &Group,
    member: &MemberSpec,
) -> Option<Finding> {
    let name = &member.name;
    let (kind, detail) = match boot_fence(group, member, view)? {
        BootFence::Fenced => return None,
        BootFence::Open { why } => match BootFault::read(why) {
            Some(fault) => {
                return Some(Finding::new(FindingKind::WrongRestart, format!("{name} {}", fault.text)));
            }
            None => (FindingKind::WrongRestart, format!("{name} would not restart fenced: {why}")),
        },
        // The node that could read its files may be down, with it or alone.
        BootFence::Unproven { .. }
            if view.answer(&group.spec.name, name, now).is_none() || has_silent_node(around, member) =>
        {
            return None;
        }
        BootFence::Unproven { why } => {
            (FindingKind::Unproven, format!("It is unproven that {name} restarts fenced: {why}"))
        }
    };
    let beside = around.nodes.iter().find(|(_, node)| node.answers && node.site == member.site);
    let node = beside.map_or(view.me, |(id, _)| *id);
    // Without node.toml the lines would have no passwords.
    let lines = Remedy::run(
        format!("end its configuration with the lines that this prints on the host of n{node}"),
        format!("redis-conf --group {} --member {name} -c {}", group.spec.name, around.config_file(node)),
    );
    (group.spec.fence() != FencePolicy::None).then(|| Finding::new(kind, detail).remedy(lines))
}

fn has_silent_node(around: &Surroundings, member: &MemberSpec) -> bool {
    around.nodes.values().any(|node| node.site == member.site && !node.answers)
}

fn unseen_processes(around: &Surroundings, group: &Group, view: &View) -> Option<Finding> {
    let is_unseen = |member: &&MemberSpec| {
        let mut answers =
            view.of(&group.spec.name, &member.name).filter_map(|(_, _, seen)| seen.status()).peekable();
        answers.peek().is_some() && answers.all(|status| status.condition.process_unseen)
    };
    let unseen =
        group.spec.members.iter().filter(is_unseen).filter(|member| !has_silent_node(around, member));
    let (unseen, hosts): (Vec<&str>, Vec<&str>) =
        unseen.map(|m| (m.name.as_str(), m.address.host.as_str())).unzip();
    (!unseen.is_empty() && group.spec.fence() != FencePolicy::None).then(|| {
        let detail = format!(
            "A command that outlasts down_after causes a failover, and a client without a gate loses what it writes: \
             no node can see the process of {}",
            unseen.join(", ")
        );
        Finding::new(FindingKind::Unproven, detail).remedy(Remedy::repair(format!(
            "run a node on {}, in the server's PID namespace or, if the server uses the network of the host, \
             outside any container",
            hosts.join(" and ")
        )))
    })
}

/// The verdict that counts. Each entry says whether its node is at the member's site, when it was reported,
/// and what the node found.
fn verdict<'a>(told: impl Iterator<Item = (bool, Moment, &'a BootFence)>) -> Option<&'a BootFence> {
    let rank = |(near, at, boot): &(bool, Moment, &BootFence)| {
        (!matches!(boot, BootFence::Unproven { .. }), *near, *at)
    };
    told.max_by_key(rank).map(|(_, _, boot)| boot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verdict_from_the_file_outranks_others_and_then_the_nearest_node_counts() {
        let open = BootFence::Open { why: "its file".to_owned() };
        let unproven = |why: &str| BootFence::Unproven { why: why.to_owned() };
        let (far, near) = (unproven("it is on another host"), unproven("its file cannot be read"));
        let of = |told: &[(bool, u64, &BootFence)]| {
            verdict(told.iter().map(|(near, at, boot)| (*near, Moment(*at), *boot))).cloned()
        };
        assert_eq!(of(&[]), None);
        assert_eq!(of(&[(false, 9, &far), (true, 3, &near), (false, 8, &far)]), Some(near.clone()));
        assert_eq!(of(&[(true, 9, &near), (false, 3, &open)]), Some(open.clone()));
        assert_eq!(of(&[(true, 3, &open), (true, 9, &BootFence::Fenced)]), Some(BootFence::Fenced));
    }
}
