//! What happens to held replies when the target is replaced, is lost, or is too busy to report the end of its
//! stream.

use crate::common::tracker::{BarrierReply, ManualTracker};
use crate::common::{
    TestGate, WordScanner, eventually, held_upstream_to, in_time, read_to_the_end, server, soon,
};
use primacy_base::Epoch;
use primacy_relay::{EVERYTHING, RelayMode, StreamEnd, Upstream};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::UnboundedReceiver;

/// A gate that holds replies, and both ends of one connection to its first target.
struct SwitchFixture {
    fixture: TestGate,
    upstream: Upstream,
    tracker: Arc<ManualTracker>,
    questions: UnboundedReceiver<BarrierReply>,
    client: TcpStream,
    target: TcpStream,
}

impl SwitchFixture {
    async fn new() -> SwitchFixture {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (tracker, questions) = ManualTracker::new();
        let mut upstream = held_upstream_to(listener.local_addr().unwrap(), tracker.clone());
        upstream.scanner = Some(|| Box::new(WordScanner));
        let fixture = TestGate::new(Some(upstream.clone())).await;
        let client = fixture.client().await;
        let (target, _) = soon("the gate", listener.accept()).await.unwrap();
        SwitchFixture { fixture, upstream, tracker, questions, client, target }
    }

    fn turn_to(&self, passing: RelayMode) {
        self.fixture.upstream.send(Some(Upstream { passing, ..self.upstream.clone() }));
    }

    /// Another target becomes the primary, under the next epoch.
    async fn replace(&self) {
        let (next, _) = server(|stream| async move { drop(stream) }).await;
        let epoch = Epoch(self.upstream.epoch.0 + 1);
        let (tracker, _) = ManualTracker::new();
        self.fixture.upstream.send(Some(Upstream { epoch, ..held_upstream_to(next, tracker) }));
    }

    async fn answer(&mut self, end: io::Result<StreamEnd>) {
        soon("a question", self.questions.recv()).await.unwrap().send(end).unwrap();
    }

    async fn client_hears(&mut self, expected: &[u8]) {
        let mut heard = vec![0; expected.len()];
        soon("a reply", self.client.read_exact(&mut heard)).await.unwrap();
        assert_eq!(heard, expected);
    }

    async fn holds(&self, bytes: u64) {
        eventually("the gate to hold that much", async || self.fixture.gate.stats().held_bytes == bytes)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn during_a_switchover_replies_pass_and_requests_do_not() {
    let mut scene = SwitchFixture::new().await;
    scene.target.write_all(b"popped").await.unwrap();
    scene.answer(Ok(StreamEnd::At(100))).await;
    scene.turn_to(RelayMode::Replies);
    eventually("the gate to be shut", async || scene.fixture.gate.is_closed()).await;
    scene.client.write_all(b"next request").await.unwrap();
    scene.tracker.cover_up_to(100);
    scene.client_hears(b"popped").await;
    scene.target.write_all(b"late").await.unwrap();
    scene.holds(4).await;
    scene.tracker.cover_up_to(EVERYTHING);
    scene.replace().await;
    let mut requests = Vec::new();
    soon("the end of requests", scene.target.read_to_end(&mut requests)).await.unwrap();
    assert_eq!(requests, b"", "the request belongs to the next target");
    scene.target.write_all(b" words").await.unwrap();
    drop(scene.target);
    assert_eq!(read_to_the_end(&mut scene.client).await, b"late words");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolled_back_switchover_keeps_every_connection() {
    let mut scene = SwitchFixture::new().await;
    scene.turn_to(RelayMode::Replies);
    eventually("the gate to be shut", async || scene.fixture.gate.is_closed()).await;
    scene.client.write_all(b"request").await.unwrap();
    scene.target.write_all(b"reply").await.unwrap();
    scene.answer(Err(io::Error::other("it says nothing while it is fenced"))).await;
    scene.turn_to(RelayMode::All);
    let mut request = [0; 7];
    soon("the request", scene.target.read_exact(&mut request)).await.unwrap();
    scene.answer(Ok(StreamEnd::At(0))).await;
    scene.client_hears(b"reply").await;
    assert_eq!(scene.fixture.gate.stats().cut_total, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_of_a_fenced_target_ends_the_connection_and_is_not_relayed() {
    let mut scene = SwitchFixture::new().await;
    scene.target.write_all(b"done refused").await.unwrap();
    scene.holds(12).await;
    scene.turn_to(RelayMode::Replies);
    scene.holds(5).await;
    scene.tracker.cover_up_to(EVERYTHING);
    scene.replace().await;
    assert_eq!(read_to_the_end(&mut scene.client).await, b"done ");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redirect_is_not_relayed_while_the_gate_serves_nor_among_the_last_replies() {
    let mut scene = SwitchFixture::new().await;
    scene.target.write_all(b"done moved").await.unwrap();
    scene.answer(Ok(StreamEnd::At(0))).await;
    assert_eq!(read_to_the_end(&mut scene.client).await, b"done ");

    let mut scene = SwitchFixture::new().await;
    scene.target.write_all(b"popped ").await.unwrap();
    scene.holds(7).await;
    scene.turn_to(RelayMode::Replies);
    scene.tracker.cover_up_to(EVERYTHING);
    scene.replace().await;
    scene.client_hears(b"popped ").await;
    scene.target.write_all(b"moved").await.unwrap();
    assert_eq!(read_to_the_end(&mut scene.client).await, b"");
}

#[tokio::test(flavor = "multi_thread")]
async fn held_replies_of_a_lost_target_pass_if_the_next_primary_has_their_writes() {
    let mut scene = SwitchFixture::new().await;
    scene.target.write_all(b"kept").await.unwrap();
    scene.answer(Ok(StreamEnd::At(100))).await;
    scene.target.write_all(b"unknown").await.unwrap();
    scene.holds(11).await;
    drop(scene.target);
    scene.questions.recv().await.unwrap().send(Err(io::Error::other("it is gone"))).unwrap();
    scene.fixture.upstream.send(Some(Upstream { passing: RelayMode::HeldReplies, ..scene.upstream.clone() }));
    scene.tracker.cover_up_to(100);
    assert_eq!(read_to_the_end(&mut scene.client).await, b"kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn held_replies_are_dropped_if_the_next_primary_lacks_their_writes() {
    let mut scene = SwitchFixture::new().await;
    scene.target.write_all(b"lost").await.unwrap();
    scene.answer(Ok(StreamEnd::At(100))).await;
    scene.turn_to(RelayMode::HeldReplies);
    scene.tracker.cover_up_to(99);
    scene.replace().await;
    assert_eq!(read_to_the_end(&mut scene.client).await, b"");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_without_held_replies_ends_at_once_when_the_target_is_lost() {
    let mut scene = SwitchFixture::new().await;
    scene.turn_to(RelayMode::HeldReplies);
    assert_eq!(read_to_the_end(&mut scene.client).await, b"");
}

#[tokio::test(flavor = "multi_thread")]
async fn held_replies_are_dropped_when_the_lease_ends() {
    let mut scene = SwitchFixture::new().await;
    scene.target.write_all(b"late").await.unwrap();
    scene.answer(Ok(StreamEnd::At(100))).await;
    let until = Some(in_time(Duration::from_millis(50)));
    scene.fixture.upstream.send(Some(Upstream {
        passing: RelayMode::Replies,
        until,
        ..scene.upstream.clone()
    }));
    assert_eq!(read_to_the_end(&mut scene.client).await, b"");
    assert_eq!(scene.fixture.gate.stats().held_bytes, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn replies_that_need_not_be_held_pass_at_once_and_in_order() {
    let mut scene = SwitchFixture::new().await;
    scene.target.write_all(b"free").await.unwrap();
    scene.client_hears(b"free").await;
    assert_eq!(scene.fixture.gate.stats().barriers_total, 0);
    scene.target.write_all(b"held").await.unwrap();
    // A later question would cover both replies.
    let asked = soon("a question", scene.questions.recv()).await.unwrap();
    scene.target.write_all(b"free").await.unwrap();
    scene.holds(8).await;
    scene.tracker.cover_up_to(100);
    asked.send(Ok(StreamEnd::At(100))).unwrap();
    scene.client_hears(b"held").await;
    scene.answer(Ok(StreamEnd::At(100))).await;
    scene.client_hears(b"free").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replies_of_a_target_that_stays_busy_are_released() {
    let mut scene = SwitchFixture::new().await;
    scene.target.write_all(b"hello").await.unwrap();
    let mut questions = std::mem::replace(&mut scene.questions, tokio::sync::mpsc::unbounded_channel().1);
    let answering = tokio::spawn(async move {
        while let Some(asked) = questions.recv().await {
            let _ = asked.send(Ok(StreamEnd::Busy));
        }
    });
    scene.client_hears(b"hello").await;
    scene.target.write_all(b"again").await.unwrap();
    scene.client_hears(b"again").await;
    answering.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn barriers_slow_down_when_the_target_echoes_each_of_them() {
    let mut scene = SwitchFixture::new().await;
    let began = Instant::now();
    for _ in 0..80 {
        scene.target.write_all(b"asked").await.unwrap();
        scene.answer(Ok(StreamEnd::At(0))).await;
        scene.client_hears(b"asked").await;
    }
    assert!(began.elapsed() >= Duration::from_millis(200), "80 questions took {:?}", began.elapsed());
}
