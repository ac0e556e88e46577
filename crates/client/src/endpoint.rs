//! One node: its channel, and the circuit breaker that skips the node while it keeps failing.

use crate::backoff::nth_pause;
use crate::builder::Settings;
use crate::channel::{self, Channel};
use crate::error::AttemptError;
use recloser::{AsyncRecloser, Recloser};
use std::fmt;
use std::future::Future;
use std::sync::OnceLock;
use std::time::Duration;

/// The longest time that a failing node is skipped, in multiples of `open_wait`.
const OPEN_WAITS_MAX: u32 = 8;

pub(crate) struct Endpoint {
    address: String,
    settings: Settings,
    channel: OnceLock<Channel>,
    breaker: AsyncRecloser,
}

/// An attempt at one node.
pub(crate) enum Attempt<T> {
    Done(T),
    Failed(AttemptError),
    /// The circuit breaker is open: nothing was sent.
    LeftAlone,
}

impl Endpoint {
    pub(crate) fn new(address: String, settings: &Settings) -> Self {
        // The breaker looks at the last two results once there is a third: three failures in a row open it.
        let breaker = Recloser::custom()
            .error_rate(0.9)
            .closed_len(2)
            .half_open_len(1)
            .open_wait(settings.open_wait)
            .open_wait_strategy(|failures: u32, wait: Duration| {
                nth_pause(wait, wait * OPEN_WAITS_MAX, failures)
            })
            .build();
        Self { address, settings: settings.clone(), channel: OnceLock::new(), breaker: breaker.into() }
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// The connection. It opens with the first request, and again after it broke.
    pub(crate) fn channel(&self) -> Result<Channel, AttemptError> {
        if let Some(channel) = self.channel.get() {
            return Ok(channel.clone());
        }
        let channel = channel::lazy(&self.address, &self.settings)?;
        Ok(self.channel.get_or_init(|| channel).clone())
    }

    /// Runs `attempt` unless the breaker skips this node, and records the result.
    pub(crate) async fn attempt<T>(
        &self,
        attempt: impl Future<Output = Result<T, AttemptError>>,
    ) -> Attempt<T> {
        match self.breaker.call_with(AttemptError::is_node_fault, attempt).await {
            Ok(done) => Attempt::Done(done),
            Err(recloser::Error::Inner(failed)) => Attempt::Failed(failed),
            Err(recloser::Error::Rejected) => Attempt::LeftAlone,
        }
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{Instant, sleep};

    async fn attempt(endpoint: &Endpoint, result: Result<(), AttemptError>) -> &'static str {
        match endpoint.attempt(async { result }).await {
            Attempt::Done(()) => "done",
            Attempt::Failed(_) => "failed",
            Attempt::LeftAlone => "left alone",
        }
    }

    #[tokio::test]
    async fn a_node_is_skipped_for_a_while_after_three_failures_in_a_row() {
        let settings = Settings { open_wait: Duration::from_millis(50), ..Settings::default() };
        let node = Endpoint::new("a:1".to_owned(), &settings);
        let dead = || Err(AttemptError::Unreached("refused".to_owned()));
        let busy = || Err(AttemptError::Later("no quorum".to_owned()));
        for _ in 0..10 {
            assert_eq!(attempt(&node, busy()).await, "failed", "a busy node is not skipped");
        }
        for _ in 0..2 {
            assert_eq!(attempt(&node, dead()).await, "failed");
            assert_eq!(attempt(&node, Ok(())).await, "done", "one success is enough");
        }
        while attempt(&node, dead()).await == "failed" {}
        let opened = Instant::now();
        while attempt(&node, Ok(())).await == "left alone" {
            assert!(opened.elapsed() < Duration::from_secs(10), "it is asked again");
            sleep(Duration::from_millis(5)).await;
        }
        assert!(opened.elapsed() >= Duration::from_millis(40), "{:?}", opened.elapsed());
    }
}
