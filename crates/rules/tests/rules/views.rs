//! How a leader interprets what the nodes see.

use crate::common;
use crate::rules::scene::{EPOCH, NOW, Scene, ago, member, of, redis, replica_of};
use primacy_core::view::{MirrorReport, View};
use primacy_core::{GroupKind, NodeId, SiteName};
use primacy_rules::decide::detect::{Health, verdict};

#[test]
fn more_than_half_of_the_sites_make_a_quorum() {
    let quorum = |sites: u64| {
        let nodes = (0..sites).map(|id| (NodeId(id), SiteName::new(format!("s{id}")).unwrap()));
        View { nodes: nodes.collect(), ..View::default() }.site_quorum()
    };
    assert_eq!([1, 2, 3, 4, 5].map(quorum), [1, 2, 2, 3, 3]);
}

#[test]
fn the_answer_with_the_highest_offset_in_the_lineage_is_remembered() {
    let mut scene = redis();
    let mut last = |run_id: &str, history: &str, offset_bytes: u64| {
        scene.answers("east", NOW, |s| {
            (s.run_id, s.replid, s.offset_bytes) = (run_id.to_owned(), history.to_owned(), offset_bytes);
        });
        scene.view.last_of_primary(&scene.group).unwrap().1.offset_bytes
    };
    assert_eq!(last("run-east", "h1", 6_000), 6_000);
    assert_eq!(last("run-east", "h1", 5_500), 6_000, "another node saw that before");
    assert_eq!(last("another", "h1", 9_000), 6_000, "it loaded a snapshot");
    assert_eq!(last("run-east", "h9", 9_000), 6_000, "it follows another source");
    assert_eq!(last("run-east", "h0", 6_001), 6_001, "it has the previous replication id");
}

#[test]
fn a_standby_with_a_link_to_the_primary_disproves_its_death() {
    let health = |host: &str, port: u16, link_up: bool, seen_ms: u64| {
        let mut scene: Scene = redis();
        scene.dead("east", ago(1_500));
        scene.view.seen.remove(&(scene.name(), member("west")));
        scene.answers("west", ago(seen_ms), |s| {
            s.role = replica_of(host, port, link_up, 5_000);
        });
        verdict(&scene.group, &member("east"), &scene.view, NOW).health
    };
    assert_eq!(health("10.0.0.1", 6379, false, 0), Health::Dead);
    assert_eq!(health("10.0.0.1", 6379, true, 0), Health::Silent, "only silence counts");
    assert_eq!(health("10.0.0.1", 6379, true, 501), Health::Dead, "it was up a while ago");
    assert_eq!(health("10.0.0.1", 6380, true, 0), Health::Dead, "to another server on the same host");
    assert_eq!(health("10.0.0.9", 6379, true, 0), Health::Dead);
}

#[test]
fn only_a_kafka_member_has_a_cluster_status() {
    let speaks = |kind| {
        let scene = of(kind);
        let (_, status) = scene.view.freshest(&scene.name(), &member("east")).unwrap();
        status.as_cluster().is_some()
    };
    assert_eq!([common::redis(), GroupKind::Endpoint, common::kafka()].map(speaks), [false, false, true]);
}

#[test]
fn the_progress_of_a_mirror_is_no_news_and_its_trouble_is() {
    let before = MirrorReport::nothing(ago(1_000), EPOCH);
    let news = |change: fn(&mut MirrorReport)| {
        let mut report = MirrorReport::nothing(NOW, EPOCH);
        change(&mut report);
        report.is_news_after(&before)
    };
    assert!(!news(|r| (r.done_records, r.lag.records) = (100, 7)));
    assert!(news(|r| r.running = true));
    assert!(news(|r| r.trouble = Some("oslo does not answer".to_owned())));
}
