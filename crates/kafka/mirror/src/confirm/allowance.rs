//! Lets gates acknowledge records that the standby lacks, as far as `max_lag` allows. Time is an argument.

use super::copies::{LogId, PartitionCopy};
use primacy_base::LagBudget;
use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

/// For each partition by its index: the ends that were acknowledged and are not copied. Oldest first.
#[derive(Debug, Default)]
pub(super) struct Allowance(BTreeMap<usize, VecDeque<AdmittedEnd>>);

#[derive(Debug)]
struct AdmittedEnd {
    log: Option<LogId>,
    end: i64,
    at: Instant,
}

impl Allowance {
    /// Whether the lag stays within the budget with these ends. If so, they count from now on.
    pub(super) fn admit(
        &mut self,
        budget: LagBudget,
        copies: &[PartitionCopy],
        ends: &BTreeMap<usize, i64>,
        now: Instant,
    ) -> bool {
        let (mut records, mut oldest) = (0, now);
        for (index, copy) in copies.iter().enumerate().filter(|(_, copy)| copy.is_held) {
            // An earlier owner may have used up the budget for the inherited records.
            let Some(copied) = copy.copied.filter(|copied| *copied >= copy.inherited) else { return false };
            let admitted = self.0.entry(index).or_default();
            while admitted.pop_front_if(|first| first.end <= copied || first.log != copy.log).is_some() {}
            oldest = admitted.front().map_or(oldest, |first| oldest.min(first.at));
            let end = admitted.back().map(|last| &last.end).max(ends.get(&index));
            records += end.map_or(0, |end| (end - copied).max(0).unsigned_abs());
        }
        let fits = match budget {
            LagBudget::Records(max) => records <= max,
            LagBudget::Auto | LagBudget::Ms(_) | LagBudget::Any => {
                budget.time().is_none_or(|max| now - oldest < max)
            }
        };
        for (index, end) in ends.iter().filter(|_| fits) {
            let admitted = self.0.entry(*index).or_default();
            if admitted.back().is_none_or(|last| last.end < *end) {
                admitted.push_back(AdmittedEnd { log: copies[*index].log, end: *end, at: now });
            }
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn copies(copied: [i64; 2]) -> [PartitionCopy; 2] {
        copied.map(|end| PartitionCopy {
            is_held: true,
            copied: Some(end),
            inherited: 5,
            ..PartitionCopy::default()
        })
    }

    #[test]
    fn all_partitions_share_a_budget_in_records() {
        let (mut allowance, now) = (Allowance::default(), Instant::now());
        let mut admit =
            |copied, end| allowance.admit(LagBudget::Records(10), &copies(copied), &[end].into(), now);
        assert!(!admit([4, 5], (1, 6)), "an earlier owner may have admitted the fifth record");
        assert!(admit([5, 5], (0, 12)) && admit([5, 5], (1, 8)));
        assert!(!admit([5, 5], (1, 9)));
        assert!(admit([6, 5], (1, 9)));
    }

    #[test]
    fn a_budget_in_time_counts_from_the_oldest_record_that_is_not_copied() {
        let (mut allowance, start) = (Allowance::default(), Instant::now());
        let mut admit = |copied, end, ms| {
            allowance.admit(
                LagBudget::Ms(100),
                &copies(copied),
                &[end].into(),
                start + Duration::from_millis(ms),
            )
        };
        assert!(admit([5, 5], (0, 1_000), 0) && admit([5, 5], (1, 6), 99));
        assert!(!admit([999, 5], (1, 7), 100));
        assert!(admit([1_000, 5], (1, 7), 198) && !admit([1_000, 5], (1, 8), 199));
    }
}
