//! The second connection of a prober, on which it asks nothing. Its end shows how the process has ended.

use super::{DIAL_WITHIN, Watcher};
use crate::link::Quiet;
use crate::probe::waits::{Rare, Wait};
use futures::FutureExt;
use primacy_core::Moment;
use primacy_core::view::{IDLE_EVERY, LinkEnd};
use primacy_runtime::now;
use std::time::Duration;

/// The shortest time between two quiet connections.
const QUIET_AGAIN: Duration = Duration::from_secs(1);

impl Watcher {
    pub(super) fn on_quiet_ended(&mut self, end: LinkEnd) {
        let at = now();
        (self.quiet_ended_at, self.still) = (Some(at), None);
        if self.pause > IDLE_EVERY {
            // Only an answer replaces the connection.
            self.tick_at = self.tick_at.min(at.after(self.every));
        }
        let waiting = matches!(self.down.ended, Some(LinkEnd::Reset | LinkEnd::Unanswered));
        if !self.up && waiting && self.judged(end) == LinkEnd::Eof {
            // The member may have served others until now, behind a firewall that refuses this node. So only
            // a new refusal proves the death.
            self.down.ended = Some(LinkEnd::Eof);
            (self.down.connect, self.down.access) = (None, None);
            (self.refused, self.down_since) = (false, at);
            self.report(at);
            self.dial_soon(at);
            self.dial();
        }
    }

    /// How the process ended. It died if the quiet connection ended with an EOF. An EOF of the session alone
    /// proves nothing: leaders close the sessions of all other nodes.
    pub(super) fn judged(&self, end: LinkEnd) -> LinkEnd {
        match (self.quiet.as_ref().and_then(Quiet::ended), end) {
            (Some(LinkEnd::Eof), _) if !self.was_idle_for_too_long() => LinkEnd::Eof,
            (_, LinkEnd::Eof) => LinkEnd::Reset,
            (_, end) => end,
        }
    }

    /// Whether the server may have closed the quiet connection because it was idle.
    fn was_idle_for_too_long(&self) -> bool {
        let open_for = self.quiet_ended_at.unwrap_or_else(now).since(self.quiet_since);
        self.idle_timeout.is_some_and(|timeout| open_for >= timeout)
    }

    /// Keeps a quiet connection open. It is replaced in two cases: it ended before the last question was
    /// asked, so its end says nothing about the process; or the server will soon close it for being idle.
    pub(super) fn watch_end(&mut self, asked_at: Moment) {
        let at = now();
        let ended = self.quiet_ended_at.is_some_and(|ended| ended <= asked_at);
        let old = self.idle_timeout.is_some_and(|timeout| at.since(self.quiet_since) >= timeout / 2);
        if ended || (old && at >= self.quiet_again_at) {
            (self.quiet, self.quiet_ended_at) = (None, None);
            self.waits.cancel(Wait::QuietEnded);
        }
        if self.quiet.is_none() && at >= self.quiet_again_at {
            let quiet = self.link.open_quiet(DIAL_WITHIN);
            self.waits.begin(Wait::QuietEnded, quiet.wait_end().map(Rare::QuietEnded));
            self.quiet = Some(quiet);
            self.quiet_since = at;
            self.quiet_again_at = at.after(QUIET_AGAIN);
        }
    }
}
