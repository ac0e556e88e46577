//! Why a node does not start, such as a port that it cannot listen on.

use primacy_consensus::HaltReason;
use primacy_runtime::Listener;
use std::net::SocketAddr;

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A port is in use, or this process may not use it.
    #[error("{key}: cannot listen on {address}: {error}; free the port or choose another")]
    Listen {
        /// The configuration key, such as `node.listen`.
        key: &'static str,
        /// The address.
        address: SocketAddr,
        /// The error of the system.
        error: std::io::Error,
    },
    /// Consensus does not start.
    #[error(transparent)]
    Consensus(#[from] primacy_consensus::StartError),
}

impl StartError {
    /// Why the node takes no part in the cluster, if that is the cause.
    pub fn halt_reason(&self) -> Option<&HaltReason> {
        if let Self::Consensus(primacy_consensus::StartError::Halted(why)) = self { Some(why) } else { None }
    }
}

/// Opens the port that `key` of node.toml names.
pub(crate) async fn listen(key: &'static str, address: SocketAddr) -> Result<Listener, StartError> {
    primacy_runtime::listen(address).await.map_err(|error| StartError::Listen { key, address, error })
}
