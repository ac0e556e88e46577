//! A group that is away from its home.

use crate::screen::units::millis;
use primacy_wire::v1;

/// The home, and when the group returns to it.
pub type AwayReport = v1::AwayStatus;

pub fn away_words(away: &AwayReport, group: &str) -> String {
    let next = match (away.returns_in_ms, &away.waits_because) {
        (Some(ms), _) => format!("returns in {}", millis(ms as f64)),
        (None, Some(why)) => format!("cannot return yet: {why}"),
        (None, None) => format!("to return: primacy failback {group}"),
    };
    format!("away from {}; {next}", away.home)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_says_when_it_returns_or_why_not() {
        let words = |returns_in_ms, why: Option<&str>| {
            let away =
                AwayReport { home: "east-a".into(), returns_in_ms, waits_because: why.map(Into::into) };
            away_words(&away, "users")
        };
        assert_eq!(words(Some(540_000), None), "away from east-a; returns in 9m");
        assert_eq!(
            words(None, Some("east-a is dead")),
            "away from east-a; cannot return yet: east-a is dead"
        );
        assert_eq!(words(None, None), "away from east-a; to return: primacy failback users");
    }
}
