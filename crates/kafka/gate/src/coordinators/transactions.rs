//! Which questions for the coordinator of a transaction get a reset.

/// How often the client of one connection has asked.
#[derive(Default)]
pub(super) struct TransactionQuestions {
    asked: u64,
}

impl TransactionQuestions {
    /// Every third answer is a reset: from the first one on if the client's gate is lost, else from the second. A reset
    /// causes up to two more questions, so more frequent ones would never end.
    pub(super) fn is_reset(&mut self, is_lost: bool) -> bool {
        self.asked += 1;
        self.asked % 3 == if is_lost { 1 } else { 2 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resets_of_the_coordinator_end_although_each_causes_two_questions() {
        for (count, is_lost) in [(1, false), (1, true), (2, false), (5, false), (5, true)] {
            let mut connections: Vec<_> = (0..count).map(|_| TransactionQuestions::default()).collect();
            let (mut asked, mut resets) = (0, 0);
            while asked < 2 * count + 2 * resets {
                resets += usize::from(connections[asked % count].is_reset(is_lost));
                asked += 1;
                assert!(resets <= 2 * count, "{count} connections");
            }
            assert!(resets >= count);
        }
    }
}
