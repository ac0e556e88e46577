#![allow(clippy::unwrap_used, clippy::panic)]
use super::*;
use primacy_runtime::{Task, Unsent};
use std::future::poll_fn;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const DEADLINE: Duration = Duration::from_secs(10);

fn raw(stream: impl Stream + 'static) -> Raw {
    Raw { stream: Box::new(stream), inbox: None, ending: Arc::default() }
}

/// A socket that fills a tail over TCP, and the other end of its connection.
async fn over_tcp() -> (Socket, Tail, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let authority = listener.local_addr().unwrap().to_string();
    let (stream, inbox) =
        primacy_runtime::connect_with_inbox(&authority, DEADLINE, Unsent::Forgotten).await.unwrap();
    let ending = Arc::default();
    let stream = Box::new(crate::link::Recording::new(stream, Arc::clone(&ending)));
    let socket = Socket::open_until(now().after(Duration::from_mins(1)), None);
    let tail = Tail::new("a".into(), 0, 100 << 20);
    assert!(inbox.is_some() && socket.install(Raw { stream, inbox, ending }));
    assert!(socket.pour_into(tail.clone()));
    (socket, tail, listener.accept().await.unwrap().0)
}

/// Reads until the end, and only when it is woken.
fn keep_reading(socket: &Socket) -> Task<(usize, Option<LinkEnd>)> {
    let socket = socket.clone();
    primacy_runtime::spawn(async move {
        let mut reads = 0;
        while let Ok(1..) = poll_fn(|cx| socket.poll_fill(cx)).await {
            reads += 1;
        }
        (reads, socket.ended())
    })
}

async fn reached(tail: &Tail, offset: u64) {
    let mut progress = tail.progress();
    let reached = primacy_runtime::timeout(DEADLINE, progress.wait_for(|end| *end >= offset)).await;
    assert!(reached.is_ok(), "the tail stays at {} and {offset} is waited for", tail.end());
}

#[tokio::test]
async fn a_socket_sends_nothing_after_its_time_is_over() {
    let (ours, mut theirs) = tokio::io::duplex(64);
    let mut socket = Socket::open_until(now().after(Duration::from_millis(20)), None);
    assert!(socket.install(raw(ours)));
    socket.write_all(b"in time").await.unwrap();
    // No timer runs meanwhile, as in a stopped process.
    while now() < socket.until() {
        std::thread::yield_now();
    }
    socket.write_all(b"late").await.unwrap_err();
    assert!(!socket.keep_until(now().after(Duration::from_mins(1))));
    socket.write_all(b"still late").await.unwrap_err();
    socket.shut();
    let mut heard = Vec::new();
    theirs.read_to_end(&mut heard).await.unwrap();
    assert_eq!(heard, b"in time");
}

#[tokio::test]
async fn bytes_that_arrived_are_in_the_tail_after_shut() {
    let (ours, mut theirs) = tokio::io::duplex(64);
    let socket = Socket::open_until(now().after(Duration::from_mins(1)), None);
    let tail = Tail::new("a".into(), 0, 1000);
    assert!(socket.install(raw(ours)) && socket.pour_into(tail.clone()));
    theirs.write_all(b"last words").await.unwrap();
    assert_eq!((socket.shut(), tail.end()), (None, 10));
    assert!(!socket.pour_into(tail));
    let (ours, _theirs) = tokio::io::duplex(64);
    assert!(!socket.install(raw(ours)));
}

/// No timer reads the socket in this test, so a lost wake-up shows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_waits_for_an_offset_is_woken_without_a_timer() {
    let (socket, tail, mut theirs) = over_tcp().await;
    let reading = keep_reading(&socket);
    let (mut sent, mut seed) = (0, 1_u64);
    for round in 0..3_000 {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let bytes = 1 + (seed >> 33) as usize % if round % 50 == 0 { 300_000 } else { 700 };
        let waited = sent + 1 + (seed >> 20) % bytes as u64;
        // The reader asks before the bytes come, while they come, or after.
        if round % 3 == 0 {
            tail.want(waited);
        }
        let block = vec![7; bytes];
        let sending = theirs.write_all(&block);
        let waiting = async {
            if round % 3 == 1 {
                tail.want(waited);
            }
            reached(&tail, waited).await;
        };
        if round % 3 == 2 {
            sending.await.unwrap();
            tail.want(waited);
            reached(&tail, waited).await;
        } else {
            tokio::join!(async { sending.await.unwrap() }, waiting);
        }
        sent += bytes as u64;
    }
    drop(theirs);
    assert_eq!(reading.await.unwrap().1, Some(LinkEnd::Eof));
    assert_eq!(tail.end(), sent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_reader_is_seldom_woken_while_no_offset_is_awaited() {
    let (socket, tail, mut theirs) = over_tcp().await;
    let reading = keep_reading(&socket);
    for _ in 0..2_000 {
        theirs.write_all(&[7; 100]).await.unwrap();
    }
    drop(theirs);
    let (reads, end) = reading.await.unwrap();
    assert_eq!((tail.end(), end), (200_000, Some(LinkEnd::Eof)));
    assert!(reads < 200, "{reads} reads for 2000 arrivals");
}

#[tokio::test]
async fn bytes_that_woke_no_reader_are_in_the_tail_after_shut() {
    let (socket, tail, mut theirs) = over_tcp().await;
    theirs.write_all(b"last words").await.unwrap();
    assert_eq!((socket.shut(), tail.end()), (None, 10));
}

/// A reset does not prove a death. The kernel reports it only once, so the first read that gets it must
/// record it.
#[tokio::test]
async fn a_reset_is_recorded_and_the_bytes_before_it_are_kept() {
    for looks in [false, true] {
        let (socket, tail, mut theirs) = over_tcp().await;
        theirs.write_all(b"last words").await.unwrap();
        theirs.set_zero_linger().unwrap();
        drop(theirs);
        if looks {
            while socket.ended().is_none() {
                socket.look();
            }
        }
        assert_eq!(keep_reading(&socket).await.unwrap().1, Some(LinkEnd::Reset), "looks: {looks}");
        assert_eq!(tail.end(), 10);
    }
}
