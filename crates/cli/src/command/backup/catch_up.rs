//! Waits for the last writes to reach the store, or a search would miss the command of a moment ago.
//!
//! The stored backup of an idle group ends soon after its last write. Only the lag tells that nothing was written since.

use crate::command::{Ask, failure_of, now_us};
use crate::exit::Failure;
use primacy_core::{GroupName, WallTime};
use primacy_wire::v1;
use std::time::{Duration, Instant};

const STORED_WITHIN: Duration = Duration::from_secs(10);
const ASK_EVERY: Duration = Duration::from_millis(200);

/// Whether the backup has the wanted writes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    Complete,
    /// The backup ends at this time, and no write lies between this time and the wanted time.
    IdleSince(WallTime),
    Behind,
}

impl Reach {
    /// A time with the data of `wanted`.
    pub(crate) fn time(self, wanted: Option<WallTime>) -> Option<WallTime> {
        match self {
            Reach::IdleSince(end) => Some(end),
            Reach::Complete | Reach::Behind => wanted,
        }
    }
}

/// Waits until the backup has the writes up to `wanted`, or all so far.
pub(crate) async fn catch_up(
    ask: &Ask,
    group: &GroupName,
    wanted: Option<WallTime>,
) -> Result<Reach, Failure> {
    let (present, began) = (WallTime(now_us()), Instant::now());
    while began.elapsed() < STORED_WITHIN {
        let waited = began.elapsed();
        let status = ask.client.admin().status(v1::StatusRequest { group: Some(group.to_string()) }).await;
        let backup = status.map_err(|error| failure_of(&error))?.groups.pop().and_then(|group| group.backup);
        let Some(backup) = backup else { return Ok(Reach::Complete) };
        if let Some(end) = backup.windows.last().map(|window| WallTime(window.until_us)) {
            if wanted.is_some_and(|wanted| wanted <= end) {
                return Ok(Reach::Complete);
            }
            // Two durations, so the clocks of the hosts may differ.
            if backup.lag_us.is_some_and(|lag_us| Duration::from_micros(lag_us) <= waited) {
                return Ok(wanted
                    .filter(|wanted| *wanted <= present)
                    .map_or(Reach::Complete, |_| Reach::IdleSince(end)));
            }
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
    tracing::warn!("the backup is behind, and may lack the newest commands; check the times below");
    Ok(Reach::Behind)
}
