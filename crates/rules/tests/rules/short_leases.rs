//! Gates fence a silent primary: the stages of short leases, and each condition of the proof.

use crate::common::RedisKeys;
use crate::rules::scene::{
    EPOCH, NEXT, NOW, Scene, WALL, WEST, ago, gate_report, member, reads_to, redis, without, witness,
};
use primacy_core::LeaseStage::{self, Announced, InForce};
use primacy_core::state::findings::FindingKind;
use primacy_core::view::{
    AppliedRevision, Bypass, BypassKind, Failure, GateReport, Observation, Reach, RemoteCopyReport,
};
use primacy_core::{
    ActionVerb, Cause, Command, Durability, Entrance, Epoch, GroupSpec, NodeId, Phase, Proof, Revision,
    ShortLeases, Term,
};
use primacy_rules::decide::detect::observe;
use primacy_rules::decide::lease;
use primacy_rules::decide::plan::StepKind;

const SINCE: Revision = Revision(7);

type Change = fn(&mut Scene);

/// A healthy group with the key. n3 has the remote copy.
fn behind_gates(stage: Option<LeaseStage>) -> Scene {
    let mut scene = redis();
    let keys = scene.group.spec.keys();
    (keys.entrance, keys.durability) = (Entrance::Gate, Durability::Site);
    scene.primary().copy_node = Some(NodeId(3));
    scene.primary().short_leases = stage.map(|stage| ShortLeases { since: SINCE, stage });
    scene.copies(3, 2_000, 5_000);
    for node in 1..=3 {
        let applied = Some(AppliedRevision { revision: SINCE, since: ago(9_000) });
        scene
            .view
            .gates
            .insert((scene.name(), NodeId(node)), GateReport { applied, ..gate_report(EPOCH, true) });
    }
    gates(&mut scene, 1).entrance.checked = Some(EPOCH);
    scene
}

/// The site of the primary was lost 1.1 s ago, and all that the proof needs has happened.
fn with_lost_site() -> Scene {
    let mut scene = behind_gates(Some(InForce));
    scene.silent("east", ago(1_100));
    scene.view.heard.insert(NodeId(1), ago(1_100));
    scene.view.grant(&scene.group, NodeId(1), ago(1_100));
    scene.in_phase(Phase::Fence, Cause::Silence);
    for name in ["north", "west"] {
        scene.view.done.insert(scene.key(name, ActionVerb::Detach), NOW);
    }
    let report = copy(&mut scene);
    (report.sealed, report.sealed_for, report.covers) = (true, NEXT, false);
    scene
}

fn gates(scene: &mut Scene, node: u64) -> &mut GateReport {
    let key = (scene.name(), NodeId(node));
    scene.view.gates.get_mut(&key).unwrap()
}

fn copy(scene: &mut Scene) -> &mut RemoteCopyReport {
    scene.view.remote_copies.values_mut().next().unwrap()
}

fn finds(scene: &mut Scene, kind: BypassKind) {
    gates(scene, 1).entrance.bypasses.push(Bypass { kind, address: "10.0.0.9:4711".to_owned() });
}

fn hides_process(scene: &mut Scene) {
    scene.answers("east", NOW, |status| status.condition.process_unseen = true);
    scene.silent("east", ago(1_100));
}

fn stage_after(scene: &Scene, command: &Command) -> Option<LeaseStage> {
    let mut state = scene.state();
    state.apply(20, command).unwrap();
    state.groups[&scene.name()].short_leases().map(|leases| leases.stage)
}

fn next_stage(stage: Option<LeaseStage>, change: Change) -> Option<LeaseStage> {
    let mut scene = behind_gates(stage);
    change(&mut scene);
    if scene.plan().rule == "short_leases" { stage_after(&scene, &scene.proposed()) } else { stage }
}

fn is_proven(change: Change) -> bool {
    let mut scene = with_lost_site();
    change(&mut scene);
    let steps = scene.plan().steps;
    steps.iter().any(|step| {
        matches!(step.kind, StepKind::Propose(Command::ConfirmFence { proof: Proof::Sealed { .. }, .. }))
    })
}

fn sealed() -> Proof {
    Proof::Sealed { evidence: vec![], copy_node: NodeId(3), end_bytes: 5_000 }
}

#[test]
fn short_leases_come_into_force_when_nothing_rests_on_a_long_one() {
    assert_eq!(next_stage(None, |_| {}), Some(Announced));
    assert_eq!(next_stage(None, |s| s.group.spec.keys().entrance = Entrance::Direct), None);
    assert_eq!(next_stage(None, |s| _ = s.view.heard.insert(NodeId(1), ago(900))), None);
    assert_eq!(next_stage(Some(Announced), |s| s.view.grant(&s.group, NodeId(1), NOW)), Some(InForce));
    let too_early: [Change; 4] = [
        |s| s.view.grant(&behind_gates(None).group, NodeId(1), ago(3_000)),
        |s| s.view.leading_since = ago(3_000),
        |s| gates(s, 3).applied = Some(AppliedRevision { revision: Revision(6), since: NOW }),
        |s| copy(s).end_bytes = 4_000,
    ];
    assert_eq!(too_early.map(|change| next_stage(Some(Announced), change)), [Some(Announced); 4]);
    let group = behind_gates(Some(Announced)).group;
    assert_eq!([0, 6, 7].map(|named| lease::knows_terms(&group, Revision(named))), [false, false, true]);
}

#[test]
fn a_missing_condition_withdraws_them_and_a_lost_site_does_not() {
    let missing: [Change; 5] = [
        |s| finds(s, BypassKind::Writer),
        |s| finds(s, BypassKind::Sentinel),
        |s| finds(s, BypassKind::Relay),
        |s| gates(s, 1).entrance.checked = None,
        |s| s.answers("east", NOW, without(WEST)),
    ];
    for stage in [None, Some(Announced), Some(InForce)] {
        assert_eq!(missing.map(|change| next_stage(stage, change)), [None; 5], "{stage:?}");
    }
    let silent: [Change; 3] = [
        |s| s.silent("west", ago(1_100)),
        |s| _ = s.view.heard.insert(NodeId(1), ago(1_100)),
        |s| {
            s.view.leading_since = ago(100);
            s.view.gates.clear();
        },
    ];
    assert_eq!(silent.map(|change| next_stage(Some(InForce), change)), [Some(InForce); 3]);
}

#[test]
fn a_commit_that_changes_their_conditions_withdraws_them() {
    let scene = behind_gates(Some(InForce));
    let appoint = |node, degraded| Command::AppointCopyNode {
        group: scene.name(),
        epoch: EPOCH,
        node: Some(NodeId(node)),
        degraded,
        at: WALL,
    };
    let lead = |knows_short_leases| Command::AssumeLeadership {
        node: NodeId(3),
        term: Term(2),
        lease_ttl_us: 1,
        longer_are_over: false,
        knows_short_leases,
        at: WALL,
    };
    let configure = |change: fn(&mut GroupSpec)| {
        let mut spec = scene.group.spec.clone();
        change(&mut spec);
        Command::ConfigureGroups { groups: vec![spec], prune: false, by: "ops".to_owned(), at: WALL }
    };
    for command in [
        appoint(3, true),
        appoint(2, false),
        lead(false),
        configure(|spec| spec.keys().entrance = Entrance::Direct),
        configure(|spec| spec.keys().durability = Durability::Local),
        configure(|spec| spec.members.truncate(2)),
    ] {
        assert_eq!(stage_after(&scene, &command), None, "{command:?}");
    }
    for command in [appoint(3, false), lead(true), configure(|spec| spec.down_after_ms += 1)] {
        assert_eq!(stage_after(&scene, &command), Some(InForce), "{command:?}");
    }
    let late = Command::SetShortLeases {
        group: scene.name(),
        revision: Revision(6),
        stage: Some(InForce),
        at: WALL,
    };
    assert_eq!(stage_after(&behind_gates(Some(Announced)), &late), Some(Announced));
}

#[test]
fn the_proof_needs_the_seal_the_end_of_the_leases_and_a_detached_candidate() {
    assert!(is_proven(|_| {}));
    let missing: [Change; 8] = [
        |s| s.primary().short_leases = Some(ShortLeases { since: SINCE, stage: Announced }),
        |s| copy(s).sealed = false,
        |s| copy(s).sealed_for = Epoch(8),
        |s| {
            let report = copy(s);
            (report.start_bytes, report.end_bytes) = (6_000, 7_000);
        },
        |s| s.view.grant(&s.group, NodeId(3), ago(900)),
        |s| s.view.leading_since = ago(900),
        |s| s.view.done.retain(|key, _| key.member.as_str() != "north"),
        |s| finds(s, BypassKind::Writer),
    ];
    assert_eq!(missing.map(is_proven), [false; 8]);
    assert!(is_proven(|s| {
        s.view.grant(&s.group, NodeId(3), NOW);
        *gates(s, 3) = gate_report(NEXT, false);
    }));
}

#[test]
fn an_unseen_process_is_waited_out_unless_its_node_fell_silent_with_it() {
    assert!(is_proven(hides_process));
    assert!(!is_proven(|s| {
        hides_process(s);
        s.view.heard.insert(NodeId(1), NOW);
    }));
    assert!(!is_proven(|s| {
        hides_process(s);
        s.view.heard.insert(NodeId(1), ago(30_000));
    }));
}

#[test]
fn an_old_primary_that_accepts_writes_stops_only_a_failover_that_would_lose_some() {
    let mut scene = behind_gates(Some(InForce));
    scene.in_phase(Phase::Promote, Cause::Silence).proof = Some(sealed());
    assert_eq!(scene.steps(), ["promote north"]);

    let t = scene.in_phase(Phase::Rescue, Cause::Silence);
    (t.proof, t.rescue) = (Some(sealed()), Some(NodeId(3)));
    let failure = Failure { count: 1, at: NOW, message: "no tail".to_owned(), permanent: true };
    scene.view.failures.insert(scene.key("north", ActionVerb::Rescue), failure);
    assert_eq!(scene.steps(), ["roll back: east answers again"]);

    let open = scene.status("east");
    scene.taken_over(Phase::Redirect);
    scene.group.transition.as_mut().unwrap().proof = Some(sealed());
    scene.answers("east", NOW, |status| *status = open);
    assert_eq!(scene.steps(), ["follow east", "open north to 2"]);
}

#[test]
fn a_copy_node_is_replaced_sooner_if_no_standby_can_stand_in_for_it() {
    let mut scene = behind_gates(Some(InForce));
    scene.view.heard.insert(NodeId(3), ago(1_100));
    assert_eq!(scene.steps(), [""; 0]);
    scene.silent("west", ago(1_100));
    assert_eq!(scene.steps(), ["n2 is the copy node"]);
}

#[test]
fn the_assessment_names_a_direct_client_and_the_time_that_applies() {
    let times = |scene: &Scene| -> Vec<u64> {
        scene
            .assessed()
            .outlook
            .unwrap()
            .forecasts
            .iter()
            .map(|forecast| forecast.ms.unwrap() / 1_000)
            .collect()
    };
    let mut scene = behind_gates(Some(InForce));
    assert_eq!(times(&scene), [0, 1, 1, 2]);
    assert!(!scene.assessed().has(FindingKind::SlowFailover));
    scene.answers("east", NOW, |status| status.condition.process_unseen = true);
    assert_eq!(times(&scene), [0, 4, 1, 2]);

    let mut scene = behind_gates(None);
    finds(&mut scene, BypassKind::Writer);
    assert_eq!(times(&scene), [0, 4, 4]);
    let assessed = scene.assessed();
    let direct = assessed.findings.iter().find(|finding| finding.kind == FindingKind::DirectClient).unwrap();
    assert!(direct.detail.contains("10.0.0.9:4711") && assessed.has(FindingKind::SlowFailover));
}

#[test]
fn the_remote_copy_leaves_a_node_that_reports_and_stores_no_entries() {
    let mut scene = redis();
    scene.group.spec.keys().durability = Durability::Site;
    scene.primary().copy_node = Some(NodeId(3));
    scene.copies(3, 0, witness().end_bytes);
    assert_eq!(scene.steps(), [""; 0]);
    scene.view.without_log.insert(NodeId(3));
    assert_eq!(scene.steps(), ["n2 is the copy node"]);

    scene.view.without_log.clear();
    let mut status = scene.status("west");
    status.condition.local.disk_free_bytes = Some(0);
    observe(
        &mut scene.view,
        &scene.group,
        &member("west"),
        NodeId(3),
        Observation::new(NOW, Reach::Up(status.into())),
    );
    assert_eq!(scene.steps(), ["n2 is the copy node"], "its disk is full");
}

#[test]
fn a_lead_that_no_gate_has_acknowledged_does_not_promote_a_member_that_none_can_follow() {
    let promoted = |change: Change| {
        let mut scene = behind_gates(Some(InForce));
        scene.silent("east", ago(1_100));
        scene.view.heard.insert(NodeId(1), ago(1_100));
        scene.answers("north", NOW, reads_to(5_100));
        scene.misses(3, "north", 9_000);
        change(&mut scene);
        scene.intent().to.to_string()
    };
    assert_eq!(promoted(|_| {}), "west");
    assert_eq!(promoted(|scene| scene.answers("north", NOW, reads_to(5_100))), "north", "west reaches it");
    assert_eq!(promoted(|scene| scene.group.spec.keys().entrance = Entrance::Direct), "north");
    assert_eq!(promoted(|scene| scene.primary().degraded = true), "north");
    assert_eq!(promoted(|scene| scene.copies(3, 5_050, 5_080)), "north", "the copy does not join west");
}
