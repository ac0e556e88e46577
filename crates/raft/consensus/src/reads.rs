//! Linearizable reads: a quorum confirms the leader, then the leader applies everything that was committed by
//! then. Source: ReadIndex, Ongaro's dissertation, 6.4.
//!
//! One round costs one heartbeat to each peer and can serve many readers. At most one round is under way. A
//! reader that arrives during a round waits for the next one, because a round may only serve readers that
//! arrived before it began.

use crate::ReadError;
use crate::context::Core;
use openraft::ReadPolicy;
use openraft::errors::{ForwardReason, ForwardToLeader, LinearizableReadError, RaftError};
use primacy_storage::TypeConfig;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

type Answer = Result<(), ReadError>;

/// Registers readers for the next round.
#[derive(Clone)]
pub(crate) struct Reads(mpsc::UnboundedSender<oneshot::Sender<Answer>>);

/// The readers that wait for the next round.
pub(crate) struct WaitingReaders(mpsc::UnboundedReceiver<oneshot::Sender<Answer>>);

pub(crate) fn channel() -> (Reads, WaitingReaders) {
    let (sender, receiver) = mpsc::unbounded_channel();
    (Reads(sender), WaitingReaders(receiver))
}

fn unavailable(reason: impl Into<String>) -> ReadError {
    ReadError::Unavailable { reason: reason.into() }
}

impl Reads {
    pub(crate) async fn linearizable(&self, within: Duration) -> Answer {
        let (tell, told) = oneshot::channel();
        let stopped = || unavailable("this node has stopped taking part");
        self.0.send(tell).map_err(|_| stopped())?;
        match primacy_runtime::timeout(within, told).await {
            Ok(answer) => answer.map_err(|_| stopped())?,
            Err(_) => {
                Err(unavailable(format!("no quorum has confirmed within {within:?} that this node leads")))
            }
        }
    }
}

/// Confirms the leadership with a quorum, in one round for all waiting readers.
pub(crate) async fn serve(core: Arc<Core>, mut waiting: WaitingReaders) {
    let mut readers = Vec::new();
    while waiting.0.recv_many(&mut readers, usize::MAX).await > 0 {
        let answer = core.confirm().await;
        for reader in readers.drain(..) {
            // The reader may have given up.
            let _ = reader.send(answer.clone());
        }
    }
}

impl Core {
    async fn confirm(&self) -> Answer {
        if let Some(why) = self.halt_reason() {
            return Err(unavailable(why.to_string()));
        }
        let confirmed = self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
        self.applied(confirmed.map_err(|error| self.unconfirmed(error))?.read_log_id().index() + 1).await
    }

    /// A follower may apply a committed entry before the leader does, and show it to its watchers.
    pub(crate) async fn read_by_lease(&self) -> Answer {
        self.lease()?;
        self.applied(self.identity.told_next.load(Ordering::SeqCst)).await
    }

    /// Waits until this node has applied all entries below `next`.
    async fn applied(&self, next: u64) -> Answer {
        if self.replica().progress_now().next >= next {
            return Ok(());
        }
        let mut progress = self.replica().progress();
        let applied = progress.wait_for(|progress| progress.next >= next);
        match primacy_runtime::timeout(self.config().timings.stall(), applied).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(closed)) => Err(unavailable(closed.to_string())),
            Err(_) => Err(unavailable(format!("this node has not applied entry {} yet", next - 1))),
        }
    }

    fn unconfirmed(&self, error: RaftError<TypeConfig, LinearizableReadError<TypeConfig>>) -> ReadError {
        match error {
            RaftError::Fatal(fatal) => unavailable(fatal.to_string()),
            RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => {
                unavailable("no quorum confirms that this node leads")
            }
            RaftError::APIError(LinearizableReadError::ForwardToLeader(ForwardToLeader {
                reason: ForwardReason::LeadershipTransfer,
                ..
            })) => unavailable("this node is handing its leadership over"),
            RaftError::APIError(LinearizableReadError::ForwardToLeader(_)) => {
                ReadError::NotLeader { leader: self.other_leader() }
            }
        }
    }
}
