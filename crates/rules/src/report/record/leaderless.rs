//! The outages of a time in which the cluster had no leader.
//!
//! The problem: no record can be written then, although `status` says that clients cannot write. The idea: each node
//! remembers what its own assessment has said. The next leader records the times in which a node found an outage, and no
//! node found that writes pass. The rest of that time stays unknown.

use crate::report::assess::WriteAccess;
use primacy_core::{GroupName, Period, PeriodKind, WallTime};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// A node remembers so many periods. They are part of each answer to another node.
const PERIODS_MAX: usize = 2_000;
/// A node that has not looked for longer was frozen, and knows nothing of that time.
const LOOKS_APART_MAX: Duration = Duration::from_secs(10);
/// Nodes look at different moments, so a shorter time proves nothing.
const OUTAGE_MIN: Duration = Duration::from_secs(1);

/// What one node has found without a leader: periods of the kind `Outage`, and `Managed` for those in which writes passed.
#[derive(Debug, Default)]
pub struct OwnRecord {
    periods: Vec<Period>,
    /// The last verdict on each group, and the index of its period.
    open: BTreeMap<GroupName, (WriteAccess, usize)>,
}

impl OwnRecord {
    /// Notes one look, with the reason for each verdict. The verdicts of the last look have held until now.
    pub fn note(&mut self, at: WallTime, verdicts: Vec<(GroupName, WriteAccess, String)>) {
        let mut before = std::mem::take(&mut self.open);
        before.retain(|_, (_, index)| {
            let to = self.periods[*index].to.as_mut().filter(|to| at.since(**to) <= LOOKS_APART_MAX);
            to.map(|to| *to = at).is_some()
        });
        for (group, writes, reason) in verdicts {
            let kind = match writes {
                WriteAccess::Pass => PeriodKind::Managed,
                WriteAccess::DirectOnly | WriteAccess::Fail => PeriodKind::Outage,
                WriteAccess::Unknown => continue,
            };
            if let Some(same) = before.remove(&group).filter(|(last, _)| *last == writes) {
                self.open.insert(group, same);
            } else if self.periods.len() < PERIODS_MAX {
                self.open.insert(group.clone(), (writes, self.periods.len()));
                let gates_only = writes == WriteAccess::DirectOnly;
                self.periods.push(Period {
                    to: Some(at),
                    gates_only,
                    ..Period::new(kind, Some(group), at, reason)
                });
            }
        }
    }

    /// The oldest first.
    pub fn periods(&self) -> &[Period] {
        &self.periods
    }
}

/// The outages within `gap` by the records of all nodes, each time once. The best verdict of any node counts.
pub(super) fn outages(gap: &Range<WallTime>, mut all: Vec<Period>) -> Vec<Period> {
    all.sort_by_cached_key(|one| {
        (one.group.clone(), one.kind == PeriodKind::Outage, !one.gates_only, one.from)
    });
    let span = |one: &Period| one.from.max(gap.start)..one.to.unwrap_or(one.from).min(gap.end);
    let mut found = Vec::new();
    for of_group in all.chunk_by(|a, b| a.group == b.group) {
        for (index, outage) in of_group.iter().enumerate().filter(|(_, one)| one.kind == PeriodKind::Outage) {
            let better = of_group[..index].iter().map(span).filter(|span| !span.is_empty());
            let left = better.fold(vec![span(outage)], |left, other| {
                let parts = left
                    .into_iter()
                    .flat_map(|one| [one.start..one.end.min(other.start), one.start.max(other.end)..one.end]);
                parts.filter(|part| !part.is_empty()).collect()
            });
            let left = left.into_iter().filter(|part| part.end.since(part.start) >= OUTAGE_MIN);
            found.extend(left.map(|part| Period { from: part.start, to: Some(part.end), ..outage.clone() }));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use WriteAccess::{DirectOnly, Fail, Pass, Unknown};

    #[test]
    fn an_outage_is_a_time_in_which_a_node_found_one_and_none_found_better() {
        const S: u64 = 1_000_000;
        let found = |nodes: &[&[(u64, WriteAccess)]]| {
            let mut all = Vec::new();
            for looks in nodes {
                let mut record = OwnRecord::default();
                for (second, writes) in *looks {
                    record.note(WallTime(second * S), vec![("g".parse().unwrap(), *writes, String::new())]);
                }
                all.extend_from_slice(record.periods());
            }
            let outages = outages(&(WallTime(2 * S)..WallTime(40 * S)), all);
            outages
                .iter()
                .map(|one| (one.from.0 / S, one.to.unwrap().0 / S, one.gates_only))
                .collect::<Vec<_>>()
        };
        let failing = [(0, Fail), (5, Fail), (9, Unknown)];
        assert_eq!(found(&[&failing, &failing]), [(2, 9, false)]);
        assert_eq!(
            found(&[&failing, &[(4, Pass), (6, DirectOnly), (9, Unknown)]]),
            [(6, 9, true), (2, 4, false)]
        );
        assert_eq!(
            found(&[&[(3, Fail), (5, Fail), (30, Fail), (31, Pass)]]),
            [(3, 5, false), (30, 31, false)],
            "frozen"
        );
    }
}
