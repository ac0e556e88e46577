//! The promises of a gate. Those that need the whole history are checked here, against the log of the last primary.

use super::group::{Ending, Group, Scenario, Setup};
use super::history::{Action, Answer, Dialogue, History, Operation, Run};
use crate::route::MissedMessages;
use primacy_core::Moment;
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Invariant {
    /// Each reply belongs to its request.
    RepliesBelong,
    /// An operation runs with the user, the database, the protocol and the transaction that its client has set.
    SessionIsKept,
    AcknowledgedTookEffect,
    /// No operation takes effect twice, or although its client was told otherwise.
    AtMostOnce,
    ConnectionOrder,
    /// No write runs after a later acknowledged one of its client at that gate, unless it was sent before the close on
    /// its own link.
    NoLateWrite,
    /// No transaction runs after a change of a key that it watches.
    WatchHolds,
    ReadsAreFresh,
    /// A paused write delays no read of another client.
    PauseSparesReads,
    /// The gate ends no shared link whose writes a healthy primary has only paused.
    PauseSparesLinks,
    /// `WAIT`, which any script may run, counts the writes of its client that took a shared link.
    WaitCountsWrites,
    /// A subscriber gets each message once and in order, for as long as its connection is open.
    NoGapOrRepeat,
    /// An `XREAD` from `$` that is sent again skips no entry.
    StreamsKeepTheirPlace,
    ScansAreComplete,
    IdsNameOneClient,
    /// A redirect leads to the gate.
    ServersStayHidden,
    /// An undisturbed switchover shows no error, and closes no connection but that of a blocked subscriber.
    SwitchoverIsUnseen,
    NothingHangs,
    CountersReturnToZero,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Violation {
    pub(super) invariant: Invariant,
    /// The details. As in the trace, `d3` is a dialogue and `#7` an operation.
    pub(super) details: String,
}

/// Ends the run unless the condition holds.
macro_rules! ensure {
    ($invariant:ident, $holds:expr, $($details:tt)*) => {{
        use crate::sim::invariants::{Invariant, Violation};
        let holds: bool = $holds;
        if !holds {
            let violation = Violation { invariant: Invariant::$invariant, details: format!($($details)*) };
            std::panic::resume_unwind(Box::new(violation));
        }
    }};
}
pub(super) use ensure;

struct Checker<'a> {
    group: &'a Group,
    history: &'a History,
    log: &'a [usize],
    receipts: Vec<Receipt<'a>>,
}

/// An operation whose client knows its run.
struct Receipt<'a> {
    operation: &'a Operation,
    dialogue: &'a Dialogue,
    run: &'a Run,
    at: Moment,
}

pub(super) fn check(group: &Group) {
    let (history, primary) = (&*group.history.borrow(), group.member(group.term().site));
    let receipts = history.operations.iter().filter_map(|operation| {
        let Answer::Receipt { run, at } = operation.answer else { return None };
        Some(Receipt {
            operation,
            dialogue: &history.dialogues[operation.dialogue],
            run: &history.runs[run],
            at,
        })
    });
    let checker = Checker { group, history, log: &primary.log, receipts: receipts.collect() };
    checker.check_once_and_in_order();
    for receipt in &checker.receipts {
        checker.check_effect(receipt);
        checker.check_watch(receipt);
        checker.check_freshness(receipt);
    }
    checker.check_late_writes();
    checker.check_streams();
    history.dialogues.iter().enumerate().for_each(|(id, dialogue)| checker.check_messages(id, dialogue));
}

impl Checker<'_> {
    fn check_once_and_in_order(&self) {
        let mut last_of_dialogue = vec![0; self.history.dialogues.len()];
        let mut has_run = vec![false; self.history.operations.len()];
        for run in self.log.iter().map(|run| &self.history.runs[*run]) {
            let (id, operation) = (run.operation, &self.history.operations[run.operation]);
            ensure!(AtMostOnce, !has_run[id], "#{id} has run twice: {operation:?}");
            // A pop that was blocked at a lost primary is sent again, although it may have run (ADR 0066).
            has_run[id] = !(operation.action == Action::Pop && self.ending(run) == Some(Ending::Failover));
            ensure!(
                AtMostOnce,
                !has_run[id] || operation.answer != Answer::NotRun,
                "#{id} has run: {operation:?}"
            );
            let last = std::mem::replace(&mut last_of_dialogue[operation.dialogue], id);
            ensure!(ConnectionOrder, last <= id, "#{id} of d{} runs after #{last}", operation.dialogue);
        }
    }

    fn check_effect(&self, Receipt { operation, run, .. }: &Receipt<'_>) {
        let (id, action, of) = (run.operation, operation.action, operation.dialogue);
        if action.has_effect() {
            ensure!(
                AcknowledgedTookEffect,
                run.epoch.is_some(),
                "#{id} of d{of}, {action:?}, ran at a replica"
            );
            // Long requests can make the gate relay bytes, or part a script from the check behind it (ADR 0084).
            let is_checked = action != Action::ProtectedCall || self.group.scenario != Scenario::FullMemory;
            ensure!(
                AcknowledgedTookEffect,
                run.has_written || !is_checked,
                "#{id} of d{of}, {action:?}, was refused by the fence"
            );
            let is_kept = self.has_survived(run) || self.may_be_lost(run);
            ensure!(AcknowledgedTookEffect, is_kept, "#{id} of d{of}, {action:?}, is lost");
        }
    }

    fn check_watch(&self, Receipt { operation, run, .. }: &Receipt<'_>) {
        let watch = operation.watch.map(|watch| self.history.operations[watch].answer);
        let Some(Answer::Receipt { run: watch, .. }) = watch.filter(|_| self.has_survived(run)) else {
            return;
        };
        let between = self.history.runs[watch].position..run.position - usize::from(run.has_written);
        let change = self.history.entries(self.log.get(between).unwrap_or_default(), Action::Push).next();
        ensure!(
            WatchHolds,
            change.is_none() || run.epoch.is_none(),
            "#{} runs after {change:?}",
            run.operation
        );
    }

    fn check_freshness(&self, read: &Receipt<'_>) {
        if read.operation.action != Action::Get {
            return;
        }
        let (id, of, asked_at) = (read.run.operation, read.operation.dialogue, read.operation.asked_at);
        let is_empty = read.run.is_after_restart && self.group.setup == Setup::Shard;
        ensure!(ReadsAreFresh, !is_empty, "#{id} of d{of} ran at a server that has lost its data");
        // Without leases, a gate that has not heard of a switch reads from the old primary.
        if !self.group.holds_replies && self.has_abrupt_switch() {
            return;
        }
        // No fence stops a module's write with the flag `readonly` that a silent gate sends.
        let is_behind_fence = self.ending(read.run) == Some(Ending::ForcedSwitchover)
            && read
                .run
                .last_entry
                .is_some_and(|last| self.history.operation_of(last).action == Action::ModuleWrite);
        let is_kept = self.has_survived(read.run) || read.run.epoch.is_none() || is_behind_fence;
        ensure!(ReadsAreFresh, is_kept, "#{id} of d{of} shows a write that is lost");
        for write in self.receipts.iter().filter(|write| write.run.has_written) {
            let is_seen = write.run.position <= read.run.position;
            let is_right = match read.dialogue.options.local_reads {
                _ if write.operation.dialogue == of => is_seen == (write.run.operation < id),
                Some(reads)
                    if !reads.follows_all_connections || write.dialogue.site != read.dialogue.site =>
                {
                    is_seen || asked_at.since(write.at) <= reads.stale_max
                }
                Some(_) | None => is_seen || asked_at < write.at,
            };
            ensure!(
                ReadsAreFresh,
                is_right,
                "#{id} of d{of} is on the wrong side of #{}",
                write.run.operation
            );
        }
    }

    fn check_late_writes(&self) {
        for run in self.log.iter().map(|run| &self.history.runs[*run]) {
            let of = self.history.operations[run.operation].dialogue;
            let left = &self.history.dialogues[of];
            // A gate without room for requests cannot see the close behind them.
            let seen_at =
                if self.group.scenario == Scenario::FullMemory { left.end_read_at } else { left.left_at };
            if seen_at.is_none_or(|at| run.sent_at <= at && !run.is_shared) {
                continue;
            }
            for later in self.receipts.iter().filter(|it| it.operation.dialogue > of && it.run.has_written) {
                let is_overtaken = (later.dialogue.client, later.dialogue.site) == (left.client, left.site)
                    && Some(later.operation.asked_at) >= seen_at
                    && later.run.position < run.position
                    && self.has_survived(later.run);
                // If both have left, the gate sends their writes in order, and awaits no reply between.
                let is_sent_in_order = !run.is_shared
                    && later.dialogue.end_read_at.is_some_and(|at| at <= later.run.sent_at)
                    && run.sent_at <= later.run.sent_at;
                let (id, other) = (run.operation, later.operation.dialogue);
                ensure!(
                    NoLateWrite,
                    !is_overtaken || is_sent_in_order,
                    "#{id} of d{of} runs after #{} of d{other}",
                    later.run.operation
                );
            }
        }
    }

    /// Elsewhere the gate may never hear that the first `XREAD` has arrived, which then counts as delayed.
    fn check_streams(&self) {
        let mut places = vec![None; self.history.operations.len()];
        for run in self.history.runs.iter().filter(|_| self.group.scenario == Scenario::Switchovers) {
            let (id, Some(behind)) = (run.operation, run.reads_behind) else { continue };
            ensure!(
                StreamsKeepTheirPlace,
                behind <= *places[id].get_or_insert(behind),
                "#{id} skips an entry"
            );
        }
    }

    fn check_messages(&self, id: usize, dialogue: &Dialogue) {
        let (Some(subscribed_at), runs) = (dialogue.subscribed_at, &self.history.runs) else { return };
        let (mut operations, mut heard) = (BTreeSet::new(), Vec::new());
        for (message, run) in dialogue.messages.iter().map(|message| (*message, &runs[*message])) {
            ensure!(NoGapOrRepeat, operations.insert(run.operation), "d{id} hears #{} twice", run.operation);
            heard.extend((run.has_written && self.has_survived(run)).then_some(message));
        }
        ensure!(NoGapOrRepeat, heard.is_sorted(), "d{id} hears the runs {heard:?}");

        if self.has_abrupt_switch() && dialogue.options.on_missed_messages == MissedMessages::Ignore {
            return;
        }
        for message in self.history.entries(self.log, Action::Publish) {
            let has_begun =
                runs[message].sent_at > subscribed_at || heard.first().is_some_and(|it| *it < message);
            let goes_on = heard.last() > Some(&message)
                || (dialogue.has_stayed && Some(runs[message].sent_at) < self.group.ended_at.get());
            let is_missed = has_begun && goes_on && !heard.contains(&message);
            ensure!(NoGapOrRepeat, !is_missed, "d{id} misses #{}", runs[message].operation);
        }
    }

    /// Whether the last primary has all that the run has written or seen.
    fn has_survived(&self, run: &Run) -> bool {
        run.position == 0 || self.log.get(run.position - 1).copied() == run.last_entry
    }

    /// A group that holds no replies may lose its tail in a failover.
    fn may_be_lost(&self, run: &Run) -> bool {
        !self.group.holds_replies && self.ending(run).is_some_and(Ending::is_abrupt)
    }

    fn has_abrupt_switch(&self) -> bool {
        self.group.terms.borrow().iter().any(|term| term.ending.get().is_some_and(Ending::is_abrupt))
    }

    fn ending(&self, run: &Run) -> Option<Ending> {
        self.group.ending(run.epoch?)
    }
}
