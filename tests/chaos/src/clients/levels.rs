//! Clients that keep their connections to the gates of each level, write and read, and record a history.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::connection::Connection;
use crate::fault::SITES;
use crate::history::{self, Access, Entry, GateId, KEY, Level, Operation, Reply};
use crate::record::Record;
use crate::world::{AddressBook, REDIS_LOGIN, World};

/// The share of writes, for each client of a gate. The last client never waits for a write of its own, so it
/// reads on while its gate cannot reach a primary.
const WRITE_SHARES: [f64; 3] = [0.4, 0.2, 0.0];
/// The number of clients.
pub(crate) const CLIENTS: usize = SITES.len() * Level::ALL.len() * WRITE_SHARES.len();
const PIPELINE_MAX: usize = 5;
const PAUSE_MS_MAX: u64 = 180;
const RETRY: Duration = Duration::from_millis(100);
const ENTRIES_PER_READ: usize = 5_000;

pub(super) fn start(world: &World, record: &Record, tasks: &mut JoinSet<()>) {
    for site in 0..SITES.len() {
        for level in Level::ALL {
            for write_share in WRITE_SHARES {
                let (address_book, record) = (world.address_book.clone(), record.clone());
                let rng = SmallRng::seed_from_u64(tasks.len() as u64);
                tasks.spawn(Client { site, level, write_share, rng, address_book, record }.run());
            }
        }
    }
}

/// Has a standby apply nothing for a time, and returns afterwards. It answers reads, and its link stays up.
pub(crate) async fn hold_back(standby: &str, time: Duration) -> Result<()> {
    let mut connection = Connection::open(standby).await?;
    connection.send(&history::encode(&["AUTH", REDIS_LOGIN[0], REDIS_LOGIN[1]])).await?;
    connection.receive().await?;
    connection.send(&history::encode(&["CLIENT", "PAUSE", &time.as_millis().to_string(), "WRITE"])).await?;
    let reply = connection.receive().await?;
    ensure!(reply == ["+OK"], "{standby} cannot be paused: {reply:?}");
    sleep(time).await;
    Ok(())
}

/// The numbers of the writes in the stream of a server, in order.
pub(crate) async fn read_stream(address: &str) -> Result<Vec<usize>> {
    let mut connection = Connection::open(address).await?;
    let mut writes = Vec::new();
    loop {
        let (from, count) = (format!("0-{}", writes.len() + 1), ENTRIES_PER_READ.to_string());
        connection.send(&history::encode(&["XRANGE", KEY, &from, "+", "COUNT", &count])).await?;
        let words = connection.receive().await?;
        for words in words.chunks(3) {
            let entry = entry(words).filter(|entry| entry.position == writes.len() + 1);
            writes.push(entry.with_context(|| format!("{address} has {words:?} in its stream"))?.write);
        }
        if words.len() < 3 * ENTRIES_PER_READ {
            return Ok(writes);
        }
    }
}

struct Client {
    site: usize,
    level: Level,
    write_share: f64,
    rng: SmallRng,
    address_book: AddressBook,
    record: Record,
}

impl Client {
    async fn run(mut self) {
        loop {
            // The history shows the end of a connection as commands without a reply.
            drop(self.use_connection().await);
            sleep(RETRY).await;
        }
    }

    /// Sends pipelines until the connection ends. It never sends a command again.
    async fn use_connection(&mut self) -> Result<()> {
        let node = self.address_book.at(self.site).context("the site has no node")?;
        let gate = GateId { node: node.id, level: self.level };
        let mut connection = Connection::open(node.gate(self.level)).await?;
        let mut id = None;
        loop {
            let pipeline = self.next_pipeline();
            let first = self.begin(gate, &mut id, &pipeline);
            let commands: Vec<String> = (first..).zip(&pipeline).map(|(n, a)| command(n, *a)).collect();
            connection.send(&commands.concat()).await?;
            for (number, access) in (first..).zip(pipeline) {
                let reply = reply(number, access, &connection.receive().await?);
                let at = Instant::now();
                if let Some(operation) = self.record.recorded().history.get_mut(number) {
                    operation.reply = Some((at, reply));
                }
            }
            // A read right after a write is the most likely to miss it.
            if self.rng.random_bool(0.7) {
                sleep(Duration::from_millis(self.rng.random_range(0..PAUSE_MS_MAX))).await;
            }
        }
    }

    fn next_pipeline(&mut self) -> Vec<Access> {
        let length = if self.rng.random_bool(0.3) { self.rng.random_range(2..=PIPELINE_MAX) } else { 1 };
        let access = |_| if self.rng.random_bool(self.write_share) { Access::Write } else { Access::Read };
        (0..length).map(access).collect()
    }

    /// Adds the commands to the history, and returns the number of the first.
    fn begin(&self, gate: GateId, id: &mut Option<usize>, pipeline: &[Access]) -> usize {
        let history = &mut self.record.recorded().history;
        let (first, sent) = (history.len(), Instant::now());
        let connection = *id.get_or_insert(first);
        let operation = |access: &Access| Operation { gate, connection, access: *access, sent, reply: None };
        history.extend(pipeline.iter().map(operation));
        first
    }
}

fn command(number: usize, access: Access) -> String {
    match access {
        Access::Write => history::append("0-*", number),
        Access::Read => history::encode(&["XREVRANGE", KEY, "+", "-", "COUNT", "1"]),
    }
}

fn reply(number: usize, access: Access, words: &[String]) -> Reply {
    let done = match (access, words) {
        (_, [error]) if error.starts_with('-') => return Reply::Error(error[1..].to_owned()),
        (Access::Write, [id]) => position(id).map(|position| Some(Entry { position, write: number })),
        (Access::Write, _) => None,
        (Access::Read, []) => Some(None),
        (Access::Read, _) => entry(words).map(Some),
    };
    done.map_or_else(|| Reply::Unexpected(words.join(" ")), Reply::Done)
}

fn entry(words: &[String]) -> Option<Entry> {
    let [id, _field, write] = words else { return None };
    Some(Entry { position: position(id)?, write: write.parse().ok()? })
}

fn position(id: &str) -> Option<usize> {
    id.strip_prefix("0-")?.parse().ok().filter(|position| *position > 0)
}
