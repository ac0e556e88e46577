//! The Kafka cluster that gates wait for.

use super::kafka::kafka;
use super::outlook::outlook;
use super::scene::{NOW, Scene, ago, member};
use primacy_core::state::findings::FindingKind;
use primacy_core::view::{MirrorItem, SyncReport};
use primacy_core::{
    Cause, Command, Durability, GroupKind, GroupState, KafkaSpec, LagBudget, Loss, NodeId, OnNoSite, Phase,
    ProducerAnswers, Revision, WallTime,
};
use primacy_rules::decide::{lease, sync_standby};
use primacy_rules::report::assess::WriteAccess;

impl Scene {
    fn keys(&mut self) -> &mut KafkaSpec {
        let GroupKind::Kafka(kafka) = &mut self.group.spec.kind else { panic!("it is a Kafka group") };
        kafka
    }

    fn sync(&mut self) -> &mut SyncReport {
        self.report().sync.get_or_insert_default()
    }

    pub(crate) fn commit_at(&mut self, index: u64, command: &Command) {
        let mut state = self.state();
        state.apply(index, command).unwrap();
        self.group = state.groups[&self.name()].clone();
    }

    fn commits(&mut self, index: u64, step: &str) {
        assert_eq!(self.steps(), [step]);
        self.commit_at(index, &self.proposed());
    }

    /// `orders` has lacked records for long.
    fn trouble(&mut self) {
        let sync = self.sync();
        (sync.current_at, sync.working_at) = (Some(ago(60_000)), Some(NOW));
        sync.troubles.insert("orders".to_owned(), "orders-1: no leader".to_owned());
        sync.needed.insert("orders".to_owned());
    }

    fn west_reports(&mut self, change: impl Fn(&mut SyncReport)) {
        let mut report = self.report().clone();
        change(report.sync.insert(SyncReport {
            current_at: Some(NOW),
            working_at: Some(NOW),
            ..SyncReport::default()
        }));
        self.view.mirrors.insert((self.name(), member("west")), [(NodeId(2), report)].into());
    }

    fn released(&self) -> Vec<&str> {
        self.group.sync_standby().unwrap().released.iter().map(String::as_str).collect()
    }

    /// The site of the active cluster is lost with every report.
    fn lose_east(&mut self) {
        self.view.mirrors.clear();
        self.silent("east", ago(20_000));
    }
}

/// `north` keeps up, and was appointed at revision 100.
fn appointed() -> Scene {
    let mut scene = kafka(LagBudget::Auto);
    scene.keys().durability = Durability::Site;
    assert_eq!((scene.steps(), scene.group.producer_answers()), (vec![], ProducerAnswers::Refuse));
    scene.sync().current_at = Some(NOW);
    scene.commits(100, "north is Appointed");
    scene
}

fn complete() -> Scene {
    let mut scene = appointed();
    scene.view.copy_node_since.insert(scene.name(), ago(3_000));
    assert!(scene.steps().is_empty(), "a gate may have a lease from before");
    scene.view.copy_node_since.insert(scene.name(), ago(30_000));
    scene.commits(101, "north is Awaited");
    scene.sync().complete_for = Some(Revision(50));
    assert!(scene.steps().is_empty(), "that was for an earlier appointment");
    scene.sync().complete_for = Some(Revision(100));
    scene.commits(102, "north is Complete");
    scene
}

/// `orders` was released at revision 103.
fn degraded() -> Scene {
    let mut scene = complete();
    scene.keys().on_no_site = OnNoSite::Degrade;
    scene.trouble();
    scene.commits(103, "north is Appointed");
    scene
}

#[test]
fn only_a_node_that_knows_the_appointment_gets_a_lease() {
    let group = appointed().group;
    assert_eq!([0, 50, 100].map(|since| lease::knows_terms(&group, Revision(since))), [false, false, true]);
}

#[test]
fn a_failover_needs_the_proof_and_no_report() {
    let mut scene = complete();
    scene.lose_east();
    assert!(
        matches!(scene.proposed(), Command::StartTransition(t) if t.lost == Loss::Records(0) && t.to == member("north"))
    );
    scene.silent("north", ago(20_000));
    assert!(scene.why().ends_with("gates have waited for north, not for west"));

    let mut scene = appointed();
    scene.silent("east", ago(2_000));
    assert!(scene.why().ends_with("it is not proven that north has every acknowledged record"));
}

#[test]
fn a_standby_is_given_up_when_it_stalls_or_has_lost_records() {
    let faults: [fn(&mut Scene); 3] = [
        |scene| scene.sync().current_at = Some(ago(20_000)),
        |scene| scene.sync().has_lost = true,
        |scene| scene.silent("north", ago(20_000)),
    ];
    for (on_no_site, answers) in
        [(OnNoSite::Refuse, ProducerAnswers::Refuse), (OnNoSite::Degrade, ProducerAnswers::Pass)]
    {
        for fault in faults {
            let mut scene = complete();
            scene.keys().on_no_site = on_no_site;
            fault(&mut scene);
            scene.commits(103, "no synchronous standby");
            assert_eq!(scene.group.producer_answers(), answers);
        }
    }
}

#[test]
fn the_proof_outlasts_an_active_cluster_that_is_down() {
    let mut scene = complete();
    scene.group.spec.failover = primacy_core::FailoverMode::Manual;
    scene.lose_east();
    scene.commits(103, "block: the active cluster east is down");
    assert_eq!(scene.steps(), [""; 0]);
    assert_eq!(scene.failover(None, false).start.unwrap().lost, Loss::Records(0));
}

#[test]
fn further_topics_need_a_new_proof_and_an_earlier_plan_has_no_effect() {
    let mut scene = appointed();
    scene.view.copy_node_since.insert(scene.name(), ago(30_000));
    let (planned, mut spec) = (scene.proposed(), scene.group.spec.clone());
    spec.mirror_mut().unwrap().topics.push("more".to_owned());
    scene.commit_at(
        101,
        &Command::ConfigureGroups { groups: vec![spec], prune: false, by: String::new(), at: WallTime(0) },
    );
    scene.commit_at(102, &planned);
    assert_eq!(
        scene.group.sync_standby(),
        Some(&primacy_core::SyncStandby::appointed(member("north"), Revision(101)))
    );
}

#[test]
fn gates_do_not_begin_to_wait_while_every_standby_is_silent() {
    let (mut scene, spec) = (kafka(LagBudget::Auto), appointed().group.spec);
    for (standby, stops) in [("north", false), ("west", true)] {
        scene.silent(standby, ago(20_000));
        assert_eq!(sync_standby::would_stop_producers(&scene.group, &spec, &scene.view, NOW), stops);
    }
}

#[test]
fn a_partition_in_trouble_costs_neither_the_standby_nor_the_proof() {
    let mut scene = complete();
    scene.trouble();
    assert_eq!(scene.steps(), [""; 0]);
    assert!(
        sync_standby::notes(&scene.group, &scene.view)[1]
            .ends_with("refuse their producers: orders-1: no leader")
    );
    scene.silent("east", ago(20_000));
    assert!(matches!(scene.proposed(), Command::StartTransition(t) if t.lost == Loss::Records(0)));
}

#[test]
fn a_standby_is_given_up_for_trouble_that_cannot_stay_with_its_partition() {
    let faults: [fn(&mut Scene); 2] = [
        |scene| scene.sync().working_at = Some(ago(20_000)),
        |scene| {
            scene.keys().on_no_site = OnNoSite::Degrade;
            scene.sync().needed.extend((1..SyncReport::TROUBLES_MAX).map(|n| n.to_string()));
        },
    ];
    for fault in faults {
        let mut scene = complete();
        scene.trouble();
        fault(&mut scene);
        scene.commits(103, "no synchronous standby");
        assert_eq!(scene.steps(), [""; 0]);
    }
}

#[test]
fn a_partition_in_trouble_prevents_no_appointment() {
    let mut scene = kafka(LagBudget::Auto);
    scene.keys().durability = Durability::Site;
    scene.trouble();
    assert_eq!(scene.steps(), ["north is Appointed"]);
    scene.sync().copies_nothing = true;
    assert_eq!(scene.steps(), [""; 0]);
}

#[test]
fn lost_records_void_the_proof_and_other_producers_go_on() {
    let mut scene = complete();
    scene.trouble();
    scene.sync().has_lost = true;
    scene.commits(103, "north is Appointed");
    scene.commits(104, "north is Awaited");
    scene.sync().complete_for = Some(Revision(103));
    assert_eq!(scene.steps(), [""; 0]);
    scene.lose_east();
    assert!(scene.failover(Some("north"), false).start.is_err());
}

#[test]
fn another_cluster_at_the_address_of_the_standby_has_no_proof() {
    let mut scene = complete();
    scene.answers("north", NOW, |status| "another".clone_into(&mut status.run_id));
    scene.lose_east();
    assert!(scene.failover(Some("north"), false).start.is_err());
}

#[test]
fn a_third_cluster_takes_over_only_if_that_helps_a_producer() {
    let mut scene = complete();
    scene.trouble();
    scene.west_reports(|west| drop(west.troubles.insert("orders".to_owned(), String::new())));
    assert_eq!(scene.steps(), [""; 0]);
    scene.west_reports(|west| drop(west.troubles.insert("idle".to_owned(), String::new())));
    assert_eq!(scene.steps(), ["west is Appointed"]);
    scene.sync().needed.clear();
    assert_eq!(scene.steps(), [""; 0]);
}

#[test]
fn a_released_topic_is_held_again_in_stages() {
    let mut scene = degraded();
    assert_eq!(scene.released(), ["orders"]);
    assert_eq!(scene.group.producer_answers(), ProducerAnswers::WaitFor(&member("north")));
    *scene.sync() = SyncReport { working_at: Some(NOW), ..SyncReport::default() };
    assert!(scene.steps().is_empty(), "a new mirror knows of no trouble yet");
    scene.sync().recovered.insert("orders".to_owned());
    scene.commits(104, "north is Appointed");
    assert!(scene.released().is_empty() && !lease::knows_terms(&scene.group, Revision(103)));
    scene.commits(105, "north is Awaited");
}

#[test]
fn a_released_topic_counts_in_the_loss() {
    let mut scene = degraded();
    scene.silent("east", ago(2_000));
    assert_eq!(scene.failover(Some("north"), true).start.unwrap().lost, Loss::Unknown);
    scene.report().topics.push(MirrorItem { name: "orders".to_owned(), ..MirrorItem::default() });
    assert!(matches!(scene.failover(Some("north"), true).start.unwrap().lost, Loss::AboutRecords(7..)));
}

#[test]
fn a_group_that_begins_to_refuse_holds_every_topic() {
    let (mut scene, groups) = (degraded(), vec![complete().group.spec]);
    scene.commit_at(
        104,
        &Command::ConfigureGroups { groups, prune: false, by: String::new(), at: WallTime(0) },
    );
    assert_eq!((scene.released(), scene.group.sync_since()), (vec![], Revision(104)));
}

/// A failover with this loss, when the lease of the mirror is over.
fn rescuing(mut scene: Scene, lost: Loss) -> Scene {
    scene.lose_east();
    scene.view.mirror_granted.clear();
    scene.in_phase(Phase::Rescue, Cause::Silence).lost = lost;
    scene
}

#[test]
fn a_failover_is_given_up_if_its_proof_has_ended() {
    let [proven, ended] =
        [complete(), degraded()].map(|scene| rescuing(scene, Loss::Records(0)).steps().concat());
    assert!(proven.starts_with("rescue passed: north has every acknowledged record"), "{proven}");
    assert!(ended.ends_with("north is no longer proven to have every record"), "{ended}");
}

#[test]
fn only_a_proven_failover_counts_no_more_than_the_enforced_lag() {
    for (scene, counted) in [(complete(), Loss::AboutRecords(5)), (appointed(), Loss::Records(9))] {
        let mut scene = rescuing(scene, Loss::AboutRecords(2));
        let keys = scene.keys();
        (keys.durability, keys.enforce_lag, keys.mirror.max_lag) =
            (Durability::Local, true, LagBudget::Records(5));
        scene.transition().proof = Some(primacy_core::Proof::ProcessDead { evidence: vec![] });
        scene.commit_at(200, &scene.proposed());
        let (group, epoch) = (scene.name(), scene.transition().epoch);
        let export = Command::RecordOrphaned {
            group,
            epoch,
            member: member("east"),
            bytes: 900,
            records: Some(9),
            partitions: vec![],
            lost: None,
            at: WallTime(0),
        };
        scene.commit_at(201, &export);
        assert_eq!(scene.transition().lost, counted);
    }
}

#[test]
fn a_group_whose_gates_refuse_producers_does_not_serve_even_before_the_outage_is_recorded() {
    let mut scene = complete();
    assert_eq!(scene.assessed().state, GroupState::Serving);
    scene.primary().sync_standby = None;
    let assessed = scene.assessed();
    assert_eq!((assessed.writes, assessed.state), (WriteAccess::DirectOnly, GroupState::Blocked));
}

#[test]
fn refused_partitions_and_differences_are_problems() {
    let mut scene = complete();
    scene.report().notes.push("a limit".to_owned());
    assert_eq!(scene.findings(FindingKind::KafkaProblem), [""; 0]);
    scene.trouble();
    scene.report().differences.push("a user".to_owned());
    let problems = scene.findings(FindingKind::KafkaProblem);
    assert!(problems[0].starts_with("Partitions of orders take no writes"), "{problems:?}");
    assert!(problems[1].starts_with("Differences on north refuse a switchover"), "{problems:?}");
}

#[test]
fn with_the_proof_nothing_is_at_risk_however_old_the_sample_is() {
    for (mut scene, bytes) in [(complete(), Some(0)), (appointed(), None)] {
        scene.report().sampled_at = Some(ago(20_000));
        assert_eq!(outlook(&scene).at_risk.map(|risk| risk.bytes), bytes);
    }
}

#[test]
fn a_failover_says_that_producers_will_stop_without_a_third_cluster() {
    let warns = |scene: &Scene| {
        let checks = scene.failover(Some("north"), false).checks;
        checks.iter().any(|check| check.passed && check.detail.contains("stops producers"))
    };
    let mut scene = complete();
    assert!(!warns(&scene));
    scene.group.spec.members.retain(|m| m.name != member("west"));
    assert!(warns(&scene));
}
