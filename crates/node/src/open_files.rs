//! The limit of open files and connections of this process.
//!
//! The problem: a gate needs two connections for each client, and at the limit the node cannot reach the
//! other nodes either. The idea: raise the limit as far as the system permits, and warn at the start if that
//! is too little.

use primacy_config::GateConfig;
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

/// Each client needs its own connection and one to the primary.
fn needed(gates: &[GateConfig]) -> u64 {
    gates.iter().map(|gate| 2 * gate.connections_max as u64).sum::<u64>() + RESERVE
}
