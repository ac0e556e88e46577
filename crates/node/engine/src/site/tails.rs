//! Brings a tail to the candidate: seals it where it is kept, fetches it once, and has the candidate read it.

use super::SiteServices;
use super::remote_copy::RemoteCopy;
use super::witness_session::WitnessSession;
use crate::credentials::tail_access;
use futures::StreamExt;
use futures::channel::oneshot;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use primacy_consensus::Consensus;
use primacy_core::view::LinkEnd;
use primacy_core::{
    Action, Epoch, GroupName, Moment, Outcome, Position, Promotion, PromotionResult, Revision,
};
use primacy_redis::{ActionExecutor, MemberReach, Read, Tail, TailAccess, TailOffer};
use primacy_runtime::{Task, now, sleep, spawn, timeout};
use primacy_wire::v1;
use primacy_wire::v1::seal_tail_response::Part;
use primacy_wire::v1::site_client::SiteClient;
use std::sync::Arc;
use std::time::Duration;
use tonic::codegen::Bytes;

/// A tail that no longer grows.
#[derive(Clone, Debug)]
pub struct SealedTail {
    pub replid: String,
    pub start_bytes: u64,
    pub end_bytes: u64,
    pub complete: bool,
    pub run_id: String,
}

/// What the candidate has read of the tail.
#[derive(Clone, Debug)]
pub struct RescueResult {
    pub end: Position,
    pub fetched_bytes: u64,
    pub complete: bool,
    pub promoted: Option<(PromotionResult, Duration)>,
}

impl RescueResult {
    pub(crate) fn outcome(self) -> Outcome {
        let RescueResult { end, fetched_bytes, complete, promoted } = self;
        Outcome::TailRecovered { end, fetched_bytes, complete, promoted }
    }
}

/// Why a tail cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TailError {
    /// This node keeps no tail of that epoch.
    #[error("this node keeps no tail of epoch {epoch} of {group}")]
    Unknown {
        /// The group.
        group: GroupName,
        /// The epoch that was asked for.
        epoch: Epoch,
    },
    /// The candidate's data ends before the tail begins.
    #[error("the tail begins at {start_bytes}, {missing_bytes} bytes after what the candidate holds")]
    Gap {
        /// The offset at which the tail begins.
        start_bytes: u64,
        /// How much lies between the candidate and the tail.
        missing_bytes: u64,
    },
    /// The node that keeps the tail does not answer.
    #[error("the node that keeps the tail: {0}")]
    TailNode(String),
    /// The candidate does not do what it is asked.
    #[error("{0}")]
    Candidate(String),
}

/// How long sealing may take: it is one message.
const SEALED_WITHIN: Duration = Duration::from_secs(1);
/// How soon an offer ends after its rescue.
const OFFER_CHECK_EVERY: Duration = Duration::from_millis(50);
/// How often the end of a followed tail is sent again while it does not grow.
pub(super) const SIGN_OF_LIFE_EVERY: Duration = Duration::from_millis(250);
/// As an offset in a request: send only how far the tail reaches, in chunks without bytes.
pub(crate) const FROM_ITS_END: u64 = u64::MAX;
/// The largest chunk that is sent to another node.
pub(crate) const CHUNK_BYTES_MAX: usize = 256 * 1024;

impl SiteServices {
    /// Seals the tail of epoch `of` for the transition of `epoch`. A node can have both a witness's tail and
    /// a remote copy of that epoch. It returns the one that goes further for a candidate at `reach`.
    pub fn seal(
        &self,
        group: &GroupName,
        epoch: Epoch,
        of: Epoch,
        reach: &Position,
    ) -> Result<(SealedTail, Tail), TailError> {
        let own = self.seal_witness_session(group, epoch, of);
        let copy = self.seal_remote_copy(group, epoch, of);
        let worth = |(sealed, _): &(SealedTail, Tail)| {
            let joins = sealed.replid == reach.replid && sealed.start_bytes <= reach.offset_bytes;
            (joins, sealed.end_bytes)
        };
        let best = copy.into_iter().chain(own).max_by_key(worth);
        best.ok_or_else(|| TailError::Unknown { group: group.clone(), epoch: of })
    }

    fn seal_witness_session(&self, group: &GroupName, epoch: Epoch, of: Epoch) -> Option<(SealedTail, Tail)> {
        let mut witness_sessions = self.witness_sessions();
        let witness_session =
            witness_sessions.get_mut(group).filter(|witness_session| witness_session.epoch == of)?;
        let before = witness_session.status();
        let status = witness_session.seal(epoch);
        let sealed = SealedTail {
            replid: status.replid?,
            start_bytes: status.start_bytes,
            end_bytes: status.end_bytes,
            complete: before.ended == Some(LinkEnd::Eof),
            run_id: status.run_id.unwrap_or_default(),
        };
        Some((sealed, witness_session.tail()?))
    }

    /// The tail of epoch `of` on this node: that of its witness while that runs, else the longer one of that
    /// tail and the remote copy.
    pub fn tail(&self, group: &GroupName, of: Epoch) -> Option<Tail> {
        let (own, is_witness) = {
            let witness_sessions = self.witness_sessions();
            let witness_session =
                witness_sessions.get(group).filter(|witness_session| witness_session.epoch == of);
            (
                witness_session.and_then(WitnessSession::tail),
                witness_session.is_some_and(|witness_session| !witness_session.is_over()),
            )
        };
        if is_witness {
            return own;
        }
        let copy = self
            .remote_copies()
            .get(group)
            .filter(|remote_copy| remote_copy.epoch == of)
            .and_then(RemoteCopy::tail);
        own.into_iter().chain(copy).max_by_key(Tail::end)
    }

    /// Has a candidate read the tail of `of`, which the node at `copy_node` keeps (`None`: this node). Then
    /// promotes the candidate if `asked` says so and the tail is complete.
    pub fn rescue<'a>(
        self: &'a Arc<Self>,
        action: &'a Action,
        asked: &'a RescueRequest<'_>,
        copy_node: Option<String>,
        within: Duration,
    ) -> BoxFuture<'a, Result<RescueResult, TailError>> {
        Box::pin(async move {
            let deadline = now().after(within);
            let executor = self.executor(asked.leads);
            let mut reached =
                executor.reach(action, within).await.map_err(|e| TailError::Candidate(e.message))?;
            self.rescue_starts.note(&action.group, action.epoch, Some(reached.position.clone()));
            let mut fetched_bytes = 0;
            if self.is_at_tail(&action.group, &reached) {
                let before_bytes = reached.applied_bytes;
                let finished = executor.finish_command(action, deadline.since(now())).await;
                reached = finished.map_err(|e| TailError::Candidate(e.message))?;
                fetched_bytes = reached.position.offset_bytes.saturating_sub(before_bytes);
            }
            let applied =
                Position { replid: reached.position.replid.clone(), offset_bytes: reached.applied_bytes };
            let Source { sealed, kept } = match copy_node {
                None => Source::here(self, action, asked.of, &applied)?,
                Some(address) => {
                    let left = deadline.since(now());
                    self.seal_at(&address, action, asked.of, &applied, left).await?
                }
            };
            let reach = reached.position;
            let end = Position { replid: sealed.replid.clone(), offset_bytes: sealed.end_bytes };
            let has_all = reach.replid == end.replid && reach.offset_bytes >= end.offset_bytes;
            if !has_all {
                if reached.promoted {
                    return Err(TailError::Candidate("it is a primary already".to_owned()));
                }
                if reach.replid != end.replid || applied.offset_bytes < sealed.start_bytes {
                    let missing_bytes = sealed.start_bytes.saturating_sub(applied.offset_bytes);
                    return Err(TailError::Gap { start_bytes: sealed.start_bytes, missing_bytes });
                }
                fetched_bytes += end.offset_bytes - reach.offset_bytes;
                let (tail, fetching) = kept.tail(&applied, end.offset_bytes - applied.offset_bytes);
                let access = self.tail_access(action);
                let offer = Arc::new(self.tails.offer(&action.group, tail.clone(), access));
                let failed = self.keep_offer(action, offer.clone(), fetching);
                let from = self.tail_address(action);
                let read = tokio::select! {
                    biased;
                    read = executor.read_tail(action, &from, &end, deadline.since(now())) => {
                        read.map_err(|e| TailError::Candidate(e.message))
                    }
                    Ok(why) = failed => {
                        // Even an incomplete fetch is worth reading: no other member may have these bytes.
                        let so_far = Position { offset_bytes: tail.end(), ..end.clone() };
                        let read = executor.read_tail(action, &from, &so_far, deadline.since(now())).await;
                        let all = read.is_ok() && so_far.offset_bytes >= end.offset_bytes;
                        if all { Ok(()) } else { Err(TailError::TailNode(why)) }
                    }
                };
                read?;
                offer.withdraw();
            }
            let then = asked.then.filter(|_| sealed.complete);
            let promoted = match then {
                Some(promotion) => promote(&executor, action, promotion, deadline).await,
                None => None,
            };
            let fetched_bytes =
                fetched_bytes.max(self.rescue_starts.bytes_up_to(&action.group, action.epoch, &end));
            Ok(RescueResult { end, fetched_bytes, complete: sealed.complete, promoted })
        })
    }

    /// Performs actions on candidates, only until this node knows that their transition is over. A leader
    /// that acts by itself also needs its quorum lease.
    fn executor(&self, leads: bool) -> ActionExecutor {
        let consensus = self.consensus.clone();
        ActionExecutor::new(self.links.clone()).permitted_by(move |action| {
            (!leads || consensus.has_authority()) && is_rescuing(&consensus, &action.group, action.epoch)
        })
    }

    /// Whether the candidate has a link to a node, which an earlier attempt has left. It may know a member by
    /// another name than the group does, so only the ports are compared.
    fn is_at_tail(&self, group: &GroupName, reached: &MemberReach) -> bool {
        let Some(port) = reached.upstream_port else { return false };
        self.consensus.read(|state| {
            state.groups.get(group).is_some_and(|g| g.spec.members.iter().all(|m| m.address.port != port))
        })
    }

    /// Keeps the offer and its fetch beyond this attempt, because a replica drops an unfinished transaction with its
    /// link. Both end with the rescue, or when the offer no longer stands. The receiver gets why the fetch failed.
    fn keep_offer(
        self: &Arc<Self>,
        action: &Action,
        offer: Arc<TailOffer>,
        fetching: Option<FetchTask>,
    ) -> oneshot::Receiver<String> {
        let (services, group, epoch) = (Arc::downgrade(self), action.group.clone(), action.epoch);
        let is_needed = move || {
            offer.stands() && services.upgrade().is_some_and(|it| is_rescuing(&it.consensus, &group, epoch))
        };
        let (tell, failed) = oneshot::channel();
        let keeping = spawn(async move {
            let needless = async move {
                while is_needed() {
                    sleep(OFFER_CHECK_EVERY).await;
                }
            };
            tokio::select! {
                biased;
                why = failure(fetching) => {
                    // Fails only if the attempt is over.
                    let _ = tell.send(why);
                }
                () = needless => {}
            }
        });
        keeping.detach();
        failed
    }

    pub(super) fn tail_access(&self, action: &Action) -> TailAccess {
        let Action { group, address, .. } = action;
        let unused = self.comparisons.passwords.lock().unused(group);
        self.consensus.read(|state| {
            let members = state.groups.get(group).into_iter().flat_map(|g| &g.spec.members);
            tail_access(&self.latest().redis, group, members.map(|m| &m.name), address, &unused)
        })
    }

    /// Seals a tail on another node. The same request begins to fetch the part that the candidate lacks.
    async fn seal_at(
        &self,
        address: &str,
        action: &Action,
        of: Epoch,
        reach: &Position,
        within: Duration,
    ) -> Result<Source, TailError> {
        let failed = |why: String| TailError::TailNode(why);
        let channel =
            self.peers.channel(address).ok_or_else(|| failed(format!("{address} is no address")))?;
        let request = v1::SealTailRequest {
            group: action.group.as_str().to_owned(),
            epoch: action.epoch.0,
            of_epoch: of.0,
            replid: reach.replid.clone(),
            from_bytes: reach.offset_bytes,
        };
        let mut client = SiteClient::new(channel);
        let first = async {
            let mut parts = client.seal_tail(request).await?.into_inner();
            Ok::<_, tonic::Status>((parts.message().await?, parts))
        };
        let answer = timeout(within.min(SEALED_WITHIN), first).await;
        let answer = answer.map_err(|_| failed(format!("{address} does not answer")))?;
        let (first, parts) = answer.map_err(|status| failed(status.message().to_owned()))?;
        let Some(Part::Sealed(sealed)) = first.and_then(|first| first.part) else {
            return Err(failed(format!("{address} did not send the end of its tail")));
        };
        let sealed = SealedTail {
            replid: sealed.replid,
            start_bytes: sealed.start_bytes,
            end_bytes: sealed.end_bytes,
            complete: sealed.complete,
            run_id: sealed.run_id,
        };
        let chunks = parts.filter_map(|part| async move {
            match part {
                Ok(v1::SealTailResponse { part: Some(Part::Chunk(chunk)) }) => Some(Ok(chunk)),
                Ok(_) => None,
                Err(status) => Some(Err(status)),
            }
        });
        Ok(Source { sealed, kept: TailSource::There { address: address.to_owned(), chunks: chunks.boxed() } })
    }
}

/// What a rescue should do, whichever node performs it.
pub struct RescueRequest<'a> {
    /// The epoch whose stream the tail is of.
    pub of: Epoch,
    /// The promotion that follows once the whole tail is read.
    pub then: Option<&'a Promotion>,
    /// Whether this node acts as the leader. Then it may continue only while its quorum lease is valid.
    pub leads: bool,
}

/// A sealed tail and where its bytes are.
struct Source {
    sealed: SealedTail,
    kept: TailSource,
}

enum TailSource {
    Here(Tail),
    There { address: String, chunks: Chunks },
}

/// Fetches a tail from another node. Dropping the task ends it.
type FetchTask = Task<Result<(), String>>;
type Chunks = BoxStream<'static, Result<v1::TailChunk, tonic::Status>>;

impl Source {
    fn here(
        services: &SiteServices,
        action: &Action,
        of: Epoch,
        reach: &Position,
    ) -> Result<Self, TailError> {
        let (sealed, tail) = services.seal(&action.group, action.epoch, of, reach)?;
        Ok(Self { sealed, kept: TailSource::Here(tail) })
    }
}

impl TailSource {
    /// The tail to offer to the candidate. A tail that another node keeps is copied, and the candidate can
    /// read the copy while it grows, as long as the returned task is alive.
    fn tail(self, from: &Position, bytes: u64) -> (Tail, Option<FetchTask>) {
        let (address, mut chunks) = match self {
            TailSource::Here(tail) => return (tail, None),
            TailSource::There { address, chunks } => (address, chunks),
        };
        let tail = Tail::new(from.replid.clone(), from.offset_bytes, bytes.max(1));
        let (copy, end) = (tail.clone(), from.offset_bytes + bytes);
        let fetching = spawn(async move {
            let poured = pour(&copy, &mut chunks).await.and_then(|()| match copy.end() {
                at if at >= end => Ok(()),
                at => Err(format!("it ended the tail at {at} of {end}")),
            });
            copy.seal();
            poured.map_err(|why| format!("{address}: {why}"))
        });
        (tail, Some(fetching))
    }
}

/// Whether the transition of `epoch` may still need its tail, as far as this node knows.
fn is_rescuing(consensus: &Consensus, group: &GroupName, epoch: Epoch) -> bool {
    consensus.read(|state| {
        let Some(group) = state.groups.get(group) else { return false };
        let rescuing = group
            .transition
            .as_ref()
            .is_some_and(|t| t.epoch == epoch && t.phase <= primacy_core::Phase::Rescue);
        // The request may be ahead of what this node has applied.
        rescuing || state.revision < Revision(epoch.0)
    })
}

/// Why the fetch failed. Never returns if it succeeded, or if nothing is fetched.
async fn failure(fetching: Option<FetchTask>) -> String {
    if let Some(fetching) = fetching {
        match fetching.await {
            Ok(Ok(())) => {}
            Ok(Err(why)) => return why,
            Err(cancelled) => return cancelled.to_string(),
        }
    }
    std::future::pending().await
}

/// A failed promotion leaves the candidate unchanged, and the leader asks for the promotion again.
async fn promote(
    executor: &ActionExecutor,
    action: &Action,
    promotion: &Promotion,
    deadline: Moment,
) -> Option<(PromotionResult, Duration)> {
    let began = now();
    match executor.promote(action, promotion, deadline.since(began)).await {
        Ok(promoted) => Some((promoted, now().since(began))),
        Err(error) => {
            tracing::warn!(group = %action.group, member = %action.member, error = error.message, "the candidate is not promoted yet; the leader tries again");
            None
        }
    }
}

/// Appends what the other node sends.
async fn pour(tail: &Tail, chunks: &mut Chunks) -> Result<(), String> {
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|status| status.message().to_owned())?;
        tail.append(chunk.at_bytes, &chunk.data).map_err(|gap| gap.to_string())?;
    }
    Ok(())
}

/// Sends how far a tail reaches, without its bytes. With `follow`, sends it again at each change and as a
/// sign of life, until the tail is sealed.
async fn send_ends(
    tail: &Tail,
    follow: bool,
    chunks: &tokio::sync::mpsc::Sender<Result<v1::TailChunk, tonic::Status>>,
) {
    let mut progress = tail.progress();
    loop {
        let last = !follow || tail.sealed();
        let at_bytes = *progress.borrow_and_update();
        if chunks.send(Ok(v1::TailChunk { at_bytes, data: Bytes::new() })).await.is_err() || last {
            return;
        }
        tail.want(at_bytes + 1);
        // The end is sent again even if the tail did not grow.
        let _ = timeout(SIGN_OF_LIFE_EVERY, progress.changed()).await;
    }
}

/// A copy begins at the offset of a standby. That is ahead of the witness, which reads late unless a reader waits.
async fn until_filled(tail: &Tail, offset: u64) {
    let mut progress = tail.progress();
    tail.want(offset);
    while tail.end() < offset && !tail.sealed() && progress.changed().await.is_ok() {}
}

/// Sends the bytes of a tail after `from`. With `follow`, continues as the tail grows until it is sealed, and
/// sends an empty chunk as a sign of life.
pub fn send(
    tail: Tail,
    from: u64,
    follow: bool,
    chunks: &tokio::sync::mpsc::Sender<Result<v1::TailChunk, tonic::Status>>,
) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        if from == FROM_ITS_END {
            return send_ends(&tail, follow, chunks).await;
        }
        if follow {
            let _ = timeout(SIGN_OF_LIFE_EVERY, until_filled(&tail, from)).await;
        }
        let mut progress = tail.progress();
        let mut at_bytes = from;
        let mut greet = follow;
        loop {
            match tail.read(at_bytes, CHUNK_BYTES_MAX) {
                Read::Bytes(data) => {
                    let next = at_bytes + data.len() as u64;
                    if chunks.send(Ok(v1::TailChunk { at_bytes, data })).await.is_err() {
                        return;
                    }
                    at_bytes = next;
                }
                Read::AtEnd | Read::Sealed if greet => {
                    greet = false;
                    if chunks.send(Ok(v1::TailChunk { at_bytes, data: Bytes::new() })).await.is_err() {
                        return;
                    }
                }
                Read::AtEnd if follow => {
                    tail.want(at_bytes + 1);
                    greet = timeout(SIGN_OF_LIFE_EVERY, progress.changed()).await.is_err();
                }
                Read::AtEnd | Read::Sealed => return,
                Read::Gone { start } => {
                    let gone = format!("the tail begins at {start} now, {at_bytes} was asked for");
                    // Fails only if the receiver is gone.
                    let _ = chunks.send(Err(tonic::Status::out_of_range(gone))).await;
                    return;
                }
                Read::Ahead { end } => {
                    let early = format!("the tail ends at {end}, {at_bytes} was asked for");
                    let _ = chunks.send(Err(tonic::Status::out_of_range(early))).await;
                    return;
                }
            }
        }
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn a_request_for_the_end_is_answered_without_bytes() {
        let tail = Tail::new("h".to_owned(), 3, 1 << 20);
        tail.append(3, b"abcd").unwrap();
        let (chunks, mut sent) = tokio::sync::mpsc::channel(1);
        let sending = tokio::spawn({
            let tail = tail.clone();
            async move { send(tail, FROM_ITS_END, true, &chunks).await }
        });
        let mut next =
            async || sent.recv().await.map(|chunk| chunk.map(|c| (c.at_bytes, c.data.len())).unwrap());
        assert_eq!(next().await, Some((7, 0)));
        tail.append(7, b"ef").unwrap();
        while next().await != Some((9, 0)) {}
        tail.seal();
        while let Some(end) = next().await {
            assert_eq!(end, (9, 0));
        }
        sending.await.unwrap();
    }

    #[tokio::test]
    async fn a_follower_that_is_ahead_waits_for_the_tail() {
        let tail = Tail::new("h".to_owned(), 3, 1 << 20);
        let (chunks, mut sent) = tokio::sync::mpsc::channel(2);
        let mut sending = send(tail.clone(), 5, true, &chunks);
        assert!(futures::FutureExt::now_or_never(&mut sending).is_none());
        tail.append(3, b"abcd").unwrap();
        tail.seal();
        sending.await;
        assert_eq!(sent.recv().await.unwrap().unwrap(), v1::TailChunk { at_bytes: 5, data: "cd".into() });
    }
}
