//! Where candidates stood before their first attempt to read a tail.
//!
//! A candidate keeps what it has read in an attempt that ran out of time. The next attempt counts only the rest.

use parking_lot::Mutex;
use primacy_core::{Epoch, GroupName, Position};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct RescueStarts(Mutex<BTreeMap<GroupName, (Epoch, Position)>>);

impl RescueStarts {
    /// Notes where an attempt began that has failed, if that is known.
    pub(super) fn note_failure(&self, group: &GroupName, epoch: Epoch, start: Option<Position>) {
        let mut starts = self.0.lock();
        if let Some(start) = start.filter(|_| starts.get(group).is_none_or(|(of, _)| *of < epoch)) {
            starts.insert(group.clone(), (epoch, start));
        }
    }

    /// The bytes from the start of the first failed attempt to `end`. Zero if no attempt has failed.
    pub(super) fn finish(&self, group: &GroupName, epoch: Epoch, end: &Position) -> u64 {
        let start =
            self.0.lock().remove(group).filter(|(of, start)| *of == epoch && start.replid == end.replid);
        start.map_or(0, |(_, start)| end.offset_bytes.saturating_sub(start.offset_bytes))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_all_attempts_of_one_transition_count() {
        let (starts, group) = (RescueStarts::default(), GroupName::new("features").unwrap());
        let at = |offset_bytes| Position { replid: "h1".to_owned(), offset_bytes };
        for (epoch, offset_bytes) in [(1, 10), (2, 100), (2, 900)] {
            starts.note_failure(&group, Epoch(epoch), Some(at(offset_bytes)));
        }
        assert_eq!(starts.finish(&group, Epoch(2), &at(900)), 800);
        starts.note_failure(&group, Epoch(3), Some(at(900)));
        assert_eq!(starts.finish(&group, Epoch(4), &at(950)), 0);
    }
}
