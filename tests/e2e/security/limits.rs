//! More connections and requests than a node takes.

use super::{certificates, channel, closed, ok, term, tls};
use crate::harness::{self, PATIENCE};
use futures::channel::oneshot;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use primacy_client::v1;
use primacy_tls::Protocol;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::time::timeout;
use tonic::{Code, Request};

#[tokio::test(flavor = "multi_thread")]
async fn alone_a_load_above_the_limits_is_refused_at_once_and_the_leader_stays() {
    let d = closed(|_| {}).await;
    let (admin, load) = (d.cluster.cli(), harness::load(&d));
    harness::writes_go_on(&load, 100).await;
    let (before, leader) = (term(&admin).await, d.cluster.node(d.cluster.leader().await.unwrap()).unwrap());
    let client = tls(certificates(&d), Some("client-admin"));
    // Another address than that of the nodes.
    let connect = async || {
        let socket = TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, 9], 0).into())?;
        socket.connect(leader.address().parse().unwrap()).await
    };

    // The same first message on every connection: a busy machine computes fewer of them than the limit permits.
    let (ours, mut theirs) = tokio::io::duplex(1 << 16);
    let mut hello = Vec::with_capacity(1 << 16);
    tokio::select! {
        _ = client.connect(ours, "localhost", Protocol::Grpc) => panic!("a handshake ends without an answer"),
        read = theirs.read_buf(&mut hello) => read.unwrap(),
    };
    let mut callers = vec![];
    for _ in 0..600 {
        callers.push(connect().await.unwrap());
    }
    for caller in &mut callers {
        caller.write_all(&hello).await.unwrap();
    }
    let answers = join_all(callers.into_iter().map(async |mut caller| caller.read_u8().await)).await;
    let refused = answers.into_iter().filter(Result::is_err).count();
    assert!((1..=400).contains(&refused), "{refused} of 600 handshakes were refused");

    for first_bytes in [&b""[..], b"\x16\x03", b"PRI * HT"] {
        let mut slow = connect().await.unwrap();
        slow.write_all(first_bytes).await.unwrap();
        // A reset ends it as well.
        timeout(PATIENCE, slow.read_to_end(&mut vec![])).await.expect("a silent caller is dropped").ok();
    }

    // Requests whose message does not come. They end without one when `release` is dropped.
    let channels = [(); 4].map(|()| channel(leader.address(), Some(client.clone())));
    let (release, released) = oneshot::channel::<()>();
    let released = released.shared();
    let hang = async |turn: usize| {
        let mut grpc = tonic::client::Grpc::new(channels[turn % 4].clone());
        grpc.ready().await.unwrap();
        let (path, codec) = (
            "/primacy.v1.Admin/Status".parse().unwrap(),
            tonic_prost::ProstCodec::<(), v1::StatusResponse>::default(),
        );
        let request = Request::new(futures::stream::pending().take_until(released.clone()));
        let ended = grpc.streaming(request, path, codec).await.unwrap_err();
        ended.code() == Code::Unavailable && ended.message().contains("too many requests at once")
    };
    let mut are_refused: FuturesUnordered<_> = (0..300).map(hang).collect();
    assert_eq!(are_refused.by_ref().take(300 - 256).collect::<Vec<_>>().await, [true; 300 - 256]);
    drop(release);
    assert_eq!(are_refused.collect::<Vec<_>>().await, [false; 256]);

    ok(&admin, "cluster snapshot").await;
    assert_eq!(term(&admin).await, before);
    assert_eq!(harness::reckon(&d, load, 0).await.failures(), 0);
}
