//! What holds for every step, whichever rule plans it. Tests and simulations check it; a release does not.

use super::{Context, Step, StepKind};
use crate::decide::lease;
use primacy_core::{ActionKind, Command, Proof};

pub(super) fn check(c: &Context<'_>, Step { rule, kind }: &Step) {
    let committed = || c.group.primary.as_ref().map_or(0, |primary| primary.fence.min_replicas);
    match kind {
        StepKind::Perform(action) => {
            debug_assert!(c.group.authorises(action.epoch), "{rule} acts under an epoch that is over");
            if let ActionKind::SetFence { min_replicas, admit, refuse, .. } = &action.kind {
                debug_assert!(
                    *min_replicas >= committed(),
                    "{rule} lowers min_replicas before that is committed"
                );
                debug_assert!(
                    !admit.iter().any(|m| refuse.contains(m)),
                    "{rule} admits a member that it refuses"
                );
            }
        }
        StepKind::Propose(Command::ChangeFence { fence, .. }) => {
            debug_assert!(
                fence.min_replicas <= committed(),
                "{rule} raises min_replicas before that is in force"
            );
        }
        StepKind::Propose(Command::ConfirmFence { proof: Proof::Expired { .. }, .. }) => {
            let over_at = || c.group.transition.as_ref().map(|t| lease::gates_over_at(c.group, t, c.view));
            debug_assert!(
                over_at().is_some_and(|at| at <= c.now),
                "{rule} proves a fence while a lease holds"
            );
        }
        StepKind::Propose(Command::ConfirmFence { proof: Proof::Sealed { .. }, .. }) => {
            let over_at = || c.group.transition.as_ref().map(|t| lease::short_over_at(c.group, t, c.view));
            debug_assert!(
                c.group.is_fenced_by_gates() && over_at().is_some_and(|at| at <= c.now),
                "{rule} takes the gates for the fence while a lease holds"
            );
        }
        StepKind::Propose(Command::ConfirmFence { proof: Proof::Waived, .. }) => {
            debug_assert!(
                !c.group.spec.has_fence_quorum() || lease::over_at(c.group, c.view) <= c.now,
                "{rule} takes an operator's word for the fence while a lease holds"
            );
        }
        StepKind::Propose(_) => {}
    }
}
