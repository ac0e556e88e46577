//! The Kafka cluster that gates wait for.

use super::kafka::kafka;
use super::scene::{NOW, Scene, ago, member};
use primacy_core::view::SyncReport;
use primacy_core::{
    Command, Durability, GroupKind, KafkaSpec, LagBudget, Loss, OnNoSite, ProducerAnswers, Revision,
    WallTime, lease,
};

impl Scene {
    fn keys(&mut self) -> &mut KafkaSpec {
        let GroupKind::Kafka(kafka) = &mut self.group.spec.kind else { panic!("it is a Kafka group") };
        kafka
    }

    fn sync(&mut self) -> &mut SyncReport {
        self.report().sync.get_or_insert_default()
    }

    fn commit_at(&mut self, index: u64, command: &Command) {
        let mut state = self.state();
        state.apply(index, command).unwrap();
        self.group = state.groups[&self.name()].clone();
    }

    fn commits(&mut self, index: u64, step: &str) {
        assert_eq!(self.steps(), [step]);
        self.commit_at(index, &self.proposed());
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

#[test]
fn only_a_node_that_knows_the_appointment_gets_a_lease() {
    let group = appointed().group;
    assert_eq!(
        [0, 50, 100].map(|since| lease::knows_sync_standby(&group, Revision(since))),
        [false, false, true]
    );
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
    assert!(scene.steps().is_empty());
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
        assert_eq!(
            primacy_core::sync_standby::would_stop_producers(&scene.group, &spec, &scene.view, NOW),
            stops
        );
    }
}
