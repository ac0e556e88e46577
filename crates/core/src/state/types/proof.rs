//! Proofs that the old primary accepts no more writes, and the evidence for them.

use super::{MemberName, NodeId, SiteName, Transition};
use std::fmt;

/// One finding about one member, and the node that made it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evidence {
    /// The node and its site; none if the finding is not that of a single node.
    pub observer: Option<(NodeId, SiteName)>,
    /// The member.
    pub member: MemberName,
    /// What was seen.
    pub finding: Finding,
}

/// What was seen of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The established connection ended by EOF: the peer's kernel closed it.
    EndedByEof,
    /// The established connection was reset. A firewall can do that, so it is no proof of death.
    EndedByReset,
    /// A new connection was refused: no process listens.
    ConnectRefused,
    /// The process with this id has exited; the node on the same host saw it.
    ProcessExited {
        /// Operating system process id.
        pid: u32,
    },
    /// No answer for this long.
    Silent {
        /// Milliseconds since the last answer.
        ms: u64,
    },
    /// This standby's replication link to the primary is down.
    ReplicaLinkDown,
    /// The member answers, but as another process than the one that was promoted.
    Restarted {
        /// The run id it has now.
        run_id: String,
    },
    /// The member answers, but as a replica.
    NotPrimary,
    /// This standby was detached from the primary this long ago.
    TakenAway {
        /// Milliseconds since.
        ms: u64,
    },
    /// Every lease that a leader may have granted and that its node did not give up has been over for this
    /// long.
    LeaseOver {
        /// Milliseconds since.
        ms: u64,
    },
    /// The member refused a write of a node, with this error code.
    WriteRefused {
        /// The error code, such as `NOREPLICAS`.
        code: String,
    },
    /// An operator has declared that its host is off, and nothing there has answered.
    HostIsOff,
}

impl Evidence {
    /// The evidence that an operator has declared the host of `member` off.
    pub fn host_is_off(member: MemberName) -> Evidence {
        Evidence { observer: None, member, finding: Finding::HostIsOff }
    }

    /// The member, if this is an operator's word that its host is off.
    pub fn declared_off(&self) -> Option<&MemberName> {
        (self.finding == Finding::HostIsOff).then_some(&self.member)
    }
}

impl Transition {
    /// The members whose hosts are off, by an operator's word.
    pub fn declared_off(&self) -> impl Iterator<Item = &MemberName> {
        self.evidence.iter().filter_map(Evidence::declared_off)
    }

    /// Whether this member is one of them.
    pub fn declares_off(&self, member: &MemberName) -> bool {
        self.declared_off().any(|off| off == member)
    }
}

impl fmt::Display for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((node, site)) = &self.observer {
            write!(f, "n{node} ({site}): ")?;
        }
        let m = &self.member;
        match &self.finding {
            Finding::EndedByEof => write!(f, "connection to {m} ended by EOF"),
            Finding::EndedByReset => write!(f, "connection to {m} was reset"),
            Finding::ConnectRefused => write!(f, "{m} refuses connections"),
            Finding::ProcessExited { pid } => write!(f, "process {pid} of {m} has exited"),
            Finding::Silent { ms } => write!(f, "{m} silent for {ms} ms"),
            Finding::ReplicaLinkDown => write!(f, "replication link of {m} is down"),
            Finding::Restarted { run_id } => {
                write!(f, "{m} is another process now (run id {})", run_id.get(..8).unwrap_or(run_id))
            }
            Finding::NotPrimary => write!(f, "{m} answers as a replica"),
            Finding::TakenAway { ms } => write!(f, "{m} was taken away from it {ms} ms ago"),
            Finding::LeaseOver { ms } => {
                write!(f, "the last lease on {m} that no node gave up expired {ms} ms ago")
            }
            Finding::WriteRefused { code } => write!(f, "{m} refused a write ({code})"),
            Finding::HostIsOff => write!(f, "an operator has declared that the host of {m} is off"),
        }
    }
}

/// Proof that the old primary of a transition acknowledges no more writes. `apply` promotes no member without one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    /// The member refused a write after the fence was set.
    Acknowledged {
        /// The error code, such as `NOREPLICAS` or `READONLY`.
        code: String,
    },
    /// The old primary's process is gone, by findings that neither a firewall nor a slow network can imitate.
    ProcessDead {
        /// The findings that together are certain.
        evidence: Vec<Evidence>,
    },
    /// The passive bound has expired. Every lease is over, and fewer than `min_replicas` of the replicas that
    /// keep the primary open can still be attached, for longer than a primary needs to notice.
    Expired {
        /// What the nodes saw of the primary and of its detached replicas.
        evidence: Vec<Evidence>,
        /// The `min-replicas-to-write` in force is at least this.
        min_replicas: u64,
        /// How many replicas may still be attached.
        undetached: u64,
    },
    /// No gate can pass on a reply of the old primary, which may still accept writes. The short leases are over, the
    /// candidate is detached, and the remote copy is sealed.
    Sealed {
        /// The end of the leases, and the detached candidate.
        evidence: Vec<Evidence>,
        /// The node with the remote copy.
        copy_node: NodeId,
        /// The offset at which that copy ends.
        end_bytes: u64,
    },
    /// There was no primary before.
    Vacant,
    /// The operator accepts the risk: by `fence = "none"`, or for one transition by [`Finding::HostIsOff`].
    Waived,
}

impl Proof {
    /// The code of [`Proof::Acknowledged`] if gates have closed, and no server has refused a write.
    pub const GATES_CLOSED: &str = "GATES_CLOSED";

    /// One word for tables and records.
    pub fn word(&self) -> &'static str {
        match self {
            Proof::Acknowledged { .. } => "acknowledged",
            Proof::ProcessDead { .. } => "detached",
            Proof::Expired { .. } => "expired",
            Proof::Sealed { .. } => "sealed",
            Proof::Vacant => "vacant",
            Proof::Waived => "waived",
        }
    }
}
