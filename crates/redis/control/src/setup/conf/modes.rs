//! The lines that differ between a plain server and a member of a shard.

use super::Lines;
use crate::link::cluster::Mode;
use crate::link::logins::{DEFAULT_DENIED_6, SHARD_SETTINGS};

pub(super) struct ModeLines {
    /// Adds the lines that decide in which role the server starts.
    pub(super) add_role: fn(&mut Lines),
    /// The further rights of the control user, each behind a space.
    pub(super) further_rights: &'static str,
    /// Whether the replication users are `on` or `off` after a start.
    pub(super) replication_users: &'static str,
    /// The comment above `masteruser`.
    pub(super) login_comment: &'static str,
    /// What applications lose before Redis 7.0, if such a server can be a member.
    pub(super) denied_before_7: Option<&'static str>,
}

impl ModeLines {
    pub(super) fn of(mode: Mode) -> ModeLines {
        match mode {
            Mode::Plain => ModeLines {
                add_role: start_as_replica,
                further_rights: "",
                replication_users: "on",
                login_comment: "This member replicates as this user.",
                denied_before_7: Some(DEFAULT_DENIED_6),
            },
            Mode::Cluster => ModeLines {
                add_role: start_in_cluster,
                further_rights: " +cluster +flushall",
                replication_users: "off",
                login_comment: "No server has this user. Primacy adds the primary's name, and switches the user on there.",
                denied_before_7: None,
            },
        }
    }
}

fn start_as_replica(lines: &mut Lines) {
    lines.line(
        "Starts as a replica without a primary: refuses writes, keeps its data, wipes no replica.",
        "replicaof 127.0.0.1 1",
    );
}

fn start_in_cluster(lines: &mut Lines) {
    lines.line("The group is a shard of a Redis Cluster.", "cluster-enabled yes");
    lines.add("# No standby promotes itself or leaves its shard. A shard serves while most others are lost, which needs");
    lines.add(
        "# the long timeout. The limit bounds the messages that wait meanwhile for a server that is cut off.",
    );
    for (name, value) in SHARD_SETTINGS {
        lines.add(&format!("{name} {value}"));
    }
}
