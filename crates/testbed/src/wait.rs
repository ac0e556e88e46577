//! Waits for a condition with a deadline, without fixed sleeps.

use std::future::Future;
use std::time::Duration;

use anyhow::{Result, anyhow};
use tokio::time::{Instant, sleep, timeout_at};

const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Calls `probe` until it returns `Ok`. Its `Err` means "not yet" and says what it found instead.
///
/// The pause between two calls is 10 to 200 ms. It is longer after a slow call, so that a probe that starts a
/// program leaves the CPU to the servers.
///
/// # Errors
/// When `deadline` has passed; the message says what was awaited, for how long, and what was found last. A
/// probe that hangs is cancelled at the deadline.
pub async fn wait_for<T, F, Fut>(what: &str, deadline: Duration, mut probe: F) -> Result<T>
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Result<T>>,
{
    let end = Instant::now() + deadline;
    let mut last_seen = None;
    loop {
        let began = Instant::now();
        match timeout_at(end, probe()).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(not_yet)) => last_seen = Some(format!("{not_yet:#}")),
            Err(_) => {
                last_seen = Some(match last_seen {
                    Some(seen) => format!("{seen} (the last look did not return in time)"),
                    None => "nothing: the first look did not return".to_owned(),
                });
            }
        }
        let pause = (3 * began.elapsed()).clamp(PAUSE_MIN, PAUSE_MAX);
        if Instant::now() + pause >= end {
            let seen = last_seen.unwrap_or_default();
            return Err(anyhow!("waited {deadline:?} in vain for {what}; last seen: {seen}"));
        }
        sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use std::cell::Cell;

    #[tokio::test]
    async fn wait_for_returns_the_value_of_the_probe() {
        let looks = Cell::new(0);
        let found = wait_for("three looks", Duration::from_secs(5), || async {
            looks.set(looks.get() + 1);
            if looks.get() < 3 { Err(anyhow!("{} looks", looks.get())) } else { Ok(looks.get()) }
        })
        .await;
        assert_eq!(found.unwrap(), 3);
    }

    #[tokio::test]
    async fn the_error_names_the_condition_and_the_last_finding() {
        let error =
            wait_for("a standby", Duration::from_millis(40), || async { Err::<(), _>(anyhow!("link down")) })
                .await
                .unwrap_err();
        assert_eq!(error.to_string(), "waited 40ms in vain for a standby; last seen: link down");
    }

    #[tokio::test]
    async fn a_probe_that_hangs_is_cancelled() {
        let error = wait_for("an answer", Duration::from_millis(40), std::future::pending::<Result<()>>)
            .await
            .unwrap_err();
        assert!(error.to_string().contains("the first look did not return"), "{error}");
    }
}
