//! The event loop of a prober: one closed set of events, one state.

mod quiet;
mod report;

use super::acks::AckRequests;
use super::ask::{self, FullProbeValues, Scope, Unusable};
use super::exit::{self, Claim};
use super::paused::PauseCheck;
use super::rate::RatePeak;
use super::waits::{Rare, Wait, Waits};
use super::{Orders, Sighting};
use crate::Link;
use crate::boot::{self, BootWatch};
use crate::link::{Answer, DialError, Quiet, Session};
use crate::pace::{Standstill, next_tick};
use futures::FutureExt;
use futures::future::OptionFuture;
use primacy_core::view::{Condition, ConnectFailure, IDLE_EVERY, LinkEnd, MemberStatus};
use primacy_core::{AccessFailure, GroupName, MemberName, Moment};
use primacy_runtime::{Sleep, now, sleep_until};
use redis::Value;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;

/// A connection attempt without an answer is given up after this time.
const DIAL_WITHIN: Duration = Duration::from_secs(3);
const SILENCE_MIN: Duration = Duration::from_millis(300);
const FULL_EVERY: Duration = Duration::from_secs(1);
/// The same while the prober pauses between its probes. A probe after a pause of over a second is a full one.
const FULL_IDLE_EVERY: Duration = Duration::from_secs(5);
/// How long after a refused question for the mark it is asked again. Each refusal adds an entry to the
/// server's `ACL LOG`.
const MARK_AGAIN: Duration = Duration::from_mins(10);

enum Event {
    Rare(Rare),
    /// `None`: the connection has ended.
    Answered(Option<Vec<Value>>),
    Delivered,
    Woken,
    SinkClosed,
}

/// A question that waits for its answer.
struct Question {
    /// Whether the question already counts as silence. A late answer is still used.
    given_up: bool,
    scope: Scope,
    answer: Answer,
}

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

pub(super) struct Watcher {
    link: Arc<Link>,
    group: GroupName,
    member: MemberName,
    every: Duration,
    sink: mpsc::Sender<Sighting>,
    orders: Arc<Orders>,
    waits: Waits,
    timer: Option<(Moment, Sleep)>,

    session: Option<Arc<Session>>,
    quiet: Option<Quiet>,
    quiet_since: Moment,
    quiet_again_at: Moment,
    quiet_ended_at: Option<Moment>,
    /// The time after which the server closes idle connections.
    idle_timeout: Option<Duration>,
    /// The id of the server's process. It is watched if it runs on this host.
    pid: Option<u32>,
    /// The run id of the process whose configuration is watched.
    boot: Option<(String, BootWatch)>,
    question: Option<Question>,
    /// When the last question was asked.
    asked_at: Moment,
    known: Option<FullProbeValues>,
    /// When `known` was asked for.
    known_at: Moment,
    mark_at: Moment,
    dial_at: Option<Moment>,
    dial_pause: Duration,
    /// How long the next connection waits for its turn, because many members refuse theirs.
    turn: Duration,
    tick_at: Moment,
    /// How much longer than `every` the time until `tick_at` may be.
    pause: Duration,
    /// While a primary stands still: until when its last sighting counts without another one.
    still: Option<(Standstill, Moment)>,
    /// Whether another probe was requested while a question was open.
    again: bool,
    /// How long the answer to `ROLE` took after which the status is asked for. That status reports it.
    slow_turn: Duration,

    down: Down,
    up: bool,
    /// Since when the member is down; only valid while it is.
    down_since: Moment,
    /// When the member was last reported as down.
    reported_at: Moment,
    /// Whether a connection was refused since the last one was open.
    refused: bool,
    last_up: Option<(Moment, Arc<MemberStatus>)>,
    rate: RatePeak,
    paused: PauseCheck,
    acks: AckRequests,
    owed: Option<Sighting>,
}

impl Watcher {
    pub(super) fn new(
        link: Arc<Link>,
        group: GroupName,
        member: MemberName,
        every: Duration,
        sink: mpsc::Sender<Sighting>,
        orders: Arc<Orders>,
    ) -> Self {
        let at = now();
        Watcher {
            waits: Waits::default(),
            timer: None,
            link,
            group,
            member,
            every,
            sink,
            orders,
            session: None,
            quiet: None,
            quiet_since: at,
            quiet_again_at: at,
            quiet_ended_at: None,
            idle_timeout: None,
            pid: None,
            boot: None,
            question: None,
            asked_at: at,
            known: None,
            known_at: at,
            mark_at: at,
            dial_at: Some(at),
            dial_pause: Duration::ZERO,
            turn: Duration::ZERO,
            pause: Duration::ZERO,
            tick_at: at.after(every),
            still: None,
            again: false,
            slow_turn: Duration::ZERO,
            down: Down { detail: "not probed yet".to_owned(), ..Down::default() },
            up: false,
            down_since: at,
            reported_at: at,
            refused: false,
            last_up: None,
            rate: RatePeak::default(),
            paused: PauseCheck::default(),
            acks: AckRequests::default(),
            owed: None,
        }
    }

    pub(super) async fn run(mut self) {
        self.pause = self.ordered_pause();
        if !self.pause.is_zero() {
            // The probers of many groups begin together. They connect one slot after the other.
            let dial_at = next_tick(&self.group, now(), self.every + self.pause);
            (self.dial_at, self.tick_at) = (Some(dial_at), dial_at.after(self.every + self.pause));
        }
        self.wait_installed();
        self.wait_asked_now();
        loop {
            match self.next().await {
                Event::Rare(Rare::Ended(end)) => self.on_ended(end),
                Event::Rare(Rare::QuietEnded(end)) => self.on_quiet_ended(end),
                Event::Rare(Rare::ProcessWatched(true)) => self.on_exited(),
                Event::Rare(Rare::Dialed(outcome)) => self.on_dialed(outcome),
                Event::Rare(Rare::Installed) => self.on_installed(),
                Event::Rare(Rare::AskedNow) => self.on_asked_now(),
                Event::Answered(replies) => self.on_answered(replies),
                Event::Delivered | Event::Rare(Rare::ProcessWatched(false)) => {}
                Event::Woken => self.on_woken(),
                Event::SinkClosed => return,
            }
        }
    }

    async fn next(&mut self) -> Event {
        let wake_at = self.wake_at();
        let Self { waits, timer, question, sink, owed, .. } = self;
        timer.take_if(|(at, _)| *at != wake_at);
        let (_, woken) = timer.get_or_insert_with(|| (wake_at, sleep_until(wake_at)));
        let answered: OptionFuture<_> = question.as_mut().map(|q| &mut q.answer).into();
        let room: OptionFuture<_> = owed.as_ref().map(|_| sink.reserve()).into();
        tokio::select! {
            biased;
            rare = poll_fn(|cx| waits.poll(cx)) => Event::Rare(rare),
            Some(answer) = answered => Event::Answered(answer.ok()),
            Some(permit) = room => match (permit, owed.take()) {
                (Ok(permit), Some(sighting)) => {
                    permit.send(sighting);
                    Event::Delivered
                }
                (Ok(_), None) => Event::Delivered,
                (Err(_), _) => Event::SinkClosed,
            },
            () = woken => Event::Woken,
        }
    }

    fn wait_installed(&mut self) {
        let link = self.link.clone();
        self.waits
            .begin(Wait::Installed, async move { link.wait_installed().map(|()| Rare::Installed).await });
    }

    fn wait_asked_now(&mut self) {
        let orders = self.orders.clone();
        self.waits
            .begin(Wait::AskedNow, async move { orders.ask_now.notified().map(|()| Rare::AskedNow).await });
    }

    fn wake_at(&self) -> Moment {
        let silence_at = self.silence_at();
        let mut wake_at = self.tick_at;
        for at in [silence_at, self.dial_at].into_iter().flatten() {
            wake_at = wake_at.min(at);
        }
        wake_at
    }

    /// When the open question becomes silence.
    fn silence_at(&self) -> Option<Moment> {
        let waiting = self.question.as_ref().filter(|q| !q.given_up);
        waiting.map(|_| self.asked_at.after(self.silence()))
    }

    /// How long a question may stay unanswered before it counts as silence.
    fn silence(&self) -> Duration {
        (self.every * 3).max(IDLE_EVERY.min(self.every + self.pause)).max(SILENCE_MIN)
    }

    /// The pause that the owner has set, unless the server would close a connection as idle in that time. A member
    /// that refuses connections has no news before its turn.
    fn ordered_pause(&self) -> Duration {
        let every_max = self.idle_timeout.map_or(Duration::MAX, |timeout| IDLE_EVERY.max(timeout / 4));
        let pause = self.orders.pause();
        let pause = if pause.is_zero() || pause > IDLE_EVERY { pause } else { pause + self.turn };
        pause.min(every_max.saturating_sub(self.every))
    }

    /// Lets a pause that has become shorter take effect now.
    fn shorten_pause(&mut self, at: Moment) {
        if self.ordered_pause() < self.pause {
            self.pause = self.ordered_pause();
            let soon = at.after(self.every + self.pause);
            (self.tick_at, self.dial_at) = (self.tick_at.min(soon), self.dial_at.map(|at| at.min(soon)));
        }
    }

    fn on_woken(&mut self) {
        self.timer = None;
        let at = now();
        if self.silence_at().is_some_and(|due| at >= due) {
            self.give_up_waiting(at);
        }
        if self.dial_at.is_some_and(|due| at >= due) {
            self.dial();
        }
        if at >= self.tick_at {
            let scope = self.scope(at);
            self.pause = self.ordered_pause();
            self.tick_at = next_tick(&self.group, at, self.every + self.pause);
            let stands_still = self.still.is_some_and(|(_, until)| at < until) && self.skips();
            self.ask(at, if stands_still && scope == Scope::Brief { Scope::Role } else { scope });
            if !self.up {
                self.report(at);
            }
        }
    }

    /// Reports silence. The connection stays, because its end and a late answer still matter. Another
    /// connection is tried meanwhile.
    fn give_up_waiting(&mut self, at: Moment) {
        let Some(question) = &mut self.question else { return };
        question.given_up = true;
        self.down.ended = Some(self.judged(LinkEnd::Unanswered));
        (self.down.connect, self.down.access) = (None, None);
        self.down.detail = format!("no answer for {} ms", self.silence().as_millis());
        self.go_down(self.asked_at);
        self.report(at);
        self.dial_soon(at.after(self.pause + self.link.redials.silent.take(at)));
    }

    fn on_ended(&mut self, end: LinkEnd) {
        let at = now();
        self.session = None;
        self.question = None;
        self.down.ended = Some(self.judged(end));
        (self.down.connect, self.down.access) = (None, None);
        // A firewall may have refused this node before. The next refusal dates the death.
        self.refused = false;
        self.down.detail = match end {
            LinkEnd::Eof => "it closed the connection".to_owned(),
            LinkEnd::Reset => "the connection was reset".to_owned(),
            LinkEnd::Unanswered => "the connection was given up".to_owned(),
        };
        self.go_down(at);
        self.report(at);
        self.dial_soon(at);
        self.dial();
    }

    fn on_exited(&mut self) {
        let Some(pid) = self.pid else { return };
        let at = now();
        self.down.exited_pid = Some(pid);
        self.down.detail = format!("its process {pid} has exited");
        self.question = None;
        self.go_down(at);
        // The process may have served others until now, however long this node had no answer.
        self.down_since = at;
        self.report(at);
        self.dial_soon(at);
        self.dial();
    }

    fn dial_soon(&mut self, at: Moment) {
        self.dial_at = Some(at);
        self.dial_pause = Duration::ZERO;
    }

    fn dial(&mut self) {
        self.dial_at = None;
        if !self.waits.has(Wait::Dialed) {
            let link = self.link.clone();
            self.waits.begin(Wait::Dialed, async move { Rare::Dialed(link.reopen(DIAL_WITHIN).await) });
        }
    }

    fn on_dialed(&mut self, outcome: Result<Arc<Session>, DialError>) {
        let at = now();
        match outcome {
            Ok(session) => self.adopt(session, at),
            Err(error) => {
                // The first pauses are short: a server that restarts is back soon. Those of many groups would take
                // the CPU from their failovers.
                let is_slowed = error == DialError::Refused && !self.ordered_pause().is_zero();
                self.turn = if is_slowed { self.link.redials.refused.take(at) } else { Duration::ZERO };
                let longest = self.every + if is_slowed { self.ordered_pause() } else { self.pause };
                let shortest = if is_slowed { longest } else { longest / 8 };
                self.dial_pause = (self.dial_pause * 2).clamp(shortest, longest);
                self.dial_at = Some(at.after(self.dial_pause));
                let first_refusal = error == DialError::Refused && !self.refused;
                self.refused |= first_refusal;
                if first_refusal && !self.up {
                    self.down_since = at;
                }
                let (connect, access) = (Some(error.failure()), error.access());
                let changed = (self.down.connect, self.down.access) != (connect, access);
                (self.down.connect, self.down.access) = (connect, access);
                self.down.detail = error.to_string();
                if changed && !self.up {
                    self.report(at);
                }
            }
        }
    }

    fn on_installed(&mut self) {
        self.wait_installed();
        if let Some(session) = self.link.live() {
            self.adopt(session, now());
        }
    }

    fn adopt(&mut self, session: Arc<Session>, at: Moment) {
        if self.session.as_ref().is_some_and(|held| Arc::ptr_eq(held, &session)) {
            return;
        }
        self.waits.begin(Wait::Ended, session.wait_end().map(Rare::Ended));
        (self.refused, self.turn) = (false, Duration::ZERO);
        self.shorten_pause(at);
        self.session = Some(session);
        self.dial_at = None;
        self.waits.cancel(Wait::Dialed);
        self.known = None;
        self.mark_at = at;
        self.question = None;
        self.rate.forget_offset();
        self.ask(at, self.scope(at));
    }

    fn on_asked_now(&mut self) {
        self.wait_asked_now();
        self.shorten_pause(now());
        let is_urgent = self.orders.is_urgent.swap(false, Ordering::Relaxed);
        let due = self.asked_at.after(self.every + self.pause);
        match self.question {
            _ if !is_urgent && now() < due => self.tick_at = self.tick_at.min(due),
            Some(_) => self.again = true,
            None => self.ask(now(), self.scope(now())),
        }
    }

    /// How much a probe for the status asks.
    fn scope(&self, at: Moment) -> Scope {
        let checks_path = self.pause > IDLE_EVERY && at >= self.tick_at;
        let full_every = if self.pause.is_zero() || checks_path { FULL_EVERY } else { FULL_IDLE_EVERY };
        match self.known.is_none() || at.since(self.known_at) >= full_every {
            true if at >= self.mark_at => Scope::FullAndMark,
            true => Scope::Full,
            false => Scope::Brief,
        }
    }

    fn ask(&mut self, at: Moment, scope: Scope) {
        let (Some(session), None) = (&self.session, &self.question) else { return };
        if matches!(scope, Scope::Full | Scope::FullAndMark) {
            self.known_at = at;
        }
        let answer = session.send(ask::questions(scope, self.known.as_ref()));
        (self.again, self.asked_at) = (false, at);
        self.question = Some(Question { given_up: false, scope, answer });
    }

    fn on_answered(&mut self, replies: Option<Vec<Value>>) {
        // The end of the connection comes as an event of its own.
        let (Some(question), Some(replies)) = (self.question.take(), replies) else { return };
        let at = now();
        if question.scope == Scope::Role {
            self.on_role(&replies, self.asked_at, at);
        } else {
            self.on_replies(&replies, self.asked_at, at);
        }
        if self.again {
            self.ask(at, self.scope(at));
        }
    }

    /// Dates the last status anew if it still holds. Otherwise asks for the status.
    fn on_role(&mut self, replies: &[Value], asked_at: Moment, at: Moment) {
        match (self.still, &mut self.last_up, replies) {
            (Some((still, _)), Some((answered, status)), [role])
                if self.orders.may_skip() && still.lasts(Standstill::of_role(role, at.since(asked_at))) =>
            {
                *answered = asked_at;
                self.orders.confirmed.lock().1 = asked_at;
                if status.accepts_writes() {
                    self.rate.record(asked_at, &status.run_id, status.reach_bytes());
                }
            }
            _ => (self.again, self.slow_turn) = (true, at.since(asked_at)),
        }
    }

    fn on_replies(&mut self, replies: &[Value], asked_at: Moment, at: Moment) {
        let round_trip = at.since(asked_at).max(std::mem::take(&mut self.slow_turn));
        match ask::status(replies, &mut self.known, round_trip) {
            // The status is dated by the question: the network may have delayed the answer.
            Ok(status) => {
                let uptime_s = status.uptime_s + asked_at.since(self.known_at).as_secs();
                let status = self.completed(MemberStatus { uptime_s, ..status });
                self.on_status(status, asked_at);
            }
            Err(unusable) => {
                let Unusable { failure, access, detail } = unusable;
                self.down = Down { connect: failure, access, detail, ..Down::default() };
                self.go_down(asked_at);
                self.report(at);
            }
        }
    }

    fn on_status(&mut self, status: MemberStatus, at: Moment) {
        if status.accepts_writes() {
            self.rate.record(at, &status.run_id, status.reach_bytes());
        } else {
            self.rate.forget_offset();
        }
        self.down = Down::default();
        self.waits.cancel(Wait::Dialed);
        self.dial_at = None;
        self.up = true;
        self.watch_process(&status);
        if let Some(known) = &self.known {
            if known.refuses_mark && at >= self.mark_at {
                self.mark_at = at.after(MARK_AGAIN);
            }
            self.idle_timeout = Some(Duration::from_secs(known.idle_timeout_s)).filter(|t| !t.is_zero());
        }
        self.watch_end(at);
        if self.pause > IDLE_EVERY {
            // The node that vouches for the member asks for them.
            self.acks = AckRequests::default();
        } else {
            self.acks.follow(&self.link, &self.group, &status, at);
        }
        let untold = IDLE_EVERY.saturating_sub(self.every + self.pause);
        // A late answer has the time of its question. The leader keeps the newer report of silence until the next one.
        let is_late = at < self.reported_at;
        self.again |= is_late;
        let still =
            Standstill::of(&status).filter(|_| !is_late && !self.pause.is_zero() && !untold.is_zero());
        let lasts = self.still.is_some_and(|(before, until)| at < until && before.lasts(still));
        // A repeat must not take the place of a sighting that waits.
        let is_repeat = lasts && !self.orders.may_skip() && self.owed.is_none();
        if !is_repeat {
            self.still = still.map(|still| (still, at.after(untold + self.every / 2)));
        }
        self.last_up = Some((at, Arc::new(status)));
        *self.orders.confirmed.lock() = (at, at);
        self.send(Sighting { is_repeat, ..self.sighting(at) });
    }

    /// Whether answers without a change may go untold.
    fn skips(&self) -> bool {
        !self.pause.is_zero() && self.orders.may_skip()
    }

    /// Adds whether writes wait, the verdict on the configuration, and whether the process is watched. The last two
    /// are found out anew for each process: in a container it has the id of the last one.
    fn completed(&mut self, mut status: MemberStatus) -> MemberStatus {
        let Some(known) = &self.known else { return status };
        if self.boot.as_ref().is_none_or(|(run_id, _)| *run_id != status.run_id) {
            let watch = BootWatch::start(known.server.clone(), self.group.clone(), self.link.clone());
            (self.boot, self.pid) = (Some((status.run_id.clone(), watch)), None);
        }
        let was_trying = self.paused.tries_writes();
        self.paused.complete(&self.link, known.blocked_clients, &mut status);
        if !was_trying && self.paused.tries_writes() {
            self.orders.unsure_until_us.store(now().after(2 * Condition::WRITE_WITHIN).0, Ordering::Relaxed);
        }
        status.condition.process_unseen = self.pid.is_some() && !self.waits.has(Wait::ProcessWatched);
        let verdict = self.boot.as_ref().map(|(_, watch)| watch.verdict());
        MemberStatus { boot: verdict.unwrap_or_else(boot::unread), ..status }
    }

    /// Starts to watch the process, once for each process.
    fn watch_process(&mut self, status: &MemberStatus) {
        let Some(known) = &self.known else { return };
        if self.pid.replace(status.pid) != Some(status.pid) {
            let claim = Claim {
                address: self.link.address().clone(),
                pid: status.pid,
                uptime_s: status.uptime_s,
                executable: known.server.executable.clone(),
            };
            let exited = exit::watch(claim).map(|exited| Rare::ProcessWatched(exited.unwrap_or(false)));
            self.waits.begin(Wait::ProcessWatched, exited);
        }
    }

    fn go_down(&mut self, since: Moment) {
        if self.up {
            (self.up, self.still) = (false, None);
            self.down_since = since;
            self.acks = AckRequests::default();
        }
    }
}
