//! While a majority of the sites is healthy and a standby was in sync, writes return within the forecast of
//! `status`.
//!
//! Only two things may add to the forecast: the client's own delay, and measured stalls of the machine. This
//! module has no clock and no IO.

use std::fmt;
use std::ops::Range;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::Violation;
use crate::fault::{Fault, SITES};

/// The nodes work at both ends of an outage, for about this long. In between they wait for timers, which short
/// stalls do not delay.
const WORK_AT_EACH_END: Duration = Duration::from_secs(1);
/// A stall of this length delays a heartbeat or a probe, so it counts at any time.
const LONG_STALL: Duration = Duration::from_millis(100);
/// A forecast that only groups with short leases have.
const STANDBY_SITE: &str = "standby's site lost";

/// What `status` said just before a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Forecast {
    /// The kind of fault.
    pub(crate) fault: &'static str,
    /// The time without writes, with the pause that `status` announces after repeated failovers.
    pub(crate) time: Duration,
}

impl Forecast {
    /// The forecast for a fault at a site, or why there is none.
    pub(crate) fn read(status: &Value, fault: Fault, site: usize) -> Result<Self, String> {
        let outlook = &status["groups"][0]["outlook"];
        let links = || outlook["links"].as_array().into_iter().flatten();
        if !links().any(|link| link["site"] != SITES[site] && link["processing_ms"].is_number()) {
            return Err("no standby at a healthy site is in sync".to_owned());
        }
        let spares_primary = links().any(|link| link["site"] == SITES[site])
            || matches!(fault, Fault::KillNode(_) | Fault::FreezeNode(_));
        let find = |kind: &str| {
            outlook["forecasts"].as_array().into_iter().flatten().find(|one| one["fault"] == kind)
        };
        // A fault without a forecast of its own must not cost more than the loss of the primary's site.
        let kind = match fault {
            Fault::KillRedis(_) if !spares_primary => "process killed",
            Fault::FreezeRedis(_) if !spares_primary => "process frozen",
            _ if spares_primary && find(STANDBY_SITE).is_some() => STANDBY_SITE,
            _ => "site lost",
        };
        let ms = find(kind).and_then(|forecast| forecast["ms"].as_u64());
        let ms = ms.ok_or_else(|| format!("{kind} needs an operator: {}", outlook["would_block"]))?;
        let pause_ms = outlook["failover_pause_ms"].as_u64().filter(|_| !spares_primary).unwrap_or(0);
        let fault = if spares_primary { "primary spared" } else { kind };
        Ok(Self { fault, time: Duration::from_millis(ms + pause_ms) })
    }
}

impl fmt::Display for Forecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "forecast of {} ms ({})", self.time.as_millis(), self.fault)
    }
}

/// What one kind of client saw.
#[derive(Clone, Debug)]
pub(crate) struct WriterLog {
    /// The name of this kind of client in the report.
    pub(crate) name: String,
    /// When the client's writes were acknowledged, in any order.
    pub(crate) acks: Vec<Instant>,
    /// How long the client may need to get a write through when the group serves again.
    pub(crate) own_delay: Duration,
}

/// A time in which one kind of client could not write.
#[derive(Clone, Debug)]
pub(crate) struct Outage {
    /// When the outage began.
    pub(crate) began: Instant,
    /// How long the outage lasted, at most until the end of the fault.
    pub(crate) length: Duration,
    /// What `status` had said.
    pub(crate) forecast: Forecast,
    writer: String,
    own_delay: Duration,
    stalled: Duration,
}

impl Outage {
    /// The longest time between two acknowledgements during a fault. One that is a violation goes first.
    pub(crate) fn longest(
        log: WriterLog,
        forecast: Forecast,
        fault: &Range<Instant>,
        stalls: &[Range<Instant>],
    ) -> Self {
        let WriterLog { name: writer, mut acks, own_delay } = log;
        acks.retain(|at| fault.contains(at));
        acks.extend([fault.start, fault.end]);
        acks.sort_unstable();
        let gaps =
            acks.windows(2).map(|pair| (pair[0], pair[1] - pair[0], stalled(&(pair[0]..pair[1]), stalls)));
        let limit = forecast.time + own_delay;
        let longest = gaps.max_by_key(|(_, length, stalled)| (*length > limit + *stalled, *length));
        let (began, length, stalled) = longest.unwrap_or((fault.start, Duration::ZERO, Duration::ZERO));
        Self { began, length, forecast, writer, own_delay, stalled }
    }

    /// The length of the outage divided by the forecast, without any allowance.
    pub(crate) fn ratio(&self) -> f64 {
        self.length.div_duration_f64(self.forecast.time)
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [length, own, stalled] = [self.length, self.own_delay, self.stalled].map(|time| time.as_millis());
        write!(f, "{}: no write for {length} ms, {:.2} of the {}", self.writer, self.ratio(), self.forecast)?;
        write!(f, "; the client may add {own} ms, stalls {stalled} ms")
    }
}

/// A violation if writes returned too late, or not at all.
pub(crate) fn check(outage: &Outage) -> Option<Violation> {
    let limit = outage.forecast.time + outage.own_delay + outage.stalled;
    (outage.length > limit).then(|| Violation::at("liveness", outage.began, outage.to_string()))
}

/// By how much stalls may have prolonged a gap. No moment counts twice.
fn stalled(gap: &Range<Instant>, stalls: &[Range<Instant>]) -> Duration {
    let delays = |stall: &&Range<Instant>| {
        stall.end - stall.start >= LONG_STALL
            || stall.start < gap.start + WORK_AT_EACH_END
            || stall.end + WORK_AT_EACH_END > gap.end
    };
    let within = stalls.iter().filter(|stall| stall.start < gap.end && gap.start < stall.end);
    let mut within: Vec<_> = within.filter(delays).collect();
    within.sort_by_key(|stall| stall.start);
    let (mut sum, mut counted_to) = (Duration::ZERO, gap.start);
    for stall in within {
        sum += stall.end.min(gap.end).saturating_duration_since(stall.start.max(counted_to));
        counted_to = counted_to.max(stall.end);
    }
    sum
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use crate::fault::SiteSelector::Primary;
    use serde_json::json;

    /// A fault of 10 s, a forecast of 4 s, and a client that adds 100 ms. It writes every 10 ms outside `gap_ms`.
    fn is_late(gap_ms: Range<u64>, stalls_ms: &[(u64, u64)]) -> bool {
        let origin = Instant::now();
        let at = |ms| origin + Duration::from_millis(ms);
        let acks =
            (0..12_000).step_by(10).filter(|ms| *ms <= gap_ms.start || *ms >= gap_ms.end).map(at).collect();
        let log = WriterLog { name: "direct".to_owned(), acks, own_delay: Duration::from_millis(100) };
        let forecast = Forecast { fault: "site lost", time: Duration::from_secs(4) };
        let stalls: Vec<_> = stalls_ms.iter().map(|(from, to)| at(*from)..at(*to)).collect();
        check(&Outage::longest(log, forecast, &(at(0)..at(10_000)), &stalls)).is_some()
    }

    #[test]
    fn writes_must_return_within_the_forecast_and_the_delay_of_the_client() {
        assert!(!is_late(0..4_100, &[]));
        assert!(is_late(0..4_110, &[]));
        assert!(is_late(3_000..7_200, &[]), "writes stop late");
        assert!(is_late(0..u64::MAX, &[]), "writes never return");
    }

    #[test]
    fn a_stall_excuses_only_what_it_can_have_delayed() {
        assert!(!is_late(0..4_500, &[(2_000, 2_400)]));
        assert!(!is_late(0..4_200, &[(0, 50), (4_100, 4_150)]));
        assert!(is_late(0..4_500, &[(2_000, 2_300), (2_000, 2_300)]), "the same stall twice");
        assert!(is_late(0..4_500, &[(4_400, 6_000)]), "mostly after the outage");
        assert!(is_late(0..4_150, &[(2_000, 2_090)]), "short, and while the nodes wait");
    }

    #[test]
    fn a_machine_that_is_always_busy_excuses_two_seconds() {
        let stalls: Vec<_> = (0..1_000).map(|n| (n * 10, n * 10 + 10)).collect();
        assert!(!is_late(0..6_100, &stalls));
        assert!(is_late(0..6_110, &stalls));
    }

    #[test]
    fn the_forecast_is_that_of_the_fault() {
        let status = json!({ "leader": { "site": "north" }, "groups": [{ "outlook": {
            "failover_pause_ms": 1,
            "links": [{ "site": "north", "processing_ms": 0.1 }, { "site": "west", "processing_ms": null }],
            "forecasts": [
                { "fault": "process killed", "ms": 100 },
                { "fault": "process frozen", "ms": null },
                { "fault": "site lost", "ms": 5_000 },
            ],
        }}]});
        let ms = |fault, site| Some(Forecast::read(&status, fault, site).ok()?.time.as_millis());
        assert_eq!(ms(Fault::KillRedis(Primary), 0), Some(101));
        assert_eq!(ms(Fault::LoseSite(Primary), 0), Some(5_001));
        assert_eq!(ms(Fault::KillRedis(Primary), 2), Some(5_000), "a standby");
        assert_eq!(ms(Fault::KillRedis(Primary), 1), None, "the only standby in sync");
        assert_eq!(ms(Fault::FreezeRedis(Primary), 0), None, "needs an operator");
    }
}
