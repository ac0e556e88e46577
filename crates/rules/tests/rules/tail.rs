//! What is left of a dead primary's stream, and how much loss it prevents. The primary had written up to
//! offset 5000. The candidate `north` has read up to 3000.

use crate::rules::scene::{NEXT, NOW, Scene, ago, reads_to, redis, witness};
use primacy_core::view::{LinkEnd, MemberRole, WitnessReport};
use primacy_core::{ActionKind, Cause, Command, Loss, NodeId, Phase};
use primacy_rules::decide::detect::{
    Tail, Until, candidates, copied_to, copy, copy_node_is_missing, expected_loss, tail, witness_saw_the_end,
};
use primacy_rules::decide::plan::StepKind;

fn behind() -> Scene {
    let mut scene = redis();
    scene.dead("east", ago(100));
    scene.answers("north", NOW, reads_to(3_000));
    scene
}

impl Scene {
    fn tail(&self) -> Tail {
        tail(&self.group, &self.view, &crate::rules::scene::member("north"), NOW)
    }

    fn copy(&self) -> Option<(NodeId, u64)> {
        copy(&self.group, &self.view, &crate::rules::scene::member("north"), NOW)
    }

    fn witness_says(&mut self, change: impl FnOnce(&mut WitnessReport)) {
        let mut report = witness();
        change(&mut report);
        self.view.witnesses.insert((self.name(), NodeId(1)), report);
    }
}

#[test]
fn the_tail_is_read_from_the_witness_unless_another_site_has_more() {
    let mut scene = behind();
    assert_eq!(scene.tail(), Tail::At(NodeId(1)));
    scene.copies(3, 2_000, 4_000);
    assert_eq!(scene.tail(), Tail::At(NodeId(1)));
    scene.copies(3, 2_000, 6_000);
    assert_eq!(scene.tail(), Tail::At(NodeId(3)));
    scene.copies(3, 2_000, 4_000);
    scene.view.heard.insert(NodeId(1), ago(501));
    assert_eq!(scene.tail(), Tail::At(NodeId(3)), "the witness is gone");
    scene.view.heard.insert(NodeId(3), ago(501));
    assert_eq!(scene.tail(), Tail::None);
}

#[test]
fn the_tail_can_be_read_from_a_former_witness() {
    let mut scene = behind();
    scene.view.witnesses.clear();
    assert_eq!(scene.tail(), Tail::None);
    scene.view.witnesses.insert((scene.name(), NodeId(3)), witness());
    assert_eq!(scene.tail(), Tail::At(NodeId(3)));
    assert_eq!(copied_to(&scene.group, &scene.view, NodeId(3)), 5_000);
}

#[test]
fn a_tail_is_used_only_if_it_joins_the_data_of_the_candidate() {
    let mut scene = behind();
    scene.answers("north", NOW, reads_to(1_999));
    assert_eq!(scene.tail(), Tail::None, "a byte is missing between the two");
    scene.answers("north", NOW, |s| s.replid = "h0".to_owned());
    assert_eq!(scene.tail(), Tail::None, "it is of another history");
    scene.answers("north", NOW, |_| {});
    scene.witness_says(|r| r.ended = Some(LinkEnd::Eof));
    assert_eq!(scene.tail(), Tail::Held);
}

#[test]
fn a_copy_is_used_if_it_joins_the_data_and_goes_further() {
    let mut scene = behind();
    assert_eq!(scene.copy(), None);
    for (start, end, of_use) in [(3_000, 3_001, true), (3_001, 4_000, false), (2_000, 3_000, false)] {
        scene.copies(3, start, end);
        assert_eq!(scene.copy(), of_use.then_some((NodeId(3), end)), "{start}..{end}");
    }
    scene.copies(3, 2_000, 4_000);
    scene.copies(2, 2_000, 4_500);
    assert_eq!(scene.copy(), Some((NodeId(2), 4_500)));
    assert_eq!([1, 2, 3].map(|id| copied_to(&scene.group, &scene.view, NodeId(id))), [0, 4_500, 4_000]);
    scene.view.heard.clear();
    assert_eq!(scene.copy(), None, "neither can be asked for it");

    let n2 = (scene.name(), NodeId(2));
    scene.view.remote_copies.get_mut(&n2).unwrap().epoch = NEXT;
    assert_eq!(copied_to(&scene.group, &scene.view, NodeId(2)), 0, "of another primary");
    scene.copies(2, 2_000, 4_500);
    scene.view.remote_copies.get_mut(&n2).unwrap().replid = Some("h9".to_owned());
    assert_eq!(copied_to(&scene.group, &scene.view, NodeId(2)), 0, "of another history");
}

#[test]
fn a_silent_node_with_the_remote_copy_is_missing() {
    let mut scene = behind();
    let missing = |scene: &Scene| copy_node_is_missing(&scene.group, &scene.view, NOW);
    assert!(!missing(&scene), "no node is appointed");
    scene.primary().copy_node = Some(NodeId(3));
    assert!(missing(&scene), "it has said nothing");
    scene.copies(3, 2_000, 5_000);
    assert!(!missing(&scene));
    scene.view.heard.insert(NodeId(3), ago(501));
    assert!(missing(&scene));
    scene.primary().degraded = true;
    assert!(!missing(&scene), "gates went on without it");
}

#[test]
fn a_witness_that_was_attached_to_the_end_has_the_whole_stream() {
    let mut scene = behind();
    let all = |scene: &Scene| witness_saw_the_end(&scene.group, &scene.view);
    assert!(!all(&scene), "its connection may still be open");
    scene.witness_says(|r| r.ended = Some(LinkEnd::Reset));
    assert!(!all(&scene));
    scene.witness_says(|r| r.ended = Some(LinkEnd::Eof));
    assert!(all(&scene));
    scene.witness_says(|r| (r.ended, r.end_bytes) = (Some(LinkEnd::Eof), 4_999));
    assert!(!all(&scene), "the primary had written more");

    scene.witness_says(|r| r.ended = Some(LinkEnd::Eof));
    scene.view.last_of_primary.clear();
    scene.answers("east", ago(50), |s| {
        let MemberRole::Primary { replicas } = &mut s.role else { panic!("the role differs") };
        replicas.retain(|r| r.offset_bytes > 0);
    });
    assert!(!all(&scene), "the primary had closed that connection and gone on");
}

/// The leader has not read yet what the node reported while the leader slept.
#[test]
fn a_leader_that_slept_does_not_give_up_a_tail() {
    let mut scene = behind();
    scene.in_phase(Phase::Fence, Cause::Death);
    scene.dead("east", ago(100));
    scene.view.me = NodeId(2);
    let mut woke = |ms: u64| {
        scene.view.heard = [(NodeId(1), ago(2_500)), (NodeId(2), ago(2_500))].into();
        scene.view.hear(NodeId(2), ago(ms));
        scene.steps().len()
    };
    assert_eq!([499, 500].map(&mut woke), [0, 1]);
}

#[test]
fn a_tail_is_not_given_up_while_its_node_stalls_for_a_moment() {
    let mut scene = behind();
    scene.in_phase(Phase::Fence, Cause::Death).rescue = Some(NodeId(1));
    scene.dead("east", ago(100));
    let mut unheard_for = |ms: u64| {
        scene.view.heard.insert(NodeId(1), ago(ms));
        match scene.plan().steps.pop().map(|step| step.kind) {
            Some(StepKind::Propose(Command::ConfirmFence { rescue, .. })) => Some(rescue),
            other => other.map(|other| panic!("{other:?}")),
        }
    };
    let expected = [Some(Some(NodeId(1))), None, None, Some(None)];
    assert_eq!([500, 501, 2_000, 2_001].map(&mut unheard_for), expected);
}

#[test]
fn behind_a_cut_line_a_node_that_reaches_both_serves_the_tail() {
    let mut scene = behind();
    scene.in_phase(Phase::Rescue, Cause::Death).rescue = Some(NodeId(1));
    let served_by = |scene: &Scene| {
        let Some(StepKind::Perform(action)) = scene.plan().steps.pop().map(|step| step.kind) else {
            panic!()
        };
        let ActionKind::RecoverTail { by, .. } = action.kind else { panic!("{action:?}") };
        by
    };
    assert_eq!(served_by(&scene), Some(NodeId(2)));
    scene.view.cut_lines.insert((NodeId(2), NodeId(1)));
    scene.misses(1, "north", 9_000);
    assert_eq!(served_by(&scene), Some(NodeId(3)));
    scene.view.arbiters.insert(NodeId(3));
    assert_eq!(served_by(&scene), None);
}

#[test]
fn a_long_tail_gets_more_time() {
    let seconds_for = |mebibytes: u64| {
        let mut scene = behind();
        scene.in_phase(Phase::Rescue, Cause::Death).rescue = Some(NodeId(1));
        scene.dead("east", ago(100));
        scene.witness_says(|report| report.end_bytes += mebibytes << 20);
        let Some(StepKind::Perform(action)) = scene.plan().steps.pop().map(|step| step.kind) else {
            panic!()
        };
        let ActionKind::RecoverTail { within, .. } = action.kind else { panic!("{action:?}") };
        within.as_secs()
    };
    assert_eq!([0, 7, 32, 1_024].map(seconds_for), [2, 2, 6, 10]);
}

/// A single value of 20 MB determines the highest rate of ten seconds. It does not show what the last turn of
/// the event loop wrote.
#[test]
fn a_large_value_before_the_last_second_does_not_raise_the_loss() {
    let lost = |wrote_ms_ago: u64| {
        let mut scene = redis();
        scene.view.growth.clear();
        for ms in (100..=5_000).rev().step_by(100) {
            let large = if ms <= wrote_ms_ago { 20_000_000 } else { 0 };
            scene.answers("east", ago(ms), |s| s.offset_bytes = 5_000 + large + (5_000 - ms));
        }
        scene.answers("north", NOW, reads_to(20_009_900));
        scene.witness_says(|r| (r.ended, r.end_bytes) = (Some(LinkEnd::Eof), 20_009_900));
        scene.dead("east", ago(50));
        for rate in scene.view.rates.values_mut().flatten() {
            rate.peak_bytes = 200_000_000;
        }
        let candidates = candidates(&scene.group, &scene.view, NOW);
        expected_loss(&scene.group, &scene.view, &candidates[0], Until::Gone(ago(50)), NOW).lost
    };
    assert_eq!(lost(4_000), Loss::AboutBytes(1_000), "what it wrote in its last second");
    assert_eq!(lost(1_200), Loss::AboutBytes(1_000));
    assert_eq!(lost(500), Loss::AboutBytes(4_000_000), "another large value may have followed");
}
