//! Durability trackers: one that a test controls, and one that asks a real Redis.

use super::resp::Resp;
use futures::FutureExt;
use futures::future::BoxFuture;
use primacy_relay::{DurabilityTracker, StreamEnd};
use primacy_resp::Value;
use primacy_runtime::watch;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, mpsc, oneshot};

/// Longer than any test.
const PATIENCE: Duration = Duration::from_hours(1);

/// A barrier that waits for the test's answer.
pub type BarrierReply = oneshot::Sender<io::Result<StreamEnd>>;

/// A confirmation that waits for the test's answer, and its offset.
pub type ConfirmationReply = (u64, oneshot::Sender<io::Result<()>>);

/// A tracker whose every answer comes from the test.
pub struct ManualTracker {
    asked: mpsc::UnboundedSender<BarrierReply>,
    covered: watch::Sender<u64>,
    in_flight: Arc<AtomicUsize>,
    pub in_flight_max: Arc<AtomicUsize>,
    patience: Duration,
    pub is_leased: AtomicBool,
    confirming: mpsc::UnboundedSender<ConfirmationReply>,
    pub confirmations: Mutex<mpsc::UnboundedReceiver<ConfirmationReply>>,
}

impl ManualTracker {
    pub fn new() -> (Arc<ManualTracker>, mpsc::UnboundedReceiver<BarrierReply>) {
        Self::patient_for(PATIENCE)
    }

    pub fn patient_for(patience: Duration) -> (Arc<ManualTracker>, mpsc::UnboundedReceiver<BarrierReply>) {
        let (asked, questions) = mpsc::unbounded_channel();
        let covered = watch::channel(0).0;
        let (confirming, confirmations) = mpsc::unbounded_channel();
        let steered = ManualTracker {
            asked,
            covered,
            in_flight: Arc::default(),
            in_flight_max: Arc::default(),
            patience,
            is_leased: AtomicBool::new(true),
            confirming,
            confirmations: Mutex::new(confirmations),
        };
        (Arc::new(steered), questions)
    }

    pub fn cover_up_to(&self, offset: u64) {
        self.covered.send(offset);
    }
}

impl DurabilityTracker for ManualTracker {
    fn barrier(&self) -> BoxFuture<'static, io::Result<StreamEnd>> {
        let (answer, answered) = oneshot::channel();
        let in_flight = self.in_flight.clone();
        self.in_flight_max.fetch_max(in_flight.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
        let _ = self.asked.send(answer);
        async move {
            let answer = answered.await.unwrap_or_else(|_| Err(io::Error::other("the test gave up")));
            in_flight.fetch_sub(1, Ordering::SeqCst);
            answer
        }
        .boxed()
    }

    fn covered(&self) -> watch::Receiver<u64> {
        self.covered.subscribe()
    }

    fn is_leased(&self) -> bool {
        self.is_leased.load(Ordering::SeqCst)
    }

    fn confirm(&self, offset: u64) -> BoxFuture<'static, io::Result<()>> {
        let (answer, answered) = oneshot::channel();
        let _ = self.confirming.send((offset, answer));
        async move { answered.await.unwrap_or_else(|_| Err(io::Error::other("the test gave up"))) }.boxed()
    }

    fn needs_none(&self, said: &[u8]) -> bool {
        said.starts_with(b"free")
    }

    fn want(&self, _: u64) {}

    fn patience(&self) -> Duration {
        self.patience
    }
}

/// Asks a Redis for its offset over its own connection. The test sets the durable offset.
pub struct RedisTracker {
    connection: Arc<Mutex<Resp>>,
    pub covered: watch::Sender<u64>,
    /// Marks each answered offset as durable at once, like a copy of the stream that never lags.
    covers_itself: bool,
}

impl RedisTracker {
    pub async fn new(redis: SocketAddr, covers_itself: bool) -> Arc<RedisTracker> {
        let connection = Arc::new(Mutex::new(Resp::connect(redis).await.expect("Redis is there")));
        Arc::new(RedisTracker { connection, covered: watch::channel(0).0, covers_itself })
    }

    /// The current end of the stream.
    pub async fn offset(&self) -> u64 {
        ask(&self.connection).await.expect("Redis answers")
    }
}

async fn ask(connection: &Mutex<Resp>) -> io::Result<u64> {
    match connection.lock().await.call(&["ROLE"]).await? {
        Value::Array(role) => match role.get(1) {
            Some(Value::Number(offset)) => Ok(*offset as u64),
            other => Err(io::Error::other(format!("{other:?} is no offset"))),
        },
        other => Err(io::Error::other(format!("{other:?} is no role"))),
    }
}

impl DurabilityTracker for RedisTracker {
    fn barrier(&self) -> BoxFuture<'static, io::Result<StreamEnd>> {
        let connection = self.connection.clone();
        let covered = self.covers_itself.then(|| self.covered.clone());
        async move {
            let offset = ask(&connection).await?;
            if let Some(covered) = covered {
                covered.send(offset);
            }
            Ok(StreamEnd::At(offset))
        }
        .boxed()
    }

    fn covered(&self) -> watch::Receiver<u64> {
        self.covered.subscribe()
    }

    fn is_leased(&self) -> bool {
        true
    }

    fn confirm(&self, _: u64) -> BoxFuture<'static, io::Result<()>> {
        std::future::ready(Err(io::Error::other("there is no standby"))).boxed()
    }

    fn needs_none(&self, said: &[u8]) -> bool {
        said.starts_with(b"free")
    }

    fn want(&self, _: u64) {}

    fn patience(&self) -> Duration {
        PATIENCE
    }
}
