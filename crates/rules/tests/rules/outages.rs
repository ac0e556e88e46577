//! Every cause for which clients cannot write, and what is proven for clients of gates.

use crate::common::{self, RedisKeys};
use crate::rules::scene::{self, EPOCH, NOW, Scene, WALL, ago, reads_to};
use primacy_core::state::findings::FindingKind;
use primacy_core::view::{Facts, GateReport, MemberRole, View, WitnessReport};
use primacy_core::{
    Cause, Command, Draft, Durability, Entrance, GroupKind, Moment, NodeId, Pause, Period, PeriodKind, Phase,
    Profile, Record, State, Timings, WallTime, WriteObstacle,
};
use primacy_rules::report::record::{ClusterTimes, Contact, PresentOutage, Recorder, Trends};
use std::sync::Arc;

impl Scene {
    fn gate_of(&mut self, node: u64, shut_since: Option<Moment>) {
        let report = GateReport { shut_since, ..scene::gate_report(EPOCH, shut_since.is_none()) };
        self.view.gates.insert((self.name(), NodeId(node)), report);
    }

    /// Why an outage that the record has open goes on, and for which clients.
    pub(crate) fn outage(&self) -> Option<String> {
        let mut state = self.state();
        let progress = Arc::make_mut(&mut state.admin.journal.progress);
        progress.open.push(Period::new(
            PeriodKind::Outage,
            Some(self.name()),
            WALL,
            "as recorded".to_owned(),
        ));
        for (group, node) in self.view.gates.keys().cloned() {
            progress.gate_nodes.entry(group).or_default().insert(node);
        }
        let facts = Facts { state: &state, view: &self.view, now: NOW, wall: WALL };
        let cause = PresentOutage::of(&facts, &self.group, state.admin.journal.progress.open.last())?.cause;
        Some(format!("{}: {}", if cause.gates_only { "gates" } else { "all" }, cause.reason))
    }
}

#[test]
fn a_primary_that_takes_no_writes_is_an_outage_for_all_clients() {
    let of = |change: &dyn Fn(&mut Scene)| {
        let mut scene = scene::redis();
        change(&mut scene);
        scene.outage().unwrap_or_default()
    };
    assert_eq!(of(&|_| {}), "");
    assert_eq!(
        of(&|scene| scene.answers("east", NOW, |s| s.condition.obstacle = Some(WriteObstacle::MemoryFull))),
        "all: east refuses writes: maxmemory leaves no room (OOM)"
    );
    assert_eq!(
        of(&|scene| scene.answers("east", NOW, |s| s.role = MemberRole::Primary { replicas: vec![] })),
        "all: east refuses writes: too few replicas are attached (NOREPLICAS)"
    );
    assert_eq!(
        of(&|scene| scene.answers("east", NOW, |s| s.condition.writes_wait = true)),
        "all: east keeps writes waiting"
    );
    assert_eq!(of(&|scene| scene.silent("east", ago(600))), "all: east does not answer");
    assert_eq!(
        of(&|scene| {
            scene.group.paused = Some(Pause { by: "ann".into(), reason: Some("upgrade".into()), at: WALL });
            scene.dead("east", ago(600));
        }),
        "all: east is dead, and ann has paused the group: upgrade"
    );
    assert_eq!(
        of(&|scene| _ = scene.in_phase(Phase::Fence, Cause::Silence)),
        "all: north takes over from east (silence)"
    );
}

#[test]
fn a_failover_counts_from_the_outage_that_an_earlier_leader_has_recorded() {
    let (mut scene, from) = (scene::redis(), WALL.before(std::time::Duration::from_secs(9)));
    scene.dead("east", ago(100));
    let mut state = scene.state();
    let period = Period::new(PeriodKind::Outage, Some(scene.name()), from, String::new());
    Arc::make_mut(&mut state.admin.journal.progress).open.push(period);
    scene.view.leading_since_wall = WALL;
    scene.view.follow_leadership(&state);
    let Command::StartTransition(start) = scene.proposed() else { panic!("{:?}", scene.steps()) };
    assert_eq!(start.detected_at, from);
}

#[test]
fn a_leader_records_the_time_in_which_all_gates_were_shut_once() {
    let mut scene = scene::redis();
    let failover = scene.in_phase(Phase::Redirect, Cause::Silence);
    failover.opened_at = Some(WallTime(ago(30_000).0));
    scene.group.history.extend(scene.group.transition.take());
    for (node, shut) in [(1, ago(9_000)..ago(4_000)), (3, ago(8_000)..ago(2_000))] {
        let report = GateReport { last_shut: Some(shut), ..scene::gate_report(EPOCH, true) };
        scene.view.gates.insert((scene.name(), NodeId(node)), report);
    }
    let mut state = scene.state();
    let progress = Arc::make_mut(&mut state.admin.journal.progress);
    progress.watched_until = WALL;
    progress.gate_nodes.insert(scene.name(), [NodeId(1), NodeId(3)].into());
    let outages_in = |view: &View, state: &State, decode: fn(&[u8]) -> Option<Record>| {
        let facts = Facts { state, view, now: NOW, wall: WALL };
        let site = "north".parse().unwrap();
        let times = ClusterTimes { timings: Timings::of(Profile::Lan), site, delays: vec![] };
        let (mut draft, mut found) = (Draft::new(&state.admin.journal, WALL), Vec::new());
        Recorder::new(decode).record(&facts, &times, &mut Contact::default(), &mut Trends::new(), &mut draft);
        let change = draft.finish([], |record| {
            let Record::Period(period) = record else { return vec![] };
            found.push((period.kind, period.from.0, period.to.map(|to| to.0)));
            vec![0]
        });
        (found, change)
    };
    let mut elected = View { leading_since: ago(5_000), ..scene.view.clone() };
    elected.heard.remove(&NodeId(3));
    let before_election = (PeriodKind::Outage, ago(7_000).0, Some(ago(4_000).0));
    assert_eq!(outages_in(&elected, &state, |_| None).0, [before_election], "n3 has never reported");

    let outages = |state: &State, decode| outages_in(&scene.view, state, decode);
    let (found, change) = outages(&state, |_| None);
    assert_eq!(found, [(PeriodKind::Outage, ago(8_000).0, Some(ago(4_000).0))]);

    assert!(state.admin.journal.apply(&change.unwrap()));
    let decode = |bytes: &[u8]| {
        let group = Some("features".parse().unwrap());
        let outage = Period::new(PeriodKind::Outage, group, WallTime(ago(8_000).0), String::new());
        (!bytes.is_empty()).then(|| Record::Period(Period { to: Some(WallTime(ago(4_000).0)), ..outage }))
    };
    assert_eq!(outages(&state, decode).0, [], "the next leader finds it in the journal");
    state.admin.journal.dropped_until = WallTime(ago(4_000).0);
    assert_eq!(outages(&state, |_| None).0, [], "the journal may have had it");
}

#[test]
fn a_partition_without_a_leader_is_an_outage_only_in_an_unavailable_cluster() {
    let mut scene = scene::of(common::kafka());
    scene.answers("east", NOW, |status| {
        let MemberRole::Cluster(cluster) = &mut status.role else { unreachable!() };
        cluster.leaderless.push("orders", 3);
    });
    assert_eq!(scene.outage(), None);
    assert!(
        scene.findings(FindingKind::KafkaProblem)[0]
            .starts_with("Some partitions serve no client: orders/3 of east have no leader")
    );
    scene.gate_of(1, Some(ago(5_000)));
    assert!(scene.outage().unwrap().starts_with("gates: no gate leads"));
    scene.answers("east", NOW, |status| {
        let MemberRole::Cluster(cluster) = &mut status.role else { unreachable!() };
        cluster.unavailable_ms = 1_000;
        cluster.leaderless.push("orders", 3);
    });
    assert_eq!(scene.outage().unwrap(), "all: orders/3 of east have no leader");
}

#[test]
fn a_group_of_any_kind_has_an_outage_when_none_of_its_gates_leads() {
    for kind in [common::redis(), common::kafka(), GroupKind::Endpoint] {
        let mut scene = scene::of(kind);
        scene.gate_of(1, Some(ago(2_000)));
        scene.gate_of(3, None);
        assert_eq!(scene.outage(), None);
        scene.view.heard.insert(NodeId(3), ago(4_000));
        assert_eq!(
            scene.outage().unwrap(),
            "gates: no gate leads to the primary: n1 has closed its gates, because it gets no lease or no confirmation of a \
             copy, n3 does not answer"
        );
    }
}

#[test]
fn a_new_leader_records_stalled_gates_before_the_lease_of_a_silent_node_is_over() {
    let mut scene = scene::redis();
    scene.gate_of(1, Some(ago(3_000)));
    scene.gate_of(3, None);
    scene.view.heard.remove(&NodeId(3));
    scene.view.leading_since = ago(1_000);
    assert!(scene.outage().unwrap().starts_with("gates: no gate leads to the primary: n1 has closed"));
}

#[test]
fn replies_that_no_copy_and_no_standbys_release_are_an_outage_of_gates() {
    for (durability, lack) in [
        (Durability::Site, "a second site, but none confirms one (west does not answer)"),
        (Durability::Local, "a node or at every standby, and none confirms one"),
    ] {
        let mut scene = scene::redis();
        scene.group.spec.keys().durability = durability;
        scene.view.witnesses.clear();
        scene.silent("west", ago(600));
        assert_eq!(scene.outage(), None, "the group has no gate");
        scene.gate_of(2, None);
        assert_eq!(scene.outage().unwrap(), format!("gates: each write needs a copy at {lack}"));
        scene.answers("west", NOW, |_| {});
        assert_eq!(scene.outage(), None, "all standbys confirm");
        scene.answers("west", NOW, |status| status.offset_bytes -= 1);
        assert_eq!(scene.outage(), None, "a standby that lags still confirms");
        scene
            .view
            .unattached
            .insert((scene.name(), primacy_core::MemberName::new("west").unwrap()), ago(100));
        assert!(scene.outage().is_some_and(|outage| outage.contains("none confirms one")));
    }
}

#[test]
fn clients_of_gates_lose_nothing_only_if_the_candidate_gets_all_that_replies_relied_on() {
    let is_proven = |change: &dyn Fn(&mut Scene)| {
        let mut scene = scene::redis();
        scene.group.spec.keys().max_loss = primacy_core::MaxLoss::Any;
        scene.gate_of(2, None);
        change(&mut scene);
        scene.dead("east", ago(2_500));
        let Command::StartTransition(start) = scene.proposed() else { panic!("{:?}", scene.steps()) };
        start.lost_time.is_some_and(|time| time.gates_lose_nothing)
    };
    let lose_witness = |scene: &mut Scene| _ = scene.view.heard.insert(NodeId(1), ago(2_500));
    let lose_site = |scene: &mut Scene| {
        lose_witness(scene);
        scene.group.spec.keys().durability = Durability::Site;
        scene.primary().copy_node = Some(NodeId(3));
        scene.copies(3, 2_000, 5_000);
    };
    assert!(is_proven(&|_| {}), "the witness has the tail");
    assert!(!is_proven(&|scene| scene.view.gates.clear()), "all clients connect directly");
    assert!(!is_proven(&|scene| scene.group.spec.keys().durability = Durability::Async));
    assert!(!is_proven(&lose_witness));
    let is_proven_with_old_tail = |age_ms, between: Option<WitnessReport>| {
        is_proven(&|scene| {
            scene.view.growth.clear();
            scene.answers("east", ago(age_ms), |status| status.offset_bytes = 4_000);
            scene.answers("east", ago(2_500), |_| {});
            let old = WitnessReport { attached: false, end_bytes: 4_000, ..scene::witness() };
            scene.view.witnesses.insert((scene.name(), NodeId(1)), old);
            scene.view.witnesses.extend(between.clone().map(|report| ((scene.name(), NodeId(3)), report)));
        })
    };
    assert!(is_proven_with_old_tail(3_000, None), "the standbys have confirmed the rest");
    assert!(!is_proven_with_old_tail(3_000, Some(scene::witness())), "another witness has gone on");
    assert!(!is_proven_with_old_tail(9_000, None), "this leader may not know of that other witness");
    assert!(is_proven(&lose_site), "the candidate has all of the remote copy");
    let beside_former_copy = |scene: &mut Scene| {
        lose_site(scene);
        scene.copies(2, 2_000, 4_000);
        scene.view.remote_copies.get_mut(&(scene.name(), NodeId(2))).unwrap().at = ago(20_000);
    };
    assert!(is_proven(&beside_former_copy), "that node gets no lease before it knows of its successor");
    let is_proven_after = |uptime_s| {
        is_proven(&|scene| {
            scene.view.growth.clear();
            scene.answers("east", ago(6_000), |_| {});
            scene.answers("east", ago(3_000), |status| status.offset_bytes = 6_000);
            scene.answers("north", NOW, |status| status.uptime_s = uptime_s);
            lose_site(scene);
        })
    };
    assert!(is_proven_after(50), "the candidate has all that it ever confirmed");
    assert!(!is_proven_after(4), "its previous process may have confirmed more");
    assert!(!is_proven(&|scene| {
        lose_site(scene);
        scene.primary().degraded = true;
    }));
    assert!(!is_proven(&|scene| {
        lose_site(scene);
        scene.copies(3, 5_500, 6_000);
        scene.answers("north", NOW, reads_to(5_000));
    }));
}

#[test]
fn a_gate_beside_a_primary_that_the_other_sites_miss_still_serves() {
    let mut scene = scene::redis();
    scene.gate_of(1, None);
    for node in [2, 3] {
        scene.misses(node, "east", 9_000);
        scene.gate_of(node, Some(ago(9_000)));
    }
    assert_eq!(scene.outage(), None);
    scene.gate_of(1, Some(ago(2_000)));
    assert_eq!(scene.outage().unwrap(), "all: east is silent");
}

#[test]
fn the_outage_of_a_failover_lasts_while_no_gate_has_passed_a_reply() {
    let outage_lasts = |opened_ms, stalled_ms: u64| {
        let mut scene = scene::redis();
        scene.group.spec.keys().entrance = Entrance::Gate;
        scene.taken_over(Phase::Settle);
        scene.transition().opened_at = Some(WallTime(ago(opened_ms).0));
        scene.answers("west", ago(501), |_| {});
        scene.gate_of(2, Some(ago(stalled_ms)));
        scene.in_it_for(5_000);
        scene.commit_at(40, &scene.proposed());
        scene.group.history[0].outage_ms().is_none()
    };
    assert!(outage_lasts(5_000, 4_900));
    assert!(!outage_lasts(5_000, 1_600), "replies have passed in between");
    assert!(!outage_lasts(12_000, 4_900), "they have passed under the last leader");
}
