//! One HTTP request on a connection of its own.

use hyper::http::request::Builder;
use primacy_runtime::Stream;
use std::pin::pin;

pub(crate) type Error = Box<dyn std::error::Error + Send + Sync>;

/// Sends the request, and returns the status of its answer.
pub(crate) async fn status_of(
    stream: Box<dyn Stream>,
    authority: &str,
    request: Builder,
    body: String,
) -> Result<u16, Error> {
    let io = hyper_util::rt::TokioIo::new(stream);
    let (mut sender, connection) = hyper::client::conn::http1::handshake::<_, String>(io).await?;
    let request = request
        .header("host", authority)
        .header("user-agent", "primacy")
        .header("connection", "close")
        .body(body)?;
    let mut answer = pin!(sender.send_request(request));
    let mut connection = pin!(connection);
    let response = tokio::select! {
        biased;
        response = &mut answer => response?,
        // The connection has ended, with the answer or without one.
        ended = &mut connection => {
            ended?;
            answer.await?
        }
    };
    Ok(response.status().as_u16())
}
