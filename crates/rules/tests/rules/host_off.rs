//! An operator declares that a host is off.

use crate::rules::scene::{NOW, Scene, WALL, ago, member, redis};
use primacy_core::view::MemberRole;
use primacy_core::{Cause, Command, NodeId, Phase, Proof, StartTransition};
use primacy_rules::decide::check::host_off;
use primacy_rules::decide::detect::host::SignOfLife;

/// `east` needed no replica when it fell silent.
fn unproven() -> Scene {
    let mut scene = redis();
    scene.primary().fence.min_replicas = 0;
    scene.silent("east", ago(5_000));
    for standby in ["north", "west"] {
        scene.answers(standby, NOW, |_| {});
    }
    scene
}

impl Scene {
    pub(crate) fn commit(&mut self, command: &Command) {
        self.commit_at(self.group.revision.0 + 10, command);
    }

    fn check_off(&self, to: Option<&str>, sign: Option<SignOfLife>) -> Result<StartTransition, String> {
        let signs = Vec::from_iter(sign.map(|sign| (member("east"), sign)));
        let checked =
            host_off::failover(&self.state(), &self.view, &self.request(to, true), &signs, NOW, WALL);
        checked.unwrap().start.map_err(|refusal| refusal.message)
    }

    pub(crate) fn declare_off(&mut self, to: Option<&str>) {
        let start = Command::StartTransition(Box::new(self.check_off(to, None).unwrap()));
        for command in host_off::clear_the_way(&self.group, WALL).iter().chain([&start]) {
            self.commit(command);
        }
    }

    /// Commits the promotion of the running transition, with no replica.
    pub(crate) fn confirm_promotion(&mut self) {
        let t = self.group.transition.clone().unwrap();
        let start = primacy_core::Position { replid: "h2".to_owned(), offset_bytes: 5_000 };
        self.commit(&Command::ConfirmPromotion {
            group: t.group,
            epoch: t.epoch,
            lineage: primacy_core::Lineage {
                run_id: format!("run-{}", t.to),
                start,
                previous: Some("h1".to_owned()),
            },
            fence: primacy_core::FenceQuorum::default(),
            witness: None,
            at: WALL,
        });
        self.view.primary_since.insert(self.name(), NOW);
        self.answers(t.to.as_str(), NOW, |s| s.min_replicas = primacy_core::view::FENCED_MIN_REPLICAS);
    }

    pub(crate) fn plans(&self, words: &str) -> bool {
        self.steps().iter().any(|step| step.contains(words))
    }
}

#[test]
fn anything_that_answers_at_the_host_refuses_the_word() {
    let refuses = |scene: &Scene, sign, words: &str| {
        let refusal = scene.check_off(None, sign).unwrap_err();
        assert!(refusal.contains(words), "{refusal}");
        host_off::way_out(&scene.group, &scene.view, NOW, WALL)
    };
    let mut scene = redis();
    assert_eq!(refuses(&scene, None, "its server accepts"), None);
    scene.silent("east", ago(5_000));
    assert_eq!(refuses(&scene, None, "north has a replication link"), None);
    scene.dead("east", ago(5_000));
    assert_eq!(refuses(&scene, None, "refuses connections"), None);
    let mut scene = unproven();
    refuses(&scene, Some(SignOfLife::Node(NodeId(1))), "node 1 runs on it");
    scene.view.heard.insert(NodeId(1), ago(5_000));
    assert!(scene.check_off(None, None).is_ok(), "the node of that host is silent too");
    scene.silent("east", ago(300));
    refuses(&scene, None, "has not found east silent yet");
}

#[test]
fn the_word_replaces_a_waiting_transition_and_counts_after_the_leases() {
    for waiting in [None, Some(Phase::Fence), Some(Phase::RollBack)] {
        let mut scene = unproven();
        if let Some(phase) = waiting {
            scene.in_phase(phase, Cause::Silence);
        }
        scene.declare_off(None);
        scene.view.granted.insert((scene.name(), NodeId(1)), ago(3_000));
        assert_eq!(scene.plan().steps.iter().map(|step| step.rule).collect::<Vec<_>>(), ["wait_out"]);
        assert!(matches!(scene.plan().steps[0].kind, primacy_rules::decide::plan::StepKind::Perform(_)));
        scene.view.granted.insert((scene.name(), NodeId(1)), ago(3_200));
        let fence = scene.proposed();
        assert!(matches!(fence, Command::ConfirmFence { proof: Proof::Waived, .. }), "{fence:?}");
        scene.commit(&fence);
        scene.answers("east", NOW, |_| {});
        assert!(scene.plans("the host of east is not off"), "{:?}", scene.steps());
    }
}

#[test]
fn a_promoted_primary_opens_without_a_former_one_that_was_open_and_is_off() {
    let mut scene = redis();
    scene.taken_over(Phase::Redirect);
    let t = scene.group.transition.as_mut().unwrap();
    (t.proof, t.started_at) = (
        Some(Proof::Expired { evidence: vec![], min_replicas: 2, undetached: 1 }),
        primacy_core::WallTime(0),
    );
    let is_open = |scene: &mut Scene| {
        scene.answers("east", NOW, |s| {
            (s.role, s.min_replicas) = (MemberRole::Primary { replicas: vec![] }, 0);
        });
    };
    is_open(&mut scene);
    scene.silent("east", ago(5_000));
    assert!(!scene.plans("open north"));
    scene.declare_off(None);
    scene.confirm_promotion();
    assert!(scene.plans("open north"), "{:?}", scene.steps());
    is_open(&mut scene);
    assert!(!scene.plans("open north"), "it is back, and must be fenced first");
}
