//! Packets on the cluster bus, for what no command does: raising a server's epoch, changing the address from which it
//! replicates, making it connect to another server, and withdrawing a replica from its clients.
//!
//! The bus is no public interface. So each caller reads the effect back by a command, and is safe without it.

use super::ClusterNode;
use super::topology::ID_BYTES;
use crate::{Access, link};
use bytes::BufMut;
use primacy_core::Address;
use std::io::ErrorKind;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// No server listens at this port.
pub(crate) const NO_PORT: u16 = 1;

/// A header of version 1, without gossip.
const PACKET_BYTES: usize = 2256;
const IP_BYTES: usize = 46;
const SLOTS_BYTES: usize = 2048;
const FLAG_PRIMARY: u16 = 1;
const FLAG_REPLICA: u16 = 2;
const TYPE_PING: u16 = 0;
/// A server that holds no election takes only the epoch from a vote.
const TYPE_VOTE: u16 = 6;

/// Where a server is said to be.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Location<'a> {
    pub(crate) ip: &'a str,
    /// The port for replicas.
    pub(crate) port: u16,
    /// With TLS on the bus the port without TLS, and the reverse; 0 for none.
    pub(crate) other_port: u16,
    pub(crate) bus_port: u16,
}

impl Location<'_> {
    pub(crate) const NOWHERE: Location<'static> =
        Location { ip: "127.0.0.1", port: NO_PORT, other_port: 0, bus_port: NO_PORT };
}

/// Raises the receiver's current epoch. It must know `sender`.
pub(crate) fn raise_epoch(sender: &ClusterNode, epoch: u64) -> Vec<u8> {
    packet(TYPE_VOTE, sender, epoch, 0, Location::NOWHERE)
}

/// Makes a replica of `upstream` end its link, and ask for a partial resync at `to`. Only a change of the address has
/// that effect, so the first packet names another one. The real server corrects its address with its next packet.
pub(crate) fn redirect(upstream: &ClusterNode, to: Location<'_>) -> Vec<u8> {
    [Location::NOWHERE, to].map(|at| packet(TYPE_PING, upstream, 0, upstream.config_epoch, at)).concat()
}

/// Keeps the receiver from speaking to `server`, until that one speaks to it.
pub(crate) fn hide(server: &ClusterNode) -> Vec<u8> {
    packet(TYPE_PING, server, 0, server.config_epoch, Location::NOWHERE)
}

/// Claims the slots of `server` under the lowest epoch, from the address that the receiver has for it.
pub(crate) fn claim(server: &ClusterNode) -> Vec<u8> {
    let at = Location { ip: &server.ip, port: server.port, other_port: 0, bus_port: server.bus_port };
    packet(TYPE_PING, server, 0, 0, at)
}

/// Has the receiver leave `replica` out of `CLUSTER SLOTS`, until that one speaks to it. Each of these packets has the
/// offset 0, by which a replica says that it has no data yet.
pub(crate) fn withdraw(replica: &ClusterNode) -> Vec<u8> {
    raise_epoch(replica, 0)
}

/// Sends packets to the server at `address`, and waits until it has read them. Without packets it only tries the port.
///
/// # Errors
/// Why they may not have arrived.
pub(crate) async fn send(
    address: &Address,
    bus_port: u16,
    access: &Access,
    packets: &[u8],
    within: Duration,
) -> Result<(), String> {
    let bus = Address { port: bus_port, ..address.clone() };
    let sending = async {
        let mut stream =
            link::open_unwatched(&bus, access, within).await.map_err(|error| error.to_string())?;
        stream.write_all(packets).await.map_err(|error| error.to_string())?;
        // The server reads up to the end, and then closes its side. Reading tells why if it has done so already.
        let _ = stream.shutdown().await;
        let mut answers = vec![0; PACKET_BYTES];
        loop {
            match stream.read(&mut answers).await {
                Ok(1..) => {}
                // With TLS 1.3 a client learns only now that its certificate is refused.
                Err(error) if error.kind() == ErrorKind::InvalidData => return Err(error.to_string()),
                Ok(0) | Err(_) => return Ok(()),
            }
        }
    };
    let sent = primacy_runtime::timeout(within, sending).await;
    sent.unwrap_or_else(|_| Err(format!("no answer within {within:?}")))
        .map_err(|why| format!("its cluster bus at {} cannot be used: {why}", bus.authority()))
}

/// Holds a connection to the server at `address` in the name of `sender`, until the real one displaces it.
pub(crate) async fn stand_in(
    address: &Address,
    bus_port: u16,
    access: &Access,
    sender: &ClusterNode,
    within: Duration,
) {
    let bus = Address { port: bus_port, ..address.clone() };
    let holding = async {
        let mut stream = link::open_unwatched(&bus, access, within).await.ok()?;
        stream.write_all(&raise_epoch(sender, 0)).await.ok()?;
        stream.flush().await.ok()?;
        stream.read_u8().await.ok()
    };
    // The server's next table shows the effect.
    let _ = primacy_runtime::timeout(within, holding).await;
}

fn packet(
    kind: u16,
    sender: &ClusterNode,
    current_epoch: u64,
    config_epoch: u64,
    at: Location<'_>,
) -> Vec<u8> {
    let mut slots = [0_u8; SLOTS_BYTES];
    for slot in sender.slots.ranges().flatten() {
        slots[usize::from(slot / 8)] |= 1 << (slot % 8);
    }
    let padded =
        |text: &str, bytes| text.bytes().chain(std::iter::repeat(0)).take(bytes).collect::<Vec<u8>>();
    let (version, gossip_entries, offset_bytes) = (1, 0, 0);
    let (role, its_primary) = sender.primary.as_deref().map_or((FLAG_PRIMARY, ""), |id| (FLAG_REPLICA, id));
    let mut packet = b"RCmb".to_vec();
    packet.put_u32(PACKET_BYTES as u32);
    packet.extend([version, at.port, kind, gossip_entries].into_iter().flat_map(u16::to_be_bytes));
    packet.extend([current_epoch, config_epoch, offset_bytes].into_iter().flat_map(u64::to_be_bytes));
    packet.extend(padded(&sender.id, ID_BYTES));
    packet.extend(slots);
    packet.extend(padded(its_primary, ID_BYTES));
    packet.extend(padded(at.ip, IP_BYTES));
    // The number of extensions, and reserved bytes.
    packet.put_bytes(0, 32);
    packet.extend([at.other_port, at.bus_port, role].into_iter().flat_map(u16::to_be_bytes));
    // The state of the cluster, and the flags of the message.
    packet.put_bytes(0, 4);
    debug_assert_eq!(packet.len(), PACKET_BYTES);
    packet
}
