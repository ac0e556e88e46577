//! Sends the alerts of the journal to a webhook, in order, and at least once.

use super::{Recovery, WRITE_WITHIN};
use crate::http_request::{self, Error};
use metrics::{counter, gauge};
use primacy_config::Webhook;
use primacy_core::{Alert, GroupName, Moment};
use primacy_runtime::{Stream, Unsent, now, sleep, timeout, wall};
use ring::hmac;
use serde_json::{Value, json};
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_mins(1);
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const BATCH_MAX: usize = 100;
/// Alertmanager needs an end for each alert.
const EVENT_SHOWN: Duration = Duration::from_mins(15);
const PERIOD_SHOWN: Duration = Duration::from_hours(30 * 24);

/// Delivers until it is dropped.
pub(super) async fn deliver(recovery: &Recovery, cluster: &str, webhook: &Webhook) {
    let (name, mut pause, mut next_heartbeat) = (&webhook.name, LOOK_EVERY, Moment(0));
    counter!("primacy_webhook_failures_total", "webhook" => name.clone()).absolute(0);
    loop {
        sleep(pause).await;
        let progress = recovery
            .keeps_journal()
            .then(|| recovery.consensus.read(|state| state.admin.journal.progress.clone()));
        let heartbeat = webhook.heartbeat.filter(|_| progress.is_some() && now() >= next_heartbeat);
        let progress = progress.unwrap_or_default();
        let taken = progress.delivered_to(name);
        let mut alerts: Vec<Alert> =
            progress.alerts.iter().filter(|alert| alert.number > taken).cloned().collect();
        gauge!("primacy_webhook_pending", "webhook" => name.clone()).set(alerts.len() as f64);
        alerts.truncate(BATCH_MAX);
        let last = alerts.last().map(|alert| alert.number);
        alerts.extend(heartbeat.map(|_| {
            let [name, severity, summary, status] =
                ["heartbeat", "info", "the cluster has a leader", "event"].map(str::to_owned);
            Alert { number: 0, at: wall(), name, group: None, severity, summary, status }
        }));
        if alerts.is_empty() {
            pause = LOOK_EVERY;
            continue;
        }
        let sent = timeout(ANSWER_WITHIN, post(webhook, body(cluster, webhook, &alerts))).await;
        if let Err(error) = sent.unwrap_or_else(|_| Err("it does not answer".into())) {
            counter!("primacy_webhook_failures_total", "webhook" => name.clone()).increment(1);
            tracing::warn!(webhook = name, %error, "alerts were not delivered; they are sent again");
            pause = (2 * pause).min(PAUSE_MAX);
            continue;
        }
        pause = LOOK_EVERY;
        next_heartbeat = heartbeat.map_or(next_heartbeat, |every| now().after(every));
        if let Some(number) = last {
            let (_writing, mut draft) = recovery.draft().await;
            draft.progress.delivered.insert(name.clone(), number);
            if let Some(command) = recovery.command(draft) {
                // If this fails, the alerts are sent again.
                let _ = recovery.consensus.propose(command, WRITE_WITHIN).await;
            }
        }
    }
}

fn body(cluster: &str, webhook: &Webhook, alerts: &[Alert]) -> String {
    let one = |alert: &Alert| {
        let Alert { number, at, name, group, severity, summary, status } = alert;
        let (at, group) = (*at, group.as_ref().map(GroupName::as_str));
        if !webhook.is_alertmanager {
            return json!({ "number": number, "at": at.to_string(), "name": name, "group": group, "severity": severity, "status": status, "summary": summary });
        }
        let ends_at = match (status.as_str(), webhook.heartbeat.filter(|_| *number == 0)) {
            (_, Some(every)) => at.after(3 * every),
            ("resolved", _) => at,
            ("firing", _) => at.after(PERIOD_SHOWN),
            _ => wall().after(EVENT_SHOWN),
        };
        let alertname = ["primacy", name].join("_");
        json!({
            "labels": { "alertname": alertname, "cluster": cluster, "group": group.unwrap_or_default(), "severity": severity },
            "annotations": { "summary": summary },
            "startsAt": at.to_string(),
            "endsAt": ends_at.to_string(),
        })
    };
    let alerts: Value = alerts.iter().map(one).collect();
    if webhook.is_alertmanager { alerts } else { json!({ "cluster": cluster, "alerts": alerts }) }.to_string()
}

async fn post(webhook: &Webhook, body: String) -> Result<(), Error> {
    let url: hyper::Uri = webhook.url.expose().parse()?;
    let (host, port) = (
        url.host().unwrap_or_default(),
        url.port_u16().unwrap_or(if webhook.tls.is_some() { 443 } else { 80 }),
    );
    let mut stream: Box<dyn Stream> =
        primacy_runtime::connect(&format!("{host}:{port}"), ANSWER_WITHIN, Unsent::Delivered).await?;
    if let Some(tls) = &webhook.tls {
        let name = host.trim_matches(['[', ']']).to_owned().try_into()?;
        stream = Box::new(tokio_rustls::TlsConnector::from(tls.clone()).connect(name, stream).await?);
    }
    let mut request = hyper::Request::post(url.path_and_query().map_or("/", |path| path.as_str()))
        .header("content-type", "application/json");
    if let Some(secret) = &webhook.secret {
        let (seconds, key) =
            (wall().0 / 1_000_000, hmac::Key::new(hmac::HMAC_SHA256, secret.expose().as_bytes()));
        let hex: Vec<String> = hmac::sign(&key, format!("{seconds}.{body}").as_bytes())
            .as_ref()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        request = request.header("primacy-signature", format!("t={seconds},v1={}", hex.concat()));
    }
    match http_request::status_of(
        stream,
        url.authority().map_or("", |authority| authority.as_str()),
        request,
        body,
    )
    .await?
    {
        200..300 => Ok(()),
        status => Err(format!("it answers with status {status}").into()),
    }
}
