//! What an automatic failover may lose, and whether an estimate is within that.
//!
//! A loss has two parts in time. The lag can be hours, and a budget exists to refuse such a standby. The window
//! follows from the group's timings, and every lost host has it. A budget in bytes multiplies the window by the write
//! rate, so it blocks the busy groups. The default therefore limits only the lag.

use super::{LagBudget, Loss, LossBudget};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// The time in which the writes were accepted that a failover may lose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LossTime {
    /// How far the candidate was behind when the primary was last heard, in milliseconds.
    pub lag_ms: u64,
    /// From then until the primary must have refused writes, in milliseconds.
    pub window_ms: u64,
    /// Whether it is proven that no gate has acknowledged any of these writes.
    pub gates_lose_nothing: bool,
    /// Whether the group declares that all its clients use gates, and no node has found another one.
    pub has_only_gate_clients: bool,
}

impl LossTime {
    /// The lag that the default budget allows.
    pub const LAG_MAX: Duration = Duration::from_secs(5);

    /// A loss time from a lag and a window, each rounded up to milliseconds.
    pub fn new(lag: Duration, window: Duration) -> LossTime {
        let ms = |time: Duration| u64::try_from(time.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX);
        LossTime { lag_ms: ms(lag), window_ms: ms(window), ..LossTime::default() }
    }

    /// The sum of the lag and the window, in milliseconds.
    pub fn ms(self) -> u64 {
        self.lag_ms.saturating_add(self.window_ms)
    }
}

impl fmt::Display for LossTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |ms: u64| ms.div_ceil(100) as f64 / 10.0;
        write!(f, "a lag of {:.1} s and a window of {:.1} s", seconds(self.lag_ms), seconds(self.window_ms))
    }
}

/// What a failover to one candidate would lose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Estimate {
    /// The amount.
    pub lost: Loss,
    /// When the lost data was written; none if that is unknown.
    pub time: Option<LossTime>,
}

impl Estimate {
    /// Nothing is lost.
    pub const NOTHING: Estimate = Estimate { lost: Loss::Exact(0), time: None };
    /// Nothing is known.
    pub const UNKNOWN: Estimate = Estimate { lost: Loss::Unknown, time: None };
}

/// The setting `max_loss` of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MaxLoss {
    /// The window that follows from the group's timings, and a lag of [`LossTime::LAG_MAX`].
    Auto,
    /// The writes of this many milliseconds, lag and window together.
    Ms(u64),
    /// This many bytes of the replication stream, by estimate.
    Bytes(u64),
    /// Any amount, known or not.
    Any,
}

/// Why a text is no value of `max_loss`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a loss budget; write \"auto\", a duration such as \"15s\", a size such as \"1 MiB\" or \"0 bytes\", or \"any\""
)]
pub struct MaxLossError(String);

impl MaxLoss {
    /// The default before version 0.4.0. A stored group has it beside each budget in time.
    pub const FORMER_DEFAULT_BYTES: u64 = 1 << 20;

    /// Whether the estimate is within the budget. What is unknown in the unit of the budget is not.
    pub fn allows(self, Estimate { lost, time }: Estimate) -> bool {
        let is_nothing = lost.records().or(lost.bytes()) == Some(0);
        match self {
            MaxLoss::Auto => {
                is_nothing || time.is_some_and(|time| Duration::from_millis(time.lag_ms) <= LossTime::LAG_MAX)
            }
            MaxLoss::Ms(max) => is_nothing || time.is_some_and(|time| time.ms() <= max),
            MaxLoss::Bytes(max) => lost.bytes().is_some_and(|bytes| bytes <= max),
            MaxLoss::Any => true,
        }
    }

    /// Whether nothing may be lost.
    pub fn is_zero(self) -> bool {
        matches!(self, MaxLoss::Ms(0) | MaxLoss::Bytes(0))
    }

    /// The byte limit of the budget. A budget in time has none.
    pub fn in_bytes(self) -> LossBudget {
        match self {
            MaxLoss::Bytes(bytes) => LossBudget::Bytes(bytes),
            MaxLoss::Auto | MaxLoss::Ms(_) | MaxLoss::Any => LossBudget::Any,
        }
    }

    /// Whether `other` allows all that this budget allows.
    pub fn is_within(self, other: MaxLoss) -> bool {
        match (self, other) {
            (_, MaxLoss::Any) | (MaxLoss::Auto, MaxLoss::Auto) => true,
            (MaxLoss::Ms(a), MaxLoss::Ms(b)) | (MaxLoss::Bytes(a), MaxLoss::Bytes(b)) => a <= b,
            (MaxLoss::Ms(ms), MaxLoss::Auto) => Duration::from_millis(ms) <= LossTime::LAG_MAX,
            (MaxLoss::Auto | MaxLoss::Ms(_) | MaxLoss::Bytes(_) | MaxLoss::Any, _) => self.is_zero(),
        }
    }
}

impl fmt::Display for MaxLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            MaxLoss::Auto => f.write_str("auto"),
            MaxLoss::Ms(ms) if ms.is_multiple_of(1_000) => write!(f, "{}s", ms / 1_000),
            MaxLoss::Ms(ms) => write!(f, "{ms}ms"),
            MaxLoss::Bytes(_) | MaxLoss::Any => self.in_bytes().fmt(f),
        }
    }
}

impl FromStr for MaxLoss {
    type Err = MaxLossError;

    fn from_str(text: &str) -> Result<MaxLoss, MaxLossError> {
        match (text.parse(), text.parse()) {
            _ if text.trim() == "0" => Ok(MaxLoss::Bytes(0)),
            (Ok(LagBudget::Auto), _) => Ok(MaxLoss::Auto),
            (Ok(LagBudget::Ms(ms)), _) => Ok(MaxLoss::Ms(ms)),
            (_, Ok(LossBudget::Bytes(bytes))) => Ok(MaxLoss::Bytes(bytes)),
            (_, Ok(LossBudget::Any)) => Ok(MaxLoss::Any),
            (_, Err(_)) => Err(MaxLossError(text.to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budgets_round_trip() {
        for text in ["auto", "any", "0s", "15s", "1500ms", "0 bytes", "1 MiB"] {
            assert_eq!(text.parse::<MaxLoss>().map(|b| b.to_string()), Ok(text.to_owned()));
        }
        assert_eq!(["2 min", "1h"].map(str::parse), [Ok(MaxLoss::Ms(120_000)), Ok(MaxLoss::Ms(3_600_000))]);
        assert_eq!("0".parse(), Ok(MaxLoss::Bytes(0)));
        for bad in ["", "5", "5 records", "1 auto", "-1s"] {
            assert!(bad.parse::<MaxLoss>().is_err(), "{bad}");
        }
    }

    #[test]
    fn each_budget_judges_in_its_own_unit() {
        let budgets = [MaxLoss::Auto, MaxLoss::Ms(10_000), MaxLoss::Bytes(1_000), MaxLoss::Any];
        let verdicts = |lost, time: Option<(u64, u64)>| {
            let time = time.map(|(lag_ms, window_ms)| LossTime { lag_ms, window_ms, ..LossTime::default() });
            budgets.map(|budget| budget.allows(Estimate { lost, time }))
        };
        assert_eq!(verdicts(Loss::AboutBytes(1 << 40), Some((5_000, 5_000))), [true, true, false, true]);
        assert_eq!(verdicts(Loss::AboutBytes(1_000), Some((5_001, 10))), [false, true, true, true]);
        assert_eq!(verdicts(Loss::Unknown, Some((0, 10_001))), [true, false, false, true]);
        assert_eq!(verdicts(Loss::AboutBytes(1), None), [false, false, true, true]);
        assert_eq!(verdicts(Loss::Unknown, None), [false, false, false, true]);
        assert_eq!(verdicts(Loss::Exact(0), None), [true; 4]);
    }

    #[test]
    fn budgets_of_different_units_are_within_each_other_only_if_that_is_certain() {
        let (size, time) = (MaxLoss::Bytes(1), MaxLoss::Ms(6_000));
        for (narrow, wide) in
            [(MaxLoss::Bytes(0), time), (MaxLoss::Ms(5_000), MaxLoss::Auto), (size, MaxLoss::Any)]
        {
            assert!(narrow.is_within(wide) && !wide.is_within(narrow), "{narrow}, {wide}");
        }
        for (a, b) in [(size, time), (size, MaxLoss::Auto), (time, MaxLoss::Auto)] {
            assert!(!a.is_within(b) && !b.is_within(a), "{a}, {b}");
        }
    }
}
