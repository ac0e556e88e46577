//! Applications. Each one writes its own keys one after the other, to any server that accepts them.

use super::redis::resp::command;
use super::setup::server_address;
use crate::cluster::Cluster;
use crate::net::{SITES_MAX, Socket};
use bytes::Bytes;
use primacy_sim::Dice;
use std::future::poll_fn;
use std::time::Duration;

/// How long a client waits for a connection and for an answer.
const PATIENCE: Duration = Duration::from_millis(400);

/// The percentage of writes that go to a random server.
const ASTRAY_PERCENT: u64 = 10;

/// Runs client number `number` until the writing phase ends.
pub(super) async fn run(cluster: Cluster, number: u64) {
    let Some(servers) = cluster.servers().cloned() else { return };
    let mut dice = Dice::new(cluster.setup().seed, 700 + number);
    let sites: Vec<u64> = servers.names().collect();
    let host = 2 * SITES_MAX + dice.pick(&sites);
    let mut site = dice.pick(&sites);
    let mut open: Option<(u64, Socket)> = None;
    let mut written = 0;
    let idle_us = cluster.setup().idle_us;
    if idle_us > 0 {
        // All clients begin together: around the first fault, or so early that the nodes rely on vouches by then.
        let mut together = Dice::new(cluster.setup().seed, 699);
        let later_us = together.range(0, 8_000_000);
        cluster
            .executor()
            .sleep_until_us(if together.chance(40) { idle_us / 2 } else { idle_us + later_us })
            .await;
    }
    while !cluster.checker().truth.over {
        let pause_us = dice.range(500, cluster.setup().pause_max_ms * 1_000);
        primacy_runtime::sleep(Duration::from_micros(pause_us)).await;
        if dice.chance(ASTRAY_PERCENT) {
            site = dice.pick(&sites);
        }
        if open.as_ref().is_none_or(|(to, _)| *to != site) {
            let dialing = cluster.net().dial(host, &server_address(site));
            let dialed = primacy_runtime::timeout(PATIENCE, dialing).await;
            open = dialed.ok().and_then(Result::ok).map(|socket| (site, socket));
        }
        let Some((_, socket)) = &mut open else {
            site = dice.pick(&sites);
            continue;
        };
        written += 1;
        let key = Bytes::from(format!("c{number}-{written}"));
        let value = vec![b'.'; dice.range(1, 200) as usize];
        socket.put(command(&[b"SET", &key, &value]));
        let answer = primacy_runtime::timeout(PATIENCE, poll_fn(|cx| socket.poll_take(cx))).await;
        match answer.ok().flatten() {
            Some(line) if line.starts_with(b"+OK") => {
                cluster.checker().acknowledged_write(key);
            }
            Some(_) => site = dice.pick(&sites),
            None => {
                open = None;
                site = dice.pick(&sites);
            }
        }
    }
}
