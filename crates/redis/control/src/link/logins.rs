//! The users with which nodes and members log in, their rights, and what applications are denied.

use primacy_core::{
    DECLARATION_USER_PREFIX, GroupName, LEDGER_USER, MemberName, REPLICATION_USER_PREFIX, RESTORE_USER,
    REWIND_USER, sha256_hex,
};

/// The rights of the control user: what probes and actions send, nothing else. `FUNCTION` is granted by its
/// category, because a server before Redis 7.0 does not start with an unknown command in its file.
pub(crate) const CONTROL_RIGHTS: &str = "resetkeys resetchannels ~primacy:fence-probe -@all +auth +ping +info +del +replicaof +psync +replconf \
     +config|get +config|set +client|setname +client|list +client|kill +client|pause +client|unpause \
     +acl|setuser +acl|getuser +acl|list +acl|users +acl|deluser +pubsub|numsub +role +@scripting -eval -evalsha -script";

/// The further rights of the control user, with which gates learn the commands and carry scripts over.
pub(crate) const GATE_RIGHTS: [&str; 2] = ["+command", "+script|load"];

/// The commands that a replica sends to its source.
pub(crate) const REPLICATION_RIGHTS: &str = "resetkeys resetchannels -@all +auth +ping +psync +replconf";

/// The commands that are taken from applications: each can undo a fence, or make a client a replica that
/// counts. The rules only take rights away, so they are safe for any user.
pub(crate) const DEFAULT_DENIED: &str = "-psync -sync -replconf -replicaof -slaveof -failover -debug -config|set \
     -config|rewrite -acl|setuser -acl|deluser -acl|load -module|load -module|loadex -module|unload";

/// The denied commands before Redis 7.0, which cannot deny a subcommand. Only for a user that has all rights.
pub(crate) const DEFAULT_DENIED_6: &str = "-psync -sync -replconf -replicaof -slaveof -failover -debug -config -acl \
     -module +config|get +config|resetstat +acl|whoami +acl|cat +acl|users +acl|list +acl|getuser +acl|log \
     +acl|genpass +acl|save +module|list";

/// What is also taken from applications in a shard: `ACL SAVE`, and all of `CLUSTER` but what clients read. That includes the atomic
/// migration of Redis 8, which deletes keys if its target is short of replicas.
pub(crate) const SHARD_DENIED: &str = "-acl|save -cluster +cluster|slots +cluster|shards +cluster|nodes +cluster|info \
     +cluster|myid +cluster|keyslot +cluster|replicas +cluster|slaves +cluster|countkeysinslot \
     +cluster|getkeysinslot +cluster|links";

/// The setting with which a shard serves while most others are lost, and its value in milliseconds.
pub(crate) const NODE_TIMEOUT: (&str, &str) = ("cluster-node-timeout", "3600000");

/// The settings that leave all decisions about a shard to Primacy.
pub(crate) const SHARD_SETTINGS: &[(&str, &str)] = &[
    ("cluster-replica-no-failover", "yes"),
    ("cluster-allow-replica-migration", "no"),
    ("cluster-require-full-coverage", "no"),
    NODE_TIMEOUT,
    ("cluster-link-sendbuf-limit", "16777216"),
];

/// The key that a write probe deletes. The key never exists: an accepted write changes nothing and is not
/// replicated, and a refused one returns the reason.
pub(crate) const PROBE_KEY: &str = "primacy:fence-probe";

/// The user that a member replicates as.
pub(crate) fn replication_user(member: &MemberName) -> String {
    format!("{REPLICATION_USER_PREFIX}{member}")
}

/// The user as which a member of a shard replicates from the member `at`. No other server has that user.
pub(crate) fn shard_user(member: &MemberName, at: &MemberName) -> String {
    join_user(&replication_user(member), at)
}

/// The reverse of [`split_user`].
pub(super) fn join_user(user: &str, at: &MemberName) -> String {
    format!("{user}@{at}")
}

/// Splits a [`shard_user`] into the [`replication_user`] and the member that has it. Any other name stays whole.
pub(crate) fn split_user(name: &str) -> (&str, Option<&str>) {
    let parts = name.split_once('@').filter(|_| name.starts_with(REPLICATION_USER_PREFIX));
    parts.map_or((name, None), |(user, at)| (user, Some(at)))
}

pub(crate) fn replication_password(password: &str, group: &GroupName, member: &MemberName) -> String {
    sha256_hex(format!("primacy replication\0{group}\0{member}\0{password}"))
}

/// Whether `primacy redis-conf` prints that user, or the leader creates it.
pub(crate) fn is_own(user: &str, control: &str) -> bool {
    [control, "primacy-backup", LEDGER_USER, RESTORE_USER, REWIND_USER].contains(&user)
        || user.starts_with(DECLARATION_USER_PREFIX)
        || user.starts_with(REPLICATION_USER_PREFIX)
}
