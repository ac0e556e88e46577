//! The limit of open files and connections of this process.
//!
//! The problem: a gate needs several connections for each client, and at the limit the node cannot reach the
//! other nodes either. The idea: raise the limit as far as the system permits, and warn at the start if that
//! is too little.

use primacy_config::{GateConfig, Reads};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Files for everything except the gates: other nodes, probes, witnesses, mirrors, storage.
const RESERVE: u64 = 1_000;

/// Raises the limit as far as permitted, and warns if the gates could use all of it.
pub(crate) fn permit(gates: &[GateConfig]) {
    let limit = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        tracing::debug!(%error, "the limit of open files stays as it is");
    }
    let Some(permitted) = getrlimit(Resource::Nofile).current else { return };
    let needed = needed(gates);
    if needed > permitted {
        tracing::warn!(
            permitted,
            needed,
            "the gates may accept more clients than the limit of open files permits: raise LimitNOFILE, or lower \
             connections_max"
        );
    }
}

fn needed(gates: &[GateConfig]) -> u64 {
    gates.iter().map(|gate| files_per_client(gate) * gate.connections_max as u64).sum::<u64>() + RESERVE
}

/// Each client needs its own connection and one to the primary. A gate to Redis adds one to the next
/// primary, and one to the standby that answers reads. Only the group tells an endpoint from Redis, so a gate counts
/// as one to Redis unless its keys exclude that.
fn files_per_client(gate: &GateConfig) -> u64 {
    match gate.reads {
        Reads::Strong if gate.proxy_protocol || gate.kafka.is_some() => 2,
        Reads::Strong => 3,
        Reads::Session | Reads::Eventual => 4,
    }
}
