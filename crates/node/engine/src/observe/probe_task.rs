//! Shared by the probers that ask one question at a time: how they wait for an answer, and how they report.

use parking_lot::Mutex;
use primacy_core::view::{ConnectFailure, LinkEnd, MemberStatus, Reach};
use primacy_core::{GroupName, MemberName, Moment};
use primacy_redis::Sighting;
use primacy_runtime::{Task, now, spawn, timeout};
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};

/// A question without an answer for this long counts as silence.
const SILENCE: Duration = Duration::from_millis(300);
/// A question without an answer for this long is given up.
pub(super) const GIVE_UP: Duration = Duration::from_secs(1);

/// A prober. Dropping it ends it.
pub(super) struct ProbeTask {
    schedule: Arc<Schedule>,
    _task: Task<()>,
}

impl ProbeTask {
    /// Starts a prober that asks each `every` at the full pace.
    pub(super) fn start<F>(every: Duration, run: impl FnOnce(Arc<Schedule>) -> F) -> ProbeTask
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let schedule = Arc::new(Schedule { every, pause: Mutex::default(), ask_now: Notify::new() });
        ProbeTask { _task: spawn(run(schedule.clone())), schedule }
    }

    /// The interval at the full pace.
    pub(super) fn every(&self) -> Duration {
        self.schedule.every
    }

    /// Probes now instead of at the next interval.
    pub(super) fn probe_now(&self) {
        self.schedule.ask_now.notify_one();
    }

    /// Makes the interval longer by `pause`. If that is shorter than the last pause, the member is asked now.
    pub(super) fn set_pause(&self, pause: Duration) {
        if std::mem::replace(&mut *self.schedule.pause.lock(), pause) > pause {
            self.probe_now();
        }
    }
}

/// When a prober asks.
pub(super) struct Schedule {
    every: Duration,
    pause: Mutex<Duration>,
    ask_now: Notify,
}

impl Schedule {
    /// The pause to make after the next probe.
    pub(super) fn pause(&self) -> Duration {
        *self.pause.lock()
    }

    /// Waits until a probe is due. The last report has announced this `pause`.
    pub(super) async fn next(&self, pause: Duration) {
        let _ = timeout(self.every + pause, self.ask_now.notified()).await;
    }
}

/// Why there is no answer.
pub(super) struct Failure {
    pub(super) ended: Option<LinkEnd>,
    pub(super) connect: Option<ConnectFailure>,
    pub(super) detail: String,
}

/// Reports the observations of one member.
pub(super) struct Teller {
    group: GroupName,
    member: MemberName,
    sink: mpsc::Sender<Sighting>,
    last_up: Option<(Moment, Arc<MemberStatus>)>,
    /// `Some` while the member is down.
    down_since: Option<Moment>,
    /// How much later than at the full pace the next question follows.
    pub(super) pause: Duration,
}

impl Teller {
    pub(super) fn new((group, member): (GroupName, MemberName), sink: mpsc::Sender<Sighting>) -> Teller {
        Teller { group, member, sink, last_up: None, down_since: None, pause: Duration::ZERO }
    }

    /// Whether the receiver of the reports is gone.
    pub(super) fn is_done(&self) -> bool {
        self.sink.is_closed()
    }

    /// Waits for the answer to a question that was sent at `asked_at`, and reports the silence while the
    /// answer is late. `None` if the question is given up.
    pub(super) async fn wait_for<T>(
        &mut self,
        asked_at: Moment,
        answer: impl Future<Output = T>,
    ) -> Option<T> {
        let mut answer = pin!(answer);
        while now().since(asked_at) < GIVE_UP {
            if let Ok(answer) = timeout(SILENCE, &mut answer).await {
                return Some(answer);
            }
            let ms = now().since(asked_at).as_millis();
            let detail = format!("no answer for {ms} ms");
            self.down(asked_at, Failure { ended: Some(LinkEnd::Unanswered), connect: None, detail });
        }
        None
    }

    /// The report has the current time, so a late answer is newer than the silence before it. No answer takes
    /// longer than [`GIVE_UP`].
    pub(super) fn up(&mut self, status: MemberStatus) {
        self.down_since = None;
        let (at, status) = (now(), Arc::new(status));
        self.last_up = Some((at, status.clone()));
        self.report(at, Reach::Up(status));
    }

    pub(super) fn down(&mut self, asked_at: Moment, failure: Failure) {
        let since = *self.down_since.get_or_insert(asked_at);
        let Failure { ended, connect, detail } = failure;
        self.report(
            now(),
            Reach::Down { since, ended, connect, exited_pid: None, access: None, busy_since: None, detail },
        );
    }

    fn report(&self, at: Moment, reach: Reach) {
        let last_up = self.last_up.clone().filter(|_| matches!(reach, Reach::Down { .. }));
        let (group, member) = (self.group.clone(), self.member.clone());
        // Without room the report is dropped: the next probe reports the same, and newer.
        let _ = self.sink.try_send(Sighting {
            group,
            member,
            at,
            reach,
            last_up,
            rate_peak_bytes: None,
            pause: self.pause,
            is_repeat: false,
        });
    }
}
