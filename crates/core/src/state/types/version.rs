//! The versions of nodes and of the cluster, and which of them work together (ADR 0126).

use crate::NodeId;
use std::fmt;

/// A release of Primacy. Its patches work alike, so it has no third number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// The first number.
    pub major: u32,
    /// The second number.
    pub minor: u32,
}

/// A node is too old to work with the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}; {}", self.reason(), self.remedy())]
pub struct TooOld {
    /// The node.
    pub node: NodeId,
    /// The oldest version that works.
    pub needed: Version,
}

impl Version {
    /// The oldest release whose nodes work with those of this program.
    pub const OLDEST_PEER: Version = Version { major: 0, minor: 6 };

    /// Stands for the releases before 0.6.0, which the messages between nodes do not tell apart.
    pub const EARLY: Version = Version { major: 0, minor: 0 };

    /// The release of this program.
    pub fn own() -> Version {
        Version::parse(env!("CARGO_PKG_VERSION")).unwrap_or(Version::OLDEST_PEER)
    }

    /// Reads a text such as `0.7.1`.
    pub fn parse(text: &str) -> Option<Version> {
        let mut numbers = text.split('.').map(|number| number.parse().ok());
        Some(Version { major: numbers.next()??, minor: numbers.next()?? })
    }

    /// Checks that `node`, which runs this version, may take part in a cluster of the version `cluster`.
    ///
    /// # Errors
    /// The node is older than the cluster, or than [`Version::OLDEST_PEER`].
    pub fn check_peer(self, node: NodeId, cluster: Version) -> Result<(), TooOld> {
        let needed = cluster.max(Version::OLDEST_PEER);
        if self < needed { Err(TooOld { node, needed }) } else { Ok(()) }
    }
}

/// The version of a cluster that has not committed one. Release 0.6.0 was the last that commits none.
impl Default for Version {
    fn default() -> Version {
        Version { major: 0, minor: 6 }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.0", self.major, self.minor)
    }
}

impl TooOld {
    /// What is wrong, as a sentence.
    pub fn reason(&self) -> String {
        format!(
            "n{} runs a version before {}, so the newer nodes do not work with it",
            self.node, self.needed
        )
    }

    /// The way to upgrade the node.
    pub fn remedy(&self) -> String {
        let TooOld { node, needed } = *self;
        if needed > Version::OLDEST_PEER {
            return format!("install {needed} on n{node}");
        }
        format!(
            "upgrade n{node} to {needed}, one release after the other; if most nodes are that old, first take this \
             node back to their version, as deploy/manual/upgrade.md says"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_needs_the_release_before_and_the_version_of_the_cluster() {
        let needed = |peer, cluster| {
            let checked = Version::parse(peer)?.check_peer(NodeId(2), Version::parse(cluster)?);
            Some(checked.err().map(|old| old.needed.to_string()))
        };
        assert_eq!(needed("0.5.9", "0.6.0"), Some(Some("0.6.0".to_owned())));
        assert_eq!(needed("0.6.3", "0.7.0"), Some(Some("0.7.0".to_owned())));
        for (peer, cluster) in
            [("0.6.0", "0.6.0"), ("0.7.0", "0.6.0"), ("0.10.0", "0.7.1"), ("1.0.0", "0.10.0")]
        {
            assert_eq!(needed(peer, cluster), Some(None), "{peer} in {cluster}");
        }
    }

    #[test]
    fn this_program_is_newer_than_its_oldest_peer() {
        assert!(Version::own() > Version::OLDEST_PEER);
        assert_eq!([Version::parse(""), Version::parse("7")], [None; 2]);
    }
}
