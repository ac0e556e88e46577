//! What `status` says when the shards of a Redis Cluster differ.

use crate::rules::differences::{Change, EQUAL, FEW_DATABASES, NO_USER, profile, set, user};
use crate::rules::scene::{NOW, Scene, ago, member};
use crate::rules::shards::cluster;
use primacy_core::state::findings::FindingKind::{
    self, MinorDifference, ShardDiffers, Unproven, WouldLockOut,
};
use primacy_core::view::compare::{
    Comparison, Libraries, Profile, Profiles, Readings, Setting, ShardReadings,
};
use primacy_core::{Moment, Slots};
use std::sync::Arc;

fn library(profile: &mut Profile, code: &str) {
    let code = Arc::new([("carts".to_owned(), code.into())].into());
    profile.libraries = Some(Libraries { code, ..Libraries::default() });
}

/// Reads both shards `at` that time, each with a change on all its servers and another on `west`.
fn read(scene: &mut Scene, changes: [Change; 2], at_west: Change, at: Moment) {
    let mut shards = ShardReadings::default();
    for (group, change) in [&scene.group, &scene.others[0]].into_iter().zip(changes) {
        let read = |(name, further): (&str, Change)| {
            let mut profile = profile(name, |p| library(p, "1"));
            change(&mut profile);
            further(&mut profile);
            (member(name), Arc::new(profile))
        };
        let fresh: Profiles = [("east", EQUAL), ("west", at_west)].map(read).into();
        let has_slots = {
            let (_, answer) = scene.view.freshest(&group.spec.name, &member("east")).unwrap();
            !answer.condition.shard.as_ref().unwrap().slots.is_empty()
        };
        let shards = shards.take_in(group, &fresh, has_slots, at).map(|pair| pair.compare(Some("primacy")));
        let own = Readings::default().take_in(group, fresh, Some("primacy"), at).unwrap();
        scene.view.comparisons.insert(group.spec.name.clone(), Arc::new(Comparison { shards, ..own }));
    }
}

/// The findings of that kind, of `shop-1` and of `shop-2`.
fn told(scene: &mut Scene, kind: FindingKind) -> [String; 2] {
    [(); 2].map(|()| {
        let findings = scene.assessed().findings.into_iter().filter(|finding| finding.kind == kind);
        std::mem::swap(&mut scene.group, &mut scene.others[0]);
        findings.map(|finding| finding.to_string()).collect()
    })
}

#[test]
fn the_shard_that_falls_short_has_the_finding() {
    let cases: &[(Change, FindingKind, &str)] = &[
        (
            NO_USER,
            ShardDiffers,
            "unlike A, B lacks the user app. If A is right: primacy users B --from A, or if B is right: primacy users A --from B --prune",
        ),
        (
            |p| p.libraries = Some(Libraries::default()),
            ShardDiffers,
            "library carts. If A is right: primacy users B --from A",
        ),
        (
            |p| p.modules = Some([].into()),
            ShardDiffers,
            "lacks the module json. Give the servers of B on 10.0.0.1, ",
        ),
        (|p| set(p, Setting::MaxClients, "9"), ShardDiffers, "of B `maxclients 500`, by CONFIG SET"),
        (|p| set(p, Setting::MaxMemory, "9"), MinorDifference, "primacy redis-set B --maxmemory 1000"),
    ];
    for (change, kind, words) in cases {
        for (short, other) in [(0, 1), (1, 0)] {
            let (mut scene, mut changes) = (cluster(NOW), [EQUAL; 2]);
            changes[short] = *change;
            read(&mut scene, changes, EQUAL, NOW);
            let told = told(&mut scene, *kind);
            let named = told[short]
                .replace(["shop-1", "shop-2"][short], "B")
                .replace(["shop-1", "shop-2"][other], "A");
            assert!(named.contains(words) && told[other].is_empty(), "{words}: {told:?}");
        }
    }
}

#[test]
fn a_shard_without_slots_is_told_what_it_lacks_and_is_no_example() {
    let mut scene = cluster(NOW);
    scene.other_primary_reports(|status| status.slots = Slots::default());
    let other: Change = |p| {
        user(p, "test", "on nopass");
        library(p, "2");
    };
    read(&mut scene, [EQUAL, other], EQUAL, NOW);
    let [first, new] = told(&mut scene, ShardDiffers);
    assert_eq!(first, "");
    assert!(new.starts_with("Move no slots to shop-2 yet") && new.contains("other code in"), "{new}");
    assert!(new.ends_with("carts. If shop-1 is right: primacy users shop-2 --from shop-1"), "{new}");
}

#[test]
fn an_old_or_missing_answer_is_unknown() {
    let cases: [(Change, Moment, bool); 3] =
        [(FEW_DATABASES, NOW, false), (NO_USER, ago(60_000), true), (|p| p.libraries = None, NOW, true)];
    for (change, at, is_unknown) in cases {
        let mut scene = cluster(NOW);
        read(&mut scene, [EQUAL, change], EQUAL, at);
        assert_eq!(told(&mut scene, ShardDiffers), ["", ""]);
        assert_eq!(told(&mut scene, Unproven).map(|text| text.contains("the other shards")), [is_unknown; 2]);
    }
}

#[test]
fn one_command_serves_a_new_host_while_the_primaries_are_equal() {
    let unequal: Change = |p| user(p, "test", "on nopass");
    for (change, is_offered) in [(EQUAL, true), (unequal, false)] {
        let mut scene = cluster(NOW);
        read(&mut scene, [EQUAL, change], NO_USER, NOW);
        let command = "For all servers on 10.0.0.3: primacy users shop --from shop-1";
        assert_eq!(told(&mut scene, WouldLockOut).map(|text| text.contains(command)), [is_offered; 2]);
    }
}
