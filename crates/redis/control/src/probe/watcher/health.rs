//! Whether a member answers, and if not, why and since when. The leader proves a death from this evidence.

use crate::link::DialError;
use crate::probe::ask::Unusable;
use primacy_core::view::{ConnectFailure, LinkEnd, MemberStatus, Reach};
use primacy_core::{AccessFailure, Moment};
use std::sync::Arc;
use std::time::Duration;

/// Why the member does not answer, as far as that is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Down {
    ended: Option<LinkEnd>,
    connect: Option<ConnectFailure>,
    exited_pid: Option<u32>,
    access: Option<AccessFailure>,
    busy_since: Option<Moment>,
    detail: String,
}

pub(super) struct Health {
    down: Down,
    up: bool,
    /// Since when the member is down; only valid while it is.
    down_since: Moment,
    /// When the member was last reported as down.
    reported_at: Moment,
    /// Whether a connection was refused since the last one was open.
    refused: bool,
    last_up: Option<(Moment, Arc<MemberStatus>)>,
}

impl Health {
    pub(super) fn new(at: Moment) -> Self {
        Self {
            down: Down { detail: "not probed yet".to_owned(), ..Down::default() },
            up: false,
            down_since: at,
            reported_at: at,
            refused: false,
            last_up: None,
        }
    }

    pub(super) fn is_up(&self) -> bool {
        self.up
    }

    /// Whether the member is down, and its connection has ended in a way that proves no death.
    pub(super) fn waits_for_eof(&self) -> bool {
        !self.up && matches!(self.down.ended, Some(LinkEnd::Reset | LinkEnd::Unanswered))
    }

    pub(super) fn was_reported_down_after(&self, at: Moment) -> bool {
        at < self.reported_at
    }

    pub(super) fn answered_at(&self) -> Option<Moment> {
        self.last_up.as_ref().map(|(at, _)| *at)
    }

    /// The member's reach, and its last status if it is down.
    pub(super) fn reach(&self) -> (Reach, Option<(Moment, Arc<MemberStatus>)>) {
        match (&self.last_up, self.up) {
            (Some((_, status)), true) => (Reach::Up(status.clone()), None),
            (last_up, _) => {
                let Down { ended, connect, exited_pid, access, busy_since, detail } = self.down.clone();
                let since = self.down_since;
                let reach = Reach::Down { since, ended, connect, exited_pid, access, busy_since, detail };
                (reach, last_up.clone())
            }
        }
    }

    /// Dates the last status anew, and returns it.
    pub(super) fn confirm(&mut self, at: Moment) -> Option<&MemberStatus> {
        let (answered_at, status) = self.last_up.as_mut()?;
        *answered_at = at;
        Some(&**status)
    }

    pub(super) fn on_status(&mut self, status: MemberStatus, at: Moment) {
        (self.up, self.down) = (true, Down::default());
        self.last_up = Some((at, Arc::new(status)));
    }

    pub(super) fn on_reported_down(&mut self, at: Moment) {
        self.reported_at = at;
    }

    pub(super) fn on_connected(&mut self) {
        self.refused = false;
    }

    pub(super) fn on_unusable(&mut self, unusable: Unusable, asked_at: Moment) {
        let Unusable { failure, access, detail } = unusable;
        self.down = Down { connect: failure, access, detail, ..Down::default() };
        self.go_down(asked_at);
    }

    pub(super) fn on_silence(&mut self, judged: LinkEnd, silence: Duration, asked_at: Moment) {
        self.set_end(judged);
        self.down.detail = format!("no answer for {} ms", silence.as_millis());
        self.go_down(asked_at);
    }

    /// The session has ended with `end`. `judged` also takes the quiet connection into account.
    pub(super) fn on_ended(&mut self, end: LinkEnd, judged: LinkEnd, at: Moment) {
        self.set_end(judged);
        // A firewall may have refused this node before. The next refusal dates the death.
        self.refused = false;
        self.down.detail = match end {
            LinkEnd::Eof => "it closed the connection".to_owned(),
            LinkEnd::Reset => "the connection was reset".to_owned(),
            LinkEnd::Unanswered => "the connection was given up".to_owned(),
        };
        self.go_down(at);
    }

    /// The member may have served others until now, behind a firewall that refuses this node. So only a new
    /// refusal proves the death.
    pub(super) fn on_quiet_eof(&mut self, at: Moment) {
        self.set_end(LinkEnd::Eof);
        (self.refused, self.down_since) = (false, at);
    }

    pub(super) fn on_exited(&mut self, pid: u32, at: Moment) {
        self.down.exited_pid = Some(pid);
        self.down.detail = format!("its process {pid} has exited");
        // The process may have served others until now, however long this node had no answer.
        (self.up, self.down_since) = (false, at);
    }

    /// Returns whether the member is down for a new reason.
    pub(super) fn on_dial_failed(&mut self, error: &DialError, at: Moment) -> bool {
        let first_refusal = *error == DialError::Refused && !self.refused;
        self.refused |= first_refusal;
        if first_refusal && !self.up {
            self.down_since = at;
        }
        let (connect, access) = (Some(error.failure()), error.access());
        let changed = (self.down.connect, self.down.access) != (connect, access);
        (self.down.connect, self.down.access) = (connect, access);
        self.down.detail = error.to_string();
        changed && !self.up
    }

    fn set_end(&mut self, end: LinkEnd) {
        (self.down.ended, self.down.connect, self.down.access) = (Some(end), None, None);
    }

    fn go_down(&mut self, since: Moment) {
        if self.up {
            (self.up, self.down_since) = (false, since);
        }
    }
}
