//! Members that have names, and the gate that clients of Sentinel are given.

use crate::rules::scene::{EPOCH, NOW, Scene, WEST, ago, member, redis, replica_of, without};
use primacy_core::servers::address_book::{AddressBook, NodeAddresses, ReplicateBy};
use primacy_core::{ActionKey, ActionVerb, Address, NodeId};
use primacy_rules::decide::plan::StepKind;
use primacy_rules::upkeep::sentinel_gate::{GateOffer, choose};
use std::time::Duration;

fn address(site: &str) -> Address {
    format!("{site}.test:6379").parse().unwrap()
}

/// The book of east. Each node reaches its own server on loopback, and east at an address of its own.
fn book() -> AddressBook {
    let (mut spec, mut book) = (redis().group.spec, AddressBook::default());
    for member in &mut spec.members {
        member.address = address(member.site.as_str());
    }
    book.set_group(&spec.name, Some(&spec));
    let node = |site: &str, of_east: &str| NodeAddresses {
        site: site.to_owned(),
        ips: [(site, "127.0.0.1"), ("east", of_east)]
            .map(|(of, ip)| (address(of).authority(), ip.parse().unwrap()))
            .into(),
        ..NodeAddresses::default()
    };
    book.own = node("east", "127.0.0.1");
    book.others = [(NodeId(2), node("north", "192.0.2.1")), (NodeId(3), node("west", "2001:db8::1"))].into();
    book
}

/// The host that a standby is given for east.
fn given(book: &AddressBook, standby: &str) -> String {
    book.ip_for(&redis().name(), &member(standby), &address("east"))
        .map_or("the name".to_owned(), |ip| ip.to_string())
}

/// Whether north follows east with that source: with a link, and without one.
fn follows(book: &AddressBook, host: &str) -> [bool; 2] {
    [true, false].map(|link_up| {
        book.source_of(&redis().name(), &member("north"), &replica_of(host, 6379, link_up, 0))
            == Some(&address("east"))
    })
}

#[test]
fn a_standby_is_given_the_address_of_its_own_node_and_never_the_loopback_of_another_host() {
    let mut book = book();
    assert_eq!([given(&book, "north"), given(&book, "west")], ["192.0.2.1", "2001:db8::1"]);
    assert_eq!(
        ["192.0.2.1", "2001:db8::1", "127.0.0.1"].map(|host| follows(&book, host)),
        [[true, true], [true, false], [false, false]]
    );
    book.others.remove(&NodeId(2));
    assert_eq!(given(&book, "north"), "2001:db8::1");
    book.others.clear();
    assert_eq!(given(&book, "north"), "the name");
}

#[test]
fn an_address_ends_when_the_member_moves_or_another_one_takes_it_or_a_node_needs_names() {
    let [mut moved, mut taken, mut mixed] = [book(), book(), book()];
    moved.note_reached(&address("east"), "192.0.2.9".parse().unwrap());
    assert_eq!((&*given(&moved, "north"), follows(&moved, "192.0.2.1")), ("192.0.2.9", [false, false]));
    taken.note_reached(&address("west"), "192.0.2.1".parse().unwrap());
    assert_eq!(follows(&taken, "192.0.2.1"), [false, false]);
    mixed.others.entry(NodeId(3)).or_default().replicate_by = ReplicateBy::Name;
    assert_eq!((&*given(&mixed, "north"), follows(&mixed, "192.0.2.1")), ("the name", [true, false]));
}

#[test]
fn standbys_change_from_the_name_to_the_address_one_by_one_while_the_primary_can_spare_them() {
    let mut scene = redis();
    for name in ["north", "west"] {
        scene.answers(name, NOW, |status| status.condition.follows_name = true);
    }
    let [north, west] =
        ["north", "west"].map(|name| ActionKey { epoch: EPOCH, ..scene.key(name, ActionVerb::Follow) });
    let planned = |scene: &Scene| -> Vec<_> {
        scene
            .plan()
            .steps
            .iter()
            .filter_map(
                |step| if let StepKind::Perform(action) = &step.kind { Some(action.key()) } else { None },
            )
            .collect()
    };
    assert_eq!(planned(&scene), std::slice::from_ref(&north));
    scene.answers("east", NOW, without(WEST));
    assert!(!planned(&scene).contains(&north));
    for name in ["east", "north"] {
        scene.answers(name, NOW, |_| {});
    }
    scene.view.done.insert(north.clone(), ago(100));
    assert_eq!(planned(&scene), []);
    scene.view.done.insert(north, ago(2_000));
    assert_eq!(planned(&scene), [west]);
}

#[test]
fn clients_of_sentinel_get_the_preferred_gate_that_is_steady() {
    let mut members = redis().group.spec.members;
    members[2].priority += 1;
    for (seconds, evacuated, expected) in [
        ([Some(3), Some(3), Some(0)], "", "west"),
        ([Some(900), Some(900), Some(30)], "", "west"),
        ([Some(900), Some(900), Some(29)], "", "east"),
        ([Some(900), Some(900), Some(900)], "west", "east"),
        ([None, Some(0), None], "north", "north"),
        ([None, None, None], "", "west"),
    ] {
        let gates = [0, 1, 2].map(|n: usize| GateOffer {
            lends_certificate: false,
            node: NodeId(n as u64),
            site: members[n].site.clone(),
            address: members[n].address.clone(),
            serves_for: seconds[n].map(Duration::from_secs),
        });
        let chosen = choose(&gates.each_ref(), &members, &[evacuated.to_owned()].into()).unwrap();
        assert_eq!(chosen.site.as_str(), expected, "{seconds:?}");
    }
}
