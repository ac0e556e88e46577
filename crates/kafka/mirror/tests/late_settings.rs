//! A standby that accepts the settings of a topic, and applies them only later.

use crate::common::{Pair, assert_same, create_topic, until_copied, write};
use kafka_protocol::messages::ApiKey;
use primacy_kafka_mirror::Mirror;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};

/// This many changes have no effect. The mirror needs about three seconds for them.
const IGNORED_CHANGES: usize = 12;

/// Passes requests or answers on, each after `edit`.
async fn relay(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, edit: impl Fn(&mut [u8])) -> io::Result<()> {
    loop {
        let length = from.read_u32().await?;
        let mut frame = vec![0; usize::try_from(length).unwrap()];
        from.read_exact(&mut frame).await?;
        edit(&mut frame);
        to.write_all(&[&length.to_be_bytes(), &frame[..]].concat()).await?;
    }
}

/// Connects a client to the broker, and counts its changes of settings. The broker only validates the first ones.
async fn serve(mut client: TcpStream, broker: SocketAddr, changes: Arc<AtomicUsize>) -> io::Result<()> {
    let ignore_change = |request: &mut [u8]| {
        let is_change = request.starts_with(&(ApiKey::IncrementalAlterConfigs as i16).to_be_bytes());
        if is_change && changes.fetch_add(1, Ordering::Relaxed) < IGNORED_CHANGES {
            // The request ends with `validate_only` and the number of its tagged fields.
            request[request.len() - 2] = 1;
        }
    };
    let [of_broker, of_proxy] = [broker, client.local_addr()?]
        .map(|at| [at.ip().to_string().as_bytes(), &i32::from(at.port()).to_be_bytes()].concat());
    let advertise_proxy = |answer: &mut [u8]| {
        while let Some(at) = answer.windows(of_broker.len()).position(|bytes| bytes == of_broker) {
            answer[at..at + of_proxy.len()].copy_from_slice(&of_proxy);
        }
    };
    let mut server = TcpStream::connect(broker).await?;
    let ((requests, to_client), (answers, to_broker)) = (client.split(), server.split());
    tokio::try_join!(relay(requests, to_broker, ignore_change), relay(answers, to_client, advertise_proxy))?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_record_waits_until_the_standby_keeps_its_timestamp() {
    let pair = Pair::start_as(|options| {
        if options.name == "west" {
            options.config.push("log.message.timestamp.type=LogAppendTime".into());
        }
    })
    .await;
    create_topic(&pair.a, "l-orders", 1, &[]).await;
    write(&pair.a, "l-orders", 0, 3, 10, &[]).await;
    let broker: SocketAddr = pair.b.bootstrap()[0].parse().unwrap();
    let proxy = TcpListener::bind((broker.ip(), 0)).await.unwrap();
    let mut plan = pair.plan("l-");
    plan.target.bootstrap = vec![proxy.local_addr().unwrap().to_string()];
    let changes = Arc::new(AtomicUsize::new(0));
    let counted = changes.clone();
    tokio::spawn(async move {
        while let Ok((client, _)) = proxy.accept().await {
            tokio::spawn(serve(client, broker, counted.clone()));
        }
    });

    let mirror = Mirror::start(plan);
    until_copied(&mirror, &pair.a, "l-orders").await;
    assert_same(&pair, "l-orders").await;
    assert!(changes.load(Ordering::Relaxed) > IGNORED_CHANGES, "the mirror passed the proxy by");
}
