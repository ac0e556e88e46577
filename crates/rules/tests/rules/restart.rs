//! After a restart of the primary: which member takes over, and what the leader waits for.

use crate::common::RedisKeys;
use crate::rules::scene::{EPOCH, NOW, Scene, WALL, ago, member, reads_to, redis, replica_of};
use primacy_core::view::{Condition, DataMark, MemberStatus, Persistence};
use primacy_core::{Block, Cause, Command, Durability, Epoch, Loss, MaxLoss, NodeId, Phase};

const GOES_ON: [&str; 1] = ["start east -> east (death)"];

fn marked(epoch: Epoch, persistence: Persistence) -> Condition {
    let mark = Some(DataMark { epoch, replid: "h1".to_owned() });
    Condition { persistence, mark, markable: true, from_disk: true, ..Condition::default() }
}

/// The server has loaded its append-only file, and has lost its replication id.
fn restarted(epoch: Epoch, persistence: Persistence) -> impl FnOnce(&mut MemberStatus) {
    move |s| {
        s.run_id.push_str("-2");
        s.replid = format!("of {}", s.run_id);
        s.offset_bytes = 1;
        s.role = replica_of("127.0.0.1", 1, false, 1);
        s.min_replicas = 1_000_000;
        s.condition = marked(epoch, persistence);
    }
}

/// A server that has restarted from a snapshot, which keeps the replication id and the offset.
fn with_snapshot(offset_bytes: u64) -> impl FnOnce(&mut MemberStatus) {
    move |s| {
        restarted(EPOCH, Persistence::Snapshots)(s);
        "h1".clone_into(&mut s.replid);
        reads_to(offset_bytes)(s);
    }
}

fn empty(s: &mut MemberStatus) {
    restarted(EPOCH, Persistence::Snapshots)(s);
    (s.keys, s.condition.mark) = (0, None);
}

/// All nodes were down as well: none has reached the process that was the primary.
fn after_a_power_cut() -> Scene {
    let mut scene = redis();
    scene.view.witnesses.clear();
    scene.view.last_of_primary.clear();
    scene.view.seen.clear();
    scene
}

impl Scene {
    fn all(&mut self, persistence: Persistence) {
        for name in ["east", "north", "west"] {
            self.answers(name, NOW, restarted(EPOCH, persistence));
        }
    }
}

#[test]
fn a_primary_whose_disk_has_each_write_continues_at_once() {
    let mut scene = after_a_power_cut();
    scene.group.spec.keys().max_loss = MaxLoss::Bytes(0);
    scene.answers("east", NOW, restarted(EPOCH, Persistence::EveryWrite));
    assert_eq!(scene.steps(), GOES_ON);
    assert_eq!((scene.intent().lost, scene.intent().proof), (Loss::Exact(0), None), "it is fenced first");
    scene.answers("east", NOW, |s| {
        restarted(EPOCH, Persistence::EveryWrite)(s);
        s.loading = true;
    });
    assert_ne!(scene.steps(), GOES_ON, "it still loads");
}

#[test]
fn any_other_primary_waits_until_every_member_has_loaded_its_data() {
    for persistence in [Persistence::Log, Persistence::Snapshots] {
        let mut scene = after_a_power_cut();
        scene.answers("east", NOW, restarted(EPOCH, persistence));
        scene.answers("north", NOW, restarted(EPOCH, persistence));
        let waits =
            "block: no member can be promoted: west may hold newer data, and has not reported its data yet";
        assert_eq!(scene.steps(), [waits]);
        scene.answers("west", NOW, |s| {
            restarted(EPOCH, persistence)(s);
            s.loading = true;
        });
        assert_eq!(scene.steps(), [waits]);
        scene.all(persistence);
        assert_eq!(scene.steps(), GOES_ON);
        assert_eq!((scene.intent().lost, scene.intent().loss_accepted), (Loss::Unknown, true));
        scene.group.spec.keys().max_loss = MaxLoss::Bytes(0);
        assert_eq!(scene.steps().len(), 1);
        assert!(scene.steps()[0].starts_with("block: failover would lose an unknown amount"));
    }
}

#[test]
fn a_member_that_did_not_replicate_is_awaited_only_if_the_primary_has_no_append_only_file() {
    for persistence in [Persistence::Log, Persistence::Snapshots] {
        let mut scene = after_a_power_cut();
        scene.primary().fence.replicas.remove(&member("west"));
        for name in ["east", "north"] {
            scene.answers(name, NOW, restarted(EPOCH, persistence));
        }
        assert_eq!(scene.steps() == GOES_ON, persistence == Persistence::Log);
    }
}

/// The order in which the members come back makes no difference.
#[test]
fn the_newest_data_replaces_a_primary_that_lost_its_disk() {
    for order in [["east", "north", "west"], ["west", "north", "east"], ["north", "east", "west"]] {
        let mut scene = after_a_power_cut();
        for name in order {
            assert!(!scene.steps().iter().any(|step| step.starts_with("start")), "{order:?}");
            match name {
                "east" => scene.answers(name, NOW, empty),
                "north" => scene.answers(name, NOW, restarted(Epoch(EPOCH.0 - 1), Persistence::Log)),
                _ => scene.answers(name, NOW, restarted(EPOCH, Persistence::Log)),
            }
        }
        assert_eq!(scene.steps(), ["start east -> west (death)"], "{order:?}");
    }
}

/// A node that was the witness may have more of the stream than any disk.
#[test]
fn the_leader_waits_for_the_node_that_kept_the_stream() {
    let mut scene = after_a_power_cut();
    scene.all(Persistence::Log);
    scene.view.heard.insert(NodeId(1), ago(9_900));
    let waits = "block: no member can be promoted: n1 may have the last writes, and does not report";
    assert_eq!(scene.steps(), [waits]);
    scene.view.heard.insert(NodeId(1), ago(10_000));
    assert_eq!(scene.steps(), GOES_ON);
}

#[test]
fn snapshots_of_one_lineage_are_compared_by_their_offsets() {
    let reach = |east, north, west| {
        let mut scene = after_a_power_cut();
        for (name, offset_bytes) in [("east", east), ("north", north), ("west", west)] {
            scene.answers(name, NOW, with_snapshot(offset_bytes));
        }
        scene.intent().to
    };
    assert_eq!(reach(5_000, 5_000, 5_000), member("east"));
    assert_eq!(reach(3_000, 4_000, 5_000), member("west"));
}

#[test]
fn a_snapshot_from_the_middle_of_a_rewind_does_not_win_by_its_forged_offset() {
    let mut scene = after_a_power_cut();
    for name in ["east", "north"] {
        scene.answers(name, NOW, with_snapshot(5_000));
    }
    scene.answers("west", NOW, |s| {
        with_snapshot(9_000)(s);
        s.replid = format!("{}1", primacy_core::Rewind::ID_PREFIX);
    });
    assert_eq!(scene.intent().to, member("east"));
}

#[test]
fn a_standby_that_never_restarted_is_better_than_an_old_snapshot() {
    let mut scene = after_a_power_cut();
    scene.answers("east", NOW, with_snapshot(2_000));
    let runs = |s: &mut MemberStatus| s.condition.markable = true;
    scene.answers("north", NOW, runs);
    scene.answers("west", NOW, |s| {
        runs(s);
        reads_to(4_000)(s);
    });
    assert_eq!(scene.steps(), ["start east -> north (death)"]);
}

#[test]
fn a_standby_that_never_restarted_takes_over_at_once_where_the_loss_is_known() {
    let mut scene = redis();
    scene.answers("east", NOW, restarted(EPOCH, Persistence::Log));
    assert_eq!(scene.steps(), ["start east -> north (death)"]);
    scene.answers("east", NOW, restarted(EPOCH, Persistence::EveryWrite));
    assert_eq!(scene.steps(), GOES_ON, "its disk has each write");
}

#[test]
fn a_log_does_not_replace_a_standby_that_has_each_write_of_the_gates() {
    for (durability, goes_on) in [(Durability::Async, true), (Durability::Site, false)] {
        let mut scene = redis();
        (scene.group.spec.keys().durability, scene.group.spec.keys().max_loss) =
            (durability, MaxLoss::Bytes(1));
        scene.view.witnesses.clear();
        scene.view.heard.values_mut().for_each(|at| *at = NOW);
        scene.view.leading_since = ago(60_000);
        scene.view.last_of_primary.values_mut().for_each(|(at, _)| *at = ago(5_000));
        for name in ["north", "west"] {
            scene.answers(name, NOW, |s| s.condition.markable = true);
        }
        scene.answers("east", NOW, restarted(EPOCH, Persistence::Log));
        assert_eq!(scene.steps() == GOES_ON, goes_on, "{:?}", scene.steps());
        scene.view.last_of_primary.clear();
        assert_eq!(scene.steps() == GOES_ON, goes_on, "after a restart of the nodes: {:?}", scene.steps());
    }
}

#[test]
fn an_empty_server_never_replaces_one_that_has_data() {
    let mut scene = after_a_power_cut();
    let emptied = |s: &mut MemberStatus| {
        restarted(EPOCH, Persistence::EveryWrite)(s);
        s.keys = 0;
    };
    scene.answers("east", NOW, emptied);
    for name in ["north", "west"] {
        scene.answers(name, NOW, restarted(Epoch(EPOCH.0 - 1), Persistence::Log));
    }
    assert_eq!(scene.steps(), ["block: no member can be promoted: east is empty, and north has data"]);
    scene.answers("north", NOW, emptied);
    scene.answers("west", NOW, emptied);
    assert_eq!(scene.steps(), GOES_ON, "its clients had deleted everything");
    for name in ["east", "north", "west"] {
        scene.answers(name, NOW, empty);
    }
    assert_eq!(scene.steps(), GOES_ON, "there is nothing to lose");
}

/// Who takes over when the append-only files hold these marks, and the primary had refused `away`.
fn with_marks(marks: [Option<u64>; 3], away: &[&str], change: impl FnOnce(&mut Scene)) -> String {
    let mut scene = after_a_power_cut();
    scene.group.primary.as_mut().unwrap().fence.replicas.retain(|m| !away.contains(&m.as_str()));
    for (name, mark) in ["east", "north", "west"].into_iter().zip(marks) {
        scene.answers(name, NOW, |s| {
            restarted(Epoch(mark.unwrap_or(0)), Persistence::Log)(s);
            s.condition.mark = s.condition.mark.take().filter(|_| mark.is_some());
        });
    }
    change(&mut scene);
    scene.steps().join("; ")
}

#[test]
fn functions_that_were_flushed_or_restored_neither_block_nor_bring_old_data_back() {
    let (present, old, foreign) = (Some(EPOCH.0), Some(EPOCH.0 - 1), Some(EPOCH.0 + 1));
    for (marks, away) in [
        ([None; 3], &[][..]),
        ([foreign; 3], &[]),
        ([None, old, old], &[]),
        ([None, present, present], &[]),
        ([old, old, present], &[]),
        ([old, present, present], &["north", "west"]),
    ] {
        assert_eq!(with_marks(marks, away, |_| {}), GOES_ON[0], "{marks:?}");
    }
}

#[test]
fn a_primary_with_an_old_disk_is_replaced() {
    let (present, old) = (Some(EPOCH.0), Some(EPOCH.0 - 1));
    assert_eq!(with_marks([old, old, present], &["north"], |_| {}), "start east -> west (death)");
}

#[test]
fn data_of_unknown_origin_is_not_overwritten_unasked() {
    let lost_its_disk = |scene: &mut Scene| scene.answers("east", NOW, empty);
    assert_eq!(
        with_marks([None, None, Some(EPOCH.0 - 1)], &[], lost_its_disk),
        "block: no member can be promoted: north holds data that no promotion marked"
    );
    assert_eq!(
        with_marks([None, None, Some(EPOCH.0)], &["west"], lost_its_disk),
        "block: no member can be promoted: west has the newest mark but was not replicating, so north may hold \
         newer data"
    );
}

#[test]
fn a_group_that_may_lose_anything_promotes_no_old_snapshot() {
    let mut scene = after_a_power_cut();
    scene.group.spec.keys().max_loss = MaxLoss::Any;
    scene.answers("east", NOW, |_| {});
    for name in ["north", "west"] {
        scene.answers(name, NOW, with_snapshot(2_000));
    }
    scene.dead("east", ago(300));
    let waits =
        "block: no member can be promoted: north was restarted, and another member may hold newer data";
    assert_eq!(scene.steps(), [waits]);
    scene.answers("north", NOW, |_| {});
    scene.dead("east", ago(300));
    assert_eq!(scene.steps(), ["start east -> north (death)"], "it never restarted");
}

#[test]
fn servers_that_cannot_be_marked_wait_for_an_operator() {
    let mut scene = after_a_power_cut();
    scene.all(Persistence::EveryWrite);
    for name in ["east", "north", "west"] {
        scene.answers(name, NOW, |s| {
            restarted(EPOCH, Persistence::EveryWrite)(s);
            (s.condition.mark, s.condition.markable) = (None, false);
        });
    }
    assert!(scene.steps()[0].contains("has no complete copy"), "{:?}", scene.steps());
}

/// The mark is part of the data. The leader writes it once the primary accepts writes, and again if it is
/// missing.
#[test]
fn the_data_of_a_primary_that_accepts_writes_is_marked() {
    let mut scene = redis();
    assert!(scene.steps().is_empty(), "a server without functions is left alone");
    let unmarked = |s: &mut MemberStatus| s.condition.markable = true;
    scene.answers("east", NOW, unmarked);
    assert_eq!(scene.steps(), ["mark east"]);
    scene.answers("east", NOW, |s| s.condition = marked(Epoch(EPOCH.0 - 1), Persistence::Log));
    assert_eq!(scene.steps(), ["mark east"], "its mark is that of an earlier primary");
    let colliding = Condition { mark_collides: true, ..marked(EPOCH, Persistence::Log) };
    scene.answers("east", NOW, |s| s.condition = colliding);
    assert_eq!(scene.steps(), ["mark east"], "a dump has its mark");
    scene.answers("east", NOW, |s| s.condition = marked(EPOCH, Persistence::Log));
    assert_eq!(scene.steps(), [""; 0]);
}

#[test]
fn a_rollback_to_a_primary_that_loads_its_data_leaves_the_group_blocked() {
    let mut scene = after_a_power_cut();
    scene.in_phase(Phase::RollBack, Cause::Death);
    scene.all(Persistence::Log);
    assert_eq!(scene.steps(), ["rolled back"], "the next transition starts at once");
    scene.answers("east", NOW, |s| {
        restarted(EPOCH, Persistence::Log)(s);
        s.loading = true;
    });
    let Command::Block { reason, .. } = scene.proposed() else { panic!("{:?}", scene.steps()) };
    scene.group.blocked = Some(Block { reason, since: WALL });
    assert_eq!(scene.steps(), ["rolled back"]);
}
