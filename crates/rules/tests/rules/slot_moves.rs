//! What a change of primary does about slots that move. `shop-1` gives slot 99 away, or receives slot 100.

use crate::rules::scene::{NOW, Scene, WALL, ago};
use crate::rules::shards::{RESHARD, cluster, slots};
use primacy_core::state::findings::FindingKind;
use primacy_core::view::{BusyReport, Facts, ShardStatus, SlotOwner};
use primacy_core::{
    ActionKind, BrokenMove, Cause, Draft, MoveDirection, MoveMethod, Phase, Profile, SlotHandover, SlotMove,
    SlotRecord, SlotRepair, Slots, Timings,
};
use primacy_rules::decide::plan::{self, StepKind};
use primacy_rules::report::record::{ClusterTimes, Contact, Recorder, Trends};

fn moving(slot: u16, direction: MoveDirection, peer_id: &str) -> Vec<SlotMove> {
    let (slots, peer_id) = (slots(slot..=slot), peer_id.to_owned());
    vec![SlotMove { slots, direction, peer_id, method: MoveMethod::Keys }]
}

/// The other shard has given slot 100 to that server.
fn has_given_to(id: &str) -> impl FnOnce(&mut ShardStatus) {
    move |status| {
        status.slots = slots(101..=16_383);
        status.owners = vec![SlotOwner { id: id.to_owned(), slots: slots(0..=100) }];
    }
}

impl Scene {
    fn in_other_shard(&mut self, change: impl FnOnce(&mut Scene)) {
        std::mem::swap(&mut self.group, &mut self.others[0]);
        change(self);
        std::mem::swap(&mut self.group, &mut self.others[0]);
    }

    fn action(&self) -> Option<ActionKind> {
        self.plan().steps.into_iter().find_map(|step| match step.kind {
            StepKind::Perform(action) => Some(action.kind),
            StepKind::Propose(_) => None,
        })
    }

    fn handover(&self) -> Option<SlotHandover> {
        let ActionKind::Promote(promotion) = self.action()? else { return None };
        promotion.handover.map(|handover| *handover)
    }
}

#[test]
fn a_giver_is_replaced_without_consent_only_while_the_receiver_can_name_the_open_slot() {
    let mut scene = cluster(NOW);
    scene.other_primary_reports(|status| status.moves = moving(99, MoveDirection::In, "east-1"));
    scene.dead("east", NOW);
    let moves = moving(99, MoveDirection::Out, "east-2");
    assert_eq!(scene.intent().slots, Some(SlotRecord { slots: slots(0..=99), moves }));
    scene.in_other_shard(|other| other.dead("east", NOW));
    assert!(scene.steps()[0].starts_with("block: failover would lose an unknown amount"));
}

#[test]
fn a_successor_opens_the_recorded_move_once_the_other_shard_has_answered() {
    let mut scene = cluster(ago(900));
    scene.dead("east", ago(900));
    let moves = moving(99, MoveDirection::Out, "north-2");
    scene.in_phase(Phase::Promote, Cause::Death).slots = Some(SlotRecord { slots: slots(0..=99), moves });
    scene.view.phase_since.insert(scene.name(), ago(100));
    assert_eq!(scene.action(), None);
    scene.other_primary_reports(|_| {});
    assert_eq!(scene.handover().unwrap().moves, moving(99, MoveDirection::Out, "east-2"));
}

#[test]
fn a_successor_takes_the_slot_that_only_the_giver_knows_to_have_arrived() {
    let mut scene = cluster(ago(900));
    scene.dead("east", ago(900));
    scene.other_primary_reports(has_given_to("east-1"));
    assert!(scene.steps()[0].starts_with("block: failover would lose an unknown amount"));
    scene.in_phase(Phase::Promote, Cause::Death);
    scene.view.phase_since.insert(scene.name(), ago(100));
    let handover =
        SlotHandover { received: slots(100..=100), searches_keys: true, ..SlotHandover::default() };
    assert_eq!(scene.handover(), Some(handover));
}

#[test]
fn a_new_leader_learns_from_the_table_of_the_giver_that_a_lost_primary_was_receiving() {
    let mut scene = cluster(ago(900));
    scene.dead("east", ago(900));
    scene.view.claims.remove(&scene.others[0].spec.name);
    scene.other_primary_reports(has_given_to("east-1"));
    assert!(scene.steps()[0].starts_with("block: failover would lose an unknown amount"));
}

#[test]
fn a_new_leader_takes_no_slot_from_a_primary_that_has_restarted() {
    let mut scene = cluster(ago(900));
    scene.dead("east", ago(900));
    scene.in_other_shard(|other| {
        let name = other.name();
        other.view.claims.remove(&name);
        other.group.primary.as_mut().unwrap().lineage.run_id = "an earlier process".to_owned();
        other.reports("east", NOW, |status| status.slots = slots(99..=16_383));
    });
    assert!(scene.steps()[0].contains("would take slot 99 from shop-2"), "{:?}", scene.steps());
}

#[test]
fn a_primary_takes_an_unclaimed_slot_of_its_predecessor_and_none_of_a_stranger() {
    let repair = |id| {
        let mut scene = cluster(ago(9_000));
        scene.reports("east", NOW, |_| {});
        scene.in_other_shard(|other| other.reports("east", ago(2_000), has_given_to(id)));
        scene.other_primary_reports(has_given_to(id));
        (scene.action(), scene.assessed().has(FindingKind::SlotsUnmanaged))
    };
    assert_eq!(repair("north-1"), (Some(ActionKind::RepairSlots(SlotRepair::Take(slots(100..=100)))), false));
    assert_eq!(repair("stranger"), (None, true));
}

#[test]
fn the_first_of_two_shards_takes_a_slot_that_both_import_and_none_owns() {
    let imports =
        |peer_id| move |status: &mut ShardStatus| status.moves = moving(100, MoveDirection::In, peer_id);
    let mut scene = cluster(ago(9_000));
    for at in [ago(2_000), NOW] {
        scene.reports("east", at, imports("north-2"));
        scene.in_other_shard(|other| {
            other.reports("east", at, |status| {
                imports("north-1")(status);
                status.slots = slots(101..=16_383);
            });
        });
    }
    let take = Some(ActionKind::RepairSlots(SlotRepair::Take(slots(100..=100))));
    assert_eq!(scene.action(), take);
    scene.in_other_shard(|other| assert_ne!(other.action(), take));
}

/// The open outages after two passes of the recorder, a second apart.
fn recorded_outages(scene: &Scene) -> [String; 2] {
    let (state, mut recorder) = (scene.state(), Recorder::new(|_| None));
    let times =
        ClusterTimes { timings: Timings::of(Profile::Lan), site: "north".parse().unwrap(), delays: vec![] };
    [ago(1_000), NOW].map(|now| {
        let facts = Facts { state: &state, view: &scene.view, now, wall: WALL };
        let mut draft = Draft::new(&state.admin.journal, WALL);
        recorder.record(&facts, &times, &mut Contact::default(), &mut Trends::new(), &mut draft);
        draft
            .progress
            .outages()
            .iter()
            .map(|(name, it)| format!("{name}: {}", it.detail))
            .collect::<Vec<_>>()
            .concat()
    })
}

#[test]
fn the_record_has_an_outage_while_no_shard_serves_a_slot() {
    let mut scene = cluster(ago(9_000));
    scene.reports("east", NOW, |_| {});
    scene.in_other_shard(|other| other.reports("east", ago(2_000), has_given_to("north-1")));
    scene.other_primary_reports(has_given_to("north-1"));
    assert_eq!(recorded_outages(&scene), ["", "shop-1: clients cannot reach some keys of slot 100"]);
}

#[test]
fn a_primary_takes_an_unclaimed_slot_before_it_reopens_a_move() {
    let mut scene = cluster(ago(9_000));
    scene.reports("east", NOW, |_| {});
    for at in [ago(2_000), NOW] {
        scene.in_other_shard(|other| {
            other.reports("east", at, |status| {
                has_given_to("north-1")(status);
                status.moves = moving(101, MoveDirection::Out, "north-1");
            });
        });
    }
    assert_eq!(scene.action(), Some(ActionKind::RepairSlots(SlotRepair::Take(slots(100..=100)))));
}

#[test]
fn no_successor_takes_back_a_slot_that_only_its_primary_knew_to_have_left() {
    let mut scene = cluster(ago(1_000));
    scene.reports("east", ago(900), |status| status.slots = slots(0..=98));
    scene.dead("east", ago(900));
    assert!(scene.steps()[0].contains("north would claim"), "{:?}", scene.steps());
}

#[test]
fn a_move_is_opened_at_both_ends_at_once_after_a_failover_and_else_after_two_seconds() {
    // The ids that the giver and the receiver name, for how long, and whether the leader acts.
    for (named, source, ms, is_broken) in [
        (Some("north-1"), None, 0, true),
        (None, Some("north-2"), 0, true),
        (Some("east-1"), Some("north-2"), 0, true),
        (Some("east-1"), None, 1_999, false),
        (Some("east-1"), None, 2_000, true),
        (None, Some("east-2"), 1_999, false),
        (None, Some("east-2"), 2_000, true),
        (Some("east-1"), Some("east-2"), 2_000, false),
        (Some("stranger"), None, 2_000, false),
    ] {
        let mut scene = cluster(ago(9_000));
        let moves = |id: Option<&str>, direction| id.map_or_default(|id| moving(100, direction, id));
        for at in [ago(ms), NOW] {
            scene.reports("east", at, |status| status.moves = moves(source, MoveDirection::In));
            scene.in_other_shard(|other| {
                other.reports("east", at, |status| status.moves = moves(named, MoveDirection::Out));
            });
        }
        let (giver_id, named_id) = ("east-2".to_owned(), named.map(str::to_owned));
        let reopen = SlotRepair::Reopen(BrokenMove { slots: slots(100..=100), giver_id, named_id });
        assert_eq!(
            scene.action(),
            is_broken.then_some(ActionKind::RepairSlots(reopen)),
            "{named:?} {source:?}"
        );
        let unserved = if is_broken { slots(100..=100) } else { Slots::default() };
        assert_eq!(scene.assessed().shard.unwrap().unserved, unserved);
        assert!(scene.findings(FindingKind::SlotsUnserved).iter().all(|finding| finding.ends_with(RESHARD)));
    }
}

#[test]
fn a_giver_that_waits_in_migrate_is_neither_replaced_nor_said_to_need_an_operator() {
    let mut scene = cluster(ago(60_000));
    scene.reports("east", ago(60_000), |status| status.moves = moving(99, MoveDirection::Out, "east-2"));
    scene.silent("east", ago(60_000));
    let key = (scene.name(), "east".parse().unwrap());
    scene.view.busy.insert(key, BusyReport { since: ago(60_000), at: NOW });
    assert_eq!(scene.steps(), [""; 0]);
    assert_eq!(
        plan::wait(&scene.group, &scene.view, NOW, WALL).unwrap().reason,
        "east waits in MIGRATE for shop-2"
    );
}

#[test]
fn keys_that_a_standby_of_any_shard_has_made_the_primary_delete_are_reported_after_the_slot_is_back() {
    let reported = |id: &str, is_promoted: bool| {
        let mut scene = cluster(ago(900));
        let has_lost_a_slot = |status: &mut ShardStatus| {
            status.slots = slots(0..=98);
            status.owners.push(SlotOwner { id: id.to_owned(), slots: slots(99..=99) });
        };
        scene.reports("east", ago(600), has_lost_a_slot);
        scene.in_other_shard(|other| {
            other.reports("north", NOW, |status| {
                *status = ShardStatus {
                    id: "new".to_owned(),
                    known_nodes: 2,
                    is_promoted,
                    ..ShardStatus::default()
                };
            });
        });
        scene.reports("east", ago(300), has_lost_a_slot);
        scene.in_other_shard(|other| other.reports("north", NOW, |_| {}));
        scene.reports("east", ago(100), |_| {});
        // A later resharding hides nothing.
        scene.reports("east", NOW, |status| {
            status.slots = slots(1..=99);
            status.owners.push(SlotOwner { id: "a new shard".to_owned(), slots: slots(0..=0) });
        });
        scene.findings(FindingKind::KeysDeleted)
    };
    assert!(reported("new", false)[0].contains("Keys are lost: north of shop-2 has won slot 99"));
    // These are reshardings whose open moves no probe has seen.
    for (id, is_promoted) in [("east-2", false), ("new", true), ("in no group", false)] {
        assert_eq!(reported(id, is_promoted), [""; 0]);
    }
}

#[test]
fn the_record_names_the_standby_that_has_made_the_primary_delete_keys() {
    let mut scene = cluster(ago(9_000));
    scene.reports("north", ago(2_000), |status| (status.primary_id, status.slots) = (None, slots(99..=99)));
    for at in [ago(2_000), NOW] {
        scene.reports("east", at, |status| {
            status.slots = slots(0..=98);
            status.owners.push(SlotOwner { id: "north-1".to_owned(), slots: slots(99..=99) });
        });
    }
    scene.other_primary_reports(|_| {});
    let [_, outage] = recorded_outages(&scene);
    assert!(outage.contains("some keys of slot 99; north of shop-1 has won slot 99"), "{outage}");
}
