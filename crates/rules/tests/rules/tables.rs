//! Which repair an entry of a server's table gets, if that server has no answer from it.

use crate::rules::scene::{NOW, Scene, WALL, ago, member};
use crate::rules::shards::{cluster, opens, slots};
use primacy_core::servers::tables::BusAddress;
use primacy_core::servers::tables::Table;
use primacy_core::servers::tables::TableEntry;
use primacy_core::servers::tables::TableRepair;
use primacy_core::view::Facts;
use primacy_core::{Cause, MoveDirection, MoveMethod, Phase};
use primacy_rules::upkeep::tables::{self};

const OLD: BusAddress = address(1);
const PRESENT: BusAddress = address(7);

const fn address(host: u8) -> BusAddress {
    BusAddress { ip: std::net::IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, host)), port: 17_000 }
}

fn replica(id: &str, address: Option<BusAddress>) -> TableEntry {
    TableEntry { id: id.to_owned(), address, is_replica: true, has_slots: false }
}

/// The table of a server of `shop-2`. The leader reaches `west-1` at [`PRESENT`].
fn table(entry: TableEntry) -> Table {
    Table {
        group: "shop-2".parse().unwrap(),
        member: member("east"),
        unanswered: vec![entry],
        has_stale_flag: false,
        is_valkey: false,
        reachable: [("west-1".to_owned(), PRESENT)].into(),
    }
}

fn repair(scene: &Scene, entry: TableEntry) -> Option<TableRepair> {
    last_repair(scene, &table(entry))
}

fn last_repair(scene: &Scene, table: &Table) -> Option<TableRepair> {
    tables::repairs(&Facts { state: &scene.state(), view: &scene.view, now: NOW, wall: WALL }, table).pop()
}

#[test]
fn a_member_is_met_where_the_nodes_reach_it_unless_a_rescue_has_taken_its_address() {
    let (mut scene, meet) = (cluster(NOW), Some(TableRepair::Meet("west-1".to_owned(), PRESENT)));
    let repairs =
        |scene: &Scene| [Some(OLD), None, Some(PRESENT)].map(|at| repair(scene, replica("west-1", at)));
    assert_eq!(repairs(&scene), [meet.clone(), meet.clone(), None]);
    assert_eq!(repair(&scene, replica("north-1", Some(OLD))), None, "only other nodes reach it");
    scene.in_phase(Phase::Rescue, Cause::Operator);
    assert_eq!(repairs(&scene), [meet, None, None]);
}

#[test]
fn a_replica_that_answers_no_node_is_withdrawn_and_a_primary_is_left_to_the_failover() {
    let mut scene = cluster(NOW);
    scene.silent("north", ago(100));
    for id in ["north-1", "of-no-group"] {
        assert_eq!(repair(&scene, replica(id, Some(OLD))), Some(TableRepair::Withdraw(id.to_owned())));
        assert_eq!(repair(&scene, TableEntry { is_replica: false, ..replica(id, Some(OLD)) }), None);
    }
}

#[test]
fn an_id_is_forgotten_only_if_it_has_no_slots_no_address_of_its_own_and_is_known_to_be_no_member() {
    let former = |address| TableEntry { is_replica: false, ..replica("former", address) };
    let (mut scene, forget) = (cluster(NOW), Some(TableRepair::Forget("former".to_owned())));
    assert_eq!([None, Some(PRESENT)].map(|at| repair(&scene, former(at))), [forget.clone(), forget]);
    assert_eq!(repair(&scene, TableEntry { has_slots: true, ..former(None) }), None);
    scene.dead("north", ago(100));
    assert_eq!(repair(&scene, TableEntry { id: "north-1".to_owned(), ..former(None) }), None);
    scene.view.seen.remove(&(scene.name(), member("north")));
    assert_eq!(repair(&scene, former(None)), None, "it may be the id of north");
}

#[test]
fn flags_are_cleared_only_while_all_primaries_with_slots_answer() {
    let repairs = [false, true].map(|has_slots| {
        let entry = TableEntry { is_replica: false, has_slots, ..replica("other", Some(OLD)) };
        last_repair(&cluster(NOW), &Table { has_stale_flag: true, ..table(entry) })
    });
    assert_eq!(repairs, [Some(TableRepair::ClearFlags), None]);
}

#[test]
fn valkey_expels_a_silent_former_primary_once_its_successor_gets_further_slots_and_no_move_names_it() {
    let former = TableEntry { is_replica: false, ..replica("north-1", Some(OLD)) };
    let of_valkey = |scene: &Scene| last_repair(scene, &Table { is_valkey: true, ..table(former.clone()) });
    let mut scene = cluster(NOW);
    scene.reports("east", NOW, |status| status.slots = slots(0..=100));
    scene.dead("north", ago(100));
    assert_eq!(of_valkey(&scene), None, "it has last answered as a replica, so this table is old");

    let mut scene = cluster(NOW);
    scene.reports("north", NOW, |status| status.primary_id = None);
    scene.dead("north", ago(100));
    assert_eq!(of_valkey(&scene), None, "its return would demote the successor, which keeps its keys then");

    scene.reports("east", NOW, |status| status.slots = slots(0..=100));
    assert_eq!(of_valkey(&scene), Some(TableRepair::Expel("north-1".to_owned())));
    assert_eq!(repair(&scene, former.clone()), None, "Redis ends no import by itself");

    scene.other_primary_reports(opens(MoveDirection::Out, "north-1", MoveMethod::Keys));
    assert_eq!(of_valkey(&scene), None, "the giver would drop its move");
}
