//! The gates of a Redis Cluster (ADR 0110).
//!
//! The problem: a cluster tells its clients the addresses of its servers, and they cling to one that is lost. The idea: each
//! shard has an ordinary gate, which clients take for the primary and a replica of that shard. The servers still check logins and slots.
//! The gate puts its own ports into their answers.
//!
//! This module must not know which shard has a slot, or which keys a command has.

mod directory;
mod gate;
mod ports;
mod topology;

use crate::defect::Defect;
use crate::shared::Shared;
pub(crate) use directory::Directory;
pub use gate::{ClusterGate, ClusterGateOptions};
use ports::Role;
pub use ports::{GateAddress, PeerGates};
use std::net::SocketAddr;
use std::sync::Arc;
pub(crate) use topology::Question;

const NO_SHARD: &[u8] = b"-TRYAGAIN the gate knows no shard for this slot; see primacy status\r\n";

/// The place of a gate in its cluster.
pub(crate) struct Shard {
    pub(crate) number: u16,
    pub(crate) directory: Arc<Directory>,
}

impl Shared {
    /// Whether published messages are in the primary's stream. A Redis Cluster sends them over its bus instead.
    pub(crate) fn replicates_messages(&self) -> bool {
        self.shard.is_none()
    }
}

impl Shard {
    /// Whether this is a redirect to another member of the shard, which only a replica sends.
    pub(crate) fn is_named_by(&self, reply: &[u8]) -> bool {
        let is_own = Redirect::of(reply)
            .is_some_and(|to| self.directory.shard_at(to.host, to.port) == Some(self.number));
        if is_own {
            // The directory may be outdated: a server of another shard may have got that address.
            self.directory.doubt();
        }
        is_own
    }

    /// Whether a redirect leads back to `via`: the client has come by a port that another shard has got since.
    pub(crate) fn leads_back(&self, shown: &[u8], via: SocketAddr) -> bool {
        Redirect::of(shown).is_some_and(|to| to.port == via.port())
            && self.directory.with_layout(|layout| {
                matches!(layout.role(via.port()), Some(Role::Primary(number)) if number != self.number)
            })
    }

    /// A redirect as a client must get it that has reached the gate at `via`. None for any other reply.
    pub(crate) fn redirect(&self, reply: &[u8], via: SocketAddr) -> Option<Vec<u8>> {
        let to = Redirect::of(reply).filter(|_| !Defect::ShowsServers.is_on())?;
        let shown = self.directory.shard_at(to.host, to.port).and_then(|number| {
            self.directory.with_layout(|layout| {
                let (_, GateAddress { host, ports }) = layout.home(via);
                Some(format!(
                    "{} {host}:{}\r\n",
                    to.code_and_slot,
                    layout.port(&ports, Role::Primary(number))?
                ))
            })
        });
        Some(shown.map_or_else(|| NO_SHARD.to_vec(), String::into_bytes))
    }
}

/// `-MOVED SLOT HOST:PORT`, or the same with `ASK`.
pub(crate) struct Redirect<'a> {
    code_and_slot: &'a str,
    host: &'a str,
    port: u16,
}

impl Redirect<'_> {
    pub(crate) fn of(reply: &[u8]) -> Option<Redirect<'_>> {
        reply.strip_prefix(b"-MOVED ").or_else(|| reply.strip_prefix(b"-ASK "))?;
        let (code_and_slot, address) = str::from_utf8(reply).ok()?.trim_end().rsplit_once(' ')?;
        let (host, port) = address.rsplit_once(':')?;
        Some(Redirect { code_and_slot, host, port: port.parse().ok()? })
    }
}
