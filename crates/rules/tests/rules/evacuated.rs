//! What an evacuated site may not get, and what a run may not do.

use crate::rules::scene::{self, NOW, Scene, WALL, ago, member, reads_to};
use primacy_core::view::Facts;
use primacy_core::{Draft, EvacuatedGroup, NodeId, RunKind, RunRequest, State, StepState};
use primacy_rules::decide::{detect, placement};
use primacy_rules::report::run::{self, Effect, Runner};
use std::sync::Arc;
use std::time::Duration;

fn facts<'a>(state: &'a State, scene: &'a Scene) -> Facts<'a> {
    Facts { state, view: &scene.view, now: NOW, wall: WALL }
}

/// The state after the group has been evacuated from `site`.
fn evacuated_from(scene: &mut Scene, site: &str) -> State {
    let mut state = scene.state();
    let left = EvacuatedGroup { group: scene.name(), site: site.to_owned(), member: Some(member(site)) };
    Arc::make_mut(&mut state.admin.journal.progress).evacuated.push(left);
    scene.view.follow_leadership(&state);
    state
}

#[test]
fn a_site_is_evacuated_only_while_its_group_is_away() {
    let mut scene = scene::redis();
    evacuated_from(&mut scene, "north");
    assert_eq!(Vec::from_iter(&scene.view.evacuated), ["north"]);
    evacuated_from(&mut scene, "east");
    assert!(scene.view.evacuated.is_empty());
}

#[test]
fn a_return_goes_to_the_successor_of_a_replaced_member() {
    let mut scene = scene::redis();
    let mut state = evacuated_from(&mut scene, "north");
    Arc::make_mut(&mut state.admin.journal.progress).evacuated[0].member = Some(member("former"));
    let plan =
        run::plan(&facts(&state, &scene), RunRequest::new(RunKind::Return, "north", "ann"), Duration::ZERO);
    assert_eq!(plan.unwrap().steps[0].to, Some(member("north")));
}

#[test]
fn an_evacuated_site_gets_a_primary_only_to_save_data() {
    let mut scene = scene::redis();
    let best = |scene: &Scene| detect::candidates(&scene.group, &scene.view, NOW)[0].member.name.clone();
    assert_eq!(best(&scene), member("north"));
    let state = evacuated_from(&mut scene, "north");
    let request = RunRequest::new(RunKind::Evacuation, "east", "ann");
    let plan = run::plan(&facts(&state, &scene), request, Duration::ZERO).unwrap();
    assert_eq!(plan.steps[0].to, Some(member("west")));
    scene.answers("west", NOW, reads_to(4_000));
    assert_eq!(best(&scene), member("west"), "the witness has the rest");
    scene.view.witnesses.clear();
    assert_eq!(best(&scene), member("north"));
}

#[test]
fn the_leader_leaves_a_site_that_was_evacuated_without_a_primary_and_stays_away_until_its_return() {
    let mut scene = scene::redis();
    let mut state = scene.state();
    let mut carry_out = |scene: &mut Scene, kind| {
        let mut draft = Draft::new(&state.admin.journal, WALL);
        let plan = run::plan(&facts(&state, scene), RunRequest::new(kind, "north", "ann"), Duration::ZERO);
        run::start(plan.unwrap(), &mut draft).unwrap();
        Runner::default().advance(&facts(&state, scene), &mut draft);
        let said = draft.progress.alerts.pop().unwrap().summary;
        assert!(said.ends_with("had nothing to move"), "{said}");
        state.admin.journal.progress = draft.progress.into();
        scene.view.follow_leadership(&state);
        [2, 3].map(|me| {
            scene.view.me = NodeId(me);
            placement::better_leader(&state, &scene.view, NOW)
        })
    };
    assert_eq!(carry_out(&mut scene, RunKind::Evacuation), [Some(NodeId(3)), None]);
    assert_eq!(carry_out(&mut scene, RunKind::Return), [None, Some(NodeId(2))]);
}

#[test]
fn a_step_that_undoes_an_ungraceful_evacuation_is_never_forced() {
    let mut scene = scene::redis();
    scene.dead("east", ago(100));
    let state = scene.state();
    let fails_over = |undoes| {
        let request = RunRequest { ungraceful: true, ..RunRequest::new(RunKind::Evacuation, "east", "ann") };
        let mut run = run::plan(&facts(&state, &scene), request, Duration::ZERO).unwrap();
        (run.steps[0].state, run.steps[0].undoes) = (StepState::Moving, undoes);
        let mut draft = Draft::new(&state.admin.journal, WALL);
        run::start(run, &mut draft).unwrap();
        let effects = Runner::default().advance(&facts(&state, &scene), &mut draft);
        effects.iter().any(|effect| matches!(effect, Effect::Start(start) if start.loss_accepted))
    };
    assert_eq!([false, true].map(fails_over), [true, false]);
}
