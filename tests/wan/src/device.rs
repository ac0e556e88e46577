//! The TUN device of a host. The router holds its other end.

use std::net::Ipv4Addr;

use anyhow::{Context, Result};
use primacy_testbed::Host;
use tun_rs::{DeviceBuilder, SyncDevice};

use crate::loopback;

const PREFIX_BITS: u8 = 16;
const MTU: u16 = 1500;
/// How many packets the kernel keeps while the router is busy: more than a burst of one TCP window.
const QUEUE_PACKETS: u32 = 4096;

/// Creates a host and its device.
pub(crate) fn create_host(name: &str, address: Ipv4Addr) -> Result<(Host, SyncDevice)> {
    let host = Host::create(name, address)?;
    let device = host.enter(|| create(address))?;
    Ok((host, device.with_context(|| format!("cannot connect the network of {name}"))?))
}

fn create(address: Ipv4Addr) -> Result<SyncDevice> {
    loopback::set_up()?;
    let device = DeviceBuilder::new()
        .name("wan")
        .ipv4(address, PREFIX_BITS, None)
        .mtu(MTU)
        .with(|device| {
            device.tx_queue_len(QUEUE_PACKETS);
        })
        .build_sync()
        .context("no TUN device")?;
    device.set_nonblocking(true)?;
    Ok(device)
}
