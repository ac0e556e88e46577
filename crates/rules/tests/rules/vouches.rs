//! A node relies on the vouches of the node at a member's site, and probes for itself when they end.

use crate::rules::scene::{NOW, Scene, WEST, ago, member, redis, without};
use primacy_core::Entrance;
use primacy_core::view::vouch::{Grace, MemberWatch, Reliance, Vouch};
use primacy_core::view::{ClusterStatus, MemberStatus, Observation, PROBE_EVERY, Reach, Resources};
use primacy_core::{Cause, NodeId, Phase, Tuning};
use primacy_rules::decide::detect::{Health, verdict};
use std::time::Duration;

const EVERY: Duration = Duration::from_millis(250);
const PAUSE: Duration = Duration::from_millis(4_900);

fn answer(ms: u64, change: impl FnOnce(&mut MemberStatus)) -> Observation {
    let mut status = redis().status("east");
    change(&mut status);
    Observation { pause: PAUSE, ..Observation::new(ago(ms), Reach::Up(status.into())) }
}

fn watch(mut seen: Observation) -> MemberWatch {
    let mut watch = MemberWatch::default();
    watch.complete(&mut seen);
    watch
}

fn vouch(ms: u64, change: impl FnOnce(&mut MemberStatus)) -> Vouch {
    let seen = Observation { rate_peak_bytes: Some(77), ..answer(ms, change) };
    watch(seen).next_vouch(PROBE_EVERY, |_| None).unwrap()
}

/// A node that has asked the primary 4 s ago, and has a vouch of that age.
fn relying(ms: u64) -> MemberWatch {
    let mut watch = watch(answer(4_000, |_| {}));
    watch.rely(&vouch(ms, |status| status.offset_bytes = 1 << 30), EVERY, PAUSE, ago(ms)).unwrap();
    watch
}

/// What a node reports when its own probe gets no answer, after the `last` one did.
fn unanswered(watch: &mut MemberWatch, last: &Observation) -> Observation {
    let mut scene = redis();
    scene.misses(2, "east", 300);
    let mut seen = scene.view.seen[&(scene.name(), member("east"))][&NodeId(2)].clone();
    seen.last_up = last.last_answer().map(|(at, status)| (at, status.clone()));
    watch.complete(&mut seen);
    seen
}

/// The verdict while the node beside the primary is gone.
fn health(others: [Observation; 2]) -> Health {
    let mut scene = redis();
    scene
        .view
        .seen
        .insert((scene.name(), member("east")), [2, 3].map(NodeId).into_iter().zip(others).collect());
    verdict(&scene.group, &member("east"), &scene.view, NOW).health
}

#[test]
fn a_lost_site_is_found_down_after_from_the_last_answer() {
    assert_eq!(relying(1_000).vouched_until(), Some(ago(450)), "that leaves time for a probe and its report");
    let after = |ms| health([(); 2].map(|()| unanswered(&mut relying(ms), &answer(4_000, |_| {}))));
    assert_eq!([after(1_000), after(1_001)], [Health::Suspected, Health::Silent]);
}

#[test]
fn a_site_that_has_not_asked_counts_for_no_silence() {
    let own = answer(4_000, |_| {});
    assert_eq!(health([unanswered(&mut relying(3_000), &own), own]), Health::Up);
    assert_eq!(health([(); 2].map(|()| answer(5_401, |_| {}))), Health::Suspected);
}

#[test]
fn the_next_leader_gets_the_vouched_offset_and_rate() {
    let seen = unanswered(&mut relying(900), &answer(4_000, |_| {}));
    let (at, status) = seen.last_answer().unwrap();
    assert_eq!((at, status.offset_bytes, seen.rate_peak_bytes), (ago(900), 1 << 30, Some(77)));
}

#[test]
fn a_vouch_for_another_answer_ends_the_reliance() {
    let others = [
        vouch(0, |status| status.run_id.push('2')),
        vouch(0, |status| status.replid.push('2')),
        vouch(0, |status| status.min_replicas = 0),
        vouch(0, |status| status.notices_silence = false),
        vouch(0, |status| status.condition.writes_wait = true),
        vouch(0, without(WEST)),
    ];
    for other in others {
        let mut watch = relying(100);
        assert_eq!(watch.rely(&other, EVERY, PAUSE, NOW), None);
        assert_eq!(watch.vouched_until(), None);
    }
}

#[test]
fn no_vouch_hides_a_changed_answer_to_an_earlier_question() {
    let (mut watch, mut open) = (relying(900), answer(950, |status| status.min_replicas = 0));
    watch.complete(&mut open);
    assert_eq!(watch.vouched_until(), None);
    assert_eq!(unanswered(&mut watch, &open).last_answer(), open.last_answer());
}

#[test]
fn a_node_with_a_broken_path_neither_relies_nor_vouches() {
    let mut watch = relying(100);
    unanswered(&mut watch, &answer(4_000, |_| {}));
    assert_eq!(watch.rely(&vouch(0, |_| {}), EVERY, PAUSE, NOW), None);
    assert_eq!((watch.vouched_until(), watch.next_vouch(PROBE_EVERY, |_| None)), (None, None));
}

#[test]
fn a_delayed_vouch_saves_no_probe() {
    let mut watch = watch(answer(4_000, |_| {}));
    watch.rely(&vouch(550, |_| {}), EVERY, PAUSE, NOW);
    assert_eq!(watch.vouched_until(), None);
}

#[test]
fn each_answer_is_vouched_for_once() {
    let mut watch = watch(answer(500, |_| {}));
    let times = [None, None, Some(ago(250)), None]
        .map(|at| watch.next_vouch(PROBE_EVERY, |_| at).map(|vouch| vouch.at));
    assert_eq!(times, [Some(ago(500)), None, Some(ago(250)), None]);
}

fn copied_by(scene: &mut Scene, node: u64, entrance: Entrance) {
    scene.group.primary.as_mut().unwrap().copy_node = Some(NodeId(node));
    scene.group.spec.redis_mut().unwrap().entrance = entrance;
}

#[test]
fn a_transition_a_remote_copy_with_short_leases_and_a_short_down_after_need_own_probes() {
    let pause = |change: fn(&mut Scene)| {
        let mut scene = redis();
        change(&mut scene);
        Reliance::of(&scene.group, NodeId(2))?.pause
    };
    assert_eq!(pause(|_| {}), Some(PAUSE));
    assert_eq!(pause(|scene| copied_by(scene, 2, Entrance::Gate)), None);
    assert_eq!(pause(|scene| copied_by(scene, 2, Entrance::Direct)), Some(PAUSE));
    assert_eq!(pause(|scene| copied_by(scene, 3, Entrance::Gate)), Some(PAUSE));
    assert_eq!(pause(|scene| scene.group.spec.down_after_ms = 999), None);
    assert_eq!(pause(|scene| _ = scene.in_phase(Phase::Fence, Cause::Silence)), None);
    assert_eq!(pause(|scene| _ = scene.in_phase(Phase::Settle, Cause::Silence)), Some(PAUSE));
}

#[test]
fn a_vouch_for_the_primary_covers_a_standby_while_both_show_the_link() {
    let scene = redis();
    let address = &scene.group.spec.member(&member("west")).unwrap().address;
    let last = answer(4_000, |status| *status = scene.status("west"));
    let (mut primary, mut west) = (relying(100), watch(last.clone()));
    primary.expire(NOW);
    assert!(primary.covers(&west, address));

    let mut late = relying(550);
    late.expire(NOW);
    assert!(!late.covers(&west, address));

    let mut alone = watch(answer(0, without(WEST)));
    alone.next_vouch(PROBE_EVERY, |_| None).unwrap();
    assert!(!alone.covers(&west, address));

    unanswered(&mut west, &last);
    assert!(!primary.covers(&west, address));
}

#[test]
fn no_node_vouches_for_a_kafka_cluster_that_is_unavailable() {
    let vouches = |unavailable_ms| {
        let cluster = ClusterStatus { unavailable_ms, ..ClusterStatus::default() };
        let seen = answer(0, |status| *status = MemberStatus::cluster("id".into(), "4.0".into(), cluster, 0));
        watch(seen).next_vouch(PROBE_EVERY, |_| None).is_some()
    };
    assert_eq!([0, 2_000].map(vouches), [true, false]);
}

#[test]
fn growing_data_is_no_event_and_a_new_memory_limit_is() {
    let with = |limit_mib: u64, free_mib: u64| {
        let resources = Resources {
            limit_bytes: limit_mib << 20,
            free_bytes: free_mib << 20,
            unbounded: false,
            save_failed: false,
            diskless_load: false,
            tuning: Tuning { backlog_bytes: 1 << 20, large_buffer: Some(true), diskless_sync: true },
        };
        answer(0, |status| status.condition.resources = Some(resources)).reach
    };
    assert!(!with(1_000, 500).is_news_after(&with(1_000, 600)));
    assert!(with(900, 500).is_news_after(&with(1_000, 500)));
}

#[test]
fn only_a_lagging_node_with_many_groups_waits_longer_for_vouches() {
    let graces = |groups| {
        let mut grace = Grace::default();
        [(0, 49), (1, 100), (5, 60), (6, 60), (7, 9_000), (11, 0), (12, 0)].map(|(second, lag_ms)| {
            let now = NOW.after(Duration::from_secs(second));
            grace.after_lag(Duration::from_millis(lag_ms), groups, now).as_millis()
        })
    };
    assert_eq!(graces(31), [0, 800, 800, 480, 2_000, 2_000, 0]);
    assert_eq!(graces(30), [0; 7]);
}
