//! Where the leader moves, and when it stays.

use crate::common;
use crate::rules::scene;
use primacy_core::view::vouch::FULL_PACE_GROUPS;
use primacy_core::view::{MemberRole, MemberStatus, Observation, Reach, View};
use primacy_core::{
    ActionKey, ActionVerb, Block, BlockReason, Cause, Epoch, FenceQuorum, Group, GroupKind, GroupName,
    Lineage, MemberName, MemberSpec, Moment, NodeId, Phase, Position, Primary, Probe, Revision, SiteName,
    State, WallTime,
};
use primacy_rules::decide::detect::observe;
use primacy_rules::decide::placement::{
    STAYS, awaits_first_reports, better_leader, in_its_place, missed_primary,
};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

type Result = std::result::Result<(), Box<dyn std::error::Error>>;

const NOW: Moment = Moment(100_000_000);

/// Node 1 leads at east, node 2 is at north and node 3 at west. All of them report.
fn view() -> std::result::Result<View, Box<dyn std::error::Error>> {
    let mut view = View { me: NodeId(1), ..View::default() };
    for (id, site) in [(1, "east"), (2, "north"), (3, "west")] {
        view.nodes.insert(NodeId(id), SiteName::new(site)?);
        view.heard.insert(NodeId(id), NOW);
    }
    Ok(view)
}

/// Adds a group with members at these sites and with these priorities. The first is the primary, and all
/// answer.
fn add(
    state: &mut State,
    view: &mut View,
    name: &str,
    members: &[(&str, u32)],
) -> std::result::Result<GroupName, Box<dyn std::error::Error>> {
    let mut specs = vec![];
    for (n, (site, priority)) in members.iter().enumerate() {
        specs.push(MemberSpec {
            name: MemberName::new(*site)?,
            site: SiteName::new(*site)?,
            address: format!("10.0.0.{n}:80").parse()?,
            priority: *priority,
            probe: Probe::Tcp,
        });
    }
    let nothing = Position { replid: String::new(), offset_bytes: 0 };
    let primary = Primary {
        member: specs[0].name.clone(),
        epoch: Epoch(1),
        lineage: Lineage { run_id: String::new(), start: nothing, previous: None },
        since: WallTime(0),
        fence: FenceQuorum::default(),
        witness: None,
        copy_node: None,
        sync_standby: None,
        degraded: false,
        short_leases: None,
        new_members: std::collections::BTreeMap::new(),
        was_async: false,
        alone_since: None,
    };
    let name = GroupName::new(name)?;
    let group = Group {
        spec: common::group(name.clone(), GroupKind::Endpoint, specs),
        primary: Some(primary),
        transition: None,
        paused: None,
        blocked: None,
        lost_sites: primacy_core::LostSites::default(),
        history: VecDeque::new(),
        revision: Revision(1),
    };
    for member in &group.spec.members {
        for node in 1..=3 {
            let reach = Reach::Up(Arc::new(MemberStatus::endpoint(100)));
            let seen = Observation::new(NOW, reach);
            observe(view, &group, &member.name, NodeId(node), seen);
        }
    }
    state.groups.insert(name.clone(), group);
    Ok(name)
}

#[test]
fn a_new_leader_waits_for_the_first_reports_but_not_for_a_dead_node() -> Result {
    let mut view = View { leading_since: NOW, ..view()? };
    assert!(!awaits_first_reports(&view, NOW));
    view.heard.remove(&NodeId(3));
    assert!(awaits_first_reports(&view, NOW));
    assert!(!awaits_first_reports(&view, NOW.after(Duration::from_secs(1))));
    Ok(())
}

#[test]
fn a_leader_at_the_primarys_site_moves_to_the_site_of_the_next_candidate() -> Result {
    let (mut state, mut view) = (State::default(), view()?);
    add(&mut state, &mut view, "a", &[("east", 100), ("north", 50), ("west", 90)])?;
    assert_eq!(better_leader(&state, &view, NOW), Some(NodeId(3)));
    view.heard.insert(NodeId(3), Moment(NOW.0 - 1_000_000));
    assert_eq!(better_leader(&state, &view, NOW), Some(NodeId(2)), "node 3 does not report");
    view.cut_lines.insert((NodeId(2), NodeId(3)));
    assert_eq!(better_leader(&state, &view, NOW), None, "node 2 would miss a node that runs");
    Ok(())
}

#[test]
fn a_leader_stays_while_it_has_a_member_rewound() -> Result {
    let (mut state, mut view) = (State::default(), view()?);
    let group = add(&mut state, &mut view, "a", &[("east", 100), ("north", 50), ("west", 90)])?;
    let member = MemberName::new("north")?;
    view.running.insert(ActionKey { group, epoch: Epoch(1), member, verb: ActionVerb::Rewind });
    assert_eq!(better_leader(&state, &view, NOW), None);
    Ok(())
}

#[test]
fn a_leader_that_misses_a_redis_primary_moves_to_a_node_that_reaches_it() -> Result {
    let (mut state, mut view) = (State::default(), view()?);
    let a = add(&mut state, &mut view, "a", &[("north", 100), ("east", 10)])?;
    let b = add(&mut state, &mut view, "b", &[("west", 100), ("east", 10)])?;
    let miss = |view: &mut View, node, group: &GroupName, site| -> Result {
        let seen = view.seen.get_mut(&(group.clone(), MemberName::new(site)?)).ok_or("never seen")?;
        let since = Moment(NOW.0 - 2_000_001);
        let detail = String::new();
        let reach = Reach::Down {
            since,
            ended: None,
            connect: None,
            exited_pid: None,
            access: None,
            busy_since: None,
            detail,
        };
        seen.insert(NodeId(node), Observation::new(NOW, reach));
        Ok(())
    };
    miss(&mut view, 1, &a, "north")?;
    assert_eq!(better_leader(&state, &view, NOW), None, "the leader need not reach an endpoint");
    for group in state.groups.values_mut() {
        group.spec.kind = common::redis();
    }
    assert_eq!(better_leader(&state, &view, NOW), Some(NodeId(2)));
    let missed = |node| missed_primary(&state, &view, NodeId(node), NOW).map(|primary| primary.name.as_str());
    assert_eq!([missed(1), missed(2)], [Some("north"), None]);
    let mut late = view.clone();
    let seen = late.seen.get_mut(&(a.clone(), MemberName::new("north")?)).ok_or("never seen")?;
    for answer in seen.values_mut().filter(|seen| seen.status().is_some()) {
        answer.at = Moment(NOW.0 - 1_900_000);
    }
    assert_eq!(better_leader(&state, &late, NOW), None, "the others have not reported its death yet");
    miss(&mut view, 2, &b, "west")?;
    assert_eq!(better_leader(&state, &view, NOW), Some(NodeId(3)), "node 2 would miss another one");
    miss(&mut view, 3, &a, "north")?;
    assert_eq!(better_leader(&state, &view, NOW), None, "no node reaches both");
    Ok(())
}

/// The leader cannot fence that member, and the next primary stays fenced until a leader has done so.
#[test]
fn a_leader_that_cannot_fence_a_member_moves_to_a_node_that_can() -> Result {
    let (mut state, mut view) = (State::default(), view()?);
    let name = add(&mut state, &mut view, "a", &[("east", 100), ("north", 10)])?;
    let group = state.groups.get_mut(&name).ok_or("it was just added")?;
    group.spec.kind = common::redis();
    let since = Moment(NOW.0 - 2_000_001);
    let down = Reach::Down {
        since,
        ended: None,
        connect: None,
        exited_pid: None,
        access: None,
        busy_since: None,
        detail: String::new(),
    };
    let mut sees = |node, reach| {
        let seen = Observation::new(NOW, reach);
        observe(&mut view, group, &group.spec.members[1].name, NodeId(node), seen);
    };
    sees(1, down.clone());
    sees(3, down);
    let role = MemberRole::Primary { replicas: vec![] };
    sees(2, Reach::Up(Arc::new(MemberStatus { role, ..MemberStatus::endpoint(100) })));
    assert_eq!(better_leader(&state, &view, NOW), Some(NodeId(2)));

    let b = add(&mut state, &mut view, "b", &[("west", 100), ("east", 10)])?;
    let group = state.groups.get_mut(&b).ok_or("it was just added")?;
    group.spec.kind = common::redis();
    let since = Moment(NOW.0 - 2_000_001);
    for node in [1, 2] {
        let down = Reach::Down {
            since,
            ended: None,
            connect: None,
            exited_pid: None,
            access: None,
            busy_since: None,
            detail: String::new(),
        };
        let seen = Observation::new(NOW, down);
        observe(&mut view, group, &group.spec.members[0].name, NodeId(node), seen);
    }
    assert_eq!(
        better_leader(&state, &view, NOW),
        Some(NodeId(3)),
        "no node reaches both, and west is a primary"
    );
    Ok(())
}

#[test]
fn a_leader_at_a_site_without_a_primary_moves_to_the_next_candidate_and_stays_there() -> Result {
    let (mut state, mut view) = (State::default(), view()?);
    add(&mut state, &mut view, "a", &[("north", 100), ("east", 10), ("west", 90)])?;
    assert_eq!(better_leader(&state, &view, NOW), Some(NodeId(3)));
    view.me = NodeId(3);
    assert_eq!(better_leader(&state, &view, NOW), None);
    Ok(())
}

#[test]
fn a_leader_stays_if_no_other_site_is_better() -> Result {
    let (mut state, mut view) = (State::default(), view()?);
    assert_eq!(better_leader(&state, &view, NOW), None, "there is no group");
    add(&mut state, &mut view, "a", &[("north", 100), ("east", 90), ("west", 10)])?;
    assert_eq!(better_leader(&state, &view, NOW), None, "its site has no primary, and the next candidate");
    add(&mut state, &mut view, "b", &[("east", 100), ("west", 90)])?;
    add(&mut state, &mut view, "c", &[("west", 100), ("north", 90)])?;
    assert_eq!(better_leader(&state, &view, NOW), None, "each site has a primary and a next candidate");
    add(&mut state, &mut view, "d", &[("east", 100), ("north", 90)])?;
    assert_eq!(better_leader(&state, &view, NOW), Some(NodeId(2)), "its own site has two");
    Ok(())
}

#[test]
fn a_leader_stays_if_the_other_sites_have_no_majority() -> Result {
    let (mut state, mut view) = (State::default(), view()?);
    add(&mut state, &mut view, "a", &[("east", 100), ("west", 90)])?;
    view.nodes.insert(NodeId(2), SiteName::new("east")?);
    assert_eq!(better_leader(&state, &view, NOW), None, "east has two of three nodes");
    Ok(())
}

#[test]
fn a_leader_moves_only_to_a_node_that_reaches_each_member() -> Result {
    let (mut state, mut view) = (State::default(), view()?);
    let name = add(&mut state, &mut view, "a", &[("east", 100), ("north", 50), ("west", 90)])?;
    let group = state.groups.get(&name).ok_or("it was just added")?.clone();
    let mut sees_north = |node: u64, up: bool| {
        let down = Reach::Down {
            since: NOW,
            ended: None,
            connect: None,
            exited_pid: None,
            access: None,
            busy_since: None,
            detail: String::new(),
        };
        let reach = if up { Reach::Up(Arc::new(MemberStatus::endpoint(100))) } else { down };
        let seen = Observation::new(NOW, reach);
        observe(&mut view, &group, &group.spec.members[1].name, NodeId(node), seen);
        better_leader(&state, &view, NOW)
    };
    assert_eq!(sees_north(3, false), Some(NodeId(2)), "west is cut off from north");
    assert_eq!(sees_north(1, false), Some(NodeId(3)), "no other node sees more");
    Ok(())
}

#[test]
fn a_leader_stays_for_a_while_after_many_failovers() -> Result {
    let (mut state, mut view) = (State::default(), view()?);
    let failover = scene::redis().in_phase(Phase::Settle, Cause::Death).clone();
    for n in 0..=FULL_PACE_GROUPS {
        let name = add(&mut state, &mut view, &format!("g{n}"), &[("east", 90), ("west", 100)])?;
        view.primary_since.insert(name.clone(), NOW);
        assert_eq!(better_leader(&state, &view, NOW), Some(NodeId(3)), "{n} failovers and a first primary");
        state.groups.get_mut(&name).ok_or("it was just added")?.history.push_back(failover.clone());
    }
    assert_eq!(better_leader(&state, &view, NOW), None);
    let evacuated = View { evacuated: ["east".to_owned()].into(), ..view.clone() };
    assert_eq!(better_leader(&state, &evacuated, NOW), Some(NodeId(3)), "its site may be switched off");
    view.primary_since.insert(GroupName::new("g0")?, NOW.before(STAYS));
    assert_eq!(better_leader(&state, &view, NOW), Some(NodeId(3)));
    Ok(())
}

#[test]
fn a_leader_stays_while_a_group_is_in_trouble() -> Result {
    let (mut state, mut view) = (State::default(), view()?);
    let name = add(&mut state, &mut view, "a", &[("east", 100), ("north", 90)])?;
    let early = View { leading_since: Moment(NOW.0 - 1), ..view.clone() };
    assert_eq!(better_leader(&state, &early, NOW), None, "it has only just begun");
    let later = early.leading_since.after(STAYS);
    assert_eq!(better_leader(&state, &early, later), Some(NodeId(2)), "only its own connections work");
    let alone = View { without_log: [NodeId(2), NodeId(3)].into(), ..early.clone() };
    assert_eq!(better_leader(&state, &alone, later), None, "no node has reported or acknowledged since");

    let late = NOW.after(Duration::from_secs(5));
    for id in 1..=3 {
        view.heard.insert(NodeId(id), late);
    }
    assert_eq!(better_leader(&state, &view, late), None, "the primary is silent");
    let group = state.groups.get_mut(&name).ok_or("it was just added")?;
    let no_candidate = BlockReason::NoCandidate { detail: "north loads its data".to_owned() };
    group.blocked = Some(Block { reason: no_candidate, since: WallTime(0) });
    assert_eq!(better_leader(&state, &view, late), None, "north may be ready soon");
    let group = state.groups.get_mut(&name).ok_or("it was just added")?;
    let by_hand = BlockReason::ManualFailover { member: MemberName::new("east")? };
    group.blocked = Some(Block { reason: by_hand, since: WallTime(0) });
    assert_eq!(better_leader(&state, &view, late), Some(NodeId(2)), "the group waits for an operator");
    Ok(())
}

#[test]
fn a_leader_that_misses_a_standby_moves_at_once_only_if_that_must_follow() {
    let mut scene = scene::redis();
    let next = |scene: &scene::Scene| in_its_place(&scene.state(), &scene.view, scene::NOW);
    scene.misses(scene.view.me.0, "west", 3_000);
    assert_eq!(next(&scene), None);
    assert!(better_leader(&scene.state(), &scene.view, scene::NOW).is_some(), "once all is calm");
    scene.answers("west", scene::NOW, |status| status.role = scene::replica_of("127.0.0.1", 1, false, 0));
    scene.misses(scene.view.me.0, "west", 3_000);
    assert!(next(&scene).is_some());
}
