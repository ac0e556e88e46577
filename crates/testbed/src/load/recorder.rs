//! Records what the clients of a load see while it runs.

use parking_lot::Mutex;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use super::Progress;
use super::link::WriteReceipt;
use crate::ledger::{ClientLog, Entry, Ledger, MemberRun, RecordShape, Refusal};

/// The shortest time between two recorded refusals of one client by the same member.
const REFUSAL_INTERVAL_NS: u64 = 5_000_000;

/// The members and runs that clients have seen. Their indexes are their numbers.
#[derive(Debug, Default)]
struct MemberIndex {
    members: Vec<String>,
    runs: Vec<MemberRun>,
}

/// The ledger while it is written: one log for each client, each with its own lock, so that clients do not
/// block each other.
#[derive(Debug)]
pub(super) struct LoadRecorder {
    pub(super) shape: RecordShape,
    origin: Instant,
    names: Mutex<MemberIndex>,
    writers: Vec<Mutex<ClientLog>>,
    strays: Vec<Mutex<ClientLog>>,
    first_failure: OnceLock<(Duration, String)>,
    closed: AtomicBool,
    writers_open: AtomicUsize,
}

impl LoadRecorder {
    pub(super) fn new(shape: RecordShape, writers: usize, strays: usize) -> Self {
        let pages = |count| (0..count).map(|_| Mutex::default()).collect();
        Self {
            shape,
            origin: Instant::now(),
            names: Mutex::default(),
            writers: pages(writers),
            strays: pages(strays),
            first_failure: OnceLock::new(),
            closed: AtomicBool::new(false),
            writers_open: AtomicUsize::new(writers),
        }
    }

    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }

    pub(super) fn writer_done(&self) {
        self.writers_open.fetch_sub(1, Ordering::Relaxed);
    }

    /// Whether there were writers and all have ended.
    pub(super) fn writers_are_done(&self) -> bool {
        !self.writers.is_empty() && self.writers_open.load(Ordering::Relaxed) == 0
    }

    pub(super) fn acknowledged(&self, writer: usize, member: &str, n: u64, written: &WriteReceipt<'_>) {
        self.accept(&self.writers[writer], member, n, written);
    }

    pub(super) fn stray_acknowledged(&self, stray: usize, member: &str, n: u64, written: &WriteReceipt<'_>) {
        self.accept(&self.strays[stray], member, n, written);
    }

    pub(super) fn refused(&self, writer: usize, member: &str) {
        self.refuse(&self.writers[writer], member);
    }

    pub(super) fn stray_refused(&self, stray: usize, member: &str) {
        self.refuse(&self.strays[stray], member);
    }

    pub(super) fn failed(&self, writer: usize, reason: String) {
        self.first_failure.get_or_init(|| (self.origin.elapsed(), reason.clone()));
        let mut page = self.writers[writer].lock();
        page.failures += 1;
        page.last_failure = Some(reason);
    }

    fn accept(&self, page: &Mutex<ClientLog>, member: &str, n: u64, written: &WriteReceipt<'_>) {
        let run = self.names.lock().run(member, written.run_id);
        let entry = Entry { n, sent_ns: self.ns(written.sent), at_ns: self.ns(written.at), run };
        page.lock().entries.push(entry);
    }

    fn refuse(&self, page: &Mutex<ClientLog>, member: &str) {
        let member = self.names.lock().member(member);
        let at_ns = self.ns(Instant::now());
        let mut page = page.lock();
        let acked_ns = page.entries.last().map_or(0, |entry| entry.at_ns);
        let known = |last: &&Refusal| last.member == member && at_ns - last.at_ns < REFUSAL_INTERVAL_NS;
        if page.refusals.last().filter(known).is_none_or(|last| last.at_ns <= acked_ns) {
            page.refusals.push(Refusal { member, at_ns });
        }
    }

    pub(super) fn progress(&self) -> Progress {
        let first_failure = self.first_failure.get().cloned();
        let mut progress =
            Progress { acked: 0, failures: 0, last_ack: None, first_failure, last_failure: None };
        let mut last: Option<Entry> = None;
        for page in &self.writers {
            let page = page.lock();
            progress.acked += page.entries.len() as u64;
            progress.failures += page.failures;
            progress.last_failure = page.last_failure.clone().or(progress.last_failure);
            last = page.entries.last().copied().into_iter().chain(last).max_by_key(|entry| entry.at_ns);
        }
        progress.last_ack = last.map(|entry| {
            let names = self.names.lock();
            let member = usize::from(names.runs[usize::from(entry.run)].member);
            (self.origin + Duration::from_nanos(entry.at_ns), names.members[member].clone())
        });
        progress
    }

    pub(super) fn ledger(&self) -> Ledger {
        let copy = |pages: &[Mutex<ClientLog>]| pages.iter().map(|page| page.lock().clone()).collect();
        // Copy the logs first: the names then include all members that the logs mention.
        let (writers, strays) = (copy(&self.writers), copy(&self.strays));
        let names = self.names.lock();
        Ledger {
            origin: self.origin,
            members: names.members.clone(),
            runs: names.runs.clone(),
            shape: self.shape.clone(),
            writers,
            strays,
        }
    }

    fn ns(&self, time: Instant) -> u64 {
        u64::try_from(time.saturating_duration_since(self.origin).as_nanos()).unwrap_or(u64::MAX)
    }
}

impl MemberIndex {
    fn member(&mut self, name: &str) -> u16 {
        let index = self.members.iter().position(|known| known == name).unwrap_or_else(|| {
            self.members.push(name.to_owned());
            self.members.len() - 1
        });
        index as u16
    }

    fn run(&mut self, member: &str, run_id: &str) -> u16 {
        let member = self.member(member);
        let is_this = |run: &MemberRun| run.member == member && run.run_id == run_id;
        let index = self.runs.iter().position(is_this).unwrap_or_else(|| {
            self.runs.push(MemberRun { member, run_id: run_id.to_owned() });
            self.runs.len() - 1
        });
        index as u16
    }
}
