use super::*;
use std::ops::RangeInclusive;

fn slots(range: RangeInclusive<u16>) -> Slots {
    Slots::from_iter([range])
}

/// Three shards with equal shares, and one without slots.
fn shards() -> Vec<ShardSlots> {
    let owned = [slots(0..=5460), slots(5461..=10_921), slots(10_922..=16_383), Slots::default()];
    owned.map(|owned| ShardSlots { owned, ..ShardSlots::default() }).to_vec()
}

fn words(steps: &[Step]) -> Vec<String> {
    steps.iter().map(|step| format!("{:?} {}", step.work, step.slots)).collect()
}

fn plan(shards: &[ShardSlots], goal: &Goal) -> Plan {
    Plan::new(shards, &Slots::default(), goal)
}

/// Performs the first `count` slots of the moves.
fn perform(shards: &mut [ShardSlots], moves: &[Step], count: usize) {
    let mut left = count;
    for step in moves {
        let Work::Move(from, to) = step.work else { continue };
        let done = set_of(numbers(&step.slots).take(left));
        left -= usize::from(done.count());
        shards[from].owned = shards[from].owned.without(&done);
        shards[to].owned = shards[to].owned.union(&done);
    }
}

#[test]
fn a_move_is_finished_whichever_end_knows_of_it() {
    let mut shards = shards();
    assert_eq!(plan(&shards, &Goal::Keep), Plan::default());
    shards[0].exports = [(1, Some(1)), (2, Some(1)), (4, None), (5, None)].into();
    shards[1].imports = slots(2..=4);
    shards[2].stranded = [(5, 10)].into();
    assert_eq!(words(&plan(&shards, &Goal::Keep).repairs), ["Move(0, 1) 1-4", "Move(0, 2) 5"]);
}

#[test]
fn a_slot_stays_open_if_its_other_end_is_not_in_the_list() {
    let mut shards = shards();
    shards.remove(2);
    shards[0].exports = [(1, None)].into();
    shards[1].imports = slots(11_000..=11_000);
    shards[1].stranded = [(12_000, 1)].into();
    let plan = plan(&shards, &Goal::Move(slots(1..=1).union(&slots(13_000..=13_001)), 1));
    assert_eq!(plan.stuck.to_string(), "1,11000,12000,13000-13001");
    assert_eq!((plan.repairs, plan.moves), (vec![], vec![]));
}

#[test]
fn shards_without_a_part_in_a_move_close_the_slot_and_return_their_keys() {
    let mut shards = shards();
    shards[0].exports = [(1, Some(1)), (6000, Some(1))].into();
    shards[2].imports = slots(1..=1);
    shards[3].stranded = [(1, 3), (2, 3)].into();
    assert_eq!(
        words(&plan(&shards, &Goal::Keep).repairs),
        ["Move(0, 1) 1", "Close(0) 6000", "Close(2) 1", "Return(3, 0) 2", "Return(3, 1) 1"]
    );
}

#[test]
fn a_slot_without_an_owner_goes_to_its_receiver_its_keys_or_its_neighbour() {
    let (mut shards, unowned) = (shards(), slots(0..=0).union(&slots(7..=9)));
    shards[0].owned = shards[0].owned.without(&unowned);
    shards[1].imports = slots(8..=8);
    shards[1].stranded = [(9, 1)].into();
    shards[2].stranded = [(8, 5), (9, 5)].into();
    assert_eq!(
        words(&Plan::new(&shards, &unowned, &Goal::Keep).repairs),
        ["Claim(0) 0,7", "Claim(1) 8", "Claim(2) 9", "Return(1, 2) 9", "Return(2, 1) 8"]
    );
}

#[test]
fn named_slots_move_from_where_the_repairs_leave_them() {
    let mut shards = shards();
    shards[2].imports = slots(5460..=5460);
    let moves = plan(&shards, &Goal::Move(slots(5458..=5470), 1)).moves;
    assert_eq!(words(&moves), ["Move(0, 1) 5458-5459", "Move(2, 1) 5460"]);
}

#[test]
fn a_new_shard_gets_one_range_from_each_other() {
    assert_eq!(
        words(&plan(&shards(), &Goal::Balance).moves),
        ["Move(0, 3) 4096-5460", "Move(1, 3) 9557-10921", "Move(2, 3) 15018-16383"]
    );
    assert_eq!(plan(&shards()[..3], &Goal::Balance), Plan::default());
}

#[test]
fn a_drain_fills_an_empty_shard_only_if_there_is_no_other() {
    let mut shards = shards();
    assert_eq!(words(&plan(&shards, &Goal::Drain(0)).moves), ["Move(0, 1) 0-2730", "Move(0, 2) 2731-5460"]);
    shards.drain(1..3);
    assert_eq!(words(&plan(&shards, &Goal::Drain(0)).moves), ["Move(0, 1) 0-5460"]);
}

#[test]
fn an_interrupted_plan_ends_with_the_same_slots() {
    for goal in [Goal::Balance, Goal::Drain(1)] {
        let ends = [0, 1, 700, 2000, 4000].map(|done| {
            let mut shards = shards();
            for count in [done, usize::MAX] {
                let moves = plan(&shards, &goal).moves;
                perform(&mut shards, &moves, count);
            }
            assert_eq!(plan(&shards, &goal), Plan::default());
            shards.into_iter().map(|shard| shard.owned).collect::<Vec<_>>()
        });
        assert!(ends.iter().all(|end| *end == ends[0]), "{ends:?}");
    }
}
