//! The Redis servers of a run: their disks, their processes, and the operations on them.

use super::files::{Files, server_address};
use super::redis::process::Process;
use super::redis::{Accepted, DiskData, DiskFault, Server};
use crate::cluster::{Cluster, Crash};
use crate::executor::Clock;
use crate::net::SITES_MAX;
use parking_lot::Mutex;
use primacy_runtime::sleep;
use primacy_sim::Dice;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The site of an empty server for the operator's restores. No fault hits it.
pub(super) const OPERATORS_SCRATCH: u64 = 50;

/// The site of the scratch server of a node.
pub(super) fn scratch_of(node: u64) -> u64 {
    OPERATORS_SCRATCH + node
}

/// A service manager starts a server that has ended by itself again after this time.
const RESTARTS_AFTER: Duration = Duration::from_millis(100);

/// All servers, by their sites. Clones share them.
#[derive(Clone)]
pub(crate) struct Servers(Arc<Mutex<BTreeMap<u64, Machine>>>);

struct Machine {
    conf: String,
    kept: DiskData,
    disk_fault: Option<DiskFault>,
    dice: Dice,
    process: Option<Arc<Mutex<Server>>>,
    frozen: bool,
}

/// The host of the server at a site.
fn host(site: u64) -> u64 {
    SITES_MAX + site
}

impl Servers {
    /// The servers of a seed. No process runs yet.
    pub(super) fn new(seed: u64, files: &Files) -> Option<Servers> {
        let members =
            (1..=files.spec.members.len() as u64).map(|site| Some((site, files.server_conf(site)?)));
        // An operator may add one node.
        let nodes = if files.spec.backup().is_some() { files.nodes + 1 } else { 0 };
        let scratch = (OPERATORS_SCRATCH..=scratch_of(nodes)).map(|site| Some((site, String::new())));
        let machines = members.chain(scratch).map(|found| {
            let (site, conf) = found?;
            let (kept, dice) = (DiskData::default(), Dice::new(seed, 600 + site));
            Some((site, Machine { conf, kept, disk_fault: None, dice, process: None, frozen: false }))
        });
        Some(Servers(Arc::new(Mutex::new(machines.collect::<Option<_>>()?))))
    }

    /// Starts or resumes every server.
    pub(super) fn start_all(&self, cluster: &Cluster) {
        let sites: Vec<u64> = self.0.lock().keys().copied().collect();
        for site in sites {
            self.thaw(cluster, site);
            self.start(cluster, site);
        }
    }

    /// Starts the server at a site, unless it runs already.
    pub(crate) fn start(&self, cluster: &Cluster, site: u64) {
        if cluster.scene().is_some_and(|scene| scene.lacks_power(site)) {
            return;
        }
        let (net, executor) = (cluster.net(), cluster.executor());
        let now_us = executor.now_us();
        let mut machines = self.0.lock();
        let Some(machine) = machines.get_mut(&site).filter(|machine| machine.process.is_none()) else {
            return;
        };
        let mut dice = Dice::new(machine.dice.below(u64::MAX), 601);
        let kept = std::mem::take(&mut machine.kept);
        let mut server =
            Server::boot(&machine.conf, kept, Dice::new(dice.below(u64::MAX), 602), now_us, cluster.defect());
        server.set_disk_fault(machine.disk_fault.filter(|fault| *fault == DiskFault::Full));
        let (described, server) = (server.describe(), Arc::new(Mutex::new(server)));
        machine.process = Some(server.clone());
        drop(machines);
        cluster.trace(|| format!("m{site} starts: {described}"));
        let place = executor.begin(host(site), Clock { began_us: now_us, ..Clock::default() });
        net.lit(host(site));
        let accepted = net.accept_at(&server_address(site), host(site));
        let process = Process::new(net.clone(), host(site), server, accepted, dice);
        let (servers, cluster) = (self.clone(), cluster.clone());
        executor.spawn_at(place, async move {
            process.run().await;
            cluster.clone().beside(async move {
                servers.kill(&cluster, site, Crash::Process);
                sleep(RESTARTS_AFTER).await;
                servers.start(&cluster, site);
            });
        });
    }

    /// Replaces the server at a site by one without files.
    pub(super) fn start_empty(&self, cluster: &Cluster, site: u64) {
        self.kill(cluster, site, Crash::Process);
        self.0.lock().entry(site).and_modify(|machine| machine.kept = DiskData::default());
        self.start(cluster, site);
    }

    pub(super) fn disk_fault(&self, site: u64) -> Option<DiskFault> {
        self.0.lock().get(&site)?.disk_fault
    }

    /// Begins or ends a fault of the disk at a site.
    pub(super) fn set_disk_fault(&self, site: u64, fault: Option<DiskFault>) {
        if let Some(machine) = self.0.lock().get_mut(&site) {
            machine.disk_fault = fault;
            machine.process.iter().for_each(|server| server.lock().set_disk_fault(fault));
        }
    }

    /// Kills the process of the server at a site.
    pub(crate) fn kill(&self, cluster: &Cluster, site: u64, crash: Crash) {
        let power_lost = crash == Crash::Host;
        let mut machines = self.0.lock();
        let Some(machine) = machines.get_mut(&site) else { return };
        let Some(server) = machine.process.take() else { return };
        machine.frozen = false;
        machine.kept = server.lock().kept(crash);
        drop(machines);
        cluster.trace(|| {
            let how = if power_lost { "loses its power" } else { "is killed" };
            format!("m{site} {how}: {}", server.lock().describe())
        });
        cluster.net().gone(host(site), power_lost);
        cluster.executor().kill(host(site));
    }

    /// Freezes the process of the server at a site.
    pub(crate) fn freeze(&self, cluster: &Cluster, site: u64) {
        let mut machines = self.0.lock();
        if let Some(machine) = machines.get_mut(&site).filter(|machine| machine.process.is_some()) {
            machine.frozen = true;
            drop(machines);
            cluster.trace(|| format!("m{site} is frozen"));
            cluster.executor().freeze(host(site));
        }
    }

    /// Resumes the process of the server at a site.
    pub(crate) fn thaw(&self, cluster: &Cluster, site: u64) {
        let mut machines = self.0.lock();
        let Some(machine) = machines.get_mut(&site).filter(|machine| machine.frozen) else { return };
        machine.frozen = false;
        if let Some(server) = &machine.process {
            server.lock().thawed();
        }
        drop(machines);
        cluster.trace(|| format!("m{site} goes on"));
        cluster.executor().thaw(host(site));
    }

    /// Calls `look` for each server that runs and is not frozen, with its site.
    pub(crate) fn each_running(&self, mut look: impl FnMut(u64, &Server)) {
        let machines = self.0.lock();
        for (site, machine) in machines.range(..OPERATORS_SCRATCH).filter(|(_, machine)| !machine.frozen) {
            if let Some(server) = &machine.process {
                look(*site, &server.lock());
            }
        }
    }

    /// Takes the writes that a server has accepted since the last call. Also returns whether it accepted them
    /// only because it was frozen.
    pub(crate) fn take_accepted(&self, site: u64) -> (Vec<Accepted>, bool) {
        let machines = self.0.lock();
        let process = machines.get(&site).and_then(|machine| machine.process.as_ref());
        process.map_or((Vec::new(), false), |server| {
            let mut server = server.lock();
            (server.take_accepted(), server.model.writes_because_of_freeze())
        })
    }

    /// Calls `look` with the server at a site, frozen or not.
    pub(crate) fn with<R>(&self, site: u64, look: impl FnOnce(&Server) -> R) -> Option<R> {
        let machines = self.0.lock();
        machines.get(&site)?.process.as_ref().map(|server| look(&server.lock()))
    }
}
