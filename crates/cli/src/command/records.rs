//! Fetches the record of recoveries, and the times that bound it.

use super::{Ask, failure_of, now_us};
use crate::args::duration;
use crate::exit::Failure;
use primacy_core::WallTime;
use primacy_wire::v1;
use std::time::UNIX_EPOCH;

/// A time as a duration before now, a date, or a date with a time. Dates are in UTC.
pub(super) fn time(text: &str) -> Result<WallTime, String> {
    if !text.contains('-') {
        return duration(text).map(|ago| WallTime(now_us()).before(ago));
    }
    let whole = if text.contains(':') { text.to_owned() } else { format!("{text}T00:00:00") };
    let with_offset =
        whole.parse::<jiff::Timestamp>().ok().and_then(|at| u64::try_from(at.as_microsecond()).ok());
    let in_utc = |seconds| humantime::parse_rfc3339_weak(&format!("{whole}{seconds}")).ok();
    let since_1970 =
        ["", ":00"].into_iter().find_map(in_utc).and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let remedy =
        "write a duration such as 90d, a date such as 2026-04-01, or a time such as 2026-04-01T12:00:00Z";
    with_offset
        .map(WallTime)
        .or(since_1970.map(|since| WallTime(0).after(since)))
        .ok_or_else(|| remedy.to_owned())
}

/// Refuses a period that ends before it begins.
pub(super) fn check_period(since: WallTime, until: Option<WallTime>) -> Result<(), Failure> {
    until.filter(|until| *until <= since).map_or(Ok(()), |until| {
        let message = format!("the period would begin on {since} and end on {until}");
        Err(Failure::usage(message).remedy("give a --since that is earlier than --until"))
    })
}

/// All pages as one, the oldest record first. Its `now_us` is the end of the period.
pub(super) async fn fetch(ask: &Ask, request: v1::RecordsRequest) -> Result<v1::RecordsResponse, Failure> {
    check_period(WallTime(request.since_us), request.until_us.map(WallTime))?;
    let read = |request| async move { ask.client.admin().records(request).await };
    primacy_show::pages::records(request, read).await.map_err(|error| failure_of(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_a_duration_a_date_or_a_date_with_a_time() {
        assert_eq!(time("1970-01-02"), Ok(WallTime(86_400_000_000)));
        assert_eq!(time("1970-01-01T00:01:00Z"), Ok(WallTime(60_000_000)));
        assert_eq!(time("1970-01-01 00:01"), Ok(WallTime(60_000_000)));
        assert_eq!(time("1970-01-01T01:01:00+01:00"), Ok(WallTime(60_000_000)));
        assert!(time("1d").is_ok_and(|at| WallTime(now_us()).since(at).as_secs() / 3_600 == 24));
        assert!(time("2026-13-01").is_err_and(|remedy| remedy.contains("2026-04-01")));
    }
}
