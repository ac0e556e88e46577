//! A node catches up over a line of 20 Mbit/s with a round trip of 100 ms.

use crate::support::{ClusterSetup, Node, SOON, eventually, leader, peer, propose};
use primacy_core::{AdminCommand, ArchiveCommand, JournalChange, JournalRecord, State, WallTime};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

const BYTE_TAKES: Duration = Duration::from_nanos(400);
const DELAY: Duration = Duration::from_millis(50);

#[tokio::test(flavor = "multi_thread")]
async fn a_node_catches_up_with_many_large_entries() {
    catches_up(&ClusterSetup::new(1), 100, 40_000).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_gets_an_entry_that_takes_longer_than_an_election() {
    catches_up(&ClusterSetup::new(1), 1, 3_000_000).await;
}

/// `PRIMACY_TEST_SNAPSHOT_MB=400` makes it a long run.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_gets_a_snapshot() {
    let megabytes: u32 = std::env::var("PRIMACY_TEST_SNAPSHOT_MB").map_or(2, |text| text.parse().unwrap());
    let mut setup = ClusterSetup::new(1);
    setup.snapshot_every = 100;
    catches_up(&setup, 50, megabytes * 20_000).await;
}

/// Commits so many records and some small entries, and then adds a node behind the line.
async fn catches_up(setup: &ClusterSetup, records: u32, record_bytes: u32) {
    let nodes = setup.start_all().await;
    let first = &nodes[leader(&nodes).await];
    commit(first, AdminCommand::Begin { at: WallTime(1) }).await;
    commit(first, AdminCommand::Archive(ArchiveCommand::AdvanceClock(WallTime(1)))).await;
    for version in 0..records.into() {
        let records =
            vec![(version, JournalRecord { at: WallTime(1), bytes: vec![7; record_bytes as usize] })];
        commit(
            first,
            AdminCommand::Write(JournalChange { version, records, progress: Arc::default(), kept: None }),
        )
        .await;
    }
    for mark in 1..=200 {
        propose(first, mark).await;
    }

    let config = setup.config(2);
    let second = setup.try_start(config.clone()).await.unwrap();
    let far = peer(2, &line_to(config.address).await);
    first.consensus.add_learner(far, SOON + 2 * BYTE_TAKES * records * record_bytes).await.unwrap();
    let journal = |state: &State| state.admin.journal.clone();
    eventually("the same journal", async || {
        (first.consensus.read(journal) == second.consensus.read(journal))
            .then_some(())
            .ok_or("it differs".to_owned())
    })
    .await;
}

async fn commit(node: &Node, command: AdminCommand) {
    node.consensus.propose(command.into(), SOON).await.unwrap();
}

/// Returns the address at which the line begins. It ends with the test's runtime.
async fn line_to(target: String) -> String {
    eventually("the node to listen", async || TcpStream::connect(&target).await.map_err(|e| e.to_string()))
        .await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let Ok(far) = TcpStream::connect(&target).await else { continue };
            let (near, far) = (near.into_split(), far.into_split());
            tokio::spawn(carry(near.0, far.1));
            tokio::spawn(carry(far.0, near.1));
        }
    });
    address
}

async fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (sent, mut arriving) = mpsc::unbounded_channel();
    let send = async move {
        let (mut buffer, mut free_at) = (vec![0; 16 << 10], Instant::now());
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            free_at = free_at.max(Instant::now()) + BYTE_TAKES * count as u32;
            sent.send((free_at + DELAY, buffer[..count].to_vec())).ok()?;
        }
        Some(())
    };
    let deliver = async move {
        to.as_ref().set_nodelay(true).ok()?;
        while let Some((at, bytes)) = arriving.recv().await {
            sleep_until(at).await;
            to.write_all(&bytes).await.ok()?;
        }
        Some(())
    };
    tokio::join!(send, deliver);
}
