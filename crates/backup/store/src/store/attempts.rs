//! The one rule for a request to a store that is slow, silent or failing.
//!
//! The problem: one request in a hundred may hang, and a store that is overloaded refuses all of them for a minute. The
//! idea: every request can be repeated. So a silent attempt gets a second one beside it, and a refused one is repeated
//! after a growing random pause. The first attempt stays, because it may only be slow.

use super::MediumResult;
use futures::future::{BoxFuture, select_all};
use futures::{FutureExt, future};
use parking_lot::Mutex;
use primacy_base::Moment;
use primacy_runtime::{Backoff, now, random_u64, sleep_until, timeout};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How long a request is repeated.
pub const PATIENCE: Duration = Duration::from_secs(90);
/// Replaces `PATIENCE` while the store has never taken a connection, because its address may be wrong.
const FIRST_CONTACT_WITHIN: Duration = Duration::from_secs(3);
/// An attempt counts as silent after three times the slowest recent answer, within these bounds.
const SILENCE_MIN: Duration = Duration::from_secs(2);
const SILENCE_MAX: Duration = Duration::from_secs(30);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A request that has taken so long is reported while it goes on.
const REPORTED_AFTER: Duration = Duration::from_secs(3);

/// An error of a [`Medium`](super::Medium) that another attempt may not get. Any other error ends the request.
#[derive(Debug, thiserror::Error)]
pub enum Passing {
    /// The store has taken no connection.
    #[error("{0}")]
    Unreached(String),
    /// The store is overloaded or faulty, or the connection has broken.
    #[error("{0}")]
    Failed(String),
}

/// What the requests to one store have shown.
#[derive(Default)]
pub(super) struct Attempts(Mutex<Experience>);

#[derive(Default)]
struct Experience {
    /// The time of the slowest recent answer.
    slowest: Duration,
    was_reached: bool,
    /// Why requests are being repeated. Each request holds its own text while it runs.
    troubles: Vec<Weak<String>>,
}

type Attempt<'a, T> = BoxFuture<'a, (Moment, MediumResult<T>)>;

impl Attempts {
    /// Why a request has not succeeded for some seconds, if there is one.
    pub(super) fn trouble(&self) -> Option<String> {
        self.0.lock().troubles.iter().find_map(|trouble| Some(trouble.upgrade()?.to_string()))
    }

    /// Returns the first success, or the last reason. `action` words the request.
    pub(super) async fn run<'a, T: Send + 'a>(
        &self,
        action: &(dyn Fn() -> String + Sync),
        attempt: &(dyn Fn() -> BoxFuture<'a, MediumResult<T>> + Sync),
    ) -> Result<T, String> {
        let (began, mut open, mut backoff) = (now(), Vec::new(), Backoff::new(PAUSE_MIN, PAUSE_MAX));
        let (mut reason, mut reported) = ("it does not answer".to_owned(), None);
        loop {
            if open.len() < 2 {
                open.push(timed(attempt()));
            } else {
                // Two silent attempts point to a narrow line, which a further one would only fill.
                open.truncate(1);
                let mut known = self.0.lock();
                known.slowest = known.slowest.max(now().since(began) / 3);
            }
            let mut next_at = now().after(self.silence() * open.len() as u32).min(began.after(PATIENCE));
            while let Some((asked_at, result)) = first_before(&mut open, next_at).await {
                match result {
                    Ok(value) => {
                        self.note_answer(now().since(asked_at));
                        return Ok(value);
                    }
                    Err(error) => reason = self.passing_reason(&*error, now().since(began))?,
                }
                next_at = now().after(backoff.next_pause().mul_f64(0.5 + (random_u64() % 500) as f64 / 1e3));
            }
            let waited = now().since(began);
            if waited >= PATIENCE {
                return Err(format!("{reason} (tried for {} s)", waited.as_secs()));
            }
            if waited >= REPORTED_AFTER {
                self.report(format!("cannot {}: {reason}", action()), &mut reported);
            }
        }
    }

    fn silence(&self) -> Duration {
        (3 * self.0.lock().slowest).clamp(SILENCE_MIN, SILENCE_MAX)
    }

    fn note_answer(&self, took: Duration) {
        let mut known = self.0.lock();
        (known.slowest, known.was_reached) = (took.max(known.slowest.mul_f64(0.9)), true);
    }

    /// The words of an error. They are an error here if the request is not to be repeated.
    fn passing_reason(
        &self,
        error: &(dyn std::error::Error + 'static),
        waited: Duration,
    ) -> Result<String, String> {
        // The outer errors of S3 only add the address.
        let cause = std::iter::successors(Some(error), |cause| cause.source()).last().unwrap_or(error);
        let mut known = self.0.lock();
        let passes = match cause.downcast_ref::<Passing>() {
            Some(Passing::Unreached(_)) => known.was_reached || waited < FIRST_CONTACT_WITHIN,
            Some(Passing::Failed(_)) => {
                known.was_reached = true;
                true
            }
            None => false,
        };
        if passes { Ok(cause.to_string()) } else { Err(cause.to_string()) }
    }

    fn report(&self, why: String, reported: &mut Option<Arc<String>>) {
        let (mut known, why) = (self.0.lock(), Arc::new(why));
        known.troubles.retain(|trouble| trouble.strong_count() > 0);
        if known.troubles.is_empty() {
            tracing::warn!("{why}; the request is repeated for up to {} s", PATIENCE.as_secs());
        }
        known.troubles.push(Arc::downgrade(&why));
        *reported = Some(why);
    }
}

fn timed<'a, T: Send + 'a>(attempt: BoxFuture<'a, MediumResult<T>>) -> Attempt<'a, T> {
    let asked_at = now();
    let silent = |_| Err(Passing::Failed(format!("no answer within {PATIENCE:?}")).into());
    async move { (asked_at, timeout(PATIENCE, attempt).await.unwrap_or_else(silent)) }.boxed()
}

/// The first attempt that ends before `until`. It leaves `open`.
async fn first_before<T>(open: &mut Vec<Attempt<'_, T>>, until: Moment) -> Option<(Moment, MediumResult<T>)> {
    let any = async {
        if open.is_empty() {
            return future::pending().await;
        }
        let (ended, index, _) = select_all(open.iter_mut()).await;
        drop(open.remove(index));
        ended
    };
    tokio::select! {
        biased;
        ended = any => Some(ended),
        () = sleep_until(until) => None,
    }
}
