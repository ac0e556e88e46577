//! Kafka groups: the gates are the fence, and the mirror brings the rest to the candidate before it stops.

use crate::common;
use crate::rules::scene::{EPOCH, NEXT, NOW, Scene, WALL, ago, gate_report, member, of};
use primacy_core::view::{
    Alignment, ConnectFailure, Facts, MemberRole, MemberStatus, MirrorEnding, MirrorItem, MirrorMode,
    MirrorReport, OrphanExport, Reach, Reset,
};
use primacy_core::{
    Block, BlockReason, Cause, Command, Entrance, Epoch, FailoverMode, GroupKind, LagBudget, Loss,
    MirrorEngine, MirrorSpec, NodeId, OrphanedPartition, Phase,
};
use primacy_rules::decide::check::{CheckResults, switchover};
use primacy_rules::decide::lease;
use primacy_rules::decide::writes::block_remedies;

/// `east` is active. n2 mirrors 1,000 records a second to `north`, which lacks 7. Each node has an open gate.
pub(super) fn kafka(max_lag: LagBudget) -> Scene {
    let mut scene = of(common::kafka());
    scene.group.spec.mirror_mut().unwrap().max_lag = max_lag;
    let mut report = MirrorReport::nothing(NOW, EPOCH);
    (report.running, report.mode, report.sampled_at) = (true, MirrorMode::Live, Some(ago(100)));
    (report.lag.records, report.sampled_records_per_second) = (7, 1_000);
    scene.view.mirrors.insert((scene.name(), member("north")), [(NodeId(2), report)].into());
    scene.view.mirror_granted.insert((scene.name(), member("north")), (NodeId(2), ago(1_500)));
    for node in 1..=3 {
        scene.view.granted.insert((scene.name(), NodeId(node)), ago(1_500));
        scene.gate(node, EPOCH, true);
    }
    scene
}

/// `east` has been silent for 2 s. The last sample is 100 ms older.
fn lost(max_lag: LagBudget) -> Scene {
    let mut scene = kafka(max_lag);
    scene.report().sampled_at = Some(ago(2_100));
    scene.silent("east", ago(2_000));
    scene
}

impl Scene {
    pub(super) fn report(&mut self) -> &mut MirrorReport {
        let key = (self.name(), member("north"));
        self.view.mirrors.get_mut(&key).unwrap().get_mut(&NodeId(2)).unwrap()
    }

    fn mirror(&mut self) -> &mut MirrorSpec {
        self.group.spec.mirror_mut().unwrap()
    }

    fn gate(&mut self, node: u64, epoch: Epoch, open: bool) {
        self.view.gates.insert((self.name(), NodeId(node)), gate_report(epoch, open));
    }

    fn phase_began(&mut self, ago_ms: u64) -> Vec<String> {
        self.view.phase_since.insert(self.name(), ago(ago_ms));
        self.steps()
    }

    pub(super) fn why(&self) -> String {
        self.plan().wait.unwrap().reason
    }

    fn estimate(&self) -> Loss {
        self.failover(Some("north"), true).start.unwrap().lost
    }
}

fn refusal(checked: CheckResults) -> &'static str {
    checked.start.map_or_else(|refusal| refusal.code.word(), |_| "none")
}

fn cluster(status: &mut MemberStatus) -> &mut primacy_core::view::ClusterStatus {
    let MemberRole::Cluster(cluster) = &mut status.role else { panic!("it is a cluster") };
    cluster
}

fn set_back() -> Reset {
    Reset { is_other_cluster: false, reason: String::new(), age_ms: 0, epoch: Some(EPOCH) }
}

fn item(state: &str, problem: Option<&str>) -> Vec<MirrorItem> {
    vec![MirrorItem {
        state: Alignment::from_word(state),
        problem: problem.map(Into::into),
        ..MirrorItem::default()
    }]
}

#[test]
fn each_check_of_a_switchover_can_refuse_it() {
    let after = |change: fn(&mut Scene)| {
        let mut scene = kafka(LagBudget::Any);
        change(&mut scene);
        refusal(scene.switchover("north"))
    };
    assert_eq!(after(|_| {}), "none");
    assert_eq!(after(|s| s.answers("east", NOW, |c| cluster(c).leaderless.push("a", 0))), "active_healthy");
    assert_eq!(after(|s| s.answers("north", NOW, |c| cluster(c).brokers = 1)), "candidate_healthy");
    assert_eq!(after(|s| s.report().running = false), "mirror");
    assert_eq!(after(|s| s.report().sampled_at = Some(ago(3_001))), "mirror");
    assert_eq!(after(|s| s.mirror().engine = MirrorEngine::External), "mirror");
    assert_eq!(after(|s| s.report().topics = item("unaligned", Some("why"))), "topics");
    assert_eq!(after(|s| s.report().topics = item("verifying", None)), "topics");
    assert_eq!(after(|s| s.report().topics = item("of_a_newer_node", None)), "topics");
    assert_eq!(after(|s| s.report().backlog_ms = 501), "lag");
    assert_eq!(after(|s| s.report().lag.ms = 9_000), "none", "a transaction is open");
    assert_eq!(after(|s| s.report().groups = item("", Some("why"))), "groups");
    assert_eq!(after(|s| s.report().missing_rights = Some("Write".to_owned())), "rights");
    assert_eq!(after(|s| s.report().left_out_records = 1), "topics");
    assert_eq!(after(|s| s.report().waiting_groups = 33), "groups");
    assert_eq!(after(|s| s.report().topics = item("translated", None)), "differences");
    assert_eq!(after(|s| s.report().differences = vec!["a quota".to_owned()]), "differences");
    assert_eq!(after(|s| s.report().notes = vec!["a topic stays behind".to_owned()]), "none");
}

#[test]
fn findings_outlive_the_active_cluster_and_refuse_no_failover() {
    let mut scene = lost(LagBudget::Any);
    let report = scene.report();
    (report.differences, report.notes) = (vec!["a user".to_owned()], vec!["a limit".to_owned()]);
    report.missing_rights = Some("a right".to_owned());
    // The mirror has started anew, and then another node has taken it over. Neither has reached east.
    *report = MirrorReport::nothing(NOW, EPOCH).following(Some(&*report));
    let (key, next) = ((scene.name(), member("north")), MirrorReport::nothing(NOW, EPOCH));
    scene.view.mirrors.get_mut(&key).unwrap().insert(NodeId(3), MirrorReport { running: true, ..next });
    let checked = scene.failover(Some("north"), false);
    assert!(checked.checks.iter().any(|check| check.detail == "a user\na right\na limit"), "{checked:?}");
    assert_eq!(refusal(checked), "none");
    assert!(scene.steps().concat().starts_with("start east -> north"));
}

#[test]
fn a_cluster_that_has_lost_its_data_is_closed_or_replaced() {
    let reset = |max_lag, is_other_cluster, nodes: u64| {
        let mut scene = kafka(max_lag);
        let whole = scene.view.clone();
        let reset =
            Reset { is_other_cluster, reason: "is shorter".to_owned(), age_ms: 50, epoch: Some(EPOCH) };
        scene.answers("east", NOW, |status| cluster(status).reset = Some(reset));
        let key = (scene.name(), member("east"));
        for node in (nodes + 1..=3).map(NodeId) {
            scene.view.seen.get_mut(&key).unwrap().insert(node, whole.seen[&key][&node].clone());
        }
        scene.steps().concat()
    };
    let closed = "block: the active cluster east has lost what it had, and its gates are closed";
    assert!(reset(LagBudget::Records(0), false, 1).starts_with(closed));
    assert!(reset(LagBudget::Records(0), true, 2).starts_with(closed));
    assert_eq!(reset(LagBudget::Any, true, 1), "", "an address may lead one node astray");
    assert!(reset(LagBudget::Any, true, 2).starts_with("start east -> north"));
}

#[test]
fn a_cluster_stays_closed_while_the_node_that_knows_of_its_loss_is_away() {
    let mut scene = kafka(LagBudget::Records(0));
    let reason = BlockReason::ClusterDown { member: member("east"), standbys: vec![], is_reset: true };
    scene.group.blocked = Some(Block { reason, since: WALL });
    assert_eq!(scene.steps(), ["unblock"]);

    let key = (scene.name(), member("east"));
    let mut last = scene.view.seen.get_mut(&key).unwrap().remove(&NodeId(3)).unwrap();
    assert!(scene.steps().is_empty() && scene.why().starts_with("n3 has not confirmed"), "a new leader");

    let mut status = last.status().unwrap().clone();
    cluster(&mut status).reset = Some(set_back());
    (last.at, last.reach) = (ago(5_000), Reach::Up(status.into()));
    scene.view.seen.get_mut(&key).unwrap().insert(NodeId(3), last);
    assert!(scene.steps().is_empty() && scene.why().starts_with("n3 has not confirmed"), "an old report");

    scene.misses(3, "east", 20_000);
    assert!(scene.steps().is_empty(), "n3 has restarted, and has had no answer yet");
}

#[test]
fn an_operator_can_go_on_with_a_cluster_that_has_lost_data() {
    let mut scene = kafka(LagBudget::Records(0));
    assert_eq!(refusal(scene.failover(Some("east"), true)), "already_primary");
    scene.answers("east", NOW, |status| cluster(status).reset = Some(set_back()));
    let reason = BlockReason::ClusterDown { member: member("east"), standbys: vec![], is_reset: true };
    scene.group.blocked = Some(Block { reason: reason.clone(), since: WALL });
    let facts = Facts { state: &scene.state(), view: &scene.view, now: NOW, wall: WALL };
    let remedies: Vec<_> =
        block_remedies(&facts, &scene.group, &reason).iter().map(ToString::to_string).collect();
    assert!(remedies[1].ends_with("failover features --to north --allow-data-loss"), "{remedies:?}");
    assert!(remedies[2].ends_with("failover features --to east --allow-data-loss"), "{remedies:?}");
    assert_eq!(refusal(scene.failover(Some("east"), false)), "loss_over_budget");
    assert_eq!(scene.failover(Some("east"), true).start.unwrap().lost, Loss::Unknown);

    scene.group.blocked = None;
    scene.in_phase(Phase::Rescue, Cause::Operator).to = member("east");
    assert!(scene.steps().concat().contains("east stays the active cluster"));
    scene.in_phase(Phase::Promote, Cause::Operator).to = member("east");
    assert!(matches!(scene.proposed(), Command::ConfirmPromotion { .. }));
    (scene.group.transition, scene.group.primary.as_mut().unwrap().epoch) = (None, NEXT);
    assert_eq!(scene.steps(), [""; 0], "the last answers of the nodes are about the epoch before");
}

#[test]
fn no_other_cluster_becomes_active_unless_clients_come_through_gates() {
    let direct: fn(&mut Scene) = |scene| scene.mirror().entrance = Entrance::Direct;
    for change in [direct, |scene| scene.view.gates.clear()] {
        let mut scene = lost(LagBudget::Any);
        change(&mut scene);
        let refused = switchover(&scene.state(), &scene.view, &scene.request(None, false), NOW, WALL);
        assert_eq!(refused.unwrap_err().code.word(), "kafka_stays");
        assert!(
            scene.steps()[0].starts_with("block") && scene.why().contains("nothing could lead its clients")
        );
    }
}

#[test]
fn a_switchover_drains_the_mirror_only_when_every_gate_is_closed() {
    let mut scene = kafka(LagBudget::Any);
    scene.in_phase(Phase::Fence, Cause::Operator).planned = true;
    scene.gate(1, NEXT, false);
    scene.gate(2, NEXT, false);
    scene.gate(3, NEXT, true);
    assert_eq!(scene.phase_began(999), [""; 0]);
    assert_eq!(scene.phase_began(1_000), ["roll back: the gates did not close within a second"]);
    scene.gate(3, NEXT, false);
    assert!(matches!(scene.proposed(), Command::ConfirmFence { rescue: Some(NodeId(2)), .. }));
}

#[test]
fn a_switchover_goes_on_only_after_a_complete_drain() {
    let mut scene = kafka(LagBudget::Any);
    scene.in_phase(Phase::Rescue, Cause::Operator).planned = true;
    scene.report().ending = Some(MirrorEnding { epoch: EPOCH, failure: None, aborted: vec![] });
    assert!(scene.phase_began(2_999).is_empty(), "that drain was for an earlier transition");
    assert_eq!(scene.phase_began(3_000), ["roll back: no node has drained the mirror to north"]);
    let GroupKind::Kafka(keys) = &mut scene.group.spec.kind else { panic!("it is a Kafka group") };
    keys.drain_timeout_ms = 9_000;
    assert_eq!(scene.phase_began(9_999), [""; 0]);
    assert_eq!(scene.phase_began(10_000), ["roll back: no node has drained the mirror to north"]);
    scene.report().ending =
        Some(MirrorEnding { epoch: NEXT, failure: Some("orders-0 grows".to_owned()), aborted: vec![] });
    assert_eq!(scene.steps(), ["roll back: orders-0 grows"]);
    scene.report().ending = Some(MirrorEnding { epoch: NEXT, failure: None, aborted: vec![] });
    assert_eq!(
        scene.steps(),
        ["rescue passed: north has every record, and the offsets of the groups, 0 lost"]
    );
    scene.view.gates.get_mut(&(scene.name(), NodeId(3))).unwrap().settings_changed_at = Some(ago(500));
    assert!(matches!(scene.proposed(), Command::ConfirmRescue { .. }), "the drain has compared all settings");
    scene.report().settings_compared_at = Some(ago(900));
    assert!(scene.steps().concat().starts_with("roll back: a client has changed settings"));
}

#[test]
fn a_switchover_renews_only_the_lease_of_the_mirror_that_drains() {
    let renewed = |phase, planned, node, named| {
        let mut scene = kafka(LagBudget::Any);
        scene.in_phase(phase, Cause::Operator).planned = planned;
        let to = lease::renew_for_drain(&scene.group, NodeId(node), named, &mut scene.view, NOW);
        assert_eq!(scene.view.mirror_granted[&(scene.name(), member("north"))].1 == NOW, to.is_some());
        to == Some(member("north"))
    };
    let phases = [Phase::Fence, Phase::Rescue, Phase::RollBack, Phase::Promote];
    assert_eq!(phases.map(|phase| renewed(phase, true, 2, NEXT)), [true, true, true, false]);
    assert!(!renewed(Phase::Rescue, false, 2, NEXT), "a failover waits for the end of that lease");
    assert!(!renewed(Phase::Rescue, true, 3, NEXT), "n2 runs the mirror");
    assert!(!renewed(Phase::Rescue, true, 2, EPOCH), "n2 does not know of the switchover");
}

#[test]
fn a_failover_waits_until_the_mirror_has_stopped_or_its_lease_is_over() {
    let mut scene = lost(LagBudget::Any);
    scene.in_phase(Phase::Rescue, Cause::Silence).lost = Loss::AboutRecords(9);
    assert_eq!(scene.phase_began(2_500), [""; 0]);
    scene.view.mirror_granted.insert((scene.name(), member("north")), (NodeId(2), ago(4_000)));
    assert!(matches!(scene.proposed(), Command::ConfirmRescue { lost: Loss::AboutRecords(9), .. }));
    scene.view.leading_since = ago(1_000);
    assert!(scene.steps().is_empty(), "an earlier leader may have granted a lease");
    scene.report().ending =
        Some(MirrorEnding { epoch: NEXT, failure: Some("no answer".to_owned()), aborted: vec![] });
    assert!(matches!(scene.proposed(), Command::ConfirmRescue { lost: Loss::AboutRecords(9), .. }));
}

#[test]
fn the_loss_is_the_lag_and_what_clients_may_have_written_since() {
    let mut scene = lost(LagBudget::Any);
    assert_eq!(scene.estimate(), Loss::AboutRecords(307), "until the probe after the last answer");
    *scene.report() = MirrorReport::nothing(NOW, EPOCH).following(Some(scene.report()));
    assert_eq!(scene.estimate(), Loss::AboutRecords(307), "the mirror has started anew, and has no sample");
    scene.view.heard.remove(&NodeId(1));
    let unseen = scene.view.times.lease_over(ago(1_500)).since(ago(2_100)).as_millis() as u64;
    assert_eq!(scene.estimate(), Loss::AboutRecords(7 + unseen), "until the lease of n1 is over");
    (scene.report().lag.records, scene.report().sampled_records_per_second) = (0, 0);
    assert_eq!(scene.estimate(), Loss::AboutRecords(1), "an idle group may have been written at n1");
    scene.report().topics = item("unaligned", Some("why"));
    assert_eq!(scene.estimate(), Loss::Unknown);
}

#[test]
fn an_old_sample_of_an_idle_group_does_not_show_that_nothing_is_lost() {
    let mut scene = lost(LagBudget::Any);
    (scene.report().lag.records, scene.report().sampled_records_per_second) = (0, 0);
    let estimates = [4_800, 4_801, 31_801].map(|ago_ms| {
        scene.report().sampled_at = Some(ago(ago_ms));
        scene.estimate()
    });
    assert_eq!(estimates, [Loss::AboutRecords(0), Loss::AboutRecords(1), Loss::Unknown]);
}

#[test]
fn an_automatic_failover_starts_only_within_max_lag() {
    for within in [LagBudget::Auto, LagBudget::Records(307), LagBudget::Ms(300), LagBudget::Any] {
        assert_eq!(lost(within).steps(), ["start east -> north (silence)"]);
        assert_eq!(refusal(lost(within).failover(None, false)), "none");
    }
    let down = "block: the active cluster east is down; north lacks 7 records by a sample 2.1 s old";
    for over in [LagBudget::Records(306), LagBudget::Ms(299)] {
        let scene = lost(over);
        assert_eq!(scene.steps(), [down]);
        let why = format!(
            "an operator must accept a failover to north: an estimated 307 records lost (max_lag {over})"
        );
        assert_eq!(scene.why(), why);
        assert_eq!(
            [false, true].map(|allow| refusal(scene.failover(None, allow))),
            ["loss_over_budget", "none"]
        );
    }
    let mut scene = lost(LagBudget::Any);
    scene.group.spec.failover = FailoverMode::Manual;
    let mut earlier = scene.report().clone();
    earlier.epoch = Epoch(EPOCH.0 - 1);
    scene.view.mirrors.insert((scene.name(), member("west")), [(NodeId(3), earlier)].into());
    assert_eq!(scene.steps(), [down]);
}

#[test]
fn the_default_budget_allows_any_rate_and_no_mirror_that_is_behind_or_stalls() {
    let starts = |change: fn(&mut MirrorReport)| {
        let mut scene = lost(LagBudget::Auto);
        scene.view.heard.remove(&NodeId(1));
        change(scene.report());
        scene.steps() == ["start east -> north (silence)"]
    };
    assert!(starts(|report| report.sampled_records_per_second = 10_000_000));
    assert!(starts(|report| report.lag.ms = 5_000));
    assert!(!starts(|report| report.lag.ms = 5_001));
    assert!(starts(|report| (report.lag.ms, report.lag_since_sample_ms) = (7_000, 2_000)));
    assert!(!starts(|report| report.sampled_at = Some(ago(10_000))));
}

#[test]
fn a_cluster_that_refuses_the_login_of_the_nodes_is_not_replaced() {
    let mut scene = lost(LagBudget::Any);
    for seen in scene.view.seen.get_mut(&(scene.name(), member("east"))).unwrap().values_mut() {
        if let Reach::Down { connect, .. } = &mut seen.reach {
            *connect = Some(ConnectFailure::Protocol);
        }
    }
    assert!(scene.steps()[0].starts_with("block") && scene.why().starts_with("east refuses the nodes"));
}

#[test]
fn a_cluster_whose_partitions_stay_unavailable_is_down() {
    let mut scene = kafka(LagBudget::Any);
    scene.answers("east", NOW, |status| cluster(status).unavailable_ms = 29_999);
    assert_eq!(scene.steps(), [""; 0]);
    scene.answers("east", NOW, |status| cluster(status).unavailable_ms = 30_000);
    assert_eq!(scene.steps(), ["start east -> north (silence)"]);
    assert_eq!(scene.estimate(), Loss::Unknown);
}

#[test]
fn the_count_of_an_export_replaces_an_estimate_once() {
    for (before, after) in [(Loss::AboutRecords(9), Loss::Records(4)), (Loss::Records(0), Loss::Records(0))] {
        let mut scene = kafka(LagBudget::Any);
        scene.in_phase(Phase::Settle, Cause::Silence).lost = before;
        scene.transition().proof = Some(primacy_core::Proof::ProcessDead { evidence: vec![] });
        (scene.primary().member, scene.primary().epoch) = (member("north"), NEXT);
        let partitions =
            vec![OrphanedPartition { topic: "orders".into(), partition: 2, offset: 9, records: 4 }];
        let exported = Some(OrphanExport {
            records: 4,
            bytes: 400,
            partitions: partitions.clone(),
            ..OrphanExport::default()
        });
        let report = MirrorReport { exported, ..MirrorReport::nothing(NOW, NEXT) };
        scene.view.mirrors.insert((scene.name(), member("east")), [(NodeId(1), report)].into());
        let mut state = scene.state();
        state.apply(99, &scene.proposed()).unwrap();
        scene.group = state.groups[&scene.name()].clone();
        assert_eq!(
            scene.group.transition.as_ref().map(|t| (t.lost, t.orphaned_bytes, &t.orphaned_partitions)),
            Some((after, Some(400), &partitions))
        );
        assert_eq!(scene.steps(), ["settle: north is the active cluster"]);
    }
}

#[test]
fn a_new_group_waits_for_its_preferred_cluster_longer_than_down_after() {
    let mut scene = of(common::kafka());
    scene.group.primary = None;
    scene.silent("east", ago(9_000));
    assert_eq!(scene.steps(), [""; 0]);
    scene.silent("east", ago(10_100));
    assert_eq!(scene.steps(), ["start none -> north (initial)"]);
}

#[test]
fn a_failover_names_the_partitions_of_the_candidate_without_a_leader() {
    let mut scene = lost(LagBudget::Any);
    scene.answers("north", NOW, |status| cluster(status).leaderless.push("a", 0));
    let checked = scene.failover(Some("north"), false);
    assert!(checked.checks.iter().any(|check| {
        check.detail.starts_with("Some partitions serve no client: a/0 of north have no leader")
    }));
    assert_eq!(refusal(checked), "none");
}

#[test]
fn a_switchover_names_the_age_and_the_obstacle_of_a_slow_mirror() {
    let mut scene = kafka(LagBudget::Any);
    scene.report().sampled_at = Some(ago(7_000));
    scene.report().trouble = Some("a quota".to_owned());
    let told = "n2 runs the mirror to north, but its last sample is 7.0 s old; a quota";
    assert!(scene.switchover("north").checks.iter().any(|check| !check.passed && check.detail == told));
}
