//! Simulated servers without nodes, for tests of the model.

use super::process::Process;
use super::{DiskData, Server};
use crate::executor::{Clock, Executor, Pace, Step};
use crate::net::{LinkQuality, Net};
use crate::world::World;
use parking_lot::Mutex;
use primacy_sim::Dice;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Runs `work` in a simulated world with one simulated Redis server for each of `names`, started with
/// the configuration `conf`. `work` receives their addresses as `HOST:PORT`. None if no task could
/// continue before `work` was done.
pub fn among_servers<T, F>(
    names: &[&'static str],
    conf: &str,
    work: impl FnOnce(BTreeMap<&'static str, String>) -> F,
) -> Option<T>
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    let executor = Executor::new(1, Pace { in_order: true, step_us: 1 });
    let link_quality = LinkQuality { delay_min_us: 50, delay_max_us: 100, loss_percent: 0 };
    let net = Net::new(executor.clone(), 1, link_quality, None);
    let _installed =
        primacy_runtime::install(Arc::new(World { executor: executor.clone(), net: net.clone() }));
    let mut addresses = BTreeMap::new();
    for (host, name) in (1..).zip(names) {
        let address = format!("198.51.100.{host}:6379");
        let announce = format!("replica-announce-ip 198.51.100.{host}\nreplica-announce-port 6379\n");
        let server =
            Server::boot(&format!("{conf}\n{announce}"), DiskData::default(), Dice::new(1, host), 0, None);
        let accepted = net.accept_at(&address, host);
        let process =
            Process::new(net.clone(), host, Arc::new(Mutex::new(server)), accepted, Dice::new(2, host));
        executor.spawn_at(executor.begin(host, Clock::default()), process.run());
        addresses.insert(*name, address);
    }
    let done = Arc::new(Mutex::new(None));
    let (telling, work) = (done.clone(), work(addresses));
    let place = executor.begin(names.len() as u64 + 1, Clock::default());
    executor.spawn_at(place, async move {
        let result = work.await;
        *telling.lock() = Some(result);
    });
    let result = loop {
        let stuck = matches!(executor.step(), Step::Dead | Step::Spins);
        let result = done.lock().take();
        if stuck || result.is_some() {
            break result;
        }
    };
    executor.end();
    net.end();
    result
}
