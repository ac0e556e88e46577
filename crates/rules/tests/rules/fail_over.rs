//! When a failover starts, and what its intent contains.

mod hindered;

use crate::common::RedisKeys;
use crate::rules::scene::{EPOCH, NOW, Scene, WALL, ago, member, reads_to, redis};
use primacy_core::view::{MemberRole, MemberStatus, Observation, Reach};
use primacy_core::{
    ActionVerb, Block, BlockReason, Cause, Command, Durability, NodeId, Phase, StartTransition,
    TransitionOutcome,
};
use primacy_rules::decide::check::switchover;
use primacy_rules::decide::detect::observe;
use primacy_rules::decide::plan::StepKind;
use std::sync::Arc;
use std::time::Duration;

const FOR_SILENCE: [&str; 1] = ["start east -> north (silence)"];

impl Scene {
    pub(crate) fn intent(&self) -> StartTransition {
        match self.plan().steps.remove(0).kind {
            StepKind::Propose(Command::StartTransition(start)) => *start,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn the_intent_names_the_time_of_detection_and_the_node_with_the_tail() {
    let mut scene = redis();
    scene.answers("north", NOW, reads_to(4_999));
    scene.group.spec.members[2].priority = 0;
    scene.dead("east", ago(300));
    let death = scene.intent();
    assert_eq!((death.from, death.to), (Some((member("east"), EPOCH)), member("north")));
    assert_eq!(death.detected_at, WALL.before(Duration::from_millis(300)));
    assert_eq!((death.cause, death.rescue), (Cause::Death, Some(NodeId(1))));

    // Even if the primary can be fenced after all, it may not be able to send anything to the candidate.
    scene.silent("east", ago(1_500));
    let silence = scene.intent();
    assert_eq!((silence.cause, silence.rescue), (Cause::Silence, Some(NodeId(1))));

    // The candidate of a switchover has all data, or the primary stays.
    scene.answers("east", NOW, |_| {});
    scene.answers("north", NOW, reads_to(4_999));
    let state = scene.state();
    let request = scene.request(Some("north"), false);
    let planned = switchover(&state, &scene.view, &request, NOW, WALL).unwrap().start.unwrap();
    assert_eq!((planned.planned, planned.rescue), (true, None));
}

/// The primary gave its last answer before it had read the tail of its predecessor. It died before it
/// accepted writes.
#[test]
fn the_loss_includes_the_tail_that_a_dead_primary_had_read() {
    let mut scene = redis();
    scene.dead("east", ago(300));
    let before = scene.intent().lost.bytes().unwrap();
    let answered = scene.view.last_of_primary(&scene.group).unwrap().1.offset_bytes;
    scene.primary().lineage.start.offset_bytes = answered + 4_000;
    assert!(scene.intent().lost.bytes().unwrap() >= before + 4_000, "{:?}", scene.intent().lost);
}

/// The answer to its promotion was lost, so that transition was rolled back.
#[test]
fn a_member_that_was_promoted_and_given_up_does_not_follow_a_silent_primary() {
    let mut scene = redis();
    scene.silent("west", ago(1_000));
    let promoted = |s: &mut MemberStatus| {
        s.role = MemberRole::Primary { replicas: vec![] };
        (s.replid, s.replid2, s.second_offset_bytes) = ("h2".to_owned(), Some("h1".to_owned()), 5_001);
    };
    scene.answers("north", NOW, promoted);
    assert!(scene.steps().contains(&"follow north".to_owned()), "its primary has all that it holds");
    scene.silent("east", ago(900));
    assert_eq!(scene.steps(), Vec::<String>::new());
}

#[test]
fn a_failover_for_silence_that_was_rolled_back_is_not_repeated_at_once_while_a_node_gets_answers() {
    let with = |is_reached: bool, cause: Cause, outcome: TransitionOutcome, ms: u64| {
        let mut scene = redis();
        let answer = scene.view.seen[&(scene.name(), member("east"))][&NodeId(2)].clone();
        scene.silent("east", ago(1_500));
        if is_reached {
            observe(&mut scene.view, &scene.group, &member("east"), NodeId(2), answer);
        }
        let mut last = scene.in_phase(Phase::RollBack, cause).clone();
        last.outcome = Some(outcome);
        scene.group.transition = None;
        scene.group.history.push_back(last);
        scene.view.phase_since.insert(scene.name(), ago(ms));
        scene.steps()
    };
    assert_eq!(with(false, Cause::Silence, TransitionOutcome::RolledBack, 1_000), FOR_SILENCE);
    let after = |cause, outcome, ms| with(true, cause, outcome, ms);
    assert_eq!(after(Cause::Silence, TransitionOutcome::RolledBack, 4_999), [""; 0]);
    assert_eq!(after(Cause::Silence, TransitionOutcome::RolledBack, 5_000), FOR_SILENCE);
    assert_eq!(after(Cause::Silence, TransitionOutcome::Settled, 1_000), FOR_SILENCE);
    assert_eq!(after(Cause::Operator, TransitionOutcome::RolledBack, 1_000), FOR_SILENCE);
}

#[test]
fn a_failover_waits_for_the_remote_copy_if_there_is_no_other_tail() {
    let mut scene = redis();
    scene.group.spec.keys().durability = Durability::Site;
    scene.primary().copy_node = Some(NodeId(3));
    scene.view.heard.remove(&NodeId(1));
    scene.dead("east", ago(1_999));
    assert_eq!(scene.steps(), [""; 0]);
    scene.dead("east", ago(2_000));
    assert_eq!(scene.steps(), ["start east -> north (death)"]);
}

/// The node stalls, as on a busy machine, and has the end of the stream.
#[test]
fn a_failover_waits_for_a_stalled_witness_if_replies_relied_on_it() {
    let unheard_for = |ms: u64, durability| {
        let mut scene = redis();
        scene.dead("east", ago(400));
        scene.group.spec.keys().durability = durability;
        scene.view.heard.insert(NodeId(1), ago(ms));
        scene.steps().len()
    };
    assert_eq!([500, 501, 2_000, 2_001].map(|ms| unheard_for(ms, Durability::Local)), [1, 0, 0, 1]);
    assert_eq!(unheard_for(501, Durability::Async), 1, "no reply relied on it");
}

#[test]
fn a_new_leader_waits_a_moment_for_the_first_report_of_the_witness() {
    let mut scene = redis();
    scene.dead("east", ago(1_500));
    scene.view.heard.remove(&NodeId(1));
    scene.view.witnesses.clear();
    let mut leads_for = |ms: u64, durability| {
        scene.view.leading_since = ago(ms);
        scene.group.spec.keys().durability = durability;
        scene.steps().len()
    };
    assert_eq!([499, 500].map(|ms| leads_for(ms, Durability::Local)), [0, 1]);
    assert_eq!(leads_for(499, Durability::Async), 1, "no reply relied on it");
}

#[test]
fn a_primary_that_answers_every_node_but_the_leader_cannot_be_fenced() {
    let mut scene = redis();
    let mut unheard_for = |ms: u64| {
        scene.answers("east", NOW, |s| s.run_id = "another".to_owned());
        let seen = scene.view.seen.get_mut(&(scene.name(), member("east"))).unwrap();
        let Reach::Up(status) = seen[&NodeId(1)].reach.clone() else { panic!("it answers") };
        let (at, last_up) = (NOW, Some((ago(ms), status)));
        let reach = Reach::Down {
            since: ago(ms),
            ended: None,
            connect: None,
            exited_pid: None,
            access: None,
            busy_since: None,
            detail: String::new(),
        };
        seen.insert(NodeId(2), Observation { last_up, ..Observation::new(at, reach) });
        scene.steps()
    };
    assert_eq!(unheard_for(1_000), ["start east -> north (death)"]);
    let unproven = "block: east does not answer, and nothing proves that it accepts no writes";
    assert_eq!(unheard_for(1_001), [unproven]);
}

/// An action closes the connections of all other nodes, and they need some time to get an answer again.
#[test]
fn a_primary_that_has_just_performed_an_action_is_not_silent() {
    let mut scene = redis();
    scene.silent("east", ago(1_500));
    let set = scene.key("east", ActionVerb::SetFence);
    scene.view.done.insert(set.clone(), ago(1_000));
    assert!(scene.steps().is_empty(), "{:?}", scene.steps());
    scene.view.done.insert(set, ago(1_001));
    assert_eq!(scene.intent().cause, Cause::Silence);
}

/// A process ended, and the next one answered only n1. Now a firewall resets every connection. The other
/// nodes saw the end of the previous process.
#[test]
fn death_reports_from_nodes_that_never_reached_the_process_are_ignored() {
    let mut scene = redis();
    scene.dead("east", ago(300));
    assert_eq!(scene.intent().cause, Cause::Death);
    let seen = scene.view.seen.get_mut(&(scene.name(), member("east"))).unwrap();
    let own = seen.get_mut(&NodeId(1)).unwrap();
    let (at, status) = own.last_up.as_mut().unwrap();
    *at = ago(100);
    Arc::make_mut(status).run_id = "the next".to_owned();
    assert!(scene.steps().is_empty(), "{:?}", scene.steps());

    // The node that reached the process is gone, and the present leader never did.
    scene.view.seen.get_mut(&(scene.name(), member("east"))).unwrap().remove(&NodeId(1));
    scene.view.last_of_primary.clear();
    scene.primary().lineage.run_id = "the next".to_owned();
    assert!(scene.steps().is_empty(), "{:?}", scene.steps());
}

/// Two sites found the primary dead, and repeat that. The third has had answers ever since.
#[test]
fn an_answer_outweighs_an_older_report_of_death() {
    let mut scene = redis();
    let mut died = |ms: u64, answered: u64| {
        scene.dead("east", ago(ms));
        let status = scene.status("east").into();
        let seen = scene.view.seen.get_mut(&(scene.name(), member("east"))).unwrap();
        let own = seen.get_mut(&NodeId(1)).unwrap();
        (own.at, own.reach, own.last_up) = (ago(answered), Reach::Up(status), None);
        seen.values_mut().filter(|o| o.status().is_none()).for_each(|o| o.at = NOW);
        scene.steps()
    };
    assert_eq!(died(600, 100), ["start east -> north (death)"], "their clocks may be so far apart");
    assert_eq!(died(601, 100), [""; 0]);
}

/// The primary died three seconds ago. Its next process has run for `uptime_s`, and has answered all nodes but the leader.
fn restarted_unseen_by_the_leader(uptime_s: u64) -> Scene {
    let mut scene = redis();
    scene.dead("east", ago(3_000));
    let key = (scene.name(), member("east"));
    let refused = scene.view.seen[&key][&scene.view.me].clone();
    scene.answers("east", NOW, |status| (status.run_id, status.uptime_s) = ("next".to_owned(), uptime_s));
    scene.view.seen.get_mut(&key).unwrap().insert(scene.view.me, refused);
    scene
}

#[test]
fn a_refusal_from_before_a_restart_blocks_no_failover() {
    assert_eq!(restarted_unseen_by_the_leader(5).intent().cause, Cause::Death);
    let lasting = restarted_unseen_by_the_leader(6).proposed();
    assert!(
        matches!(lasting, Command::Block { reason: BlockReason::FenceUnproven { .. }, .. }),
        "{lasting:?}"
    );
}

#[test]
fn the_outage_of_a_restarted_primary_includes_the_time_of_a_block() {
    let mut scene = restarted_unseen_by_the_leader(0);
    let reason = BlockReason::NoCandidate { detail: "west has not reported its data yet".to_owned() };
    scene.group.blocked = Some(Block { reason, since: WALL });
    let (heard_at, _) = scene.view.last_of_primary(&scene.group).unwrap();
    assert!(heard_at <= ago(3_000));
    assert_eq!(scene.intent().detected_at, WALL.before(NOW.since(heard_at)));
}

#[test]
fn the_outage_of_a_restarted_primary_begins_when_its_standby_lost_the_link() {
    let detected_at = |unlinked_ms| {
        let mut scene = restarted_unseen_by_the_leader(0);
        for (name, at) in
            [("north", ago(unlinked_ms)), ("west", ago(unlinked_ms)), ("north", NOW), ("west", NOW)]
        {
            scene.answers(name, at, |status| {
                let MemberRole::Replica { link_up, .. } = &mut status.role else { panic!("{name}") };
                (*link_up, status.rtt_us) = (false, 0);
            });
        }
        scene.intent().detected_at
    };
    assert_eq!(detected_at(2_900), WALL.before(Duration::from_millis(2_900)));
    assert_eq!(detected_at(3_100), WALL, "the primary has answered since");
}

#[test]
fn a_new_leader_that_knows_only_an_old_answer_waits_for_the_other_nodes() {
    let starts = |dead_ms, leading_ms, unreported: Option<u64>| {
        let mut scene = redis();
        scene.dead("east", ago(dead_ms));
        scene.view.leading_since = ago(leading_ms);
        let seen = scene.view.seen.get_mut(&(scene.name(), member("east"))).unwrap();
        seen.retain(|node, _| Some(node.0) != unreported);
        scene.steps() == ["start east -> north (death)"]
    };
    assert!(!starts(20_000, 100, Some(3)));
    assert!(starts(20_000, 100, None) && starts(20_000, 500, Some(3)) && starts(3_000, 100, Some(3)));
}

#[test]
fn the_last_report_of_a_node_that_died_with_the_primary_ends_no_block() {
    let mut scene = redis();
    scene.group.blocked =
        Some(Block { reason: BlockReason::NoCandidate { detail: String::new() }, since: WALL });
    let linked = scene.status("north");
    scene.dead("east", ago(100));
    // A standby that was frozen has not noticed the end of its link yet.
    scene.answers("north", NOW, |status| *status = linked);
    let mut answers_at = |at| {
        let answer = Observation::new(at, Reach::Up(scene.status("east").into()));
        scene.view.seen.get_mut(&(scene.name(), member("east"))).unwrap().insert(NodeId(1), answer);
        scene.steps()
    };
    assert_eq!(answers_at(ago(110)), Vec::<String>::new());
    assert_eq!(answers_at(ago(90)), ["unblock"]);
}
