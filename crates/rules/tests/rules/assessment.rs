//! The one assessment: writes, ready standbys, lost sites, and remedies that the checks accept.

use crate::rules::scene::{EPOCH, NOW, Scene, WALL, ago, gate_report, member, redis, replica_of};
use primacy_core::state::findings::{FindingKind, Remedy};
use primacy_core::view::Facts;
use primacy_core::{
    Block, BlockReason, Durability, GroupKind, GroupState, Loss, LossTime, MaxLoss, NodeId, OnNoSite, Phase,
    Profile, Proof, Rewind, RewindEnd, Timings, WallTime,
};
use primacy_rules::decide::{check, detect};
use primacy_rules::report::assess::{
    self, Assessment, GroupAssessment, NodeFacts, OrphanFile, OrphanFileState, SiteEffect, Source,
    Surroundings, WriteAccess,
};
use primacy_rules::report::record::{ClusterTimes, Trends};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

impl Scene {
    /// By n2, which leads unless the other nodes are silent.
    fn assessment(&self) -> Assessment {
        self.assessment_by(if self.view.heard.len() > 1 { Source::Leader } else { Source::OwnView })
    }

    fn assessment_by(&self, source: Source) -> Assessment {
        self.assessment_with(source, vec![])
    }

    fn assessment_with(&self, source: Source, orphan_files: Vec<OrphanFile>) -> Assessment {
        let nodes = self.view.nodes.iter().map(|(id, site)| {
            let facts = NodeFacts {
                site: site.clone(),
                address: String::new(),
                is_voter: true,
                answers: self.view.is_heard(*id, NOW),
                silence: None,
                log_fault: None,
                has_copy: false,
                config_file: Some("/srv/a node.toml".to_owned()),
                is_open: true,
                too_old: None,
                certificate_ends_at: None,
                tls_problem: None,
                file_problems: vec![],
                server_error: None,
                gates_without_group: vec![],
                gates_of_removed_groups: vec![],
                revoked_certificates: None,
            };
            (*id, facts)
        });
        let around = Surroundings {
            source,
            has_leader: source == Source::Leader,
            own_proof: primacy_core::view::AddressProof::Given,
            times: ClusterTimes {
                timings: Timings::of(Profile::Lan),
                site: "north".parse().unwrap(),
                delays: vec![],
            },
            nodes: nodes.collect(),
            orphan_files: OrphanFile::by_stem(orphan_files),
            failed_hooks: BTreeMap::new(),
            lost_gates: BTreeMap::new(),
            gate_obstacles: BTreeMap::new(),
            refused_commits: BTreeMap::new(),
        };
        let mut state = self.state();
        for (group, node) in self.view.gates.keys().cloned() {
            Arc::make_mut(&mut state.admin.journal.progress)
                .gate_nodes
                .entry(group)
                .or_default()
                .insert(node);
        }
        assess::assess(
            &Facts { state: &state, view: &self.view, now: NOW, wall: WALL },
            &around,
            &Trends::new(),
            None,
        )
    }

    pub(crate) fn assessed(&self) -> GroupAssessment {
        self.assessment().groups.remove(&self.name()).unwrap()
    }

    pub(crate) fn findings(&self, kind: FindingKind) -> Vec<String> {
        self.assessed()
            .findings
            .iter()
            .filter(|finding| finding.kind == kind)
            .map(ToString::to_string)
            .collect()
    }

    fn without_node(&mut self, node: u64) {
        self.view.heard.remove(&NodeId(node));
        self.view.seen.values_mut().for_each(|seen| drop(seen.remove(&NodeId(node))));
    }

    fn printed_commands(&self) -> Vec<String> {
        let command = |remedy| if let Remedy::Run { command, .. } = remedy { Some(command) } else { None };
        self.assessed().remedies.into_iter().filter_map(command).collect()
    }
}

fn with_gates() -> Scene {
    let mut scene = redis();
    for node in 1..=3 {
        scene.view.gates.insert((scene.name(), NodeId(node)), gate_report(EPOCH, true));
    }
    scene
}

#[test]
fn a_node_without_a_majority_says_serving_only_while_clients_can_write() {
    let alone = |silent: Option<&str>| {
        let mut scene = with_gates();
        if let Some(name) = silent {
            scene.silent(name, ago(9_000));
            scene
                .view
                .gates
                .values_mut()
                .for_each(|gate| (gate.open, gate.shut_since) = (false, Some(ago(6_000))));
        }
        scene.without_node(1);
        scene.without_node(3);
        scene
    };
    let found = [None, Some("west"), Some("east")]
        .map(|silent| alone(silent).assessed())
        .map(|a| (a.writes, a.state));
    let expected = [
        (WriteAccess::Pass, GroupState::Serving),
        (WriteAccess::DirectOnly, GroupState::Blocked),
        (WriteAccess::Fail, GroupState::Blocked),
    ];
    assert_eq!(found, expected);
    assert_eq!(alone(None).assessment().findings[0].kind, FindingKind::NoMajority);
    assert_eq!(
        alone(Some("east")).printed_commands()[1],
        "primacy cluster refound -c '/srv/a node.toml' --serve-alone --others-are-stopped"
    );
}

#[test]
fn the_loss_of_a_site_is_forecast_with_the_majority() {
    use SiteEffect::{FailsOver, Serves, Stops};
    let losses = |scene: &Scene| {
        scene.assessed().site_losses.iter().map(|loss| (loss.effect, loss.ends_majority)).collect::<Vec<_>>()
    };
    let mut scene = with_gates();
    assert_eq!(losses(&scene), [(FailsOver, false), (Serves, false), (Serves, false)]);
    let mut reports_only = with_gates();
    reports_only.view.without_log.insert(NodeId(3));
    assert_eq!(losses(&reports_only)[0], (Stops, true));
    let mut just_elected = with_gates();
    just_elected.view.heard.remove(&NodeId(3));
    just_elected.view.leading_since = ago(1_500);
    assert_eq!(losses(&just_elected)[0], (Stops, true), "node 3 has never reported");
    let mut apart = with_gates();
    apart.view.cut_lines.insert((NodeId(3), NodeId(2)));
    assert_eq!(losses(&apart), [(Stops, true), (Serves, false), (Serves, false)]);
    assert!(
        apart.findings(FindingKind::WouldBlock)[0].contains("Mend the network between n3 at west and n2")
    );
    scene.without_node(3);
    assert_eq!(losses(&scene), [(Stops, true), (Stops, true), (Serves, false)]);
    let forecasts = scene.assessed().outlook.unwrap().forecasts;
    assert_eq!(
        forecasts.iter().map(|forecast| forecast.ms.is_some()).collect::<Vec<_>>(),
        [true, true, false]
    );
    assert!(scene.findings(FindingKind::WouldBlock)[0].ends_with("no majority. Bring back n3 at west"));
}

#[test]
fn with_one_standby_left_no_failover_lets_writes_pass_that_need_two_sites() {
    let mut scene = redis();
    let GroupKind::Redis(spec) = &mut scene.group.spec.kind else { panic!("it is a Redis group") };
    (spec.durability, spec.on_no_site) = (Durability::Site, OnNoSite::Refuse);
    let recovers = |scene: &Scene| scene.assessed().outlook.unwrap().forecasts[0].ms.is_some();
    assert!(recovers(&scene));
    scene.dead("west", ago(9_000));
    assert!(!recovers(&scene));
}

#[test]
fn a_standby_behind_a_closed_port_is_no_first_choice_and_a_cut_line_needs_no_third_site() {
    let mut scene = redis();
    let GroupKind::Redis(spec) = &mut scene.group.spec.kind else { panic!("it is a Redis group") };
    (spec.durability, spec.on_no_site) = (Durability::Site, OnNoSite::Refuse);
    let next = |scene: &Scene| detect::candidates(&scene.group, &scene.view, NOW)[0].member.name.to_string();
    let killed = |scene: &Scene| scene.assessed().outlook.unwrap().forecasts.remove(0);
    assert_eq!(next(&scene), "north");
    scene.misses(3, "north", 9_000);
    assert_eq!(next(&scene), "west");
    assert!(killed(&scene).ms.is_some(), "the leader at north attaches the standby beside it");
    scene.misses(2, "west", 9_000);
    let forecast = killed(&scene);
    assert_eq!(forecast.ms, None);
    assert_eq!(forecast.remedies[0].to_string(), "let 10.0.0.2 and 10.0.0.3 reach each other");
}

#[test]
fn a_standby_that_the_leader_cannot_detach_lengthens_the_forecast_of_a_freeze() {
    let mut scene = redis();
    let frozen_ms = |scene: &Scene| scene.assessed().outlook.unwrap().forecasts[1].ms.unwrap();
    let with_both_ms = frozen_ms(&scene);
    scene.misses(2, "west", 9_000);
    assert!(frozen_ms(&scene) > with_both_ms + 2_000, "{with_both_ms} and {}", frozen_ms(&scene));
}

#[test]
fn a_node_without_gates_that_misses_only_the_leader_cannot_tell_whether_they_have_leases() {
    let mut scene = redis();
    scene.view.gates.insert((scene.name(), NodeId(1)), gate_report(EPOCH, true));
    scene.silent("west", ago(9_000));
    scene.without_node(3);
    let writes = |scene: &Scene| scene.assessment_by(Source::OwnView).groups[&scene.name()].writes;
    assert_eq!(writes(&scene), WriteAccess::Unknown);
    scene.without_node(1);
    assert_eq!(writes(&scene), WriteAccess::DirectOnly);
}

#[test]
fn only_standbys_that_follow_the_primary_are_ready() {
    let mut scene = redis();
    assert_eq!(scene.assessed().standbys_ready, 2);
    for (host, link_up) in [("10.0.0.1", false), ("10.0.0.9", true)] {
        scene.answers("west", NOW, |status| status.role = replica_of(host, 6379, link_up, 5_000));
        assert_eq!(scene.assessed().standbys_ready, 1);
        assert_eq!(scene.findings(FindingKind::StandbyUnready), ["west does not follow the primary"]);
    }
    scene.answers("west", NOW, |_| {});
    for (dropped_ms, ready) in [(1_000, 2), (3_000, 1)] {
        scene.view.unattached.insert((scene.name(), member("west")), ago(dropped_ms));
        assert_eq!(scene.assessed().standbys_ready, ready);
    }
    scene.silent("east", ago(9_000));
    assert_eq!(scene.assessed().standbys_ready, 0);
}

#[test]
fn a_failover_is_advised_with_the_flags_that_it_needs() {
    let mut scene = redis();
    scene.group.blocked =
        Some(Block { reason: BlockReason::ManualFailover { member: member("east") }, since: WALL });
    scene.silent("east", ago(1_500));
    for (budget, flag) in [(MaxLoss::Any, ""), (MaxLoss::Bytes(0), " --allow-data-loss")] {
        let GroupKind::Redis(spec) = &mut scene.group.spec.kind else { panic!("it is a Redis group") };
        spec.max_loss = budget;
        assert_eq!(scene.printed_commands(), [format!("primacy failover features{flag}")]);
    }
    scene.dead("east", ago(1_500));
    scene.dead("north", ago(1_500));
    scene.answers("west", NOW, |status| {
        (status.replid, status.role) = ("other".into(), replica_of("10.0.0.1", 6379, false, 0));
    });
    assert_eq!(scene.printed_commands(), ["primacy failover features --to west --allow-data-loss"]);
    scene.dead("west", ago(1_500));
    assert_eq!(scene.printed_commands(), [""; 0]);
}

#[test]
fn no_remedy_names_a_process_on_a_lost_host() {
    let mut scene = redis();
    scene.group.blocked =
        Some(Block { reason: BlockReason::FenceUnproven { member: member("east") }, since: WALL });
    scene.silent("east", ago(9_000));
    assert!(scene.findings(FindingKind::NoWrites)[0].contains("kill -9 east"));
    scene.without_node(1);
    assert!(!scene.findings(FindingKind::NoWrites)[0].contains("kill"));
}

#[test]
fn a_block_keeps_its_begin_when_the_reason_changes() {
    let mut scene = redis();
    for name in ["east", "north", "west"] {
        scene.silent(name, ago(9_000));
    }
    let reason = BlockReason::NoCandidate { detail: String::new() };
    scene.group.blocked = Some(Block { reason, since: WallTime(5) });
    scene.commit_at(20, &scene.proposed());
    let reason = BlockReason::FenceUnproven { member: member("east") };
    assert_eq!(scene.group.blocked, Some(Block { reason, since: WallTime(5) }));
}

#[test]
fn a_member_that_a_node_has_fed_gets_time_to_attach() {
    let mut scene = redis();
    scene.answers("west", NOW, |status| {
        (status.role, status.uptime_s) = (replica_of("10.0.0.1", 6379, false, 0), 60);
    });
    scene.view.unattached.insert((scene.name(), member("west")), ago(9_000));
    for (fed_ms, count) in [(4_000, 1), (1_000, 0)] {
        scene.view.done.insert(scene.key("west", primacy_core::ActionVerb::Rewind), ago(fed_ms));
        assert_eq!(scene.findings(FindingKind::CannotAttach).len(), count);
    }
}

#[test]
fn copies_that_break_off_again_and_again_are_no_copy_under_way() {
    let mut scene = redis();
    let copy = |scene: &mut Scene, ago_ms, syncing| {
        scene.answers("west", ago(ago_ms), |status| {
            (status.role, status.condition.syncing) = (replica_of("10.0.0.1", 6379, false, 0), syncing);
        });
    };
    for began_ms in [15_000, 10_000, 5_000] {
        copy(&mut scene, began_ms, true);
        assert_eq!(scene.findings(FindingKind::CannotAttach), [""; 0]);
        copy(&mut scene, began_ms - 1_000, false);
    }
    copy(&mut scene, 0, true);
    let found = scene.findings(FindingKind::CannotAttach).concat();
    assert!(found.contains("Its copy has failed for 15 s") && found.contains("10.0.0.3"), "{found}");
    assert_eq!(scene.findings(FindingKind::StandbyUnready), [""; 0]);
    scene.answers("west", NOW, |_| {});
    assert_eq!(scene.findings(FindingKind::CannotAttach), [""; 0]);
}

#[test]
fn a_server_at_maxclients_is_named_although_it_answers_the_nodes() {
    let mut scene = redis();
    scene.answers("east", NOW, |status| status.condition.refuses_connections = true);
    let found = scene.findings(FindingKind::RefusesConnections).concat();
    assert!(found.starts_with("New clients get an error: east") && found.contains("10.0.0.1"), "{found}");
}

#[test]
fn a_new_member_does_not_replace_the_last_standby_that_counts() {
    let mut scene = with_gates();
    let GroupKind::Redis(spec) = &mut scene.group.spec.kind else { panic!("it is a Redis group") };
    (spec.durability, spec.on_no_site) = (Durability::Site, OnNoSite::Refuse);
    let mut next = scene.group.spec.clone();
    next.members.retain(|it| it.name != member("north"));
    let mut down = next.members[1].clone();
    (down.name, down.address) = (member("south"), "10.0.0.4:6379".parse().unwrap());
    next.members.push(down.clone());
    scene.group.spec.members.push(down);
    let would_stop = |scene: &Scene| {
        let mut state = scene.state();
        Arc::make_mut(&mut state.admin.journal.progress).gate_nodes.insert(scene.name(), [NodeId(1)].into());
        let facts = Facts { state: &state, view: &scene.view, now: NOW, wall: WALL };
        check::would_stop(&facts, &scene.group, &next, None).is_some()
    };
    assert!(!would_stop(&scene));
    scene
        .view
        .cut_lines
        .extend([2, 3].into_iter().flat_map(|from| [1, 2, 3].map(|to| (NodeId(from), NodeId(to)))));
    scene.view.cut_lines.remove(&(NodeId(2), NodeId(1)));
    assert!(!would_stop(&scene), "n2 reaches the witness, and keeps the copy");
    scene.misses(2, "west", 5_000);
    assert!(would_stop(&scene), "n2 misses the last standby, and n3 misses every witness");
    scene.answers("west", NOW, |_| {});
    scene.view.cut_lines.clear();
    assert!(!would_stop(&scene));
    scene.primary().new_members.insert(member("west"), primacy_core::Revision(20));
    assert!(would_stop(&scene));
}

#[test]
fn the_only_node_that_reaches_the_standbys_cannot_leave() {
    let mut scene = with_gates();
    let GroupKind::Redis(spec) = &mut scene.group.spec.kind else { panic!("it is a Redis group") };
    (spec.durability, spec.on_no_site) = (Durability::Site, OnNoSite::Refuse);
    let would_stop = |scene: &Scene| {
        let mut state = scene.state();
        Arc::make_mut(&mut state.admin.journal.progress).gate_nodes.insert(scene.name(), [NodeId(1)].into());
        let facts = Facts { state: &state, view: &scene.view, now: NOW, wall: WALL };
        check::would_stop(&facts, &scene.group, &scene.group.spec, Some(NodeId(2))).is_some()
    };
    assert!(!would_stop(&scene));
    for (node, name) in [(1, "north"), (1, "west"), (3, "north"), (3, "west")] {
        scene.misses(node, name, 5_000);
    }
    assert!(would_stop(&scene));
}

#[test]
fn saved_writes_that_no_gate_has_acknowledged_are_to_be_discarded() {
    let sealed = Proof::Sealed { evidence: vec![], copy_node: NodeId(2), end_bytes: 0 };
    for (gates_lose_nothing, proof, advice, offers_replay) in [
        (true, sealed.clone(), "no direct client was known", false),
        (true, Proof::Waived, "so discard them if all clients use gates", true),
        (false, sealed, ".resp", true),
    ] {
        let mut scene = redis();
        scene.taken_over(Phase::Settle);
        let t = scene.group.transition.as_mut().unwrap();
        let time = LossTime { gates_lose_nothing, ..LossTime::new(Duration::ZERO, Duration::from_secs(1)) };
        (t.lost, t.lost_time, t.proof) = (Loss::Measured(200), Some(time), Some(proof));
        let path = format!("/data/{}.resp", OrphanFile::stem(&t.group, &member("east"), t.epoch));
        let file = OrphanFile { node: NodeId(1), path, bytes: 200, state: OrphanFileState::Ready };
        let findings = &scene.assessment_with(Source::Leader, vec![file]).groups[&scene.name()].findings;
        let saved = findings.iter().find(|finding| finding.kind == FindingKind::WritesSaved).unwrap();
        assert!(saved.detail.contains(advice), "{saved:?}");
        assert_eq!(saved.detail.contains("; no "), gates_lose_nothing, "{saved:?}");
        assert_eq!(saved.remedies.len(), 1 + usize::from(offers_replay), "{saved:?}");
    }
}

#[test]
fn no_writes_are_missed_where_a_rewind_has_found_no_changed_key() {
    for keys in [0, 1] {
        let mut scene = redis();
        scene.taken_over(Phase::Settle);
        let t = scene.group.transition.as_mut().unwrap();
        (t.lost, t.orphaned_bytes) = (Loss::Measured(42), Some(42));
        let end = Some(RewindEnd::Done { keys, bytes: 900 });
        t.rewinds.push(Rewind { member: member("east"), node: Some(NodeId(1)), end, started_at: WALL });
        assert_eq!(scene.findings(FindingKind::WritesNotSaved).len() as u64, keys);
    }
}
