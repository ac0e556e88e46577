//! Whom a recorder reads.

use futures::future::BoxFuture;
use primacy_base::{Epoch, Lineage, MemberName, Position};
use primacy_runtime::{Stream, Unsent};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

pub(crate) const CONNECT_LIMIT: Duration = Duration::from_secs(5);

/// The group as the caller knows it.
#[derive(Clone, Debug)]
pub struct Source {
    /// The epoch of the group.
    pub epoch: Epoch,
    /// The present replication id of the primary. Only a standby that has it is read.
    pub replid: String,
    /// The lineages that promotions began, in any order.
    pub lineages: Vec<Lineage>,
    /// The primary. The recorder asks it only for its version.
    pub primary: Option<Standby>,
    /// The best first. All are tried before a gap is accepted.
    pub standbys: Vec<Standby>,
}

/// A member of the group.
#[derive(Clone)]
pub struct Standby {
    /// The name of the member.
    pub name: MemberName,
    /// How to connect to the member.
    pub dial: Dial,
}

/// Opens a new connection.
pub type Dial = Arc<dyn Fn() -> BoxFuture<'static, io::Result<Connection>> + Send + Sync>;

/// A connection to a server.
pub struct Connection {
    /// Nothing on it is unread.
    pub stream: Box<dyn Stream>,
    /// The arguments of `AUTH`; empty if it needs none.
    pub login: Vec<String>,
}

impl Source {
    pub(crate) fn differs_from(&self, other: &Source) -> bool {
        self.replid != other.replid
            || self.standbys.iter().map(|s| &s.name).ne(other.standbys.iter().map(|s| &s.name))
    }

    /// The primary's history and those before it, each with the last offset that the primary shares.
    ///
    /// `left` is where a standby left its previous history. That may be before the fork, so a lineage comes first.
    pub(crate) fn ancestry(&self, mut left: Option<Position>) -> Vec<Position> {
        let mut ancestry = vec![Position { replid: self.replid.clone(), offset_bytes: u64::MAX }];
        while let Some(child) = ancestry.last() {
            let mut lineages = self.lineages.iter().filter(|lineage| lineage.start.replid == child.replid);
            let fork = lineages.find_map(|lineage| {
                Some(Position { replid: lineage.previous.clone()?, offset_bytes: lineage.start.offset_bytes })
            });
            match fork.or(left.take()).filter(|fork| ancestry.iter().all(|known| known.replid != fork.replid))
            {
                Some(fork) => ancestry
                    .push(Position { offset_bytes: fork.offset_bytes.min(child.offset_bytes), ..fork }),
                None => break,
            }
        }
        ancestry
    }
}

impl Standby {
    /// A server at `host:port` without TLS and without a login.
    pub fn plain(name: MemberName, authority: &str) -> Standby {
        let authority = authority.to_owned();
        let dial: Dial = Arc::new(move || {
            let authority = authority.clone();
            Box::pin(async move {
                let stream = primacy_runtime::connect(&authority, CONNECT_LIMIT, Unsent::Forgotten).await?;
                Ok(Connection { stream, login: vec![] })
            })
        });
        Standby { name, dial }
    }
}

impl fmt::Debug for Standby {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)
    }
}
