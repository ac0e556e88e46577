//! What became of a member that had diverged in a transition.

use crate::Stamp;
use crate::screen::units::{bytes, plural};
use primacy_core::{Rewind, RewindEnd};
use serde::Serialize;

/// The attempt to repair a member that had diverged.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RewindReport {
    pub member: String,
    pub started_at: Stamp,
    pub running: bool,
    /// How many names of keys were repaired.
    pub keys: Option<u64>,
    /// How many bytes the member was sent.
    pub bytes: Option<u64>,
    /// Why the member needed a full copy.
    pub failure: Option<String>,
}

impl RewindReport {
    pub(super) fn line(&self) -> String {
        let member = &self.member;
        match (&self.failure, self.keys.zip(self.bytes)) {
            (Some(why), _) => format!("{member} was not rewound, and needed a full copy: {why}"),
            (None, Some((keys, sent))) => {
                format!("{member} was rewound: {} repaired, {} sent", plural(keys, "key"), bytes(sent))
            }
            (None, None) if self.running => format!("{member} is being rewound"),
            (None, None) => format!("{member} was rewound; its node has not reported the figures"),
        }
    }
}

impl From<&Rewind> for RewindReport {
    fn from(rewind: &Rewind) -> Self {
        let (keys, bytes, failure) = match &rewind.end {
            Some(RewindEnd::Done { keys, bytes }) => (Some(*keys), Some(*bytes), None),
            Some(RewindEnd::GivenUp(why)) => (None, None, Some(why.clone())),
            Some(RewindEnd::DoneWithoutReport) | None => (None, None, None),
        };
        let (member, started_at) = (rewind.member.to_string(), Stamp(rewind.started_at.0));
        RewindReport { member, started_at, running: rewind.end.is_none(), keys, bytes, failure }
    }
}
