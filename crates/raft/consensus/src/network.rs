//! openraft's network over [`Link`]s.
//!
//! openraft sets no time limit for a stream, so this module ends a stream when an answer takes longer than
//! [`stall`](crate::Timings) and the time that a slow line needs for the bytes. A stream of a single request, such as a
//! heartbeat, is sent as a plain call. A missing field in an answer is an error, never a granted vote.

mod snapshot;

use crate::codec;
use crate::context::{Identity, peer};
use crate::log_faults::Matched;
use crate::{HaltReason, Link};
use bytes::Bytes;
use futures::future::Either;
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::base::BoxFuture;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use primacy_core::{Moment, NodeId};
use primacy_storage::{NodeInfo, TypeConfig};
use primacy_wire::{WireError, v1};
use prost::Message;
use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::{Code, Status};

/// How many unanswered requests one stream may have.
const PIPELINE_MAX: usize = 64;
/// With so many unanswered bytes a stream sends no more. Heartbeats wait behind them on the line.
const PIPELINE_BYTES_MAX: usize = 256 * 1024;
/// The slowest line carries so many bytes in a second. That is about 1 Mbit/s.
const SLOWEST_LINE_BYTES: usize = 128 * 1024;
/// The time limit of any request covers so many bytes.
const SMALL_BYTES: usize = 16 * 1024;

type Failure = RPCError<TypeConfig>;
type Answer = Result<AppendResult<TypeConfig>, Failure>;

pub(crate) struct Network(pub(crate) Arc<Identity>);

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, node: &NodeInfo) -> PeerClient {
        let to = NodeId(target);
        let link = peer(target, node).map(|peer| self.0.link(&peer));
        PeerClient { identity: self.0.clone(), to, link, transfer: None }
    }
}

/// openraft's client for one peer. All clients for a peer share one link.
pub(crate) struct PeerClient {
    identity: Arc<Identity>,
    to: NodeId,
    /// None only when the membership holds an invalid address, which this program never writes.
    link: Option<Arc<dyn Link>>,
    transfer: Option<snapshot::Transfer>,
}

impl PeerClient {
    fn link(&self) -> Result<Arc<dyn Link>, Failure> {
        self.identity.old_peers.check(self.to).map_err(|status| failure(&status))?;
        self.link.clone().ok_or_else(|| failure(&Status::unavailable("the membership has no usable address")))
    }

    fn header(&self) -> v1::RaftHeader {
        self.identity.header(self.to)
    }

    fn timed_out(&self, action: RPCTypes, timeout: Duration) -> Failure {
        RPCError::Timeout(Timeout { action, id: self.identity.node().0, target: self.to.0, timeout })
    }

    async fn call<T>(
        &self,
        action: RPCTypes,
        within: Duration,
        reply: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Failure> {
        match primacy_runtime::timeout(within, reply).await {
            Ok(answer) => answer.map_err(|status| failure(&status)),
            Err(_) => Err(self.timed_out(action, within)),
        }
    }

    fn message(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        header: Option<v1::RaftHeader>,
    ) -> v1::AppendRequest {
        let now = primacy_runtime::now();
        self.identity
            .told_next
            .fetch_max(request.leader_commit.map_or(0, |id| id.index + 1), Ordering::SeqCst);
        let commit_bound = self.identity.commit_bound(request.vote.leader_id.term, now);
        v1::AppendRequest {
            is_set_back: self.identity.log_faults.is_set_back(self.to, request.vote.leader_id.term),
            ..codec::append_to(request, header, commit_bound, self.identity.heard(self.to), now)
        }
    }

    /// How long an answer may take while so many bytes are on their way.
    fn patience(&self, bytes: usize) -> Duration {
        let line_ms = bytes.saturating_sub(SMALL_BYTES) as u64 * 1_000 / SLOWEST_LINE_BYTES as u64;
        self.identity.config.timings.stall() + Duration::from_millis(line_ms)
    }

    /// Records the answer to a request that left at `sent`, when the follower had acknowledged `matched`.
    fn answered(&self, answer: v1::AppendResponse, matched: Matched, sent: Moment) -> Answer {
        self.identity.old_peers.check(self.to).map_err(|status| failure(&status))?;
        self.identity.record_answer(self.to, &answer);
        let result = codec::append_response_from(answer).map_err(|e| invalid_answer(&e))?;
        match &result {
            Err(AppendError::HigherVote(_)) => return Ok(result),
            Err(AppendError::Conflict { log_id: at, .. }) => {
                self.identity.log_faults.note_conflict(self.to, at.index, matched);
            }
            Ok(_) => {}
        }
        if self.identity.log_faults.is_set_back(self.to, matched.term) {
            return Err(failure(&Status::failed_precondition(
                HaltReason::SetBack { node: self.to }.to_string(),
            )));
        }
        self.identity.confirmed.note(self.to, matched.term, sent);
        Ok(result)
    }

    /// A copy that an append request or stream can own.
    fn duplicate(&self) -> Self {
        Self { identity: self.identity.clone(), to: self.to, link: self.link.clone(), transfer: None }
    }
}

/// `Unreachable` makes openraft pause before it tries again. Used for a peer that is down or does not take
/// part yet.
fn failure(status: &Status) -> Failure {
    match status.code() {
        Code::Unavailable | Code::FailedPrecondition | Code::Unknown | Code::Cancelled => {
            RPCError::Unreachable(Unreachable::from_string(describe(status)))
        }
        _ => RPCError::Network(NetworkError::from_string(describe(status))),
    }
}

fn describe(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

fn invalid_answer(error: &WireError) -> Failure {
    RPCError::Network(NetworkError::from_string(format!("invalid answer: {error}")))
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Answer {
        append_once(&self.duplicate(), &request, option.hard_ttl()).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Answer>, Failure>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        // Returns the stream before it is open: openraft can cancel a stream, but not this call.
        let answers =
            futures::stream::once(open_append(self.duplicate(), input, option.hard_ttl())).flatten();
        async move { Ok(answers.boxed() as BoxStream<'s, Answer>) }.boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Failure> {
        let reply = self.link()?.vote(codec::vote_request_to(&request, self.header()));
        let answer = self.call(RPCTypes::Vote, option.hard_ttl(), reply).await?;
        codec::vote_response_from(answer).map_err(|e| invalid_answer(&e))
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Failure> {
        let reply = self.link()?.pre_vote(codec::vote_request_to(&request, self.header()));
        let answer = self.call(RPCTypes::PreVote, option.hard_ttl(), reply).await?;
        codec::vote_response_from(answer).map_err(|e| invalid_answer(&e))
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, Bytes>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let sent = self.finish_snapshot(vote, snapshot, option.hard_ttl());
        futures::pin_mut!(cancel, sent);
        match futures::future::select(cancel, sent).await {
            Either::Left((closed, _)) => Err(closed.into()),
            Either::Right((vote, _)) => Ok(SnapshotResponse::new(vote?)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, Failure> {
        let reply = self.link()?.transfer_leader(codec::transfer_to(&request, self.header()));
        let answer = self.call(RPCTypes::TransferLeader, option.hard_ttl(), reply).await?;
        codec::transfer_response_from(answer).map_err(|e| invalid_answer(&e))
    }
}

async fn append_once(
    peer_client: &PeerClient,
    request: &AppendEntriesRequest<TypeConfig>,
    hard_ttl: Duration,
) -> Answer {
    let sent = primacy_runtime::now();
    let matched = peer_client.identity.matched(peer_client.to, request.vote.leader_id.term);
    let message = peer_client.message(request, Some(peer_client.header()));
    // The follower must write entries to its disk, which may take longer than the limit for a heartbeat.
    let within =
        if request.entries.is_empty() { hard_ttl } else { peer_client.patience(message.encoded_len()) };
    let reply = peer_client.link()?.append_once(message);
    let answer = peer_client.call(RPCTypes::AppendEntries, within, reply).await?;
    peer_client.answered(answer, matched, sent)
}

/// Sends a single request as a plain call, and several requests as a stream.
async fn open_append<S>(
    peer_client: PeerClient,
    mut input: S,
    hard_ttl: Duration,
) -> BoxStream<'static, Answer>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let Some(first) = input.next().await else {
        return futures::stream::empty().boxed();
    };
    let second = match input.next().now_or_never() {
        Some(None) => {
            let only = append_once(&peer_client, &first, hard_ttl).await;
            return futures::stream::once(async move { only }).boxed();
        }
        Some(second) => second,
        None => None,
    };
    match Pipeline::open(peer_client, input, first, second).await {
        Ok(pipeline) => futures::stream::unfold(Some(pipeline), |pipeline| async move {
            let mut pipeline = pipeline?;
            let answer = pipeline.next().await?;
            let goes_on = matches!(answer, Ok(Ok(_)));
            Some((answer, goes_on.then_some(pipeline)))
        })
        .boxed(),
        Err(e) => futures::stream::once(async move { Err(e) }).boxed(),
    }
}

/// The requests that are on their way, and their answers. Owns the source of requests, so that dropping the
/// pipeline leaves no request in the connection.
struct Pipeline<S> {
    peer_client: PeerClient,
    input: Option<S>,
    requests: mpsc::UnboundedSender<v1::AppendRequest>,
    answers: BoxStream<'static, Result<v1::AppendResponse, Status>>,
    unanswered: VecDeque<OpenRequest>,
}

/// A request without an answer.
struct OpenRequest {
    /// What the follower had acknowledged before.
    matched: Matched,
    sent: Moment,
    bytes: usize,
    /// How long after `sent` the answer may come.
    within: Duration,
}

impl<S> Pipeline<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    async fn open(
        peer_client: PeerClient,
        input: S,
        first: AppendEntriesRequest<TypeConfig>,
        second: Option<AppendEntriesRequest<TypeConfig>>,
    ) -> Result<Self, Failure> {
        let (requests, mut queue) = mpsc::unbounded_channel();
        let header = Some(peer_client.header());
        let (answers, unanswered) = (futures::stream::empty().boxed(), VecDeque::new());
        let mut pipeline = Self { peer_client, input: Some(input), requests, answers, unanswered };
        pipeline.send(&first, header)?;
        if let Some(second) = second {
            pipeline.send(&second, None)?;
        }
        let queue = futures::stream::poll_fn(move |cx| queue.poll_recv(cx)).boxed();
        let reply = pipeline.peer_client.link()?.append(queue);
        let within = pipeline.peer_client.patience(pipeline.unanswered_bytes());
        pipeline.answers = pipeline.peer_client.call(RPCTypes::AppendEntries, within, reply).await?;
        Ok(pipeline)
    }

    fn send(
        &mut self,
        request: &AppendEntriesRequest<TypeConfig>,
        header: Option<v1::RaftHeader>,
    ) -> Result<(), Failure> {
        let sent = primacy_runtime::now();
        let matched = self.peer_client.identity.matched(self.peer_client.to, request.vote.leader_id.term);
        let message = self.peer_client.message(request, header);
        let bytes = message.encoded_len();
        let within = self.peer_client.patience(self.unanswered_bytes() + bytes);
        self.unanswered.push_back(OpenRequest { matched, sent, bytes, within });
        self.requests.send(message).map_err(|_| failure(&Status::unavailable("the connection is gone")))
    }

    fn unanswered_bytes(&self) -> usize {
        self.unanswered.iter().map(|request| request.bytes).sum()
    }

    async fn next(&mut self) -> Option<Answer> {
        loop {
            if self.input.is_none() && self.unanswered.is_empty() {
                return None;
            }
            let oldest = self.unanswered.front().map(|request| (request.sent, request.within));
            let room = self.unanswered.len() < PIPELINE_MAX && self.unanswered_bytes() < PIPELINE_BYTES_MAX;
            let request = async {
                match &mut self.input {
                    Some(input) if room => input.next().await,
                    _ => std::future::pending().await,
                }
            };
            let limit = async {
                match oldest {
                    Some((sent, within)) => {
                        primacy_runtime::sleep_until(sent.after(within)).map(|()| within).await
                    }
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                answer = self.answers.next() => {
                    let request = self.unanswered.pop_front();
                    return Some(match (answer?, request) {
                        (Ok(answer), Some(open)) => self.peer_client.answered(answer, open.matched, open.sent),
                        (Ok(_), None) => Err(failure(&Status::internal("an answer without a request"))),
                        (Err(status), _) => Err(failure(&status)),
                    });
                }
                request = request => match request {
                    Some(request) => {
                        if let Err(gone) = self.send(&request, None) {
                            return Some(Err(gone));
                        }
                    }
                    None => self.input = None,
                },
                within = limit => return Some(Err(self.peer_client.timed_out(RPCTypes::AppendEntries, within))),
            }
        }
    }
}

#[cfg(test)]
mod tests;
