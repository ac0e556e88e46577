//! What a server reports of its condition, besides its role and its offsets.
//!
//! The problem: a primary with enough replicas may still refuse every write, and a restarted server may have
//! lost its data or hold all of it. The idea: each server reports what decides these two questions, and the
//! rules compare members by it.

use super::{MemberStatus, ShardStatus, View};
use crate::view::Resources;
use crate::{Epoch, GroupName, MemberName, Primary, WriteObstacle};
use std::sync::Arc;

/// The condition of one Redis server. The default is that of a server about which nothing is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// Whether the server receives or loads a full copy from its source.
    pub syncing: bool,
    /// Why the server refuses writes of clients as a primary, or would refuse them as one, whatever replicas are
    /// attached.
    pub obstacle: Option<WriteObstacle>,
    /// How much of its data survives its process.
    pub persistence: Persistence,
    /// The last promotion that its data contains; none on servers before Redis 7.0, or before the first mark.
    pub mark: Option<DataMark>,
    /// Whether a mark can be written into its data: it runs Redis 7.0 or later, and the user has the right.
    pub markable: bool,
    /// Whether a replica holds only what it loaded from its own disk: its process never completed a link to a
    /// source.
    pub from_disk: bool,
    /// Whether a dump of its functions may hold the mark under its present name. Restoring that dump would fail.
    pub mark_collides: bool,
    /// Whether the node that reports cannot see its process, and so cannot tell a long command from a hang.
    pub process_unseen: bool,
    /// The memory and the disk of the server; none if its node does not report them.
    pub resources: Option<Resources>,
    /// Whether a write of the node that reports has had no answer within [`Condition::WRITE_WITHIN`], and still waits.
    pub writes_wait: bool,
    /// Whether the server looks its source up by name, although this node has an IP address for it. No node reports
    /// that to another one: only what the leader can give counts.
    pub follows_name: bool,
    /// What only a node that sees its process can tell.
    pub local: LocalFacts,
    /// Whether the node that reports gets no answer on its cluster bus.
    pub bus_unreachable: bool,
    /// Whether the server has as many connections as `maxclients` permits. Servers before Redis 7.0 do not tell.
    pub refuses_connections: bool,
    /// Set if the server runs in cluster mode.
    pub shard: Option<Arc<ShardStatus>>,
}

/// What a node reads from the process and the files of a server on its own host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalFacts {
    /// The memory limit of its container or its unit.
    pub container_bytes: Option<u64>,
    /// The free space on the disk of its data, in whole MiB.
    pub disk_free_bytes: Option<u64>,
    /// How `appendonly` in its files differs from the setting in force.
    pub log_at_start: Option<LogAtStart>,
    /// The users of applications whose logins differ from its files.
    pub unsaved_users: Option<Box<UnsavedUsers>>,
}

/// Users that a server would lose, get back, or give other passwords at its next start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsavedUsers {
    /// The first names; at least one.
    pub names: Vec<String>,
    /// The file with which the server starts.
    pub config_file: String,
}

impl UnsavedUsers {
    /// Each report of a node carries the names.
    const NAMES_MAX: usize = 6;

    /// None without a name.
    pub fn new(names: impl IntoIterator<Item = String>, config_file: &str) -> Option<Box<UnsavedUsers>> {
        let names: Vec<String> = names.into_iter().take(Self::NAMES_MAX).collect();
        (!names.is_empty()).then(|| Box::new(UnsavedUsers { names, config_file: config_file.to_owned() }))
    }

    /// The names of the users, for a message.
    pub fn words(&self) -> String {
        let names: Vec<_> = self.names.iter().map(|name| name.escape_debug().to_string()).collect();
        names.join(", ") + if names.len() == Self::NAMES_MAX { " and perhaps more" } else { "" }
    }
}

/// What a server's next start would do to its append-only file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogAtStart {
    /// The server keeps no append-only file now. Its next start would switch one on, and ignore the snapshot.
    SwitchedOn,
    /// The server keeps an append-only file now. Its next start would ignore that file.
    SwitchedOff,
}

impl Condition {
    /// The time in which a primary that serves answers a write.
    pub const WRITE_WITHIN: std::time::Duration = std::time::Duration::from_secs(1);
}

impl View {
    /// What the nodes beside a member have read of the process that gave `status`.
    pub fn local_facts(&self, group: &GroupName, member: &MemberName, status: &MemberStatus) -> LocalFacts {
        let answers = self.of(group, member).filter_map(|(_, _, seen)| seen.last_answer());
        let local = answers
            .filter(|(_, of)| of.run_id == status.run_id && of.condition.local != LocalFacts::default());
        local.max_by_key(|(at, _)| *at).map_or_default(|(_, of)| of.condition.local.clone())
    }

    /// The resources in `status`, within the limit of the member's container.
    pub fn resources(
        &self,
        group: &GroupName,
        member: &MemberName,
        status: &MemberStatus,
    ) -> Option<Resources> {
        let resources = status.condition.resources?;
        Some(
            self.local_facts(group, member, status)
                .container_bytes
                .map_or(resources, |bytes| resources.within(bytes)),
        )
    }
}

/// How much of a server's data survives its process, in rising order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Persistence {
    /// Unknown: its node does not report it, or the user may not ask.
    #[default]
    Unknown,
    /// Nothing.
    Nothing,
    /// The last snapshot.
    Snapshots,
    /// The append-only file, without the last moments.
    Log,
    /// Each acknowledged write: `appendfsync always`.
    EveryWrite,
}

/// A mark that a promotion leaves in the data. It is replicated, saved and copied with the data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataMark {
    /// The epoch of the promotion.
    pub epoch: Epoch,
    /// The replication id that the promotion began: another cluster of coordinators may have used the same
    /// epoch.
    pub replid: String,
}

impl DataMark {
    /// The mark for the data of this primary.
    pub fn of(primary: &Primary) -> Self {
        Self { epoch: primary.epoch, replid: primary.lineage.start.replid.clone() }
    }
}
