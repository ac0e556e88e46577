//! Proposes commands, with a deadline and an answer that says what is known about the outcome.
//!
//! A proposal is bound to the term in which it was made: a leader that lost its leadership in the meantime
//! does not write the command, even if it leads again. After openraft has accepted a command, the command may
//! be committed whatever happens here. If no answer follows, the outcome is unknown.

use crate::ProposeError;
use crate::context::Core;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader};
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use primacy_core::{Event, Moment, Revision, Term};
use primacy_runtime::Backoff;
use primacy_storage::{ApplyResult, Proposal, TypeConfig};
use std::time::Duration;

/// The first and the longest pause before a leader that no quorum answers tries again.
const RETRY_FIRST: Duration = Duration::from_millis(2);
const RETRY_MAX: Duration = Duration::from_millis(50);

/// The result of a command that is committed and applied on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitResult {
    /// A read at this revision or a later one sees what the command did. The unchanged revision when nothing
    /// changed.
    pub revision: Revision,
    /// What happened. Empty when the state already was as requested.
    pub events: Vec<Event>,
}

/// The result of one attempt.
enum Attempt {
    Applied(ApplyResult),
    /// The command was not written: no quorum answers the leader at the moment.
    NoLease,
    Failed(ProposeError),
}

impl Core {
    pub(crate) async fn propose(
        &self,
        proposal: Proposal,
        within: Duration,
    ) -> Result<CommitResult, ProposeError> {
        self.propose_in(self.leading_term()?, proposal, within).await
    }

    pub(crate) fn leading_term(&self) -> Result<Term, ProposeError> {
        self.metrics(|m| self.leads(m)).ok_or_else(|| self.not_leader())
    }

    pub(crate) async fn propose_in(
        &self,
        term: Term,
        proposal: Proposal,
        within: Duration,
    ) -> Result<CommitResult, ProposeError> {
        let deadline = primacy_runtime::now().after(within);
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        loop {
            match self.attempt(proposal.clone(), term, deadline).await {
                Attempt::Applied(applied) => {
                    let events = applied.outcome?;
                    return Ok(CommitResult { revision: applied.revision, events });
                }
                Attempt::Failed(error) => return Err(error),
                Attempt::NoLease => {
                    let pause = backoff.next_pause();
                    if primacy_runtime::now().after(pause) >= deadline {
                        let reason = "this node leads, but no quorum answers it";
                        return Err(ProposeError::Unavailable { reason: reason.to_owned() });
                    }
                    primacy_runtime::sleep(pause).await;
                }
            }
        }
    }

    async fn attempt(&self, proposal: Proposal, term: Term, deadline: Moment) -> Attempt {
        if self.quorum_is_old() {
            // A command written now might never be committed, and its caller could not learn the outcome.
            return Attempt::NoLease;
        }
        let unknown =
            |reason: &str| Attempt::Failed(ProposeError::OutcomeUnknown { reason: reason.to_owned() });
        let (responder, answer) =
            ProgressResponder::<TypeConfig, ClientWriteResult<TypeConfig>>::complete_only();
        let write = async {
            let tied = self.raft.write(proposal).with_leader(leader_of(term));
            tied.responder(responder).await?;
            Ok::<_, openraft::errors::Fatal<TypeConfig>>(answer.await)
        };
        match primacy_runtime::timeout_at(deadline, write).await {
            Err(_) => unknown("no quorum has answered in time"),
            Ok(Err(fatal)) => Attempt::Failed(ProposeError::Unavailable { reason: fatal.to_string() }),
            Ok(Ok(Err(_))) => unknown("this node stopped before it was answered"),
            Ok(Ok(Ok(Ok(written)))) => Attempt::Applied(written.data),
            Ok(Ok(Ok(Err(error)))) => self.refused(&error),
        }
    }

    fn refused(&self, error: &ClientWriteError<TypeConfig>) -> Attempt {
        match error {
            ClientWriteError::ForwardToLeader(ForwardToLeader {
                reason: ForwardReason::LeaseExpired,
                ..
            }) => Attempt::NoLease,
            ClientWriteError::ForwardToLeader(_) => Attempt::Failed(self.not_leader()),
            ClientWriteError::LogEntryDiscarded(_) => Attempt::Failed(ProposeError::OutcomeUnknown {
                reason: "another node became leader before it was committed".to_owned(),
            }),
            // openraft returns these errors only for membership changes.
            ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_) => {
                Attempt::Failed(ProposeError::Unavailable { reason: error.to_string() })
            }
        }
    }

    fn not_leader(&self) -> ProposeError {
        ProposeError::NotLeader { leader: self.other_leader() }
    }
}

fn leader_of(term: Term) -> openraft::alias::CommittedLeaderIdOf<TypeConfig> {
    openraft::alias::CommittedLeaderIdOf::<TypeConfig>::new(term.0)
}
