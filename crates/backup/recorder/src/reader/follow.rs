//! Reads the stream of one standby.
//!
//! The stream has no times. A time of arrival is that of the write only while the reader keeps up. The process may
//! stall anywhere, so the reader notes when the connection was last empty: the bytes came between then and now.

use super::CLOCK_STEP_MAX;
use crate::Standby;
use crate::cutter::{Arrival, Cutter, LATE_AFTER};
use crate::session::{BUFFER_BYTES_MAX, PINGS_MISSED_MAX, Session};
use crate::shared::Shared;
use crate::uploader::Queue;
use anyhow::{Result, ensure};
use futures::FutureExt;
use primacy_backup_store::Timing;
use primacy_base::{MemberName, Moment, Position, WallTime};
use primacy_runtime::{Task, now, sleep, spawn, timeout, wall, yield_now};
use std::convert::Infallible;
use std::time::Duration;

const TICK: Duration = Duration::from_millis(100);
/// For `BUSY_FOR` after each write, the reader looks this often. So the next write has an exact time.
const BUSY_TICK: Duration = Duration::from_millis(4);
const BUSY_FOR: Duration = Duration::from_secs(1);
/// A socket that holds less was not full.
const SOCKET_BYTES_MIN: usize = 60 << 10;
/// How often the best standby is asked while another one is read.
const RETURN_EVERY: Duration = Duration::from_secs(10);
/// The kernel collects this long, so that a busy stream takes few reads.
const COLLECT_FOR: Duration = Duration::from_millis(1);
/// Well below `repl-timeout`.
const ACK_EVERY: Duration = Duration::from_millis(300);
/// The standby holds the stream for a reader that waits, so the reader lets go after this time.
const STALL_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
#[error("the store takes the stream more slowly than it is written")]
pub(super) struct SlowStore;

pub(super) struct Link {
    pub(super) standby: Standby,
    session: Session,
    /// The standby's offset when the link began, or after the last stall.
    backlog_end: u64,
    /// The standby had no more than that by then.
    asked_at: WallTime,
    next_backlog_end: Option<Task<Option<(u64, WallTime)>>>,
    ping_period: Duration,
    acknowledged_at: Moment,
    heard_at: Moment,
    written_at: Moment,
    /// When nothing was left to read.
    emptied_at: WallTime,
}

/// Ends when the best standby is another one than `present`, and can be read.
pub(super) async fn better_standby(shared: &Shared, present: &MemberName) {
    loop {
        sleep(RETURN_EVERY).await;
        let source = shared.source.lock().clone();
        if let Some(best) = source.standbys.first().filter(|best| best.name != *present)
            && let Ok(mut session) = Session::open(best).await
            && session.standby_of(&source.replid).await.is_ok()
        {
            return;
        }
    }
}

async fn offset_of(standby: Standby) -> Option<(u64, WallTime)> {
    let (mut session, asked_at) = (Session::open(&standby).await.ok()?, wall());
    Some((session.info("replication").await.ok()?.number("master_repl_offset")?, asked_at))
}

impl Link {
    /// The standby had no more than `backlog_end` at `asked_at`.
    pub(super) fn new(
        standby: Standby,
        session: Session,
        backlog_end: u64,
        asked_at: WallTime,
        ping_period: Duration,
    ) -> Link {
        let began = now();
        Link {
            standby,
            session,
            backlog_end,
            asked_at,
            next_backlog_end: None,
            ping_period,
            acknowledged_at: began,
            heard_at: began,
            written_at: began,
            emptied_at: asked_at,
        }
    }

    pub(super) async fn follow(
        mut self,
        shared: &Shared,
        queue: &Queue,
        replid: &str,
        cutter: &mut Cutter,
    ) -> Result<Infallible> {
        loop {
            self.acknowledge(cutter.last().offset_bytes).await?;
            let wants_flush = {
                let mut state = shared.state.lock();
                let is_reached =
                    state.flush_through.take_if(|at| *at <= cutter.last().offset_bytes).is_some();
                std::mem::take(&mut state.has_new_slots) || is_reached
            };
            let arrival = self.receive(cutter).await?;
            if wants_flush {
                cutter.push(&[], now(), arrival)?;
            }
            // A slow store gets fewer and larger segments.
            while cutter.is_full()
                || (wants_flush && cutter.has_marks())
                || (cutter.is_due(now()) && queue.is_empty())
            {
                self.hand_over(queue, cutter).await?;
            }
            let last = cutter.last();
            if last.timing == Timing::Late {
                let position = || Position { replid: replid.to_owned(), offset_bytes: self.backlog_end };
                shared.state.lock().current_with.get_or_insert_with(|| (position(), self.asked_at));
            }
            if !cutter.has_writes() && queue.is_empty() {
                let mut state = shared.state.lock();
                state.stored = Some(Position { replid: replid.to_owned(), offset_bytes: last.offset_bytes });
                state.current_at = (last.timing == Timing::Live).then_some(last.time).or(state.current_at);
            }
            ensure!(last.time.since(wall()) <= CLOCK_STEP_MAX, "the clock was set back");
            let source = shared.source.lock();
            let is_wanted =
                source.replid == replid && source.standbys.iter().any(|s| s.name == self.standby.name);
            ensure!(is_wanted, "it is no longer a standby of the primary");
        }
    }

    /// Gives the cutter what arrives within a tick.
    async fn receive(&mut self, cutter: &mut Cutter) -> Result<Arrival> {
        let began = now();
        if self.session.buffer.is_empty() {
            let tick = if began.since(self.written_at) < BUSY_FOR { BUSY_TICK } else { TICK };
            timeout(tick, self.session.read()).await.unwrap_or(Ok(()))?;
        }
        // A process that was frozen may notice its timer before its socket. After this, the runtime has asked the kernel.
        let looked_at = wall();
        yield_now().await;
        let mut outcome = Some(Ok(()));
        while matches!(outcome, Some(Ok(()))) && self.session.buffer.len() < BUFFER_BYTES_MAX {
            outcome = self.session.read().now_or_never();
        }
        let (arrived, last, length) = (now(), cutter.last(), self.session.buffer.len());
        if let Some(answer) = self.next_backlog_end.as_mut().and_then(FutureExt::now_or_never) {
            self.next_backlog_end = None;
            (self.backlog_end, self.asked_at) =
                answer.ok().flatten().unwrap_or((self.backlog_end, self.asked_at));
        }
        // Without pings the standby had lost its primary, and now catches up.
        let keeps_up = self.next_backlog_end.is_none()
            && last.offset_bytes >= self.backlog_end
            && arrived.since(self.heard_at) <= 2 * self.ping_period;
        let emptied = outcome.is_none().then_some(looked_at);
        let arrival = Arrival { after: keeps_up.then_some(self.emptied_at), by: wall(), emptied };
        // The standby holds what the socket had no room for, so an empty socket does not end such a stall.
        if keeps_up && length >= SOCKET_BYTES_MIN && arrival.by.since(self.emptied_at) > LATE_AFTER {
            self.next_backlog_end = Some(spawn(offset_of(self.standby.clone())));
        }
        self.emptied_at = emptied.unwrap_or(self.emptied_at);
        // A mark without bytes ends a late stretch.
        if (length > 0 || (keeps_up && last.timing == Timing::Late))
            && cutter.push(&self.session.buffer, arrived, arrival)? > 0
        {
            self.written_at = arrived;
        }
        self.session.buffer.clear();
        if length > 0 {
            self.heard_at = arrived;
        }
        ensure!(began.since(self.heard_at) < PINGS_MISSED_MAX * self.ping_period, "it sends nothing");
        if (1..BUFFER_BYTES_MAX / 8).contains(&length) {
            sleep(COLLECT_FOR).await;
        }
        outcome.transpose().map(|_| arrival)
    }

    async fn hand_over(&mut self, queue: &Queue, cutter: &mut Cutter) -> Result<()> {
        let began = now();
        while timeout(TICK, queue.take_from(cutter)).await.is_err() {
            ensure!(now().since(began) < STALL_MAX, SlowStore);
            self.acknowledge(cutter.last().offset_bytes).await?;
        }
        Ok(())
    }

    /// Keeps the link alive. A server that stops waits until each replica has its offset.
    ///
    /// No `WAIT` counts it: a promotion changes the replication id, and closes the link.
    async fn acknowledge(&mut self, offset_bytes: u64) -> Result<()> {
        if now().since(self.acknowledged_at) >= ACK_EVERY {
            self.acknowledged_at = now();
            self.session.send(&["REPLCONF", "ACK", &offset_bytes.to_string()]).await?;
        }
        Ok(())
    }
}
