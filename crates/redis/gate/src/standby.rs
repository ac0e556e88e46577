//! Measures the standby at a gate's site, and says whether it may answer a read.
//!
//! The gate samples the primary's offset. A standby that has applied a sample is no further behind than the age of that
//! sample. A sample counts only if the primary was not replaced: the node has a lease, or all standbys confirm it.
//! A read also needs its mark applied. One question to the standby serves all reads that wait.
//!
//! A standby hides a key by its own clock. One that lags may also hide a key whose lifetime a client of another gate
//! has just extended. While there is no primary, it answers for the gate's `stale_max`, also logins and `PING`.

use crate::primary::Primary;
use crate::shared::ReadReason;
use crate::tracker::StreamEnd;
use parking_lot::Mutex;
use primacy_core::Moment;
use primacy_redis::{Server, ServerPosition};
use primacy_runtime::{now, sleep, timeout};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;
use tokio::sync::Notify;

/// The stream leaves the primary with the reply, so a healthy standby has a write at about the time of its client.
const CATCHES_UP_WITHIN: Duration = Duration::from_millis(20);
/// The number of questions that follow each other without a pause.
const QUESTIONS_AT_ONCE: u32 = 3;
const PAUSE: Duration = Duration::from_millis(1);
const ANSWERS_WITHIN: Duration = Duration::from_millis(500);
const SAMPLES_IN_STALE_MAX: u32 = 8;
const SAMPLE_EVERY_MAX: Duration = Duration::from_millis(250);

pub(crate) struct Standby {
    pub(crate) server: Server,
    stale_max: Duration,
    state: Mutex<State>,
    work: Notify,
}

#[derive(Default)]
struct State {
    run_id: Arc<str>,
    is_answering: bool,
    applied_bytes: u64,
    /// The standby has all that the primary had at this moment.
    fresh_at: Option<Moment>,
    /// The primary's offsets that it has not applied yet, each with the time of its question.
    samples: VecDeque<(Moment, u64)>,
    /// The standby may have lost data at this moment. Older samples do not cover what it has shown before.
    reset_at: Moment,
    /// The numbers of the last question, and of the last one that was answered.
    asked: u64,
    answered: u64,
    /// The mark that a read has waited for longest, and since when.
    wanted: Option<(u64, Moment)>,
    /// The connections that wait, by their id.
    waiting: BTreeMap<u64, Waker>,
}

impl State {
    fn is_behind(&self, at: Moment) -> bool {
        self.wanted.is_some_and(|(_, since)| at.since(since) > CATCHES_UP_WITHIN)
    }

    fn take_in(&mut self, position: &ServerPosition, replid: &str, at: Moment) {
        let is_same = position.run_id == self.run_id && !position.is_syncing;
        if is_same && position.replid == replid && position.applied_bytes >= self.applied_bytes {
            self.applied_bytes = position.applied_bytes;
        } else if !is_same || position.previous_replid.as_deref() != Some(replid) {
            (self.run_id, self.applied_bytes, self.fresh_at) = (position.run_id.clone(), 0, None);
            self.reset_at = at;
            self.samples.clear();
        }
        let is_applied = |offset: u64| position.replid == replid && offset <= self.applied_bytes;
        while let Some((asked_at, _)) = self.samples.pop_front_if(|(_, offset)| is_applied(*offset)) {
            self.fresh_at = Some(asked_at);
        }
        self.wanted = self.wanted.filter(|(mark, _)| *mark > self.applied_bytes);
    }
}

impl Standby {
    pub(crate) fn new(server: Server, stale_max: Duration) -> Standby {
        Standby { server, stale_max, state: Mutex::default(), work: Notify::new() }
    }

    /// Whether the standby may answer a read that needs no mark.
    pub(crate) fn check(&self, at: Moment) -> Result<(), ReadReason> {
        self.check_state(&self.state.lock(), at)
    }

    pub(crate) fn is_answering(&self) -> bool {
        self.state.lock().is_answering
    }

    fn check_state(&self, state: &State, at: Moment) -> Result<(), ReadReason> {
        match state.fresh_at {
            _ if !state.is_answering => Err(ReadReason::StandbyFailed),
            Some(fresh_at) if at.since(fresh_at) <= self.stale_max => Ok(()),
            Some(_) | None => Err(ReadReason::Stale),
        }
    }

    /// The number of the next question. Its answer shows that a connection that is open now leads to the measured process.
    pub(crate) fn next_question(&self) -> u64 {
        self.state.lock().asked + 1
    }

    pub(crate) fn has_answered(&self, question: u64) -> bool {
        let state = self.state.lock();
        question <= state.answered && state.is_answering
    }

    /// Ready when it has answered `question` and applied `mark`, or when the read should not wait for that.
    pub(crate) fn poll_applied(
        &self,
        mark: u64,
        question: u64,
        at: Moment,
        connection: u64,
        waker: &Waker,
    ) -> Poll<Result<(), ReadReason>> {
        let mut state = self.state.lock();
        self.check_state(&state, at)?;
        if mark > state.applied_bytes {
            if state.is_behind(at) {
                return Poll::Ready(Err(ReadReason::Behind));
            }
            state.wanted.get_or_insert((mark, at));
        } else if question <= state.answered {
            return Poll::Ready(Ok(()));
        }
        state.waiting.entry(connection).or_insert_with(|| waker.clone());
        self.work.notify_one();
        Poll::Pending
    }

    /// Takes in an offset of the primary.
    pub(crate) fn note_sample(&self, asked_at: Moment, offset: u64) {
        let mut state = self.state.lock();
        state.samples.retain(|(at, _)| asked_at.since(*at) <= self.stale_max);
        if asked_at > state.reset_at {
            state.samples.push_back((asked_at, offset));
        }
        self.work.notify_one();
    }

    /// Returns the number of a question for its position.
    pub(crate) fn begin_question(&self) -> u64 {
        let mut state = self.state.lock();
        state.asked += 1;
        state.asked
    }

    /// Takes in the answer, if there is one. Returns whether a read still waits for its mark.
    pub(crate) fn note_position(
        &self,
        question: u64,
        position: Option<&ServerPosition>,
        replid: &str,
        at: Moment,
    ) -> bool {
        let mut state = self.state.lock();
        (state.is_answering, state.answered) = (position.is_some(), question);
        position.inspect(|position| state.take_in(position, replid, at));
        let (waiting, is_behind) = (std::mem::take(&mut state.waiting), state.wanted.is_some());
        drop(state);
        waiting.into_values().for_each(Waker::wake);
        is_behind
    }

    /// Measures it until this is dropped.
    pub(crate) async fn measure(&self, primary: &Primary) {
        let every = (self.stale_max / SAMPLES_IN_STALE_MAX).min(SAMPLE_EVERY_MAX);
        tokio::join!(self.sample(primary, every), self.ask(&primary.replid, every));
    }

    async fn sample(&self, primary: &Primary, every: Duration) {
        loop {
            let (tracker, asked_at) = (primary.durability.tracker(), now());
            if let Ok(StreamEnd::At(offset)) = tracker.barrier().await
                && (tracker.is_leased() || tracker.confirm(offset).await.is_ok())
            {
                self.note_sample(asked_at, offset);
            }
            sleep(every).await;
        }
    }

    async fn ask(&self, replid: &str, every: Duration) {
        let mut in_vain = 0;
        loop {
            let question = self.begin_question();
            // A leader closes the control connections of other nodes before it acts.
            let twice = async {
                match self.server.position().await {
                    Ok(position) => Ok(position),
                    Err(_) => self.server.position().await,
                }
            };
            let position = timeout(ANSWERS_WITHIN, twice).await.ok().and_then(Result::ok);
            let is_behind = self.note_position(question, position.as_ref(), replid, now());
            in_vain = if is_behind { in_vain + 1 } else { 0 };
            if in_vain >= QUESTIONS_AT_ONCE {
                sleep(PAUSE).await;
            }
            // Without a read or a sample, it asks all the same.
            let _ = timeout(2 * every, self.work.notified()).await;
        }
    }
}
