//! The timings of a cluster: a profile, overrides for each value, and the conditions that make leases safe.

use super::section::{Section, ValueError, duration, duration_of, string, word};
use primacy_core::view::SafetyTimes;
use primacy_core::{Profile, Timings};
use std::time::Duration;
use toml::Value;

/// Explains the timings of leases in one line.
pub fn lease_arithmetic(timings: &Timings) -> String {
    let safety = SafetyTimes::of(timings.lease_ttl);
    let waited_out = safety.lease_ttl + safety.lease_margin + safety.passive_bound;
    format!(
        "lease {}, renewed every {}: a silent primary refuses writes after at most {}",
        show(timings.lease_ttl),
        show(timings.lease_renew),
        seconds(waited_out)
    )
}

/// Rounded up to hundredths of a second, because the value is an upper bound.
fn seconds(duration: Duration) -> String {
    let hundredths = duration.as_millis().div_ceil(10);
    format!("{}s", hundredths as f64 / 100.0)
}

/// Reads the profile and the timings from `[cluster]`.
pub(super) fn read(cluster: &Section<'_>) -> (Profile, Timings) {
    let profiles = [("lan", Profile::Lan), ("continent", Profile::Continent), ("wan", Profile::Wan)];
    let profile = cluster.optional("profile", |v| word(v, &profiles));
    let profile = profile.unwrap_or(Profile::Lan);
    let mut timings = Timings::of(profile);
    let set = |into: &mut Duration, key: &'static str, example: &str| {
        if let Some(given) = cluster.optional(key, |v| duration(v, example)) {
            *into = given;
        }
    };
    set(&mut timings.heartbeat, "heartbeat", "\"100ms\"");
    set(&mut timings.lease_ttl, "lease_ttl", "\"3s\"");
    set(&mut timings.lease_renew, "lease_renew", "\"900ms\"");
    set(&mut timings.rtt, "rtt", "\"100ms\"");
    if let Some((min, max)) = cluster.optional("election", election) {
        (timings.election_min, timings.election_max) = (min, max);
    }
    check(cluster, &timings);
    (profile, timings)
}

/// Reads a range such as `"300ms..600ms"`.
fn election(value: &Value) -> Result<(Duration, Duration), ValueError> {
    const EXAMPLE: &str = "\"300ms..600ms\"";
    let text = string(value, "a range of durations", EXAMPLE)?;
    let (min, max) = text.split_once("..").ok_or_else(|| {
        ValueError::new(
            format!("{text:?} is not a range"),
            format!("write the least and the most: {EXAMPLE}"),
        )
    })?;
    let (min, max) = (duration_of(min.trim(), "\"300ms\"")?, duration_of(max.trim(), "\"600ms\"")?);
    if min >= max {
        let reason = format!("{} is not below {}", show(min), show(max));
        return Err(ValueError::new(
            reason,
            format!("write the least first, and leave room for chance: {EXAMPLE}"),
        ));
    }
    Ok((min, max))
}

/// Checks the conditions between the timings.
fn check(cluster: &Section<'_>, t: &Timings) {
    let misses = t.heartbeat * 3;
    if misses > t.election_min {
        let reason = format!(
            "heartbeat x 3 <= least election timeout does not hold: {} x 3 = {} > {}",
            show(t.heartbeat),
            show(misses),
            show(t.election_min)
        );
        let remedy =
            "lower heartbeat or raise election, so that a follower misses three heartbeats before it acts";
        cluster.wrong("heartbeat", ValueError::new(reason, remedy));
    }
    let renewals = t.lease_renew * 3;
    if renewals > t.lease_ttl {
        let reason = format!(
            "lease_renew x 3 <= lease_ttl does not hold: {} x 3 = {} > {}",
            show(t.lease_renew),
            show(renewals),
            show(t.lease_ttl)
        );
        cluster.wrong(
            "lease_renew",
            ValueError::new(reason, "lower lease_renew or raise lease_ttl, so that two renewals may fail"),
        );
    }
    let handover = t.lease_renew + t.election_max * 2 + t.rtt;
    if t.lease_ttl <= handover {
        let reason = format!(
            "lease_ttl > lease_renew + 2 x most election timeout + rtt does not hold: {} <= {} + 2 x {} + {} = {}",
            show(t.lease_ttl),
            show(t.lease_renew),
            show(t.election_max),
            show(t.rtt),
            show(handover)
        );
        let remedy = "raise lease_ttl or lower election, so that the loss of the leader's site stops no healthy primary";
        cluster.wrong("lease_ttl", ValueError::new(reason, remedy));
    }
}

fn show(duration: Duration) -> String {
    if duration.subsec_nanos().is_multiple_of(1_000_000) && duration.as_secs() < 60 {
        let ms = duration.as_millis();
        return if ms.is_multiple_of(1_000) && ms > 0 {
            format!("{}s", ms / 1_000)
        } else {
            format!("{ms}ms")
        };
    }
    humantime::format_duration(duration).to_string()
}
