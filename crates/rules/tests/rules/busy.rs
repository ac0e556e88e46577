//! A primary that works on one command does not notice a lost replica, and acknowledges what it wrote when
//! the command ends. So neither time nor detached replicas allow another member to take over.

use crate::common::RedisKeys;
use crate::rules::scene::{EPOCH, NOW, Scene, WALL, ago, member, redis, without};
use primacy_core::view::{BusyReport, LinkEnd, Observation, Reach};
use primacy_core::{
    ActionVerb, Block, BlockReason, Cause, FencePolicy, Hindrance, MaxLoss, NodeId, Phase, TransitionOutcome,
};
use primacy_rules::decide::check::{Request, failover};
use primacy_rules::decide::detect::observe;
use primacy_rules::decide::detect::{Health, expired, verdict};

const NOTHING: [&str; 0] = [];

impl Scene {
    /// `east` has not answered for `for_ms`. The node on its host saw it work until `until_ms` ago.
    fn busy(&mut self, for_ms: u64, until_ms: u64) {
        self.silent("east", ago(for_ms));
        let mut seen = self.view.seen[&(self.name(), member("east"))][&NodeId(1)].clone();
        let Reach::Down { busy_since, .. } = &mut seen.reach else { panic!("it is down") };
        *busy_since = Some(ago(for_ms));
        let seen = Observation { at: ago(until_ms), ..seen };
        observe(&mut self.view, &self.group, &member("east"), NodeId(1), seen);
    }

    fn health(&self) -> Health {
        verdict(&self.group, &member("east"), &self.view, NOW).health
    }
}

fn busy_for(ms: u64) -> Scene {
    let mut scene = redis();
    scene.busy(ms, 50);
    scene
}

#[test]
fn the_leader_waits_for_a_busy_primary_until_busy_max() {
    for fence in [FencePolicy::Witness, FencePolicy::None] {
        let mut scene = busy_for(9_900);
        scene.group.spec.keys().fence = fence;
        scene.primary().witness = (fence == FencePolicy::Witness).then_some(NodeId(1));
        assert_eq!((scene.health(), scene.steps()), (Health::Busy, NOTHING.map(str::to_owned).to_vec()));
        scene.busy(10_000, 50);
        assert_eq!(scene.steps(), ["block: east has worked on one command for 10.0 s and answers no client"]);
    }
}

#[test]
fn the_reason_is_committed_once() {
    let mut scene = busy_for(12_000);
    let reason =
        BlockReason::PrimaryHindered { member: member("east"), hindrance: Hindrance::Busy { ms: 10_000 } };
    scene.group.blocked = Some(Block { reason, since: WALL });
    assert_eq!(scene.steps(), NOTHING);
    scene.answers("east", NOW, |_| {});
    assert_eq!(scene.steps()[0], "unblock");
}

#[test]
fn a_busy_primary_is_killed_in_a_transition_if_the_group_allows_that() {
    let mut scene = busy_for(10_000);
    scene.group.spec.keys().may_kill = true;
    assert_eq!(scene.steps(), ["start east -> north (silence)"]);
    scene.in_phase(Phase::Fence, Cause::Silence);
    assert_eq!(scene.steps(), ["kill east"], "no replica is detached");

    // The node may not kill it. An operator is told, and the leader does not try again during the same
    // command.
    let mut failed = scene.group.transition.take().unwrap();
    failed.outcome = Some(TransitionOutcome::RolledBack);
    scene.group.history = [failed].into();
    assert!(scene.steps()[0].starts_with("block: east has worked"), "{:?}", scene.steps());
}

#[test]
fn no_replica_is_detached_from_a_busy_primary() {
    let mut scene = busy_for(2_000);
    scene.in_phase(Phase::Fence, Cause::Silence);
    assert_eq!(scene.steps(), NOTHING);
    scene.busy(10_000, 50);
    assert_eq!(scene.steps(), ["roll back: east works on one command"]);
}

#[test]
fn the_passive_bound_starts_at_the_last_busy_report() {
    let proven = |until_ms| {
        let mut scene = redis();
        scene.busy(9_000, until_ms);
        let t = scene.in_phase(Phase::Fence, Cause::Silence).clone();
        for standby in ["north", "west"] {
            scene.view.done.insert(scene.key(standby, ActionVerb::Detach), ago(8_000));
        }
        expired(&scene.group, &t, &scene.view, NOW).is_some()
    };
    assert!(proven(3_200) && !proven(3_199));
}

#[test]
fn silence_starts_at_the_last_busy_report() {
    let found = |until_ms| {
        let mut scene = redis();
        scene.busy(9_000, until_ms);
        (scene.health(), scene.steps())
    };
    assert_eq!(found(900), (Health::Suspected, vec![]));
    assert_eq!(found(1_001), (Health::Silent, vec!["start east -> north (silence)".to_owned()]));
}

#[test]
fn a_new_leader_waits_for_a_report_from_the_primarys_site() {
    let mut scene = redis();
    scene.silent("east", ago(2_000));
    scene.view.leading_since = ago(100);
    scene.view.heard.remove(&NodeId(1));
    assert_eq!(scene.steps(), NOTHING);
    scene.view.leading_since = ago(250);
    assert_eq!(scene.steps(), ["start east -> north (silence)"], "that node is gone as well");
}

/// The standbys dropped their links, as Redis does after two seconds. The answer is dated by its request,
/// which is older.
#[test]
fn a_standby_has_time_to_attach_again_after_the_command() {
    let mut scene = busy_for(9_000);
    scene.answers("east", ago(9_000), without("10.0.0.2"));
    scene.answers("east", NOW, without("10.0.0.2"));
    let refuses = |steps: &[String]| steps.iter().any(|step| step.contains("north"));
    assert!(!refuses(&scene.steps()), "{:?}", scene.steps());
}

#[test]
fn a_failover_by_an_operator_needs_the_command_to_end() {
    let request = Request {
        group: redis().name(),
        to: None,
        requested_by: "ops".to_owned(),
        reason: None,
        allow_data_loss: true,
        allow_differences: false,
        cause: Cause::Operator,
    };
    let starts = |may_kill| {
        let mut scene = busy_for(5_000);
        scene.group.spec.keys().may_kill = may_kill;
        let checked = failover(&scene.state(), &scene.view, &request, NOW, WALL).unwrap();
        checked.start.is_ok_and(|start| start.from == Some((member("east"), EPOCH)))
    };
    assert_eq!([starts(false), starts(true)], [false, true]);
}

/// The server is told to exit under load. It saves for six seconds, sends the rest of its stream, and exits.
#[test]
fn a_primary_that_saved_before_its_exit_loses_no_more_than_its_last_turn() {
    let steps = |saved: bool, witness_heard_ms: u64| {
        let mut scene = redis();
        scene.view.seen.remove(&(scene.name(), member("east")));
        scene.view.last_of_primary.clear();
        scene.answers("east", ago(6_500), |_| {});
        let answered = scene.view.last_of_primary.clone();
        if saved {
            let report = BusyReport { since: ago(6_300), at: ago(300) };
            scene.view.busy.insert((scene.name(), member("east")), report);
        }
        scene.dead("east", ago(100));
        scene.view.last_of_primary = answered;
        for rate in scene.view.rates.values_mut().flatten() {
            rate.peak_bytes = 10_000_000;
        }
        let report = scene.view.witnesses.values_mut().next().unwrap();
        (report.ended, report.heard_at) = (Some(LinkEnd::Reset), ago(witness_heard_ms));
        scene.group.spec.keys().max_loss = MaxLoss::Bytes(1 << 20);
        scene.steps().remove(0)
    };
    assert_eq!(steps(true, 100), "start east -> north (death)");
    let blocked = "block: failover would lose";
    assert!(steps(true, 5_000).starts_with(blocked), "a firewall may have reset the stream");
    assert!(steps(false, 100).starts_with(blocked), "it may have served clients until then");
}

/// Redis checks its replicas in every tenth turn of its timer, and that turn waits for the end of a command.
#[test]
fn slow_turns_of_the_event_loop_stretch_the_passive_bound() {
    let bound = |turn_ms: u64| {
        let mut scene = redis();
        for ms in (1..=10).rev() {
            scene.answers("east", ago(ms * 100), |s| s.rtt_us = turn_ms * 1_000);
        }
        scene.view.passive_bound(&scene.group).as_millis()
    };
    assert_eq!([1, 20, 80, 9_000].map(bound), [3_200, 3_200, 3_800, 6_000]);
}
