//! A host: a network namespace with one address.
//!
//! The namespace has no name. The kernel removes it when no process is in it and no handle to it is open. So
//! nothing is left of it when the process that created it is killed.

use std::fmt;
use std::fs::File;
use std::net::Ipv4Addr;
use std::process::{Child, Command};
use std::sync::Arc;

use anyhow::{Context, Result};
use nix::sched::{CloneFlags, setns, unshare};
use tun_rs::{DeviceBuilder, SyncDevice};

use super::loopback;
use crate::process::Spawner;

const PREFIX_BITS: u8 = 16;
const MTU: u16 = 1500;
/// How many packets the kernel keeps while the router is busy: more than a burst of one TCP window.
const DEVICE_QUEUE_PACKETS: u32 = 4096;

/// A network of its own, connected to the others by a [`Wan`](super::Wan). Cheap to clone.
#[derive(Clone)]
pub struct Host(Arc<Inner>);

struct Inner {
    name: String,
    address: Ipv4Addr,
    namespace: File,
    spawner: Spawner,
}

impl Host {
    /// Creates the network and its device. The router gets the other end of the device.
    pub(super) fn create(name: &str, address: Ipv4Addr) -> Result<(Self, SyncDevice)> {
        let (spawner, (namespace, device)) =
            Spawner::start(&format!("host {name}"), move || become_network(address))
                .with_context(|| format!("cannot create the network of {name}"))?;
        Ok((Self(Arc::new(Inner { name: name.to_owned(), address, namespace, spawner })), device))
    }

    /// The host's name: that of its site, or `site/host`.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The host's address, which all hosts of the WAN can reach.
    pub fn address(&self) -> Ipv4Addr {
        self.0.address
    }

    /// Moves the calling thread into this network for good. The sockets, threads and processes that it
    /// creates from now on belong to this network.
    pub fn join(&self) -> Result<()> {
        setns(&self.0.namespace, CloneFlags::CLONE_NEWNET)
            .with_context(|| format!("cannot enter the network of {}", self.name()))
    }

    /// Runs `work` on a thread in this network and returns its result.
    ///
    /// # Panics
    /// When `work` panics.
    pub fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T> {
        let result = std::thread::scope(|scope| scope.spawn(|| self.join().map(|()| work())).join());
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    pub(crate) fn spawn(&self, command: Command) -> Result<Child> {
        Ok(self.0.spawner.spawn(command)?)
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Host({} {})", self.name(), self.address())
    }
}

/// Moves the calling thread into a new network.
fn become_network(address: Ipv4Addr) -> Result<(File, SyncDevice)> {
    unshare(CloneFlags::CLONE_NEWNET).context("no new network namespace")?;
    loopback::set_up()?;
    let device = DeviceBuilder::new()
        .name("wan")
        .ipv4(address, PREFIX_BITS, None)
        .mtu(MTU)
        .with(|device| {
            device.tx_queue_len(DEVICE_QUEUE_PACKETS);
        })
        .build_sync()
        .context("no TUN device")?;
    device.set_nonblocking(true)?;
    let namespace = File::open("/proc/thread-self/ns/net").context("no handle to the network namespace")?;
    Ok((namespace, device))
}
