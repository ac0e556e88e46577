//! One call: attempts at one node after another until one succeeds, an error is final or the deadline passes.
//!
//! The client asks nodes in rounds, each node once, the one that answered last first. When a node names the
//! leader, the client asks that leader next. The pauses between rounds grow. The client repeats a request
//! that may have been executed only where that is safe.

use crate::endpoint::{Attempt, Endpoint};
use crate::error::AttemptError;
use crate::pool::Pool;
use crate::{ClientError, backoff};
use backon::BackoffBuilder;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt, TryFutureExt};
use std::any::Any;
use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

/// What it means to repeat a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// The request changes nothing.
    Read,
    /// A read with a large or slow answer. One node is asked at a time, and may take the whole deadline.
    Download,
    /// The request has the same effect whether it is executed once or twice.
    Repeatable,
    /// The request must not be repeated once it may have been executed.
    Once,
}

/// An answer of any type, so that the rounds are compiled once for all calls.
type AnyAnswer = Box<dyn Any + Send>;

/// Begins an attempt at a node.
type Ask<'a> = dyn Fn(Arc<Endpoint>) -> BoxFuture<'a, Result<AnyAnswer, AttemptError>> + Sync + 'a;

/// The failed attempts so far, for the final error.
#[derive(Default)]
struct Record {
    /// A request was sent whose outcome is unknown.
    in_doubt: bool,
    /// The last failure that a node answered with.
    last_answered: Option<AttemptError>,
    /// The last failure without an answer from a node.
    last_unanswered: Option<AttemptError>,
    /// Why TLS has failed with a node.
    untrusted: Option<String>,
}

impl Pool {
    /// Runs `ask` against one node after the other.
    pub(crate) async fn call<T, F, Fut>(
        &self,
        policy: RetryPolicy,
        what: &str,
        ask: F,
    ) -> Result<T, ClientError>
    where
        T: Send + 'static,
        F: Fn(Arc<Endpoint>) -> Fut + Sync,
        Fut: Future<Output = Result<T, AttemptError>> + Send,
    {
        let ask = |endpoint| ask(endpoint).map_ok(|answer| Box::new(answer) as AnyAnswer).boxed();
        let answer = self.rounds(policy, what, &ask).await?;
        Ok(*answer.downcast().unwrap_or_else(|_| unreachable!("each answer comes from `ask`")))
    }

    fn rounds<'a>(
        &'a self,
        policy: RetryPolicy,
        what: &'a str,
        ask: &'a Ask<'_>,
    ) -> BoxFuture<'a, Result<AnyAnswer, ClientError>> {
        Box::pin(async move {
            let deadline = Instant::now() + self.settings.deadline;
            let mut pauses =
                backoff::pauses(self.settings.backoff_min, self.settings.backoff_max).with_jitter().build();
            let mut record = Record::default();
            loop {
                if let Some(done) = self.round(policy, ask, deadline, &mut record).await? {
                    return Ok(done);
                }
                // Only a node that works can help, and it would have answered.
                if let Some(why) =
                    record.untrusted.take().filter(|_| record.last_answered.is_none() && !record.in_doubt)
                {
                    return Err(AttemptError::Untrusted(why).into());
                }
                let pause = pauses.next().unwrap_or(self.settings.backoff_max);
                if Instant::now() + pause >= deadline {
                    return Err(self.deadline_error(policy, what, record));
                }
                sleep(pause).await;
            }
        })
    }

    /// Asks each node at most once. Returns nothing when all of them fail. The client asks the next node when
    /// one has failed. For a read it also does so after [`Settings::hedge_after`](crate::builder::Settings)
    /// without an answer: a leader that was cut off never answers, and is asked first because it answered
    /// last.
    async fn round(
        &self,
        policy: RetryPolicy,
        ask: &Ask<'_>,
        deadline: Instant,
        record: &mut Record,
    ) -> Result<Option<AnyAnswer>, ClientError> {
        let mut waiting: VecDeque<Arc<Endpoint>> = self.endpoints().iter().cloned().collect();
        let mut hints_left = waiting.len() + 1;
        let mut asked = FuturesUnordered::new();
        loop {
            if let Some(endpoint) = waiting.pop_front() {
                let left = deadline.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    return Ok(None);
                }
                let within = match policy {
                    RetryPolicy::Read => left.min(self.settings.attempt_max),
                    RetryPolicy::Download | RetryPolicy::Repeatable | RetryPolicy::Once => left,
                };
                let question = bounded(within, ask(Arc::clone(&endpoint)));
                asked.push(async move {
                    let came = endpoint.attempt(question).await;
                    (endpoint, came)
                });
            }
            let patience = async {
                match policy {
                    RetryPolicy::Read if !waiting.is_empty() => sleep(self.settings.hedge_after).await,
                    RetryPolicy::Read
                    | RetryPolicy::Download
                    | RetryPolicy::Repeatable
                    | RetryPolicy::Once => {
                        std::future::pending::<()>().await;
                    }
                }
            };
            let (endpoint, came) = tokio::select! {
                biased;
                came = asked.next() => match came {
                    Some(came) => came,
                    None => return Ok(None),
                },
                () = patience => continue,
            };
            let failed = match came {
                Attempt::Done(done) => {
                    self.prefer(&endpoint);
                    return Ok(Some(done));
                }
                Attempt::LeftAlone => continue,
                Attempt::Failed(AttemptError::Final(error)) => return Err(error),
                Attempt::Failed(failed) => failed,
            };
            tracing::debug!(node = endpoint.address(), ?failed, "attempt failed");
            if let AttemptError::Elsewhere(Some(hint)) = &failed
                && hints_left > 0
                && let Some(leader) = self.known(&hint.address)
                && !Arc::ptr_eq(&leader, &endpoint)
            {
                hints_left -= 1;
                waiting.retain(|e| !Arc::ptr_eq(e, &leader));
                waiting.push_front(leader);
            }
            record.note(policy, failed)?;
        }
    }

    fn deadline_error(&self, policy: RetryPolicy, what: &str, record: Record) -> ClientError {
        let nodes: Vec<String> = self.endpoints().iter().map(|e| e.address().to_owned()).collect();
        let nodes = nodes.join(", ");
        let within = self.settings.deadline;
        if record.in_doubt && !matches!(policy, RetryPolicy::Read | RetryPolicy::Download) {
            let last =
                record.last_unanswered.or(record.last_answered).map(|f| ClientError::from(f).to_string());
            let last = last.unwrap_or_default();
            let detail = format!("{what} was sent and not answered within {within:?} ({last})");
            return ClientError::TimedOut { outcome_unknown: true, detail };
        }
        // An answer of one node says more than the silence of another.
        match record.last_answered.or(record.last_unanswered) {
            Some(AttemptError::Stale { age_ms, bound_ms }) => ClientError::Stale { age_ms, bound_ms },
            Some(AttemptError::Elsewhere(Some(hint))) => ClientError::NoLeader {
                detail: format!("n{} at {} was named as leader, but refused {what}", hint.id, hint.address),
            },
            Some(AttemptError::Elsewhere(None)) => {
                ClientError::NoLeader { detail: format!("none of {nodes} knows the leader") }
            }
            Some(AttemptError::Later(message) | AttemptError::Unknown(message)) => {
                ClientError::NoLeader { detail: message }
            }
            Some(
                AttemptError::Unreached(cause) | AttemptError::Untrusted(cause) | AttemptError::Lost(cause),
            ) => ClientError::Unreachable {
                detail: format!("tried {nodes} for {within:?}; the last failed: {cause}"),
            },
            Some(AttemptError::Final(error)) => error,
            None => ClientError::Unreachable {
                detail: format!("all of {nodes} failed a moment ago; wait before you try again"),
            },
        }
    }
}

impl Record {
    /// Records a failed attempt. Returns an error when another attempt is not allowed.
    fn note(&mut self, policy: RetryPolicy, failed: AttemptError) -> Result<(), ClientError> {
        let (in_doubt, answered) = match &failed {
            AttemptError::Lost(_) => (true, false),
            AttemptError::Unknown(_) => (true, true),
            AttemptError::Unreached(_) => (false, false),
            AttemptError::Untrusted(why) => {
                self.untrusted = Some(why.clone());
                (false, false)
            }
            AttemptError::Final(_)
            | AttemptError::Elsewhere(_)
            | AttemptError::Stale { .. }
            | AttemptError::Later(_) => (false, true),
        };
        if in_doubt && policy == RetryPolicy::Once {
            return Err(failed.into());
        }
        self.in_doubt |= in_doubt;
        let last = if answered { &mut self.last_answered } else { &mut self.last_unanswered };
        *last = Some(failed);
        Ok(())
    }
}

async fn bounded<T>(
    within: Duration,
    attempt: impl Future<Output = Result<T, AttemptError>>,
) -> Result<T, AttemptError> {
    match timeout(within, attempt).await {
        Ok(result) => result,
        Err(_) => Err(AttemptError::Lost(format!("no answer within {within:.1?}"))),
    }
}

/// The answer of a unary call.
pub(crate) fn answer<T>(result: Result<tonic::Response<T>, Status>) -> Result<T, AttemptError> {
    result.map(tonic::Response::into_inner).map_err(AttemptError::from)
}
