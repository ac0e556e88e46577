//! More connections and requests than a node takes.

use super::{certificates, channel, closed, ok, term, tls};
use crate::harness::{self, PATIENCE};
use futures::future::join_all;
use primacy_client::v1;
use primacy_tls::Protocol;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::time::timeout;
use tonic::{Code, Request};

#[tokio::test(flavor = "multi_thread")]
async fn a_load_above_the_limits_is_refused_at_once_and_the_leader_stays() {
    let d = closed(|_| {}).await;
    let (admin, load) = (d.cluster.cli(), harness::load(&d));
    let (before, leader) = (term(&admin).await, d.cluster.node(d.cluster.leader().await.unwrap()).unwrap());
    let client = tls(certificates(&d), Some("client-admin"));
    // Another address than that of the nodes.
    let connect = async || {
        let socket = TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, 9], 0).into())?;
        socket.connect(leader.address().parse().unwrap()).await
    };

    let shake = async || client.connect(connect().await?, "localhost", Protocol::Grpc).await.map(drop);
    let refused = join_all((0..600).map(|_| shake())).await.into_iter().filter(Result::is_err).count();
    assert!((1..=400).contains(&refused), "{refused} of 600 handshakes were refused");

    for first_bytes in [&b""[..], b"\x16\x03", b"PRI * HT"] {
        let mut slow = connect().await.unwrap();
        slow.write_all(first_bytes).await.unwrap();
        // A reset ends it as well.
        timeout(PATIENCE, slow.read_to_end(&mut vec![])).await.expect("a silent caller is dropped").ok();
    }

    // Requests whose message never comes.
    let channels = [(); 4].map(|()| channel(leader.address(), Some(client.clone())));
    let hang = async |turn: usize| {
        let mut grpc = tonic::client::Grpc::new(channels[turn % 4].clone());
        grpc.ready().await.unwrap();
        let (path, codec) = (
            "/primacy.v1.Admin/Status".parse().unwrap(),
            tonic_prost::ProstCodec::<(), v1::StatusResponse>::default(),
        );
        timeout(Duration::from_secs(3), grpc.streaming(Request::new(futures::stream::pending()), path, codec))
            .await
            .ok()?
            .err()
    };
    let refusals: Vec<_> = join_all((0..300).map(hang)).await.into_iter().flatten().collect();
    assert_eq!(refusals.len(), 300 - 256);
    assert!(
        refusals
            .iter()
            .all(|r| r.code() == Code::Unavailable && r.message().contains("too many requests at once"))
    );

    ok(&admin, "cluster snapshot").await;
    assert_eq!(term(&admin).await, before);
    assert_eq!(harness::reckon(&d, load, 0).await.failures(), 0);
}
