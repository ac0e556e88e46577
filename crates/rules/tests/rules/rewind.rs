//! A member that has diverged is rewound before the primary admits it.

use crate::common::RedisKeys;
use crate::rules::scene::{NEXT, NOW, Scene, WALL, ago, member, reads_to, redis};
use primacy_core::view::{Failure, MemberRole};
use primacy_core::{
    ActionKind, ActionVerb, Cause, Epoch, Lineage, NodeId, Pause, Phase, Position, Proof, Rewind, RewindEnd,
};
use primacy_rules::decide::plan::StepKind;

const BEGIN: &str = "begin to rewind east";

fn lineage(replid: &str, previous: Option<&str>, offset_bytes: u64) -> Lineage {
    let start = Position { replid: replid.to_owned(), offset_bytes };
    Lineage { run_id: "run-east".to_owned(), start, previous: previous.map(str::to_owned) }
}

/// `north` has taken over at 5000 and refuses `east`, which points at it and has the old stream up to `offset_bytes`.
fn returned(offset_bytes: u64) -> Scene {
    let mut scene = redis();
    scene.group.spec.keys().rewinds = true;
    scene.taken_over(Phase::Settle);
    let mut ended = scene.group.transition.take().unwrap();
    (ended.replaced, ended.orphaned_bytes) = (Some(lineage("h1", None, 0)), Some(u64::MAX));
    scene.group.history.push_back(ended);
    scene.primary().fence.replicas.remove(&member("east"));
    let witness = primacy_core::view::WitnessReport { epoch: NEXT, ..crate::rules::scene::witness() };
    scene.view.witnesses.insert((scene.name(), NodeId(2)), witness);
    scene.answers("east", NOW, |s| {
        "h1".clone_into(&mut s.replid);
        reads_to(offset_bytes)(s);
    });
    scene
}

impl Scene {
    fn admits_east(&self) -> bool {
        self.steps().iter().any(|step| step.starts_with("fence") && step.contains("east"))
    }

    fn rewinding(mut self, end: Option<RewindEnd>) -> Scene {
        let rewind = Rewind { member: member("east"), node: Some(NodeId(1)), end, started_at: WALL };
        self.group.history.back_mut().unwrap().rewinds.push(rewind);
        self
    }
}

#[test]
fn only_a_member_that_has_diverged_waits_and_only_with_the_key() {
    let scene = returned(5_001);
    assert!(scene.plans(BEGIN) && !scene.admits_east(), "{:?}", scene.steps());
    let mut without = returned(5_001);
    without.group.spec.keys().rewinds = false;
    for scene in [returned(5_000), without] {
        assert!(!scene.plans("rewind") && scene.admits_east(), "{:?}", scene.steps());
    }
}

#[test]
fn a_former_primary_follows_first_and_is_not_admitted_while_its_stream_may_grow() {
    for (offset_bytes, min_replicas) in [(5_000, 2), (5_001, 1_000_000)] {
        let mut scene = returned(0);
        scene.answers("east", NOW, |s| {
            (s.replid, s.role) = ("h1".to_owned(), MemberRole::Primary { replicas: vec![] });
            (s.offset_bytes, s.min_replicas) = (offset_bytes, min_replicas);
        });
        assert!(
            scene.plans("follow east") && !scene.plans(BEGIN) && !scene.admits_east(),
            "{:?}",
            scene.steps()
        );
    }
}

#[test]
fn a_promotion_refuses_the_old_primary_although_it_answers() {
    for (rewinds, refused) in [(true, vec![member("east")]), (false, vec![])] {
        let mut scene = redis();
        scene.group.spec.keys().rewinds = rewinds;
        let t = scene.in_phase(Phase::Promote, Cause::Silence);
        (t.proof, t.replaced) = (Some(Proof::Waived), Some(lineage("h1", None, 0)));
        let Some(StepKind::Perform(action)) = scene.plan().steps.pop().map(|step| step.kind) else {
            panic!()
        };
        assert!(matches!(&action.kind, ActionKind::Promote(it) if it.refuse == refused), "{action:?}");
    }
}

#[test]
fn the_fork_is_the_earliest_one_on_the_way_to_the_primary() {
    let scene = returned(5_200).rewinding(None);
    assert!(scene.plans("rewind east to 5000 by n1"), "{:?}", scene.steps());
    // `h1` forked from `h0` at 4000, and the primary from `h0` at 4500.
    let mut scene = returned(5_200).rewinding(None);
    scene.primary().lineage.previous = Some("h0".to_owned());
    scene.primary().lineage.start.offset_bytes = 4_500;
    scene.group.history.back_mut().unwrap().replaced = Some(lineage("h1", Some("h0"), 4_000));
    assert!(scene.plans("rewind east to 4000"), "{:?}", scene.steps());
    // `h3` came between.
    let mut scene = returned(5_200).rewinding(None);
    scene.primary().lineage.previous = Some("h3".to_owned());
    let mut later = scene.group.history.back().unwrap().clone();
    (later.rewinds, later.replaced) = (vec![], Some(lineage("h3", Some("h1"), 4_800)));
    scene.group.history.back_mut().unwrap().epoch = Epoch(8);
    scene.group.history.push_back(later);
    assert!(scene.plans("rewind east to 4800"), "{:?}", scene.steps());
    scene.primary().lineage.previous = None;
    assert!(scene.plans("GivenUp"), "nothing joins them: {:?}", scene.steps());
}

#[test]
fn a_rewind_is_given_up_when_no_node_can_finish_it() {
    let touched = || {
        let mut scene = returned(5_200).rewinding(None);
        scene.answers("east", NOW, |s| s.replid = format!("{}1", Rewind::ID_PREFIX));
        scene
    };
    assert!(touched().plans("it was interrupted") && !touched().admits_east(), "{:?}", touched().steps());
    let mut scene = touched();
    scene.view.running.insert(scene.key("east", ActionVerb::Rewind));
    assert!(!scene.plans("east"), "{:?}", scene.steps());
    scene.view.heard.insert(NodeId(1), ago(3_000));
    assert!(scene.plans("n1 fell silent"), "{:?}", scene.steps());
}

#[test]
fn right_after_the_return_of_the_member_a_missing_report_or_connection_costs_no_full_copy() {
    let no_witness: fn(&mut Scene) = |scene| scene.view.witnesses.clear();
    let no_answer: fn(&mut Scene) = |scene| scene.silent("east", ago(10));
    for (mut scene, trouble, reason) in [
        (returned(5_200), no_witness, "no node had the primary's stream"),
        (returned(5_200).rewinding(None), no_answer, "the member stopped answering"),
    ] {
        trouble(&mut scene);
        let follow = scene.key("east", ActionVerb::Follow);
        scene.view.done.insert(follow.clone(), ago(4_000));
        assert!(!scene.plans("GivenUp") && !scene.admits_east(), "{:?}", scene.steps());
        scene.view.done.insert(follow.clone(), ago(6_000));
        assert!(scene.plans(reason), "{:?}", scene.steps());
        scene.view.running.insert(follow);
        assert!(!scene.plans("GivenUp"), "{:?}", scene.steps());
    }
}

#[test]
fn an_action_that_failed_is_repeated_a_few_times_and_only_on_an_unchanged_member() {
    for (count, returned_ms, replid, is_repeated) in [
        (5, 1_000, "h1", true),
        (6, 1_000, "h1", false),
        (1, 6_000, "h1", true),
        (2, 6_000, "h1", false),
        (1, 1_000, Rewind::ID_PREFIX, false),
    ] {
        let mut scene = returned(5_200).rewinding(None);
        scene.answers("east", NOW, |s| (s.replid, s.offset_bytes) = (replid.to_owned(), 5_200));
        scene.view.done.insert(scene.key("east", ActionVerb::Follow), ago(returned_ms));
        let failure = Failure { count, at: ago(500), message: "it was reset".to_owned(), permanent: false };
        scene.view.failures.insert(scene.key("east", ActionVerb::Rewind), failure);
        let found = (scene.plans("rewind east to 5000"), scene.plans("it was reset"));
        assert_eq!(found, (is_repeated, !is_repeated), "{:?}", scene.steps());
    }
}

#[test]
fn a_rewind_whose_report_is_lost_is_judged_by_the_next_answer_of_the_member() {
    let mut scene = returned(5_200).rewinding(None);
    let failure = Failure { count: 1, at: ago(100), message: "it was reset".to_owned(), permanent: false };
    scene.view.failures.insert(scene.key("east", ActionVerb::Rewind), failure);
    scene.answers("east", ago(200), |s| s.replid = Rewind::ID_PREFIX.to_owned());
    assert!(!scene.plans("east"), "{:?}", scene.steps());
    scene.answers("east", NOW, |s| "h2".clone_into(&mut s.replid));
    assert!(scene.plans("DoneWithoutReport"), "{:?}", scene.steps());
}

#[test]
fn a_pause_lets_a_rewind_finish_and_begins_none() {
    let paused = |mut scene: Scene| {
        scene.group.paused = Some(Pause { by: String::new(), reason: None, at: WALL });
        scene
    };
    assert!(!paused(returned(5_200)).plans("rewind"));
    let mut scene = paused(returned(5_200).rewinding(None));
    assert!(scene.plans("paused meanwhile"), "{:?}", scene.steps());
    scene.view.running.insert(scene.key("east", ActionVerb::Rewind));
    assert!(!scene.plans("rewind"), "{:?}", scene.steps());
}

#[test]
fn after_the_end_the_member_is_admitted_whatever_it_shows() {
    for end in [RewindEnd::Done { keys: 1, bytes: 1 }, RewindEnd::GivenUp(String::new())] {
        let scene = returned(5_200).rewinding(Some(end));
        assert!(scene.admits_east() && !scene.plans("rewind"), "{:?}", scene.steps());
    }
}
