//! Lets gates acknowledge records that the standby lacks, as far as `max_lag` allows. Time is an argument.
//!
//! What a partition that cannot be copied lacks counts against a `max_lag` in records, and not against one in time.

use super::copies::{LogId, Pace, PartitionCopy};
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
        let (mut records, mut oldest) = (0_u64, now);
        for (index, copy) in copies.iter().enumerate().filter(|(_, copy)| copy.is_held) {
            let (is_troubled, copied) = (copy.pace == Pace::Troubled, copy.stored.map_or(0, |(_, end)| end));
            // An earlier owner may have used up the budget for the inherited records.
            let is_known = copy.copied >= Some(copy.inherited);
            let must_wait = if is_troubled { ends.contains_key(&index) } else { !is_known };
            if must_wait {
                return false;
            }
            let admitted = self.0.entry(index).or_default();
            while admitted.pop_front_if(|first| first.end <= copied || first.log != copy.log).is_some() {}
            // What a partition in trouble lacks grows older, but not more.
            oldest = admitted.front().filter(|_| !is_troubled).map_or(oldest, |first| oldest.min(first.at));
            let end = admitted.back().map(|last| &last.end).max(ends.get(&index));
            let end = end.map_or(copy.inherited, |end| copy.inherited.max(*end));
            records = records.saturating_add((end - copied).max(0).unsigned_abs());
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
            stored: Some((LogId::default(), end)),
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
    fn a_partition_in_trouble_gets_no_allowance_and_takes_only_what_it_lacks() {
        for (budget, is_more_admitted) in [(LagBudget::Records(10), false), (LagBudget::Ms(100), true)] {
            let (mut allowance, start, mut copies) = (Allowance::default(), Instant::now(), copies([5, 5]));
            assert!(allowance.admit(budget, &copies, &[(0, 9)].into(), start));
            (copies[0].pace, copies[0].copied) = (Pace::Troubled, None);
            let mut admit =
                |end| allowance.admit(budget, &copies, &[end].into(), start + Duration::from_mins(1));
            assert_eq!([(0, 10), (1, 11), (1, 12)].map(&mut admit), [false, true, is_more_admitted]);
        }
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
