//! The outage of a Kafka transition, and that of any rollback, lasts until the first acknowledgement can pass.

use super::kafka::kafka;
use super::scene::{NOW, Scene, WALL, ago, member, redis};
use primacy_core::view::{MemberRole, MirrorReport, SyncReport};
use primacy_core::{
    Acknowledgements, Cause, Command, Durability, GroupKind, LagBudget, Moment, NodeId, OnNoSite, Outcome,
    Phase, Policy, Proof, SyncStage, SyncStandby, Transition, WallTime,
};
use primacy_rules::decide::lease;
use primacy_rules::decide::plan::{StepKind, conclude};
use primacy_rules::report::record::Incident;
use std::time::Duration;

/// A transition from `east` to `north`, whose gates closed 300 ms ago.
fn in_phase(phase: Phase, cause: Cause, on_no_site: OnNoSite) -> Scene {
    let mut scene = kafka(LagBudget::Auto);
    let GroupKind::Kafka(keys) = &mut scene.group.spec.kind else { panic!("it is a Kafka group") };
    (keys.durability, keys.on_no_site) = (Durability::Site, on_no_site);
    mirror_into(&mut scene, "north", ago(500));
    assert_eq!(run(&mut scene), ["sync_standby"]);
    let t = scene.in_phase(phase, cause);
    (t.planned, t.proof) = (cause == Cause::Operator, Some(Proof::Vacant));
    t.closed_at = Some(WALL.before(Duration::from_millis(300)));
    scene.view.phase_since.insert(scene.name(), ago(100));
    scene
}

/// Commits the plans until there is none, and returns their rules.
fn run(scene: &mut Scene) -> Vec<&'static str> {
    let step = |_| {
        let rule = scene.plan().steps.first()?.rule;
        commit(scene, &scene.proposed());
        Some(rule)
    };
    (0..10).map_while(step).collect()
}

fn commit(scene: &mut Scene, command: &Command) {
    let mut state = scene.state();
    state.apply(scene.group.revision.0 + 100, command).unwrap();
    scene.group = state.groups[&scene.name()].clone();
}

fn mirror_into<'a>(scene: &'a mut Scene, standby: &str, at: Moment) -> &'a mut SyncReport {
    let report = MirrorReport { running: true, ..MirrorReport::nothing(at, scene.primary().epoch) };
    let reports = scene.view.mirrors.entry((scene.name(), member(standby))).or_default();
    reports.clear();
    reports
        .entry(NodeId(2))
        .or_insert(report)
        .sync
        .insert(SyncReport { current_at: Some(at), ..SyncReport::default() })
}

fn last(scene: &Scene) -> &Transition {
    scene.group.transition.as_ref().or(scene.group.history.back()).unwrap()
}

#[test]
fn a_switchover_ends_when_the_reverse_mirror_confirms_writes() {
    let mut scene = in_phase(Phase::Promote, Cause::Operator, OnNoSite::Degrade);
    assert_eq!(run(&mut scene), ["promote", "redirect"]);
    assert!(scene.why().starts_with("a mirror from north must start"));
    mirror_into(&mut scene, "west", NOW);
    mirror_into(&mut scene, "east", NOW).is_unready = true;
    assert_eq!((run(&mut scene), last(&scene).outage_ms()), (vec![], None));
    mirror_into(&mut scene, "east", NOW);
    assert_eq!(run(&mut scene), ["acknowledgements", "settle"]);
    assert_eq!(last(&scene).outage_ms(), Some(300.0));
}

#[test]
fn a_complete_standby_ends_the_outage_for_an_older_leader() {
    let mut scene = in_phase(Phase::Promote, Cause::Operator, OnNoSite::Refuse);
    run(&mut scene);
    let awaited = scene.group.sync_standby().unwrap().clone();
    let report = mirror_into(&mut scene, "east", NOW);
    (report.is_unready, report.complete_for) = (true, Some(awaited.since));
    assert_eq!((run(&mut scene), last(&scene).outage_ms()), (vec![], None));

    let (group, revision) = (scene.name(), scene.group.revision);
    let standby = Some(SyncStandby { stage: SyncStage::Complete, ..awaited });
    commit(&mut scene, &Command::SetSyncStandby { group, revision, standby, node: None, at: WALL });
    assert_eq!(last(&scene).outage_ms(), Some(300.0));
}

#[test]
fn an_outage_outlasts_its_transition_and_its_end_changes_no_revision() {
    let mut scene = in_phase(Phase::Promote, Cause::Operator, OnNoSite::Refuse);
    scene.view.phase_since.insert(scene.name(), ago(5_000));
    assert_eq!(run(&mut scene), ["promote", "redirect", "settle"]);
    let objectives = Policy { rto_ms: Some(30_000), ..Policy::default() };
    let rto_met = |scene: &Scene| Incident::of(last(scene), &objectives, &[], WallTime(0)).unwrap().rto_met;
    assert_eq!((last(&scene).outage_ms(), rto_met(&scene)), (None, None));

    scene.view.phase_since.clear();
    mirror_into(&mut scene, "east", ago(50));
    assert_eq!(scene.plan().rule, "acknowledgements", "a new leader ends it too");
    let (group, epoch, revision) = (scene.name(), last(&scene).epoch, scene.group.revision);
    let at = WallTime(WALL.0 + 60_000_000);
    commit(
        &mut scene,
        &Command::ConfirmOpen { group, epoch, acknowledgements: Acknowledgements::Since(at), at },
    );
    assert_eq!((last(&scene).outage_ms(), rto_met(&scene)), (Some(60_300.0), Some(false)));
    assert_eq!(scene.group.revision, revision);
}

#[test]
fn a_failover_ends_its_outage_with_the_appointment_of_a_third_cluster() {
    let mut scene = in_phase(Phase::Promote, Cause::Silence, OnNoSite::Refuse);
    assert_eq!(run(&mut scene), ["promote", "redirect"]);
    mirror_into(&mut scene, "west", NOW);
    assert_eq!(run(&mut scene), ["sync_standby", "acknowledgements", "settle"]);
}

#[test]
fn without_a_third_cluster_a_failover_ends_at_once_and_its_outage_only_if_the_group_degrades() {
    for (on_no_site, outage_ms) in [(OnNoSite::Refuse, None), (OnNoSite::Degrade, Some(300.0))] {
        let mut scene = in_phase(Phase::Promote, Cause::Silence, on_no_site);
        scene.group.spec.members.retain(|m| m.name != member("west"));
        assert_eq!(run(&mut scene), ["promote", "redirect", "settle"]);
        assert_eq!(last(&scene).outage_ms(), outage_ms);
    }
}

#[test]
fn the_outage_of_a_rollback_lasts_until_the_mirror_runs_again() {
    let mut scene = in_phase(Phase::RollBack, Cause::Operator, OnNoSite::Refuse);
    assert_eq!((run(&mut scene), last(&scene).outage_ms()), (vec!["roll_back"], None));
    mirror_into(&mut scene, "north", NOW);
    assert_eq!((run(&mut scene), last(&scene).outage_ms()), (vec!["acknowledgements"], Some(300.0)));
}

/// A failover of Redis was rolled back. Its fence was lifted 100 ms ago, after 300 ms without writes.
fn lifted() -> Scene {
    let mut scene = redis();
    let lineage = scene.primary().lineage.clone();
    let at = WALL.before(Duration::from_millis(100));
    let t = scene.in_phase(Phase::RollBack, Cause::Silence);
    (t.replaced, t.closed_at) = (Some(lineage), Some(at.before(Duration::from_millis(300))));
    let StepKind::Perform(lift) = scene.plan().steps.remove(0).kind else { panic!("{:?}", scene.steps()) };
    let confirmation = conclude(&scene.state(), &lift, &Outcome::Lifted, at, at).remove(0);
    commit(&mut scene, &confirmation);
    scene.view.phase_since.insert(scene.name(), ago(100));
    scene
}

#[test]
fn the_outage_of_a_rollback_lasts_until_a_redis_primary_has_its_replicas() {
    let mut scene = lifted();
    scene.answers("east", ago(150), |_| {});
    assert_ne!(scene.plan().rule, "acknowledgements", "the answer is older than the rollback");
    scene.answers("east", ago(50), |status| status.role = MemberRole::Primary { replicas: vec![] });
    assert_ne!(scene.plan().rule, "acknowledgements");
    assert_eq!(last(&scene).outage_ms(), None);
    scene.answers("east", NOW, |_| {});
    assert_eq!((run(&mut scene), last(&scene).outage_ms()), (vec!["acknowledgements"], Some(400.0)));
}

#[test]
fn the_next_transition_ends_the_outage_of_a_rollback() {
    let mut scene = lifted();
    scene.answers("east", ago(60), |_| {});
    scene.dead("east", ago(20));
    let start = scene.proposed();
    commit(&mut scene, &start);
    assert_eq!(scene.group.history.back().unwrap().outage_ms(), Some(400.0));
}

#[test]
fn a_new_leader_leases_the_reverse_mirror_at_once_only_after_a_promotion_of_its_own() {
    let mut scene = in_phase(Phase::Promote, Cause::Operator, OnNoSite::Refuse);
    run(&mut scene);
    scene.view.leading_since = ago(2_000);
    let may = |scene: &Scene, standby| {
        lease::may_mirror(&scene.group, &member(standby), NodeId(2), &scene.view, NOW).is_ok()
    };
    assert!(may(&scene, "east"));
    assert!(!may(&scene, "west"), "it was a standby under the earlier leader");
    scene.view.mirror_granted.clear();
    assert!(!may(&scene, "east"), "the earlier leader may have promoted north");
}
