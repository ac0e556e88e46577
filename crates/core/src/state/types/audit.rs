//! The audit trail: who requested what, and with which outcome.
//!
//! Each entry contains the hash of the one before. So a changed entry changes every later hash, and a node whose
//! trail was computed anew differs from the other nodes.
//!
//! A transition that is rolled back, or a run that fails, has `done` for its start and then `refused`. The node that
//! led at the start writes that second entry. If it stops first, only the history and the report have the result.

use super::{AccessRole, GroupName, Identity, WallTime};
use sha2::{Digest, Sha256};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The actions that code tells apart in the audit trail and in approvals. All others are only shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditAction {
    /// An operator's failover.
    Failover,
    /// The rejection of a request that waits for its approval.
    Reject,
}

impl AuditAction {
    /// The word that is stored and sent.
    pub const fn word(self) -> &'static str {
        match self {
            AuditAction::Failover => "failover",
            AuditAction::Reject => "reject",
        }
    }
}

/// What became of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActOutcome {
    /// The request is committed with this entry.
    Done,
    /// The leader begins it after this entry. If that fails, another entry says so.
    Begun,
    /// The request waits for an approval.
    Waiting,
    /// Nothing was changed.
    Refused,
}

impl ActOutcome {
    /// The word in JSON and tables.
    pub fn word(self) -> &'static str {
        match self {
            ActOutcome::Done => "done",
            ActOutcome::Begun => "begun",
            ActOutcome::Waiting => "waiting",
            ActOutcome::Refused => "refused",
        }
    }
}

/// A request and its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Act {
    /// When the request was decided.
    pub at: WallTime,
    /// Who requested it.
    pub by: String,
    /// Whether `by` is proven. Otherwise the caller has only claimed it.
    pub proven: bool,
    /// The node that forwarded the request, and named the caller.
    pub via: Option<String>,
    /// The command, such as `failover`.
    pub action: String,
    /// The groups that it concerns.
    pub groups: Vec<GroupName>,
    /// What was requested, and why it was refused.
    pub detail: String,
    /// What became of it.
    pub outcome: ActOutcome,
    /// Who approved it.
    pub approved_by: Option<String>,
    /// The reason for which it went without an approval.
    pub emergency: Option<String>,
}

/// An act at its place in the trail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEntry {
    /// Counts from 1, without a gap.
    pub number: u64,
    /// The act.
    pub act: Act,
    /// The hash of the entry before; empty in the first one.
    pub previous: String,
    /// [`AuditEntry::computed_hash`] when it was written.
    pub hash: String,
}

impl AuditEntry {
    /// SHA-256 of all other fields in hexadecimal. Each field is a netstring: its length, a colon, its text, a comma.
    pub fn computed_hash(&self) -> String {
        let mut hash = Sha256::new();
        for field in self.fields() {
            hash.update(format!("{}:{field},", field.len()));
        }
        crate::hex(&hash.finalize())
    }

    /// About the size of the entry in a snapshot.
    pub fn bytes(&self) -> u64 {
        (self.fields().iter().map(String::len).sum::<usize>() + self.hash.len()) as u64
    }

    fn fields(&self) -> [String; 12] {
        let Act { at, by, proven, via, action, groups, detail, outcome, approved_by, emergency } =
            self.act.clone();
        let groups: Vec<&str> = groups.iter().map(GroupName::as_str).collect();
        [
            self.previous.clone(),
            self.number.to_string(),
            at.to_string(),
            by,
            proven.to_string(),
            via.unwrap_or_default(),
            action,
            groups.join(","),
            detail,
            outcome.word().to_owned(),
            approved_by.unwrap_or_default(),
            emergency.unwrap_or_default(),
        ]
    }
}

/// How much of the trail is kept. While there is no archive, an entry is dropped when it is beyond either bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The age.
    pub days: u64,
    /// The size of the entries in the state up to which the archive waits for a node that is down.
    pub bytes: u64,
}

impl Default for Retention {
    fn default() -> Self {
        Retention { days: 400, bytes: 8 << 20 }
    }
}

/// The entries that are not in the archive, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditTrail {
    entries: VecDeque<Arc<AuditEntry>>,
    bytes: u64,
}

impl AuditTrail {
    /// A new entry drops so many entries for their age at most. So a clock that is wrong cannot empty the trail.
    const AGED_MAX: usize = 2;

    /// The entries, the oldest first.
    pub fn entries(&self) -> &VecDeque<Arc<AuditEntry>> {
        &self.entries
    }

    /// The size of all entries.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds an act.
    pub fn push(&mut self, act: Act) {
        let (number, previous) =
            self.entries.back().map_or((1, String::new()), |e| (e.number + 1, e.hash.clone()));
        let mut entry = AuditEntry { number, act, previous, hash: String::new() };
        entry.hash = entry.computed_hash();
        self.bytes += entry.bytes();
        self.entries.push_back(Arc::new(entry));
    }

    /// Adds an act, and drops what is beyond the retention. The last entry always stays.
    pub fn append(&mut self, act: Act, retention: Retention) {
        let oldest = act.at.before(Duration::from_secs(retention.days.saturating_mul(86_400)));
        self.push(act);
        for dropped in 0..self.entries.len() - 1 {
            let is_aged = self.entries[0].act.at < oldest && dropped < Self::AGED_MAX;
            if self.bytes <= retention.bytes && !is_aged {
                break;
            }
            self.remove_oldest(1);
        }
    }

    pub(crate) fn remove_oldest(&mut self, count: usize) -> Vec<Arc<AuditEntry>> {
        let removed: Vec<_> = self.entries.drain(..count).collect();
        self.bytes -= removed.iter().map(|entry| entry.bytes()).sum::<u64>();
        removed
    }
}

impl FromIterator<AuditEntry> for AuditTrail {
    fn from_iter<I: IntoIterator<Item = AuditEntry>>(entries: I) -> Self {
        let entries: VecDeque<_> = entries.into_iter().map(Arc::new).collect();
        AuditTrail { bytes: entries.iter().map(|entry| entry.bytes()).sum(), entries }
    }
}

/// A request that waits for a second person.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Approval {
    /// What `primacy approve` takes.
    pub id: String,
    /// Who requested it.
    pub requested_by: Identity,
    /// The command.
    pub action: String,
    /// What the request would do.
    pub detail: String,
    /// The role that the second person needs.
    pub role: AccessRole,
    /// The groups for which that role is needed. Without any, it is needed for the cluster.
    pub groups: Vec<GroupName>,
    /// The request, which only the node can read.
    pub request: Vec<u8>,
    /// After this time it can no longer be approved.
    pub ends_at: WallTime,
}
