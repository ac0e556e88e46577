//! `runs`: a step moves its group only after it is committed as begun, only once, and without a loss unless the run is
//! ungraceful. An undo is never forced. `runs_end`: every run ends, whichever nodes lead.

use crate::world::World;
use primacy_core::{Command, Group, Phase, StepState, Transition};

/// After the last fault, all steps of a run and their roll back end within this time.
const ENDS_WITHIN_US: u64 = 300_000_000;

/// A command was committed.
pub(crate) fn started(world: &mut World, command: &Command, before: Option<&Group>) {
    let progress = world.truth.state.admin.journal.progress.clone();
    let (Command::StartTransition(start), Some(run), Some(before)) = (command, &progress.run, before) else {
        return;
    };
    let Some(n) = (0..run.steps.len()).find(|n| start.reason == Some(run.reason_of_step(*n))) else { return };
    let has_moved = |t: &Transition| t.reason == start.reason && t.phase == Phase::Settle;
    let fault = if run.steps[n].state == StepState::Waiting {
        "starts before it is committed as begun"
    } else if before.transition.iter().chain(&before.history).any(has_moved) {
        "moves its group a second time"
    } else if !start.planned && !run.request.ungraceful {
        "may lose data"
    } else if !start.planned && run.steps[n].undoes {
        "undoes a move by force"
    } else {
        return;
    };
    world.violate("runs", format!("{} {fault}", run.reason_of_step(n)));
}

/// Keeps the simulation going while a run is under way.
pub(crate) fn wait_for_end(world: &mut World) {
    let Some(id) = world.truth.state.admin.journal.progress.run.as_ref().map(|run| run.id) else { return };
    super::converge::leave_time_to_rest(world);
    if world.now > world.setup.calm_at + ENDS_WITHIN_US {
        world.violate("runs_end", format!("run {id} is still under way"));
    }
}
