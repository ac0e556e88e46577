//! A process that freezes and wakes long after its lease has ended passes nothing on, even before any timer
//! has run.
//!
//! The test sets the clock, and timers never fire. Only the check of the clock before each write holds the
//! bytes back.

use crate::common::{TestGate, read_to_the_end, soon, upstream_to};
use futures::FutureExt;
use futures::future::BoxFuture;
use primacy_base::{Moment, WallTime};
use primacy_relay::Upstream;
use primacy_runtime::{Backend, Job, Socket, install};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const LEASE_END: Moment = Moment(1_000_000);

/// tokio with a clock that stands still until the test sets it.
#[derive(Default)]
struct ManualClock {
    now_us: AtomicU64,
}

impl ManualClock {
    fn wake_after_ten_seconds(&self) {
        self.now_us.store(LEASE_END.0 + 10_000_000, Ordering::SeqCst);
    }
}

impl Backend for ManualClock {
    fn now(&self) -> Moment {
        Moment(self.now_us.load(Ordering::SeqCst))
    }
    fn wall(&self) -> WallTime {
        WallTime(0)
    }
    fn random_u64(&self) -> u64 {
        4
    }
    fn spawn(&self, job: Job) {
        tokio::spawn(job);
    }
    fn sleep_until(&self, _: Moment) -> BoxFuture<'static, ()> {
        std::future::pending().boxed()
    }
    fn connect(&self, authority: &str) -> BoxFuture<'static, io::Result<Socket>> {
        TcpStream::connect(authority.to_owned()).map(|stream| stream.map(Socket::from)).boxed()
    }
}

/// A client and its target with a gate between them, after one byte has passed.
async fn connected() -> (TestGate, TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let upstream = Upstream { until: LEASE_END, ..upstream_to(listener.local_addr().unwrap()) };
    let fixture = TestGate::new(Some(upstream)).await;
    let mut client = fixture.client().await;
    client.write_all(b"a").await.unwrap();
    let (mut target, _) = soon("the gate", listener.accept()).await.unwrap();
    let mut said = [0];
    soon("a byte", target.read_exact(&mut said)).await.unwrap();
    (fixture, client, target)
}

#[tokio::test]
async fn a_request_is_not_relayed_after_the_lease_ended() {
    let clock = Arc::new(ManualClock::default());
    let _installed = install(clock.clone());
    let (fixture, mut client, mut target) = connected().await;
    clock.wake_after_ten_seconds();
    client.write_all(b"late").await.unwrap();
    assert_eq!(read_to_the_end(&mut target).await, b"");
    assert_eq!(read_to_the_end(&mut client).await, b"");
    assert_eq!(fixture.gate.stats().sent_bytes_total, 1);
}

#[tokio::test]
async fn a_reply_is_not_relayed_after_the_lease_ended() {
    let clock = Arc::new(ManualClock::default());
    let _installed = install(clock.clone());
    let (_stand, mut client, mut target) = connected().await;
    clock.wake_after_ten_seconds();
    target.write_all(b"late").await.unwrap();
    assert_eq!(read_to_the_end(&mut client).await, b"");
}

#[tokio::test]
async fn a_new_connection_is_refused_after_the_lease_ended() {
    let clock = Arc::new(ManualClock::default());
    let _installed = install(clock.clone());
    let (fixture, _client, _target) = connected().await;
    clock.wake_after_ten_seconds();
    assert_eq!(read_to_the_end(&mut fixture.client().await).await, b"");
    assert_eq!(fixture.gate.stats().refused_total, 1);
}
