//! Walks over constant keys with `SCAN` or `HSCAN`, and carries its cursor to new connections and other gates.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use primacy_testbed::wait_for;
use rand::RngExt;
use tokio::time::sleep;

use super::{Application, RETRY, failure, integer};
use crate::calls::{Outcome, Request};
use crate::check::converges::BOUND;
use crate::clients::connection::Connection;
use crate::schedule::Topology;
use crate::world::World;

/// Has a field for each of the other keys.
const HASH: &str = "{b}constants";
const KEYS: usize = 120;
const KEYS_PER_STEP: &str = "20";
/// A hash with a value this long is a table, which needs a cursor.
const FILL: &str = "for n = 1, ARGV[1] do \
    redis.call('SET', 'k{b}' .. n, '') redis.call('HSET', KEYS[1], 'k' .. n, string.rep('v', 80)) end";
/// The share of the steps after which the client takes another connection.
const MOVE_SHARE: f64 = 0.2;
const PAUSE_MS_MAX: u64 = 150;

/// Writes the keys, and waits until all members have them.
pub(super) async fn write_constants(world: &World) -> Result<()> {
    let topology = world.setting.topology;
    wait_for("the keys for scans", BOUND, async || {
        let primary = world.d.primary().await?.member.context("no primary")?;
        let mut writer =
            select(Connection::open(world.d.group.member(&primary)?.address()).await?, topology).await?;
        writer.ask(&["EVAL", FILL, "1", HASH, &KEYS.to_string()]).await?;
        for server in world.d.group.servers() {
            let mut reader = Connection::open(server.address()).await?;
            if topology == Topology::Cluster {
                reader.ask(&["READONLY"]).await?;
            }
            let count = count(&mut reader, topology).await?;
            ensure!(count == KEYS, "{} has {count}", server.name());
        }
        Ok(())
    })
    .await
}

pub(super) async fn run(client: &mut Application) -> Result<()> {
    let mut session = client.connect(client.site).await?;
    let call = client.begin(&mut session, Request::Scan);
    let connection = select(session.connection, client.topology).await?;
    let outcome = scan(client, connection).await?;
    client.end(call, outcome);
    Ok(())
}

async fn scan(client: &mut Application, mut connection: Connection) -> Result<Outcome> {
    let command: &[&str] = if client.rng.random_bool(0.5) { &["SCAN"] } else { &["HSCAN", HASH] };
    let (mut cursor, mut cursor_max, mut seen) = (0_u64, 0, BTreeSet::new());
    loop {
        client.pause(PAUSE_MS_MAX).await;
        let Ok(words) =
            connection.ask(&[command, &[&cursor.to_string(), "COUNT", KEYS_PER_STEP]].concat()).await
        else {
            connection = reconnect(client).await;
            continue;
        };
        let Some(next) = words.first().and_then(|word| word.parse().ok()) else { return Ok(failure(&words)) };
        (cursor, cursor_max) = (next, cursor_max.max(next));
        seen.extend(words.into_iter().filter(|word| word.starts_with('k')));
        if cursor == 0 {
            // The keys are gone if an operator has promoted an empty member.
            let missed = count(&mut connection, client.topology).await?.saturating_sub(seen.len());
            return Ok(Outcome::Scanned { missed, cursor_max });
        }
        if client.rng.random_bool(MOVE_SHARE) {
            connection = reconnect(client).await;
        }
    }
}

async fn reconnect(client: &mut Application) -> Connection {
    loop {
        if let Ok(session) = client.connect_anywhere().await
            && let Ok(connection) = select(session.connection, client.topology).await
        {
            return connection;
        }
        sleep(RETRY).await;
    }
}

/// A Redis Cluster has only one. No other client writes keys that begin with `k`.
fn database(topology: Topology) -> &'static str {
    match topology {
        Topology::Group => "1",
        Topology::Cluster => "0",
    }
}

async fn select(mut connection: Connection, topology: Topology) -> Result<Connection> {
    let reply = connection.ask(&["SELECT", database(topology)]).await?;
    ensure!(reply == ["+OK"], "SELECT answers {reply:?}");
    Ok(connection)
}

/// The number of constant keys, also if the gate has forgotten the database of the connection.
async fn count(connection: &mut Connection, topology: Topology) -> Result<usize> {
    connection.ask(&["SELECT", database(topology)]).await?;
    let reply = connection.ask(&["HLEN", HASH]).await?.concat();
    integer(&reply).with_context(|| format!("HLEN answers {reply:?}"))
}
