//! When a gate is open, and that it is closed otherwise.

use crate::common::{
    SOON, TestGate, address_of, echo, eventually, exchange, in_time, options, read_to_the_end, soon,
    upstream_to,
};
use primacy_base::Epoch;
use primacy_relay::{GateOptions, Upstream};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;

const LEASE: Duration = Duration::from_millis(200);

fn leased(target: SocketAddr, lease: Duration) -> Upstream {
    Upstream { until: in_time(lease), ..upstream_to(target) }
}

#[tokio::test(flavor = "multi_thread")]
async fn bytes_pass_both_ways() {
    let fixture = TestGate::new(Some(upstream_to(echo().await))).await;
    let mut client = fixture.echoed_client().await;
    let block: Vec<u8> = (0..100_000_u32).map(|n| n as u8).collect();
    assert_eq!(exchange(&mut client, &block).await.unwrap(), block);
    let stats = fixture.gate.stats();
    assert_eq!((stats.open, fixture.gate.connections()), (1, 1));
    eventually("both ways to be counted", async || {
        let stats = fixture.gate.stats();
        (stats.sent_bytes_total, stats.received_bytes_total) == (100_001, 100_001)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_upstream_a_connection_is_closed_at_once() {
    let fixture = TestGate::new(None).await;
    let mut client = fixture.client().await;
    assert_eq!(soon("the end", client.read(&mut [0])).await.unwrap(), 0);
    let stats = fixture.gate.stats();
    assert_eq!((stats.refused_total, stats.accepted_total, stats.open), (1, 0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_lease_does_not_open_the_gate() {
    let fixture = TestGate::new(None).await;
    fixture.upstream.send(Some(leased(echo().await, Duration::ZERO)));
    assert_eq!(read_to_the_end(&mut fixture.client().await).await, b"");
    assert_eq!(fixture.gate.stats().accepted_total, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_the_lease_ends_every_connection() {
    let target = echo().await;
    let fixture = TestGate::new(Some(upstream_to(target))).await;
    let mut clients = Vec::new();
    for _ in 0..20 {
        clients.push(fixture.echoed_client().await);
    }
    fixture.upstream.send(Some(leased(target, LEASE)));
    for client in &mut clients {
        assert_eq!(read_to_the_end(client).await, b"");
    }
    assert!(fixture.upstream.borrow().as_ref().unwrap().until <= in_time(Duration::ZERO));
    eventually("the places to be free", async || fixture.gate.connections() == 0).await;
    assert_eq!(fixture.gate.stats().cut_total, 20);
    assert_eq!(read_to_the_end(&mut fixture.client().await).await, b"");
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_renewal_keeps_connections() {
    let target = echo().await;
    let fixture = TestGate::new(Some(leased(target, 5 * LEASE))).await;
    let mut client = fixture.echoed_client().await;
    let began = std::time::Instant::now();
    // Renews for longer than several leases last.
    while began.elapsed() < 12 * LEASE {
        fixture.upstream.send(Some(leased(target, 5 * LEASE)));
        assert_eq!(exchange(&mut client, b"still here").await.unwrap(), b"still here");
        tokio::time::sleep(LEASE / 10).await;
    }
    assert_eq!(fixture.gate.stats().cut_total, 0);
    assert_eq!(read_to_the_end(&mut client).await, b"");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_or_missing_upstream_ends_every_connection() {
    let (target, other) = (echo().await, echo().await);
    let upstreams = [
        None,
        Some(Upstream { epoch: Epoch(8), ..upstream_to(target) }),
        Some(Upstream { target: address_of(other), ..upstream_to(target) }),
    ];
    for upstream in upstreams {
        let fixture = TestGate::new(Some(upstream_to(target))).await;
        let mut client = fixture.echoed_client().await;
        let opens_again = upstream.is_some();
        fixture.upstream.send(upstream);
        assert_eq!(read_to_the_end(&mut client).await, b"");
        if opens_again {
            fixture.echoed_client().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gate_is_closed_once_the_last_connection_is_gone() {
    let fixture = TestGate::new(Some(upstream_to(echo().await))).await;
    let _client = fixture.echoed_client().await;
    assert!(!fixture.gate.is_closed());
    fixture.upstream.send(None);
    soon("the gate to be shut", async {
        while !fixture.gate.is_closed() {
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert_eq!(fixture.gate.connections(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gate_closes_when_the_sender_of_its_upstream_is_dropped() {
    let fixture = TestGate::new(Some(upstream_to(echo().await))).await;
    let mut client = fixture.echoed_client().await;
    let TestGate { gate, address, upstream } = fixture;
    drop(upstream);
    assert_eq!(read_to_the_end(&mut client).await, b"");
    assert_eq!(read_to_the_end(&mut TcpStream::connect(address).await.unwrap()).await, b"");
    drop(gate);
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_the_gate_resets_the_target_and_discards_unsent_bytes() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let fixture = TestGate::new(Some(upstream_to(listener.local_addr().unwrap()))).await;
    let mut client = fixture.client().await;
    let (mut target, _) = soon("the gate", listener.accept()).await.unwrap();
    let block = vec![1; 1 << 16];
    // Writes until all buffers on the way are full, because the target does not read.
    let mut sent = 0;
    while let Ok(written) =
        tokio::time::timeout(Duration::from_millis(300), tokio::io::AsyncWriteExt::write(&mut client, &block))
            .await
    {
        sent += written.unwrap();
    }
    fixture.upstream.send(None);
    read_to_the_end(&mut client).await;
    let mut received = 0;
    let ended = loop {
        match soon("the end", target.read(&mut vec![0; 1 << 16])).await {
            Ok(0) => break "closed",
            Ok(read) => received += read,
            Err(_) => break "reset",
        }
    };
    assert_eq!(ended, "reset");
    assert!(received < sent, "all {sent} bytes arrived");
}

#[tokio::test(flavor = "multi_thread")]
async fn more_connections_than_permitted_are_refused_until_one_ends() {
    let target = echo().await;
    let limited = GateOptions { connections_max: 2, ..options() };
    let fixture = TestGate::with(Some(upstream_to(target)), limited).await;
    let first = fixture.echoed_client().await;
    let mut second = fixture.echoed_client().await;
    assert_eq!(read_to_the_end(&mut fixture.client().await).await, b"");
    assert_eq!(exchange(&mut second, b"unharmed").await.unwrap(), b"unharmed");
    drop(first);
    eventually("the first to be gone", async || fixture.gate.connections() == 1).await;
    fixture.echoed_client().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreachable_target_closes_its_client_and_frees_the_slot() {
    // The queue of this listener is full, so the kernel answers no further SYN.
    let silent = TcpSocket::new_v4().unwrap();
    silent.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let silent = silent.listen(1).unwrap();
    let address = silent.local_addr().unwrap();
    let mut filling = Vec::new();
    while let Ok(connected) =
        tokio::time::timeout(Duration::from_millis(200), TcpStream::connect(address)).await
    {
        filling.push(connected.unwrap());
        assert!(filling.len() < 100);
    }
    let refusing = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    for target in [address, refusing] {
        let hasty = GateOptions { connect_within: Duration::from_millis(50), ..options() };
        let fixture = TestGate::with(Some(upstream_to(target)), hasty).await;
        assert_eq!(read_to_the_end(&mut fixture.client().await).await, b"");
        assert_eq!(fixture.gate.stats().unreachable_total, 1);
        eventually("its place to be free", async || fixture.gate.connections() == 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_gate_leaves_nothing_behind() {
    let target = echo().await;
    let settled = || Handle::current().metrics().num_alive_tasks();
    let before = settled();
    let fixture = TestGate::new(Some(upstream_to(target))).await;
    let mut clients = Vec::new();
    for _ in 0..10 {
        clients.push(fixture.echoed_client().await);
    }
    assert!(settled() > before);
    let address = fixture.address;
    drop(fixture);
    for client in &mut clients {
        assert_eq!(read_to_the_end(client).await, b"");
    }
    // The tasks of the echo server end with their connections.
    eventually("every task to end", async || settled() <= before).await;
    assert!(tokio::time::timeout(SOON, TcpStream::connect(address)).await.unwrap().is_err());
}
