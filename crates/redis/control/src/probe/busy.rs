//! Whether a local server that does not answer is busy.
//!
//! The problem: a server that executes one long command does not answer, as if it were frozen. But when the
//! command ends, it writes and acknowledges again. The idea: its main thread uses the CPU, or waits for it.
//! The main thread of a stopped process, or of one that hangs on its disk, does not.
//!
//! A server that a firewall hides from this node serves others and uses the CPU too. So a server counts as
//! busy only while its kernel accepts connections from this node: then the question has arrived, and the
//! server has not read it yet. Or while its kernel accepts none, because too many connections wait for the
//! server: clients that connect for each request fill that queue within a moment.
//!
//! A primary that waits in `MIGRATE` uses no CPU. So while it gives slots away, the accepted connection suffices, also to
//! a node on another host.

use super::exit::{self, Claim};
use super::{Sighting, accept_queue};
use crate::Link;
use parking_lot::Mutex;
use primacy_core::view::{BusyReport, ConnectFailure, Reach};
use primacy_core::{Address, Moment};
use primacy_runtime::{Task, Unsent, now, sleep, spawn, watch};
use std::sync::Arc;
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Without a sign of work for this time the server is no longer busy. On a host that is short of CPU there
/// may be pauses between two signs.
const SIGN_WITHIN: Duration = Duration::from_millis(300);
/// A server is not checked before it has been without an answer for this long. A connection takes less to open.
const BEGINS_AFTER: Duration = Duration::from_millis(250);
const CONNECT_WITHIN: Duration = Duration::from_millis(250);
/// A server that serves empties its queue of new connections in each turn. So a queue is full if its length
/// is the same at this many looks.
const QUEUE_LOOKS: usize = 3;
/// Probes see few of the slots that a resharding opens. So a change this shortly before a silence counts as a move.
const MOVES_ON_FOR: Duration = Duration::from_secs(2);

/// Checks whether a member works, from the first missing answer until the next answer.
#[derive(Debug)]
pub(super) struct BusyCheck {
    link: Arc<Link>,
    watch: Mutex<Option<BusyWatch>>,
}

impl BusyCheck {
    /// Watches the server of that link.
    pub(super) fn of(link: Arc<Link>) -> BusyCheck {
        BusyCheck { link, watch: Mutex::default() }
    }

    /// Sets `busy_since` in a sighting if the server is busy.
    pub(super) fn look(&self, sighting: &mut Sighting) {
        let mut watch = self.watch.lock();
        let Reach::Down { since, connect, exited_pid: None, access: None, busy_since, .. } =
            &mut sighting.reach
        else {
            *watch = None;
            return;
        };
        if is_gone(*connect) || (watch.is_none() && sighting.at.since(*since) < BEGINS_AFTER) {
            *watch = None;
            return;
        }
        let claim = sighting.last_up.as_ref().map(|(answered, last)| Claim {
            address: self.link.address().clone(),
            pid: last.pid,
            uptime_s: last.uptime_s + now().since(*answered).as_secs(),
            executable: String::new(),
        });
        let watch = watch.get_or_insert_with(|| BusyWatch::start(self.link.clone(), claim, *since));
        *busy_since = watch.is_busy(sighting.at).then_some(watch.since);
    }
}

/// Whether no server listens at the address any more.
fn is_gone(connect: Option<ConnectFailure>) -> bool {
    connect == Some(ConnectFailure::Refused)
}

/// Whether connections wait for the local server at that address, and it accepts none of them.
async fn has_full_queue(address: &Address) -> bool {
    let mut lengths = Vec::new();
    for _ in 0..QUEUE_LOOKS {
        let address = address.clone();
        lengths.push(primacy_runtime::blocking(move || accept_queue::length(&address)).await.unwrap_or(0));
        sleep(LOOK_EVERY / 2).await;
    }
    lengths.iter().all(|length| *length > 0 && *length == lengths[0])
}

/// Checks the main thread of one process until it is dropped.
#[derive(Debug)]
struct BusyWatch {
    /// When the silence began. The `since` of a sighting moves when the process ends.
    since: Moment,
    worked_at: watch::Receiver<Option<Moment>>,
    _task: Task<()>,
}

impl BusyWatch {
    /// Starts to watch the process of a server that does not answer. Without a claim, the server has never
    /// answered this node: the node may have started while the server was busy.
    fn start(link: Arc<Link>, claim: Option<Claim>, since: Moment) -> Self {
        let (tell, worked_at) = watch::channel(None);
        let task = spawn(async move {
            let (address, sought) = (link.address(), link.address().clone());
            let may_migrate = || {
                now().since(since) < BusyReport::MIGRATE_MAX
                    && link.may_give_slots(since.before(MOVES_ON_FOR))
            };
            // The uptime in a claim is wrong once the clock of the host was stepped.
            let find = move || {
                let uptime_s = claim.as_ref().map_or(0, |claim| claim.uptime_s);
                claim.as_ref().and_then(exit::locate).or_else(|| exit::find(&sought, uptime_s))
            };
            let pid = primacy_runtime::blocking(find).await.ok().flatten();
            if pid.is_none() && !may_migrate() {
                return;
            }
            // One check is enough: if this connection succeeds, no firewall hides the server.
            let taken =
                primacy_runtime::connect(&address.authority(), CONNECT_WITHIN, Unsent::Forgotten).await;
            if taken.is_err() && !has_full_queue(address).await {
                return;
            }
            let mut before = None;
            loop {
                let (thread, may_migrate) = (pid.and_then(MainThread::look), may_migrate());
                if may_migrate
                    || thread.zip(before).is_some_and(|(thread, before)| thread.works_since(before))
                {
                    tell.send(Some(now()));
                } else if thread.is_none() {
                    return;
                }
                before = thread;
                sleep(LOOK_EVERY).await;
            }
        });
        BusyWatch { since, worked_at, _task: task }
    }

    /// Whether the server showed a sign of work within [`SIGN_WITHIN`].
    fn is_busy(&self, at: Moment) -> bool {
        self.worked_at.borrow().is_some_and(|worked_at| at.since(worked_at) <= SIGN_WITHIN)
    }
}

/// The thread that executes the commands, as the kernel reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct MainThread {
    /// `R` while it runs or waits for a CPU.
    state: char,
    /// The CPU time that it has used, in the kernel's unit of 1/100 s.
    cpu_ticks: u64,
}

impl MainThread {
    fn look(pid: u32) -> Option<MainThread> {
        // The id of the main thread is that of the process.
        let stat = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/stat")).ok()?;
        MainThread::parse(&stat)
    }

    fn parse(stat: &str) -> Option<MainThread> {
        // The second field is the name in brackets, which may itself contain brackets and spaces.
        let (_, after_name) = stat.rsplit_once(") ")?;
        let mut fields = after_name.split(' ');
        let state = fields.next()?.chars().next()?;
        let (user, system) = (fields.nth(10)?, fields.next()?);
        Some(MainThread { state, cpu_ticks: user.parse::<u64>().ok()? + system.parse::<u64>().ok()? })
    }

    fn works_since(self, before: MainThread) -> bool {
        match self.state {
            'R' => true,
            // Stopped, traced, or ended.
            'T' | 't' | 'Z' | 'X' => false,
            // The thread sleeps now, and may have worked since the last check.
            _ => self.cpu_ticks > before.cpu_ticks,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn thread(state: char, cpu_ticks: u64) -> MainThread {
        MainThread { state, cpu_ticks }
    }

    #[test]
    fn state_and_cpu_time_are_read_after_a_name_with_brackets() {
        let stat = "42 (a) b (c) D 1 42 42 0 -1 4194560 1 0 0 0 31 7 0 0 20 0 6 0 1000 1 1 1";
        assert_eq!(MainThread::parse(stat), Some(thread('D', 38)));
        assert_eq!(MainThread::parse(""), None);
    }

    #[test]
    fn a_stopped_thread_does_not_work_and_a_waiting_one_only_if_it_used_the_cpu() {
        let before = thread('R', 10);
        let works = [('R', 10), ('S', 11), ('D', 11), ('S', 10), ('D', 10), ('T', 11), ('t', 11), ('Z', 11)];
        let found = works.map(|(state, ticks)| thread(state, ticks).works_since(before));
        assert_eq!(found, [true, true, true, false, false, false, false, false]);
    }
}
