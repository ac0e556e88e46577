//! What one webhook is sent, and when.
//!
//! The problem: a receiver that is down must get every alert later, and an alert that it never takes must not keep the
//! others from it. Many answers do not say which of the two is the case. The idea: send in order, and repeat. When
//! the refusals last, send each alert alone, and hold back only those that are refused. An alert is given up when the
//! receiver calls it invalid, or keeps refusing it while it takes others.
//!
//! | answer | what follows |
//! |---|---|
//! | none in 10 s, 3xx, 401, 407, 408, 429, 502, 503, 504 | Pauses of 1 s to 30 s, or a `Retry-After` of up to 120 s. |
//! | 400, 413, 422 | Each alert goes alone, and is given up if it gets this answer again. |
//! | any other failure | Three more tries, then each alert alone. Five refusals give it up, if others passed between them. |
//!
//! The alert that ends a period never overtakes the one that starts it.

use super::alertmanager::{Repeats, firing};
use super::formats::{self, HEARTBEAT};
use super::post::{Failure, ReceiverClock, post};
use metrics::{Counter, Gauge, counter, gauge};
use primacy_config::{Webhook, WebhookFormat};
use primacy_core::{Alert, AlertStatus, Moment, Progress};
use primacy_runtime::{Backoff, now, sleep, wall};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Limits the rate of requests to a receiver that refuses them all.
const REFUSALS_APART: Duration = Duration::from_millis(200);
/// The number of requests in a row that must fail before later alerts may pass earlier ones.
const FAILURES_IN_ORDER: u32 = 3;
/// An alert is given up after so many refusals between which the receiver took something else.
const STRIKES_MAX: u32 = 5;

/// What the leader remembers of one webhook. Its gauges become 0 when this is dropped.
pub(super) struct Sender<'a> {
    cluster: &'a str,
    webhook: &'a Webhook,
    leads: &'a (dyn Fn() -> bool + Sync),
    clock: ReceiverClock,
    /// Only for Alertmanager.
    repeats: Option<Repeats>,
    /// The alerts that need no more sending, until the journal knows that.
    finished: BTreeSet<u64>,
    held: BTreeMap<u64, HeldAlert>,
    /// How many requests the receiver has accepted.
    accepted: u64,
    failures_in_a_row: u32,
    paused_until: Moment,
    heartbeat_at: Moment,
    /// When PagerDuty is sent the open periods again, because it may lack one.
    reopen_at: Option<Moment>,
    metrics: SenderMetrics,
}

/// An alert that was refused when it was sent alone.
#[derive(Default)]
struct HeldAlert {
    refusals: u32,
    strikes: u32,
    /// [`Sender::accepted`] at the last refusal.
    accepted: u64,
    until: Moment,
}

struct SenderMetrics {
    pending: Gauge,
    failing: Gauge,
    failures: Counter,
    dropped: Counter,
}

impl<'a> Sender<'a> {
    /// Nothing is sent while `leads` is false.
    pub(super) fn new(cluster: &'a str, webhook: &'a Webhook, leads: &'a (dyn Fn() -> bool + Sync)) -> Self {
        let labels = [("webhook", webhook.name.clone())];
        Sender {
            cluster,
            webhook,
            leads,
            clock: ReceiverClock::default(),
            repeats: matches!(webhook.format, WebhookFormat::Alertmanager).then(Repeats::default),
            finished: BTreeSet::new(),
            held: BTreeMap::new(),
            accepted: 0,
            failures_in_a_row: 0,
            paused_until: Moment(0),
            heartbeat_at: Moment(0),
            reopen_at: Some(Moment(0)),
            metrics: SenderMetrics {
                pending: gauge!("primacy_webhook_pending", &labels),
                failing: gauge!("primacy_webhook_failing", &labels),
                failures: counter!("primacy_webhook_failures_total", &labels),
                dropped: counter!("primacy_webhook_dropped_total", &labels),
            },
        }
    }

    /// Sends what is due. Returns the number up to which all alerts are finished, if the journal has a lower one.
    pub(super) async fn round(&mut self, progress: &Progress) -> Option<u64> {
        let delivered = progress.delivered_to(&self.webhook.name);
        let pending: Vec<&Alert> = progress.alerts.iter().filter(|alert| alert.number > delivered).collect();
        let first = pending.first().map_or(u64::MAX, |alert| alert.number);
        self.finished.retain(|number| *number >= first);
        self.held.retain(|number, _| *number >= first);
        let unwanted = pending.iter().filter(|alert| !self.webhook.wants(&alert.severity));
        self.finished.extend(unwanted.map(|alert| alert.number));
        if now() >= self.paused_until
            && let Err(failure) = self.send_due(&pending, progress).await
        {
            let asked =
                if let Failure::Unavailable { retry_after, .. } = failure { retry_after } else { None };
            self.paused_until = now().after(pause(self.failures_in_a_row).max(asked.unwrap_or_default()));
        }
        self.metrics.pending.set(pending.len().saturating_sub(self.finished.len()) as f64);
        self.metrics.failing.set(u8::from(self.failures_in_a_row > 0 || !self.held.is_empty()));
        pending.iter().map(|alert| alert.number).take_while(|number| self.finished.contains(number)).last()
    }

    async fn send_due(&mut self, pending: &[&Alert], progress: &Progress) -> Result<(), Failure> {
        self.send_pending(pending).await?;
        self.reopen_incidents(progress).await;
        let mut repeated = self.repeats.as_ref().map_or_default(|repeats| repeats.due(progress, now()));
        repeated.retain(|alert| self.webhook.wants(&alert.severity));
        for batch in repeated.chunks(formats::batch_max(&self.webhook.format)) {
            self.send_unkept(&batch.iter().collect::<Vec<_>>()).await?;
        }
        if let Some(repeats) = self.repeats.as_mut().filter(|_| !repeated.is_empty()) {
            repeats.note_repeated(now());
        }
        if let Some(every) = self.webhook.heartbeat.filter(|_| now() >= self.heartbeat_at) {
            let [name, severity, summary] =
                [HEARTBEAT, "info", "the cluster has a leader"].map(str::to_owned);
            self.send_unkept(&[&Alert {
                number: 0,
                at: wall(),
                name,
                group: None,
                severity,
                summary,
                status: AlertStatus::Event,
            }])
            .await?;
            self.heartbeat_at = now().after(every);
        }
        Ok(())
    }

    /// PagerDuty answers a wrong key as it does an invalid alert. It joins a repeated alert to its incident.
    async fn reopen_incidents(&mut self, progress: &Progress) {
        let webhook = self.webhook;
        if !matches!(webhook.format, WebhookFormat::PagerDuty { .. })
            || self.reopen_at.take_if(|at| now() >= *at).is_none()
        {
            return;
        }
        for alert in progress.open.iter().filter_map(firing).filter(|alert| webhook.wants(&alert.severity)) {
            if self.send(&[&alert]).await.is_err() {
                self.reopen_at = Some(now().after(PAUSE_MAX));
                return;
            }
        }
    }

    async fn send_pending(&mut self, pending: &[&Alert]) -> Result<(), Failure> {
        let mut queue: VecDeque<&Alert> =
            pending.iter().copied().filter(|alert| !self.finished.contains(&alert.number)).collect();
        // The end of a period must not pass its begin.
        let mut passed: Vec<&Alert> = vec![];
        let mut alone_up_to = 0;
        loop {
            let mut batch: Vec<&Alert> = vec![];
            while let Some(&alert) = queue.front() {
                let held = self.held.get(&alert.number);
                let goes_alone = held.is_some() || alert.number <= alone_up_to;
                if batch.len() == formats::batch_max(&self.webhook.format)
                    || (goes_alone && !batch.is_empty())
                {
                    break;
                }
                queue.pop_front();
                let waits = held.is_some_and(|held| now() < held.until);
                if waits || passed.iter().any(|earlier| formats::is_same_period(earlier, alert)) {
                    passed.push(alert);
                    continue;
                }
                batch.push(alert);
                if goes_alone {
                    break;
                }
            }
            let Some(&last) = batch.last() else { return Ok(()) };
            let Err(failure) = self.send(&batch).await else {
                for alert in batch {
                    self.finish(alert);
                }
                continue;
            };
            let lasts = self.failures_in_a_row > FAILURES_IN_ORDER
                || last.number <= alone_up_to
                || self.held.contains_key(&last.number);
            match failure {
                Failure::Unavailable { .. } => return Err(failure),
                Failure::Refused(_) if !lasts => return Err(failure),
                Failure::Refused(_) | Failure::Invalid(_) if batch.len() > 1 => {
                    alone_up_to = last.number;
                    batch.into_iter().rev().for_each(|alert| queue.push_front(alert));
                }
                Failure::Refused(_) if self.hold(last) < STRIKES_MAX => passed.push(last),
                Failure::Refused(_) | Failure::Invalid(_) => self.give_up(last, &failure),
            }
            sleep(REFUSALS_APART).await;
        }
    }

    /// Sends what comes again anyway, so that its refusal delays no alert.
    async fn send_unkept(&mut self, alerts: &[&Alert]) -> Result<(), Failure> {
        match self.send(alerts).await {
            Ok(()) | Err(Failure::Refused(_) | Failure::Invalid(_)) => Ok(()),
            Err(failure @ Failure::Unavailable { .. }) => Err(failure),
        }
    }

    async fn send(&mut self, alerts: &[&Alert]) -> Result<(), Failure> {
        if !(self.leads)() {
            return Err(Failure::unavailable("this node no longer leads"));
        }
        let body = formats::body(self.cluster, self.webhook, alerts, self.clock.now());
        let (sent, webhook) = (post(self.webhook, body, &mut self.clock).await, &self.webhook.name);
        match &sent {
            Ok(()) => {
                self.accepted += 1;
                if std::mem::take(&mut self.failures_in_a_row) > 0 {
                    tracing::info!(webhook, "the webhook takes alerts again");
                }
            }
            Err(error) => {
                self.failures_in_a_row = self.failures_in_a_row.saturating_add(1);
                self.metrics.failures.increment(1);
                tracing::warn!(webhook, %error, "alerts were not delivered");
            }
        }
        sent
    }

    fn finish(&mut self, alert: &Alert) {
        self.finished.insert(alert.number);
        self.held.remove(&alert.number);
        if let Some(repeats) = &mut self.repeats {
            repeats.note_sent(alert, now());
        }
    }

    /// Returns the alert's strikes.
    fn hold(&mut self, alert: &Alert) -> u32 {
        let accepted = self.accepted;
        let held = self.held.entry(alert.number).or_insert(HeldAlert { accepted, ..HeldAlert::default() });
        held.strikes += u32::from(std::mem::replace(&mut held.accepted, accepted) != accepted);
        held.refusals = held.refusals.saturating_add(1);
        held.until = now().after(pause(held.refusals));
        held.strikes
    }

    fn give_up(&mut self, alert: &Alert, error: &Failure) {
        self.finished.insert(alert.number);
        self.held.remove(&alert.number);
        self.failures_in_a_row = 0;
        self.reopen_at = Some(now().after(PAUSE_MAX));
        self.metrics.dropped.increment(1);
        let (webhook, alert) = (&self.webhook.name, formats::line(self.cluster, alert));
        tracing::error!(webhook, %error, alert, "the webhook refuses this alert for good; it is not sent again");
    }

    /// Lets every pause end.
    #[cfg(test)]
    pub(super) fn skip_pauses(&mut self) {
        self.paused_until = Moment(0);
        self.reopen_at = self.reopen_at.and(Some(Moment(0)));
        self.held.values_mut().for_each(|held| held.until = Moment(0));
    }
}

impl Drop for Sender<'_> {
    fn drop(&mut self) {
        self.metrics.pending.set(0);
        self.metrics.failing.set(0);
    }
}

/// Doubles with each failure. A node that no longer leads pauses too, although no request has failed.
fn pause(failures: u32) -> Duration {
    Backoff::new(PAUSE_MIN, PAUSE_MAX).pause_after(failures.max(1))
}
