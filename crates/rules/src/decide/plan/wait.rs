//! Why a group waits: a rule that does nothing yet says what it waits for.
//!
//! `status` shows the reason, and the leader logs it once. If several rules wait, the reason of the first is
//! shown.

use super::Context;
use crate::decide::transaction_boundary::{self, Boundary};
use primacy_core::view::{CURRENT_WITHIN, View};
use primacy_core::{Group, Moment};

/// What a group waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The condition in words, without numbers that change from one look to the next.
    pub reason: String,
    /// Since when.
    pub since: Moment,
    /// When the group may go on, where that is known.
    pub until: Option<Moment>,
}

impl Wait {
    /// The leader starts only a few transitions at a time.
    pub fn for_turn(since: Moment) -> Wait {
        Wait { reason: "the transitions of other groups come first".to_owned(), since, until: None }
    }

    /// A switchover waits for transactions, or a rule has given up on them.
    pub(super) fn for_boundary(group: &Group, view: &View, now: Moment) -> Option<Wait> {
        let (wait, boundary) = transaction_boundary::present(group, view, now)?;
        match boundary {
            Boundary::Reached | Boundary::Unlisted => None,
            Boundary::Awaited { reason, until } => {
                Some(Wait { reason, since: wait.since, until: Some(until) })
            }
            Boundary::Missed(reason) => Some(Wait { reason, since: wait.since, until: None }),
        }
    }
}

impl Context<'_> {
    /// Notes what is waited for, unless an earlier rule waits already.
    pub(super) fn wait(&self, reason: impl Into<String>, since: Moment, until: Option<Moment>) {
        let until = until.filter(|until| *until > self.now);
        self.waits.borrow_mut().get_or_insert_with(|| Wait { reason: reason.into(), since, until });
    }

    /// Notes that this leader has just begun, or woken up.
    pub(super) fn wait_for_reports(&self) {
        let since = self.view.awake_since.max(self.view.leading_since);
        self.wait("the nodes must report to this leader", since, Some(since.after(CURRENT_WITHIN)));
    }
}
