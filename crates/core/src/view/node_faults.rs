//! Why a node that runs takes no part in the cluster.

use crate::NodeId;

/// Whether a process is the one that answers at the address of its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressProof {
    /// Another node has reached it there.
    Given,
    /// No node has reached it there yet.
    Missing,
    /// Another process answers there, so this one is a copy.
    Refuted,
}

impl AddressProof {
    /// Why a process of `node` takes no part, with the remedy.
    pub fn obstacle(self, node: NodeId, address: &str) -> Option<String> {
        let inert = "so it opens no gate and touches no server";
        match self {
            AddressProof::Given => None,
            AddressProof::Missing => Some(format!(
                "no other node has reached n{node} at {address} since its start, {inert}; start the others, and let \
                 them connect to that address; if this host has a new address, replace its site as the manual says"
            )),
            AddressProof::Refuted => Some(format!(
                "this process is a copy of n{node}, which runs at {address}, {inert}; stop it, and see \"Rehearse the \
                 loss of everything\" in the manual"
            )),
        }
    }
}

/// Why a node that runs does not acknowledge the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFault {
    /// The node calls the leader, but the leader does not reach the node.
    Unreached,
    /// The node answers the leader, but stores no entries.
    Stalled,
    /// The node lacks entries that it has acknowledged.
    SetBack,
}
