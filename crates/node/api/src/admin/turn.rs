//! Changes of groups and settings take turns, so that none is committed between the check of another and its commit.
//!
//! Only the leader proposes them. So a lock suffices, with two precautions: a command is tied to the term in which its
//! request read the state, and a proposal whose outcome is unknown is waited for. The log needs nothing new for that.

use crate::trail::{Operation, Requester};
use crate::{Api, refuse};
use primacy_consensus::CommitResult;
use primacy_core::{AdminCommand, Command, Term};
use primacy_runtime::timeout;
use primacy_wire::Refusal;
use tokio::sync::{Mutex, MutexGuard};

/// The lock. It holds whether the last change may still be on its way into the state.
#[derive(Default)]
pub(crate) struct Turns(Mutex<bool>);

/// While it lives, the groups' settings and the grants stay as they are, or the term ends.
pub(super) struct Turn<'a> {
    api: &'a Api,
    is_uncertain: MutexGuard<'a, bool>,
    pub(super) term: Term,
}

impl Api {
    /// Returns the term in which this node leads, once its state has all that was committed before.
    pub(super) async fn read_as_leader(&self, requester: &Requester) -> Result<Term, Refusal> {
        let term = self.consensus.leading_term().map_err(refuse::propose)?;
        self.consensus.linearizable(requester.within).await.map_err(refuse::read)?;
        Ok(term)
    }

    /// Waits for the changes before. `term` is that of [`Api::read_as_leader`].
    pub(super) async fn turn(&self, term: Term, requester: &Requester) -> Result<Turn<'_>, Refusal> {
        let unavailable = || Refusal::Unavailable {
            message: "an earlier change is not committed yet; try again".to_owned(),
        };
        let mut is_uncertain =
            timeout(requester.within, self.turns.0.lock()).await.map_err(|_| unavailable())?;
        // No group has approvals before the audit trail has begun. To begin it again changes nothing.
        if let Some(at) = self.consensus.read(|state| state.admin.since).filter(|_| *is_uncertain) {
            let behind_it =
                self.consensus.propose_in(Some(term), AdminCommand::Begin { at }.into(), requester.within);
            behind_it.await.map_err(|_| unavailable())?;
            *is_uncertain = false;
        }
        Ok(Turn { api: self, is_uncertain, term })
    }
}

impl Turn<'_> {
    /// Commits a change with its entry in the audit trail, and ends the turn.
    pub(super) async fn commit(
        mut self,
        requester: &Requester,
        operation: Operation,
        command: Command,
    ) -> Result<CommitResult, Refusal> {
        let (trail, operation) = (&self.api.trail, Operation { term: Some(self.term), ..operation });
        // A caller that leaves drops this future, and its command may be in the log by then.
        *self.is_uncertain = true;
        let committed = trail.commit(requester, &operation, command).await;
        *self.is_uncertain =
            matches!(committed, Err(Refusal::OutcomeUnknown { .. } | Refusal::Unavailable { .. }));
        committed.map_err(|refusal| trail.refused(requester, &operation, refusal))
    }
}
