//! `west` is the only site that is left.

use crate::common::{self, RedisKeys};
use crate::rules::scene::{NOW, Scene, WALL, ago, member, of, redis};
use primacy_core::state::apply::RefoundRequest;
use primacy_core::{
    Cause, Command, Durability, GroupKind, NodeId, Phase, ProducerAnswers, SiteWaiver, SyncStage, SyncStandby,
};
use std::collections::BTreeMap;

const OTHERS: Option<&[&str]> = Some(&["east", "north"]);

fn refounded(mut scene: Scene, lost: Option<&[&str]>) -> Scene {
    scene.in_phase(Phase::Settle, Cause::Death);
    let lost = lost.map(|lost| lost.iter().map(|name| (scene.name(), member(name))).collect());
    let request = RefoundRequest {
        primaries: BTreeMap::new(),
        lost,
        by: "root@west".to_owned(),
        reason: None,
        at: WALL,
    };
    let mut state = scene.state();
    state.refound(20, vec![], &request).unwrap();
    scene.group = state.groups[&scene.name()].clone();
    for name in ["east", "north"] {
        scene.silent(name, ago(5_000));
    }
    scene
}

#[test]
fn the_last_redis_server_leads_unless_it_has_a_link_or_no_data() {
    let mut scene = refounded(redis(), OTHERS);
    assert!(scene.plans("east cannot be reached"), "the link of west shows that east runs");
    scene.answers("west", NOW, |s| (s.keys, s.condition.mark) = (0, None));
    assert!(scene.plans("no member that is left has any data"), "{:?}", scene.steps());
    scene.answers("west", NOW, |_| {});
    scene.commit(&scene.proposed());
    scene.confirm_promotion();
    assert!(scene.plans("open west"), "{:?}", scene.steps());
}

#[test]
fn a_survivor_serves_alone_only_by_the_word_of_an_operator_and_until_another_site_has_the_stream() {
    let mut scene = redis();
    scene.group.spec.keys().durability = Durability::Site;
    let mut scene = refounded(scene, None);
    scene.answers("west", NOW, |_| {});
    assert!(scene.plans("east, north cannot be reached") && !scene.group.may_degrade());
    scene.declare_off(Some("west"));
    scene.confirm_promotion();
    assert_eq!(scene.group.lost_sites.members.len(), 2);
    let (group, epoch) = (scene.name(), scene.group.epoch_last());
    for (degraded, waiver) in [(true, SiteWaiver::InForce), (false, SiteWaiver::Ended(epoch))] {
        scene.commit(&Command::AppointCopyNode {
            group: group.clone(),
            epoch,
            node: Some(NodeId(1)),
            degraded,
            at: WALL,
        });
        assert_eq!(scene.group.lost_sites.waiver, waiver);
    }
}

#[test]
fn stricter_keys_do_not_cover_the_earlier_writes_of_the_primary() {
    let mut scene = redis();
    scene.group.spec.keys().durability = Durability::Async;
    let mut spec = scene.group.spec.clone();
    spec.keys().durability = Durability::Site;
    scene.commit(&Command::ConfigureGroups {
        groups: vec![spec],
        prune: false,
        by: "ops".to_owned(),
        at: WALL,
    });
    assert_eq!(scene.group.lost_sites.waiver, SiteWaiver::Ended(scene.group.epoch_last()));
    assert!(scene.primary().was_async);
}

#[test]
fn a_lost_server_that_returns_with_data_is_admitted_only_when_its_site_has_a_node() {
    let mut scene = redis();
    scene.primary().fence.replicas.remove(&member("west"));
    scene.group.lost_sites.members.insert(member("west"));
    let is_admitted = |scene: &Scene| matches!(scene.proposed(), Command::ChangeFence { fence, .. } if fence.replicas.contains(&member("west")));
    assert!(is_admitted(&scene));
    scene.view.nodes.remove(&NodeId(3));
    assert!(!is_admitted(&scene));
    scene.answers("west", NOW, |s| s.keys = 0);
    assert!(is_admitted(&scene));
}

#[test]
fn the_last_kafka_cluster_acknowledges_until_a_standby_was_complete() {
    let mut kind = common::kafka();
    let GroupKind::Kafka(keys) = &mut kind else { panic!("the kind differs") };
    keys.durability = Durability::Site;
    let mut scene = refounded(of(kind), OTHERS);
    for _ in ["promote", "open"] {
        scene.commit(&scene.proposed());
    }
    assert!(scene.primary().member == member("west") && scene.primary().degraded);
    for (stage, answers) in
        [(SyncStage::Awaited, ProducerAnswers::Pass), (SyncStage::Complete, ProducerAnswers::Refuse)]
    {
        let standby = SyncStandby { stage, ..SyncStandby::appointed(member("east"), scene.group.revision) };
        for standby in [Some(standby), None] {
            let (group, revision) = (scene.name(), scene.group.revision);
            scene.commit(&Command::SetSyncStandby { group, revision, standby, node: None, at: WALL });
        }
        assert_eq!(scene.group.producer_answers(), answers);
    }
}

#[test]
fn of_several_kafka_clusters_that_are_left_the_operator_chooses() {
    let scene = refounded(of(common::kafka()), Some(&["east"]));
    assert!(scene.plans("nothing shows which member has the last records"), "{:?}", scene.steps());
    assert_eq!(scene.failover(Some("west"), true).start.unwrap().to, member("west"));
}
