//! One request to a receiver, directly or through a proxy.
//!
//! No error has the path of the URL, or the body of an answer, which may repeat that path.

use primacy_config::{Secret, Webhook};
use primacy_core::{Moment, WallTime};
use primacy_http::RequestError;
use primacy_runtime::{now, wall};
use reqwest::header::{CONTENT_TYPE, DATE, HeaderValue, RETRY_AFTER};
use reqwest::{Response, StatusCode};
use ring::hmac;
use std::time::{Duration, UNIX_EPOCH};

const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const RETRY_AFTER_MAX: Duration = Duration::from_mins(2);

/// Why a request did not deliver its alerts.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// Other alerts would fare no better.
    #[error("{reason}")]
    Unavailable { reason: String, retry_after: Option<Duration> },
    /// The cause may be an alert, or the receiver.
    #[error("it answers {0}; check the URL, the login and the receiver's log")]
    Refused(StatusCode),
    /// The receiver would refuse the same body again.
    #[error("it answers {0}; check the format and the receiver's log")]
    Invalid(StatusCode),
}

impl Failure {
    pub(super) fn unavailable(reason: impl Into<String>) -> Failure {
        Failure::Unavailable { reason: reason.into(), retry_after: None }
    }
}

/// The receiver's clock, by the `Date` of its last answer. It is up to a second behind.
#[derive(Default)]
pub(super) struct ReceiverClock(Option<(Moment, WallTime)>);

impl ReceiverClock {
    /// This node's clock stands in before the first answer.
    pub(super) fn now(&self) -> WallTime {
        self.0.map_or_else(wall, |(at, date)| date.after(now().since(at)))
    }

    fn note(&mut self, answer: &Response) {
        let date =
            answer.headers().get(DATE).and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());
        if let Some(since_epoch) = date.and_then(|date| date.duration_since(UNIX_EPOCH).ok()) {
            self.0 = Some((now(), WallTime(0).after(since_epoch)));
        }
    }
}

pub(super) async fn post(webhook: &Webhook, body: String, clock: &mut ReceiverClock) -> Result<(), Failure> {
    let answer = send(webhook, body).await.map_err(|error| Failure::unavailable(error.to_string()))?;
    let status = answer.status();
    let unavailable = |remedy| {
        let seconds = answer.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        let retry_after = seconds.map(|seconds| Duration::from_secs(seconds).min(RETRY_AFTER_MAX));
        Err(Failure::Unavailable { reason: format!("it answers {status}{remedy}"), retry_after })
    };
    match status.as_u16() {
        200..300 => {
            clock.note(&answer);
            Ok(())
        }
        300..400 => unavailable("; give the URL that it leads to"),
        401 => unavailable("; correct the login"),
        407 => unavailable("; correct the login of the proxy"),
        408 | 429 | 502..=504 => unavailable(""),
        400 | 413 | 422 => Err(Failure::Invalid(status)),
        _ => Err(Failure::Refused(status)),
    }
}

/// Returns when the head of the answer has arrived. Its body is never read.
async fn send(webhook: &Webhook, body: String) -> Result<Response, RequestError> {
    let mut headers = webhook.headers.clone();
    headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static("application/json"));
    let mut request = webhook.client.post(webhook.url.expose()).headers(headers).timeout(ANSWER_WITHIN);
    if let Some(secret) = &webhook.secret {
        request = request.header("primacy-signature", signature(secret, &body));
    }
    Ok(request.body(body).send().await?)
}

fn signature(secret: &Secret, body: &str) -> String {
    let (seconds, key) =
        (wall().0 / 1_000_000, hmac::Key::new(hmac::HMAC_SHA256, secret.expose().as_bytes()));
    let tag = hmac::sign(&key, format!("{seconds}.{body}").as_bytes());
    format!("t={seconds},v1={}", primacy_core::hex(tag.as_ref()))
}
