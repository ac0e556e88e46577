//! Passes the answers of a broker on to its client. Brokers answer in the order of the requests.

use crate::fillers::Fetches;
use crate::held::HeldAnswer;
use crate::pipe::{LENGTH_BYTES, Pipe, malformed};
use crate::requests::Request;
use crate::session::{InFlightGuard, Session};
use crate::{fetch, rewrite};
use futures::StreamExt;
use futures::stream::FuturesOrdered;
use kafka_protocol::messages::ApiKey;
use primacy_runtime::timeout;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;

/// The largest answer that is decoded. Answers with records are not decoded.
const DECODED_BYTES_MAX: usize = 100 << 20;

/// The most answers of one connection that wait for the standby.
const HELD_MAX: usize = 256;

/// How long such an answer keeps a connection open that its broker has closed.
const LAST_ANSWER_WITHIN: Duration = Duration::from_millis(500);

/// A request that waits for its answer.
pub(crate) struct PendingRequest {
    /// None for a SASL token without a header.
    pub(crate) request: Option<Request>,
    /// Set if a switchover waits for the answer.
    pub(crate) awaited: Option<InFlightGuard>,
}

/// Passes answers on until the broker closes its stream. Answers that follow each other wait for the standby together.
pub(crate) async fn run<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    mut pipe: Pipe<R, W>,
    mut expected: mpsc::Receiver<PendingRequest>,
    session: &Session,
) -> io::Result<()> {
    let (mut fetches, mut held) = (Fetches::default(), FuturesOrdered::new());
    loop {
        tokio::select! {
            biased;
            Some(answer) = held.next(), if !held.is_empty() => {
                release(&mut pipe, answer).await?;
                continue;
            }
            // While answers are held the pipe has nothing to write, so this can be cancelled.
            begun = pipe.begin(), if held.len() < HELD_MAX => if !begun? { break },
        }
        let Some(PendingRequest { mut request, awaited }) = expected.recv().await else { break };
        if let Some(Request { key, correlation_id, .. }) = &request
            && pipe.peek::<8>().await?[4..] != *correlation_id
        {
            return Err(malformed(format!("the broker's answer is not that to {key:?}")));
        }
        if let Some(answer) = request.as_mut().and_then(|request| HeldAnswer::of(request, session.hold())) {
            let frame = pipe.remove(DECODED_BYTES_MAX).await?;
            let frame = match request.filter(rewrite::changes_answer) {
                Some(request) => rewrite::answer(frame, request, session).await?,
                None => [&[0; LENGTH_BYTES], &frame[..]].concat(),
            };
            held.push_back(async move { (answer.released(frame).await, awaited) });
            continue;
        }
        while let Some(answer) = held.next().await {
            release(&mut pipe, answer).await?;
        }
        match request {
            Some(request) => pass(&mut pipe, request, &mut fetches, session).await?,
            None => pipe.pass_rest().await?,
        }
        if awaited.is_some() {
            pipe.flush().await?;
        }
    }
    // The standby may still get what a broker has acknowledged before it died.
    while let Ok(Some(answer)) = timeout(LAST_ANSWER_WITHIN, held.next()).await {
        release(&mut pipe, answer).await?;
    }
    pipe.close().await
}

async fn release<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    pipe: &mut Pipe<R, W>,
    (frame, _awaited): (io::Result<Vec<u8>>, Option<InFlightGuard>),
) -> io::Result<()> {
    pipe.insert(&mut frame?).await
}

async fn pass<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    pipe: &mut Pipe<R, W>,
    mut request: Request,
    fetches: &mut Fetches,
    session: &Session,
) -> io::Result<()> {
    let Request { key, version, .. } = request;
    if key == ApiKey::Fetch && version >= fetch::VERSION_MIN {
        fetches.hold = session.hold().filter(|gate| gate.for_readers().is_some());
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
