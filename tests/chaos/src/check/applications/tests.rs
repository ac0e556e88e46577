//! Each check finds its fault, and passes the nearest history that is right.
#![allow(clippy::unwrap_used)]

use super::*;
use crate::calls::Outcome::{Abandoned, Closed, PcallFailed, Popped, Published, Scanned, Woken, Written};
use crate::calls::Request::{Pop, Publish};
use crate::calls::{Outcome, Promotion, Subscription, WriteKind};
use crate::record::{Answer, Freshness};

const NODE: NodeProcess = (1, 100);
const PLAIN: Request = Request::Write(WriteKind::Plain);
const ENQUEUE: Request = Request::Write(WriteKind::Enqueue);
const NONE: [&str; 0] = [];

/// One client, at a node that takes east for the primary. North is promoted after 3 s, and gets the id `new`.
struct Scene {
    origin: Instant,
    log: CallLog,
    reads: Vec<Read>,
    excuses: Excuses,
}

fn after(origin: Instant, ms: u64) -> Instant {
    origin + Duration::from_millis(ms)
}

fn entries(journal: &str) -> Vec<JournalEntry> {
    journal.split_whitespace().map(|entry| JournalEntry::parse(entry).unwrap()).collect()
}

impl Scene {
    /// Each call has its connection, its request, its time in milliseconds, and its outcome.
    fn new(calls: &[(usize, Request, Range<u64>, Outcome)]) -> Self {
        let started = Instant::now();
        let origin = after(started, 2_000);
        let answer = Answer { revision: 1, epoch: 1, member: Some("east".to_owned()), age_ms: 0 };
        let read = |at| Read {
            asked: at,
            answered: at,
            node: NODE,
            freshness: Freshness::Local,
            answer: answer.clone(),
        };
        let reads = (0..10_000).step_by(40).map(|ms| read(after(started, ms))).collect();
        let mut log = CallLog::default();
        for (connection, request, ms, outcome) in calls.iter().cloned() {
            let (sent, end) = (after(origin, ms.start), Some((after(origin, ms.end), outcome)));
            log.calls.push(Call { client: 0, connection, node: NODE, request, sent, end });
        }
        log.promotions
            .insert("new".to_owned(), Promotion { member: "north".to_owned(), after: after(origin, 3_000) });
        Self { origin, log, reads, excuses: Excuses::default() }
    }

    fn one(request: Request, outcome: Outcome) -> Self {
        Self::new(&[(0, request, 0..10, outcome)])
    }

    fn stalled(mut self, ms: Range<u64>) -> Self {
        let time = after(self.origin, ms.start)..after(self.origin, ms.end);
        self.reads.retain(|read| !time.contains(&read.answered));
        self
    }

    fn excused(self, lost_bytes: u64, interruptions: usize) -> Self {
        Self { excuses: Excuses { lost_bytes, interruptions }, ..self }
    }

    fn subscribed(mut self, at_ms: u64, messages: &[usize]) -> Self {
        let confirmed = after(self.origin, at_ms);
        self.log.subscriptions.push(Subscription {
            client: 1,
            node: NODE,
            confirmed,
            messages: messages.to_vec(),
        });
        self
    }

    /// The checkers that fail. A second check without excuses must add nothing.
    fn broken(&self, journal: &str) -> Vec<&'static str> {
        let seen = Observations { log: &self.log, journal: &entries(journal), reads: &self.reads };
        let mut findings = Findings::default();
        findings.check(seen, self.excuses);
        let first = findings.violations.clone();
        assert_eq!(findings.check(seen, Excuses::default()), 0);
        assert_eq!(findings.violations, first);
        first.into_keys().collect()
    }
}

#[test]
fn an_acknowledged_write_runs_exactly_once() {
    let scene = Scene::one(PLAIN, Written(Some(1)));
    assert_eq!(scene.broken("0 7"), NONE, "7 was sent after the log ends");
    assert_eq!(scene.broken("0 0"), ["runs_once"]);
    assert_eq!(scene.broken("7 0"), ["runs_once"], "not where its reply says");
    assert_eq!(scene.broken(""), ["acknowledged_ran"]);
}

#[test]
fn a_reported_loss_excuses_only_its_bytes() {
    let lost = |bytes| Scene::one(PLAIN, Written(Some(1))).excused(bytes, 1).broken("");
    assert_eq!(lost(39), NONE);
    assert_eq!(lost(38), ["acknowledged_ran"]);
}

#[test]
fn a_write_without_a_reply_runs_at_most_once_and_a_refused_one_never() {
    for scene in [Abandoned, Closed].map(|outcome| Scene::one(PLAIN, outcome)) {
        assert_eq!([scene.broken(""), scene.broken("0")], [NONE, NONE]);
        assert_eq!(scene.broken("0 0"), ["runs_once"]);
    }
    let refused = Scene::one(PLAIN, Outcome::Error("NOREPLICAS".to_owned()));
    assert_eq!(refused.broken(""), NONE);
    assert_eq!(refused.broken("0"), ["refused_never_runs"]);
}

#[test]
fn the_writes_of_one_connection_run_in_order() {
    let scene = |connection| Scene::new(&[(0, PLAIN, 0..10, Closed), (connection, PLAIN, 0..10, Closed)]);
    assert_eq!([scene(0).broken("0 1"), scene(1).broken("1 0")], [NONE, NONE]);
    assert_eq!(scene(0).broken("1 0"), ["runs_in_order"]);
}

#[test]
fn a_transaction_runs_as_a_whole() {
    let scene = Scene::one(Request::Write(WriteKind::Transaction), Closed);
    assert_eq!([scene.broken(""), scene.broken("0 0")], [NONE, NONE]);
    assert_eq!(scene.broken("0"), ["transactions_are_atomic"]);
    assert_eq!(scene.broken("0 7 0"), ["transactions_are_atomic"]);
    assert_eq!(scene.broken("0 0 0 0"), ["runs_once"]);
}

#[test]
fn a_script_that_reports_success_has_met_no_refusal() {
    let met = |error: &str| {
        Scene::one(Request::Write(WriteKind::PcallScript), PcallFailed(error.to_owned())).broken("")
    };
    assert_eq!(met("NOREPLICAS Not enough good replicas to write."), ["scripts_have_written"]);
    assert_eq!(met("READONLY You can't write against a read only replica."), ["scripts_have_written"]);
}

/// A write that is given up, and an acknowledged one on the next connection.
fn given_up(ms: Range<u64>) -> Scene {
    Scene::new(&[(0, PLAIN, ms, Abandoned), (1, PLAIN, 2_900..3_200, Written(None))])
}

#[test]
fn what_a_client_has_waited_for_and_given_up_never_reaches_the_next_primary() {
    let scene = given_up(0..500);
    assert_eq!([scene.broken("1@new"), scene.broken("0@old 1@new")], [NONE, NONE]);
    assert_eq!(scene.broken("0@new 1"), ["abandoned_is_dropped"]);
    assert_eq!(scene.broken("1@new 0"), ["abandoned_is_dropped", "abandoned_is_not_late"]);
}

#[test]
fn a_client_that_closes_at_once_is_served_only_before_its_later_writes() {
    assert_eq!(given_up(0..1).broken("0@new 1"), NONE);
    assert_eq!(given_up(0..1).broken("1@new 0"), ["abandoned_is_not_late"]);
}

#[test]
fn a_write_that_the_gate_may_have_sent_before_it_saw_the_close_may_be_late() {
    assert_eq!(given_up(0..500).broken("1@old 0"), NONE, "the same primary");
    assert_eq!(given_up(2_300..2_800).broken("1@new 0"), NONE, "closed just before the promotion");
    assert_eq!(given_up(0..500).stalled(450..3_100).broken("1@new 0"), NONE, "the close was not seen");
    assert_eq!(given_up(0..500).stalled(0..480).broken("0@new 1"), NONE, "the wait was not seen");
    let mut scene = given_up(0..500);
    scene.log.promotions.get_mut("new").unwrap().member = "east".to_owned();
    assert_eq!(scene.broken("1@new 0"), NONE, "the node took a replica for the primary");
}

/// Two elements and two pops, of which the second gets the second element.
fn popped(first: Outcome) -> Scene {
    Scene::new(&[
        (0, ENQUEUE, 0..10, Written(Some(1))),
        (0, ENQUEUE, 0..10, Written(Some(2))),
        (2, Pop, 20..500, first),
        (3, Pop, 500..510, Popped(Some(1))),
    ])
}

#[test]
fn an_element_is_missing_only_after_a_pop_that_was_interrupted() {
    assert_eq!(popped(Popped(Some(0))).broken("0 1"), NONE);
    assert_eq!(popped(Popped(None)).broken("0 1"), ["elements_are_delivered"]);
    assert_eq!(popped(Popped(None)).excused(0, 1).broken("0 1"), NONE);
    assert_eq!(popped(Popped(None)).stalled(100..400).broken("0 1"), NONE);
    assert_eq!([popped(Abandoned).broken("0 1"), popped(Closed).broken("0 1")], [NONE, NONE]);
    assert_eq!(Scene::one(ENQUEUE, Written(Some(1))).broken("0"), NONE, "still in the queue");
}

#[test]
fn an_element_comes_twice_only_if_a_reported_loss_has_its_pop() {
    assert_eq!(popped(Popped(Some(1))).excused(0, 1).broken("0 1"), ["delivered_once"]);
    assert_eq!(popped(Popped(Some(1))).excused(28, 1).broken("0 1"), NONE);
}

#[test]
fn a_subscription_has_no_gap_and_no_repeat() {
    let calls = [
        (0, Publish, 10..20, Published),
        (0, Publish, 12..20, Published),
        (2, Publish, 14..20, Closed),
        (3, Publish, 30..40, Published),
    ];
    let got = |at_ms, messages: &[usize]| Scene::new(&calls).subscribed(at_ms, messages).broken("");
    assert_eq!(got(0, &[2, 0, 1, 3]), NONE);
    assert_eq!(got(0, &[0, 1, 3]), NONE, "2 was not acknowledged");
    assert_eq!(got(0, &[2]), NONE, "closed before messages that may have been later");
    assert_eq!(got(11, &[1, 3]), NONE, "0 was sent before the subscription");
    assert_eq!(got(0, &[1]), ["messages_have_no_gap"], "within a pipeline");
    assert_eq!(got(0, &[0, 3]), ["messages_have_no_gap"], "between connections");
    assert_eq!(got(0, &[0, 1, 0, 3]), ["messages_come_once"]);
    assert_eq!(got(0, &[1, 0, 3]), ["messages_come_in_order"]);
}

#[test]
fn scans_and_blocked_readers_miss_nothing_or_fail() {
    let scan = |outcome| Scene::one(Request::Scan, outcome).broken("");
    assert_eq!(scan(Scanned { missed: 0, cursor_max: (1 << 53) - 1 }), NONE);
    assert_eq!(scan(Outcome::Error("ERR invalid cursor".to_owned())), NONE);
    assert_eq!(scan(Scanned { missed: 1, cursor_max: 7 }), ["scans_are_complete"]);
    assert_eq!(scan(Scanned { missed: 0, cursor_max: 1 << 53 }), ["cursors_fit"]);
    assert_eq!(scan(Outcome::Unexpected("+OK".to_owned())), ["replies_fit"]);
    let read = |missed| Scene::one(Request::StreamRead, Woken { missed }).broken("");
    assert_eq!(read(0), NONE);
    assert_eq!(read(1), ["xread_misses_nothing"]);
}
