//! One HTTP request, for health endpoints: only `GET` on loopback.

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const BODY_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The answer of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The body, at most 4 MiB of it.
    pub body: String,
}

/// `GET path` from `address` (`host:port`).
///
/// # Errors
/// When there is no answer within `deadline`, or it is not HTTP.
pub async fn get(address: &str, path: &str, deadline: Duration) -> Result<Response> {
    crate::loopback::check_address(address)?;
    timeout(deadline, async { get_over(TcpStream::connect(address).await?, address, path).await })
        .await
        .with_context(|| format!("http://{address}{path} did not answer within {deadline:?}"))?
        .with_context(|| format!("GET http://{address}{path} failed"))
}

/// How many reads of the gate at `listen` a standby has answered, by the text of a node's `/metrics`.
pub fn reads_by_standby(metrics: &str, listen: &str) -> u64 {
    sum(metrics, "primacy_gate_reads_total{", &[&format!("listen={listen:?}"), "to=\"standby\""])
}

/// How many requests the gate at `listen` has sent over shared connections, by the same text.
pub fn shared_requests(metrics: &str, listen: &str) -> u64 {
    sum(metrics, "primacy_gate_shared_requests_total{", &[&format!("listen={listen:?}")])
}

fn sum(metrics: &str, start: &str, labels: &[&str]) -> u64 {
    let lines = metrics.lines().filter(|line| line.starts_with(start));
    let of_gate = lines.filter(|line| labels.iter().all(|label| line.contains(label)));
    of_gate.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
}

/// `GET path` over an open connection to `address`, such as one with TLS. It has no deadline.
///
/// # Errors
/// When the connection fails, or the answer is not HTTP.
pub async fn get_over(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    address: &str,
    path: &str,
) -> Result<Response> {
    // With HTTP/1.0 the server closes the connection and sends no chunks.
    let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut bytes = Vec::new();
    stream.take(BODY_BYTES_MAX).read_to_end(&mut bytes).await?;
    parse(&String::from_utf8_lossy(&bytes)).context("the answer is not HTTP")
}

fn parse(text: &str) -> Option<Response> {
    let (head, body) = text.split_once("\r\n\r\n")?;
    let mut words = head.lines().next()?.split(' ');
    let version = words.next()?;
    let status = words.next()?.parse().ok()?;
    version.starts_with("HTTP/1.").then(|| Response { status, body: body.to_owned() })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;

    #[test]
    fn status_and_body_are_read() {
        let text = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 2\r\n\r\nno";
        assert_eq!(parse(text), Some(Response { status: 503, body: "no".to_owned() }));
        assert_eq!(parse("+PONG\r\n"), None);
    }
}
