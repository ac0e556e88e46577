//! The content of the log entries that the leader proposes, besides openraft's own entries.

use bytes::Bytes;
use primacy_core::{Command, NodeId};
use primacy_wire::WireError;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// The content of a log entry. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proposal {
    /// A command for `State::apply`.
    Command(EncodedCommand),
    /// Registers the data directory of a node, so that the cluster notices an emptied directory under a known
    /// id.
    RegisterNode {
        /// The node.
        node: NodeId,
        /// The id of its data directory.
        store_id: u64,
    },
}

impl From<Command> for Proposal {
    fn from(command: Command) -> Self {
        Self::Command(command.into())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(command) => write!(f, "command of {} bytes", command.bytes().len()),
            Self::RegisterNode { node, store_id } => write!(f, "store {store_id:016x} is node {node}'s"),
        }
    }
}

/// A command together with its encoded bytes. The proposing node encodes it once and each receiving node
/// decodes it once. The disk and every connection use the same bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedCommand {
    command: Arc<Command>,
    bytes: Bytes,
}

impl EncodedCommand {
    /// Decodes the result of [`EncodedCommand::bytes`], from this node or another one.
    ///
    /// # Errors
    /// [`WireError`] when the bytes are not a command, or are a command of a later version.
    pub fn decode(bytes: Bytes) -> Result<Self, WireError> {
        let command = primacy_wire::decode_command(&bytes)?;
        Ok(Self { command: Arc::new(command), bytes })
    }

    /// The encoded command, with its version.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

impl From<Command> for EncodedCommand {
    fn from(command: Command) -> Self {
        let bytes = primacy_wire::encode_command(&command).into();
        Self { command: Arc::new(command), bytes }
    }
}

impl Deref for EncodedCommand {
    type Target = Command;

    fn deref(&self) -> &Command {
        &self.command
    }
}
