#![allow(clippy::unwrap_used)]

use super::drill::{check, delays_end, delays_start};
use super::*;
use primacy_core::view::{CanaryFailure, CanaryMeasure, View};
use primacy_core::{
    CanaryMode, CanaryResult, Command, Draft, Epoch, FailoverMode, GroupKind, GroupSpec, MemberSpec, Moment,
    Policy, Probe, RedisSpec, RunKind, RunStep, WallTime,
};

const STEP: &str = "drill 1 of shop, step 1";

/// A group with a canary, and two nodes with a path each that has worked under epoch 5.
struct Scene {
    state: State,
    view: View,
    seconds: u64,
}

fn shop() -> GroupName {
    "shop".parse().unwrap()
}

fn step(after: Vec<u32>) -> RunStep {
    RunStep { after, epoch: Some(Epoch(9)), ..RunStep::new(shop(), None, None, 0, Some(1_000)) }
}

impl Scene {
    fn new() -> Scene {
        let member = |site: &str| MemberSpec {
            name: site.parse().unwrap(),
            site: site.parse().unwrap(),
            address: format!("{site}:6379").parse().unwrap(),
            priority: 100,
            probe: Probe::Native,
        };
        let spec = GroupSpec {
            name: shop(),
            kind: GroupKind::Redis(RedisSpec::default()),
            failover: FailoverMode::Automatic,
            down_after_ms: 1_000,
            policy: Policy { canary: CanaryMode::Always, ..Policy::default() },
            members: vec![member("east"), member("west")],
        };
        let (mut state, mut view) = (State::default(), View::default());
        state
            .apply(
                1,
                &Command::ConfigureGroups {
                    groups: vec![spec],
                    prune: false,
                    by: String::new(),
                    at: WallTime(1),
                },
            )
            .unwrap();
        let measure = Some(CanaryMeasure {
            first_epoch: Epoch(5),
            last_epoch: Epoch(5),
            outage: Duration::from_millis(40),
            read_delay: Duration::ZERO,
            lost_writes: 0,
        });
        for node in [NodeId(1), NodeId(2)] {
            let paths = vec![CanaryPath { name: "gate".to_owned(), measure, ..CanaryPath::default() }];
            view.nodes.insert(node, "east".parse().unwrap());
            view.canaries.insert((shop(), node), CanaryReport { step: Some(STEP.to_owned()), paths });
        }
        Scene { state, view, seconds: 0 }
    }

    fn at(&mut self, seconds: u64, heard: &[u64]) {
        self.seconds = seconds;
        self.view.heard.extend(heard.iter().map(|node| (NodeId(*node), Moment(seconds * 1_000_000))));
    }

    fn facts(&self) -> Facts<'_> {
        let us = self.seconds * 1_000_000;
        Facts { state: &self.state, view: &self.view, now: Moment(us), wall: WallTime(us) }
    }

    fn path(&mut self, node: u64) -> &mut CanaryPath {
        &mut self.view.canaries.get_mut(&(shop(), NodeId(node))).unwrap().paths[0]
    }

    fn measure(&mut self, node: u64) -> &mut CanaryMeasure {
        self.path(node).measure.as_mut().unwrap()
    }

    fn fail(&mut self, node: u64) {
        self.path(node).failure =
            Some(CanaryFailure { after: Duration::from_secs(5), reason: "NOAUTH".to_owned() });
    }

    /// After what time the step fails, if it has to wait.
    fn delay(&self, after: Vec<u32>) -> Option<Duration> {
        let waited = Duration::from_secs(self.seconds);
        delays_start(&self.facts(), RunKind::Drill, &step(after), STEP, waited).map(|(within, _)| within)
    }

    fn result(&self) -> Option<CanaryResult> {
        let mut step = step(vec![]);
        let waits = delays_end(&self.facts(), RunKind::Drill, &mut step, STEP);
        assert_eq!(waits, step.canary.is_none());
        step.canary
    }
}

#[test]
fn a_group_leaves_home_only_when_every_path_works_and_always_goes_back() {
    let mut scene = Scene::new();
    assert_eq!(scene.delay(vec![]), None);
    scene.path(2).measure = None;
    assert!(scene.delay(vec![]).is_some() && scene.delay(vec![0]).is_some());
    assert_eq!(delays_start(&scene.facts(), RunKind::Evacuation, &step(vec![]), STEP, Duration::ZERO), None);
    scene.at(45, &[1, 2]);
    assert!(scene.delay(vec![]).is_some() && scene.delay(vec![0]).is_none());
    scene.fail(2);
    assert_eq!((scene.delay(vec![]), scene.delay(vec![0])), (Some(Duration::ZERO), None));
    assert_eq!(check(&scene.facts(), &shop()).unwrap().detail, "the canary fails at gate of n2: NOAUTH");
    scene.at(60, &[1]);
    assert_eq!(scene.delay(vec![]), None, "a node that is down has no clients");
    scene.view.canaries.values_mut().for_each(|report| report.paths.clear());
    assert!(!check(&scene.facts(), &shop()).unwrap().passed);
}

#[test]
fn a_step_passes_when_every_path_has_seen_the_whole_change_without_a_loss_and_within_the_objective() {
    let problem = |change: fn(&mut Scene)| {
        let mut scene = Scene::new();
        scene.measure(1).last_epoch = Epoch(9);
        assert_eq!(scene.result(), None, "n2 has not written to the new primary");
        scene.measure(2).last_epoch = Epoch(9);
        change(&mut scene);
        scene.result().unwrap().problem.unwrap_or_default()
    };
    assert_eq!(problem(|_| ()), "");
    assert!(problem(|scene| scene.measure(2).lost_writes = 3).contains("n2 has lost 3"));
    assert!(problem(|scene| scene.measure(2).outage = Duration::from_secs(2)).contains("for 2000 ms"));
    assert!(problem(|scene| scene.measure(2).first_epoch = Epoch(9)).contains("has not measured"));
    let fails = |scene: &mut Scene| {
        scene.measure(2).last_epoch = Epoch(5);
        scene.fail(2);
        assert_eq!(scene.result(), None, "it may recover");
        scene.at(10, &[1, 2]);
    };
    assert!(problem(fails).contains("NOAUTH"));
    let is_silent = |scene: &mut Scene| {
        scene.view.canaries.get_mut(&(shop(), NodeId(2))).unwrap().step = None;
        scene.at(45, &[1, 2]);
    };
    assert!(problem(is_silent).contains("n2 has not reported"));
}

#[test]
fn a_failing_path_is_a_period_that_outlasts_a_leader_and_each_loss_is_recorded_once() {
    let mut scene = Scene::new();
    let mut draft = Draft::new(&scene.state.admin.journal, WallTime(0));
    scene.path(1).lost_total = 7;
    assert!(record(&scene.facts(), &mut draft).is_empty());
    scene.at(20, &[1, 2]);
    scene.path(1).lost_total = 9;
    scene.fail(2);
    record(&scene.facts(), &mut draft);
    let period = record(&scene.facts(), &mut draft).into_values().next().unwrap();
    assert_eq!(period.from, WallTime(15_000_000));
    scene.path(1).lost_total = 1;
    record(&scene.facts(), &mut draft);
    let alerts: Vec<_> = draft.progress.alerts.iter().map(|alert| alert.summary.as_str()).collect();
    assert_eq!(
        alerts,
        [7, 2, 1].map(|lost| format!("the canary has lost acknowledged writes: {lost} at gate of n1"))
    );

    scene.view.canaries.remove(&(shop(), NodeId(2)));
    assert!(record(&scene.facts(), &mut draft).is_empty());
    draft.progress.open.push(period);
    assert_eq!(record(&scene.facts(), &mut draft).len(), 1);

    assert_eq!(draft.progress.canary_losses.len(), 1);
    *scene.path(1) = CanaryPath { name: "another gate".to_owned(), ..CanaryPath::default() };
    record(&scene.facts(), &mut draft);
    assert!(draft.progress.canary_losses.is_empty());
}
