//! A group that is away from its home.

use crate::screen::units::millis;
use primacy_wire::v1;
use serde::Serialize;

/// The home, and when the group returns to it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct AwayReport {
    pub home: String,
    /// None without `failback`, and while it waits.
    pub returns_in_ms: Option<u64>,
    pub waits_because: Option<String>,
}

impl AwayReport {
    pub fn words(&self, group: &str) -> String {
        let next = match (self.returns_in_ms, &self.waits_because) {
            (Some(ms), _) => format!("returns in {}", millis(ms as f64)),
            (None, Some(why)) => format!("waits: {why}"),
            (None, None) => format!("to return: primacy failback {group}"),
        };
        format!("away from {}; {next}", self.home)
    }
}

impl From<v1::AwayStatus> for AwayReport {
    fn from(v1::AwayStatus { home, returns_in_ms, waits_because }: v1::AwayStatus) -> Self {
        AwayReport { home, returns_in_ms, waits_because }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_says_when_it_returns_or_why_not() {
        let words = |returns_in_ms, why: Option<&str>| {
            AwayReport { home: "east-a".into(), returns_in_ms, waits_because: why.map(Into::into) }
                .words("users")
        };
        assert_eq!(words(Some(540_000), None), "away from east-a; returns in 9m");
        assert_eq!(words(None, Some("east-a is dead")), "away from east-a; waits: east-a is dead");
        assert_eq!(words(None, None), "away from east-a; to return: primacy failback users");
    }
}
