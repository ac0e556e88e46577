//! Names and numbers, each as a type of its own so that they cannot be confused.

use smol_str::SmolStr;
use std::fmt;

/// Why a name was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{value:?} is not a valid name: {reason}; use 1 to 63 of a-z A-Z 0-9 . _ - and begin with a letter or digit"
)]
pub struct NameError {
    /// What was given.
    pub value: String,
    /// What is wrong with it.
    pub reason: &'static str,
}

fn check(value: &str) -> Result<(), &'static str> {
    if value.is_empty() {
        return Err("it is empty");
    }
    if value.len() > 63 {
        return Err("it is longer than 63 bytes");
    }
    if !value.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-')) {
        return Err("it has a character outside the allowed set");
    }
    if !value.as_bytes()[0].is_ascii_alphanumeric() {
        return Err("it does not begin with a letter or digit");
    }
    Ok(())
}

macro_rules! name {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        // The text is inline: a lookup among thousands of groups would miss the CPU's cache at each comparison.
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(SmolStr);

        impl $name {
            /// Accepts 1 to 63 of `a-z A-Z 0-9 . _ -`, beginning with a letter or digit.
            pub fn new(value: impl Into<String>) -> Result<Self, NameError> {
                let value = value.into();
                match check(&value) {
                    Ok(()) => Ok(Self(value.into())),
                    Err(reason) => Err(NameError { value, reason }),
                }
            }

            /// The name as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl std::str::FromStr for $name {
            type Err = NameError;
            fn from_str(s: &str) -> Result<Self, NameError> {
                Self::new(s)
            }
        }
    };
}

name!(
    /// A failure domain: data centre, region, zone.
    SiteName
);
name!(
    /// The unit of failover: one dataset with one primary.
    GroupName
);
name!(
    /// One Redis server, Kafka cluster or endpoint of a group. Unique within its group.
    MemberName
);

impl MemberName {
    /// The name that is ordered before all others.
    pub fn first() -> MemberName {
        MemberName(SmolStr::new_inline("0"))
    }
}

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    };
}

number!(
    /// A coordinator process. Its id is never reused: a lost node comes back under a new one.
    NodeId
);

impl NodeId {
    /// A node that rejoins after the loss of its data directory adds this to its id.
    const GENERATION: u64 = 1_000_000;
    /// Only ids below this have successors, and fewer successors than this.
    const SUCCEEDED_BELOW: u64 = 1_000;

    /// The id under which this node rejoins with an empty data directory.
    pub fn successor(self) -> Option<NodeId> {
        let next = NodeId(self.0.checked_add(Self::GENERATION)?);
        (next.original() != next).then_some(next)
    }

    /// The id in node.toml, which all its successors keep for their certificate.
    pub fn original(self) -> NodeId {
        let (generation, original) = (self.0 / Self::GENERATION, self.0 % Self::GENERATION);
        let is_successor =
            generation < Self::SUCCEEDED_BELOW && (1..Self::SUCCEEDED_BELOW).contains(&original);
        if is_successor { NodeId(original) } else { self }
    }

    /// Whether this node has taken the place of `other`.
    pub fn succeeds(self, other: NodeId) -> bool {
        self > other && self.original() == other.original()
    }
}

number!(
    /// The fencing token: the log index of the entry that authorised a primary. Strictly rising in a group.
    Epoch
);
number!(
    /// The log index of a committed entry. A watcher resumes after the last revision that it has seen.
    Revision
);
number!(
    /// A term of the Raft leader. Never a fencing token: see [`Epoch`].
    Term
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_checked() {
        for good in ["a", "east-a", "9", "a.b_c-D", &"x".repeat(63)] {
            assert!(GroupName::new(good).is_ok(), "{good}");
        }
        for bad in ["", "-a", ".a", "a b", "ä", &"x".repeat(64)] {
            assert!(GroupName::new(bad).is_err(), "{bad}");
        }
    }
}
