//! Which member of a new group is its first primary.

use crate::rules::scene::{NOW, Scene, ago, redis, replica_of};
use primacy_core::view::{DataMark, MemberRole, MemberStatus};
use primacy_core::{Block, BlockReason, WallTime, WriteObstacle};

/// Servers that have just booted: they follow no primary and have no data. `west` is preferred.
fn new_group() -> Scene {
    let mut scene = redis();
    scene.group.primary = None;
    scene.group.spec.members[2].priority = 200;
    for name in ["east", "north", "west"] {
        scene.answers(name, NOW, booted(name));
    }
    scene
}

fn booted(name: &str) -> impl FnOnce(&mut MemberStatus) {
    move |s| {
        (s.replid, s.keys, s.offset_bytes) = (name.to_owned(), 0, 0);
        s.role = replica_of("127.0.0.1", 1, false, 0);
    }
}

/// The member has data of that lineage, up to that offset.
fn holds(history: &str, offset_bytes: u64) -> impl FnOnce(&mut MemberStatus) {
    move |s| {
        s.role = replica_of("127.0.0.1", 1, false, 0);
        (s.replid, s.keys, s.offset_bytes) = (history.to_owned(), 10, offset_bytes);
    }
}

#[test]
fn the_first_primary_holds_the_data_or_has_the_highest_priority() {
    let mut scene = new_group();
    assert_eq!(scene.steps(), ["start none -> west (initial)"]);
    scene.answers("west", NOW, |s| {
        booted("west")(s);
        s.condition.obstacle = Some(WriteObstacle::LogFailed);
    });
    assert_eq!(scene.steps(), ["start none -> east (initial)"], "the preferred one would refuse writes");
    scene.answers("north", NOW, holds("a", 100));
    scene.answers("west", NOW, |s| {
        holds("a", 500)(s);
        s.keys = 0;
    });
    assert_eq!(scene.steps(), ["start none -> north (initial)"], "west has the largest offset and no keys");
    scene.answers("east", NOW, holds("a", 200));
    assert_eq!(scene.steps(), ["start none -> east (initial)"], "east has a larger offset than north");
    scene.group.spec.members[0].priority = 0;
    assert_eq!(scene.steps(), ["start none -> north (initial)"]);
    scene.group.spec.members[1].priority = 0;
    let blocked = "block: no member is primary yet: the members that hold data have priority 0";
    assert_eq!(scene.steps(), [blocked]);
    scene.answers("east", NOW, holds("b", 200));
    let two = "block: no member is primary yet: east and north hold data of different histories";
    assert_eq!(scene.steps(), [two]);
}

/// The replicas of such a primary may know it under another address than the one in `groups.toml`.
#[test]
fn a_primary_that_holds_the_data_becomes_the_first_primary() {
    let mut scene = new_group();
    scene.answers("east", NOW, |s| (s.keys, s.replid, s.offset_bytes) = (10, "a".to_owned(), 400));
    scene.answers("north", NOW, holds("a", 500));
    scene.answers("west", NOW, holds("a", 500));
    assert_eq!(scene.steps(), ["start none -> east (initial)"], "clients of east may still write");
    scene.group.spec.members[0].priority = 0;
    let never = "block: no member is primary yet: east holds the data as a primary, and has priority 0";
    assert_eq!(scene.steps(), [never]);
}

/// Clients have drained a queue while `west` was away.
#[test]
fn an_empty_primary_does_not_give_way_to_its_earlier_data() {
    let (mut scene, east) = (new_group(), ["start none -> east (initial)"]);
    let mark = Some(DataMark::of(redis().primary()));
    scene.answers("east", NOW, |s| {
        (s.keys, s.replid, s.offset_bytes, s.condition.mark) = (0, "b".to_owned(), 900, mark);
        (s.replid2, s.second_offset_bytes) = (Some("a".to_owned()), 501);
    });
    for (history, offset_bytes) in [("b", 800), ("a", 500)] {
        scene.answers("west", NOW, holds(history, offset_bytes));
        assert_eq!(scene.steps(), east);
    }
    let two = "east and west hold data of different histories, and clients may write to east";
    for (history, offset_bytes) in [("a", 501), ("c", 100)] {
        scene.answers("west", NOW, holds(history, offset_bytes));
        assert_eq!(scene.steps(), [format!("block: no member is primary yet: {two}")]);
    }
    scene.answers("east", NOW, |s| (s.keys, s.replid, s.condition.mark) = (0, "new".to_owned(), None));
    assert_eq!(scene.steps(), ["start none -> west (initial)"], "east has never served");
}

#[test]
fn an_operator_is_told_if_a_member_does_not_answer() {
    let mut scene = new_group();
    let missing = "block: no member is primary yet: north, west cannot be reached";
    scene.answers("west", NOW, |s| s.loading = true);
    scene.view.seen.clear();
    scene.answers("east", NOW, booted("east"));
    scene.answers("north", ago(501), booted("north"));
    scene.answers("west", NOW, |s| s.loading = true);
    scene.view.leading_since = ago(3_000);
    assert!(scene.steps().is_empty(), "the next answer of north is only late");
    scene.answers("north", ago(3_000), booted("north"));
    scene.view.leading_since = ago(2_999);
    assert_eq!(scene.steps(), [""; 0]);
    scene.view.leading_since = ago(3_000);
    assert_eq!(scene.steps(), [missing]);
    let reason = BlockReason::NoFirstPrimary { detail: "north, west cannot be reached".to_owned() };
    scene.group.blocked = Some(Block { reason, since: WallTime(0) });
    assert!(scene.steps().is_empty(), "an operator is told once");
}

#[test]
fn a_primary_that_all_others_follow_becomes_the_first_primary() {
    let serving = |port: u16| {
        let mut scene = new_group();
        scene.answers("east", NOW, |s| (s.keys, s.replid) = (0, "a".to_owned()));
        for name in ["north", "west"] {
            scene.answers(name, NOW, |s| {
                booted(name)(s);
                s.role = replica_of("10.0.0.1", port, false, 0);
            });
        }
        scene
    };
    let (east, west) = (["start none -> east (initial)"], ["start none -> west (initial)"]);
    let mut scene = serving(6379);
    assert_eq!(scene.steps(), east, "whatever its priority");
    assert_eq!(serving(6380).steps(), west, "they follow another server on its host");
    scene.answers("north", NOW, |s| {
        booted("north")(s);
        s.role = MemberRole::Primary { replicas: vec![] };
    });
    assert_eq!(scene.steps(), west, "there are two primaries");
    let mut scene = serving(6379);
    scene.group.spec.members[0].priority = 0;
    assert_eq!(scene.steps(), west, "east has priority 0");
}
