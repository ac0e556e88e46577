//! Rewinds a member, and finds the stream that it has missed: in the tail of the witness, and before that in the backup.
//!
//! A reader at the primary would count for its fence, and a group may have no other standby. The witness reads there anyway.

use super::{SiteServices, tails};
use futures::future::{BoxFuture, Either, select};
use futures::{StreamExt, TryStreamExt};
use primacy_backup_store::Stretch;
use primacy_core::{Action, Position, RewindEnd, RewindOrder};
use primacy_redis::RewindFeed;
use primacy_wire::v1;
use primacy_wire::v1::site_client::SiteClient;
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::mpsc::{self, Sender};
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::Bytes;
use tonic::{Code, Status};

const CHUNKS_MAX: usize = 4;

type Chunks = Sender<Result<Bytes, String>>;

impl SiteServices {
    /// Rewinds the member of the action. An error says why the rewind could not begin.
    pub fn rewind<'a>(
        self: &'a Arc<Self>,
        action: &'a Action,
        order: &'a RewindOrder,
    ) -> BoxFuture<'a, Result<RewindEnd, String>> {
        Box::pin(async move {
            let (chunks, stream) = mpsc::channel(CHUNKS_MAX);
            let fetching = pin!(async move {
                let Err(why) = self.fetch_missed(action, order, &chunks).await;
                // Fails only if the rewind is over.
                let _ = chunks.send(Err(why)).await;
            });
            let (address, access) = (self.tail_address(action), self.tail_access(action));
            let feed = RewindFeed { tails: &self.tails, address, access };
            let executor = self.standby_executor();
            let end = match select(
                executor.rewind(action, order, feed, ReceiverStream::new(stream).boxed()),
                fetching,
            )
            .await
            {
                Either::Left((end, _)) => end?,
                Either::Right(((), rewinding)) => rewinding.await?,
            };
            let Action { group, member, .. } = action;
            match &end {
                RewindEnd::Done { keys, bytes } => {
                    tracing::info!(%group, %member, keys, bytes, "a member is rewound");
                }
                RewindEnd::DoneWithoutReport => {}
                RewindEnd::GivenUp(why) => tracing::info!(%group, %member, %why, "a rewind is given up"),
            }
            Ok(end)
        })
    }

    /// Sends the stream after the fork, until it has no source. The tail moves on while the store is read, so they take turns.
    async fn fetch_missed(
        &self,
        action: &Action,
        order: &RewindOrder,
        chunks: &Chunks,
    ) -> Result<std::convert::Infallible, String> {
        let mut at = order.fork.clone();
        loop {
            let before = at.offset_bytes;
            let status = self.fetch_from_witness(action, order, &mut at, chunks).await;
            if status.code() != Code::OutOfRange {
                return Err(format!(
                    "the witness n{} did not send the stream: {}",
                    order.witness,
                    status.message()
                ));
            }
            let has_backup = self.consensus.read(|state| {
                state.groups.get(&action.group).is_some_and(|group| group.spec.backup().is_some())
            });
            if !has_backup {
                return Err(
                    "it has missed more than `tail_max` keeps, and the group has no backup".to_owned()
                );
            }
            self.fetch_from_store(action, order, &mut at, chunks)
                .await
                .map_err(|why| format!("the backup cannot be read: {why}"))?;
            if at.offset_bytes == before {
                return Err(
                    "neither the witness nor the backup has all of the stream that it has missed".to_owned()
                );
            }
        }
    }

    /// Returns why the tail has ended.
    async fn fetch_from_witness(
        &self,
        action: &Action,
        order: &RewindOrder,
        at: &mut Position,
        chunks: &Chunks,
    ) -> Status {
        let (own, arriving) = mpsc::channel(CHUNKS_MAX);
        let from_bytes = at.offset_bytes;
        let forward = async {
            let mut arriving = if order.witness == self.me {
                ReceiverStream::new(arriving).boxed()
            } else {
                let request = v1::FetchTailRequest {
                    group: action.group.to_string(),
                    of_epoch: action.epoch.0,
                    replid: order.replid.clone(),
                    from_bytes,
                    follow: true,
                };
                let channel = self
                    .channel_to(order.witness)
                    .ok_or_else(|| Status::not_found("it is not in the cluster"))?;
                SiteClient::new(channel).fetch_tail(request).await?.into_inner().boxed()
            };
            while let Some(chunk) = arriving.try_next().await? {
                (at.offset_bytes, at.replid) =
                    (at.offset_bytes + chunk.data.len() as u64, order.replid.clone());
                chunks.send(Ok(chunk.data)).await.map_err(|_| Status::cancelled("the rewind is over"))?;
            }
            Ok(())
        };
        let tail = self
            .tail(&action.group, action.epoch)
            .filter(|tail| order.witness == self.me && tail.replid() == order.replid);
        let send_own = async move {
            if let Some(tail) = tail {
                tails::send(tail, from_bytes, true, &own).await;
            }
        };
        let (forwarded, ()) = futures::join!(forward, send_own);
        forwarded.err().unwrap_or_else(|| Status::unavailable("its tail has ended"))
    }

    async fn fetch_from_store(
        &self,
        action: &Action,
        order: &RewindOrder,
        at: &mut Position,
        chunks: &Chunks,
    ) -> Result<(), String> {
        let backup = self.open_backup(&action.group).await?;
        for Stretch { start, end_bytes, mut pieces } in
            backup.continuation(at, &order.replid).await.map_err(|error| error.to_string())?
        {
            while let Some(piece) = pieces.try_next().await.map_err(|error| error.to_string())? {
                chunks.send(Ok(piece)).await.map_err(|_| "the rewind is over")?;
            }
            *at = Position { offset_bytes: end_bytes, ..start };
        }
        Ok(())
    }
}
