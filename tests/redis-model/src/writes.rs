//! Whether a server refuses a client's write. A server checks that first, and only then lets the write wait for a pause.

/// The settings and counts that decide about a write.
#[derive(Clone, Copy, Debug, Default)]
pub struct WriteCheck {
    /// `min-replicas-to-write`.
    pub min_replicas: u64,
    /// The number of replicas with a small lag, at the last count.
    pub good: u64,
    /// Whether `replica-read-only` is `no`.
    pub replica_writes: bool,
    /// The end of `CLIENT PAUSE WRITE`.
    pub paused_until_us: u64,
}

/// Why a server refuses a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The server is a primary with too few good replicas.
    NoReplicas,
    /// The server is a replica.
    ReadOnly,
}

impl Refusal {
    /// The error that the client gets.
    pub fn text(self) -> &'static str {
        match self {
            Refusal::NoReplicas => "NOREPLICAS Not enough good replicas to write.",
            Refusal::ReadOnly => "READONLY You can't write against a read only replica.",
        }
    }
}

impl WriteCheck {
    /// Why the server refuses a write while it is a primary.
    pub fn primary_refusal(&self) -> Option<Refusal> {
        (self.good < self.min_replicas).then_some(Refusal::NoReplicas)
    }

    /// Why the server refuses a write while it is a replica.
    pub fn replica_refusal(&self) -> Option<Refusal> {
        (!self.replica_writes).then_some(Refusal::ReadOnly)
    }

    /// `CLIENT PAUSE WRITE`. A shorter pause does not end a longer one.
    pub fn pause_until(&mut self, end_us: u64) {
        self.paused_until_us = self.paused_until_us.max(end_us);
    }

    /// Whether a write that is not refused has to wait.
    pub fn is_paused(&self, now_us: u64) -> bool {
        now_us < self.paused_until_us
    }
}
