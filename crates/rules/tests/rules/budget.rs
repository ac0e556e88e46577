//! The loss budget: the default lets a standby in sync take over at any write rate, and no standby that is far behind.

use crate::common::RedisKeys;
use crate::rules::scene::{NOW, Scene, ago, member, reads_to, redis, replica_of};
use primacy_core::view::{Observation, Reach};
use primacy_core::{ActionVerb, Block, Cause, Command, Loss, LossTime, MaxLoss, Moment, NodeId, Phase};
use primacy_rules::decide::check::{blocks_under_load, lost_host};
use primacy_rules::decide::detect::observe;
use std::time::Duration;

const START: [&str; 1] = ["start east -> north (silence)"];
/// How long the nodes have watched the primary.
const WATCHED_MS: u64 = 30_000;
/// The age of the primary's last answer when the failover is planned.
const SILENT_MS: u64 = 1_100;

/// The offset of a primary that writes so many bytes a second, by the time for which it was watched.
fn steady(bytes_per_second: u64) -> impl Fn(u64) -> u64 + Copy {
    move |ms| 5_000 + ms * bytes_per_second / 1_000
}

/// The primary has answered every 100 ms until `last`. Its standbys have what it had `behind_ms` before that.
fn written(offset_at: impl Fn(u64) -> u64, behind_ms: u64, last: Moment) -> Scene {
    let mut scene = redis();
    scene.group.spec.keys().max_loss = MaxLoss::Auto;
    scene.view.growth.clear();
    scene.view.last_of_primary.clear();
    let peak = (100..=WATCHED_MS).step_by(100).map(|ms| (offset_at(ms) - offset_at(ms - 100)) * 10).max();
    for ms in (0..=WATCHED_MS).step_by(100) {
        let mut status = scene.status("east");
        status.offset_bytes = offset_at(ms);
        let seen =
            Observation::new(last.before(Duration::from_millis(WATCHED_MS - ms)), Reach::Up(status.into()));
        for node in (1..=3).map(NodeId) {
            observe(
                &mut scene.view,
                &scene.group,
                &member("east"),
                node,
                Observation { rate_peak_bytes: peak, ..seen.clone() },
            );
        }
    }
    for name in ["north", "west"] {
        scene.answers(name, NOW, reads_to(offset_at(WATCHED_MS - behind_ms)));
    }
    scene
}

/// The scene of `written`, after the primary and the node beside it have been silent for longer than `down_after`.
fn host_lost(offset_at: impl Fn(u64) -> u64, behind_ms: u64) -> Scene {
    let mut scene = written(offset_at, behind_ms, ago(SILENT_MS));
    let rates = scene.view.rates.clone();
    scene.silent("east", ago(SILENT_MS));
    scene.view.rates = rates;
    scene.view.heard.insert(NodeId(1), ago(SILENT_MS));
    scene.view.witnesses.clear();
    scene
}

impl Scene {
    fn forecast(&self) -> Option<String> {
        lost_host(&self.group, &self.view, Duration::ZERO, NOW).map(|would_block| would_block.to_string())
    }
}

#[test]
fn a_standby_in_sync_takes_over_at_any_rate() {
    for rate in [0, 100_000, 3_000_000, 30_000_000, 3_000_000_000] {
        for behind_ms in [0, 300] {
            let start = host_lost(steady(rate), behind_ms).intent();
            let lag_ms = if rate == 0 { 0 } else { behind_ms };
            // Half a second to detach the standbys, the passive bound, and a turn of the event loop.
            let window_ms = SILENT_MS + 500 + 3_200 + 10;
            assert_eq!(start.lost_time, Some(LossTime { lag_ms, window_ms, ..LossTime::default() }));
            assert!(start.lost.bytes().unwrap() >= (lag_ms + window_ms) * rate / 1_000, "{start:?}");
        }
    }
}

#[test]
fn a_standby_that_is_far_behind_blocks_however_little_it_lacks() {
    assert_eq!(host_lost(steady(100), 4_000).steps(), START);
    let scene = host_lost(steady(100), 5_100);
    assert!(scene.steps()[0].ends_with("bytes, which is more than max_loss allows"), "{:?}", scene.steps());
    let why = scene.plan().wait.unwrap().reason;
    assert_eq!(why, "an operator must accept the loss: north is about 6 s behind (max_loss auto)");
}

#[test]
fn a_duration_limits_lag_and_window_together() {
    let mut scene = host_lost(steady(100), 300);
    scene.group.spec.keys().max_loss = MaxLoss::Ms(5_110);
    assert_eq!(scene.steps(), START);
    scene.group.spec.keys().max_loss = MaxLoss::Ms(5_109);
    assert!(scene.steps()[0].starts_with("block: "));
}

#[test]
fn a_new_leader_knows_the_lag_from_the_offsets_that_the_nodes_saw() {
    let mut scene = host_lost(steady(100), 300);
    let offsets = scene.view.growth.remove(&scene.name()).unwrap().offsets().to_vec();
    let report = scene.view.seen[&(scene.name(), member("east"))][&NodeId(3)].clone();
    observe(&mut scene.view, &scene.group, &member("east"), NodeId(3), report.clone());
    assert!(scene.plan().wait.unwrap().reason.contains("no node knows how far north is behind"));
    observe(&mut scene.view, &scene.group, &member("east"), NodeId(3), Observation { offsets, ..report });
    assert_eq!(scene.intent().lost_time.unwrap().lag_ms, 300);
}

#[test]
fn a_burst_that_has_ended_is_not_taken_for_a_rate() {
    let start = host_lost(|ms| if ms < WATCHED_MS - 2_000 { 5_000 } else { 2_005_000 }, 0).intent();
    assert!((2_000_000..5_000_000).contains(&start.lost.bytes().unwrap()), "{start:?}");
}

/// The failover starts late, because the group was paused.
#[test]
fn the_window_ends_when_the_primary_must_have_noticed_that_its_standbys_are_gone() {
    let mut scene = written(steady(100), 0, ago(25_000));
    scene.silent("east", ago(25_000));
    scene.view.witnesses.clear();
    assert_eq!(
        scene.intent().lost_time.unwrap().window_ms,
        25_000 + 500 + 3_200 + 10,
        "they have their links"
    );
    for (name, at) in [("north", ago(24_000)), ("west", ago(24_000)), ("north", NOW), ("west", NOW)] {
        scene.answers(name, at, |status| {
            (status.role, status.offset_bytes) = (replica_of("10.0.0.1", 6379, false, 8_000), 8_000);
            status.rtt_us = 0;
        });
    }
    assert_eq!(scene.intent().lost_time.unwrap().window_ms, 1_000 + 3_200 + 10);
}

#[test]
fn a_late_proof_does_not_widen_the_window() {
    let mut scene = written(steady(100), 0, ago(20_000));
    scene.silent("east", ago(20_000));
    scene.view.witnesses.clear();
    scene.in_phase(Phase::Fence, Cause::Silence);
    for name in ["north", "west"] {
        scene.view.done.insert(scene.key(name, ActionVerb::Detach), ago(19_000));
    }
    let Command::ConfirmFence { lost_time, .. } = scene.proposed() else { panic!("{:?}", scene.steps()) };
    assert_eq!(lost_time, Some(LossTime { lag_ms: 0, window_ms: 1_000 + 3_200 + 10, ..LossTime::default() }));
}

/// The primary refused the nodes for long, and went on serving.
#[test]
fn what_only_a_member_with_priority_0_received_for_long_is_a_lag() {
    let mut scene = written(steady(100), 0, ago(25_000));
    scene.silent("east", ago(25_000));
    scene.view.witnesses.clear();
    scene.group.spec.members[2].priority = 0;
    assert_eq!(scene.steps(), START);
    scene.answers("west", NOW, reads_to(10_000));
    assert!(scene.steps()[0].starts_with("block: "), "{:?}", scene.steps());
}

#[test]
fn the_forecast_agrees_with_the_decision() {
    let budgets =
        [MaxLoss::Auto, MaxLoss::Ms(3_000), MaxLoss::Ms(15_000), MaxLoss::Bytes(1 << 20), MaxLoss::Any];
    let mut blocked = 0;
    for (rate, behind_ms) in [(50_000, 0), (300_000, 0), (50_000, 7_000)] {
        for budget in budgets {
            let (mut before, mut after) =
                (written(steady(rate), behind_ms, NOW), host_lost(steady(rate), behind_ms));
            (before.group.spec.keys().max_loss, after.group.spec.keys().max_loss) = (budget, budget);
            assert_eq!(before.forecast().is_some(), after.steps() != START, "{rate} {behind_ms} {budget}");
            blocked += u32::from(before.forecast().is_some());
        }
    }
    assert_eq!(blocked, 5);
}

#[test]
fn the_forecast_names_the_remedy() {
    let mut scene = written(steady(300_000), 0, NOW);
    assert_eq!(blocks_under_load(&scene.group.spec, &scene.view.times), None);
    scene.group.spec.keys().max_loss = MaxLoss::Bytes(1 << 20);
    assert!(scene.forecast().unwrap().ends_with("and max_loss is 1 MiB. Set max_loss = \"auto\""));
    assert!(
        blocks_under_load(&scene.group.spec, &scene.view.times)
            .unwrap()
            .contains("from about 82 KB of writes")
    );
    assert!(
        written(steady(100), 7_000, NOW)
            .forecast()
            .unwrap()
            .ends_with("Let north at 10.0.0.2 catch up, or raise max_loss")
    );
    for name in ["north", "west"] {
        scene.dead(name, ago(100));
    }
    let told = "no standby could be promoted. Start Redis on 10.0.0.2, or start Redis on 10.0.0.3";
    assert!(scene.forecast().unwrap().ends_with(told));
}

#[test]
fn a_block_names_the_budget_that_holds_now() {
    let mut scene = host_lost(steady(100_000), 300);
    scene.group.spec.keys().max_loss = MaxLoss::Bytes(1_024);
    let Command::Block { reason, at, .. } = scene.proposed() else { panic!("{:?}", scene.steps()) };
    scene.group.blocked = Some(Block { reason, since: at });
    assert_eq!(scene.steps(), [""; 0]);
    scene.group.spec.keys().max_loss = MaxLoss::Bytes(2_048);
    assert!(scene.steps()[0].ends_with("(budget 2 KiB)"), "{:?}", scene.steps());

    let running = scene.in_phase(Phase::Fence, Cause::Silence);
    running.lost = Loss::AboutBytes(1);
    assert!(scene.group.transition_as_it_stands().unwrap().lost.bytes() > Some(2_048));
}
