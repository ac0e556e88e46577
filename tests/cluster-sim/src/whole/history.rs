//! What the clients got, and when. At the gates they all count one key up, and read it.
//!
//! `linearizable`: one counter could have given these replies. So no two writes get the same number, no reply is below a
//! number that a client had before the request began, and none is above the number of writes that had begun. A
//! promotion that reports a loss for the clients of gates may set the counter back.

use std::collections::BTreeSet;
use std::ops::Range;

/// The key of the counter.
pub(super) const COUNTER: &[u8] = b"counter";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Write,
    Read,
}

/// A request that is under way.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) site: u64,
    pub(super) operation: Operation,
    pub(super) began_us: u64,
    /// The highest number that a client had at that time.
    floor: u64,
}

/// A write that a client got the reply to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Acknowledged {
    pub(super) site: u64,
    pub(super) began_us: u64,
    pub(super) at_us: u64,
    pub(super) number: u64,
}

#[derive(Debug, Default)]
pub(super) struct History {
    /// When each write began.
    writes_us: Vec<u64>,
    floor: u64,
    numbers: BTreeSet<u64>,
    /// When promotions reported a loss.
    pub(super) losses_us: Vec<u64>,
    /// The oldest first.
    pub(super) acknowledged: Vec<Acknowledged>,
    /// The requests that a client gave up without a reply or a refusal.
    pub(super) unanswered: Vec<Request>,
}

impl History {
    pub(super) fn begin(&mut self, site: u64, operation: Operation, now_us: u64) -> Request {
        if operation == Operation::Write {
            self.writes_us.push(now_us);
        }
        Request { site, operation, began_us: now_us, floor: self.floor }
    }

    /// Takes in a reply. An error says why no single server could have given it.
    pub(super) fn answer(&mut self, request: Request, number: u64, now_us: u64) -> Result<(), String> {
        let Request { site, operation, began_us, floor } = request;
        if operation == Operation::Write {
            self.acknowledged.push(Acknowledged { site, began_us, at_us: now_us, number });
        }
        if number > self.writes_us.len() as u64 {
            return Err(format!("only {} writes have begun", self.writes_us.len()));
        }
        if self.losses_us.last().is_some_and(|at_us| *at_us >= began_us) {
            return Ok(());
        }
        self.floor = self.floor.max(number);
        match operation {
            Operation::Write if !self.numbers.insert(number) => {
                Err("another write got that number".to_owned())
            }
            _ if number < floor + u64::from(operation == Operation::Write) => {
                Err(format!("a client had {floor} before"))
            }
            Operation::Write | Operation::Read => Ok(()),
        }
    }

    pub(super) fn note_loss(&mut self, now_us: u64) {
        self.losses_us.push(now_us);
        (self.floor, self.numbers) = (0, BTreeSet::new());
    }

    /// The writes whose replies came within `span`.
    pub(super) fn within(&self, span: &Range<u64>) -> &[Acknowledged] {
        let [first, end] =
            [span.start, span.end].map(|us| self.acknowledged.partition_point(|one| one.at_us < us));
        &self.acknowledged[first..end.max(first)]
    }

    /// The first acknowledged write that began at `from_us` or later.
    pub(super) fn first_since(&self, from_us: u64) -> Option<&Acknowledged> {
        self.within(&(from_us..u64::MAX)).iter().find(|one| one.began_us >= from_us)
    }

    pub(super) fn writes_before(&self, at_us: u64) -> u64 {
        self.writes_us.partition_point(|began_us| *began_us < at_us) as u64
    }

    /// The times between two acknowledged writes of any clients.
    pub(super) fn gaps(&self) -> impl Iterator<Item = Range<u64>> {
        self.acknowledged.windows(2).map(|pair| pair[0].at_us..pair[1].at_us)
    }
}
