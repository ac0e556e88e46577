//! Applications without a gate. Each one writes its own keys one after the other, to any server that accepts them.

use super::Scene;
use super::files::server_address;
use super::gate_client::{call, log_in};
use super::history::Acknowledged;
use crate::net::{SITES_MAX, Socket};
use bytes::Bytes;
use primacy_resp::Value;
use primacy_runtime::{sleep, timeout};
use primacy_sim::Dice;
use std::time::Duration;

/// How long a client waits for a connection and for an answer.
const PATIENCE: Duration = Duration::from_millis(400);

/// The percentage of writes that go to a random server.
const ASTRAY_PERCENT: u64 = 10;

/// Runs client number `number` until the writing phase ends.
pub(super) async fn run(scene: Scene, number: u64) {
    let cluster = &scene.cluster;
    let mut dice = Dice::new(cluster.setup().seed, 700 + number);
    let sites: Vec<u64> = (1..=scene.layout.members).collect();
    let (host, mut site) = (2 * SITES_MAX + dice.pick(&sites), dice.pick(&sites));
    let mut open: Option<(u64, Socket)> = None;
    let mut written = 0;
    while !cluster.checker().truth.over {
        sleep(Duration::from_micros(dice.range(500, cluster.setup().pause_max_ms * 1_000))).await;
        if dice.chance(ASTRAY_PERCENT) {
            site = dice.pick(&sites);
        }
        if open.as_ref().is_none_or(|(to, _)| *to != site) {
            let dialing = async {
                let mut socket = cluster.net().dial(host, &server_address(site)).await.ok()?;
                log_in(&mut socket).await.map(|()| (site, socket))
            };
            open = timeout(PATIENCE, dialing).await.ok().flatten();
        }
        let Some((_, socket)) = &mut open else {
            site = dice.pick(&sites);
            continue;
        };
        written += 1;
        let (key, began_us) = (Bytes::from(format!("c{number}-{written}")), scene.now_us());
        let value = vec![b'.'; dice.range(1, 200) as usize];
        match timeout(PATIENCE, call(socket, &[b"SET", &key, &value])).await.ok().flatten() {
            Some(Value::Status(_)) => {
                let write = Acknowledged { site, began_us, at_us: scene.now_us(), number: written };
                cluster.checker().acknowledged_write(key, write);
            }
            Some(_) => site = dice.pick(&sites),
            None => (open, site) = (None, dice.pick(&sites)),
        }
    }
}
