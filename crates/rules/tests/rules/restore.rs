//! A restore in place whose nodes freeze between any two steps, in every order. The rules are the real ones.

use crate::rules::scene::{self, WALL};
use primacy_core::{Anchor, Draft, Journal, NodeId, Restore, RestoreRequest, RestoreStage, RestoredData};
use primacy_rules::upkeep::restore;
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Connect,
    ListWriters,
    Confirm,
    CloseWriters,
    ReadMark,
    Write,
    Report,
}

/// As in `backup/restore`, but without the second confirmation, which only saves work.
const STEPS: [Step; 7] = [
    Step::Connect,
    Step::ListWriters,
    Step::Confirm,
    Step::CloseWriters,
    Step::ReadMark,
    Step::Write,
    Step::Report,
];

#[derive(Clone)]
struct World {
    committed: Restore,
    /// One for each attempt and stage so far.
    works: Vec<(Restore, Work)>,
    is_marked: bool,
    swaps: u32,
}

#[derive(Clone, Debug, Default)]
struct Work {
    next: usize,
    is_connected: bool,
    listed: Vec<usize>,
    is_done: bool,
}

impl World {
    fn new() -> World {
        let spec = scene::redis().group.spec;
        let request = RestoreRequest {
            group: spec.name.clone(),
            at: WALL,
            anchor: Anchor::Time(None),
            keys: None,
            database: None,
            source: None,
            prune: false,
            allow_data_loss: false,
            hidden_versions: false,
        };
        let mut draft = Draft::new(&Journal::default(), WALL);
        let committed = restore::start(&mut draft, &spec, request, String::new(), None, NodeId(1));
        World { committed, works: vec![], is_marked: false, swaps: 0 }.after(|_| {})
    }

    fn after(&self, change: impl FnOnce(&mut Restore)) -> World {
        let mut next = self.clone();
        change(&mut next.committed);
        let is_begun = next.works.iter().any(|(own, _)| own.is_same_work(&next.committed));
        if !is_begun && next.committed.stage != RestoreStage::Ended {
            next.works.push((next.committed.clone(), Work::default()));
        }
        next
    }

    /// None if that work can go no further.
    fn step(&self, index: usize, steps: &[Step]) -> Option<World> {
        let (mut next, (own, mut work)) = (self.clone(), self.works[index].clone());
        let mut committed = self.committed.clone();
        match steps.get(work.next)? {
            Step::Connect => work.is_connected = true,
            Step::ListWriters => {
                work.listed =
                    (0..self.works.len()).filter(|n| *n != index && self.works[*n].1.is_connected).collect();
            }
            Step::Confirm => committed.is_same_work(&own).then_some(())?,
            Step::CloseWriters => work.listed.drain(..).for_each(|n| next.works[n].1.is_connected = false),
            Step::ReadMark | Step::Write if !work.is_connected => return None,
            Step::ReadMark => work.is_done = self.is_marked,
            Step::Write if own.stage == RestoreStage::Running && !work.is_done => {
                (next.swaps, next.is_marked, work.is_done) = (self.swaps + 1, true, true);
            }
            Step::Write => next.is_marked &= own.stage != RestoreStage::Tidying,
            Step::Report => {
                let data = RestoredData { moment: WALL, at: WALL, keys: 1, set_aside: None, flaw: None };
                let result = Some(work.is_done.then_some(data).ok_or_else(String::new));
                let mut draft = Draft::new(&Journal::default(), WALL);
                draft.progress.restores.insert(own.request.group.clone(), committed);
                committed = restore::complete_stage(&mut draft, &Restore { result, ..own })?;
            }
        }
        next.works[index].1 = Work { next: work.next + 1, ..work };
        Some(next.after(|known| *known = committed))
    }

    /// The databases are swapped at most once, and a committed result says whether they were.
    fn is_sound(&self) -> bool {
        self.swaps <= 1
            && self.committed.result.as_ref().is_none_or(|result| result.is_ok() == (self.swaps == 1))
    }

    fn key(&self) -> String {
        let works: Vec<_> = self.works.iter().map(|(own, work)| (own.stage, work)).collect();
        let Restore { stage, attempt, result, .. } = &self.committed;
        format!(
            "{:?}",
            (stage, attempt, result.as_ref().map(Result::is_ok), self.is_marked, self.swaps, works)
        )
    }
}

/// The numbers of swaps with which the restore can end, or a state that is not sound.
fn explore(steps: &[Step]) -> Result<BTreeSet<u32>, String> {
    let (mut open, mut seen, mut ends) = (vec![World::new()], BTreeSet::new(), BTreeSet::new());
    while let Some(world) = open.pop() {
        if !world.is_sound() {
            return Err(world.key());
        }
        ends.extend((world.committed.stage == RestoreStage::Ended).then_some(world.swaps));
        let moved =
            (world.committed.attempt < 2).then(|| world.after(|one| one.move_on(&[1, 2].map(NodeId).into())));
        let stepped = (0..world.works.len()).filter_map(|index| world.step(index, steps));
        open.extend(
            stepped.chain(moved).chain([world.after(Restore::cancel)]).filter(|next| seen.insert(next.key())),
        );
    }
    Ok(ends)
}

#[test]
fn a_restore_happens_at_most_once_and_its_result_is_true() {
    assert_eq!(explore(&STEPS), Ok([0, 1].into()));
}

#[test]
fn a_restore_that_skips_or_moves_a_step_is_found() {
    for skipped in [Step::Confirm, Step::CloseWriters, Step::ReadMark] {
        let steps: Vec<_> = STEPS.into_iter().filter(|step| *step != skipped).collect();
        assert!(explore(&steps).is_err(), "without {skipped:?}");
    }
    for (a, b) in [(0, 2), (3, 4)] {
        let mut steps = STEPS;
        steps.swap(a, b);
        assert!(explore(&steps).is_err(), "{steps:?}");
    }
}
