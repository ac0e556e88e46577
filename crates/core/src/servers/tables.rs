//! What a server of a Redis Cluster knows of the others, and the ways to correct that (ADR 0121).

use crate::{GroupName, MemberName};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The part of one server's table that may be wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    /// The shard of the server.
    pub group: GroupName,
    /// The server.
    pub member: MemberName,
    /// The servers of which it has had no answer on the bus, in two readings in a row.
    pub unanswered: Vec<TableEntry>,
    /// Whether it flags a primary with slots as failed, although that one answers it. With most primaries flagged, it
    /// answers `CLUSTERDOWN`.
    pub has_stale_flag: bool,
    /// Whether it is a server of Valkey, whose primaries end an import by themselves.
    pub is_valkey: bool,
    /// Where it could reach the members that answer this node, by their ids.
    pub reachable: BTreeMap<String, BusAddress>,
}

/// What a server knows of another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableEntry {
    /// The id of the other server.
    pub id: String,
    /// None if that address is lost, or is one at which no server listens.
    pub address: Option<BusAddress>,
    /// Whether the other server is listed as a replica.
    pub is_replica: bool,
    /// Whether the other server is listed with slots.
    pub has_slots: bool,
}

/// The address of a server on the cluster bus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BusAddress {
    /// The IP address. Gossip knows no names.
    pub ip: IpAddr,
    /// The port of the bus.
    pub port: u16,
}

/// One change of a server's table. A text is the id of the entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TableRepair {
    /// The server learns the present address of a member.
    Meet(String, BusAddress),
    /// The server deletes an id that was lost with a nodes.conf.
    Forget(String),
    /// The server deletes the id of a former primary, and never takes it up again. That member can return only under a new id.
    Expel(String),
    /// The server stops offering a replica to clients, until it hears of that replica again.
    Withdraw(String),
    /// The server gets a short node timeout for a moment, and so clears the flags of the servers that answer it.
    ClearFlags,
}
