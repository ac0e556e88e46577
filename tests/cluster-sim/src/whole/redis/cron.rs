//! What a server does once a second: count its replicas, close silent ones and keep links alive.

use super::link::Phase;
use super::resp::command;
use super::{SECOND_US, Server};
use crate::defect::Defect;

/// With the defect `StaleOffset` a server reports the same offset for this number of seconds.
const STALE_FOR: u64 = 4;

impl Server {
    /// When the server next has something to do without a request.
    pub(super) fn next_timer_us(&self) -> u64 {
        let copies = self.clients.values().filter_map(|client| client.replica.as_ref()?.copy_at_us);
        let pause = Some(self.paused_until_us).filter(|at_us| *at_us > 0);
        let retry =
            Some(self.link.retry_at_us).filter(|_| self.link.phase == Phase::Down && self.source.is_some());
        copies.chain(pause).chain(retry).fold(self.cron_at_us, u64::min)
    }

    /// Runs the timers that are due.
    pub(super) fn run_timers(&mut self) {
        if self.paused_until_us > 0 && !self.is_paused() {
            self.end_pause();
        }
        self.send_copies();
        if self.now_us >= self.cron_at_us {
            let late = (self.now_us - self.cron_at_us) / SECOND_US;
            self.cron_at_us += (late + 1) * SECOND_US;
            self.replication_cron();
        }
    }

    fn replication_cron(&mut self) {
        self.first_turn = false;
        self.cron_loops += 1;
        self.sync_log();
        if self.cron_loops.is_multiple_of(STALE_FOR) {
            self.stale_offset = self.offset;
        }
        let (at, timeout) = (self.unix_s(), self.conf.number("repl-timeout"));
        if self.link.phase != Phase::Down && at.saturating_sub(self.link.heard_s) > timeout {
            self.drop_link();
        }
        self.acknowledge();
        let silent = self.clients.iter().filter(|(_, client)| {
            let replica = client.replica.as_ref().filter(|replica| replica.online);
            let counts = self.defect == Some(Defect::SilenceCounts);
            replica.is_some_and(|replica| at.saturating_sub(replica.heard_s) > timeout && !counts)
        });
        let silent: Vec<u64> = silent.map(|(id, _)| *id).collect();
        for id in silent {
            self.close(id);
        }
        let due = self.cron_loops.is_multiple_of(self.conf.number("repl-ping-replica-period").max(1));
        if due && self.is_primary() && self.clients.values().any(|client| client.replica.is_some()) {
            self.feed(&command(&[b"PING"]));
        }
        self.count_good();
    }
}
