//! Passes the answers of a broker on to its client. Brokers answer in the order of the requests.

use crate::fillers::Fetches;
use crate::pipe::{Pipe, malformed};
use crate::requests::Request;
use crate::session::{InFlightGuard, Session};
use crate::{fetch, rewrite};
use kafka_protocol::messages::ApiKey;
use std::io;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;

/// The largest answer that is decoded. Answers with records are not decoded.
const DECODED_BYTES_MAX: usize = 100 << 20;

/// A request that waits for its answer.
pub(crate) struct PendingRequest {
    /// None for a SASL token without a header.
    pub(crate) request: Option<Request>,
    /// Set if a switchover waits for the answer.
    pub(crate) awaited: Option<InFlightGuard>,
}

/// Passes answers on until the broker closes its stream.
pub(crate) async fn run<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    mut pipe: Pipe<R, W>,
    mut expected: mpsc::Receiver<PendingRequest>,
    session: &Session,
) -> io::Result<()> {
    let mut fetches = Fetches::default();
    while pipe.begin().await? {
        let Some(PendingRequest { request, awaited }) = expected.recv().await else { break };
        match request {
            Some(request) => pass(&mut pipe, request, &mut fetches, session).await?,
            None => pipe.pass_rest().await?,
        }
        if awaited.is_some() {
            pipe.flush().await?;
        }
    }
    pipe.close().await
}

async fn pass<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    pipe: &mut Pipe<R, W>,
    mut request: Request,
    fetches: &mut Fetches,
    session: &Session,
) -> io::Result<()> {
    let Request { key, version, correlation_id, .. } = request;
    if pipe.peek::<8>().await?[4..] != correlation_id {
        return Err(malformed(format!("the broker's answer is not that to {key:?}")));
    }
    if key == ApiKey::Fetch && version >= fetch::VERSION_MIN {
        return fetches.pass(pipe, version, &session.room).await;
    }
    if let Some(refusal) = &mut request.refusal {
        pipe.remove(DECODED_BYTES_MAX).await?;
        return pipe.insert(refusal).await;
    }
    if !rewrite::changes_answer(&request) {
        return pipe.pass_rest().await;
    }
    let frame = pipe.remove(DECODED_BYTES_MAX).await?;
    pipe.insert(&mut rewrite::answer(frame, request, session).await?).await
}
