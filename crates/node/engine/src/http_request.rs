//! One HTTP request on a connection of its own.

use hyper::http::request::Builder;
use hyper::http::response::Parts;
use primacy_runtime::Stream;
use std::pin::pin;

pub(crate) type Error = Box<dyn std::error::Error + Send + Sync>;

/// Sends the request, and returns the status and the headers of its answer.
pub(crate) async fn send(
    stream: Box<dyn Stream>,
    authority: &str,
    request: Builder,
    body: String,
) -> Result<Parts, Error> {
    let io = hyper_util::rt::TokioIo::new(stream);
    let (mut sender, connection) = hyper::client::conn::http1::handshake::<_, String>(io).await?;
    let mut request = request.header("host", authority).header("connection", "close").body(body)?;
    request.headers_mut().entry("user-agent").or_insert(hyper::header::HeaderValue::from_static("primacy"));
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
    Ok(response.into_parts().0)
}
