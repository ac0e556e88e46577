//! Finds the shards of a Redis Cluster from one of its servers.
//!
//! The table of one server may have outdated roles, and ids of servers that are gone. So it gives only the addresses, and
//! each server is asked for its own role and name.

use super::Client;
use super::server::{LOG_IN, NAME, topology};
use crate::link::DialError;
use crate::link::cluster::{ClusterNode, Topology};
use crate::{Access, InspectError};
use futures::future::{BoxFuture, join_all};
use primacy_core::Address;
use std::collections::BTreeMap;
use std::time::Duration;

/// The question for the shards that the caller does not know yet.
pub struct Discovery<'a> {
    /// Any server.
    pub from: &'a Address,
    /// The members of the known shards.
    pub known: &'a [Address],
    /// The login of the operator.
    pub access: &'a Access,
    /// How long a server may take for an answer.
    pub within: Duration,
}

/// The answer to a [`Discovery`].
#[derive(Default)]
pub struct NewShards {
    /// The shards in the order of their slots, each with its primary first.
    pub shards: Vec<Vec<Address>>,
    /// The servers that are left out, and why.
    pub notes: Vec<String>,
}

impl Discovery<'_> {
    /// Changes no server.
    ///
    /// # Errors
    /// If the first server or one with slots cannot be read, or the known members are of another cluster.
    pub fn run(&self) -> BoxFuture<'_, Result<NewShards, InspectError>> {
        Box::pin(async move {
            let (table, mut found) = (self.read(self.from).await?, NewShards::default());
            // The file may have other names for the hosts.
            let known = join_all(self.known.iter().map(|address| self.read(address))).await;
            let known: Vec<String> =
                known.into_iter().map(|of| of.map(|of| of.myself.id)).collect::<Result<_, _>>()?;
            if !known.is_empty() && table.all().all(|node| !known.contains(&node.id)) {
                return Err(problem(
                    self.from,
                    "it knows none of the servers in groups.toml",
                    "give each Redis Cluster a name of its own",
                ));
            }
            let listed: Vec<_> = table
                .all()
                .filter(|node| !known.contains(&node.id))
                .filter_map(|node| Some((node, self.address(node, &table)?)))
                .collect();
            let answers = join_all(listed.iter().map(|(_, address)| self.read(address))).await;
            let mut servers = BTreeMap::new();
            for ((node, address), answer) in listed.into_iter().zip(answers) {
                match answer {
                    Ok(own) if own.myself.id == node.id => {
                        // Gossip brings the name of a server later than its IP address.
                        let host = own.myself.hostname.clone().unwrap_or(address.host);
                        let address = Address { host, ..address };
                        servers.insert(address.to_string(), (address, own.myself));
                    }
                    Ok(_) => found
                        .notes
                        .push(format!("the id {} is left out: {address} has another one now", node.id)),
                    Err(error) if !node.slots.is_empty() || error.remedy == LOG_IN => return Err(error),
                    Err(error) => found.notes.push(format!("{address} is left out: {}", error.reason)),
                }
            }
            let (mut primaries, mut replicas): (Vec<_>, Vec<_>) =
                servers.into_values().partition(|(_, node)| node.is_primary);
            // A primary that a known member follows is no new shard.
            primaries.retain(|(_, primary)| {
                !table
                    .all()
                    .any(|node| known.contains(&node.id) && node.primary.as_ref() == Some(&primary.id))
            });
            primaries
                .sort_by_key(|(_, node)| node.slots.ranges().next().map_or(u16::MAX, |range| *range.start()));
            for (address, primary) in primaries {
                let own = replicas.extract_if(.., |(_, node)| node.primary.as_ref() == Some(&primary.id));
                found.shards.push([address].into_iter().chain(own.map(|(address, _)| address)).collect());
            }
            found.notes.extend(replicas.iter().map(|(address, _)| {
                format!(
                    "{address} is left out, as a replica of no new shard; add it to its shard in groups.toml"
                )
            }));
            Ok(found)
        })
    }

    /// None for an id that has lost its address. A server that has met no other does not know its own.
    fn address(&self, node: &ClusterNode, table: &Topology) -> Option<Address> {
        if node.ip.is_empty() || node.port == 0 {
            return (node.id == table.myself.id).then(|| self.from.clone());
        }
        let host = node.hostname.clone().unwrap_or_else(|| node.ip.clone());
        Some(Address { host, port: node.port, ..self.from.clone() })
    }

    async fn read(&self, address: &Address) -> Result<Topology, InspectError> {
        let client =
            Client::open(address, self.access, NAME, self.within).await.map_err(|error| match error {
                DialError::NoPassword | DialError::WrongPassword(_) | DialError::NoPermission(_) => {
                    problem(address, error.to_string(), LOG_IN)
                }
                _ => problem(address, error.to_string(), error.remedy()),
            })?;
        topology(&client)
            .await
            .map_err(|why| problem(address, why, "name a server in cluster mode, and a user with all rights"))
    }
}

fn problem(address: &Address, reason: impl Into<String>, remedy: impl Into<String>) -> InspectError {
    InspectError { key: address.to_string(), reason: reason.into(), remedy: remedy.into() }
}
