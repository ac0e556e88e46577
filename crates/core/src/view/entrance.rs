//! What a node reports on whether all clients of a Redis group use gates that can fence its primary.

use crate::Epoch;

/// Empty for a group without `entrance = "gate"`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EntranceReport {
    /// The epoch of the primary whose clients this node has examined lately.
    pub checked: Option<Epoch>,
    /// What the node has found lately.
    pub bypasses: Vec<Bypass>,
}

/// A way to the primary that the end of a short lease does not close.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bypass {
    /// What the bypass is.
    pub kind: BypassKind,
    /// The address of the client, or of the gate.
    pub address: String,
}

/// The kinds of [`Bypass`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BypassKind {
    /// A client writes without a gate.
    Writer,
    /// The Sentinel port has told a client the address of a server.
    Sentinel,
    /// A gate of a node of 0.6.0 relays bytes, and reads no commands.
    Relay,
}
